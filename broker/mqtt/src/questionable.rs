//! Text that is valid in MQTT, but on which a receiver may close the connection (§1.5.4): control characters and
//! non-characters. libmosquitto does so.

use crate::codec::{Property, PublishProperties};

/// Whether the text has such a character.
#[inline]
pub fn is_questionable(text: &str) -> bool {
    !text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) && has_questionable_char(text)
}

#[cold]
fn has_questionable_char(text: &str) -> bool {
    text.contains(is_questionable_char)
}

/// Whether this is such a character.
pub fn is_questionable_char(character: char) -> bool {
    let code = u32::from(character);
    character.is_control() || (0xFDD0..=0xFDEF).contains(&code) || code & 0xFFFE == 0xFFFE
}

/// The first questionable text of a message: its topic, or a string among its encoded properties.
#[inline]
pub fn first_in<'a>(topic: &'a str, properties: &'a [u8]) -> Option<&'a str> {
    if is_questionable(topic) {
        return Some(topic);
    }
    if properties.is_empty() {
        return None;
    }
    first_in_properties(properties)
}

fn first_in_properties(encoded: &[u8]) -> Option<&str> {
    let all = PublishProperties::parse(encoded).ok()?.properties();
    let texts = all.iter().flat_map(|property| match property {
        Property::ContentType(text) | Property::ResponseTopic(text) => [text, ""],
        Property::UserProperty(name, value) => [name, value],
        _ => ["", ""],
    });
    { texts }.find(|text| is_questionable(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_and_non_characters_are_questionable() {
        for text in [
            "a\n",
            "\u{1}",
            "\u{7f}",
            "\u{9f}",
            "\u{fdd0}",
            "\u{fffe}",
            "\u{10ffff}",
        ] {
            assert!(is_questionable(text), "{text:?}");
        }
        for text in ["", "a/b ~", "\u{a0}", "Gerät/设备", "\u{feff}", "\u{fffd}"] {
            assert!(!is_questionable(text), "{text:?}");
        }
    }

    #[test]
    fn a_property_counts_and_binary_data_does_not() {
        let mut properties = Vec::new();
        let mut add = |property: Property<'_>| {
            property.encode(&mut properties).expect("a property");
            first_in("t", &properties).map(str::to_owned)
        };
        assert_eq!(add(Property::CorrelationData(b"\n")), None);
        assert_eq!(add(Property::UserProperty("a", "b\r")), Some("b\r".into()));
    }
}
