//! The results: a paragraph as soon as a check ends, or one JSON document at the end.

use std::io::ErrorKind;
use std::time::Duration;

use serde_json::{Value, json};

use crate::ctl::output::{Colour, Page, json_line, list, print};
use crate::ctl::{Failure, Format};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass,
    Fail,
    Skip,
}

impl Verdict {
    pub fn of_violations(violations: usize) -> Self {
        match violations {
            0 => Self::Pass,
            _ => Self::Fail,
        }
    }
}

/// The result of one check.
pub(super) struct Outcome {
    pub verdict: Verdict,
    pub summary: String,
    /// An object with the numbers of the summary.
    pub figures: Value,
}

impl Outcome {
    /// A check that could not run to its end.
    pub fn failed(why: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::Fail,
            summary: why.into(),
            figures: json!({}),
        }
    }

    pub fn skipped(why: &str) -> Self {
        Self {
            verdict: Verdict::Skip,
            ..Self::failed(why)
        }
    }
}

pub(super) struct Report {
    format: Format,
    rows: Vec<Value>,
    failed: Vec<&'static str>,
    /// An error of standard output. It is reported at the end, because it must not prevent the cleanup.
    unprinted: Option<String>,
}

impl Report {
    pub fn new(format: Format) -> Self {
        Self {
            format,
            rows: Vec::new(),
            failed: Vec::new(),
            unprinted: None,
        }
    }

    pub fn add(&mut self, name: &'static str, outcome: Outcome) {
        let (word, colour) = match outcome.verdict {
            Verdict::Pass => ("PASS", Colour::Green),
            Verdict::Fail => ("FAIL", Colour::Red),
            Verdict::Skip => ("SKIP", Colour::Yellow),
        };
        if outcome.verdict == Verdict::Fail {
            self.failed.push(name);
        }
        match self.format {
            Format::Text => {
                let page = Page::of_terminal();
                let text = page.paragraph(&format!("{word}  {name:<10}  "), &outcome.summary);
                self.write(&text.replacen(word, &page.paint(colour, word), 1));
            }
            Format::Json => self.rows.push(json!({
                "name": name,
                "result": word.to_ascii_lowercase(),
                "summary": outcome.summary,
                "figures": outcome.figures,
            })),
        }
    }

    pub fn has_failure(&self) -> bool {
        !self.failed.is_empty()
    }

    pub fn finish(mut self) -> Result<(), String> {
        if self.format == Format::Json {
            let document = json!({"passed": self.failed.is_empty(), "checks": self.rows});
            self.write(&json_line(&document));
        }
        match self.has_failure() {
            true => Err(format!("failed: {}", list(&self.failed))),
            false => self.unprinted.map_or(Ok(()), Err),
        }
    }

    fn write(&mut self, text: &str) {
        if let Err(Failure::Terminal(error)) = print(text)
            && error.kind() != ErrorKind::BrokenPipe
        {
            self.unprinted = Some(format!("standard output: {error}"));
        }
    }
}

/// Milliseconds with one decimal.
pub(super) fn milliseconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 10_000.0).round() / 10.0
}

/// The median and the maximum, in milliseconds.
pub(super) fn median_and_max_ms(mut times: Vec<Duration>) -> [f64; 2] {
    times.sort_unstable();
    [times.get(times.len() / 2), times.last()].map(|time| time.copied().map_or(0.0, milliseconds))
}
