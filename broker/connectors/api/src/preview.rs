//! A row, record or request as a dry run shows it. It is JSON text, because a parsed number would lose digits.

use serde::Serialize;
use serde_json::value::RawValue;

/// One JSON value on one line.
pub type Preview = Box<RawValue>;

/// Serialises a value, and removes the white space that its raw parts have between their tokens.
///
/// # Errors
/// The value has no form in JSON.
pub fn preview_of(value: &impl Serialize) -> Result<Preview, String> {
    let mut text = serde_json::to_string(value).map_err(|error| error.to_string())?;
    let mut is_in_string = false;
    let mut is_escaped = false;
    text.retain(|character| {
        is_in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    });
    RawValue::from_string(text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_and_strings_stay_as_they_are() {
        let raw: &RawValue =
            serde_json::from_str(r#"[ "a\" b\\" , 0.12345678901234567890120 ]"#).unwrap();
        assert_eq!(
            preview_of(&raw).unwrap().get(),
            r#"["a\" b\\",0.12345678901234567890120]"#
        );
    }
}
