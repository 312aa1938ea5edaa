//! `stream readers`, `seek` and `forget`: the readers whose positions the cluster keeps.

use super::{
    FRESH,
    groups::{deadline_clause, order_clause},
    measures::shown_age,
    path, place,
};
use crate::ctl::{
    Failure,
    confirmation::{self, Forecast, Yes},
    encoding::query,
    output::{count, list as listed, name, table::Table, until, warn},
    request::{Server, Verb, typed},
};
use clap::Args;
use raftmq_api_types::{StreamReader, StreamReaderList};
use raftmq_store::streams::DEFAULT_DEADLINE_SECONDS;
use serde_json::{Value, json as object};

fn state(reader: &StreamReader) -> String {
    let lag = count(reader.lag, "message", "messages");
    format!("It is at number {}, {lag} behind the end.", reader.position)
}

fn readers_path(stream: &str) -> String {
    format!("{}/readers", path(stream))
}

/// The server's answer, and the readers in it. Without a limit, the node sends as many as its settings allow.
pub async fn slowest(
    server: &Server,
    stream: &str,
    limit: Option<u32>,
) -> Result<(Value, Vec<StreamReader>), Failure> {
    let limit = limit
        .map(|limit| format!("?limit={limit}"))
        .unwrap_or_default();
    let answer = server.get(&(readers_path(stream) + &limit)).await?;
    let StreamReaderList {
        count,
        items: readers,
        has_more,
    } = typed(&answer)?;
    if has_more {
        warn(&format!(
            "these are the {} slowest of {} readers",
            readers.len(),
            count
        ));
    }
    Ok((answer, readers))
}

pub async fn list(server: &Server, stream: &str) -> Result<(), Failure> {
    let (answer, readers) = slowest(server, stream, None).await?;
    server.show(&answer, |_| table(&readers))
}

pub fn table(readers: &[StreamReader]) -> String {
    let heading = [
        "kind",
        "name",
        "state",
        "position",
        "lag",
        "behind",
        "in flight",
        "missed",
        "filter",
    ];
    let mut table = Table::new(heading).of_names();
    for reader in readers {
        let state = if reader.suspended_until_ms.is_some() {
            "suspended"
        } else if reader.connected {
            "connected"
        } else {
            "offline"
        };
        let risk = if reader.at_risk { ", at risk" } else { "" };
        table.row(vec![
            reader.kind.to_string(),
            reader.name.clone(),
            format!("{state}{risk}"),
            reader.position.to_string(),
            reader.lag.to_string(),
            shown_age(reader.lag_seconds),
            reader.in_flight.to_string(),
            reader.missed.to_string(),
            reader.filter.clone(),
        ]);
    }
    let limited = readers
        .iter()
        .filter(|it| it.max_deliveries > 0 || it.dead_letters > 0);
    let limits = limited.map(|it| {
        let limit = match it.max_deliveries {
            0 => "no limit".to_owned(),
            most => format!("at most {most} deliveries of a job"),
        };
        let letters = count(it.dead_letters, "dead letter", "dead letters");
        match it.kind == raftmq_api_types::Word::Known(raftmq_api_types::ReaderKind::Session) {
            true => format!("Session {} has {letters}.\n", name(&it.name)),
            false => format!("Group {} has {limit}, and {letters}.\n", name(&it.name)),
        }
    });
    let left = readers
        .iter()
        .filter(|it| !it.connected && it.lag > 0 && !it.username.is_empty());
    let left = left.map(|it| {
        format!(
            "Group {} of the user {} has no connected member.\n",
            name(&it.name),
            name(&it.username)
        )
    });
    let suspended = readers
        .iter()
        .filter(|reader| reader.suspended_until_ms.is_some());
    let suspended = suspended.map(|reader| {
        let owner = name(&reader.name);
        let deadline = until(reader.suspended_until_ms);
        format!("Access rules deny the subscription of {owner}. It is kept{deadline}.\n")
    });
    table.render()
        + &String::from_iter(
            limits
                .chain(readers.iter().flat_map(remarks_on_group))
                .chain(left)
                .chain(suspended),
        )
}

/// A sentence for each setting of a group that is not the default, and for its refusals.
fn remarks_on_group(reader: &StreamReader) -> impl Iterator<Item = String> {
    let order = reader.order.as_deref().filter(|order| *order != "none");
    let deadline = reader
        .deadline_seconds
        .filter(|seconds| *seconds != DEFAULT_DEADLINE_SECONDS);
    let refused = (reader.refused > 0)
        .then(|| format!("has refused {}", count(reader.refused, "job", "jobs")));
    let clauses = [
        order.map(order_clause),
        deadline.map(deadline_clause),
        refused,
    ];
    clauses
        .into_iter()
        .flatten()
        .map(|clause| format!("Group {} {clause}.\n", name(&reader.name)))
}

/// A group or a persistent session.
#[derive(Debug, PartialEq, Args)]
#[group(required = true, multiple = false)]
struct Owner {
    /// The share group with this name
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The persistent session of this client
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
}

/// One reader of one stream.
#[derive(Debug, PartialEq, Args)]
struct Choice {
    /// Name of the stream
    #[arg(value_name = "NAME")]
    stream: String,
    #[command(flatten)]
    owner: Owner,
    /// The reader's filter as 'stream readers' prints it, if the group or client has several
    #[arg(long, value_name = "FILTER")]
    filter: Option<String>,
}

impl Choice {
    /// The API's kind and name.
    fn key(&self) -> (&'static str, &str) {
        match &self.owner.group {
            Some(group) => ("group", group),
            None => ("session", self.owner.client.as_deref().unwrap_or_default()),
        }
    }

