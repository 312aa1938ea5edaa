//! The log of the queues. A leader copies it to the disks, and a majority commits it.
//!
//! A proposed batch may be lost, arrive twice, or arrive after its node has died.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use raftmq_state::queues::{BatchId, Batches, IdSpace, Queues, Record, Records};

use crate::cluster::Cluster;
use crate::node::{Observer, Purpose};
use crate::rules::Rule;

const UNDER_WAY_MAX: usize = 3;
/// Replicas are compared after every so many entries.
const COMPARE_EVERY: usize = 8;

pub struct Proposal {
    pub records: Records,
    pub purpose: Purpose,
}

impl Proposal {
    pub fn new(record: Record<'_>, purpose: Purpose) -> Proposal {
        let mut records = Records::default();
        records.push(&record);
        Proposal { records, purpose }
    }
}

pub struct Batch {
    id: BatchId,
    proposals: Vec<Proposal>,
}

#[derive(Default)]
pub struct Proposer {
    last_number: u64,
    pub waiting: Vec<Proposal>,
    under_way: VecDeque<Rc<Batch>>,
}

impl Proposer {
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.under_way.is_empty()
    }
}

/// The real state machine.
#[derive(Default)]
pub struct Replica {
    pub applied: usize,
    pub queues: Queues,
    batches: Batches,
}

impl Replica {
    pub fn new(id_space: IdSpace) -> Replica {
        Replica {
            queues: Queues::with_id_space(id_space),
            ..Replica::default()
        }
    }

    /// The snapshot, and the memory that the state reports.
    pub fn image(&self) -> (Vec<u8>, u64) {
        let mut bytes = Vec::new();
        self.queues.write_to(&mut bytes).expect("memory takes it");
        (bytes, self.queues.bytes())
    }

    pub fn through_snapshot(&self) -> Replica {
        let queues = Queues::read_from(&mut &self.image().0[..]).expect("a snapshot");
        assert_eq!(
            queues.offline_on(|_| true),
            self.queues.offline_on(|_| true),
            "the running sums equal a recount"
        );
        Replica {
            applied: self.applied,
            queues,
            batches: self.batches.iter().collect(),
        }
    }
}

#[derive(Default)]
pub struct Group {
    pub leader: Option<usize>,
    pub log: Vec<Rc<Batch>>,
    /// Batches on their way to the leader.
    pub wire: Vec<Rc<Batch>>,
    /// Applies each entry at its commit, and never reads a snapshot.
    pub reference: Replica,
    pub images: BTreeMap<usize, (Vec<u8>, u64)>,
}

impl Group {
    pub fn committed(&self) -> usize {
        self.reference.applied
    }
}

impl Cluster {
    pub fn hears_group(&self, node: usize) -> bool {
        self.group
            .leader
            .is_some_and(|leader| self.reaches(node, leader))
    }

    pub fn propose(&mut self, node: usize, record: Record<'_>, purpose: Purpose) {
        self.trace(format_args!("node {node} proposes {record:?}"));
        self.nodes[node]
            .memory
            .proposer
            .waiting
            .push(Proposal::new(record, purpose));
    }

    /// Sends the next batch, or repeats one.
    pub fn send_batch(&mut self, node: usize) {
        if !self.hears_group(node) {
            return;
        }
        let life = self.nodes[node].life;
        let proposer = &mut self.nodes[node].memory.proposer;
        let mut at = self.random.below(UNDER_WAY_MAX);
        if proposer.under_way.len() < UNDER_WAY_MAX && !proposer.waiting.is_empty() {
            at = proposer.under_way.len();
            proposer.last_number += 1;
            let id = BatchId {
                node: node as u64,
                life,
                number: proposer.last_number,
            };
            proposer.under_way.push_back(Rc::new(Batch {
                id,
                proposals: std::mem::take(&mut proposer.waiting),
            }));
        }
        self.group.wire.extend(proposer.under_way.get(at).cloned());
    }

