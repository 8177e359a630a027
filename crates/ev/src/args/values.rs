//! Sizes, times and addresses, as people type them.

use std::net::SocketAddr;

use ev_core::vm::SECTOR_BYTES;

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

/// `ADDRESS` or `ADDRESS:PORT`.
pub fn api_address(text: &str) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| text.parse().ok().map(|ip| SocketAddr::new(ip, crate::connect::API_PORT)))
}

/// The port at which quorum servers listen if nothing else is set.
const QUORUM_PORT: u16 = 7412;

/// The same for a quorum server.
pub fn quorum_address(text: &str) -> Result<SocketAddr, String> {
    let address = text.parse().ok().or_else(|| text.parse().ok().map(|ip| SocketAddr::new(ip, QUORUM_PORT)));
    address.ok_or_else(|| format!("{text:?} is not an address: give one such as 192.0.2.13 or 192.0.2.13:7412"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        assert_eq!(size("512"), Ok(512));
        assert_eq!(size("20G"), Ok(20 << 30));
        assert_eq!(size("1mib"), Ok(1 << 20));
        for text in ["4G", "4g", "4GB", "4 GiB", "4Gi", " 4G ", "4\u{a0}GB", "4096M", "4.0G"] {
            assert_eq!((size(text), memory_mib(text)), (Ok(4 << 30), Ok(4096)), "{text}");
        }
        assert_eq!([size("0.5T"), size("1,5G"), size("0.1M")], [Ok(512 << 30), Ok(1536 << 20), Ok(205 * 512)]);
        assert_eq!([memory_mib("4096"), memory_mib("4096 ")], [Ok(4096), Ok(4096)]);
        for bad in ["", "G", "1X", "-1G", "99999999999T", "1,500M", "1.5", "1.2.3G", "4G 4G", "4 0G", ".G"] {
            assert!(size(bad).is_err() && memory_mib(bad).is_err(), "{bad}");
        }
        assert!(size("0").is_err());
    }

    #[test]
    fn intervals() {
        assert_eq!(interval("0"), Ok(0));
        assert_eq!(interval("90s"), Ok(90));
        assert_eq!(interval("7d"), Ok(604_800));
        for text in ["1h30m", "1h 30min", "1.5h", "90 minutes", " 90m ", "1H30m"] {
            assert_eq!(interval(text), Ok(5_400), "{text}");
        }
        assert_eq!([interval("2w"), interval("14 Days")], [Ok(1_209_600), Ok(1_209_600)]);
        for bad in ["", "d", "7", "-1h", "1h30", "3M", "1y", "1h-", "99999999999999999999s"] {
            assert!(interval(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn addresses() {
        assert_eq!(api_address("10.0.0.1").unwrap().to_string(), "10.0.0.1:7411");
        assert_eq!(api_address("10.0.0.1:80").unwrap().to_string(), "10.0.0.1:80");
        assert_eq!(api_address("nowhere"), None);
        assert_eq!(quorum_address("10.0.0.1").unwrap().to_string(), "10.0.0.1:7412");
        assert!(quorum_address("third").is_err());
    }
}
