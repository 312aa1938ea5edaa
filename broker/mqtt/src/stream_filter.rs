//! Topic filters that read a stream: `$stream/<name>[@<start>][/<filter>]`. This is an extension that EMQX also has,
//! without the start; MQTT leaves such filters to the server (§4.7.2).

mod id;
mod stamps;
mod time;

pub use id::{Salt, is_id_from, is_id_salted, message_id};
pub use stamps::{BridgeStamp, Stamps};
pub use time::write_rfc3339;

use crate::topic::{TopicError, validate_filter};

/// The first level of a filter that reads a stream, with its separator.
pub const PREFIX: &str = "$stream/";

/// The user property of SUBSCRIBE that names the [`Start`].
pub const OFFSET_PROPERTY: &str = "stream-offset";
/// The user property of a delivery that has its sequence number.
pub const SEQUENCE_PROPERTY: &str = "stream-sequence";
/// The user property of a delivery that has the time of its capture, in RFC 3339.
pub const TIME_PROPERTY: &str = "stream-time";
/// The user property of a delivery that counts the messages which the stream dropped just before it.
pub const GAP_PROPERTY: &str = "stream-gap";
/// The user property of a group's job that counts its deliveries, from the second one on.
pub const ATTEMPT_PROPERTY: &str = "stream-attempt";
/// The user property by which a bridge names a message of its stream: see [`message_id`].
pub const BRIDGED_ID_PROPERTY: &str = "raftmq-id";
/// The user property in which a bridge passes on the time of the capture, in RFC 3339.
pub const BRIDGED_TIME_PROPERTY: &str = "raftmq-time";
/// The user properties in which the node gives its own bridge the publisher's user name, and the id and the time that the
/// message came with. The bridge never sends them on.
pub const UPSTREAM_PROPERTIES: [&str; 3] = [
    "raftmq-upstream-user",
    "raftmq-upstream-id",
    "raftmq-upstream-time",
];

/// A start from this number on is a time in Unix microseconds (September 2001), not a sequence number.
const MICROSECONDS_MIN: u64 = 1_000_000_000_000_000;
/// The same for nanoseconds.
const NANOSECONDS_MIN: u64 = 1_000 * MICROSECONDS_MIN;
/// The Unix times from September 2001 to the year 2100, in seconds.
const UNIX_SECONDS: std::ops::Range<u64> = 1_000_000_000..4_102_444_800;
/// A node that is behind lacks fewer messages than this. A number that is further beyond its end is no sequence number.
const LAG_MESSAGES_MAX: u64 = 10_000_000;
/// The clocks of an operator and of the cluster may differ by this much.
const CLOCK_SLACK_MS: u64 = 5_000;
/// The numbers that spell a time of this century, such as 20261224190000.
const DATE_DIGITS: std::ops::Range<u64> = 20_000_101_000_000..21_000_000_000_000;

/// Why a filter or a start is not valid. The texts contain nothing of the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StreamFilterError {
    /// The name is empty or a wildcard.
    #[error("the name of a stream must follow $stream/")]
    Name,
    /// The text has none of the forms of a [`Start`].
    #[error(
        "the start must be earliest, latest, a sequence number, Unix microseconds, \
         an RFC 3339 time from 1970 on, or a past duration such as -90m"
    )]
    Start,
    /// The part behind the name is not a topic filter.
    #[error("the topic filter behind the name of the stream is not valid: {0}")]
    Filter(TopicError),
}

/// The place in a stream at which a reader begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The oldest message that the stream still has.
    Earliest,
    /// The next message that arrives.
    Latest,
    /// The message with this sequence number.
    Sequence(u64),
    /// The first message at or after this time.
    UnixMs(u64),
    /// The first message that is at most this old.
    AgoMs(u64),
}

