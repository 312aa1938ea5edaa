//! Converts between Unix milliseconds and RFC 3339.
//!
//! The code counts from a [`DateTime`], because the range of jiff's `Timestamp` ends a day before the year 9999 does.

use jiff::{
    SignedDuration,
    civil::{DateTime, date},
    fmt::temporal::{DateTimePrinter, Pieces},
};

const UNIX_EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const PRINTER: DateTimePrinter = DateTimePrinter::new().precision(Some(3));
/// The place of the seconds in a time.
const SECONDS: std::ops::Range<usize> = 17..19;
/// The length of a time up to its milliseconds.
const MILLISECONDS_END: usize = "1970-01-01T00:00:00.000".len();

/// Appends the time in UTC with milliseconds, such as `2022-07-24T15:01:31.999Z`. The year 9999 is the last.
pub fn write_rfc3339(unix_ms: u64, out: &mut String) {
    let time = UNIX_EPOCH.saturating_add(SignedDuration::from_millis_i128(unix_ms.into()));
    PRINTER
        .print_datetime(&time, &mut *out)
        .expect("a String takes any text");
    out.push('Z');
}

/// Returns Unix milliseconds, or `None` if the text is malformed or the time is before 1970.
///
/// Each node parses the stored subscriptions, so all releases must accept the same texts, with the same result.
pub(super) fn parse_rfc3339(text: &str) -> Option<u64> {
    let (local, zone) = split_at_zone(text)?;
    // RFC 3339 allows a fraction of any length, and jiff nine digits.
    let local = local.get(..MILLISECONDS_END).unwrap_or(local);
    let shortened = [local, zone].concat();
    let pieces = Pieces::parse(&shortened).ok()?;
    let offset = SignedDuration::from_secs(pieces.to_numeric_offset()?.seconds().into());
    // jiff allows an offset of 25 hours.
    if offset.abs() >= SignedDuration::from_hours(24) {
        return None;
    }
    let local_time = DateTime::from_parts(pieces.date(), pieces.time()?);
    let mut since_epoch = local_time.duration_since(UNIX_EPOCH) - offset;
    // jiff reads a leap second as second 59. In Unix time, it is the first second of the next minute.
    if local.get(SECONDS) == Some("60") {
        since_epoch += SignedDuration::from_secs(1);
    }
    u64::try_from(since_epoch.as_millis()).ok()
}

/// The local time and the zone, if the text has the form of RFC 3339 §5.6. jiff alone accepts much more of ISO 8601.
fn split_at_zone(text: &str) -> Option<(&str, &str)> {
    let form = text.replace(|character: char| character.is_ascii_digit(), "0");
    let rest = form
        .strip_prefix("0000-00-00")?
        .strip_prefix(['T', 't', ' '])?
        .strip_prefix("00:00:00")?;
    let zone = match rest.strip_prefix(".0") {
        Some(further_digits) => further_digits.trim_start_matches('0'),
        None => rest,
    };
    let is_zone = matches!(zone, "Z" | "z" | "+00:00" | "-00:00");
    is_zone.then(|| text.split_at(text.len() - zone.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// 9999-12-31T23:59:59.999Z.
    const UNIX_MS_MAX: u64 = 253_402_300_799_999;

    fn written(unix_ms: u64) -> String {
        let mut text = String::new();
        write_rfc3339(unix_ms, &mut text);
        text
    }

    #[test]
    fn known_times_are_written_in_utc() {
        assert_eq!(written(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(written(951_782_400_007), "2000-02-29T00:00:00.007Z");
        assert_eq!(written(1_658_674_891_999), "2022-07-24T15:01:31.999Z");
        assert_eq!(written(u64::MAX), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn offsets_and_fractions_are_read() {
        assert_eq!(
            parse_rfc3339("2022-07-24T17:01:31+02:00"),
            Some(1_658_674_891_000)
        );
        assert_eq!(
            parse_rfc3339("2022-07-24t11:31:31.5-03:30"),
            Some(1_658_674_891_500)
        );
        assert_eq!(
            parse_rfc3339("2022-07-24 15:01:31.123999999z"),
            Some(1_658_674_891_123)
        );
    }

    #[test]
    fn the_extremes_of_rfc_3339_are_read() {
        for (text, unix_ms) in [
            ("2016-12-31T23:59:60Z", 1_483_228_800_000),
            ("2022-07-24T15:01:60.5Z", 1_658_674_920_500),
            ("1969-12-31T23:59:60Z", 0),
            ("1969-12-31T23:00:00-01:00", 0),
            ("1970-01-01T00:00:00-00:00", 0),
            ("1970-01-01T00:00:00.0129999999999999999999Z", 12),
            ("9999-12-31T23:59:59.999-23:59", UNIX_MS_MAX + 86_340_000),
        ] {
            assert_eq!(parse_rfc3339(text), Some(unix_ms), "{text}");
        }
    }

    #[test]
    fn the_further_forms_of_jiff_are_refused() {
        for text in [
            "20220724T150131Z",
            "+002022-07-24T15:01:31Z",
            "2022-07-24T15:01Z",
            "2022-07-24T15:01:31,5Z",
            "2022-07-24T15:01:31+02",
            "2022-07-24T15:01:31+0200",
            "2022-07-24T15:01:31+02:00:00",
            "2022-07-24T15:01:31+24:00",
            "2022-07-24T15:01:31Z[UTC]",
        ] {
            assert!(Pieces::parse(text).is_ok(), "{text}");
            assert_eq!(parse_rfc3339(text), None, "{text}");
        }
    }

    #[test]
    fn malformed_and_impossible_times_are_refused() {
        for text in [
            "2022-07-24",
            "2022-07-24T15:01:31",
            "2022-07-24T15:01:31.Z",
            "2022-07-24T15:01:31Zx",
            "2022-07-24T15:01:31+2:00",
            "2022-07-24T24:00:00Z",
            "2022-07-24T15:01:61Z",
            "2022-07-24T15:01:31+02:60",
            "1969-12-31T23:59:59.9999Z",
            "2100-02-29T00:00:00Z",
            "2022-13-01T00:00:00Z",
            "2022-00-01T00:00:00Z",
            "2022-01-00T00:00:00Z",
            "0000-01-01T00:00:00Z",
            "1970-01-01T00:00:00+00:01",
        ] {
            assert_eq!(parse_rfc3339(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_written_time_is_read_back(unix_ms in 0..=UNIX_MS_MAX) {
            prop_assert_eq!(parse_rfc3339(&written(unix_ms)), Some(unix_ms));
        }

        #[test]
        fn no_text_causes_a_panic(text in "[0-9é]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9é]{2}[-+.:Zé0-9]{0,9}") {
            parse_rfc3339(&text);
        }
    }
}
