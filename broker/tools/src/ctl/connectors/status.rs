//! `connector list` and `connector show`: the state of connectors.

use super::{CONNECTORS, path};
use crate::ctl::{
    Failure,
    output::{Page, count, facts, list as listed, shown_rfc3339, table::Table},
    request::Server,
    streams::{
        FRESH, Items,
        measures::{percent, shown_age, shown_size},
        typed,
    },
};
use serde::Deserialize;
use serde_json::Value;

/// A connector, as the API shows it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Connector {
    pub name: String,
    pub state: String,
    state_since: Option<String>,
    node: Option<u64>,
    pub lag: u64,
    lag_seconds: u64,
    lag_bytes: u64,
    max_bytes: u64,
    is_full: bool,
    sent: u64,
    #[serde(default)]
    skipped: u64,
    last_sent_at: Option<String>,
    missed: u64,
    pub dead_letters: u64,
    dead_letters_to_resend: u64,
    last_error: Option<String>,
    last_error_at: Option<String>,
    created_at: String,
    defined_by: Option<String>,
    pub definition: Value,
    pub remarks: Vec<String>,
}

impl Connector {
    pub async fn get(server: &Server, name: &str) -> Result<Connector, Failure> {
        typed(&server.get(&(path(name) + FRESH)).await?)
    }

    fn text(&self, field: &str) -> &str {
        self.definition[field].as_str().unwrap_or_default()
    }

    fn is_inbound(&self) -> bool {
        self.text("direction") == "in"
    }

    /// Whether its unsent messages end with it.
    pub fn has_own_stream(&self) -> bool {
        !self.is_inbound() && self.text("stream").is_empty()
    }