impl Start {
    /// Parses `earliest`, `latest`, a sequence number, Unix microseconds, an RFC 3339 time, or a past duration with one
    /// of the units `ms`, `s`, `m`, `h`, `d` and `w`. Times are rounded down to milliseconds.
    ///
    /// # Errors
    /// [`StreamFilterError::Start`] for any other text.
    pub fn parse(text: &str) -> Result<Start, StreamFilterError> {
        let start = match (text, number(text), text.strip_prefix('-')) {
            ("earliest", ..) => Some(Start::Earliest),
            ("latest", ..) => Some(Start::Latest),
            (_, Some(nanos @ NANOSECONDS_MIN..), _) => Some(Start::UnixMs(nanos / 1_000_000)),
            (_, Some(micros @ MICROSECONDS_MIN..), _) => Some(Start::UnixMs(micros / 1_000)),
            (_, Some(sequence), _) => Some(Start::Sequence(sequence)),
            (_, _, Some(duration)) => duration_ms(duration).map(Start::AgoMs),
            _ => time::parse_rfc3339(text).map(Start::UnixMs),
        };
        start.ok_or(StreamFilterError::Start)
    }

    /// Reads a number far beyond the end of a stream as a Unix time in seconds or milliseconds, if it is one. `next` is
    /// the number of the stream's next message.
    #[must_use]
    pub fn in_stream(self, next: u64) -> Start {
        match self {
            Start::Sequence(number) if number > next.saturating_add(LAG_MESSAGES_MAX) => {
                let as_ms = [number.saturating_mul(1_000), number].into_iter();
                let mut times = as_ms.filter(|ms| UNIX_SECONDS.contains(&(ms / 1_000)));
                times.next().map_or(self, Start::UnixMs)
            }
            _ => self,
        }
    }

    /// Checks the place to which a command moves a position. `false`: it lies beyond the end, and so means `latest`.
    ///
    /// # Errors
    /// The number spells a date. It would skip the messages that the operator wants to have again.
    pub fn check_reached(self, next: u64, now_ms: u64) -> Result<bool, String> {
        match self.in_stream(next) {
            Start::Sequence(number) if number > next && DATE_DIGITS.contains(&number) => {
                Err(format!(
                    "the stream has not reached message {number}; write a time as 2026-12-24T19:00:00Z, \
                 or to skip all waiting messages, write latest"
                ))
            }
            Start::Sequence(number) => Ok(number <= next),
            Start::UnixMs(at_ms) => Ok(at_ms <= now_ms.saturating_add(CLOCK_SLACK_MS)),
            _ => Ok(true),
        }
    }
}

/// Parses decimal digits. `str::parse` alone would accept a leading `+`.
fn number(text: &str) -> Option<u64> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

fn duration_ms(text: &str) -> Option<u64> {
    let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let unit_ms = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        "w" => 604_800_000,
        _ => return None,
    };
    number(count)?.checked_mul(unit_ms)
}

/// A topic filter that reads a stream, split and checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamFilter<'a> {
    /// The name of the stream, which need not exist.
    pub name: &'a str,
    /// The text behind `@`, which [`Start::parse`] accepts.
    pub start: Option<&'a str>,
    /// The filter for the topics of the messages. `None` takes all messages.
    pub filter: Option<&'a str>,
}

impl<'a> StreamFilter<'a> {
    /// Splits and checks a topic filter without its `$share/<group>/`. `None`: it does not begin with `$stream/`.
    ///
    /// # Errors
    /// [`StreamFilterError`] if the filter begins with `$stream/` and the rest is invalid.
    pub fn parse(text: &'a str) -> Option<Result<Self, StreamFilterError>> {
        Some(Self::parse_rest(text.strip_prefix(PREFIX)?))
    }

