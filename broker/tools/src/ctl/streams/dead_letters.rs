//! `stream limit`, `dead-letters`, `resend`, `discard` and `skip`: the jobs on which the workers of a group keep failing,
//! and the messages that a bridge has skipped.

use super::path;
use crate::ctl::{
    Failure,
    confirmation::{self, Forecast, Yes},
    encoding::query,
    output::{count, json, name, print},
    request::{Server, Verb, typed},
};
use clap::Args;
use raftmq_api_types::StreamDeadLetters;
use serde_json::json as object;

/// One group of one stream.
#[derive(Debug, PartialEq, Args)]
pub struct Group {
    /// Name of the stream
    #[arg(value_name = "NAME")]
    pub(super) stream: String,
    /// The share group with this name
    #[arg(long, value_name = "GROUP")]
    pub(super) group: String,
    /// The group's filter as 'stream readers' prints it, if it has one
    #[arg(long, value_name = "FILTER")]
    pub(super) filter: Option<String>,
}

/// A group or a bridge, which can have dead letters.
#[derive(Debug, PartialEq, Args)]
pub struct Owner {
    /// Name of the stream
    #[arg(value_name = "NAME")]
    stream: String,
    /// The share group with this name
    #[arg(long, value_name = "GROUP", required_unless_present = "bridge")]
    group: Option<String>,
    /// The group's filter as 'stream readers' prints it, if it has one
    #[arg(long, value_name = "FILTER")]
    filter: Option<String>,
    /// The bridge with this name, which sends from the stream
    #[arg(long, value_name = "BRIDGE", conflicts_with_all = ["group", "filter"])]
    bridge: Option<String>,
}

impl Owner {
    /// Its kind and its name.
    fn named(&self) -> (&'static str, &str) {
        match &self.bridge {
            Some(bridge) => ("bridge", bridge),
            None => ("group", self.group.as_deref().unwrap_or_default()),
        }
    }

    fn address(&self, order: &str) -> String {
        let filter = self.filter.as_deref().map(|filter| ("filter", filter));
        let query = query([self.named()].into_iter().chain(filter));
        format!("{}/dead-letters{order}{query}", path(&self.stream))
    }

    async fn page(&self, server: &Server, from: u64) -> Result<StreamDeadLetters, Failure> {
        typed(
            &server
                .get(&format!(
                    "{}&from={from}&_consistency=leader",
                    self.address("")
                ))
                .await?,
        )
    }

    /// `3 dead letters of group billing`.
    async fn letters(&self, server: &Server) -> Result<String, Failure> {
        let number = self.page(server, u64::MAX).await?.count;
        Ok(format!(
            "{} of {} {}",
            count(number, "dead letter", "dead letters"),
            self.named().0,
            name(self.named().1)
        ))
    }

    pub(super) async fn print(self, server: &Server) -> Result<(), Failure> {
        let mut next = Some(0);
        while let Some(from) = next {
            let page = self.page(server, from).await?;
            for letter in &page.items {
                print(&(json(letter.get()) + "\n"))?;
            }
            next = page.next;
        }
        Ok(())
    }

    pub(super) async fn resend(self, server: &Server) -> Result<(), Failure> {
        let letters = self.letters(server).await?;
        let reply = server.post(&self.address("/resend"), &object!({})).await?;
        server.show_text(&reply, &format!("Sent {letters} again."))
    }
}

/// A group and its new limit.
#[derive(Debug, PartialEq, Args)]
pub struct Limit {
    #[command(flatten)]
    of: Group,
    /// A job becomes a dead letter after this many failed deliveries: at least 2, or 0 for no limit
    #[arg(long, value_name = "COUNT")]
    max_deliveries: u32,
}

impl Limit {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let Group {
            stream,
            group,
            filter,
        } = &self.of;
        let body =
            object!({"group": group, "filter": filter, "max_deliveries": self.max_deliveries});
        let reply = server
            .put(&format!("{}/delivery-limit", path(stream)), &body)
            .await?;
        let effect = match self.max_deliveries {
            0 => "gets each job until a member acknowledges it".to_owned(),
            most => format!("gets a job at most {most} times"),
        };
        server.show_text(&reply, &format!("Group {} {effect}.", name(group)))
    }
}

/// The group or bridge whose dead letters go.
#[derive(Debug, PartialEq, Args)]
pub struct Discard {
    #[command(flatten)]
    of: Owner,
    #[command(flatten)]
    consent: Yes,
}

impl Discard {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let letters = self.of.letters(server).await?;
        if self.consent.asks() {
            confirmation::ask(&Forecast {
                sentences: vec!["These messages are not sent again.".to_owned()],
                question: format!("Discard {letters}?"),
            })?;
        }
        let reply = server.ask(Verb::Delete, &self.of.address("")).await?;
        server.show_text(&reply, &format!("Discarded {letters}."))
    }
}

/// A bridge that stands at a message.
#[derive(Debug, PartialEq, Args)]
pub struct Skip {
    /// Name of the stream
    #[arg(value_name = "NAME")]
    stream: String,
    /// The bridge with this name, which sends from the stream
    #[arg(long, value_name = "BRIDGE")]
    bridge: String,
}

impl Skip {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let query = query([("bridge", &*self.bridge)]);
        let address = format!("{}/dead-letters/skip{query}", path(&self.stream));
        let reply = server.post(&address, &object!({})).await?;
        let text = format!(
            "If a message waits for bridge {}, the oldest becomes a dead letter.",
            name(&self.bridge)
        );
        server.show_text(&reply, &text)
    }
}