    /// `group workers`, `client archiver`.
    fn title(&self) -> String {
        match self.key() {
            ("group", group) => format!("group {}", name(group)),
            (_, client) => format!("client {}", name(client)),
        }
    }

    /// The reader, and whether the node has listed all readers.
    async fn find(&self, server: &Server) -> Result<(Option<StreamReader>, bool), Failure> {
        let answer = server.get(&(readers_path(&self.stream) + FRESH)).await?;
        let list: StreamReaderList = typed(&answer)?;
        Ok((self.among(list.items)?, !list.has_more))
    }

    /// The reader that the command line means, if there is one.
    fn among(&self, mut readers: Vec<StreamReader>) -> Result<Option<StreamReader>, Failure> {
        readers.retain(|reader| (&*reader.kind.to_string(), &*reader.name) == self.key());
        readers.retain(|reader| {
            self.filter
                .as_ref()
                .is_none_or(|filter| *filter == reader.filter)
        });
        if readers.len() < 2 {
            return Ok(readers.pop());
        }
        let filters: Vec<_> = readers
            .iter()
            .map(|reader| format!("'{}'", reader.filter))
            .collect();
        let (title, filters) = (self.title(), listed(&filters));
        Err(Failure::refused(&format!(
            "{title} reads with the filters {filters}: choose one with --filter"
        )))
    }

    /// The filter that names the reader in a request.
    fn filter<'a>(&'a self, found: Option<&'a StreamReader>) -> Option<&'a str> {
        found
            .map(|reader| &*reader.filter)
            .or(self.filter.as_deref())
    }
}

/// A reader and its new position.
#[derive(Debug, PartialEq, Args)]
pub struct Seek {
    #[command(flatten)]
    reader: Choice,
    /// Its next message: earliest, latest, a sequence number, an RFC 3339 time, or a time ago such as -2h
    #[arg(long, alias = "from", value_name = "START", value_parser = place, allow_hyphen_values = true)]
    to: String,
    #[command(flatten)]
    consent: Yes,
}

impl Seek {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let (choice, title) = (&self.reader, self.reader.title());
        let (found, is_complete) = choice.find(server).await?;
        let is_new = found.is_none() && is_complete;
        if self.consent.asks() && !is_new {
            let effect = format!(
                "The reader skips or repeats the messages between its position and {}.",
                self.to
            );
            confirmation::ask(&Forecast {
                sentences: [effect]
                    .into_iter()
                    .chain(found.as_ref().map(state))
                    .collect(),
                question: format!("Move {title}?"),
            })?;
        }
        let (kind, name) = choice.key();
        let body = object!({"kind": kind, "name": name, "filter": choice.filter(found.as_ref()), "from": self.to});
        let reply = server.put(&readers_path(&choice.stream), &body).await?;
        let verb = if is_new { "Added" } else { "Moved" };
        server.show_text(
            &reply,
            &format!("{verb} {title}. It reads from {}.", self.to),
        )
    }
}

/// The reader to remove.
#[derive(Debug, PartialEq, Args)]
pub struct Forget {
    #[command(flatten)]
    reader: Choice,
    #[command(flatten)]
    consent: Yes,
}

impl Forget {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let (choice, title) = (&self.reader, self.reader.title());
        let (found, is_complete) = choice.find(server).await?;
        if self.consent.asks() && (found.is_some() || !is_complete) {
            let effect = "The reader loses its position.".to_owned();
            confirmation::ask(&Forecast {
                sentences: [effect]
                    .into_iter()
                    .chain(found.as_ref().map(state))
                    .collect(),
                question: format!("Forget {title}?"),
            })?;
        }
        let (kind, name) = choice.key();
        let filter = choice
            .filter(found.as_ref())
            .map(|filter| ("filter", filter));
        let query = query([("kind", kind), ("name", name)].into_iter().chain(filter));
        let path = readers_path(&choice.stream) + &query;
        let reply = server.ask(Verb::Delete, &path).await?;
        server.show_text(&reply, &format!("Removed the position of {title}."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(group: &str, filter: Option<&str>) -> Result<Option<String>, String> {
        let reader = |(kind, name, filter): (&str, &str, &str)| {
            let answer = object!({
                "kind": kind, "name": name, "filter": filter, "position": 1, "lag": 0, "lag_seconds": 0,
                "missed": 0, "in_flight": 0,
                "connected": false, "at_risk": false,
            });
            typed::<StreamReader>(&answer).expect("a reader")
        };
        let readers = [
            ("group", "one", "a/#"),
            ("session", "one", "x"),
            ("group", "two", ""),
            ("group", "two", "b"),
        ];
        let choice = Choice {
            stream: "s".to_owned(),
            owner: Owner {
                group: Some(group.to_owned()),
                client: None,
            },
            filter: filter.map(str::to_owned),
        };
        let found = choice.among(readers.map(reader).into());
        Ok(found
            .map_err(|failure| failure.to_string())?
            .map(|reader| reader.filter))
    }

    #[test]
    fn the_filter_is_needed_only_to_choose_among_several_readers() {
        assert_eq!(chosen("one", None), Ok(Some("a/#".to_owned())));
        assert_eq!(chosen("two", Some("")), Ok(Some(String::new())));
        assert_eq!(chosen("three", None), Ok(None));
        let why = chosen("two", None).expect_err("two readers");
        assert!(
            why.contains("'' and 'b': choose one with --filter"),
            "{why}"
        );
    }
}
