//! Shares the disk between the own streams of connectors and the backlogs of sessions. The leader does this.
//!
//! A connector without a size of its own keeps the default size of sent messages. Its unsent ones may exceed that by an
//! *extension*, which comes from the space of the backlogs. When backlogs lack space, sent messages go first.

use raftmq_proto::v1;
use raftmq_store::{
    queues::{Queues, Record, Records},
    streams::{Stream, StreamId, StreamRecord},
    table::Table,
};

/// The free space changes all the time. A capacity that differs by less than this part needs no record.
const CHANGE_PARTS: u64 = 64;

/// The own stream of a connector.
struct OwnStream {
    id: StreamId,
    may_grow: bool,
}

/// The own streams of all connectors.
#[derive(Default)]
pub(crate) struct ConnectorSpace {
    /// The version of the table's streams from which `all` is.
    version: u64,
    all: Vec<OwnStream>,
}

/// Only the definition tells the default size from an equal one that an operator has chosen.
fn may_grow(connector: &v1::Connector) -> bool {
    let definition = serde_json::from_str::<serde_json::Value>(&connector.definition);
    connector.refuses && definition.is_ok_and(|it| it["max_bytes"].is_null())
}

fn excess_bytes(stream: &Stream) -> u64 {
    stream.bytes().saturating_sub(stream.limits().max_bytes)
}

impl ConnectorSpace {
    pub fn follow(&mut self, table: &Table) {
        if self.version == table.streams_version() {
            return;
        }
        self.version = table.streams_version();
        self.all = Vec::from_iter(table.connectors().filter_map(|stored| {
            let connector = stored.connector.as_ref()?;
            (!connector.filters.is_empty()).then(|| OwnStream {
                id: StreamId(stored.stream_id),
                may_grow: may_grow(connector),
            })
        }));
    }

