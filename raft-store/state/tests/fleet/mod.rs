//! Devices with persistent sessions in the table and the queues, named as the load generator names them.

use raftmq_proto::v1::{self, op::Kind};
use raftmq_state::queues::{
    Claim, DropPolicy, Growth, Owner, QueueLimits, Queues, Record, Records,
};
use raftmq_state::table::{Outcome, Table};

const NODES: u64 = 3;
const NOW_MS: u64 = 1_700_000_000_000;

/// The replicated state of one node.
#[derive(Default)]
pub struct Fleet {
    pub table: Table,
    pub queues: Queues,
}

impl Fleet {
    pub fn of_three_nodes() -> Fleet {
        let mut fleet = Fleet::default();
        for node_id in 1..=NODES {
            let up = v1::NodeUp {
                node_id,
                incarnation: 1,
                ..Default::default()
            };
            fleet.run(node_id, Kind::NodeUp(up));
        }
        fleet.run(1, Kind::FormQueues(v1::FormQueues::default()));
        fleet
    }

    pub fn run(&mut self, node_id: u64, kind: Kind) -> Outcome {
        let index = self.table.applied_index() + 1;
        let batches = vec![v1::Batch {
            node_id,
            incarnation: 1,
            first_seq: index,
            ops: vec![v1::Op { kind: Some(kind) }],
        }];
        let mut applied = self.table.apply(index, &v1::Entry { batches });
        let outcome = applied.outcomes.remove(0).remove(0);
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        outcome
    }

    pub fn record(&mut self, record: &Record<'_>) {
        let mut records = Records::default();
        records.push(record);
        let applied = self.queues.apply(records.as_bytes(), &mut ());
        assert!(applied.expect("records").stale.is_empty());
    }

    /// The device connects, subscribes to a filter of its own and to a common one, and leaves. Each visit is on
    /// another node than the previous one of the device.
    pub fn visit(&mut self, device: u64) -> Claim {
        let client_id = format!("device-{device}");
        let previous = self.table.session(&client_id).map(|session| session.node.0);
        let node_id = 1 + previous.unwrap_or(device) % NODES;
        let now_ms = NOW_MS + self.table.applied_index();
        let claim = v1::ClaimSession {
            client_id: client_id.clone(),
            node_id,
            expiry_seconds: 86_400,
            attributes: Some(v1::ClientAttributes {
                protocol_version: 5,
                peer_address: format!("10.0.0.1:{}", 20_000 + device % 40_000),
                local_address: "10.0.0.2:1883".into(),
                listener: "tcp".into(),
                connected_at_ms: now_ms,
                ..Default::default()
            }),
            now_ms,
            ..Default::default()
        };
        let Outcome::Claimed { epoch, session, .. } = self.run(node_id, Kind::ClaimSession(claim))
        else {
            panic!("the claim of {client_id} has failed");
        };
        let epoch = epoch.0;
        let claim = Claim { session, epoch };
        self.record(&Record::Claimed(Owner {
            claim,
            client_id: &client_id,
            node: node_id,
            limits: QueueLimits {
                waiting_max: 1_000,
                window: 16,
                policy: DropPolicy::Newest,
                growth: Growth::Auto,
            },
        }));
        let filters = [format!("fleet/{device}/cmd"), "fleet/all".into()];
        let subscriptions = filters.map(|filter| v1::Subscription {
            filter,
            options: 1,
            ..Default::default()
        });
        let subscribe = v1::Subscribe {
            client_id: client_id.clone(),
            epoch,
            subscriptions: subscriptions.into(),
            ..Default::default()
        };
        self.run(node_id, Kind::Subscribe(subscribe));
        let release = v1::ReleaseSession {
            client_id,
            epoch,
            reason: "the client sent DISCONNECT".into(),
            now_ms,
            ..Default::default()
        };
        self.run(node_id, Kind::ReleaseSession(release));
        let sent_upto = Some(0);
        self.record(&Record::Disconnected { claim, sent_upto });
        claim
    }
}
