//! Reads a value as a point in time, for columns, their elements, and conditions. All results are Unix microseconds.

use std::ops::Range;

use jiff::fmt::{rfc2822, strtime};
use jiff::{Timestamp, tz::TimeZone};

use crate::cell::Cell;

/// The years 1990 to 2099. A number that is a time outside them in each unit may be a date of digits.
const PLAUSIBLE_MICROS: Range<i64> = 631_152_000_000_000..4_102_444_800_000_000;
/// From March 1973 on, the size of a number tells its unit. The end is the year 5138.
const UNAMBIGUOUS_MICROS: Range<i64> = 100_000_000_000_000..100_000_000_000_000_000;
const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];

/// A format that a mapping names.
#[derive(Clone, Debug)]
pub(crate) struct Format {
    pattern: String,
    /// For a text without an offset.
    zone: TimeZone,
}

impl Format {
    pub fn new(pattern: &str, zone: TimeZone) -> Result<Self, String> {
        let format = Self {
            pattern: pattern.to_owned(),
            zone,
        };
        let sample = Timestamp::constant(1_798_135_200, 0).to_zoned_datetime(TimeZone::UTC);
        let written = strtime::format(pattern, &sample).map_err(|error| error.to_string());
        match written.and_then(|text| format.read(&text)) {
            Ok(_) => Ok(format),
            Err(why) => Err(format!(
                "expected a format with a whole date, such as \"%y%m%d%H%M%S\": {why}"
            )),
        }
    }

    pub fn read(&self, text: &str) -> Result<i64, String> {
        let read = strtime::parse(&self.pattern, text.trim()).and_then(|parts| {
            let in_zone = |_| {
                Ok(parts
                    .to_datetime()?
                    .to_zoned_datetime(self.zone.clone())?
                    .timestamp())
            };
            parts.to_timestamp().or_else(in_zone)
        });
        let pattern = &self.pattern;
        read.map(Timestamp::as_microsecond)
            .map_err(|error| format!("a time does not have the format {pattern:?}: {error}"))
    }
}

/// `None`: the value is no number, and no text with an offset. PostgreSQL may know its form.
pub(crate) fn of(cell: &Cell<'_>) -> Result<Option<i64>, String> {
    if let Cell::Time(micros) = cell {
        return Ok(Some(*micros));
    }
    let text = cell.as_str().unwrap_or_default().trim();
    let Some(guessed) = cell.as_unix_time(None) else {
        return Ok(with_offset(text));
    };
    let is_plausible = |micros: &i64| PLAUSIBLE_MICROS.contains(micros);
    // 0 is the same time in each unit.
    let found = Some(guessed)
        .filter(|micros| *micros == 0 || is_plausible(micros))
        .or_else(|| of_digits(text).filter(is_plausible))
        .or_else(|| {
            Some(guessed).filter(|micros| UNAMBIGUOUS_MICROS.contains(micros) && !may_be_date(text))
        });
    let unknown = || {
        "the number is no time between 1990 and 2100; name its unit or format in the mapping"
            .to_owned()
    };
    found.map(Some).ok_or_else(unknown)
}

/// These two lengths are no plausible Unix time. Twelve digits could be either of two dates.
fn of_digits(text: &str) -> Option<i64> {
    let pattern = match text.len() {
        8 => "%Y%m%d",
        14 => "%Y%m%d%H%M%S",
        _ => return None,
    };
    Format {
        pattern: pattern.into(),
        zone: TimeZone::UTC,
    }
    .read(text)
    .ok()
}

/// Whether digits may be a date with a time of day, also a mistyped one.
fn may_be_date(text: &str) -> bool {
    let has_format = |pattern: &&str| strtime::parse(pattern, text).is_ok();
    match text.len() {
        // A year from 2040 on is less likely than milliseconds of the 1980s.
        12 if text < "40" => ["%y%m%d%H%M%S", "%Y%m%d%H%M"].iter().any(has_format),
        14 | 17 => text.starts_with("20"),
        _ => false,
    }
}

