//! `stream add`, `change`, `empty`, `delete` and `repair-times`.

use super::{
    STREAMS, filter, forecast_path,
    measures::{age, shown_age, shown_size, size},
    path, status,
};
use crate::ctl::{
    Failure,
    confirmation::{self, AllowLoss, Forecast, Yes},
    encoding::query,
    output::{Page, count, list, name, warn},
    request::{Server, Verb, json, typed},
};
use clap::{ArgGroup, Args, ValueEnum};
use raftmq_api::client::Reply;
use raftmq_api_types::{StreamForecast, StreamRow};
use raftmq_mqtt::consent::Consent;
use serde::Serialize;
use serde_json::{Value, json as object};

/// The behaviour of a stream at its size limit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum WhenFull {
    #[value(alias = "drop_oldest")]
    DropOldest,
    Refuse,
}

/// The filters and limits that the command line gives, under their names in the API.
#[derive(Debug, PartialEq, Args, Serialize)]
struct Settings {
    /// Keep the messages that match this topic filter; can be repeated. 'change' replaces all filters
    #[arg(long = "topic", value_name = "FILTER", value_parser = filter)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topics: Vec<String>,
    /// Drop messages of this age, such as 36h, 7d or 2w; none: no limit [at first: 7d]
    #[arg(long = "max-age", value_name = "AGE", value_parser = age)]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<u64>,
    /// Size on the disk of each node, such as 500MB, 50GiB or 50g [at first: 1GiB]
    #[arg(long, alias = "max-size", value_name = "SIZE", value_parser = size)]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes: Option<u64>,
    /// At that size, drop the oldest messages or refuse publishers [at first: drop-oldest]
    #[arg(long, value_name = "POLICY")]
    #[serde(skip_serializing_if = "Option::is_none")]
    when_full: Option<WhenFull>,
}

/// A new stream.
#[derive(Debug, PartialEq, Args)]
#[command(mut_arg("topics", |topics| topics.required(true)))]
pub struct Add {
    /// Name of the stream: up to 64 letters, digits, '_', '.' and '-'
    name: String,
    #[command(flatten)]
    settings: Settings,
}

impl Add {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let mut body = object!(self.settings);
        body["name"] = Value::from(self.name);
        show_definition(server, "Added", &server.post(STREAMS, &body).await?)
    }
}

/// Changes of a stream.
#[derive(Debug, PartialEq, Args)]
#[command(group = ArgGroup::new("changes")
    .args(["topics", "max_age_seconds", "max_bytes", "when_full"])
    .required(true)
    .multiple(true))]
pub struct Change {
    /// Name of the stream
    name: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    loss: AllowLoss,
    #[command(flatten)]
    consent: Yes,
}

impl Change {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let changes = object!(self.settings);
        let mut consent = self.loss.consent();
        if self.consent.asks() {
            let mut sentences = self.losses(&status::get(server, &self.name).await?);
            if let Some(path) = forecast_path(&self.name, &changes) {
                let forecast: StreamForecast = typed(&server.get(&path).await?)?;
                if forecast.unread_lost > 0 {
                    let lost = count(forecast.unread_lost, "message", "messages");
                    sentences.push(format!(
                        "Readers still wait for up to {lost} that it drops."
                    ));
                    consent = Consent::Given;
                }
            }
            let question = format!("Change stream {}?", name(&self.name));
            if !sentences.is_empty() {
                confirmation::ask(&Forecast {
                    sentences,
                    question,
                })?;
            }
        }
        let path = path(&self.name) + &query(confirmation::parameter(consent));
        show_definition(server, "Changed", &server.put(&path, &changes).await?)
    }

    /// A sentence for each change that costs messages.
    fn losses(&self, stream: &StreamRow) -> Vec<String> {
        let Settings {
            topics,
            max_age_seconds,
            max_bytes,
            ..
        } = &self.settings;
        let mut sentences = Vec::new();
        if let Some(limit) = max_bytes.filter(|limit| *limit < stream.bytes) {
            let (content, limit) = (status::content(stream), shown_size(limit));
            sentences.push(format!(
                "The stream holds {content}. It can lose the oldest ones, down to {limit}."
            ));
        }
        let oldest = status::age_seconds(stream).unwrap_or(0);
        if let Some(limit) = max_age_seconds.filter(|limit| (1..oldest).contains(limit)) {
            let (oldest, limit) = (shown_age(oldest), shown_age(limit));
            sentences.push(format!(
                "The oldest message is {oldest} old. Those older than {limit} are dropped."
            ));
        }
        let is_left_out = |filter: &&String| !topics.is_empty() && !topics.contains(filter);
        let left_out: Vec<_> = stream.topics.iter().filter(is_left_out).collect();
        if !left_out.is_empty() {
            sentences.push(format!("The new filters replace {}.", list(&left_out)));
        }
        sentences
    }
}

fn show_definition(server: &Server, verb: &str, reply: &Reply) -> Result<(), Failure> {
    let answer = json(reply)?;
    let stream: StreamRow = typed(&answer)?;
    for warning in &stream.warnings {
        warn(warning);
    }
    let age = match stream.max_age_seconds {
        0 => "without an age limit".to_owned(),
        seconds => format!("for {}", shown_age(seconds)),
    };
    let (topics, size) = (list(&stream.topics), shown_size(stream.max_bytes));
    let sentences = [
        format!("{verb} stream {}.", name(&stream.name)),
        format!(
            "It keeps {topics} {age}. At {size} it {}.",
            status::when_full(&stream)
        ),
    ];
    server.show(&answer, |_| Page::of_terminal().sentences(&sentences))
}

pub(super) async fn repair_times(server: &Server) -> Result<(), Failure> {
    let reply = server.ask(Verb::Put, "/stream_times/repair").await?;
    server.show_text(&reply, "No stream has a time in the future any more.")
}

/// The stream to empty or delete.
#[derive(Debug, PartialEq, Args)]
pub struct Removal {
    /// Name of the stream
    name: String,
    #[command(flatten)]
    consent: Yes,
}

impl Removal {
    pub(super) async fn empty(self, server: &Server) -> Result<(), Failure> {
        let readers = "continue with the next message";
        self.confirm(server, "Empty", readers).await?;
        let messages = format!("{}/messages", path(&self.name));
        let reply = server.ask(Verb::Delete, &messages).await?;
        server.show_text(&reply, &format!("Emptied stream {}.", name(&self.name)))
    }

    pub(super) async fn delete(self, server: &Server) -> Result<(), Failure> {
        self.confirm(server, "Delete", "lose their positions")
            .await?;
        let reply = server.ask(Verb::Delete, &path(&self.name)).await?;
        server.show_text(&reply, &format!("Deleted stream {}.", name(&self.name)))
    }

    async fn confirm(
        &self,
        server: &Server,
        verb: &str,
        effect_on_readers: &str,
    ) -> Result<(), Failure> {
        if !self.consent.asks() {
            return Ok(());
        }
        let stream = status::get(server, &self.name).await?;
        let mut sentences = vec![format!(
            "All nodes delete {} for good.",
            status::content(&stream)
        )];
        if stream.readers > 0 {
            let readers = count(stream.readers, "reader", "readers");
            sentences.push(format!(
                "The stream has {readers}. Readers {effect_on_readers}."
            ));
        }
        let question = format!("{verb} stream {}?", name(&self.name));
        confirmation::ask(&Forecast {
            sentences,
            question,
        })
    }
}
