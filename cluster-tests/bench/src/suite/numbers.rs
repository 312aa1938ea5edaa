//! Formats the numbers in tables and plots.

/// A function that formats a number.
pub(super) type Format = fn(f64) -> String;

/// A value, followed by its factor of the baseline if there is one.
pub(super) fn with_factor(value: f64, baseline: Option<f64>, format: Format) -> String {
    match baseline {
        Some(baseline) => format!("{} ({} ×)", format(value), precise(value / baseline)),
        None => format(value),
    }
}

/// Formats with three significant digits.
pub(super) fn precise(value: f64) -> String {
    match value.abs() {
        ..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        _ => rounded(value),
    }
}

/// Formats as an integer with three significant digits and thousands separators.
pub(super) fn rounded(value: f64) -> String {
    let digits = value.abs().max(1.0).log10().floor() as i32 + 1;
    let unit = 10_f64.powi((digits - 3).max(0));
    separated(&format!("{:.0}", (value / unit).round() * unit))
}

/// Formats with all digits and thousands separators.
pub(super) fn exact(value: u64) -> String {
    separated(&value.to_string())
}

fn separated(digits: &str) -> String {
    let mut text = String::new();
    for (index, digit) in digits.char_indices() {
        let is_separated = (digits.len() - index).is_multiple_of(3);
        if is_separated && text.ends_with(|before: char| before.is_ascii_digit()) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_significant_digits() {
        assert_eq!(rounded(1_234_567.0), "1,230,000");
        assert_eq!(rounded(999.6), "1,000");
        assert_eq!(rounded(-1_234.0), "-1,230");
        assert_eq!((rounded(0.4), rounded(42.0)), ("0".into(), "42".into()));
        assert_eq!(
            (precise(0.456), precise(45.67)),
            ("0.46".into(), "45.7".into())
        );
        assert_eq!(precise(4_567.0), "4,570");
    }
}
