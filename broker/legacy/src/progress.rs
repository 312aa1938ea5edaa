//! The facts that nodes share during the import. Each is the last place of a carried log: a number in the replicated
//! queues that only grows, and that changes atomically with the records beside it.

use super::{journal::Move, plan::Plan};
use raftmq_store::queues::{Queues, Record, Records, Source};

/// The log of a node's progress has the node's id as its number. With this bit, it has the size of the node's journal.
const SIZE: u64 = 1 << 62;
/// With the epoch of a state, says that the session's next node has fetched the state.
const FETCHED: u64 = 1 << 63;

/// How far a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Absent,
    /// The group has the node's [`announcement`].
    Announced,
    /// The node has the capacity for all journals, and the group has `done` steps of its plan.
    Carrying {
        done: usize,
    },
    /// The group has the whole journal.
    Carried,
}

impl Progress {
    pub fn of(queues: &Queues, node: u64) -> Progress {
        match queues.carried(node) {
            0 => Progress::Absent,
            1 => Progress::Announced,
            u64::MAX => Progress::Carried,
            place => Progress::Carrying {
                done: place as usize - 2,
            },
        }
    }

    /// Has no effect if the node is further already.
    pub fn record(self, node: u64) -> Record<'static> {
        let place = match self {
            Progress::Absent => 0,
            Progress::Announced => 1,
            Progress::Carrying { done } => done as u64 + 2,
            Progress::Carried => u64::MAX,
        };
        mark(node, place)
    }
}

fn mark(log: u64, place: u64) -> Record<'static> {
    Record::Published {
        source: Source::Carried { log, place },
        at_ms: 0,
        frame: &[],
        targets: &[],
    }
}

/// The facts about a node's journal that the other nodes need before they carry theirs.
pub(super) fn announcement(node: u64, plan: &Plan) -> Records {
    let mut records = Records::default();
    records.push(&mark(SIZE | node, plan.bytes()));
    for (epoch, moved) in &plan.moves {
        if matches!(moved, Move::Fetched) {
            records.push(&mark(FETCHED | epoch, 1));
        }
    }
    records.push(&Progress::Announced.record(node));
    records
}

/// The announced size of a node's journal, or 0 if the group has the journal.
pub(super) fn bytes_to_come(queues: &Queues, node: u64) -> u64 {
    match Progress::of(queues, node) {
        Progress::Carried => 0,
        _ => queues.carried(SIZE | node),
    }
}

/// Whether the state with this epoch is a copy of one that went on in another journal.
pub(super) fn is_fetched(queues: &Queues, epoch: u64) -> bool {
    queues.carried(FETCHED | epoch) > 0
}
