//! Sizes and ages, as people type and read them.

const SIZE_FORMS: &str = "sizes are written as 500MB, 1.5GiB, 50g or 2TiB";
const AGE_FORMS: &str =
    "ages are written as 90s, 30m, 36h, 7d, 2w, 1y or 1d12h; 'none' is no limit";

/// In seconds, from the longest to the shortest. The first name is the one to print.
const AGE_UNITS: [(&[&str], u64); 6] = [
    (&["y", "year", "years"], 365 * 86_400),
    (&["w", "week", "weeks"], 7 * 86_400),
    (&["d", "day", "days"], 86_400),
    (&["h", "hour", "hours"], 3_600),
    (&["m", "min", "minute", "minutes"], 60),
    (&["s", "sec", "second", "seconds"], 1),
];

/// Parses a size into bytes. `GB` is a power of 1000. `GiB`, `Gi` and `G` are powers of 1024, in either case.
pub fn size(text: &str) -> Result<u64, String> {
    let (number, unit) = split_number(text.trim());
    let unit = unit.to_ascii_lowercase();
    let mut prefixes = ["k", "m", "g", "t"].into_iter().zip(1..);
    let prefixed = prefixes.find_map(|(prefix, power)| match unit.strip_prefix(prefix)? {
        "" | "i" | "ib" => Some(1024_u64.pow(power)),
        "b" => Some(1000_u64.pow(power)),
        _ => None,
    });
    match prefixed.or(matches!(&*unit, "" | "b").then_some(1)) {
        _ if number.is_empty() || unit.starts_with(',') => Err(SIZE_FORMS.to_owned()),
        Some(scale) => scaled(number, scale),
        None => Err(format!("'{unit}' is not a unit: {SIZE_FORMS}")),
    }
}

/// Parses an age into seconds. 0 is no limit.
pub fn age(text: &str) -> Result<u64, String> {
    let mut rest = text.trim();
    if ["0", "none", "unlimited"].contains(&rest) {
        return Ok(0);
    }
    let mut seconds = 0_u64;
    loop {
        let (number, behind) = split_number(rest);
        let end = behind.find(|c: char| !c.is_alphabetic());
        let (unit, behind) = behind.split_at(end.unwrap_or(behind.len()));
        if number.is_empty() || behind.starts_with(',') {
            return Err(AGE_FORMS.to_owned());
        }
        let part = scaled(number, age_unit(unit)?)?;
        seconds = seconds.checked_add(part).ok_or("the age is too large")?;
        rest = behind.trim_start();
        match (rest, seconds) {
            ("", 0) => return Err("the shortest age is 1s; 'none' is no limit".to_owned()),
            ("", _) => return Ok(seconds),
            _ => {}
        }
    }
}

fn age_unit(unit: &str) -> Result<u64, String> {
    let lower = unit.to_ascii_lowercase();
    let found = AGE_UNITS.iter().find(|(names, _)| names.contains(&&*lower));
    match (unit, found) {
        // Six months that are taken for six minutes would drop the whole history.
        ("M", _) => Err(
            "'M' could be minutes or months: write 30m for minutes, or 30d for a month".to_owned(),
        ),
        (_, Some((_, seconds))) => Ok(*seconds),
        ("", None) => Err(format!("the unit is missing: {AGE_FORMS}")),
        (_, None) => Err(format!("'{unit}' is not a unit: {AGE_FORMS}")),
    }
}

/// The leading digits and points of a text, and its rest.
fn split_number(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, rest) = text.split_at(end.unwrap_or(text.len()));
    (number, rest.trim_start())
}

/// A decimal number times `scale`, rounded down.
fn scaled(number: &str, scale: u64) -> Result<u64, String> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}").parse::<u128>();
    let digits = digits.map_err(|_| format!("'{number}' is not a number"))?;
    let product = || {
        let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        u64::try_from(digits.checked_mul(scale.into())? / divisor).ok()
    };
    product().ok_or_else(|| format!("{number} is too large for this unit"))
}

/// `512 B`, `1.5 KiB`, `50 GiB`.
pub fn shown_size(bytes: u64) -> String {
    let power = (bytes.max(1).ilog2() / 10).min(4);
    let unit = ["B", "KiB", "MiB", "GiB", "TiB"][power as usize];
    let number = format!("{:.1}", bytes as f64 / 1024_u64.pow(power) as f64);
    format!("{} {unit}", number.trim_end_matches(".0"))
}

/// The largest unit of an age, from days down, and the next unit: `7d`, `1d12h`, `5m3s`.
pub fn shown_age(seconds: u64) -> String {
    let units = AGE_UNITS[2..]
        .iter()
        .skip_while(|(_, scale)| seconds.max(1) < *scale);
    let (mut text, mut rest) = (String::new(), seconds);
    for (names, scale) in units.take(2) {
        if text.is_empty() || rest >= *scale {
            text += &format!("{}{}", rest / scale, names[0]);
        }
        rest %= scale;
    }
    text
}

/// The share of `part` in `whole`, rounded down.
pub fn percent(part: u64, whole: u64) -> u128 {
    u128::from(part) * 100 / u128::from(whole.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_people_type_them() {
        for (text, bytes) in [
            ("50GiB", 50 << 30),
            ("50GB", 50_000_000_000),
            ("50g", 50 << 30),
            ("50Gi", 50 << 30),
            (" 1.5 tib ", 3 << 39),
            ("0.1kB", 100),
            ("65536", 65_536),
            ("65536B", 65_536),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn ages_are_read_as_people_type_them() {
        for (text, seconds) in [
            ("7d", 604_800),
            ("36h", 129_600),
            ("1d12h", 129_600),
            ("1.5D", 129_600),
            ("1 week 2 days", 777_600),
            ("90min", 5_400),
            ("none", 0),
            ("0", 0),
        ] {
            assert_eq!(age(text), Ok(seconds), "{text}");
        }
    }

    #[test]
    fn a_mistake_is_refused_with_its_cause() {
        for (refused, cause) in [
            (size("50gigs"), "'gigs' is not a unit"),
            (size("-1g"), "sizes are written as"),
            (size("1,5g"), "sizes are written as"),
            (size("1.2.3g"), "'1.2.3' is not a number"),
            (size("99999999999TiB"), "too large"),
            (size(""), "sizes are written as"),
            (age("7"), "the unit is missing"),
            (age("1d12"), "the unit is missing"),
            (age("6M"), "minutes or months"),
            (age("500ms"), "'ms' is not a unit"),
            (age("7 Tägé"), "'Tägé' is not a unit"),
            (age("0.5s"), "the shortest age is 1s"),
            (age("-7d"), "ages are written as"),
            (age("999999999999999y"), "too large"),
            (age(""), "ages are written as"),
        ] {
            let why = refused.expect_err(cause);
            assert!(why.contains(cause), "{why}");
        }
    }

    #[test]
    fn sizes_and_ages_are_shown_in_their_largest_unit() {
        let sizes = [0, 1_000, 1_536, 50 << 30, 1 << 50].map(shown_size);
        assert_eq!(sizes, ["0 B", "1000 B", "1.5 KiB", "50 GiB", "1024 TiB"]);
        let ages = [0, 59, 303, 129_600, 604_801].map(shown_age);
        assert_eq!(ages, ["0s", "59s", "5m3s", "1d12h", "7d"]);
    }
}