    fn streams<'a>(
        &'a self,
        queues: &'a Queues,
    ) -> impl Iterator<Item = (&'a OwnStream, &'a Stream)> {
        self.all
            .iter()
            .filter_map(|own| Some((own, queues.stream(own.id)?)))
    }

    /// The part of the backlogs' space that the connectors use.
    pub fn borrowed_bytes(&self, queues: &Queues) -> u64 {
        let growing = self.streams(queues).filter(|(own, _)| own.may_grow);
        growing.map(|(_, stream)| excess_bytes(stream)).sum()
    }

    /// The size of the messages that wait for their targets. No backlog gives way to these.
    pub fn unsent_bytes(&self, queues: &Queues) -> u64 {
        let unsent = |stream: &Stream| stream.bytes_from(stream.lowest_position().unwrap_or(0));
        self.streams(queues).map(|(_, stream)| unsent(stream)).sum()
    }

    /// Lets the connectors together borrow `bytes`. Each is offered all that is left, until the others have taken it.
    pub fn extend(&self, queues: &Queues, bytes: u64, records: &mut Records) {
        let left_bytes = bytes.saturating_sub(self.borrowed_bytes(queues));
        for (own, stream) in self.streams(queues) {
            let present = stream.capacity_bytes() - stream.limits().max_bytes;
            let wanted = if own.may_grow {
                (excess_bytes(stream) + left_bytes).min(bytes)
            } else {
                0
            };
            let has_moved = wanted.abs_diff(present) > stream.capacity_bytes() / CHANGE_PARTS;
            if has_moved || (wanted == 0 && present > 0) {
                records.push(&Record::Stream(StreamRecord::Extended {
                    stream: own.id,
                    bytes: wanted,
                }));
            }
        }
    }

    /// Drops the segments whose messages are all sent.
    pub fn drop_sent(&self, queues: &Queues, records: &mut Records) {
        for (own, stream) in self.streams(queues) {
            let before = stream.lowest_position().unwrap_or(0);
            if stream
                .segments()
                .front()
                .is_some_and(|it| it.end() <= before)
            {
                records.push(&Record::Stream(StreamRecord::Trimmed {
                    stream: own.id,
                    before,
                }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::router::testing::Cluster;
    use raftmq_store::streams::{self, ReaderKey, When};

    const MAX_BYTES: u64 = 64 << 10;
    const MESSAGE_BYTES: u64 = 3_000;

    struct Rig {
        cluster: Cluster,
        space: ConnectorSpace,
    }

    impl Rig {
        fn new() -> Rig {
            Rig {
                cluster: Cluster::up().formed(),
                space: ConnectorSpace::default(),
            }
        }

        fn set(&mut self, name: &str, definition: &str) -> StreamId {
            let connector = Some(v1::Connector {
                name: name.into(),
                definition: definition.into(),
                filters: vec!["t".into()],
                max_bytes: MAX_BYTES,
                refuses: true,
                dead_letter_bytes: MAX_BYTES,
                ..Default::default()
            });
            let version = self
                .cluster
                .table
                .connector(name)
                .map_or(0, |it| it.version);
            let set = v1::SetConnector { connector, version };
            self.cluster.run(1, v1::op::Kind::SetConnector(set));
            let Cluster { queues, table, .. } = &self.cluster;
            let mut records = Records::default();
            super::super::push_definitions(queues, table, &mut records);
            self.space.follow(table);
            self.cluster.apply(&records);
            StreamId(self.cluster.table.connector(name).unwrap().stream_id)
        }

        fn stream(&self, id: StreamId) -> &Stream {
            self.cluster.queues.stream(id).unwrap()
        }

        /// Publishes until the stream refuses. Returns its size in KiB.
        fn fill(&mut self, id: StreamId, offered_bytes: u64) -> u64 {
            loop {
                let mut records = Records::default();
                (self.space).extend(&self.cluster.queues, offered_bytes, &mut records);
                self.cluster.apply(&records);
                if self.stream(id).refuses(MESSAGE_BYTES) {
                    return self.stream(id).bytes() >> 10;
                }
                self.cluster.capture(id, 0);
            }
        }

        fn send_upto(&mut self, stream: StreamId, next: u64) {
            self.cluster.record(Record::Stream(StreamRecord::ReaderSet {
                stream,
                reader: ReaderKey::Group {
                    name: &streams::name_for_connector("c"),
                    filter: "",
                },
                next,
                start: "",
                when: When::Always,
            }));
        }
    }

    #[test]
    fn connectors_without_a_size_share_the_offered_space() {
        let mut rig = Rig::new();
        let first = rig.set("first", "{}");
        let second = rig.set("second", r#"{"max_bytes":null}"#);
        let fixed = rig.set("fixed", r#"{"max_bytes":65536}"#);
        assert!((160..=164).contains(&rig.fill(first, 100 << 10)));
        assert!((60..=68).contains(&rig.fill(second, 100 << 10)));
        assert!((60..=64).contains(&rig.fill(fixed, 300 << 10)));
        assert!((258..=268).contains(&rig.fill(second, 300 << 10)));
        assert_eq!(rig.stream(first).first(), 1, "nothing unsent is dropped");
    }

    #[test]
    fn an_extension_survives_a_snapshot_and_ends_with_a_chosen_size() {
        let mut rig = Rig::new();
        let id = rig.set("c", "{}");
        let full_kib = rig.fill(id, 100 << 10);
        let mut snapshot = Vec::new();
        rig.cluster.queues.write_to(&mut snapshot).unwrap();
        rig.cluster.queues = Queues::read_from(&mut &snapshot[..]).unwrap();
        assert_eq!(rig.stream(id).capacity_bytes(), MAX_BYTES + (100 << 10));
        rig.set("c", r#"{"max_bytes":65536}"#);
        assert_eq!(rig.fill(id, 500 << 10), full_kib);
        assert_eq!(rig.stream(id).capacity_bytes(), MAX_BYTES);
    }

    #[test]
    fn sent_messages_keep_the_usual_size_and_give_way_to_backlogs() {
        let mut rig = Rig::new();
        let id = rig.set("c", "{}");
        rig.fill(id, 100 << 10);
        let next = rig.stream(id).next();
        rig.send_upto(id, next - 2);
        rig.cluster.capture(id, 0);
        assert!((60 << 10..=MAX_BYTES).contains(&rig.stream(id).bytes()));
        let mut records = Records::default();
        rig.space.drop_sent(&rig.cluster.queues, &mut records);
        rig.cluster.apply(&records);
        assert_eq!(rig.stream(id).first(), next - 2);
        let unsent_bytes = rig.space.unsent_bytes(&rig.cluster.queues);
        assert_eq!(unsent_bytes, rig.stream(id).bytes());
    }
}
