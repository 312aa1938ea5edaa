//! The leaders of the two groups, and the lives of the nodes.

use crate::cluster::Cluster;
use crate::rules::Rule;
use crate::table::Command;

impl Cluster {
    /// The node stands for election in the group of the queues. A voter refuses a shorter log than its own.
    pub fn elect(&mut self, node: usize) {
        let end = self.nodes[node].stored;
        let votes = self
            .voters(node)
            .filter(|voter| self.nodes[*voter].stored <= end)
            .count();
        if !self.can_lead(node) || votes <= self.nodes.len() / 2 {
            return;
        }
        if end < self.group.committed() {
            return self.ledger.fail("committed entries are lost");
        }
        self.trace(format_args!("node {node} leads the queues"));
        self.ledger.count("election");
        self.group.leader = Some(node);
        self.group.log.truncate(end);
        self.nodes
            .iter_mut()
            .for_each(|node| node.stored = end.min(node.stored));
    }

    /// The table's leader stands for election in the queues. If its log is behind, it has an interim leader elected.
    pub fn steer(&mut self, node: usize) {
        if !self.can_lead(self.table_leader) && self.can_lead(node) {
            self.table_leader = node;
        }
        let has_leader = self
            .group
            .leader
            .is_some_and(|leader| self.can_lead(leader));
        if !self.keeps(Rule::OneNodeLeadsBoth) {
            // Independent elections with pre-vote: no node deposes a leader that reaches a majority.
            if !has_leader {
                self.elect(node);
            }
        } else if node == self.table_leader
            && self.can_lead(node)
            && self.group.leader != Some(node)
        {
            self.elect(node);
            let latest = self
                .voters(node)
                .max_by_key(|voter| self.nodes[*voter].stored);
            if !self.hears_group(node) && self.keeps(Rule::InterimLeaderIsAsked) {
                self.elect(latest.expect("a majority"));
            }
        }
    }

    /// Declares the node up, or down because its lease has run out.
    pub fn review_life(&mut self, node: usize) {
        let (own, known) = (&self.nodes[node], self.table.up.get(&node).copied());
        let life = own.life;
        if !self.hears_table(node) {
            if known.is_some()
                && self
                    .command(self.table_leader, Command::NodeDown { node })
                    .is_some()
                && self.keeps(Rule::LeaseEndsService)
            {
                self.end_life(node);
            }
        } else if own.replica.applied == self.group.committed() && self.hears_group(node) {
            self.nodes[node].is_learner = false;
            if known != Some(life) {
                self.command(node, Command::NodeUp { node, life });
            }
        }
    }

    /// The node loses its memory, and a part of the bytes that it has written to its sockets.
    pub fn end_life(&mut self, node: usize) {
        self.trace(format_args!("node {node} ends its life"));
        self.nodes[node].life += 1;
        for connection in std::mem::take(&mut self.nodes[node].memory).connections {
            let connection = &mut self.connections[connection];
            connection.is_node_gone = true;
            connection
                .down
                .truncate(self.random.below(connection.down.len() + 1));
        }
        for (_, link) in self.links.iter_mut().filter(|((from, _), _)| *from == node) {
            link.truncate(self.random.below(link.len() + 1));
        }
    }
}
