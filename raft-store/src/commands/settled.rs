//! Tracks retained messages that were routed by an older table and are not in the table yet.
//!
//! A node sends a retained message to the subscribers that it knows, and proposes it to the table at the same time. A
//! client that subscribes in between would miss the delivery and read the table too early. So the node makes a
//! [`Pledge`] before it looks up the subscribers. While the pledge is open, the settled index that the node reports
//! stays at the index applied at that time. A new subscriber waits until every node has settled the index of its
//! subscription. By then the table has every retained message that was routed without that subscription.
//!
//! A large message takes long to reach the table. So the node reports its topic, and only matching subscribers wait.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_proto::v1::LargePledge;
use tokio::sync::watch;

/// Limits on the number and topic length of large pledges, because every progress report lists them all. A message
/// beyond these limits gets an ordinary pledge, which all new subscribers wait for.
const LARGE_MAX: usize = 32;
const TOPIC_BYTES_MAX: usize = 256;

/// How far this node and its peers have settled the log.
#[derive(Debug)]
pub(crate) struct Settled {
    node_id: u64,
    open: Mutex<Open>,
    nodes: watch::Sender<BTreeMap<u64, Reach>>,
    /// This node's progress, as reported to its peers.
    own: watch::Sender<Reach>,
}

/// A node's progress in the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Reach {
    pub(crate) applied: u64,
    pub(crate) settled: u64,
    pub(crate) large: Vec<LargePledge>,
}

/// This node's open pledges and applied index.
#[derive(Debug, Default)]
struct Open {
    applied: u64,
    last_pledge: u64,
    /// Maps each pledge's number to the applied index at which it was made.
    pledges: BTreeMap<u64, u64>,
    large: BTreeMap<u64, LargePledge>,
}

impl Open {
    /// Pledges are made in the order of their indexes.
    fn settled(&self) -> u64 {
        let oldest = self.pledges.first_key_value();
        oldest.map_or(self.applied, |(_, index)| *index)
    }
}

impl Settled {
    pub(crate) fn new(node_id: u64) -> Arc<Self> {
        Arc::new(Self {
            node_id,
            open: Mutex::default(),
            nodes: watch::Sender::default(),
            own: watch::Sender::default(),
        })
    }

    pub(crate) fn pledge(self: &Arc<Self>) -> Pledge {
        let mut open = self.open.lock();
        open.last_pledge += 1;
        let (number, index) = (open.last_pledge, open.applied);
        open.pledges.insert(number, index);
        Pledge {
            number,
            settled: Arc::clone(self),
        }
    }

    /// Records that this node has applied the log up to `index`, and that readers of the table see the result.
    pub(crate) fn applied(&self, index: u64) {
        let mut open = self.open.lock();
        open.applied = index.max(open.applied);
        self.publish(&open);
    }

    fn publish(&self, open: &Open) {
        let reach = Reach {
            applied: open.applied,
            settled: open.settled(),
            large: open.large.values().cloned().collect(),
        };
        self.own.send_if_modified(|published| {
            let has_changed = *published != reach;
            published.clone_from(&reach);
            has_changed
        });
        self.set(self.node_id, reach);
    }

    /// Watches this node's progress.
    pub(crate) fn follow_own(&self) -> watch::Receiver<Reach> {
        self.own.subscribe()
    }

    /// Records the progress that a node reported.
    pub(crate) fn set(&self, node_id: u64, reach: Reach) {
        self.nodes.send_if_modified(|nodes| {
            let known = nodes.entry(node_id).or_default();
            let has_changed = *known != reach;
            *known = reach;
            has_changed
        });
    }

    /// Forgets the large pledges of a node whose reports have ended, because it cannot report their end.
    pub(crate) fn forget_large(&self, node_id: u64) {
        self.nodes.send_if_modified(|nodes| {
            let known = nodes.get_mut(&node_id);
            known.is_some_and(|known| !std::mem::take(&mut known.large).is_empty())
        });
    }

    /// Waits until `nodes` have no ordinary pledge from before this node's applied index. `nodes` pairs each node id
    /// with the index that the node is known to have applied, which may have been reported through another channel.
    pub(crate) async fn reached(&self, nodes: &[(u64, u64)]) {
        let index = self.open.lock().applied;
        let mut known = self.nodes.subscribe();
        let reached = known.wait_for(|known| {
            nodes.iter().all(|(node, applied)| {
                known.get(node).map_or(*applied == 0, |reach| {
                    reach.applied >= *applied && reach.settled >= index.min(reach.applied)
                })
            })
        });
        // Cannot fail, because `self` owns the sender.
        let _ = reached.await;
    }

    /// The open large pledges of all nodes.
    pub(crate) fn large(&self) -> Vec<LargePledge> {
        let nodes = self.nodes.borrow();
        nodes
            .values()
            .flat_map(|reach| &reach.large)
            .cloned()
            .collect()
    }

