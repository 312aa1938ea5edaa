//! Reads JSON in place. No tree is built, so a payload costs no memory, and its numbers keep all their digits.

use std::{cell::OnceCell, fmt};

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::cell::Cell;

/// The limits of `jsonb` are far above these, but depend on the server's stack and memory.
const JSONB_BYTES_MAX: usize = 16 << 20;
const JSONB_DEPTH_MAX: usize = 512;
/// The most digits of a `numeric` behind the point. It may have more before it.
const JSONB_DIGITS_MAX: u64 = 16_383;

/// The payload's one value, without byte order mark, white space, and the zero bytes that end a string of C. `mended` is
/// the place for a copy, if the payload has numbers that JSON lacks.
pub(crate) fn value_of<'a>(
    payload: &'a [u8],
    mended: &'a OnceCell<Option<Vec<u8>>>,
) -> Result<&'a str, serde_json::Error> {
    let payload = payload.trim_prefix("\u{feff}".as_bytes());
    let end = payload.iter().rposition(|byte| *byte != 0);
    let payload = &payload[..end.map_or(0, |last| last + 1)];
    let parse = |bytes| serde_json::from_slice::<&RawValue>(bytes).map(RawValue::get);
    parse(payload).or_else(
        |error| match mended.get_or_init(|| with_finite_numbers(payload)) {
            Some(mended) => parse(mended),
            None => Err(error),
        },
    )
}

/// Replaces `nan` by `null`, and `inf` by the string that the types of numbers read. `None`: the payload has another
/// word that JSON lacks, or none.
fn with_finite_numbers(payload: &[u8]) -> Option<Vec<u8>> {
    let (mut rest, mut mended) = (payload, Vec::new());
    while let [first, behind @ ..] = rest {
        let is_of_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let length = match first {
            b'"' => {
                let mut is_escaped = false;
                let is_end = |byte: &u8| {
                    let was_escaped = std::mem::take(&mut is_escaped);
                    is_escaped = !was_escaped && *byte == b'\\';
                    !was_escaped && *byte == b'"'
                };
                2 + behind.iter().position(is_end)?
            }
            b'[' | b']' | b'{' | b'}' | b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' => 1,
            _ => Some(rest.iter().take_while(is_of_word).count()).filter(|count| *count > 0)?,
        };
        let token;
        (token, rest) = rest.split_at(length);
        let is = |words: &[&str]| {
            words
                .iter()
                .any(|it| token.eq_ignore_ascii_case(it.as_bytes()))
        };
        mended.extend_from_slice(match first {
            _ if is(&["nan", "-nan"]) => b"null",
            _ if is(&["inf", "+inf", "infinity"]) => b"\"Infinity\"",
            _ if is(&["-inf", "-infinity"]) => b"\"-Infinity\"",
            letter if letter.is_ascii_alphabetic() && !is(&["null", "true", "false"]) => {
                return None;
            }
            _ => token,
        });
    }
    (mended != payload).then_some(mended)
}

/// A JSON Pointer (RFC 6901).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    pub text: String,
    keys: Vec<String>,
}

impl Pointer {
    pub fn parse(text: &str) -> Result<Self, String> {
        if !text.is_empty() && !text.starts_with('/') {
            let guess = format!("/{}", text.trim_start_matches(['$', '.']).replace('.', "/"));
            return Err(format!("{text:?} is not a JSON Pointer; write {guess:?}"));
        }
        let keys = text
            .split('/')
            .skip(1)
            .map(|key| key.replace("~1", "/").replace("~0", "~"));
        Ok(Self {
            text: text.into(),
            keys: keys.collect(),
        })
    }

    /// Of several equal keys the last counts, as in `jsonb`.
    pub fn find<'a>(&self, json: &'a str) -> Option<&'a str> {
        self.keys.iter().try_fold(json, |json, wanted| {
            let (mut found, mut index, wanted_index) = (None, 0, wanted.parse::<usize>().ok());
            for_each_child(json, |key, child| {
                let is_wanted = match key {
                    Some(key) => {
                        Cell::of_json(key).is_ok_and(|key| key.as_str() == Some(wanted.as_str()))
                    }
                    None => wanted_index == Some(index),
                };
                if is_wanted {
                    found = Some(child);
                }
                index += 1;
            });
            found
        })
    }
}

/// Visits the members of an object with their keys, still in quotes, or the elements of an array. `json` is valid.
pub(crate) fn for_each_child<'a>(json: &'a str, visit: impl FnMut(Option<&'a str>, &'a str)) {
    if json.starts_with(['{', '[']) {
        let visited = serde_json::Deserializer::from_str(json).deserialize_any(Children(visit));
        debug_assert!(visited.is_ok(), "{visited:?}");
    }
}

