//! Converts between Unix milliseconds and RFC 3339.
//!
//! The arithmetic counts years from March, so that a leap day is the last day of its year.

use super::number;

const DAY_MS: u64 = 86_400_000;
/// Days in 400 years, after which the calendar repeats.
const ERA_DAYS: u64 = 146_097;
/// Days from 0000-03-01 to 1970-01-01.
const DAYS_BEFORE_UNIX: u64 = 719_468;
/// 9999-12-31T23:59:59.999Z, the last time with a year of four digits.
const UNIX_MS_MAX: u64 = 253_402_300_799_999;

/// Days from 0000-03-01 to 1 March of the year.
fn days_before(year: u64) -> u64 {
    year * 365 + year / 4 - year / 100 + year / 400
}

/// Days from 1 March to the first day of the month, where March is 0.
fn days_before_month(month: u64) -> u64 {
    (153 * month + 2) / 5
}

/// Year, month and day for a number of days since 0000-03-01.
fn date_of(days: u64) -> (u64, u64, u64) {
    let mut year = days * 400 / ERA_DAYS + 1;
    while days_before(year) > days {
        year -= 1;
    }
    let day_of_year = days - days_before(year);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - days_before_month(month) + 1;
    (year + month / 10, (month + 2) % 12 + 1, day)
}

/// Appends the time in UTC with milliseconds, such as `2022-07-24T15:01:31.999Z`.
pub fn write_rfc3339(unix_ms: u64, out: &mut String) {
    let unix_ms = unix_ms.min(UNIX_MS_MAX);
    let (year, month, day) = date_of(unix_ms / DAY_MS + DAYS_BEFORE_UNIX);
    let ms = unix_ms % DAY_MS;
    let fields = [
        (year, 4, '-'),
        (month, 2, '-'),
        (day, 2, 'T'),
        (ms / 3_600_000, 2, ':'),
        (ms / 60_000 % 60, 2, ':'),
        (ms / 1_000 % 60, 2, '.'),
        (ms % 1_000, 3, 'Z'),
    ];
    for (value, digits, separator) in fields {
        let all = [value / 1_000, value / 100, value / 10, value];
        out.extend(
            all[4 - digits..]
                .iter()
                .map(|it| char::from(b'0' + (it % 10) as u8)),
        );
        out.push(separator);
    }
}

/// Returns Unix milliseconds, or `None` if the text is malformed or the time is before 1970.
pub(super) fn parse_rfc3339(text: &str) -> Option<u64> {
    let field = |at: usize, digits: usize, separators: &[char]| {
        let is_separated = text.get(at + digits..)?.starts_with(separators);
        number(text.get(at..at + digits)?).filter(|_| is_separated)
    };
    let (year, month, day) = (
        field(0, 4, &['-'])?,
        field(5, 2, &['-'])?,
        field(8, 2, &['T', 't', ' '])?,
    );
    let (hour, minute, second) = (
        field(11, 2, &[':'])?,
        field(14, 2, &[':'])?,
        number(text.get(17..19)?)?,
    );
    let rest = text.get(19..)?;
    let (fraction, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
    let march_year = year.checked_sub(u64::from(month < 3))?;
    let days =
        days_before(march_year) + days_before_month((month + 9) % 12) + day.checked_sub(1)?;
    if date_of(days) != (year, month, day) || hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let local_ms =
        days * DAY_MS + ((hour * 60 + minute) * 60 + second) * 1_000 + fraction_ms(fraction)?;
    let utc_ms = local_ms.checked_add_signed(-offset_ms(zone)?)?;
    utc_ms.checked_sub(DAYS_BEFORE_UNIX * DAY_MS)
}

fn fraction_ms(text: &str) -> Option<u64> {
    if text.is_empty() {
        return Some(0);
    }
    let digits = text.strip_prefix('.')?;
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let places = digits.bytes().zip([100, 10, 1]);
    is_number.then(|| places.map(|(digit, ms)| u64::from(digit - b'0') * ms).sum())
}

/// Milliseconds by which the zone is ahead of UTC.
fn offset_ms(zone: &str) -> Option<i64> {
    let (sign, rest) = match zone.split_at_checked(1)? {
        ("Z" | "z", "") => return Some(0),
        ("+", rest) => (1, rest),
        ("-", rest) => (-1, rest),
        _ => return None,
    };
    let (hours, minutes) = rest.split_once(':')?;
    let part = |text: &str, max| number(text).filter(|value| text.len() == 2 && *value <= max);
    Some(sign * (part(hours, 23)? * 60 + part(minutes, 59)?) as i64 * 60_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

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
    fn malformed_and_impossible_times_are_refused() {
        for text in [
            "2022-07-24",
            "2022-07-24T15:01:31",
            "2022-07-24T15:01:31.Z",
            "2022-07-24T15:01:31Zx",
            "2022-07-24T15:01:31+2:00",
            "2022-07-24T24:00:00Z",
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
