//! Keeps the events that the web hook of a stopping node could not send in time.
//!
//! Another node adopts them. If none can, they wait in a file for the next start of this node.

use crate::node::engine::Engine;
use futures::future::join_all;
use prost::Message as _;
use raftmq_config::Config;
use raftmq_proto::v1::UnsentEvents;
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, timeout, timeout_at};

/// Begins the file. Each piece follows behind its length.
const HEAD: &[u8] = b"raftmq unsent events 1\n";
/// Each wait may take 1 / `WAIT_SHARE` of the stop timeout. The earlier steps of a stop leave a third of it.
const WAIT_SHARE: u32 = 10;

/// The file for the events, and the time limit of each step.
pub(super) struct Unsent {
    path: PathBuf,
    wait: Duration,
    /// The events that this start could not queue. They stay in the file.
    refused: Vec<UnsentEvents>,
}

impl Unsent {
    pub fn new(config: &Config) -> Unsent {
        Unsent {
            path: config.node.data_dir.join("unsent-events"),
            wait: config.node.stop_timeout / WAIT_SHARE,
            refused: Vec::new(),
        }
    }

    async fn take(&self, engine: &Engine) -> Vec<UnsentEvents> {
        let Some(queue) = engine.extensions.current().event_queue.clone() else {
            return Vec::new();
        };
        let deadline = Instant::now() + self.wait;
        let asked = engine
            .mailboxes
            .iter()
            .map(|mailbox| mailbox.ask(|shard| shard.reporter().hand_over_notices()));
        let _ = timeout_at(deadline, join_all(asked)).await;
        queue.take_unsent(deadline).await
    }

    /// Offers the events to each node that was up when this one left. Returns those that none has adopted.
    pub async fn hand_over(&self, engine: &Engine) -> Vec<UnsentEvents> {
        let mut kept = self.take(engine).await;
        let store = &engine.store;
        let is_up =
            |node: &u64| *node != engine.node_id && store.table().read().is_node_up((*node).into());
        let others: Vec<_> = store.members().into_keys().filter(is_up).collect();
        for node in &others {
            let before = count(&kept);
            let offering = async {
                let mut next = 0;
                while let Some(piece) = kept.get(next) {
                    match engine.links.hand_over(store, *node, piece).await {
                        true => drop(kept.remove(next)),
                        false => next += 1,
                    }
                }
            };
            // A node that hangs must leave time for the next one.
            let _ = timeout(self.wait / others.len() as u32, offering).await;
            let events = before - count(&kept);
            if events > 0 {
                tracing::info!(
                    events,
                    "rmqtt-web-hook: node {node} sends the remaining events"
                );
            }
        }
        kept
    }

    /// Writes the events to the file.
    pub fn save(&self, mut kept: Vec<UnsentEvents>) {
        let events = count(&kept);
        if events == 0 {
            return;
        }
        kept.splice(..0, self.refused.iter().cloned());
        match write(&self.path, &kept) {
            Ok(()) => tracing::info!(
                events,
                "rmqtt-web-hook: events that were not sent within node.stop_timeout follow at the next start"
            ),
            Err(error) => {
                tracing::warn!(events, %error, "rmqtt-web-hook: events are lost, because they were not sent within node.stop_timeout and cannot be saved")
            }
        }
    }

    /// Queues the events of the file, and removes them from it. Call this before clients connect, to keep the order.
    pub fn load(&mut self, engine: &Engine) {
        match self.try_load(engine) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = ?self.path, %error, "rmqtt-web-hook: the events of the last stop cannot be read");
            }
            _ => {}
        }
    }

    fn try_load(&mut self, engine: &Engine) -> io::Result<()> {
        let content = fs::read(&self.path)?;
        let mut rest = content
            .strip_prefix(HEAD)
            .ok_or(io::ErrorKind::InvalidData)?;
        let mut damage = Ok(());
        while !rest.is_empty() && damage.is_ok() {
            let piece = UnsentEvents::decode_length_delimited(&mut rest);
            damage = piece.map(|piece| self.queue(engine, piece));
        }
        if self.refused.is_empty() {
            fs::remove_file(&self.path)?;
        } else {
            write(&self.path, &self.refused)?;
        }
        damage.map_err(io::Error::other)
    }

    fn queue(&mut self, engine: &Engine, piece: UnsentEvents) {
        if let Err(why) = engine.extensions.current().adopt_events(&piece) {
            tracing::warn!(
                events = piece.events.len(),
                path = ?self.path,
                "rmqtt-web-hook: events of an earlier stop wait for the next start, because {why}. To discard them, delete the file while the node is stopped"
            );
            self.refused.push(piece);
        }
    }
}

fn count(pieces: &[UnsentEvents]) -> usize {
    pieces.iter().map(|piece| piece.events.len()).sum()
}

/// Writes in place, because the whole pieces of an incomplete file are still of use.
fn write(path: &Path, pieces: &[UnsentEvents]) -> io::Result<()> {
    let mut file = fs::File::create(path)?;
    file.write_all(HEAD)?;
    for piece in pieces {
        file.write_all(&piece.encode_length_delimited_to_vec())?;
    }
    raftmq_platform::disk::sync_all(&file)
}
