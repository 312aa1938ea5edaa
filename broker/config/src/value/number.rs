//! Integers, numbers and booleans.

use super::{Input, Raw, Value, in_range};
use crate::origin::Problem;
use crate::settings::Range;

fn expected(input: &Input, what: &str) -> Problem {
    match &input.raw {
        Raw::Text(_) => input.problem(format!(
            "expected {what}, found a string: write it without quotes"
        )),
        _ => input.expected(what),
    }
}

fn integer(input: &Input) -> Result<i128, Problem> {
    let number = match &input.raw {
        Raw::Integer(number) => Some(*number),
        Raw::Word(word) => word.replace('_', "").parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| expected(input, "an integer"))
}

macro_rules! integers {
    ($($type:ty),+) => {$(
        impl Value for $type {
            fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>> {
                let number = integer(input).map_err(|problem| vec![problem])?;
                let range = range.unwrap_or((<$type>::MIN as u64, <$type>::MAX as u64));
                let (low, high) = (i128::from(range.0), i128::from(range.1));
                match <$type>::try_from(number) {
                    Ok(fits) if (low..=high).contains(&number) => *self = fits,
                    _ => {
                        let message = format!("{number} is out of range: {low} to {high}");
                        return Err(vec![input.problem(message)]);
                    }
                }
                Ok(())
            }

            fn show(&self) -> Option<String> {
                Some(self.to_string())
            }

            fn kind(&self) -> String {
                "integer".to_owned()
            }
        }
    )+};
}

integers!(u8, u16, u32, u64, usize);

impl Value for f64 {
    fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>> {
        let number = match &input.raw {
            Raw::Float(number) => Some(*number),
            Raw::Integer(number) => Some(*number as Self),
            Raw::Word(word) => word.parse().ok(),
            _ => None,
        };
        let number = number
            .filter(|number| number.is_finite())
            .ok_or_else(|| vec![expected(input, "a number")])?;
        let (low, high) = range.unwrap_or((0, u64::from(u32::MAX)));
        if !(low as Self..=high as Self).contains(&number) {
            let message = format!("{number} is out of range: {low} to {high}");
            return Err(vec![input.problem(message)]);
        }
        *self = number;
        Ok(())
    }

    fn show(&self) -> Option<String> {
        Some(format!("{self:?}"))
    }

    fn kind(&self) -> String {
        "number".to_owned()
    }
}

impl Value for bool {
    fn read(&mut self, input: &Input, _range: Option<Range>) -> Result<(), Vec<Problem>> {
        *self = match &input.raw {
            Raw::Bool(value) => *value,
            Raw::Word(word) if word.eq_ignore_ascii_case("true") => true,
            Raw::Word(word) if word.eq_ignore_ascii_case("false") => false,
            _ => return Err(vec![expected(input, "true or false")]),
        };
        Ok(())
    }

    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn kind(&self) -> String {
        "boolean".to_owned()
    }
}

/// Checks the range, and reports a violation at the origin of `input`.
pub(super) fn check_range(
    input: &Input,
    number: u64,
    range: Option<Range>,
    show: impl Fn(u64) -> String,
) -> Result<(), Vec<Problem>> {
    in_range(number, range, show).map_err(|message| vec![input.problem(message)])
}
