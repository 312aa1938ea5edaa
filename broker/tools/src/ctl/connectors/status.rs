//! `connector list` and `connector show`: the state of connectors.

use super::{CONNECTORS, path};
use crate::ctl::{
    Failure,
    output::{Page, count, facts, list as listed, or_empty, shown_rfc3339, table::Table},
    request::{Server, typed},
    streams::{
        FRESH,
        measures::{percent, shown_age, shown_size},
    },
};
use raftmq_api_types::{ConnectorList, ConnectorRow, Word};
use raftmq_connector_api::{Direction, SecretSource, WhenFull};
use serde::Deserialize;

/// A connector, as the API shows it.
#[derive(Deserialize)]
pub struct Connector(pub ConnectorRow);

impl std::ops::Deref for Connector {
    type Target = ConnectorRow;

    fn deref(&self) -> &ConnectorRow {
        &self.0
    }
}

impl Connector {
    pub async fn get(server: &Server, name: &str) -> Result<Connector, Failure> {
        typed(&server.get(&(path(name) + FRESH)).await?)
    }

    fn is_inbound(&self) -> bool {
        self.definition.direction == Direction::In
    }

    /// Whether its unsent messages end with it.
    pub fn has_own_stream(&self) -> bool {
        !self.is_inbound() && self.definition.stream.is_none()
    }

    /// A sentence about its source and its destination.
    pub fn purpose(&self) -> String {
        let (url, topics) = (&self.definition.url, listed(&self.definition.topics));
        match (
            self.definition.stream.as_deref().unwrap_or_default(),
            &*topics,
        ) {
            _ if self.is_inbound() => format!("It publishes the messages of {url}."),
            ("", topics) => format!("It sends {topics} to {url}."),
            (stream, "") => format!("It sends the stream {stream} to {url}."),
            (stream, topics) => format!("It sends {topics} of the stream {stream} to {url}."),
        }
    }

    /// A sentence about the limit of its own stream.
    pub fn buffer(&self) -> Option<String> {
        let then = match self.definition.when_full {
            WhenFull::Drop => "the oldest ones are dropped",
            WhenFull::Refuse => "publishers are refused",
        };
        let grows =
            self.definition.max_bytes.is_none() && self.definition.when_full == WhenFull::Refuse;
        let waiting = if grows {
            "Messages can wait for the target in up to half of the disk space for backlogs"
                .to_owned()
        } else {
            format!(
                "Up to {} of messages can wait for the target",
                shown_size(self.max_bytes)
            )
        };
        self.has_own_stream()
            .then(|| format!("{waiting}. Then {then}."))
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
            ("state", format!("{}{node}{since}", Word::Known(self.state))),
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
        let it = &self.definition;
        let when_full = self.has_own_stream().then_some(Word::Known(it.when_full));
        let timeout = it.timeout_seconds.map(|seconds| shown_age(seconds.into()));
        let mut lines = vec![
            (
                if self.is_inbound() { "from" } else { "to" },
                it.url.clone(),
            ),
            ("topics", it.topics.join(", ")),
            ("stream", or_empty(it.stream.as_ref())),
            ("when full", or_empty(when_full)),
            ("batch messages", or_empty(it.batch_messages)),
            ("timeout", or_empty(timeout)),
        ];
        lines.extend(
            (it.settings.iter()).map(|(name, value)| ("setting", format!("{name}={value}"))),
        );
        lines.extend(it.secrets.iter().map(|(name, source)| {
            let place = match source {
                SecretSource::File(path) => &format!("from the file {path}"),
                SecretSource::Variable(name) => &format!("from the variable {name}"),
                SecretSource::Value(it) if it.expose().is_empty() => "without a value: set it",
                SecretSource::Value(_) => "stored in the cluster",
            };
            ("secret", format!("{name}, {place}"))
        }));
        lines.extend([
            ("mapping", or_empty(it.mapping.as_ref())),
            ("defined by", or_empty(self.defined_by.as_ref())),
            ("created", or_empty(shown_rfc3339(&self.created_at))),
        ]);
        lines
    }
}

pub async fn list(server: &Server) -> Result<(), Failure> {
    let answer = server.get(CONNECTORS).await?;
    let connectors = Vec::from_iter(
        typed::<ConnectorList>(&answer)?
            .items
            .into_iter()
            .map(Connector),
    );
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
            Word::Known(connector.state).to_string(),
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
                connector.definition.url
            ),
        ]);
    }
    table.render()
}

/// A paragraph for each connector that fails now, or has skipped messages.
fn errors(connectors: &[Connector]) -> String {
    let failing = connectors.iter().filter(|it| it.state.is_failing());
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
        let connector = Connector(ConnectorRow {
            state: raftmq_api_types::ConnectorState::Held,
            last_error: Some("bad value \u{1b}[2J".into()),
            last_error_at: Some("2026-12-24T18:00:00Z".into()),
            ..ConnectorRow::default()
        });
        for text in [facts(&connector.state_facts()), errors(&[connector])] {
            assert!(text.contains("\\u{1b}[2J"), "{text}");
        }
    }
}
