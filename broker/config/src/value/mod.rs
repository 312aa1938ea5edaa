//! Parsing and formatting of setting values: one implementation of [`Value`] per type.

mod address;
pub(super) mod choice;
mod measure;
mod number;
mod optional;
mod peers;
mod text;
mod web;

use super::origin::{Origin, Problem};
use super::settings::Range;

/// A value as a layer gave it, before its type is known.
#[derive(Clone, Debug)]
pub(super) struct Input {
    pub at: Origin,
    pub raw: Raw,
}

/// The forms a value can have in a layer.
#[derive(Clone, Debug)]
pub(super) enum Raw {
    /// From the environment or the command line, which have no types.
    Word(String),
    /// A string of the file.
    Text(String),
    /// An integer of the file.
    Integer(i128),
    /// A number with a fraction.
    Float(f64),
    /// `true` or `false`.
    Bool(bool),
    /// An array. Each element has its own origin.
    List(Vec<Input>),
    /// A table within a list.
    Table(Vec<(String, Input)>),
    /// Anything else, by the name of its type.
    Other(&'static str),
}

impl Raw {
    /// The name of the type, for "expected ..., found ...".
    fn kind(&self) -> &'static str {
        match self {
            Self::Word(_) | Self::Text(_) => "a string",
            Self::Integer(_) => "an integer",
            Self::Float(_) => "a number with a fraction",
            Self::Bool(_) => "a boolean",
            Self::List(_) => "an array",
            Self::Table(_) => "a table",
            Self::Other(kind) => kind,
        }
    }
}

impl Input {
    /// A value from the environment or the command line. Trims surrounding whitespace, such as the carriage return from
    /// a file written on Windows.
    pub fn word(at: Origin, text: &str) -> Self {
        let raw = Raw::Word(text.trim().to_owned());
        Self { at, raw }
    }

    /// The value if it is a string, from any layer.
    fn text(&self) -> Option<&str> {
        match &self.raw {
            Raw::Word(text) | Raw::Text(text) => Some(text),
            _ => None,
        }
    }

    /// A problem at this value's origin.
    fn problem(&self, message: impl Into<String>) -> Problem {
        Problem::new(self.at.clone(), message)
    }

    fn expected(&self, what: &str) -> Problem {
        self.problem(match &self.raw {
            Raw::Word(text) => format!("expected {what}, found {text:?}"),
            raw => format!("expected {what}, found {}", raw.kind()),
        })
    }
}

/// A type that a setting can have.
pub(super) trait Value {
    /// Parses `input` into `self`. On failure, returns all problems and leaves `self` unchanged.
    fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>>;

    /// The value in TOML syntax, or `None` if it is unset.
    fn show(&self) -> Option<String>;

    /// The name of the type, for the reference.
    fn kind(&self) -> String;

    /// Whether the value is a secret, which a credential can set.
    fn is_secret(&self) -> bool {
        false
    }

    /// A bound of the range, in the unit in which the value is written.
    fn bound(&self, bound: u64) -> String {
        bound.to_string()
    }

    /// The unit of the bounds, if they do not apply to the value itself. Begins with a space.
    fn range_unit(&self) -> &'static str {
        ""
    }
}

/// Quotes and escapes a string for TOML.
pub fn quoted(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            c if c.is_control() => quoted.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

/// Returns an error message unless `number` is within `range`.
fn in_range(number: u64, range: Option<Range>, show: impl Fn(u64) -> String) -> Result<(), String> {
    match range {
        Some((low, high)) if number < low || number > high => Err(format!(
            "{} is out of range: {} to {}",
            show(number),
            show(low),
            show(high)
        )),
        _ => Ok(()),
    }
}
