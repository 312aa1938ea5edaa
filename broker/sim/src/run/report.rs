//! The result of a run, as the program prints it.

use std::fmt;

const VIOLATIONS_SHOWN: usize = 8;

pub struct Report {
    pub(super) summary: String,
    pub violations: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.summary)?;
        self.violations
            .iter()
            .take(VIOLATIONS_SHOWN)
            .try_for_each(|violation| write!(f, "\n  {violation}"))
    }
}