    pub fn append_batch(&mut self) {
        if self.group.wire.is_empty() {
            return;
        }
        let at = self.random.below(self.group.wire.len());
        let id = self.group.wire[at].id;
        // A batch of an ended life is most dangerous when the clients have moved on.
        if id.life < self.nodes[id.node as usize].life && !self.random.one_in(25) {
            return;
        }
        let batch = self.group.wire.swap_remove(at);
        if let Some(leader) = self
            .group
            .leader
            .filter(|leader| self.nodes[*leader].is_active())
        {
            self.group.log.push(batch);
            self.nodes[leader].stored += 1;
        }
    }

    pub fn replicate(&mut self, node: usize, count: usize) {
        if self.hears_group(node) {
            self.nodes[node].stored = self.group.log.len().min(self.nodes[node].stored + count);
        }
    }

    pub fn commit(&mut self) {
        let Some(leader) = self.group.leader else {
            return;
        };
        while self
            .voters(leader)
            .filter(|voter| self.nodes[*voter].stored > self.group.committed())
            .count()
            > self.nodes.len() / 2
        {
            let batch = self.group.log[self.group.committed()].clone();
            self.group.reference.applied += 1;
            if self.group.reference.batches.admit(batch.id) || !self.keeps(Rule::BatchesCountOnce) {
                batch
                    .proposals
                    .iter()
                    .for_each(|proposal| self.judge_commit(proposal));
            }
            if self.group.committed().is_multiple_of(COMPARE_EVERY) {
                self.group
                    .images
                    .insert(self.group.committed(), self.group.reference.image());
            }
        }
    }

    /// Applies the next entry on a node. Returns whether there was one.
    pub fn apply_entry(&mut self, node: usize) -> bool {
        let own = &mut self.nodes[node];
        if !own.is_active() || own.replica.applied >= own.stored.min(self.group.committed()) {
            return false;
        }
        let batch = self.group.log[own.replica.applied].clone();
        own.replica.applied += 1;
        if own.replica.batches.admit(batch.id) || !self.keeps(Rule::BatchesCountOnce) {
            self.apply_batch(node, &batch);
        }
        let replica = &self.nodes[node].replica;
        if self
            .group
            .images
            .get(&replica.applied)
            .is_some_and(|image| *image != replica.image())
        {
            self.ledger.fail(format!(
                "the replica of node {node} differs at {}",
                replica.applied
            ));
        }
        true
    }

    fn apply_batch(&mut self, node: usize, batch: &Batch) {
        let (own, mut records, mut observer) = (
            &mut self.nodes[node],
            Records::default(),
            Observer::default(),
        );
        batch
            .proposals
            .iter()
            .for_each(|proposal| records.append(&proposal.records));
        let stale = own
            .replica
            .queues
            .apply(records.as_bytes(), &mut observer)
            .expect("records");
        self.observed(node, observer);
        let under_way = &mut self.nodes[node].memory.proposer.under_way;
        if under_way.front().is_some_and(|first| first.id == batch.id) {
            under_way.pop_front();
            if self.keeps(Rule::StaleClaimCloses) {
                stale.iter().for_each(|claim| self.close(node, claim.epoch));
            }
            batch
                .proposals
                .iter()
                .for_each(|proposal| self.resolve(node, &proposal.purpose));
        }
    }

    pub fn install_snapshot(&mut self, node: usize, from: usize) {
        let applied = self.nodes[from].replica.applied;
        if !self.reaches(node, from) || applied <= self.nodes[node].replica.applied {
            return;
        }
        self.ledger.count("snapshot");
        self.nodes[node].replica = self.nodes[from].replica.through_snapshot();
        self.nodes[node].stored = applied.max(self.nodes[node].stored);
        if self.keeps(Rule::SnapshotEndsLife) {
            self.end_life(node);
        }
    }
}
