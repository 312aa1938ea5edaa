//! Topic filters with a limit on the number of subscribers: `$limit/<sessions>/<filter>`, and `$exclusive/<filter>` for
//! a limit of one. These are extensions (RMQTT has both, EMQX the second); MQTT leaves such filters to the server
//! (§4.7.2).

use super::{TopicError, is_shared, validate_filter};

const LIMIT: &str = "$limit/";
const EXCLUSIVE: &str = "$exclusive/";

/// Returns the maximum number of sessions (at least 1) and the validated topic filter. `None`: the text has no limit.
///
/// # Errors
/// The text begins with `$limit/` or `$exclusive/` and the rest is invalid.
pub(super) fn split(text: &str) -> Result<Option<(u32, &str)>, TopicError> {
    let (sessions, filter) = if let Some(filter) = text.strip_prefix(EXCLUSIVE) {
        (1, filter)
    } else if let Some(rest) = text.strip_prefix(LIMIT) {
        let (sessions, filter) = rest.split_once('/').unwrap_or((rest, ""));
        (number(sessions)?, filter)
    } else {
        return Ok(None);
    };
    if filter.is_empty() {
        return Err(TopicError::LimitFilterMissing);
    }
    if is_shared(filter)
        || [LIMIT, EXCLUSIVE]
            .iter()
            .any(|prefix| filter.starts_with(prefix))
    {
        return Err(TopicError::LimitNested);
    }
    validate_filter(filter)?;
    Ok(Some((sessions, filter)))
}

fn number(text: &str) -> Result<u32, TopicError> {
    // `parse` alone would accept a leading `+`.
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.parse().ok().filter(|number| is_number && *number > 0);
    number.ok_or(TopicError::LimitNumber)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_sessions_is_split_off() {
        assert_eq!(split("$limit/3/a/+"), Ok(Some((3, "a/+"))));
        assert_eq!(split("$limit/007//"), Ok(Some((7, "/"))));
        assert_eq!(split("$exclusive/a/#"), Ok(Some((1, "a/#"))));
        assert_eq!(split("$exclusive/$SYS/x"), Ok(Some((1, "$SYS/x"))));
    }

    #[test]
    fn other_filters_are_not_limited() {
        for filter in [
            "a",
            "$limit",
            "$exclusive",
            "$limits/1/a",
            "x/$limit/1/a",
            "$Exclusive/a",
        ] {
            assert_eq!(split(filter), Ok(None), "{filter}");
        }
    }

    #[test]
    fn the_limit_is_a_positive_decimal_number() {
        for number in [
            "",
            "0",
            "x",
            "+3",
            "-3",
            "1.5",
            " 3",
            "4294967296",
            "#",
            "٣",
        ] {
            let filter = format!("$limit/{number}/a");
            assert_eq!(split(&filter), Err(TopicError::LimitNumber), "{filter}");
        }
    }

    #[test]
    fn the_limit_must_be_followed_by_a_filter_that_is_neither_shared_nor_limited() {
        for filter in ["$limit/3", "$limit/3/", "$exclusive/"] {
            assert_eq!(
                split(filter),
                Err(TopicError::LimitFilterMissing),
                "{filter}"
            );
        }
        for inner in ["$share/g/a", "$queue/a", "$limit/2/a", "$exclusive/a"] {
            let filter = format!("$exclusive/{inner}");
            assert_eq!(split(&filter), Err(TopicError::LimitNested), "{filter}");
        }
        assert_eq!(split("$limit/3/a#"), Err(TopicError::MultiLevelNotLast));
    }
}
