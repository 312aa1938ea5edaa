//! Lets the two followers of a busy leader take turns, so that each gets two entries of the queues at a time.
//!
//! A commit needs only one of them. A flush and its wake-ups cost a follower more than the messages of an entry, so pairs
//! save much of its work. To Raft, the follower that waits is merely slow, and then answers the second request at once.

use std::time::{Duration, Instant};

use openraft::raft::AppendEntriesRequest;
use openraft::{EntryPayload, RaftLogReader};
use parking_lot::Mutex;
use prost::Message;
use raftmq_proto::v1::QueueEntry;
use tokio::sync::watch;

use crate::log::{LogStore, entry_bytes};
use crate::queues::are_all_done;
use crate::raft_types::{LogEntry, LogId, RaftMetrics, TypeConfig};

/// A longer gap between two entries shows that the leader is not busy.
const GAP_MAX: Duration = Duration::from_millis(5);
/// A smaller entry shows a light load, where latency counts more than processor time.
const BUSY_BYTES_MIN: usize = 12 << 10;
/// The busy entries that promise another one. Any other entry halves their count, to less than this.
const BUSY_ENTRIES_MIN: u32 = 8;

/// The clients of both followers share it.
pub(crate) struct Pairing {
    turns: Mutex<Turns>,
    log: LogStore,
}

impl Pairing {
    pub(crate) fn new(log: LogStore) -> Self {
        Self {
            turns: Mutex::default(),
            log,
        }
    }

    /// May wait for the entry that follows a request, so that the caller can add it. Call it for each request.
    pub(super) async fn second_entry(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        follower: Follower,
        leader: &watch::Receiver<RaftMetrics>,
    ) -> Option<LogEntry> {
        let (entries, now) = (&request.entries, Instant::now());
        let limit = (self.turns.lock()).hold(entries, follower, &leader.borrow(), now)?;
        let (mut leader, first) = (leader.clone(), entries.last()?.log_id);
        let flushed = leader.wait_for(|leader| leader.last_log_index > Some(first.index));
        tokio::time::timeout(limit, flushed).await.ok()?.ok()?;
        let (mut log, next) = (self.log.clone(), first.index + 1);
        let second = log.try_get_log_entries(next..=next).await.ok()?.pop()?;
        // Another leader may have replaced the end of the log meanwhile.
        (second.log_id == LogId::new(request.vote.leader_id, next)).then_some(second)
    }
}

/// The recent entries of a leader.
#[derive(Debug, Default)]
struct Turns {
    /// The index of the newest entry that a follower was offered, and the time of that offer.
    newest: Option<(u64, Instant)>,
    busy_entries: u32,
    /// The expected gap before the next entry. It rises at once, and falls slowly.
    gap: Duration,
    /// The index of the last entry that was held back.
    held: u64,
}

/// A member, by its id in Raft and its node id.
#[derive(Clone, Copy)]
pub(super) struct Follower {
    pub(super) raft_id: u64,
    pub(super) node_id: u64,
}

impl Turns {
    /// The longest time for which a request with `entries` waits for the next entry, if it does. That bounds the delay when
    /// the load ends, or the other follower fails.
    fn hold(
        &mut self,
        entries: &[LogEntry],
        follower: Follower,
        leader: &RaftMetrics,
        now: Instant,
    ) -> Option<Duration> {
        let entry = entries.last()?;
        let index = entry.log_id.index;
        self.offered(index, entry_bytes(entry), now);
        let is_held = entries.len() == 1
            && self.busy_entries >= BUSY_ENTRIES_MIN
            && index > self.held
            && other_keeps_up(leader, follower.raft_id, index)
            && !is_awaited_on(entry, follower.node_id);
        if is_held {
            self.held = index;
        }
        is_held.then(|| 2 * self.gap)
    }

    fn offered(&mut self, index: u64, bytes: usize, now: Instant) {
        if self.newest.is_some_and(|(newest, _)| newest >= index) {
            return;
        }
        let gap = self.newest.map_or(GAP_MAX, |(_, at)| now - at);
        self.gap = gap.max(self.gap * 3 / 4).min(GAP_MAX);
        self.busy_entries = match gap < GAP_MAX && bytes >= BUSY_BYTES_MIN {
            true => (self.busy_entries + 1).min(2 * BUSY_ENTRIES_MIN - 1),
            false => self.busy_entries / 2,
        };
        self.newest = Some((index, now));
    }
}

/// Whether the leader and its only other follower can commit the entry at `index` without `follower`, and at once.
fn other_keeps_up(leader: &RaftMetrics, follower: u64, index: u64) -> bool {
    let sets = leader.membership_config.membership().get_joint_config();
    let ([voters], Some(replicated)) = (&sets[..], &leader.replication) else {
        return false;
    };
    let mut others = voters
        .iter()
        .filter(|id| ![leader.id, follower].contains(id));
    let has = others.next().and_then(|other| *replicated.get(other)?);
    // The other follower may have been held back from the previous entry.
    voters.len() == 3 && others.next().is_none() && has.is_some_and(|has| has.index + 2 >= index)
}

