//! The requests of clients in the entries that were applied with a quorum. An acknowledgement needs its request here.

use crate::{
    history::{Item, tagged_in},
    machine::now_ms,
};
use prost::Message;
use raftmq_proto::v1::{self, op::Kind};
use std::collections::{BTreeMap, BTreeSet};

const TABLE_GROUP: u32 = 0;

#[derive(Default)]
pub struct Requests {
    messages: BTreeSet<Item>,
    /// The time of the latest claim of each client identifier by each node.
    claims_ms: BTreeMap<(String, u64), u64>,
    /// The time of the latest subscription of each client identifier.
    subscriptions_ms: BTreeMap<String, u64>,
}

impl Requests {
    /// Takes the command of an entry that has just been applied for the first time.
    pub(super) fn commit(&mut self, group: u32, command: &[u8]) {
        if group != TABLE_GROUP {
            self.messages.extend(tagged_in(command));
            return;
        }
        let entry = v1::Entry::decode(command).expect("an entry of the table");
        for op in entry.batches.into_iter().flat_map(|batch| batch.ops) {
            match op.kind {
                Some(Kind::ClaimSession(claim)) => {
                    let key = (claim.client_id, claim.node_id);
                    self.claims_ms.insert(key, now_ms());
                }
                Some(Kind::Subscribe(subscribe)) => {
                    self.subscriptions_ms.insert(subscribe.client_id, now_ms());
                }
                _ => {}
            }
        }
    }

    /// Whether the queues have committed this message.
    pub fn has_message(&self, item: Item) -> bool {
        self.messages.contains(&item)
    }

    pub fn has_claim(&self, client_id: &str, node: usize, since_ms: u64) -> bool {
        let key = (client_id.to_owned(), node as u64);
        self.claims_ms.get(&key) >= Some(&since_ms)
    }

    pub fn has_subscription(&self, client_id: &str, since_ms: u64) -> bool {
        self.subscriptions_ms.get(client_id) >= Some(&since_ms)
    }
}
