//! Prometheus' text format, version 0.0.4: families of samples, each with HELP and TYPE.
//!
//! All samples of a family must be adjacent, whichever node they come from, so they are collected first and written at
//! the end.

use std::collections::BTreeMap;
use std::fmt::Write;

use raftmq_telemetry::latency::{BOUNDS_US, Histogram};

/// The metric type of a family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A value that rises and falls.
    Gauge,
    /// A value that starts at 0 with the process and only grows. Its name ends in `_total`.
    Counter,
    /// Counts of durations, as the series `_bucket`, `_sum` and `_count`.
    Histogram,
}

/// Label names with their values, from closed sets.
pub(super) type Labels = Vec<(&'static str, String)>;

/// Families under construction.
#[derive(Debug, Default)]
pub(super) struct Exposition {
    families: BTreeMap<String, Family>,
}

#[derive(Debug)]
struct Family {
    help: String,
    kind: Kind,
    /// Each with the suffix of its name.
    samples: Vec<(&'static str, Labels, f64)>,
}

impl Exposition {
    pub(super) fn gauge(&mut self, name: &str, help: &str, labels: Labels, value: f64) {
        self.add(name, help, Kind::Gauge, labels, value);
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, labels: Labels, value: u64) {
        self.add(name, help, Kind::Counter, labels, value as f64);
    }

    /// A counter of time, which has fractions.
    pub(super) fn seconds(&mut self, name: &str, help: &str, labels: Labels, value: f64) {
        self.add(name, help, Kind::Counter, labels, value);
    }

    /// A histogram in seconds.
    pub(super) fn histogram(&mut self, name: &str, help: &str, labels: Labels, times: &Histogram) {
        let samples = &mut self.family(name, help, Kind::Histogram).samples;
        let bounds = BOUNDS_US
            .iter()
            .map(|bound| (f64::from(*bound) / 1e6).to_string());
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(times.cumulative()) {
            let mut labels = labels.clone();
            labels.push(("le", bound));
            samples.push(("_bucket", labels, count as f64));
        }
        samples.push(("_sum", labels.clone(), times.sum_us() as f64 / 1e6));
        samples.push(("_count", labels, times.count() as f64));
    }

    fn add(&mut self, name: &str, help: &str, kind: Kind, labels: Labels, value: f64) {
        self.family(name, help, kind)
            .samples
            .push(("", labels, value));
    }

    fn family(&mut self, name: &str, help: &str, kind: Kind) -> &mut Family {
        let family = || Family {
            help: help.trim().to_owned(),
            kind,
            samples: Vec::new(),
        };
        self.families.entry(name.to_owned()).or_insert_with(family)
    }

    /// Renders all families.
    pub(super) fn finish(self) -> String {
        let mut text = String::new();
        for (name, family) in &self.families {
            family.write(name, &mut text);
        }
        text
    }
}

impl Family {
    fn write(&self, name: &str, text: &mut String) {
        let kind = match self.kind {
            Kind::Gauge => "gauge",
            Kind::Counter => "counter",
            Kind::Histogram => "histogram",
        };
        let help = self.help.replace('\\', "\\\\").replace('\n', "\\n");
        // Writing into a String does not fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (suffix, labels, value) in &self.samples {
            let _ = writeln!(text, "{name}{suffix}{} {value}", written(labels));
        }
    }
}

fn written(labels: &Labels) -> String {
    if labels.is_empty() {
        return String::new();
    }
    let escaped = |value: &str| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        value.replace('\n', "\\n")
    };
    let pairs = labels.iter();
    let pairs = pairs.map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
    format!("{{{}}}", pairs.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_of_a_family_are_grouped_below_its_help_and_type() {
        let mut exposition = Exposition::default();
        for node in ["1", "2"] {
            let labels = || vec![("node", node.to_owned())];
            exposition.gauge("b", " Height.", labels(), 0.5);
            exposition.counter("a_total", "Falls.", labels(), 7);
        }
        let expected = "# HELP a_total Falls.\n# TYPE a_total counter\n\
            a_total{node=\"1\"} 7\na_total{node=\"2\"} 7\n\
            # HELP b Height.\n# TYPE b gauge\nb{node=\"1\"} 0.5\nb{node=\"2\"} 0.5\n";
        assert_eq!(exposition.finish(), expected);
    }

    #[test]
    fn special_characters_are_escaped() {
        let mut exposition = Exposition::default();
        let labels = vec![("l", "a\"b\\c\nd".to_owned())];
        exposition.gauge("g", "one\ntwo \\", labels, 1.0);
        let text = exposition.finish();
        assert_eq!(
            text,
            "# HELP g one\\ntwo \\\\\n# TYPE g gauge\ng{l=\"a\\\"b\\\\c\\nd\"} 1\n"
        );
    }

    #[test]
    fn a_family_without_labels_has_no_braces() {
        let mut exposition = Exposition::default();
        exposition.gauge("g", "G.", Vec::new(), 3.0);
        assert!(exposition.finish().ends_with("\ng 3\n"));
    }
}