/// Whether clients of this node wait for the entry, or it is no entry with batches.
fn is_awaited_on(entry: &LogEntry, node_id: u64) -> bool {
    let EntryPayload::Normal(command) = &entry.payload else {
        return true;
    };
    let Ok(QueueEntry { batches }) = QueueEntry::decode(command.entry.clone()) else {
        return true;
    };
    let mut own = batches.iter().filter(|batch| batch.node_id == node_id);
    own.any(|batch| !batch.part.is_empty() || !batch.proposals.iter().all(|it| are_all_done(it)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::CommittedLeaderId;
    use raftmq_proto::v1::QueueBatch;

    use super::*;
    use crate::queues::{Claim, Record, Records, SessionId};
    use crate::raft_types::{Command, Member, Membership, StoredMembership};

    const GAP: Duration = Duration::from_millis(1);

    /// Node 1 leads, and proposes entries of `bytes` at intervals of `gap`.
    struct Load {
        voters: u64,
        bytes: usize,
        gap: Duration,
        /// Node 2 adds this record to each entry.
        of_node_2: Option<Record<'static>>,
        /// Node 3 answers up to this index.
        end_of_node_3: u64,
    }

    const BUSY: Load = Load {
        voters: 3,
        bytes: BUSY_BYTES_MIN,
        gap: GAP,
        of_node_2: None,
        end_of_node_3: u64::MAX,
    };

    fn id(index: u64) -> LogId {
        LogId::new(CommittedLeaderId::new(1, 1), index)
    }

    impl Load {
        fn entry(&self, index: u64) -> LogEntry {
            let mut records = Records::default();
            self.of_node_2.iter().for_each(|it| records.push(it));
            let batches = [(1, vec![0; self.bytes]), (2, records.into_bytes())];
            let batches = batches.map(|(node_id, records)| QueueBatch {
                node_id,
                proposals: vec![records.into()],
                ..QueueBatch::default()
            });
            let batches = batches.into();
            LogEntry {
                log_id: id(index),
                payload: EntryPayload::Normal(Command {
                    only_in_term: 0,
                    entry: QueueEntry { batches }.encode_to_vec().into(),
                }),
            }
        }

        /// The followers that are held back from the entries 21 to 26, or 0.
        fn held(&self) -> Vec<u64> {
            let nodes = BTreeMap::from_iter((1..=5).map(|id| (id, Member::default())));
            let members = Membership::new(vec![(1..=self.voters).collect()], nodes);
            let mut leader = RaftMetrics::new_initial(1);
            leader.membership_config = StoredMembership::new(None, members).into();
            let mut has = BTreeMap::from_iter((2..=5).map(|node| (node, 0)));
            let (mut pairing, begun) = (Turns::default(), Instant::now());
            let all = (1..=26).map(|index| {
                leader.replication = Some(has.iter().map(|(n, i)| (*n, Some(id(*i)))).collect());
                let (now, mut held) = (begun + self.gap * index as u32, 0);
                for (&node, has) in &mut has {
                    let entries: Vec<_> = (*has + 1..=index).map(|at| self.entry(at)).collect();
                    let follower = Follower {
                        raft_id: node,
                        node_id: node,
                    };
                    if let Some(limit) = pairing.hold(&entries, follower, &leader, now) {
                        assert!(held == 0 && (index < 20 || limit == 2 * self.gap));
                        held = node;
                    } else if node != 3 || index <= self.end_of_node_3 {
                        *has = index;
                    }
                }
                held
            });
            all.collect::<Vec<_>>().split_off(20)
        }
    }

    #[test]
    fn the_followers_of_a_busy_leader_take_turns() {
        assert_eq!(BUSY.held(), [2, 3, 2, 3, 2, 3]);
    }

    #[test]
    fn a_light_load_and_other_numbers_of_voters_hold_nothing_back() {
        for load in [
            Load { bytes: 999, ..BUSY },
            Load {
                gap: GAP_MAX,
                ..BUSY
            },
            Load { voters: 2, ..BUSY },
            Load { voters: 5, ..BUSY },
        ] {
            assert_eq!(load.held(), [0; 6]);
        }
    }

    #[test]
    fn the_first_entry_after_a_burst_is_not_held_back() {
        for (pause, bytes) in [(GAP_MAX, BUSY_BYTES_MIN), (GAP, 999)] {
            let (mut turns, begun) = (Turns::default(), Instant::now());
            (1..=99).for_each(|index| turns.offered(index, BUSY_BYTES_MIN, begun));
            turns.offered(100, bytes, begun + pause);
            assert!(turns.busy_entries < BUSY_ENTRIES_MIN);
        }
    }

    #[test]
    fn the_last_follower_that_answers_gets_each_entry_at_once() {
        let load = Load {
            end_of_node_3: 20,
            ..BUSY
        };
        assert_eq!(load.held(), [2, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn a_follower_is_held_back_from_its_acknowledgements_but_not_from_its_other_records() {
        let claim = Claim {
            session: SessionId(1),
            epoch: 1,
        };
        let (first, last) = (1, 1);
        let records = [
            Record::Done { claim, first, last },
            Record::Received { claim, number: 1 },
        ];
        let is_held = records.map(|record| {
            let load = Load {
                of_node_2: Some(record),
                ..BUSY
            };
            load.held().contains(&2)
        });
        assert_eq!(is_held, [true, false]);
    }
}
