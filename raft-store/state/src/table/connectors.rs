//! The connectors: their definitions, their streams and their claims. Their progress is in the group of the queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use raftmq_proto::v1;

use super::{Frozen, Table, bytes};
use crate::queues::Queues;
use crate::streams::{self, Stream, StreamId};

/// The most connectors of a cluster. Their streams do not count against the limit on streams.
pub const CONNECTORS_MAX: usize = 64;
/// The largest connector, with its mapping and its secrets. All connectors then have at most 8 MiB.
pub const CONNECTOR_BYTES_MAX: usize = 128 << 10;

#[derive(Clone, Default)]
pub(super) struct Connectors {
    /// The epoch of the last change or claim; 0: there never was a connector.
    pub version: u64,
    /// By name.
    pub all: BTreeMap<String, v1::TableConnector>,
    pub bytes: u64,
}

pub(super) fn bytes_of(connector: &v1::Connector) -> u64 {
    bytes::of_item(connector.encoded_len())
}

/// The stream for the messages of a connector that has topic filters.
pub(super) fn own_stream(connector: &v1::Connector) -> Option<v1::Stream> {
    (!connector.filters.is_empty()).then(|| v1::Stream {
        name: streams::name_for_connector(&connector.name),
        filters: match connector.is_importing {
            true => Vec::new(),
            false => connector.filters.clone(),
        },
        max_bytes: connector.max_bytes,
        max_age_seconds: 0,
        refuses: connector.refuses,
        created_at_ms: connector.created_at_ms,
    })
}

/// It refuses, so neither its limit nor a full disk drops a letter that waits.
pub(super) fn dead_letter_stream(connector: &v1::Connector) -> v1::Stream {
    v1::Stream {
        name: streams::name_for_dead_letters(&connector.name),
        filters: Vec::new(),
        max_bytes: connector.dead_letter_bytes,
        max_age_seconds: 0,
        refuses: true,
        created_at_ms: connector.created_at_ms,
    }
}

/// Checks the parts of a connector that the table reads. The error is a text for the operator.
pub fn check_connector(connector: &v1::Connector) -> Result<(), String> {
    let about_connector = |why: String| why.replacen("a stream", "a connector", 1);
    streams::check_name(&connector.name).map_err(about_connector)?;
    let bytes = connector.encoded_len();
    if bytes > CONNECTOR_BYTES_MAX {
        return Err(format!(
            "a connector has at most {CONNECTOR_BYTES_MAX} bytes, not {bytes}"
        ));
    }
    if connector.dead_letter_bytes < streams::MAX_BYTES_MIN {
        return Err("the limit for dead letters is at least 64 KiB".to_owned());
    }
    if connector.filters.is_empty() {
        return Ok(());
    }
    if !connector.named_stream.is_empty() {
        return Err("a connector reads one stream".to_owned());
    }
    let stream = v1::Stream {
        name: connector.name.clone(),
        filters: connector.filters.clone(),
        max_bytes: connector.max_bytes,
        ..Default::default()
    };
    streams::check(&stream).map_err(about_connector)
}

impl Connectors {
    /// Adds a connector, or replaces the one of its name.
    pub fn put(&mut self, stored: v1::TableConnector) {
        let Some(connector) = &stored.connector else {
            return;
        };
        self.remove(&connector.name);
        self.bytes += bytes_of(connector);
        self.all.insert(connector.name.clone(), stored);
    }

    pub fn remove(&mut self, name: &str) {
        let removed = self.all.remove(name).and_then(|stored| stored.connector);
        self.bytes -= removed.as_ref().map_or(0, bytes_of);
    }

    pub fn restore(&mut self, stored: v1::TableConnector) -> Result<(), String> {
        check_connector(stored.connector.as_ref().ok_or("it has no definition")?)?;
        self.put(stored);
        Ok(())
    }
}

impl Table {
    /// All connectors, by ascending name.
    pub fn connectors(&self) -> impl ExactSizeIterator<Item = &v1::TableConnector> {
        self.connectors.all.values()
    }

    /// The connector of this name.
    pub fn connector(&self, name: &str) -> Option<&v1::TableConnector> {
        self.connectors.all.get(name)
    }

    /// The connector with this id.
    pub fn connector_by_id(&self, id: u64) -> Option<&v1::TableConnector> {
        self.connectors().find(|stored| stored.id == id)
    }

    /// The names of the connectors that read a stream.
    pub fn connectors_reading(&self, stream: StreamId) -> impl Iterator<Item = &str> {
        let all = self.connectors.all.iter();
        all.filter(move |(_, stored)| stored.stream_id == stream.0)
            .map(|(name, _)| name.as_str())
    }

    /// The epoch of the last change or claim of a connector; 0: there never was one.
    pub fn connectors_version(&self) -> u64 {
        self.connectors.version
    }

    /// Ends all claims after [`Table::recover`], and fits the connectors to queues that are ahead or behind.
    pub fn recover_connectors(&mut self, queues: &Queues) {
        for mut stored in Vec::from_iter(self.connectors().cloned()) {
            (stored.node_id, stored.incarnation) = (0, 0);
            let Some(connector) = &mut stored.connector else {
                continue;
            };
            let progress = queues.connector(stored.id).map(|state| state.progress);
            if let Some(later) = progress.filter(|it| it.generation > connector.generation) {
                (connector.generation, connector.start) = (later.generation, later.next);
            }
            // The numbers of lost letters will be used again.
            let letters = queues.stream(StreamId(stored.dead_letters_id));
            let end = letters.map_or(1, Stream::next);
            connector.resend_before = connector.resend_before.min(end);
            connector.discard_before = connector.discard_before.min(end);
            connector.discarded_letters.retain(|number| *number < end);
            Arc::make_mut(&mut self.connectors).put(stored);
        }
    }
}

impl Frozen {
    /// All connectors, by ascending name.
    pub fn connectors(&self) -> impl ExactSizeIterator<Item = &v1::TableConnector> {
        self.connectors.all.values()
    }
}
