//! Characters that would control the terminal, written as escapes.

use raftmq_mqtt::text::{Keep, shortened};
use serde_json::Value;

/// Maximum length of a name in a sentence. Identifiers can have 65,535 bytes.
const NAME_CHARS_MAX: usize = 64;

/// Control characters of all kinds, and the invisible ones that reorder or hide text.
fn controls(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        )
}

/// Replaces terminal control characters with escapes such as `\n` and `\u{1b}`.
pub fn printable(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match controls(character) {
            true => safe.extend(character.escape_default()),
            false => safe.push(character),
        }
    }
    safe
}

/// Formats a client identifier, user name or topic for a sentence: quoted if it has spaces, truncated if it is very
/// long.
pub fn name(text: &str) -> String {
    let name = shortened(&printable(text), Keep::Chars(NAME_CHARS_MAX), "…");
    match name.is_empty() || name.contains(' ') {
        true => format!("'{name}'"),
        false => name,
    }
}

/// Escapes terminal control characters in JSON text. The value is unchanged, because they occur only inside strings.
pub fn json(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match controls(character) {
            true => safe += &format!("\\u{:04x}", u32::from(character)),
            false => safe.push(character),
        }
    }
    safe
}

/// The JSON of a value as one line.
pub fn json_line(value: &Value) -> String {
    json(&value.to_string()) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAR: &str = "a\x1b[2J\u{9b}2J\nb\u{202e}c\u{7f}";

    #[test]
    fn a_client_cannot_control_the_terminal() {
        let expected = "a\\u{1b}[2J\\u{9b}2J\\nb\\u{202e}c\\u{7f}";
        assert_eq!(printable(CLEAR), expected);
        assert_eq!(printable("Gerät 7/温度"), "Gerät 7/温度");
    }

    #[test]
    fn json_keeps_its_value() {
        let value = serde_json::json!({ "clientid": CLEAR });
        let text = json_line(&value);
        assert!(!text.trim_end().chars().any(controls), "{text:?}");
        assert_eq!(serde_json::from_str::<Value>(&text).ok(), Some(value));
    }

    #[test]
    fn names_in_sentences_are_truncated_and_quoted() {
        assert_eq!(name("reader"), "reader");
        assert_eq!(name("a b"), "'a b'");
        assert_eq!(name(""), "''");
        assert_eq!(name(&"x".repeat(65_535)).chars().count(), 65);
    }
}
