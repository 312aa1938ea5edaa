//! A real table and real queues for unit tests, changed by commands and records.

use super::destinations::Resolver;
use raftmq_proto::v1::{self, op::Kind};
use raftmq_proto::versions::Spoken;
use raftmq_store::queues::{Source, Target};
use raftmq_store::streams::StreamId;
use raftmq_store::{
    queues::{Claim, DropPolicy, Growth, Owner, QueueLimits, Queues, Record, Records},
    table::{NodeId, Table},
};

pub(crate) const RESOLVER: Resolver = Resolver {
    node: NodeId(1),
    shards: 1,
};

/// The replicated state of the nodes 1 and 2.
#[derive(Default)]
pub(crate) struct Cluster {
    pub table: Table,
    pub queues: Queues,
    seq: [u64; 3],
}

/// A message with RETAIN on the topic `t`, from the client `publisher`.
pub(crate) fn message(qos: u32) -> v1::Message {
    v1::Message {
        topic: "t".into(),
        payload: b"x".to_vec().into(),
        qos,
        retain: true,
        client_id: "publisher".into(),
        ..Default::default()
    }
}

/// `filter` may begin with a share name and a slash.
pub(crate) fn subscription(filter: &str, options: u8, id: u32) -> v1::Subscription {
    let (share, filter) = filter.split_once('/').unwrap_or(("", filter));
    v1::Subscription {
        filter: filter.into(),
        share: share.into(),
        options: options.into(),
        id,
        ..Default::default()
    }
}

impl Cluster {
    /// Both nodes are up, and the group of the queues is not formed yet.
    pub fn up() -> Cluster {
        let mut cluster = Cluster::default();
        for node_id in [1, 2] {
            let up = v1::NodeUp {
                node_id,
                incarnation: 1,
                ..Default::default()
            };
            cluster.run(node_id, Kind::NodeUp(up));
        }
        let version = Spoken::OWN.newest;
        cluster.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        cluster
    }

    pub fn formed(mut self) -> Cluster {
        self.run(1, Kind::FormQueues(v1::FormQueues::default()));
        self
    }

    pub fn run(&mut self, node_id: u64, kind: Kind) {
        self.seq[node_id as usize] += 1;
        let batches = vec![v1::Batch {
            node_id,
            incarnation: 1,
            first_seq: self.seq[node_id as usize],
            ops: vec![v1::Op { kind: Some(kind) }],
        }];
        let index = self.table.applied_index() + 1;
        self.table.apply(index, &v1::Entry { batches });
    }

    pub fn lose_node_2(&mut self) {
        let down = v1::NodeDown {
            node_id: 2,
            incarnation: 1,
            ..Default::default()
        };
        self.run(1, Kind::NodeDown(down));
    }

    /// Begins a new session, with a queue if it is persistent.
    pub fn connect(&mut self, node_id: u64, client_id: &str, expiry_seconds: u32) -> Claim {
        let op = v1::ClaimSession {
            client_id: client_id.into(),
            node_id,
            clean_start: true,
            expiry_seconds,
            ..Default::default()
        };
        self.run(node_id, Kind::ClaimSession(op));
        let session = self.table.session(client_id).expect("a session");
        let claim = Claim {
            session: session.id,
            epoch: session.epoch.0,
        };
        if expiry_seconds > 0 {
            let limits = QueueLimits {
                waiting_max: 100,
                window: 10,
                policy: DropPolicy::Newest,
                growth: Growth::Unstated,
            };
            self.record(Record::Claimed(Owner {
                claim,
                client_id,
                node: node_id,
                limits,
            }));
        }
        claim
    }

    pub fn subscribe(&mut self, client_id: &str, filter: &str, options: u8, id: u32) {
        let session = self.table.session(client_id).expect("a session");
        let (node_id, epoch) = (session.node.0, session.epoch.0);
        let op = v1::Subscribe {
            client_id: client_id.into(),
            epoch,
            subscriptions: vec![subscription(filter, options, id)],
            ..Default::default()
        };
        self.run(node_id, Kind::Subscribe(op));
    }

    /// Adds a stream of the topic `t` to the table only. Its segments have at most 4 KiB, and span at most a second.
    pub fn add_stream(&mut self, name: &str, change: impl FnOnce(&mut v1::Stream)) -> StreamId {
        let mut stream = v1::Stream {
            name: name.into(),
            filters: vec!["t".into()],
            max_bytes: 64 << 10,
            max_age_seconds: 16,
            ..Default::default()
        };
        change(&mut stream);
        let (stream, is_new) = (Some(stream), true);
        self.run(
            1,
            Kind::SetStream(v1::SetStream {
                stream,
                is_new,
                replaces: None,
            }),
        );
        self.table.stream(name).expect("a stream").0
    }

    /// Appends a message that fills most of a segment.
    pub fn capture(&mut self, stream: StreamId, at_ms: u64) {
        let mut targets = Vec::new();
        Target::stream(stream, "").append_to(&mut targets);
        self.record(Record::Published {
            source: Source::Unchecked,
            at_ms,
            frame: &[0; 3_000],
            targets: &targets,
        });
    }

    pub fn record(&mut self, record: Record<'_>) {
        let mut records = Records::default();
        records.push(&record);
        self.apply(&records);
    }

    pub fn apply(&mut self, records: &Records) {
        let applied = self.queues.apply(records.as_bytes(), &mut ());
        assert!(applied.expect("records").stale.is_empty());
    }
}
