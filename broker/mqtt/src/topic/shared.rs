//! The parts of a topic filter as SUBSCRIBE names it: `$share/<group>/<filter>` (MQTT 5 §4.8.2), or a limit
//! before the filter.

use super::{TopicError, limited, validate_filter};

const PREFIX: &str = "$share/";
/// `$queue/<filter>` is short for `$share/$queue/<filter>`, as in EMQX.
const QUEUE: &str = "$queue";

/// The text after `$share/`, in which the name of the group comes first. `None`: the subscription is not shared.
fn group_and_filter(text: &str) -> Option<&str> {
    let is_short = text
        .strip_prefix(QUEUE)
        .is_some_and(|rest| rest.starts_with('/'));
    text.strip_prefix(PREFIX).or(is_short.then_some(text))
}

/// Whether a topic filter begins with `$share/` or `$queue/`.
pub fn is_shared(text: &str) -> bool {
    group_and_filter(text).is_some()
}

/// A topic filter as SUBSCRIBE and UNSUBSCRIBE carry it, split and checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SharedFilter<'a> {
    /// The share group; `None`: an ordinary subscription.
    pub share: Option<&'a str>,
    /// Maximum number of sessions with a limited subscription to this filter, 1 for `$exclusive/`; 0: no limit.
    pub limit: u32,
    /// The validated topic filter without its prefix.
    pub filter: &'a str,
}

impl<'a> SharedFilter<'a> {
    /// Splits and checks a topic filter. `$share`, `$queue`, `$limit` and `$exclusive` without a slash after them are
    /// ordinary filters.
    ///
    /// # Errors
    /// The rule that it breaks [MQTT-4.8.2-1] [MQTT-4.8.2-2].
    pub fn parse(text: &'a str) -> Result<Self, TopicError> {
        let Some(rest) = group_and_filter(text) else {
            return Self::unshared(text);
        };
        let (share, filter) = rest.split_once('/').ok_or_else(|| without_filter(rest))?;
        validate_share_name(share)?;
        if filter.is_empty() {
            return Err(TopicError::ShareFilterMissing);
        }
        validate_filter(filter)?;
        Ok(Self {
            share: Some(share),
            limit: 0,
            filter,
        })
    }

    fn unshared(text: &'a str) -> Result<Self, TopicError> {
        let (limit, filter) = match limited::split(text)? {
            Some(parts) => parts,
            None => {
                validate_filter(text)?;
                (0, text)
            }
        };
        Ok(Self {
            share: None,
            limit,
            filter,
        })
    }
}

fn without_filter(share: &str) -> TopicError {
    validate_share_name(share)
        .err()
        .unwrap_or(TopicError::ShareFilterMissing)
}

/// Checks the name of a share group, the part between `$share/` and the next `/`.
///
/// # Errors
/// The rule that it breaks [MQTT-4.8.2-1] [MQTT-4.8.2-2].
pub fn validate_share_name(share: &str) -> Result<(), TopicError> {
    if share.is_empty() {
        return Err(TopicError::ShareNameEmpty);
    }
    if share.len() > super::TOPIC_BYTES_MAX {
        return Err(TopicError::TooLong { bytes: share.len() });
    }
    for byte in share.bytes() {
        match byte {
            0 => return Err(TopicError::NullCharacter),
            b'/' | b'+' | b'#' => return Err(TopicError::ShareNameReserved),
            _ => {}
        }
    }
    Ok(())
}
