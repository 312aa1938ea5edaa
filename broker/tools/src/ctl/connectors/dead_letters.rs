//! `connector dead-letters`, `resend` and `discard`.

use super::{control::confirm, path, status::Connector};
use crate::ctl::{
    Failure, Format,
    confirmation::Yes,
    output::{count, facts, json_line, note, print, shown_rfc3339},
    request::{Server, Verb, json, typed},
};
use clap::Args;
use raftmq_api_types::{DeadLetter, DeadLetterCount, DeadLetterPage};
use raftmq_mqtt::text::{Keep, shortened};
use serde_json::json as object;

/// The text shows this much of a payload.
const PAYLOAD_CHARS_MAX: usize = 200;

/// A selection of dead letters.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = "With --json, each line is one dead letter with its whole payload.")]
pub struct Read {
    /// Name of the connector
    name: String,
    /// The number of the first one
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    from: u64,
    /// Print at most this many, the oldest first
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    /// Print all of them
    #[arg(long, conflicts_with = "limit")]
    all: bool,
}

impl Read {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let limit = if self.all { u64::MAX } else { self.limit };
        let (mut from, mut printed) = (self.from, 0);
        loop {
            let path = format!(
                "{}/dead-letters?from={from}&limit={}",
                path(&self.name),
                limit - printed
            );
            let answer = server.get(&path).await?;
            let page: DeadLetterPage<'_> = typed(&answer)?;
            for (index, letter) in page.items.iter().enumerate() {
                print(&match server.format() {
                    Format::Json => json_line(&answer["items"][index]),
                    Format::Text => text(letter) + "\n",
                })?;
            }
            printed += page.items.len() as u64;
            if page.at_end || page.next <= from {
                break;
            }
            from = page.next;
            if printed >= limit {
                note(&format!(
                    "there are more: continue with --from {from}, or use --all"
                ));
                break;
            }
        }
        if printed == 0 {
            note("there are no dead letters");
        }
        Ok(())
    }
}

fn text(letter: &DeadLetter<'_>) -> String {
    let message = &letter.message;
    let form = if message.encoding == "base64" {
        "base64"
    } else {
        "payload"
    };
    facts(&[
        ("number", letter.number.to_string()),
        ("reason", letter.reason.to_owned()),
        ("received", shown_rfc3339(&message.time).unwrap_or_default()),
        ("source", letter.source_id.unwrap_or_default().to_owned()),
        ("topic", message.topic.to_owned()),
        ("client", message.clientid.to_owned()),
        (
            form,
            shortened(&message.payload, Keep::Chars(PAYLOAD_CHARS_MAX), "…"),
        ),
    ])
}

/// The dead letters that an order concerns.
#[derive(Debug, PartialEq, Args)]
pub struct Chosen {
    /// Name of the connector
    name: String,
    /// Their numbers, as dead-letters prints them; without any, all
    #[arg(value_name = "NUMBER")]
    numbers: Vec<u64>,
}

/// Dead letters to delete.
#[derive(Debug, PartialEq, Args)]
pub struct Discard {
    #[command(flatten)]
    chosen: Chosen,
    #[command(flatten)]
    consent: Yes,
}

fn letters(number: u64) -> String {
    count(number, "dead letter", "dead letters")
}

impl Chosen {
    pub(super) async fn resend(self, server: &Server) -> Result<(), Failure> {
        let (order, body) = match self.numbers.is_empty() {
            true => ("resend", object!({})),
            false => ("resend-chosen", object!({"numbers": self.numbers})),
        };
        let path = format!("{}/dead-letters/{order}", path(&self.name));
        let answer = json(&server.post(&path, &body).await?)?;
        let letters = letters(typed::<DeadLetterCount>(&answer)?.count);
        let moved = match self.numbers.is_empty() {
            true => "",
            false => " Others with lower numbers get new numbers.",
        };
        server.show(&answer, |_| {
            format!("The connector sends {letters} again.{moved}\n")
        })
    }
}

impl Discard {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let Chosen { name, numbers } = self.chosen;
        let concerned = match numbers.len() {
            0 => Connector::get(server, &name).await?.dead_letters,
            some => some as u64,
        };
        if concerned > 0 {
            confirm(
                &self.consent,
                &letters(concerned),
                "Discard them?".to_owned(),
            )?;
        }
        let path = path(&name) + "/dead-letters";
        let reply = match numbers.is_empty() {
            true => server.ask(Verb::Delete, &path).await?,
            false => {
                server
                    .post(&(path + "/discard-chosen"), &object!({"numbers": numbers}))
                    .await?
            }
        };
        let answer = json(&reply)?;
        let letters = letters(typed::<DeadLetterCount>(&answer)?.count);
        server.show(&answer, |_| format!("Discarded {letters}.\n"))
    }
}
