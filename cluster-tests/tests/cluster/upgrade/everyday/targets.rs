//! The servers that bridges and connectors send to.

use std::net::SocketAddr;
use std::path::PathBuf;

use raftmq_cluster_tests::{HookReply, HookServer, Mosquitto, Postgres, START};

use super::messages::Inbox;
use super::site::Site;
use super::table::Step;

const MOSQUITTO_PORT: u16 = 25_883;
const HTTP_PORT: u16 = 25_080;
const POSTGRES_PORT: u16 = 25_432;

/// The servers of one row.
pub(super) struct Targets {
    http: HookServer,
    http_address: SocketAddr,
    mosquitto: Option<Mosquitto>,
    acl_file: PathBuf,
    postgres: Option<Postgres>,
}

impl Targets {
    /// Starts the servers that the steps need. `None`: one is not installed.
    pub async fn start(site: &Site, steps: &[Step]) -> Option<Self> {
        let address = site.cluster.address();
        let mut targets = Self {
            http: HookServer::start(address.port(HTTP_PORT)).await,
            http_address: address.port(HTTP_PORT),
            mosquitto: None,
            acl_file: site.folder_of(1).join("mosquitto.acl"),
            postgres: None,
        };
        if let Some(step) = steps.iter().find(|step| step.verb() == "mosquitto") {
            targets.write_acl("#");
            let lines = step.words[1..].join("\n");
            let lines = format!("acl_file {}\n{lines}", targets.acl_file.display());
            let started = Mosquitto::start_with(address.port(MOSQUITTO_PORT), &lines).await;
            targets.mosquitto = Some(started?);
        }
        if steps.iter().any(|step| step.verb() == "sql") {
            targets.postgres = Some(Postgres::start(address.port(POSTGRES_PORT)).await?);
        }
        Some(targets)
    }

    pub fn mosquitto(&self) -> &Mosquitto {
        self.mosquitto.as_ref().expect("a step `mosquitto`")
    }

    pub fn postgres(&self) -> &Postgres {
        self.postgres.as_ref().expect("a step `sql`")
    }

    /// Replaces the placeholder of a server with its URL.
    pub fn resolve(&self, word: &str) -> String {
        match word {
            "<postgres>" => self.postgres().url(),
            _ => word.replace("<server>", &format!("http://{}/in", self.http_address)),
        }
    }

    /// From now on, mosquitto accepts only messages that match the filter.
    pub async fn allow_at_mosquitto(&self, filter: &str) {
        self.write_acl(filter);
        self.mosquitto().reload().await;
    }

    fn write_acl(&self, filter: &str) {
        let rules = format!("topic read #\ntopic write {filter}\n");
        std::fs::write(&self.acl_file, rules).expect("a file");
    }

    /// Takes the step `server`: the HTTP server refuses the requests with certain batches, and records the others.
    pub fn set_http_rule(&self, step: &Step, inbox: Inbox) {
        step.assert_options(1, "refuses status hangs");
        if step.words.iter().any(|word| word == "hangs") {
            return self.http.reply_by(|_| HookReply::Late(START));
        }
        let refused = step
            .option::<String>("refuses")
            .map(|batch| format!("\"{batch}"));
        let status = step.option("status").unwrap_or(422);
        self.http.reply_by(move |request| {
            if refused
                .as_ref()
                .is_some_and(|text| request.body.contains(text))
            {
                return HookReply::Status(status);
            }
            for message in request.events() {
                inbox.record(message["payload"].as_str().expect("a payload"));
            }
            HookReply::Status(200)
        });
    }

    /// The plugin's file for the step `bridge`.
    pub fn bridge_file(&self, step: &Step) -> String {
        format!(
            "[[bridges]]\nname = \"central\"\nserver = \"{}\"\n{}\n\
             [[bridges.entries]]\nlocal.topic_filter = \"{}\"\nremote.topic = \"${{local.topic}}\"\n",
            self.mosquitto().address(),
            step.words[2..].join("\n"),
            step.word(1),
        )
    }
}
