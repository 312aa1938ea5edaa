//! Durations and sizes as people write them, in settings, files of plugins and command lines.
//!
//! Both are sums of decimal numbers with units, in any case: `1h30m`, `1.5 GiB`. The start of a reader of a stream has a
//! narrower parser in `raftmq_mqtt::stream_filter`, because all versions in a cluster must accept the same filters.

use std::time::Duration;

const DURATION_FORMS: &str = "times are written as 90s, 30m, 36h, 7d, 2w, 1y or 1d12h";
const SIZE_FORMS: &str = "sizes are written as 500MB, 1.5GiB, 50g or 2TiB";

const DAY_MS: u64 = 86_400_000;
/// In milliseconds. `f`, the fortnight, is RMQTT's.
const DURATION_UNITS: [(&[&str], u64); 8] = [
    (&["y", "year", "years"], 365 * DAY_MS),
    (&["f"], 14 * DAY_MS),
    (&["w", "week", "weeks"], 7 * DAY_MS),
    (&["d", "day", "days"], DAY_MS),
    (&["h", "hour", "hours"], 3_600_000),
    (&["m", "min", "minute", "minutes"], 60_000),
    (&["s", "sec", "second", "seconds"], 1_000),
    (&["ms"], 1),
];

/// The meaning of `kB`, `MB`, `GB` and `TB`. `k`, `Ki` and `KiB` are always powers of 1024.
#[derive(Clone, Copy)]
pub enum Kilobyte {
    /// 1000 bytes, as the standard says.
    Decimal = 1000,
    /// 1024 bytes, as in RMQTT's files.
    Binary = 1024,
}

/// A measured time for a sentence, rounded as the dashboard does: `3 s`, `12 min`, `5 h`, `2 days`. The unit is the
/// largest of which the time has two.
#[must_use]
pub fn rounded_time(time: Duration) -> String {
    let (unit, unit_ms): (&str, u128) = match time.as_secs() {
        0..120 => ("s", 1_000),
        120..7_200 => ("min", 60_000),
        7_200..172_800 => ("h", 3_600_000),
        _ => ("days", DAY_MS.into()),
    };
    format!("{} {unit}", (time.as_millis() + unit_ms / 2) / unit_ms)
}

/// Parses a duration, and rounds it down to milliseconds. A caller for which `M` means minutes passes lower case.
///
/// # Errors
/// The mistake, for the user.
pub fn duration(text: &str) -> Result<Duration, String> {
    // Six months that are taken for six minutes would drop a whole history.
    if text.split(|c: char| !c.is_alphabetic()).any(|it| it == "M") {
        let why = "'M' could be minutes or months: write 30m for minutes, or 30d for a month";
        return Err(why.to_owned());
    }
    let scale = |unit: &str| {
        let found = DURATION_UNITS.iter().find(|(it, _)| it.contains(&unit));
        found.map(|(_, scale)| *scale)
    };
    sum(text, DURATION_FORMS, scale).map(Duration::from_millis)
}

/// Parses a size, and rounds it down to bytes. A number alone is in bytes.
///
/// # Errors
/// The mistake, for the user.
pub fn size(text: &str, kilobyte: Kilobyte) -> Result<u64, String> {
    let scale = |unit: &str| {
        let mut prefixes = ["k", "m", "g", "t"].into_iter().zip(1..);
        let prefixed = prefixes.find_map(|(prefix, power)| match unit.strip_prefix(prefix)? {
            "" | "i" | "ib" => Some(1024_u64.pow(power)),
            "b" => Some((kilobyte as u64).pow(power)),
            _ => None,
        });
        prefixed.or((unit == "b").then_some(1))
    };
    (text.trim().parse()).or_else(|_| sum(text, SIZE_FORMS, scale))
}

