//! The transcript of a conversation, for debugging failures.

use std::fmt::Debug;

/// The lines of one conversation. They are printed when its test panics.
pub struct Record {
    seed: u64,
    lines: Vec<String>,
}

impl Record {
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            lines: Vec::new(),
        }
    }

    pub fn says(&mut self, who: &str, what: &impl Debug) {
        self.lines.push(format!("{who} > {what:?}"));
    }

    pub fn hears(&mut self, who: &str, what: &impl Debug) {
        self.lines.push(format!("{who}   < {what:?}"));
    }

    pub fn notes(&mut self, what: String) {
        self.lines.push(what);
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // One write, because other conversations may fail at the same time. On stderr the long transcript follows
            // the panic's message, so a log that is cut short still names the violated rule.
            let lines = self.lines.join("\n");
            eprintln!("---- conversation RAFTMQ_SEED={}\n{lines}\n----", self.seed);
        }
    }
}
