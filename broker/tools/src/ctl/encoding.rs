//! Percent-encoding of URL paths and queries.

use super::Parameters;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode, percent_encode_byte};

/// All bytes but the unreserved ones of RFC 3986 §2.3.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The parameters as borrowed pairs.
pub fn pairs(parameters: &Parameters) -> impl Iterator<Item = (&str, &str)> {
    parameters
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
}

/// `?a=b&c=d`, encoded; empty without parameters.
pub fn query<'a>(parameters: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let pairs: Vec<_> = parameters
        .into_iter()
        .map(|(name, value)| format!("{name}={}", percent_encode(value.as_bytes(), ENCODED)))
        .collect();
    match pairs.is_empty() {
        true => String::new(),
        false => format!("?{}", pairs.join("&")),
    }
}

/// A text as one segment of a path. Its first byte is always encoded, so that it never equals a fixed segment such as
/// `offlines` or `explain`.
pub fn segment(text: &str) -> String {
    let Some((first, rest)) = text.as_bytes().split_first() else {
        return String::new();
    };
    format!(
        "{}{}",
        percent_encode_byte(*first),
        percent_encode(rest, ENCODED)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_encoded_as_one_segment() {
        assert_eq!(segment("foo/1"), "%66oo%2F1");
        assert_eq!(segment("ä b?&#%+"), "%C3%A4%20b%3F%26%23%25%2B");
        assert_eq!(segment("A-z_0.9~"), "%41-z_0.9~");
    }

    #[test]
    fn parameters_are_a_query() {
        assert_eq!(query([]), "");
        assert_eq!(
            query([("clientid", "a&b"), ("_match_topic", "x/y")]),
            "?clientid=a%26b&_match_topic=x%2Fy"
        );
    }
}