/// RFC 3339 and its relatives, also with a space before the offset, and the dates of e-mail and HTTP.
pub(crate) fn with_offset(text: &str) -> Option<i64> {
    if !text.contains([':', 'T']) || !text.contains(|it: char| it.is_ascii_digit()) {
        return None;
    }
    let joined = || {
        let (time, zone) = text.rsplit_once(' ')?;
        let zone = if ["UTC", "GMT"].contains(&zone) {
            "Z"
        } else {
            zone
        };
        format!("{time}{zone}").parse().ok()
    };
    let of_mail = || rfc2822::DateTimeParser::new().parse_timestamp(text).ok();
    text.parse()
        .ok()
        .or_else(joined)
        .or_else(of_mail)
        .map(Timestamp::as_microsecond)
}

/// Whether an offset or the name of a zone follows the time of day in a text.
pub(crate) fn has_zone(text: &str) -> bool {
    let behind = text
        .split_once(':')
        .map_or("", |(_, behind)| behind)
        .to_ascii_lowercase();
    let behind = behind.trim_start_matches(|it: char| it.is_ascii_digit() || ":., ".contains(it));
    let is_zone = |word: &str| {
        let is_known = ["am", "pm"].contains(&word) || MONTHS.iter().any(|it| word.starts_with(it));
        !is_known && !word.starts_with(|it: char| it.is_ascii_digit())
    };
    behind.split_whitespace().any(is_zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVENING: i64 = 1_798_135_200_000_000;

    #[test]
    fn one_moment_has_one_value_in_each_spelling() {
        for text in [
            "1798135200",
            "1798135200000",
            "20261224180000",
            "2026-12-24T19:00:00+0100",
            "2026-12-24 19:00:00 +0100",
            "2026-12-24 19:00:00 +01:00",
            "2026-12-24 18:00:00 UTC",
            "20261224T180000Z",
            "Thu, 24 Dec 2026 18:00:00 GMT",
        ] {
            assert_eq!(of(&Cell::Text(text.into())), Ok(Some(EVENING)), "{text}");
        }
    }

    #[test]
    fn a_unix_time_before_1990_or_after_2099_needs_no_unit() {
        for (text, seconds) in [
            ("0", 0),
            ("500101120000", 500_101_120),
            ("315964800", 315_964_800),
            ("315964800000", 315_964_800),
            ("4294967295", 4_294_967_295),
        ] {
            assert_eq!(
                of(&Cell::Number(text)),
                Ok(Some(seconds * 1_000_000)),
                "{text}"
            );
        }
    }

    #[test]
    fn no_guess_gives_an_absurd_year() {
        for text in [
            "261224190000",
            "202612241900",
            "20261324190000",
            "86400",
            "-1",
            "1e300",
        ] {
            assert!(of(&Cell::Number(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_format_reads_local_times() {
        let berlin = TimeZone::get("Europe/Berlin").unwrap();
        let format = Format::new("%y%m%d%H%M%S", berlin).unwrap();
        assert_eq!(format.read("261224190000"), Ok(EVENING));
        assert!(format.read("2612").is_err());
        assert!(Format::new("YYMMDD", TimeZone::UTC).is_err());
    }

    #[test]
    fn a_zone_is_found_in_a_text_of_any_form() {
        for (text, has_one) in [
            ("2026-12-24 19:00:00 CET", true),
            ("Dec 24 2026 7:00 PM -0500", true),
            ("Thu Dec 24 19:00:00 2026 CET", true),
            ("2026-12-24 19:00:00.5", false),
            ("Dec 24 2026 7:00 PM", false),
            ("Thu Dec 24 19:00:00 2026", false),
            ("2026-12-24", false),
        ] {
            assert_eq!(has_zone(text), has_one, "{text}");
        }
    }
}
