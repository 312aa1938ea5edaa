//! Separates a connector from its twin in a copy of the cluster.
//!
//! A cluster that is restored from copies of its data directories, or made from one image with others, uses the same
//! epochs and sequence numbers for other runners and messages. The twin's position in a database would lock the connector
//! out, or skip its messages. So the connector forks: it takes a new id in the target, and continues at its own position.

use crate::{
    Connectors,
    operations::overtaken,
    run::{Run, Setback},
    status::State,
};
use raftmq_connector_api::Position;
use raftmq_store::{
    ReadLimits, StoredEntry,
    streams::{Stream, StreamId},
};

/// The fingerprint of a position that no batch of messages has written. Releases before 0.4.0 write 0.
pub(crate) const NO_FINGERPRINT: u32 = 1;

const ONE_MESSAGE: ReadLimits = ReadLimits {
    messages: 1,
    bytes: 1,
};

impl Run {
    /// The [`Position::fingerprint`] behind this entry of the connector's stream.
    pub fn fingerprint_of(&self, entry: &StoredEntry) -> u32 {
        let salts = self.engine.salts(self.connector.stream.unwrap_or_default());
        // The low bits differ also between two messages that have only another time.
        salts.of(entry.sequence, entry.written_ms).number() as u32 & (u32::MAX >> 1)
    }

    /// Whether the target's position follows a message, a dead letter or a rewind that this cluster never had. `own_next`
    /// is the cluster's position.
    pub async fn is_foreign(&self, stored: Position, own_next: u64) -> Result<bool, Setback> {
        let log = self.engine.store.queues();
        let end_of = |id: StreamId| log.read().stream(id).map_or(1, Stream::next);
        let stream = self.connector.stream.unwrap_or_default();
        let letters = self.connector.dead_letters.unwrap_or_default();
        let is_beyond_end =
            || stored.next > end_of(stream) || stored.next_dead_letter > end_of(letters);
        if is_beyond_end() {
            // The previous runner may have read further than this node has applied.
            log.caught_up().await;
        }
        if is_beyond_end() || stored.generation > self.connector.generation {
            return Ok(true);
        }
        if stored.fingerprint == NO_FINGERPRINT || stored.next <= 1 {
            return Ok(false);
        }
        let last = stored.next - 1;
        let would_skip = stored.generation == self.connector.generation && stored.next > own_next;
        let entries = match log.streams().read(stream, last, ONE_MESSAGE).await {
            Ok(batch) => batch.entries,
            Err(error) if would_skip => return Err(self.unreadable(stream, last, error)),
            Err(_) => return Ok(false),
        };
        let entry = entries.first().filter(|entry| entry.sequence == last);
        let differs = entry.is_some_and(|entry| self.fingerprint_of(entry) != stored.fingerprint);
        // The salt of a message goes when the stream drops it.
        let oldest = log.read().stream(stream).map_or(u64::MAX, Stream::first);
        Ok(differs && oldest <= last)
    }

    /// Gives the connector a new id in its target. That is a new version of the connector, so this run ends.
    pub async fn fork(&self) -> Setback {
        let own = &self.connector;
        let connectors = Connectors::new(self.engine.clone(), Vec::new());
        let forking = connectors.edit(&own.definition.name, "forked", |stored, connector| {
            if (stored.id, stored.version, stored.epoch) != (own.id, own.version, own.epoch) {
                return Err(overtaken());
            }
            let salts = self.engine.salts(own.stream.unwrap_or_default());
            connector.fork = rand::random::<u64>().max(1);
            connector.forked_at = salts.renewed_at().unwrap_or(0);
            Ok(())
        });
        match forking.await {
            Ok(()) => Setback::Stop,
            Err(error) => Setback::Failed(State::Retrying, error.to_string()),
        }
    }
}
