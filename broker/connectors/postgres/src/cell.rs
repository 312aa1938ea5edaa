//! One value of a row, before it is encoded for the type of its column.

use std::borrow::Cow;

use jiff::Timestamp;
use raftmq_connector_api::{Preview, preview_of};
use serde_json::Value;

use crate::encode::hexadecimal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cell<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    /// A number of JSON, with all its digits.
    Number(&'a str),
    Text(Cow<'a, str>),
    Bytes(&'a [u8]),
    /// The text of a JSON value.
    Json(Cow<'a, str>),
    /// Unix microseconds.
    Time(i64),
}

/// The unit of a Unix time, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unit(i64);

impl Unit {
    pub const NAMED: [(&str, Self); 4] = [
        ("s", Self(1_000_000_000)),
        ("ms", Self(1_000_000)),
        ("us", Self(1_000)),
        ("ns", Self(1)),
    ];

    /// The largest unit that gives a time before the year 5138.
    fn guess(number: f64) -> Self {
        let mut units = Self::NAMED.into_iter().map(|(_, unit)| unit);
        units
            .find(|unit| number.abs() * (unit.0 as f64) < 1e20)
            .unwrap_or(Self(1))
    }
}

impl<'a> Cell<'a> {
    /// `json` is one valid value, without white space around it.
    pub fn of_json(json: &'a str) -> Result<Self, String> {
        Ok(match json.as_bytes() {
            [b'n', ..] => Self::Null,
            [b't', ..] => Self::Bool(true),
            [b'f', ..] => Self::Bool(false),
            [b'[' | b'{', ..] => Self::Json(json.into()),
            [b'"', .., b'"'] if !json.contains('\\') => Self::Text(json[1..json.len() - 1].into()),
            [b'"', ..] => {
                let text: Result<String, _> = serde_json::from_str(json);
                Self::Text(
                    text.map_err(|error| {
                        format!("a string of the payload is not Unicode: {error}")
                    })?
                    .into(),
                )
            }
            _ => Self::Number(json),
        })
    }

    /// An empty text is NULL.
    pub fn of_name(name: &'a str) -> Self {
        if name.is_empty() {
            Self::Null
        } else {
            Self::Text(name.into())
        }
    }

    /// The characters of a text, a number, or a payload in UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Number(text) => Some(*text),
            Self::Text(text) | Self::Json(text) => Some(text.as_ref()),
            Self::Bytes(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    /// The value as a number, also if it is a text such as a topic level. An integer is exact as the second part.
    pub fn as_number(&self) -> Option<(f64, Option<i128>)> {
        match *self {
            Self::Integer(number) => Some((number as f64, Some(number.into()))),
            _ => {
                let text = self.as_str()?.trim();
                let number = text
                    .parse()
                    .ok()
                    .filter(|number: &f64| number.is_finite())?;
                Some((number, text.parse().ok()))
            }
        }
    }

    /// Reads a number as a Unix time, in microseconds. `None`: it is no number.
    pub fn as_unix_time(&self, unit: Option<Unit>) -> Option<i64> {
        let (number, exact) = self.as_number()?;
        let unit = unit.unwrap_or_else(|| Unit::guess(number));
        let exact =
            exact.and_then(|exact| i64::try_from(exact.checked_mul(unit.0.into())? / 1000).ok());
        // The conversion saturates, and `timestamp` refuses its limits.
        Some(exact.unwrap_or_else(|| (number * (unit.0 as f64 / 1000.0)).round() as i64))
    }

    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            other => other.as_str().map_or(8, str::len),
        }
    }

    /// The value for a preview.
    pub fn preview(&self) -> Result<Preview, String> {
        let value = match self {
            Self::Null => Value::Null,
            Self::Bool(value) => (*value).into(),
            Self::Integer(number) => (*number).into(),
            Self::Text(text) => Value::from(&**text),
            Self::Time(micros) => timestamp(*micros)
                .map_or_else(|why| why, |time| time.to_string())
                .into(),
            Self::Bytes(bytes) => {
                Value::String(self.as_str().map(str::to_owned).unwrap_or_else(|| {
                    let mut text = String::new();
                    hexadecimal(bytes, &mut text);
                    text
                }))
            }
            Self::Number(_) | Self::Json(_) => {
                let json = self.as_str().unwrap_or_default();
                return serde_json::from_str(json).or_else(|_| preview_of(&json));
            }
        };
        preview_of(&value)
    }
}

pub(crate) fn timestamp(unix_micros: i64) -> Result<Timestamp, String> {
    Timestamp::from_microsecond(unix_micros)
        .map_err(|_| "the number is too large for a Unix time".into())
}