    fn parse_rest(rest: &'a str) -> Result<Self, StreamFilterError> {
        let split = |text: &'a str, separator| match text.split_once::<char>(separator) {
            Some((before, behind)) => (before, Some(behind)),
            None => (text, None),
        };
        let (level, filter) = split(rest, '/');
        let (name, start) = split(level, '@');
        if name.is_empty() || name.contains(['+', '#']) {
            return Err(StreamFilterError::Name);
        }
        start.map(Start::parse).transpose()?;
        let checked = filter.map(validate_filter).transpose();
        checked.map_err(StreamFilterError::Filter)?;
        Ok(StreamFilter {
            name,
            start,
            filter,
        })
    }

    /// The text of this filter, after `change` has replaced its filter for the topics. `#` stands for a missing one.
    pub fn with_topics<T: AsRef<str>>(self, change: impl FnOnce(&'a str) -> T) -> String {
        let topics = change(self.filter.unwrap_or("#"));
        let mut text = [PREFIX, self.name].concat();
        text.extend(self.start.into_iter().flat_map(|start| ["@", start]));
        if self.filter.is_some() || topics.as_ref() != "#" {
            text.extend(["/", topics.as_ref()]);
        }
        text
    }

    /// Whether a topic filter or a topic name begins with `$stream/`, valid or not.
    #[inline]
    pub fn is_one(text: &str) -> bool {
        text.starts_with(PREFIX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_split_into_name_start_and_topic_filter() {
        for (text, name, start, filter) in [
            ("$stream/a", "a", None, None),
            ("$stream/a/#", "a", None, Some("#")),
            ("$stream/a@earliest", "a", Some("earliest"), None),
            (
                "$stream/a.b@-2d/x/+/y@z",
                "a.b",
                Some("-2d"),
                Some("x/+/y@z"),
            ),
            ("$stream/a//", "a", None, Some("/")),
        ] {
            let expected = StreamFilter {
                name,
                start,
                filter,
            };
            assert_eq!(StreamFilter::parse(text), Some(Ok(expected)), "{text}");
        }
    }

    #[test]
    fn a_unix_time_in_any_unit_is_no_place_behind_the_end() {
        const AT_MS: u64 = 1_798_135_200_000;
        for number in [AT_MS / 1_000, AT_MS, AT_MS * 1_000, AT_MS * 1_000_000] {
            let start = Start::parse(&number.to_string()).unwrap();
            assert_eq!(start.in_stream(8), Start::UnixMs(AT_MS), "{number}");
            assert_eq!(start.check_reached(8, AT_MS), Ok(true));
            assert_eq!(start.check_reached(8, AT_MS - 60_000), Ok(false));
        }
        let reached = Start::Sequence(AT_MS / 1_000);
        assert_eq!(reached.in_stream(AT_MS / 1_000 - 5), reached);
        for (number, is_reached) in [
            (8, Some(true)),
            (9, Some(false)),
            (20_261_224_190_000, None),
        ] {
            let checked = Start::Sequence(number).check_reached(8, AT_MS);
            assert_eq!(checked.ok(), is_reached, "{number}");
        }
    }

    #[test]
    fn other_filters_read_no_stream() {
        for text in [
            "a",
            "#",
            "$stream",
            "$streams/a",
            "x/$stream/a",
            "$Stream/a",
        ] {
            assert_eq!(StreamFilter::parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_error_names_the_wrong_part() {
        for (text, error) in [
            ("$stream/", StreamFilterError::Name),
            ("$stream/#", StreamFilterError::Name),
            ("$stream/+/a", StreamFilterError::Name),
            ("$stream/@5", StreamFilterError::Name),
            ("$stream/a@", StreamFilterError::Start),
            ("$stream/a@5@6/b", StreamFilterError::Start),
            ("$stream/a/", StreamFilterError::Filter(TopicError::Empty)),
        ] {
            assert_eq!(StreamFilter::parse(text), Some(Err(error)), "{text}");
        }
    }

    #[test]
    fn a_start_has_six_forms() {
        for (text, start) in [
            ("earliest", Start::Earliest),
            ("latest", Start::Latest),
            ("0", Start::Sequence(0)),
            ("999999999999999", Start::Sequence(999_999_999_999_999)),
            ("1658674891999500", Start::UnixMs(1_658_674_891_999)),
            ("2022-07-24T15:01:31Z", Start::UnixMs(1_658_674_891_000)),
            ("-250ms", Start::AgoMs(250)),
            ("-90m", Start::AgoMs(5_400_000)),
            ("-2d", Start::AgoMs(172_800_000)),
        ] {
            assert_eq!(Start::parse(text), Ok(start), "{text}");
        }
    }

    #[test]
    fn any_other_start_is_refused() {
        let too_large = ["18446744073709551616", "-18446744073709551615s"];
        for text in [
            "", "Latest", "+5", "-5", "-d", "5m", "-5y", "-1.5h", "-5é", "٥",
        ]
        .into_iter()
        .chain(too_large)
        {
            assert_eq!(Start::parse(text), Err(StreamFilterError::Start), "{text}");
        }
    }
}
