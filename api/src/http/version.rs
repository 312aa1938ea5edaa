//! Conditional changes (RFC 9110 §13.1.1): an object's version goes out as `ETag`, and comes back in `If-Match`.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::{HeaderMap, HeaderValue, header, request::Parts};
use axum::response::Response;
use raftmq_api_types::Code;

use crate::error::ApiError;

/// Gives an answer the version of its object.
pub(crate) fn with_version(mut response: Response, version: u64) -> Response {
    let tag = HeaderValue::try_from(format!("\"{version}\"")).expect("digits and quotes");
    response.headers_mut().insert(header::ETAG, tag);
    response
}

/// A version for content that has none, and no secret (FNV-1a, 64 bits). It is the same on all nodes.
pub(crate) fn version_of(content: &[u8]) -> u64 {
    content.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// The versions on which a request may act.
#[derive(Debug)]
pub(crate) enum IfMatch {
    Any,
    /// A tag that is none of ours matches no version.
    OneOf(Vec<u64>),
}

impl IfMatch {
    /// A proxy that compresses makes a tag weak, and people leave out its quotes. Both still name the version.
    fn of(headers: &HeaderMap) -> IfMatch {
        if !headers.contains_key(header::IF_MATCH) {
            return IfMatch::Any;
        }
        let values = headers.get_all(header::IF_MATCH).iter();
        let lists = values.filter_map(|value| value.to_str().ok());
        let mut versions = Vec::new();
        for tag in lists.flat_map(|list| list.split(',')).map(str::trim) {
            if tag == "*" {
                return IfMatch::Any;
            }
            versions.extend(tag.trim_prefix("W/").trim_matches('"').parse::<u64>());
        }
        IfMatch::OneOf(versions)
    }

    pub(crate) fn is_given(&self) -> bool {
        matches!(self, IfMatch::OneOf(_))
    }

    /// 412 if the object has another version.
    pub(crate) fn check(&self, version: u64) -> Result<(), ApiError> {
        match self {
            IfMatch::OneOf(versions) if !versions.contains(&version) => Err(version_changed()),
            _ => Ok(()),
        }
    }
}

pub(crate) fn version_changed() -> ApiError {
    let message = "Nothing was changed: another change has come first. Read the object again, and send its new ETag.";
    ApiError::new(Code::VersionChanged, message)
}

impl<S: Sync> FromRequestParts<S> for IfMatch {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(IfMatch::of(&parts.headers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_header_that_names_the_version_admits_a_change() {
        for (value, is_admitted) in [
            ("\"7\"", true),
            ("7", true),
            ("\"6\", W/\"7\"", true),
            ("*", true),
            ("\"8\"", false),
            ("\"x\"", false),
            ("", false),
        ] {
            let headers = [(header::IF_MATCH, HeaderValue::from_static(value))];
            let condition = IfMatch::of(&HeaderMap::from_iter(headers));
            assert_eq!(condition.check(7).is_ok(), is_admitted, "{value}");
        }
        assert!(IfMatch::of(&HeaderMap::new()).check(7).is_ok());
    }
}
