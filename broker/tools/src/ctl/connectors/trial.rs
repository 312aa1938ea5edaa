//! `connector test`, and the dry run of `add` and `set`.

use crate::ctl::{
    Failure,
    output::{Page, json},
    request::Server,
    text_file,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use raftmq_api_types::ConnectorTestResult;
use serde_json::{Value, json as object};
use std::path::Path;

/// A test of an existing connector.
#[derive(Debug, PartialEq, Args)]
pub struct Test {
    /// Name of the connector
    name: String,
    /// Topic of a sample message
    #[arg(requires = "payload")]
    topic: Option<String>,
    /// Its payload; - is standard input
    #[arg(allow_negative_numbers = true)]
    payload: Option<String>,
    /// Only show the output for the sample, and do not connect to the target
    #[arg(long, requires = "topic")]
    no_test: bool,
}

impl Test {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let sample: Vec<_> = self.topic.into_iter().chain(self.payload).collect();
        run(
            server,
            object!({"name": self.name, "connect": !self.no_test}),
            &sample,
        )
        .await
    }
}

/// Sends a request to `/connector-test`, and prints the result. `sample` is empty, or a topic and a payload.
pub(super) async fn run(
    server: &Server,
    mut request: Value,
    sample: &[String],
) -> Result<(), Failure> {
    request["message"] = match sample {
        [] => Value::Null,
        [topic, payload] => {
            let payload = match &**payload {
                "-" => text_file::bytes(Path::new("-"))
                    .map_err(|why| Failure::refused(&format!("the payload {why}")))?,
                text => text.into(),
            };
            object!({"topic": topic, "payload": BASE64_STANDARD.encode(payload), "encoding": "base64"})
        }
        _ => {
            return Err(Failure::refused(
                "a sample message needs a topic and a payload: --dry-run TOPIC PAYLOAD",
            ));
        }
    };
    let reply = server.post("/connector-test", &request).await?;
    // A `Value` would round the numbers.
    let outcome: ConnectorTestResult = serde_json::from_slice(&reply.body)
        .map_err(|error| Failure::Unreadable(error.to_string()))?;
    server.show_verbatim(&reply, text(&outcome))?;
    outcome.dead_letter.map_or(Ok(()), |reason| {
        Err(Failure::refused(&format!(
            "this message would become a dead letter: {reason}"
        )))
    })
}

fn text(outcome: &ConnectorTestResult) -> String {
    let verdict = match outcome.connected {
        true => "The definition and the connection are good. Nothing was changed.",
        false => "The definition is good; the connection was not tested. Nothing was changed.",
    };
    let mut sentences = vec![verdict.to_owned()];
    sentences.extend(outcome.remarks.iter().cloned());
    sentences.extend(outcome.output.iter().map(|output| match output.is_empty() {
        true => "The target would get nothing for this message.".to_owned(),
        false => "For this message, the target would get:".to_owned(),
    }));
    let output: String = outcome
        .output
        .iter()
        .flatten()
        .map(|row| json(row.get()) + "\n")
        .collect();
    Page::of_terminal().sentences(&sentences) + &output
}
