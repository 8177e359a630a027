//! Reads and writes sets of weekdays. Bit 0 of a set is Monday.

const NAMES: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

fn day(word: &str) -> Option<usize> {
    NAMES.iter().position(|name| word.len() > 1 && format!("{}s", name.to_lowercase()).starts_with(word))
}

/// Reads `Sunday`, `mon,wed` or `mon-fri`. The set is never empty.
pub(super) fn parse(text: &str) -> Option<u8> {
    let text = text.to_lowercase().replace("weekdays", "mo-fr").replace("weekend", "sa-sunday").replace(" and ", ",");
    let text = ["..", "–", " to "].iter().fold(text, |text, dash| text.replace(dash, "-"));
    let text = text.split('-').map(str::trim).collect::<Vec<_>>().join("-");
    let mut days = 0;
    for part in text.split([',', ';', ' ']).filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last) = (day(first)?, day(last)?);
        days = (0..=(last + 7 - first) % 7).fold(days, |days, step| days | 1 << ((first + step) % 7));
    }
    (days > 0).then_some(days)
}

pub(super) fn names(days: u8) -> String {
    (0..7).filter(|day| days >> day & 1 == 1).map(|day| NAMES[day]).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_set_is_read_as_it_is_written_and_as_people_type_it() {
        assert!((1..128).all(|days| parse(&names(days)) == Some(days)));
        assert_eq!(["mon-fri", "Monday to Friday", "mo..we, Thu and fri", " weekdays"].map(parse), [Some(31); 4]);
        assert_eq!(["sat - mon", "weekends"].map(parse), [Some(97), Some(96)]);
        assert_eq!(["", "t", "mon-", "mon-wed-fri", "5"].map(parse), [None; 5]);
    }
}
