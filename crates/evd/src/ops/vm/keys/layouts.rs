//! Which keys make a character. A layout has only those characters that Windows and Linux have on the same keys.

pub(super) const SHIFT: u8 = 0x2a;
pub(super) const ALT_GR: u8 = 0xb8;
pub(super) const SPACE: u8 = 0x39;
pub(super) const ENTER: u8 = 0x1c;
pub(super) const TAB: u8 = 0x0f;
/// The scan code of the first key of each row below. The codes rise by one along a row.
const ROW_STARTS: [u8; 5] = [0x02, 0x10, 0x1e, 0x2b, 0x56];

/// In the rows, a space is a key without a character.
pub(super) struct Layout {
    /// The first one is shown.
    pub(super) names: &'static [&'static str],
    plain: [&'static str; 5],
    shifted: [&'static str; 5],
    with_alt_gr: [&'static str; 5],
    /// Accents that appear only after the next key.
    dead: &'static str,
}

pub(super) const LAYOUTS: [Layout; 4] = [
    Layout {
        names: &["us", "en", "en-us"],
        plain: ["1234567890-=", "qwertyuiop[]", "asdfghjkl;'`", "\\zxcvbnm,./", ""],
        shifted: ["!@#$%^&*()_+", "QWERTYUIOP{}", "ASDFGHJKL:\"~", "|ZXCVBNM<>?", ""],
        with_alt_gr: ["", "", "", "", ""],
        dead: "",
    },
    Layout {
        names: &["gb", "uk", "en-gb"],
        plain: ["1234567890-=", "qwertyuiop[]", "asdfghjkl;'`", "#zxcvbnm,./", "\\"],
        shifted: ["!\"£$%^&*()_+", "QWERTYUIOP{}", "ASDFGHJKL:@¬", "~ZXCVBNM<>?", "|"],
        with_alt_gr: ["   €", "", "", "", ""],
        dead: "",
    },
    Layout {
        names: &["de", "de-de", "german"],
        plain: ["1234567890ß", "qwertzuiopü+", "asdfghjklöä^", "#yxcvbnm,.-", "<"],
        shifted: ["!\"§$%&/()=?`", "QWERTZUIOPÜ*", "ASDFGHJKLÖÄ°", "'YXCVBNM;:_", ">"],
        with_alt_gr: [" ²³   {[]}\\", "@ €        ~", "", "       µ", "|"],
        dead: "`^",
    },
    Layout {
        names: &["fr", "fr-fr", "french"],
        plain: ["&é\"'(-è_çà)=", "azertyuiop $", "qsdfghjklmù²", "*wxcvbn,;:!", "<"],
        shifted: ["1234567890°+", "AZERTYUIOP £", "QSDFGHJKLM%", "µWXCVBN?./§", ">"],
        with_alt_gr: ["  #{[| \\^@]}", "  €", "", "", ""],
        dead: "",
    },
];

impl Layout {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        let name = name.trim().to_lowercase().replace('_', "-");
        LAYOUTS.iter().find(|layout| layout.names.contains(&name.as_str()))
    }

    /// The keys that are held together for it.
    pub(super) fn keys_of(&self, character: char) -> Option<Vec<u8>> {
        match character {
            // Web pages and office programs put spaces that don't break into the clipboard.
            ' ' | '\u{a0}' => return Some(vec![SPACE]),
            '\n' => return Some(vec![ENTER]),
            '\t' => return Some(vec![TAB]),
            _ => {}
        }
        let levels = [(None, self.plain), (Some(SHIFT), self.shifted), (Some(ALT_GR), self.with_alt_gr)];
        levels.into_iter().find_map(|(modifier, rows)| {
            let mut keys = rows.into_iter().zip(ROW_STARTS).flat_map(|(row, start)| row.chars().zip(start..));
            let (_, key) = keys.find(|(found, _)| *found == character)?;
            Some(modifier.into_iter().chain([key]).collect())
        })
    }

    pub(super) fn is_dead(&self, character: char) -> bool {
        self.dead.contains(character)
    }
}
