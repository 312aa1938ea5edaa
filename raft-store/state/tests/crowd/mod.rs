//! Many clients in a table, named as the load generator names them.

use bytes::Bytes;
use prost::Message as _;
use raftmq_proto::v1::{
    Batch, ClaimSession, ClientAttributes, Entry, Message, NodeUp, Op, SetRetained, Subscribe,
    Subscription, op::Kind,
};
use raftmq_state::table::{Applied, Outcome, Table};

const NODE: u64 = 1;
const NOW_MS: u64 = 1_700_000_000_000;
/// Bits of an epoch that hold the claim's position in its log entry.
const PLACE_BITS: u32 = 12;

/// A table with one node, to which tests add clients.
pub struct Crowd {
    table: Table,
    applied_index: u64,
}

impl Crowd {
    pub fn new() -> Crowd {
        let mut crowd = Crowd {
            table: Table::new(),
            applied_index: 0,
        };
        let up = NodeUp {
            node_id: NODE,
            incarnation: 1,
            now_ms: NOW_MS,
            ..Default::default()
        };
        crowd.run(Kind::NodeUp(up));
        crowd
    }

    fn run(&mut self, kind: Kind) {
        self.applied_index += 1;
        let batch = Batch {
            node_id: NODE,
            incarnation: 1,
            first_seq: self.applied_index,
            ops: vec![Op { kind: Some(kind) }],
        };
        let batches = vec![batch];
        // Encode and decode the entry, as the log does.
        let bytes = Bytes::from(Entry { batches }.encode_to_vec());
        let entry = Entry::decode(bytes).expect("an entry");
        let applied = apply(&mut self.table, self.applied_index, &entry);
        let is_refused = |outcome: &Outcome| matches!(outcome, Outcome::Refused(_));
        assert!(!applied.outcomes.iter().flatten().any(is_refused));
    }

    /// Clients must connect in order, starting at number 0, and before any subscription is made.
    pub fn connect(&mut self, client: usize) {
        let attributes = ClientAttributes {
            username: String::new(),
            protocol_version: 4,
            peer_address: format!("127.0.0.1:{}", 20_000 + client),
            local_address: "127.0.0.1:1883".into(),
            keep_alive_seconds: 60,
            connected_at_ms: NOW_MS + client as u64,
            superuser: false,
            listener: "tcp".into(),
            by_old_password: false,
            asked_expiry_seconds: 0,
            is_table_user: false,
            mount_point: None,
        };
        self.run(Kind::ClaimSession(ClaimSession {
            client_id: client_id(client),
            node_id: NODE,
            clean_start: true,
            attributes: Some(attributes),
            now_ms: NOW_MS,
            ..Default::default()
        }));
    }

    pub fn subscribe(&mut self, client: usize, number: usize, end: &str) {
        let subscription = Subscription {
            filter: format!("mqload/device-{client}/{number}/{end}"),
            options: 1,
            ..Default::default()
        };
        self.run(Kind::Subscribe(Subscribe {
            client_id: client_id(client),
            // The first entry is `NodeUp`.
            epoch: (client as u64 + 2) << PLACE_BITS,
            subscriptions: vec![subscription],
            now_ms: NOW_MS,
            subscriptions_max: 10_000,
        }));
    }

    #[allow(dead_code, reason = "one of the binaries does not need it")]
    pub fn retain(&mut self, topic: usize) {
        let message = Some(Message {
            topic: format!("mqload/device-{topic}/state"),
            payload: vec![b'x'; 64].into(),
            qos: 1,
            retain: true,
            client_id: client_id(0),
            received_at_ms: NOW_MS,
            ..Default::default()
        });
        self.run(Kind::SetRetained(SetRetained { message, epoch: 0 }));
    }
}

fn client_id(client: usize) -> String {
    format!("mqload-client-{client}")
}

/// `table_instructions` counts the instructions inside this function.
#[inline(never)]
fn apply(table: &mut Table, index: u64, entry: &Entry) -> Applied {
    table.apply(index, entry)
}
