//! Sizes and ages, as people type and read them.

use raftmq_config::measures::{self, Kilobyte};

/// In seconds, from the longest to the shortest.
const SHOWN_UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];

/// Parses a size into bytes.
pub fn size(text: &str) -> Result<u64, String> {
    measures::size(text, Kilobyte::Decimal)
}

/// Parses an age into seconds. 0 is no limit.
pub fn age(text: &str) -> Result<u64, String> {
    if ["0", "none", "unlimited"].contains(&text.trim()) {
        return Ok(0);
    }
    let age = measures::duration(text).map_err(|why| format!("{why}; 'none' is no limit"))?;
    match age.as_secs() {
        0 => Err("the shortest age is 1s; 'none' is no limit".to_owned()),
        seconds => Ok(seconds),
    }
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
    let units = SHOWN_UNITS
        .iter()
        .skip_while(|(_, scale)| seconds.max(1) < *scale);
    let (mut text, mut rest) = (String::new(), seconds);
    for (unit, scale) in units.take(2) {
        if text.is_empty() || rest >= *scale {
            text += &format!("{}{unit}", rest / scale);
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
    fn only_a_word_or_0_means_no_limit() {
        assert_eq!(["none", "0", "1d12h"].map(age), [0, 0, 129_600].map(Ok));
        for text in ["0.5s", "500ms", "0d"] {
            assert!(age(text).is_err_and(|why| why.contains("shortest")));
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
