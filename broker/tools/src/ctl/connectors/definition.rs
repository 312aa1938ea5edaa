//! `connector add` and `set`.

use super::{CONNECTORS, path, settings::Settings, status::Connector, trial};
use crate::ctl::{
    Failure,
    confirmation::{self, AllowLoss},
    encoding::query,
    output::{Page, name},
    request::{Server, json, typed},
    streams::place,
};
use clap::{ArgGroup, Args};
use raftmq_api::client::Reply;
use serde_json::{Value, json as object};

/// The tests before a change.
#[derive(Debug, PartialEq, Args)]
struct Tests {
    /// Only test, and change nothing. With a topic and a payload, show the output for this message; - is standard input
    #[arg(long, num_args = 0..=2, value_names = ["TOPIC", "PAYLOAD"], allow_negative_numbers = true)]
    dry_run: Option<Vec<String>>,
    /// Do not connect to the target first
    #[arg(long)]
    no_test: bool,
}

impl Tests {
    fn parameter(&self) -> Option<(&'static str, &'static str)> {
        self.no_test.then_some(("test", "false"))
    }
}

/// A new connector.
#[derive(Debug, PartialEq, Args)]
#[command(group = ArgGroup::new("target").args(["to", "from"]).required(true))]
pub struct Add {
    /// Name of the connector: up to 64 letters, digits, '_', '.' and '-'
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Read this stream instead of a stream of the connector's own
    #[arg(long, value_name = "STREAM")]
    stream: Option<String>,
    /// The first message of that stream: earliest, a sequence number, a time, or a time ago (-2h) [default: latest]
    #[arg(long, value_name = "PLACE", value_parser = place, allow_hyphen_values = true, requires = "stream")]
    start: Option<String>,
    #[command(flatten)]
    tests: Tests,
}

impl Add {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let mut definition = self.settings.fields()?;
        definition["name"] = self.name.into();
        definition["stream"] = self.stream.into();
        if let Some(sample) = &self.tests.dry_run {
            let request = object!({"definition": definition, "connect": !self.tests.no_test});
            return trial::run(server, request, sample).await;
        }
        let start = self.start.as_deref().map(|start| ("from", start));
        let parameters = query(start.into_iter().chain(self.tests.parameter()));
        show(
            server,
            "Added",
            &server
                .post(&format!("{CONNECTORS}{parameters}"), &definition)
                .await?,
        )
    }
}

/// Changes of a connector.
#[derive(Debug, PartialEq, Args)]
pub struct Set {
    /// Name of the connector
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Remove a setting, a secret, or 'mapping'; can be repeated
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    loss: AllowLoss,
    #[command(flatten)]
    tests: Tests,
}

impl Set {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        if self.settings == Settings::default() && self.unset.is_empty() {
            return Err(Failure::refused(
                "name a change; 'raftmq ctl connector set --help' lists them",
            ));
        }
        let mut changes = self.settings.fields()?;
        if !self.unset.is_empty() {
            let old = object!(Connector::get(server, &self.name).await?.definition);
            for key in &self.unset {
                *place_of(&old, key, &mut changes)? = Value::Null;
            }
        }
        if let Some(sample) = &self.tests.dry_run {
            let request =
                object!({"name": self.name, "definition": changes, "connect": !self.tests.no_test});
            return trial::run(server, request, sample).await;
        }
        let consent = confirmation::parameter(self.loss.consent());
        let path = path(&self.name) + &query(self.tests.parameter().into_iter().chain(consent));
        show(server, "Changed", &server.patch(&path, &changes).await?)
    }
}

/// The place in `changes` of a key that the definition `old` has.
fn place_of<'a>(old: &Value, key: &str, changes: &'a mut Value) -> Result<&'a mut Value, Failure> {
    match ["settings", "secrets"]
        .into_iter()
        .find(|part| old[part].get(key).is_some())
    {
        Some(part) => Ok(&mut changes[part][key]),
        None if key == "mapping" => Ok(&mut changes[key]),
        None => Err(Failure::refused(&format!(
            "the connector has no setting or secret '{key}'"
        ))),
    }
}

fn show(server: &Server, verb: &str, reply: &Reply) -> Result<(), Failure> {
    let answer = json(reply)?;
    let connector: Connector = typed(&answer)?;
    let mut sentences = vec![format!(
        "{verb} connector {}. {}",
        name(&connector.name),
        connector.purpose()
    )];
    sentences.extend(connector.buffer());
    sentences.extend(connector.remarks.iter().cloned());
    server.show(&answer, |_| Page::of_terminal().sentences(&sentences))
}
