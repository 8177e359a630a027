//! Reads a text and the names of keys, and turns them into the events of a keyboard.

use ev_api::keys::{KEYS_MAX, KeysSend};
use ev_api::{ApiError, ErrorCode};
use ev_core::input::{Burst, Control, InputEvent};

use super::layouts::{ALT_GR, ENTER, LAYOUTS, Layout, SHIFT, SPACE, TAB};
use crate::errors::refuse;

const KEYS_TOGETHER_MAX: usize = 5;
/// The first name of each key is shown.
const NAMED: [(&str, u8); 25] = [
    ("ctrl control strg", 0x1d),
    ("alt", 0x38),
    ("altgr", ALT_GR),
    ("shift", SHIFT),
    ("win windows super meta", 0xdb),
    ("menu", 0xdd),
    ("enter return ret", ENTER),
    ("tab", TAB),
    ("space spc", SPACE),
    ("esc escape", 0x01),
    ("backspace", 0x0e),
    ("del delete entf", 0xd3),
    ("insert ins", 0xd2),
    ("home", 0xc7),
    ("end", 0xcf),
    ("pageup pgup", 0xc9),
    ("pagedown pgdn", 0xd1),
    ("up", 0xc8),
    ("down", 0xd0),
    ("left", 0xcb),
    ("right", 0xcd),
    ("print sysrq", 0xb7),
    ("pause break", 0xc6),
    ("capslock", 0x3a),
    ("numlock", 0x45),
];
const FUNCTION_KEYS: [u8; 12] = [0x3b, 0x3c, 0x3d, 0x3e, 0x3f, 0x40, 0x41, 0x42, 0x43, 0x44, 0x57, 0x58];

/// One character or combination. No key is down after it.
pub(super) type Stroke = Vec<Burst>;

pub(super) fn of(request: &KeysSend) -> Result<Vec<Stroke>, ApiError> {
    let Some(layout) = Layout::named(request.layout.as_deref().unwrap_or("us")) else {
        let known = LAYOUTS.map(|layout| layout.names[0]).join(", ");
        return refuse(
            ErrorCode::Invalid,
            "Evenkeel does not know this keyboard layout",
            format!("use one of {known}"),
        );
    };
    let text = request.text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    match text.chars().count() + request.keys.len() {
        0 => return refuse(ErrorCode::Invalid, "there is nothing to send", "give a text or a key"),
        1..=KEYS_MAX => {}
        count => {
            let hint = format!("send at most {KEYS_MAX} at a time");
            return refuse(ErrorCode::Invalid, format!("{count} characters and keys are too many"), hint);
        }
    }
    let characters = text.chars().zip(1..).map(|(character, place)| typed(layout, character, place));
    characters.chain(request.keys.iter().zip(1..).map(|(names, place)| combination(layout, names, place))).collect()
}

fn down_and_up(keys: &[u8]) -> Burst {
    let event = |key: &u8, is_down: bool| InputEvent { control: Control::Key(*key), is_down };
    keys.iter().map(|key| event(key, true)).chain(keys.iter().rev().map(|key| event(key, false))).collect()
}

/// Errors name only the place, because the audit trail has them and the text can be a password.
fn typed(layout: &Layout, character: char, place: usize) -> Result<Stroke, ApiError> {
    let Some(keys) = layout.keys_of(character) else {
        let message =
            format!("nothing was typed: the layout {} has no key for character {place} of the text", layout.names[0]);
        return refuse(
            ErrorCode::Invalid,
            message,
            "choose the layout that the guest uses, or leave that character out",
        );
    };
    // A key goes up in the same burst, so that a delay can't make the guest repeat it.
    Ok([down_and_up(&keys)].into_iter().chain(layout.is_dead(character).then(|| down_and_up(&[SPACE]))).collect())
}

