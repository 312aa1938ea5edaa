//! Turns presence on while clients are connected, and reads its stream at the end of the run.

use super::{PATIENCE_MS, await_equal_files};
use crate::{
    cluster::Cluster,
    history::{KEEP_ALIVE_SECONDS, PresenceEvent, PresenceHistory},
    machine::now_ms,
    run::{RECOVERY_MS, Run, Stuck},
};
use raftmq_engine::streams::{StreamError, StreamMessage};
use raftmq_mqtt::consent::Consent;
use raftmq_proto::v1;
use raftmq_store::streams::{Entry, StreamId};
use rand::RngExt;
use std::sync::{Arc, OnceLock};

const NAME: &str = "presence";
/// The events of a run fit into one segment, and even a full disk keeps the newest segment.
const MAX_BYTES: u64 = 64 << 20;

pub struct PresenceOperator {
    /// The stream, and the time at which the command has returned.
    added: Arc<OnceLock<(StreamId, u64)>>,
    act_at_ms: u64,
}

impl PresenceOperator {
    pub fn new(cluster: &mut Cluster) -> PresenceOperator {
        PresenceOperator {
            added: Arc::default(),
            act_at_ms: now_ms() + cluster.dice.random_range(0..4000),
        }
    }

    pub fn step(&mut self, cluster: &mut Cluster) {
        if self.added.get().is_some() || now_ms() < self.act_at_ms {
            return;
        }
        let Some(process) = cluster.any_ready() else {
            return;
        };
        self.act_at_ms = now_ms() + PATIENCE_MS;
        let added = self.added.clone();
        process.begin(|engine| async move {
            let definition = v1::Stream {
                name: NAME.into(),
                filters: vec!["$SYS/presence/#".into()],
                max_bytes: MAX_BYTES,
                ..v1::Stream::default()
            };
            let answer = match engine.streams().add(definition).await {
                Err(StreamError::Exists(_)) => {
                    engine
                        .streams()
                        .change(NAME, Consent::Withheld, |_| {})
                        .await
                }
                answer => answer,
            };
            added.set((answer.ok()?, now_ms())).ok()
        });
    }
}

/// Call this when the clients are at rest.
pub fn read_presence(run: &mut Run) -> Result<(), Stuck> {
    let Some(added) = run
        .presence_operator
        .as_ref()
        .map(|operator| operator.added.clone())
    else {
        return Ok(());
    };
    run.until("the last presence events", RECOVERY_MS, |run| {
        let is_carried = run.cluster.process(1).and_then(|process| {
            process.ask(|engine| engine.store.table().read().outbox_after(0).next().is_none())
        });
        added.get().is_some() && is_carried == Some(true)
    })?;
    await_equal_files(run)?;
    let (stream, added_at_ms) = *added.get().expect("awaited");
    let files = run
        .cluster
        .process(1)
        .expect("a node with files")
        .machine
        .disk
        .lock()
        .stream_files();
    let prefix = format!("{:016x}-", stream.0);
    let mut events = Vec::new();
    for (_, content) in files.iter().filter(|(name, _)| name.starts_with(&prefix)) {
        let mut rest = &content[..];
        while let Ok(Some((entry, size))) = Entry::parse(stream, rest) {
            events.push(event_of(entry).expect("a presence event"));
            rest = &rest[size..];
        }
    }
    tracing::info!("the stream has {} presence events", events.len());
    run.cluster.history.presence = Some(PresenceHistory {
        added_at_ms,
        events,
    });
    Ok(())
}

fn event_of(entry: Entry<'_>) -> Option<PresenceEvent> {
    let publication = StreamMessage::try_from(entry).ok()?.publication;
    let json = str::from_utf8(publication.payload).ok()?;
    let field = |name: &str| {
        json.split_once(&format!("\"{name}\":"))?
            .1
            .split(',')
            .next()
    };
    let keep_alive_seconds: u16 = field("keep_alive_seconds")?.parse().ok()?;
    Some(PresenceEvent {
        client_id: field("client_id")?.trim_matches('"').to_owned(),
        connection: keep_alive_seconds.checked_sub(KEEP_ALIVE_SECONDS)?.into(),
        is_online: field("online")?.parse().ok()?,
    })
}
