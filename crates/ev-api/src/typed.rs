//! Reads sizes and times as people type them, and has the defaults of a new VM. `ev` and the hosts share this, and the console asks a host.

use ev_core::vm::SECTOR_BYTES;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a new VM gets if the person chooses nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmDefaults {
    pub vcpus: u16,
    pub memory_mib: u32,
    pub start_order: u32,
}

pub const VM_DEFAULTS: VmDefaults = VmDefaults { vcpus: 1, memory_mib: 1024, start_order: 100 };

/// The content of a field for a size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SizeTyped {
    /// Such as `512M` or `1,5 TB`. A plain number counts GiB.
    pub text: String,
    /// The present size. A text that begins with `+` adds to it.
    #[serde(default)]
    pub present_bytes: u64,
}

/// How the host reads a size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SizeRead {
    /// Rounded up to whole MiB.
    pub size_bytes: u64,
}

impl SizeTyped {
    /// # Errors
    /// The text is no size.
    pub fn read(&self) -> Result<SizeRead, crate::ApiError> {
        let bytes = match new_size(&format!("{}G", self.text)).or_else(|_| new_size(&self.text)) {
            Ok(NewSize::Whole(bytes)) => bytes,
            Ok(NewSize::More(bytes)) => bytes.saturating_add(self.present_bytes),
            Err(why) => return Err(crate::ApiError::new(crate::ErrorCode::Invalid, why)),
        };
        Ok(SizeRead { size_bytes: bytes.checked_next_multiple_of(1 << 20).unwrap_or(bytes) })
    }
}

/// A number such as `4`, `0.5` or `1,5`, multiplied by `unit` and rounded up. `1,500` is refused, because it has two meanings.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, part) = number.split_once(['.', ',']).unwrap_or((number, ""));
    if number.contains(',') && part.len() == 3 {
        return None;
    }
    let digits: u128 = format!("{whole}{part}").parse().ok()?;
    let divisor = 10_u128.checked_pow(part.len().try_into().ok()?)?;
    digits.checked_mul(unit.into())?.div_ceil(divisor).try_into().ok()
}

/// The number at the beginning of a text, its unit in lower case, and what follows.
fn amount(text: &str) -> (&str, String, &str) {
    let text = text.trim_start();
    let is_of_number = |character: char| character.is_ascii_digit() || ".,+".contains(character);
    let (number, rest) = text.split_at(text.find(|character| !is_of_number(character)).unwrap_or(text.len()));
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(rest.find(|letter: char| !letter.is_ascii_alphabetic()).unwrap_or(rest.len()));
    (number, unit.to_ascii_lowercase(), rest.trim())
}

/// A time such as `12h` or `1h30m`, in seconds.
pub fn interval(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a time: give a number with s, m, h, d or w, such as 7d or 1h30m, or 0");
    if text.trim() == "0" {
        return Ok(0);
    }
    let (mut rest, mut sum) = (text, 0_u64);
    loop {
        let (number, unit, later) = amount(rest);
        let seconds = match unit.as_str() {
            "s" | "sec" | "second" | "seconds" => 1,
            // A capital M can mean months.
            "m" if rest[..rest.len() - later.len()].contains('M') => return Err(wrong()),
            "m" | "min" | "minute" | "minutes" => 60,
            "h" | "hour" | "hours" => 3_600,
            "d" | "day" | "days" => 86_400,
            "w" | "week" | "weeks" => 604_800,
            _ => return Err(wrong()),
        };
        sum = times(number, seconds).and_then(|seconds| sum.checked_add(seconds)).ok_or_else(wrong)?;
        if later.is_empty() {
            return Ok(sum);
        }
        rest = later;
    }
}

/// Like [`size`], but it may be 0.
pub fn rate(text: &str) -> Result<u64, String> {
    if text.trim() == "0" { Ok(0) } else { size(text) }
}

/// The same for a link, whose speed people know in bits: also `20Mbit` or `20 Mbit/s`, in powers of 1,000.
pub fn link_rate(text: &str) -> Result<u64, String> {
    let (bare, wrong) = (text.trim().trim_end_matches("/s"), || {
        format!("{text:?} is not a speed: give one such as 20Mbit, 2M for bytes, or 0")
    });
    let small = bare.to_ascii_lowercase();
    let Some(bits) = small.strip_suffix("bit").or_else(|| bare.strip_suffix("bps")).or_else(|| bare.strip_suffix('b'))
    else {
        return rate(bare).map_err(|_| wrong());
    };
    let power =
        (1..).zip(["k", "m", "g"]).find(|(_, unit)| bits.to_ascii_lowercase().ends_with(unit)).ok_or_else(wrong)?.0;
    let binary = u128::from(size(bits).map_err(|_| wrong())?);
    u64::try_from(binary * 1_000_u128.pow(power) / 1_024_u128.pow(power) / 8).map_err(|_| wrong())
}

/// A size such as `20G` or `0.5 TB`. All units are powers of 1024, as in VMware and Windows. A plain number is bytes.
pub fn size(text: &str) -> Result<u64, String> {
    bytes(text, 0).ok_or_else(|| format!("{text:?} is not a size: give a number with K, M, G or T, such as 20G"))
}

/// The size that a disk will have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewSize {
    Whole(u64),
    More(u64),
}

/// A size, or with `+` a growth.
pub fn new_size(text: &str) -> Result<NewSize, String> {
    match text.trim().strip_prefix('+') {
        Some(more) => size(more).map(NewSize::More),
        None => size(text).map(NewSize::Whole),
    }
}

/// A size in MiB, which is also what a plain number means.
pub fn memory_mib(text: &str) -> Result<u32, String> {
    let mib = text.trim().parse().ok().or_else(|| bytes(text, 20)?.div_ceil(1 << 20).try_into().ok());
    mib.ok_or_else(|| format!("{text:?} is not a size of memory: give a number with M, G or T, such as 4G"))
}

fn bytes(text: &str, plain_bits: u32) -> Option<u64> {
    let (number, unit, rest) = amount(text.trim());
    let has_part = number.contains(['.', ',']);
    let bits = match unit.as_str() {
        "" | "b" if has_part => return None,
        "" => plain_bits,
        "b" => 0,
        "k" | "kb" | "ki" | "kib" => 10,
        "m" | "mb" | "mi" | "mib" => 20,
        "g" | "gb" | "gi" | "gib" => 30,
        "t" | "tb" | "ti" | "tib" => 40,
        _ => return None,
    };
    // A part of a unit must give whole sectors.
    let bytes = times(number, 1 << bits)?.checked_next_multiple_of(if has_part { SECTOR_BYTES } else { 1 })?;
    (bytes > 0 && rest.is_empty()).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_counts_gib_unless_it_has_a_unit_and_a_plus_adds() {
        let mib = |text: &str| {
            Some(SizeTyped { text: text.to_owned(), present_bytes: 8 << 20 }.read().ok()?.size_bytes >> 20)
        };
        assert_eq!(["2048", " 0,5 ", "64 MiB", "+1G", "+ 1"].map(mib), [2 << 20, 512, 64, 1032, 1032].map(Some));
        assert_eq!(["", "1,000", "-1", "2 x"].map(mib), [None; 4]);
    }
}
