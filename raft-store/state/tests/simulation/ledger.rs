//! The history of all messages, as an observer outside the cluster knows it.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_state::queues::{DropPolicy, Effects, Growth, Loss, Message, Queue, SessionId};

use crate::table::{CLIENT_IDS, Publication, granted};

/// A room that no run fills.
pub const AMPLE_BYTES: u64 = 1 << 30;

/// The position of a message in the ledger. It is also the message's frame.
pub type Serial = usize;

pub fn frame(serial: Serial) -> [u8; 4] {
    (serial as u32).to_le_bytes()
}

pub fn serial(message: &Message) -> Serial {
    u32::from_le_bytes(*message.frame.first_chunk().expect("a frame")) as Serial
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    #[default]
    Plain,
    Retained,
    Delayed,
}

/// A subscription that had its SUBACK before a message was sent.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    pub client: usize,
    pub session: SessionId,
    pub subscribed_at: u64,
}

#[derive(Debug, Default)]
pub struct Fate {
    pub topic: usize,
    pub qos: u8,
    pub kind: Kind,
    /// Messages of one stream, topic and QoS keep their order. `None`: no order is promised.
    pub stream: Option<(usize, u64)>,
    pub sent_at: u64,
    pub expires_at: Option<u64>,
    /// It exceeds the Maximum Packet Size of some connections.
    pub is_large: bool,
    pub acknowledged_at: Option<u64>,
    pub is_repeated: bool,
    /// A node whose table was behind read a repeat after the publisher's session had ended. The packet identifiers
    /// ended with the session, so the repeat can count as a new message.
    pub outlives_session: bool,
    /// The publisher got 0x97 (Quota exceeded).
    pub is_refused: bool,
    /// The epoch of the connection whose record counted first.
    pub counted_by: Option<u64>,
    /// How often the table has stored it.
    pub stores: usize,
    /// How often any application got it.
    pub arrivals: usize,
    pub expected: Vec<Expected>,
    /// Clients that may miss it: their queue was full, or they refused it.
    pub excused: BTreeSet<usize>,
    /// Sessions to which a node has sent it.
    pub sent_to: BTreeSet<SessionId>,
    /// Sessions whose node has reported the sending. They must get the message even if it expires.
    pub reported_for: BTreeSet<SessionId>,
}

#[derive(Debug, Default)]
pub struct Ledger {
    pub fates: Vec<Fate>,
    /// For each client, the latest epoch from which the group has a message.
    pub latest_epochs: [u64; CLIENT_IDS.len()],
    /// How often each notable situation has occurred.
    pub situations: BTreeMap<&'static str, u64>,
    pub room_bytes: Option<u64>,
    /// The first broken guarantee.
    pub failure: Option<String>,
}

impl Ledger {
    pub fn add(&mut self, fate: Fate) -> Publication {
        self.fates.push(fate);
        self.publication(self.fates.len() - 1)
    }

    pub fn publication(&self, serial: Serial) -> Publication {
        let Fate { topic, qos, .. } = self.fates[serial];
        Publication { serial, topic, qos }
    }

    pub fn count(&mut self, situation: &'static str) {
        *self.situations.entry(situation).or_default() += 1;
    }

    pub fn fail(&mut self, failure: impl Into<String>) {
        self.failure.get_or_insert(failure.into());
    }

    pub fn fail_message(&mut self, serial: Serial, failure: &str) {
        self.fail(format!(
            "message {serial} {failure}: {:?}",
            self.fates[serial]
        ));
    }
}

impl Effects for Ledger {
    fn lost(&mut self, queue: &Queue, message: &Message, loss: Loss) {
        let (serial, limits) = (serial(message), queue.limits());
        let (fate, client) = (
            &self.fates[serial],
            queue.client_id().parse().expect("a number"),
        );
        let must_stay =
            limits.policy == DropPolicy::Refuse && granted(client, fate.topic, fate.qos) > 0;
        // A displaced delivery has left the queue already.
        let is_short = queue.after(0).len() + 1 < limits.waiting_max as usize;
        let (situation, is_wrong) = match loss {
            Loss::SessionEnded => return,
            Loss::QueueFull => (
                "full queue",
                must_stay || is_short || limits.growth == Growth::Auto,
            ),
            Loss::NoRoom => (
                "no room",
                must_stay || self.room_bytes.is_none_or(|bytes| bytes == AMPLE_BYTES),
            ),
            Loss::Expired => ("expired in a queue", fate.expires_at.is_none()),
            Loss::Purged => ("purged", false),
        };
        self.count(situation);
        if is_wrong {
            self.fail_message(serial, &format!("is dropped without cause ({situation})"));
        }
        self.fates[serial].excused.insert(client);
    }

    fn orphaned(&mut self) {
        self.count("orphan");
    }
}
