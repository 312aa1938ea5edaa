//! Warnings about a valid bridge file.

use raftmq_config::Compatibility;

/// All warnings about a file, each with its line numbers.
pub(super) struct Findings {
    compatibility: Compatibility,
    remarks: Vec<Finding>,
    differences: Vec<Finding>,
}

struct Finding {
    what: String,
    lines: Vec<usize>,
}

impl Findings {
    pub fn new(compatibility: Compatibility) -> Findings {
        Findings {
            compatibility,
            remarks: Vec::new(),
            differences: Vec::new(),
        }
    }

    /// Records a setting that has no effect.
    pub fn remark(&mut self, line: usize, what: &str) {
        add(&mut self.remarks, line, what);
    }

    /// Records a setting that RMQTT interprets differently.
    pub fn difference(&mut self, line: usize, what: &str) {
        if self.compatibility == Compatibility::Off {
            add(&mut self.differences, line, what);
        }
    }

    pub fn remarks(&self) -> Vec<String> {
        self.remarks.iter().map(Finding::render).collect()
    }

    pub fn differences(&self) -> Vec<String> {
        self.differences.iter().map(Finding::render).collect()
    }
}

/// Merges equal findings, because a file may have hundreds of entries.
fn add(findings: &mut Vec<Finding>, line: usize, what: &str) {
    match findings.iter_mut().find(|finding| finding.what == what) {
        Some(finding) => finding.lines.push(line),
        None => findings.push(Finding {
            what: what.to_owned(),
            lines: vec![line],
        }),
    }
}

impl Finding {
    fn render(&self) -> String {
        let what = &self.what;
        match &self.lines[..] {
            [] => what.clone(),
            [line] => format!("line {line}: {what}"),
            [line, others @ ..] => {
                let others: Vec<_> = others.iter().map(usize::to_string).collect();
                format!("line {line}: {what} (also line {})", others.join(", "))
            }
        }
    }
}