    fn topics(&self) -> Vec<&str> {
        self.definition["topics"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect()
    }

    /// A sentence about its source and its destination.
    pub fn purpose(&self) -> String {
        let (url, topics) = (self.text("url"), listed(&self.topics()));
        match (self.text("stream"), &*topics) {
            _ if self.is_inbound() => format!("It publishes the messages of {url}."),
            ("", topics) => format!("It sends {topics} to {url}."),
            (stream, "") => format!("It sends the stream {stream} to {url}."),
            (stream, topics) => format!("It sends {topics} of the stream {stream} to {url}."),
        }
    }

    /// A sentence about the limit of its own stream.
    pub fn buffer(&self) -> Option<String> {
        let then = match self.text("when_full") {
            "drop" => "the oldest ones are dropped",
            _ => "publishers are refused",
        };
        let size = shown_size(self.max_bytes);
        self.has_own_stream()
            .then(|| format!("Up to {size} of messages can wait for the target. Then {then}."))
    }

    fn age(&self) -> String {
        match self.lag == 0 || self.is_inbound() {
            true => "-".to_owned(),
            false => shown_age(self.lag_seconds),
        }
    }

    fn state_facts(&self) -> Vec<(&'static str, String)> {
        let time = |text: &Option<String>| text.as_deref().and_then(shown_rfc3339);
        let unless_0 = |number: u64, text: String| if number == 0 { String::new() } else { text };
        let node = self
            .node
            .map_or(String::new(), |node| format!(" on node {node}"));
        let since =
            time(&self.state_since).map_or(String::new(), |since| format!(", since {since}"));
        let oldest = unless_0(self.lag_bytes, format!(", the oldest for {}", self.age()));
        let (size, max_size) = (shown_size(self.lag_bytes), shown_size(self.max_bytes));
        let full = if self.is_full {
            ": full, publishers are refused"
        } else {
            ""
        };
        let size = format!(
            "{size} of {max_size} ({} %){full}",
            percent(self.lag_bytes, self.max_bytes)
        );
        let resending = unless_0(
            self.dead_letters_to_resend,
            format!(", {} being sent again", self.dead_letters_to_resend),
        );
        let error = time(&self.last_error_at).zip(self.last_error.as_ref());
        vec![
            ("name", self.name.clone()),
            ("state", format!("{}{node}{since}", self.state)),
            ("lag", count(self.lag, "message", "messages") + &oldest),
            ("unsent size", unless_0(self.max_bytes, size)),
            ("sent", self.sent.to_string()),
            (
                "skipped",
                unless_0(
                    self.skipped,
                    format!("{} of them, of which the mapping made no row", self.skipped),
                ),
            ),
            ("last sent", time(&self.last_sent_at).unwrap_or_default()),
            (
                "missed",
                unless_0(
                    self.missed,
                    format!("{}, dropped before they were sent", self.missed),
                ),
            ),
            ("dead letters", format!("{}{resending}", self.dead_letters)),
            (
                "last error",
                error.map_or(String::new(), |(at, error)| format!("{at}: {error}")),
            ),
        ]
    }

    fn definition_facts(&self) -> Vec<(&'static str, String)> {
        let given = |field: &str| {
            Some(&self.definition[field])
                .filter(|it| !it.is_null())
                .map(Value::to_string)
        };
        let entries = |field: &str| self.definition[field].as_object().into_iter().flatten();
        let mut lines = vec![
            (
                if self.is_inbound() { "from" } else { "to" },
                self.text("url").to_owned(),
            ),
            ("topics", self.topics().join(", ")),
            ("stream", self.text("stream").to_owned()),
            (
                "when full",
                if self.has_own_stream() {
                    self.text("when_full")
                } else {
                    ""
                }
                .to_owned(),
            ),
            (
                "batch messages",
                given("batch_messages").unwrap_or_default(),
            ),
            (
                "timeout",
                self.definition["timeout_seconds"]
                    .as_u64()
                    .map(shown_age)
                    .unwrap_or_default(),
            ),
        ];
        let setting = |(name, value): (&String, &Value)| {
            format!("{name}={}", value.as_str().unwrap_or_default())
        };
        lines.extend(entries("settings").map(|entry| ("setting", setting(entry))));
        lines.extend(entries("secrets").map(|(name, source)| {
            let place = ["file", "variable"]
                .into_iter()
                .find_map(|kind| Some((kind, source[kind].as_str()?)));
            let stored = if source["value"] == "" {
                "without a value: set it"
            } else {
                "stored in the cluster"
            };
            let place = place.map_or(stored.to_owned(), |(kind, at)| {
                format!("from the {kind} {at}")
            });
            ("secret", format!("{name}, {place}"))
        }));
        lines.extend([
            ("mapping", given("mapping").unwrap_or_default()),
            ("defined by", self.defined_by.clone().unwrap_or_default()),
            (
                "created",
                shown_rfc3339(&self.created_at).unwrap_or_default(),
            ),
        ]);
        lines
    }
}

pub async fn list(server: &Server) -> Result<(), Failure> {
    let answer = server.get(CONNECTORS).await?;
    let connectors = typed::<Items<Connector>>(&answer)?.items;
    server.show(&answer, |_| table(&connectors) + &errors(&connectors))
}

fn table(connectors: &[Connector]) -> String {
    let heading = [
        "name",
        "state",
        "node",
        "lag",
        "oldest",
        "sent",
        "dead letters",
        "target",
    ];
    let mut table = Table::new(heading).of_names();
    for connector in connectors {
        table.row(vec![
            connector.name.clone(),
            connector.state.clone(),
            connector
                .node
                .map_or("-".to_owned(), |node| node.to_string()),
            connector.lag.to_string(),
            connector.age(),
            connector.sent.to_string(),
            connector.dead_letters.to_string(),
            format!(
                "{} {}",
                if connector.is_inbound() { "from" } else { "to" },
                connector.text("url")
            ),
        ]);
    }
    table.render()
}

/// A paragraph for each connector that fails now, or has skipped messages.
fn errors(connectors: &[Connector]) -> String {
    let failing = connectors
        .iter()
        .filter(|it| ["retrying", "misconfigured", "held"].contains(&&*it.state));
    let paragraph = |it: &Connector| {
        Some(
            Page::of_terminal().paragraph("", &format!("{}: {}", it.name, it.last_error.as_ref()?)),
        )
    };
    let skipping = connectors.iter().filter(|it| it.skipped > 0).map(|it| {
        let text = format!(
            "{}: the mapping made no row of {} of the sent messages",
            it.name, it.skipped
        );
        Page::of_terminal().paragraph("", &text)
    });
    failing
        .filter_map(paragraph)
        .chain(skipping)
        .map(|text| "\n".to_owned() + &text)
        .collect()
}

pub async fn show(server: &Server, name: &str) -> Result<(), Failure> {
    let answer = server.get(&path(name)).await?;
    let connector: Connector = typed(&answer)?;
    server.show(&answer, |_| {
        facts(&[connector.state_facts(), connector.definition_facts()].concat())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_target_cannot_control_the_terminal() {
        let connector = Connector {
            state: "held".into(),
            last_error: Some("bad value \u{1b}[2J".into()),
            last_error_at: Some("2026-12-24T18:00:00Z".into()),
            ..Connector::default()
        };
        for text in [facts(&connector.state_facts()), errors(&[connector])] {
            assert!(text.contains("\\u{1b}[2J"), "{text}");
        }
    }
}