struct Children<F>(F);

impl<'a, F: FnMut(Option<&'a str>, &'a str)> Visitor<'a> for Children<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            (self.0)(None, element.get());
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<(), A::Error> {
        while let Some((key, value)) = members.next_entry::<&RawValue, &RawValue>()? {
            (self.0)(Some(key.get()), value.get());
        }
        Ok(())
    }
}

/// Whether `jsonb` takes a valid value. It refuses U+0000, half a surrogate pair, and vast numbers and depths.
pub(crate) fn fits_jsonb(json: &str) -> bool {
    let (mut rest, mut depth) = (json.as_bytes(), 0);
    while let [first, behind @ ..] = rest {
        match first {
            b'[' | b'{' if depth == JSONB_DEPTH_MAX => return false,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        let behind = match first {
            b'"' => behind_string(behind),
            b'0'..=b'9' => behind_number(rest),
            _ => Some(behind),
        };
        let Some(behind) = behind else {
            return false;
        };
        rest = behind;
    }
    json.len() <= JSONB_BYTES_MAX
}

fn behind_string(mut rest: &[u8]) -> Option<&[u8]> {
    let code = |escape: &[u8]| {
        let digits = escape.strip_prefix(b"\\u")?.get(..4)?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    loop {
        let length = match rest {
            [b'"', behind @ ..] => return Some(behind),
            [b'\\', b'u', ..] => match code(rest)? {
                0 | 0xDC00..=0xDFFF => return None,
                0xD800..=0xDBFF => {
                    matches!(code(rest.get(6..)?)?, 0xDC00..=0xDFFF).then_some(12)?
                }
                _ => 6,
            },
            [b'\\', ..] => 2,
            _ => 1,
        };
        rest = rest.get(length..)?;
    }
}

fn behind_number(rest: &[u8]) -> Option<&[u8]> {
    let digits = rest
        .iter()
        .take_while(|byte| matches!(byte, b'0'..=b'9' | b'.'))
        .count();
    let (mut rest, mut exponent) = (&rest[digits..], 0_u64);
    while let [
        byte @ (b'e' | b'E' | b'+' | b'-' | b'0'..=b'9'),
        behind @ ..,
    ] = rest
    {
        if byte.is_ascii_digit() {
            exponent = exponent
                .checked_mul(10)?
                .checked_add((byte - b'0').into())?;
        }
        rest = behind;
    }
    (exponent.checked_add(digits as u64)? <= JSONB_DIGITS_MAX).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pointer_finds_the_text_of_its_value() {
        let json =
            r#"{"\ud800": 0, "a/b": [1, {"c": 0.10000000000000000001}], "\u0064": 1, "d": 2}"#;
        let find = |pointer| Pointer::parse(pointer).unwrap().find(json);
        assert_eq!(find("/a~1b/1/c"), Some("0.10000000000000000001"));
        assert_eq!((find("/d"), find("")), (Some("2"), Some(json)));
        assert_eq!((find("/d/e"), find("/a~1b/2")), (None, None));
        assert!(Pointer::parse("$.a.b").unwrap_err().contains("\"/a/b\""));
    }

    #[test]
    fn the_nearly_valid_json_of_devices_is_read() {
        for (payload, expected) in [
            ("{\"v\":15}\0", Some(r#"{"v":15}"#)),
            (
                r#"{"nan \" nan":nan,"b":[NaN,-inf,1e-3]}"#,
                Some(r#"{"nan \" nan":null,"b":[null,"-Infinity",1e-3]}"#),
            ),
            ("nan", Some("null")),
            ("info", None),
            ("{\"v\":1\0}", None),
        ] {
            assert_eq!(
                value_of(payload.as_bytes(), &OnceCell::new()).ok(),
                expected
            );
        }
    }

    #[test]
    fn json_that_jsonb_refuses_is_recognised() {
        let deep = "[".repeat(513) + &"]".repeat(513);
        for json in [
            r#""\u0000""#,
            r#"{"\ud800":1}"#,
            r#""\udc00\ud800""#,
            "1e-16384",
            "[1E999999999999999999999]",
            &deep,
        ] {
            assert!(
                !fits_jsonb(value_of(json.as_bytes(), &OnceCell::new()).unwrap()),
                "{json}"
            );
        }
        for json in [
            r#""\\u0000 \ud83d\ude00 \" 1e99999""#,
            "[-1.5e-300,true]",
            &deep[1..deep.len() - 1],
        ] {
            assert!(fits_jsonb(json), "{json}");
        }
    }
}
