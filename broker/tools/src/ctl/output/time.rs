//! Times in the time zone of the terminal's machine (`TZ`), whichever zone the nodes have.

use jiff::{Timestamp, tz::TimeZone};

const FORMAT: &str = "%Y-%m-%d %H:%M:%S%:z";

/// Unix milliseconds as `2026-11-25 04:55:10+00:00`.
pub fn shown_ms(unix_ms: u64) -> Option<String> {
    let time = Timestamp::from_millisecond(i64::try_from(unix_ms).ok()?).ok()?;
    Some(shown(time, TimeZone::system()))
}

/// An RFC 3339 time as `2026-11-25 04:55:10+00:00`.
pub fn shown_rfc3339(text: &str) -> Option<String> {
    Some(shown(text.parse().ok()?, TimeZone::system()))
}

/// The end of a sentence that names a deadline, with its leading space. Empty without a deadline.
pub fn until(unix_ms: Option<u64>) -> String {
    unix_ms
        .and_then(shown_ms)
        .map_or_else(String::new, |time| format!(" until {time}"))
}

fn shown(time: Timestamp, zone: TimeZone) -> String {
    time.to_zoned_datetime(zone).strftime(FORMAT).to_string()
}

/// A time of the API in the local zone, or else as it is.
pub fn shown_time(text: &str) -> String {
    shown_rfc3339(text).unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_shown_in_the_given_zone() {
        let time = "2026-11-25T04:55:10.123Z".parse().expect("a time");
        assert_eq!(shown(time, TimeZone::UTC), "2026-11-25 04:55:10+00:00");
        let zone = TimeZone::fixed(jiff::tz::offset(8));
        assert_eq!(shown(time, zone), "2026-11-25 12:55:10+08:00");
        assert_eq!(shown_rfc3339("infinity"), None);
    }
}
