//! `connector pause`, `resume`, `rewind` and `remove`.

use super::{path, status::Connector};
use crate::ctl::{
    Failure,
    confirmation::{self, Forecast, Yes},
    output::{Page, count, list, name},
    request::{Server, Verb, json, typed},
    streams::place,
};
use clap::Args;
use raftmq_api_types::ConnectorRow;
use serde_json::{Value, json as object};

pub async fn pause(server: &Server, connector: &str) -> Result<(), Failure> {
    order(server, connector, ("pause", "Paused"), object!({})).await
}

pub async fn resume(server: &Server, connector: &str) -> Result<(), Failure> {
    order(server, connector, ("resume", "Resumed"), object!({})).await
}

async fn order(
    server: &Server,
    connector: &str,
    (verb, done): (&str, &str),
    body: Value,
) -> Result<(), Failure> {
    let answer = json(
        &server
            .post(&format!("{}/{verb}", path(connector)), &body)
            .await?,
    )?;
    let ConnectorRow { lag, remarks, .. } = typed(&answer)?;
    let mut sentences = vec![format!("{done} connector {}.", name(connector))];
    sentences.extend(remarks);
    sentences.extend((lag > 0).then(|| count(lag, "message waits.", "messages wait.")));
    server.show(&answer, |_| Page::of_terminal().sentences(&sentences))
}

/// A new position.
#[derive(Debug, PartialEq, Args)]
pub struct Rewind {
    /// Name of the connector
    name: String,
    /// The next message to send: a time, a time ago such as -2h, a sequence number, earliest, or latest
    #[arg(long, value_name = "PLACE", value_parser = place, allow_hyphen_values = true)]
    to: String,
    #[command(flatten)]
    consent: Yes,
}

impl Rewind {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        if self.consent.asks() {
            let unsent = count(
                Connector::get(server, &self.name).await?.lag,
                "message",
                "messages",
            );
            let effect =
                "The target gets all messages from there on, also those that it has already.";
            let sentences = vec![
                effect.to_owned(),
                format!("Of the {unsent} not sent yet, earlier ones are skipped."),
            ];
            let question = format!("Rewind connector {} to {}?", name(&self.name), self.to);
            confirmation::ask(&Forecast {
                sentences,
                question,
            })?;
        }
        order(
            server,
            &self.name,
            ("rewind", "Rewound"),
            object!({"to": self.to}),
        )
        .await
    }
}

/// A connector that loses messages.
#[derive(Debug, PartialEq, Args)]
pub struct Removal {
    /// Name of the connector
    name: String,
    #[command(flatten)]
    consent: Yes,
}

impl Removal {
    pub(super) async fn remove(self, server: &Server) -> Result<(), Failure> {
        let connector = Connector::get(server, &self.name).await?;
        let unsent = if connector.has_own_stream() {
            connector.lag
        } else {
            0
        };
        let losses = [
            (unsent, "unsent message"),
            (connector.dead_letters, "dead letter"),
        ];
        let losses = losses.into_iter().filter(|(number, _)| *number > 0);
        let losses = list(
            &losses
                .map(|(number, one)| count(number, one, &format!("{one}s")))
                .collect::<Vec<_>>(),
        );
        let with_losses = match losses.is_empty() {
            true => String::new(),
            false => {
                confirm(
                    &self.consent,
                    &losses,
                    format!("Remove connector {}?", name(&self.name)),
                )?;
                format!(" with {losses}")
            }
        };
        let reply = server.ask(Verb::Delete, &path(&self.name)).await?;
        server.show_text(
            &reply,
            &format!("Removed connector {}{with_losses}.", name(&self.name)),
        )
    }
}

pub(super) fn confirm(consent: &Yes, losses: &str, question: String) -> Result<(), Failure> {
    if !consent.asks() {
        return Ok(());
    }
    confirmation::ask(&Forecast {
        sentences: vec![format!("All nodes delete {losses} for good.")],
        question,
    })
}
