//! The settings of one entry without those of its connection. Each [`Entry`] is made from a recipe and a [`Remote`].
//!
//! A recipe has no secrets. A node stores it, so that it can send the backlog of an entry that its file has lost.

use super::{
    checks::qos,
    entries::Flow,
    entry::Entry,
    from_stream::{StreamOptions, Supply},
    mirror::fingerprint,
    remote::Remote,
    settings::Direction,
    two_way::TwoWayTable,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Its fields are part of the format of [`handover`](super::handover)'s file.
#[derive(Clone, Hash, PartialEq, Deserialize, Serialize)]
pub(super) struct Recipe {
    pub bridge: String,
    /// A hash of the bridge's connection settings without the password. It finds the bridge again under another name.
    pub connection: u64,
    pub topics: Topics,
    pub expiry_seconds: Option<u32>,
    pub queue_messages_max: Option<u32>,
    pub stream: Option<String>,
    pub retry_dead_letters: Option<bool>,
    pub keep_ids_from: Vec<String>,
    /// Whether any bridge of the file has a stream.
    pub is_beside_stream: bool,
    /// With a stream: when an entry with other filters took its place, in Unix milliseconds. The messages up to then are
    /// still sent. 0: the operator has given them up.
    #[serde(default)]
    pub replaced_at_ms: Option<u64>,
}

/// The topics of an entry at both brokers.
#[derive(Clone, Hash, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Topics {
    OneWay(Direction, Flow),
    TwoWay(TwoWayTable),
}

impl Recipe {
    /// See [`Entry::id`].
    pub fn id(&self) -> String {
        match &self.stream {
            Some(stream) => super::from_stream::id_of(&self.bridge, stream),
            None => self.id_without_stream(),
        }
    }

    pub fn id_without_stream(&self) -> String {
        let bridge = &self.bridge;
        match &self.topics {
            Topics::OneWay(direction, flow) => {
                let hash = crc32fast::hash(flow.filter.as_bytes());
                format!("{}:{bridge}:{hash:08x}", direction.word())
            }
            Topics::TwoWay(_) => format!("two-way:{bridge}"),
        }
    }

    /// Makes the entry. `line` is its line in the file.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn entry(&self, remote: &Arc<Remote>, line: usize) -> Result<Entry, String> {
        let mut entry = self.entry_without_stream(remote, line)?;
        let Some(stream) = &self.stream else {
            if self.is_beside_stream {
                entry.supply = Supply::QueueBesideStream;
            }
            return Ok(entry);
        };
        let options = StreamOptions {
            retry_policy: self.retry_dead_letters.into(),
            trusted_users: self.keep_ids_from.clone(),
        };
        entry.sending_from(stream, self.entry_without_stream(remote, line)?, options)
    }

    fn entry_without_stream(&self, remote: &Arc<Remote>, line: usize) -> Result<Entry, String> {
        let recipe = Arc::new(self.clone());
        let (direction, flow) = match &self.topics {
            Topics::OneWay(direction, flow) => (*direction, flow),
            Topics::TwoWay(table) => return table.entry(&recipe, line, remote),
        };
        Ok(Entry {
            id: self.id_without_stream(),
            bridge: self.bridge.clone(),
            direction,
            line,
            filter: flow.filter.clone(),
            source_qos: qos("qos", flow.source_qos)?,
            topic: flow.topic.clone(),
            skip_levels: flow.skip_levels,
            prefixed: None,
            two_way: None,
            qos: flow.qos.map(|number| qos("qos", number)).transpose()?,
            retain: flow.retain,
            expiry_seconds: self.expiry_seconds,
            queue_messages_max: self.queue_messages_max,
            supply: Supply::Queue,
            remote: remote.clone(),
            fingerprint: self.fingerprint(remote),
            is_leaving: false,
            recipe,
        })
    }

    /// See [`Entry::fingerprint`].
    pub fn fingerprint(&self, remote: &Remote) -> u64 {
        fingerprint((self, remote.fingerprint))
    }
}

impl Entry {
    /// The same entry in the form that only forwards its backlog. It leaves the state topics to its successor.
    ///
    /// # Errors
    /// As [`Recipe::entry`].
    pub fn leaving(&self) -> Result<Entry, String> {
        let mut entry = self.recipe.entry(&self.remote, self.line)?;
        entry.is_leaving = true;
        if let Some(two_way) = &mut entry.two_way {
            two_way.local_state = None;
            two_way.remote_state = None;
            let back = Arc::get_mut(&mut two_way.back).expect("a new entry is not shared");
            back.is_leaving = true;
        }
        Ok(entry)
    }
}
