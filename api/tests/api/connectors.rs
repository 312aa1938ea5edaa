//! Connectors in memory, and the rules for their secrets. The cluster tests have the real targets and runners.

use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, ready};
use raftmq_api::connectors::{ConnectorsView, DeadLetters, KnownConnector, KnownDeadLetter};
use raftmq_api::node::ConnectorRun;
use raftmq_connector_api::ConnectorChange;
use raftmq_connector_api::{
    Definition, Direction, Failure, Message, Opened, Preview, Setting, Target, preview_of,
};
use raftmq_store::ConnectorError;
use raftmq_store::ReadLimits;
use reqwest::Method;
use serde_json::{Value, json};

use crate::streams::Streams;
use crate::world::{CONNECTED_AT_MS, Reply, Setup, View, World};

#[derive(Default)]
pub struct Connectors(Mutex<Vec<KnownConnector>>);

/// Each node's report of `readings`.
pub fn run() -> ConnectorRun {
    ConnectorRun {
        id: 1,
        state: "retrying".into(),
        since_ms: CONNECTED_AT_MS,
        last_error: "db refuses the connection".into(),
        last_error_ms: CONNECTED_AT_MS,
        waiting: Some(9),
        ..ConnectorRun::default()
    }
}

impl Connectors {
    pub fn add_readings(&self) {
        let definition = json!({
            "name": "readings", "url": "sql://db/plant?key=s3cret-key", "topics": ["t/#"],
            "settings": {"table": "readings"}, "secrets": {"password": {"value": "s3cret"}},
        });
        self.0.lock().unwrap().push(KnownConnector {
            id: 1,
            definition: serde_json::from_value(definition).unwrap(),
            created_at_ms: CONNECTED_AT_MS,
            node: Some(2),
            next: 8,
            lag: 3,
            lag_bytes: 300,
            stream_max_bytes: 1 << 30,
            sent: 6,
            dead_letters_total: 1,
            dead_letters: 1,
            ..KnownConnector::default()
        });
    }

    pub fn let_all_read(&self, stream: &str) {
        for connector in self.0.lock().unwrap().iter_mut() {
            connector.definition.stream = Some(stream.to_owned());
        }
    }

    fn make(&self, name: &str, change: ConnectorChange) -> Option<u64> {
        let mut all = self.0.lock().unwrap();
        match (change, all.iter().position(|it| it.definition.name == name)) {
            (ConnectorChange::Add(definition, _), _) => all.push(KnownConnector {
                id: 2,
                definition: *definition,
                created_at_ms: CONNECTED_AT_MS,
                ..KnownConnector::default()
            }),
            (ConnectorChange::Replace { new, .. }, at) => all[at?].definition = *new,
            (ConnectorChange::Pause, at) => all[at?].is_paused = true,
            (_, at) => return Some(all[at?].dead_letters),
        }
        Some(0)
    }
}

impl ConnectorsView for Connectors {
    fn all(&self) -> Vec<KnownConnector> {
        self.0.lock().unwrap().clone()
    }
    fn named(&self, name: &str) -> Option<KnownConnector> {
        self.all().into_iter().find(|it| it.definition.name == name)
    }
    fn lag_ms<'a>(&'a self, _: &'a str) -> BoxFuture<'a, u64> {
        Box::pin(ready(12_000))
    }
    fn targets(&self) -> Vec<&dyn Target> {
        vec![&Sql]
    }
    fn check(&self, definition: Definition) -> Result<Definition, ConnectorError> {
        Ok(definition)
    }
    fn dry_run<'a>(
        &'a self,
        _: &'a Definition,
        _: Message<'a>,
    ) -> BoxFuture<'a, Result<Option<Vec<Preview>>, Failure>> {
        Box::pin(ready(Ok(None)))
    }
    fn change<'a>(
        &'a self,
        name: &'a str,
        change: ConnectorChange,
    ) -> BoxFuture<'a, Result<u64, ConnectorError>> {
        let missing = ConnectorError::NoConnector(name.to_owned());
        Box::pin(ready(self.make(name, change).ok_or(missing)))
    }
    fn forecast<'a>(&'a self, _: &'a Definition) -> BoxFuture<'a, Result<u64, ConnectorError>> {
        Box::pin(ready(Ok(0)))
    }
    fn dead_letters<'a>(
        &'a self,
        _: &'a str,
        _: u64,
        _: ReadLimits,
    ) -> BoxFuture<'a, Result<DeadLetters, ConnectorError>> {
        let letter = KnownDeadLetter {
            number: 1,
            failed_at_ms: CONNECTED_AT_MS + 5_000,
            reason: "the value is not an integer".into(),
            source_id: String::new(),
            message: Streams::telemetry(1, 5).entry(4),
        };
        Box::pin(ready(Ok(DeadLetters {
            letters: vec![letter],
            next: 2,
            at_end: true,
        })))
    }
}