fn combination(layout: &Layout, names: &str, place: usize) -> Result<Stroke, ApiError> {
    let names = names.to_lowercase();
    let keys: Option<Vec<Vec<u8>>> = names.split(['+', '-']).map(|name| named(layout, name.trim())).collect();
    let Some(keys) = keys.map(|keys| keys.concat()).filter(|keys| keys.len() <= KEYS_TOGETHER_MAX) else {
        let known: Vec<&str> = NAMED.iter().filter_map(|(names, _)| names.split(' ').next()).collect();
        let hint = format!(
            "join up to {KEYS_TOGETHER_MAX} keys with +. A key is a character, f1 to f12, plus, minus, or one of {}",
            known.join(", ")
        );
        return refuse(ErrorCode::Invalid, format!("nothing was sent: key combination {place} is unknown"), hint);
    };
    // Together, they could overflow the keyboard's buffer.
    Ok(down_and_up(&keys).into_iter().map(|event| vec![event]).collect())
}

fn named(layout: &Layout, name: &str) -> Option<Vec<u8>> {
    match (name, name.parse::<char>()) {
        ("plus", _) => layout.keys_of('+'),
        ("minus", _) => layout.keys_of('-'),
        (_, Ok(character)) => layout.keys_of(character),
        (_, Err(_)) => {
            let function = || FUNCTION_KEYS.get(name.strip_prefix('f')?.parse::<usize>().ok()?.checked_sub(1)?);
            let key = NAMED.iter().find(|(names, _)| names.split(' ').any(|known| known == name));
            key.map(|(_, key)| key).or_else(function).map(|key| vec![*key])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pressed(layout: &str, text: &str, keys: &[&str]) -> Result<Vec<u8>, String> {
        let keys = keys.iter().map(|key| (*key).to_owned()).collect();
        let strokes = of(&KeysSend { text: text.to_owned(), keys, layout: Some(layout.to_owned()) });
        let events = strokes.map_err(|error| error.message)?.concat().concat();
        let down = |event: &InputEvent| {
            if let (Control::Key(key), true) = (event.control, event.is_down) { Some(key) } else { None }
        };
        Ok(events.iter().filter_map(down).collect())
    }

    #[test]
    fn keys_are_read_as_people_write_them() {
        for names in ["ctrl-alt-del", " Ctrl + Alt + Delete ", "Strg+Alt+Entf"] {
            assert_eq!(pressed("us", "", &[names]), Ok(vec![0x1d, 0x38, 0xd3]), "{names}");
        }
        assert_eq!(pressed("DE_de ", "", &["Ctrl+Z", "F12", "plus"]), Ok(vec![0x1d, 0x15, 0x58, 0x1b]));
        for names in ["", "f0", "f13", "ctrl+", "secret", "a+b+c+d+e+f"] {
            assert_eq!(pressed("us", "", &["a", names]).unwrap_err(), "nothing was sent: key combination 2 is unknown");
        }
    }

    #[test]
    fn a_text_follows_the_layout_of_the_guest() {
        assert_eq!(pressed("us", "\u{feff}z@\r\n", &[]), Ok(vec![0x2c, SHIFT, 0x03, ENTER]));
        assert_eq!(pressed("de", "z@^", &["enter"]), Ok(vec![0x15, ALT_GR, 0x10, 0x29, SPACE, ENTER]));
        let lacking =
            LAYOUTS.map(|layout| (' '..='~').filter(|one| layout.keys_of(*one).is_none()).collect::<String>());
        assert_eq!(lacking, ["", "", "", "`~"]);
    }

    #[test]
    fn a_text_is_typed_whole_or_not_at_all_and_no_error_quotes_it() {
        for text in ["abü", "ab\u{1b}[A", "ab\0", "ab😀"] {
            let why = pressed("us", text, &[]).unwrap_err();
            assert_eq!(why, "nothing was typed: the layout us has no key for character 3 of the text");
        }
        assert!(pressed("us", &"a".repeat(KEYS_MAX), &[]).is_ok());
        assert!(pressed("us", &"a".repeat(KEYS_MAX + 1), &[]).is_err());
        assert!(pressed("us", "", &[]).is_err() && pressed("dvorak", "a", &[]).is_err());
    }
}
