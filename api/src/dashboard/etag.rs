//! Entity tags (RFC 9110 §8.8.3) of files that never change while the program runs.

use axum::http::HeaderMap;
use axum::http::header;

use crate::http::version::version_of;

/// A strong tag: a hash of the content.
pub(super) fn of(bytes: &[u8]) -> String {
    format!("\"{:016x}\"", version_of(bytes))
}

/// Whether If-None-Match (RFC 9110 §13.1.2, compared weakly) names the tag.
pub(super) fn is_known(request: &HeaderMap, tag: &str) -> bool {
    let named = request.get_all(header::IF_NONE_MATCH).iter();
    let mut tags = named
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(str::trim);
    tags.any(|named| named == "*" || named.trim_prefix("W/") == tag)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn a_tag_follows_the_content() {
        assert_eq!(of(b""), "\"cbf29ce484222325\"");
        assert_eq!(of(b"a"), "\"af63dc4c8601ec8c\"");
    }

    #[test]
    fn a_tag_is_found_in_every_form_of_the_header() {
        for (value, known) in [
            ("\"x\"", true),
            ("\"y\", \"x\"", true),
            ("W/\"x\"", true),
            ("*", true),
            ("\"y\"", false),
            ("x", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static(value));
            assert_eq!(is_known(&headers, "\"x\""), known, "{value}");
        }
        assert!(!is_known(&HeaderMap::new(), "\"x\""));
    }
}