fn sum(text: &str, forms: &str, scale_of: impl Fn(&str) -> Option<u64>) -> Result<u64, String> {
    let (mut total, mut rest) = (0_u64, text.trim());
    loop {
        let (number, behind) = split(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, behind) = split(behind, char::is_alphabetic);
        if number.is_empty() || behind.starts_with(',') {
            return Err(forms.to_owned());
        }
        let scale = scale_of(&unit.to_ascii_lowercase()).ok_or_else(|| match unit {
            "" => format!("the unit is missing: {forms}"),
            unit => format!("'{unit}' is not a unit: {forms}"),
        })?;
        total = (total.checked_add(scaled(number, scale)?)).ok_or("the sum is too large")?;
        rest = behind;
        if rest.is_empty() {
            return Ok(total);
        }
    }
}

/// The leading characters of one kind, and the rest without its leading spaces.
fn split(text: &str, is_part: impl Fn(char) -> bool) -> (&str, &str) {
    let (part, rest) = text.split_at(text.find(|c| !is_part(c)).unwrap_or(text.len()));
    (part, rest.trim_start())
}

/// A decimal number times `scale`, rounded down. It never rounds to 0, which often means "no limit".
fn scaled(number: &str, scale: u64) -> Result<u64, String> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}").parse::<u128>();
    let digits = digits.map_err(|_| format!("'{number}' is not a number"))?;
    let product = || {
        let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        u64::try_from(digits.checked_mul(scale.into())? / divisor).ok()
    };
    match product() {
        Some(0) if digits > 0 => Err(format!("{number} is too small for this unit")),
        Some(product) => Ok(product),
        None => Err(format!("{number} is too large for this unit")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(text: &str) -> Result<u64, String> {
        size(text, Kilobyte::Decimal)
    }

    fn ms(text: &str) -> Result<u64, String> {
        duration(text).map(|it| it.as_millis() as u64)
    }

    #[test]
    fn a_time_is_rounded_to_the_largest_unit_of_which_it_has_two() {
        for (time_ms, text) in [
            (0, "0 s"),
            (1_500, "2 s"),
            (119_000, "119 s"),
            (120_000, "2 min"),
            (7_200_000, "2 h"),
            (47 * 3_600_000, "47 h"),
            (2 * DAY_MS, "2 days"),
            (40 * DAY_MS - 1, "40 days"),
        ] {
            assert_eq!(rounded_time(Duration::from_millis(time_ms)), text);
        }
    }

    #[test]
    fn sizes_and_durations_are_read_as_people_type_them() {
        for (read, expected) in [
            (decimal("50GiB"), 50 << 30),
            (decimal("50GB"), 50_000_000_000),
            (size("50GB", Kilobyte::Binary), 50 << 30),
            (decimal("50g"), 50 << 30),
            (decimal("50Gi"), 50 << 30),
            (decimal(" 1.5 tib "), 3 << 39),
            (decimal("0.1kB"), 100),
            (decimal("1M512K"), 3 << 19),
            (decimal("65536"), 65_536),
            (decimal("65536B"), 65_536),
            (ms("1500MS"), 1_500),
            (ms("1d12h"), 129_600_000),
            (ms("1.5D"), 129_600_000),
            (ms("1 week 2 days"), 777_600_000),
            (ms("90Min"), 5_400_000),
            (ms("0s"), 0),
        ] {
            assert_eq!(read, Ok(expected));
        }
    }

    #[test]
    fn a_mistake_is_refused_with_its_cause() {
        for (refused, cause) in [
            (decimal("50gigs"), "'gigs' is not a unit"),
            (decimal("-1g"), "sizes are written as"),
            (decimal("1,5g"), "sizes are written as"),
            (decimal("1 000"), "the unit is missing"),
            (decimal("1.2.3g"), "'1.2.3' is not a number"),
            (decimal("99999999999TiB"), "too large"),
            (decimal(""), "sizes are written as"),
            (ms("7"), "the unit is missing"),
            (ms("1d12"), "the unit is missing"),
            (ms("6M"), "minutes or months"),
            (ms("7 Tägé"), "'Tägé' is not a unit"),
            (ms("0.5ms"), "too small"),
            (ms("-7d"), "times are written as"),
            (ms("999999999999999y"), "too large"),
        ] {
            let why = refused.expect_err(cause);
            assert!(why.contains(cause), "{why}");
        }
    }
}
