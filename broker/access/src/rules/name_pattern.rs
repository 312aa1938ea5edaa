//! A regular expression for user names or client identifiers.

use regex::bytes::{Regex, RegexBuilder};
use std::hash::{Hash, Hasher};

/// The most memory for a compiled expression, and for its cache in each thread. Usual expressions need a few KiB.
const MEMORY_BYTES_MAX: usize = 128 << 10;

/// Matches anywhere in a name, and in linear time. Classes such as `\d` are ASCII, as in EMQX.
#[derive(Clone, Debug)]
pub struct NamePattern(Box<Regex>);

impl NamePattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// It is invalid or too large, or needs backtracking.
    pub fn new(expression: &str) -> Result<Self, String> {
        let built = RegexBuilder::new(expression)
            .unicode(false)
            .size_limit(MEMORY_BYTES_MAX)
            .dfa_size_limit(MEMORY_BYTES_MAX)
            .build();
        built.map(|regex| Self(Box::new(regex))).map_err(|error| {
            // The earlier lines draw the place of the mistake.
            let text = error.to_string();
            let cause = text
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            format!("the regular expression cannot be used: {cause}")
        })
    }

    pub(super) fn matches(&self, name: Option<&str>) -> bool {
        name.is_some_and(|name| self.0.is_match(name.as_bytes()))
    }
}

impl PartialEq for NamePattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for NamePattern {}

impl Hash for NamePattern {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.as_str().hash(state);
    }
}