struct Sql;

impl Target for Sql {
    fn schemes(&self) -> &'static [&'static str] {
        &["sql"]
    }
    fn settings(&self, direction: Direction) -> Option<&'static [Setting]> {
        const SETTINGS: &[Setting] = &[
            Setting {
                name: "table",
                is_secret: false,
                help: "The table.",
            },
            Setting {
                name: "password",
                is_secret: true,
                help: "The password.",
            },
        ];
        (direction == Direction::Out).then_some(SETTINGS)
    }
    fn check(&self, _: &Definition) -> Result<(), String> {
        Ok(())
    }
    fn preview(&self, _: &Definition, message: &Message<'_>) -> Result<Vec<Preview>, String> {
        Ok(vec![preview_of(
            &json!({"topic": message.publication.topic, "bytes": message.publication.payload.len()}),
        )?])
    }
    fn probe<'a>(
        &'a self,
        _: &'a raftmq_connector_api::Setup,
    ) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        unreachable!("the API asks the view")
    }
    fn open_sink<'a>(
        &'a self,
        _: &'a raftmq_connector_api::Setup,
    ) -> BoxFuture<'a, Result<Opened, Failure>> {
        unreachable!("the API runs no connector")
    }
}

async fn with_readings() -> (World, Arc<View>) {
    let view = Arc::new(View::default());
    view.connectors.add_readings();
    (
        Setup {
            view: view.clone(),
            ..Setup::default()
        }
        .start()
        .await,
        view,
    )
}

async fn change(world: &World, method: Method, body: Value) -> Reply {
    let request = world
        .http
        .request(method, format!("{}/api/v1/connectors/readings", world.base));
    let reply = world.send(request.body(body.to_string())).await;
    assert!(!reply.body.contains("s3cret"), "{}", reply.body);
    reply
}

fn stored(view: &View) -> Value {
    json!(view.connectors.named("readings").unwrap().definition)
}

#[tokio::test]
async fn a_definition_that_is_read_and_written_back_keeps_its_secrets() {
    let (world, view) = with_readings().await;
    let mut expected = stored(&view);
    let mut read = change(&world, Method::GET, Value::Null).await.json()["definition"].take();
    (read["topics"], expected["topics"]) = (json!(["other"]), json!(["other"]));
    assert_eq!(change(&world, Method::PUT, read).await.status, 200);
    assert_eq!(stored(&view), expected);
}

#[tokio::test]
async fn a_secret_goes_to_another_server_only_if_it_is_given_again() {
    let (world, view) = with_readings().await;
    for method in [Method::PUT, Method::PATCH] {
        for secrets in [Value::Null, json!({"password": {"value": "(hidden)"}})] {
            let reply = change(
                &world,
                method.clone(),
                json!({"url": "sql://other/plant", "secrets": secrets}),
            )
            .await;
            assert_eq!((reply.status, &*reply.code()), (400, "invalid_connector"));
        }
    }
    let moved = json!({"url": "sql://other/plant", "secrets": {"password": "s3cret-2"}});
    assert_eq!(change(&world, Method::PATCH, moved).await.status, 200);
    assert_eq!(
        stored(&view)["secrets"],
        json!({"password": {"value": "s3cret-2"}})
    );
    let without = json!({"url": "sql://third/plant", "secrets": {"password": null}});
    assert_eq!(change(&world, Method::PATCH, without).await.status, 200);
    assert_eq!(
        (&stored(&view)["secrets"], &stored(&view)["settings"]),
        (&json!({}), &json!({"table": "readings"}))
    );
}

#[tokio::test]
async fn a_malformed_body_is_refused_without_quoting_its_secret() {
    let (world, _) = with_readings().await;
    for (body, named) in [
        (json!("sql://ada:s3cret@db"), "JSON object"),
        (json!({"secrets": "s3cret"}), "'secrets'"),
        (json!({"secrets": {"password": {"s3cret": 1}}}), "password"),
        (json!({"password": "s3cret"}), "unknown field"),
        (json!({"max_bytes": "many"}), "max_bytes"),
    ] {
        let reply = change(&world, Method::PATCH, body).await;
        assert!(
            reply.status == 400 && reply.body.contains(named),
            "{}",
            reply.body
        );
    }
}
