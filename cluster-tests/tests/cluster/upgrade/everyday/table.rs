//! Reads the table from the files in `uses`. A mistake in them causes a panic.

use std::fmt::{self, Display};
use std::fs;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

const FOLDER: &str = "tests/cluster/upgrade/everyday/uses";

/// One use, which gets a cluster of its own.
pub(super) struct Row {
    pub name: String,
    pub is_long: bool,
    pub nodes: u64,
    pub steps: Vec<Step>,
}

/// One line of a row: a verb, its arguments, and then options of the form `key=value`.
#[derive(Clone)]
pub(super) struct Step {
    pub words: Vec<String>,
}

/// All rows, or those whose name contains one of the texts in `RAFTMQ_USES`, which `|` separates.
pub(super) fn rows() -> Vec<Row> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(FOLDER);
    let entries = fs::read_dir(folder).expect("the table's folder");
    let mut files = Vec::from_iter(entries.map(|entry| entry.expect("a file").path()));
    files.sort();
    let mut rows = Vec::new();
    for file in files {
        let topic = file.file_stem().expect("a name").to_string_lossy();
        rows.extend(parse(&topic, &fs::read_to_string(&file).expect("text")));
    }
    let wanted = std::env::var("RAFTMQ_USES").unwrap_or_default();
    rows.retain(|row| wanted.split('|').any(|part| row.name.contains(part)));
    assert!(!rows.is_empty(), "no row matches {wanted:?}");
    rows
}

fn parse(topic: &str, text: &str) -> Vec<Row> {
    let mut blocks: Vec<(String, Vec<String>)> = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("use ") {
            blocks.push((format!("{topic}: {name}"), Vec::new()));
        } else if !line.is_empty() && !line.starts_with('#') {
            blocks.last_mut().expect("a line `use`").1.push(line.into());
        }
    }
    let blocks = blocks.into_iter();
    blocks
        .flat_map(|(name, lines)| expand(name, lines))
        .collect()
}

/// Resolves the variables: `each` repeats the row, and `all` the lines that name the variable.
fn expand(name: String, mut lines: Vec<String>) -> Vec<Row> {
    let is_variable = |line: &String| line.starts_with("each ") || line.starts_with("all ");
    let Some(index) = lines.iter().position(is_variable) else {
        return vec![Row::new(name, &lines)];
    };
    let definition = Step::parse(&lines.remove(index));
    let variable = format!("<{}>", definition.word(1));
    let values = &definition.words[2..];
    if definition.verb() == "each" {
        let rows_with = |value: &String| {
            let lines = lines.iter().map(|line| line.replace(&variable, value));
            expand(format!("{name} [{value}]"), lines.collect())
        };
        return values.iter().flat_map(rows_with).collect();
    }
    let copies = |line: String| match line.contains(&variable) {
        true => Vec::from_iter(values.iter().map(|value| line.replace(&variable, value))),
        false => vec![line],
    };
    expand(name, lines.into_iter().flat_map(copies).collect())
}

impl Row {
    fn new(name: String, lines: &[String]) -> Self {
        let mut row = Self {
            name,
            is_long: false,
            nodes: 1,
            steps: Vec::new(),
        };
        for step in lines.iter().map(|line| Step::parse(line)) {
            match step.verb() {
                "long" => row.is_long = true,
                "nodes" => row.nodes = step.argument(1),
                _ => row.steps.push(step),
            }
        }
        row
    }
}

impl Step {
    /// Splits at spaces, except between single quotes.
    pub fn parse(line: &str) -> Self {
        let mut words = Vec::new();
        for (index, part) in line.split('\'').enumerate() {
            match index % 2 {
                0 => words.extend(part.split_whitespace().map(String::from)),
                _ => words.push(part.into()),
            }
        }
        Self { words }
    }

    pub fn verb(&self) -> &str {
        self.word(0)
    }

    pub fn word(&self, index: usize) -> &str {
        let word = self.words.get(index);
        word.unwrap_or_else(|| panic!("{self}: too few words"))
    }

    pub fn argument<T: FromStr>(&self, index: usize) -> T {
        self.value_of(self.word(index))
    }

    /// Checks the words from `first` on, because a mistyped option would weaken the row in silence.
    pub fn assert_options(&self, first: usize, known: &str) {
        for word in &self.words[first..] {
            let key = word.split('=').next();
            let is_known = known.split(' ').any(|known| Some(known) == key);
            assert!(is_known, "{self}: {word} is none of: {known}");
        }
    }

    pub fn has_flag(&self, flag: &str) -> bool {
        self.words[2..].iter().any(|word| word == flag)
    }

    pub fn option<T: FromStr>(&self, key: &str) -> Option<T> {
        let mut options = self.words.iter().filter_map(|word| word.split_once('='));
        let (_, text) = options.find(|(name, _)| *name == key)?;
        Some(self.value_of(text))
    }

    pub fn seconds(&self, key: &str) -> Option<Duration> {
        self.option(key).map(Duration::from_secs_f64)
    }

    /// The protocol level for the option `mqtt`.
    pub fn mqtt_level(&self) -> u8 {
        match self.option::<String>("mqtt").as_deref() {
            Some("3.1.1") => 4,
            Some("5") | None => 5,
            Some(other) => panic!("{self}: there is no MQTT {other}"),
        }
    }

    fn value_of<T: FromStr>(&self, text: &str) -> T {
        let value = text.parse().ok();
        value.unwrap_or_else(|| panic!("{self}: {text} is invalid"))
    }
}

impl Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "`{}`", self.words.join(" "))
    }
}

#[test]
fn each_repeats_the_row_and_all_repeats_lines() {
    let rows = parse("t", "use u\neach a 1 2\nall b x y\nlog\nsays '<a> <b>'");
    assert_eq!(rows.len(), 2);
    assert_eq!(rows[1].name, "t: u [2]");
    let steps = Vec::from_iter(rows[1].steps.iter().map(|step| step.words.join(",")));
    assert_eq!(steps, ["log", "says,2 x", "says,2 y"]);
}