    /// Waits until all of these pledges have ended.
    pub(crate) async fn large_ended(&self, pledges: &[LargePledge]) {
        let mut known = self.nodes.subscribe();
        let ended = known.wait_for(|known| {
            let mut open = known.values().flat_map(|reach| &reach.large);
            !open.any(|large| pledges.contains(large))
        });
        let _ = ended.await;
    }

    /// The index that the local table must reach to contain the messages of all pledges that have ended.
    pub(crate) fn highest_applied(&self) -> u64 {
        let nodes = self.nodes.borrow();
        nodes.values().map(|reach| reach.applied).max().unwrap_or(0)
    }
}

/// A promise to propose a command based on the current table. Hold it until the command is applied.
#[derive(Debug)]
#[must_use = "dropped, it promises nothing"]
pub struct Pledge {
    number: u64,
    settled: Arc<Settled>,
}

impl Pledge {
    /// A pledge at the same index that only subscribers to `topic` wait for. Returns `None` if the progress report has
    /// no space for the topic.
    pub fn for_topic(&self, topic: &str) -> Option<Pledge> {
        let mut open = self.settled.open.lock();
        if topic.len() > TOPIC_BYTES_MAX || open.large.len() >= LARGE_MAX {
            return None;
        }
        let (topic, index) = (topic.to_owned(), *open.pledges.get(&self.number)?);
        open.last_pledge += 1;
        let number = open.last_pledge;
        // The end of `self` reports it.
        open.large.insert(number, LargePledge { topic, index });
        Some(Pledge {
            number,
            settled: Arc::clone(&self.settled),
        })
    }
}

impl Drop for Pledge {
    fn drop(&mut self) {
        let mut open = self.settled.open.lock();
        if open.pledges.remove(&self.number).is_none() {
            open.large.remove(&self.number);
        }
        self.settled.publish(&open);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_settled_beyond_the_oldest_pledge() {
        let settled = Settled::new(1);
        settled.applied(5);
        assert_eq!(settled.own.borrow().settled, 5);
        let first = settled.pledge();
        settled.applied(7);
        let second = settled.pledge();
        settled.applied(9);
        assert_eq!(settled.own.borrow().settled, 5);
        drop(first);
        assert_eq!(settled.own.borrow().settled, 7);
        drop(second);
        assert_eq!(settled.own.borrow().settled, 9);
    }

    async fn is_ready(future: impl Future) -> bool {
        tokio::select! { biased; _ = future => true, () = std::future::ready(()) => false }
    }

    #[tokio::test]
    async fn a_subscriber_waits_for_the_pledges_of_all_nodes() {
        let settled = Settled::new(1);
        settled.applied(5);
        let pledge = settled.pledge();
        settled.applied(6);
        let reach = |applied, settled| Reach {
            applied,
            settled,
            large: Vec::new(),
        };
        let nodes = [(1, 6), (2, 8)];
        settled.set(2, reach(8, 6));
        assert!(!is_ready(settled.reached(&nodes)).await, "the local pledge");
        drop(pledge);
        settled.set(2, reach(7, 7));
        assert!(!is_ready(settled.reached(&nodes)).await, "an old report");
        settled.set(2, reach(8, 5));
        assert!(
            !is_ready(settled.reached(&nodes)).await,
            "the peer's pledge"
        );
        settled.set(2, reach(8, 6));
        assert!(is_ready(settled.reached(&nodes)).await);
        assert_eq!(settled.highest_applied(), 8);
    }

    #[tokio::test]
    async fn a_large_pledge_is_reported_and_awaited_separately() {
        let settled = Settled::new(1);
        settled.applied(5);
        let pledge = settled.pledge().for_topic("large");
        settled.applied(6);
        assert!(is_ready(settled.reached(&[(1, 6)])).await);
        let large = settled.large();
        assert_eq!(settled.own.borrow().large, large);
        assert!(!is_ready(settled.large_ended(&large)).await);
        let _later = settled.pledge().for_topic("large");
        drop(pledge);
        assert!(is_ready(settled.large_ended(&large)).await);
    }

    #[tokio::test]
    async fn large_pledges_of_a_peer_end_with_its_reports() {
        let settled = Settled::new(1);
        let large = vec![LargePledge::default()];
        settled.set(
            2,
            Reach {
                large: large.clone(),
                ..Reach::default()
            },
        );
        assert!(!is_ready(settled.large_ended(&large)).await);
        settled.forget_large(2);
        assert!(is_ready(settled.large_ended(&large)).await);
    }

    #[test]
    fn large_pledges_are_limited_in_number_and_topic_length() {
        let pledge = Settled::new(1).pledge();
        assert!(pledge.for_topic(&"a".repeat(TOPIC_BYTES_MAX + 1)).is_none());
        let open: Vec<_> = (0..=LARGE_MAX)
            .filter_map(|_| pledge.for_topic("a"))
            .collect();
        assert_eq!(open.len(), LARGE_MAX);
    }
}
