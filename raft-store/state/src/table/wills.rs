//! Chooses the recipients of a will. Every node applies the entry that publishes the will, and delivers it to its own
//! subscribers. This module assigns the work that only one node may do, with the same result on all nodes.

use std::sync::Arc;

use raftmq_mqtt::share::{self, Choice, Member};
use raftmq_proto::v1::Message;

use super::candidates::Candidates;
use super::{NodeId, ShareMember, Table};

/// A will visits every member of a group up to this size. Larger groups keep lists of their [`Candidates`].
const SCANNED_MAX: usize = 32;

/// A will that is to be published.
#[derive(Clone, Debug, PartialEq)]
pub struct DueWill {
    /// The message.
    pub message: Arc<Message>,
    /// The nodes that are up, which deliver the will to their own subscribers. A node that was just declared down is
    /// excluded, even if it is still running.
    pub nodes: Vec<NodeId>,
    /// The chosen member of each matching share group, unless that member gets the will through the outbox.
    pub chosen: Vec<ChosenMember>,
}

/// The member of a share group that gets a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChosenMember {
    /// The group: its share name, a slash, its filter.
    pub group: Box<str>,
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Its node.
    pub node: NodeId,
    /// Subscription options, MQTT 5 §3.8.3.1.
    pub options: u8,
    /// Subscription identifier; 0: none.
    pub subscription_id: u32,
}

impl Table {
    /// Chooses the recipients of a will. `turn` differs for each will, which spreads wills over the members of a group.
    pub(super) fn due_will(&mut self, message: Arc<Message>, turn: u64) -> DueWill {
        let up = self.nodes().filter(|(_, entry)| entry.is_up);
        let nodes: Vec<_> = up.map(|(id, _)| id).collect();
        let mut candidates = std::mem::take(&mut self.sessions.candidates);
        candidates.follow_nodes(&nodes);
        let chosen = self.choose_members(&message.topic, turn, &mut candidates);
        self.sessions.candidates = candidates;
        DueWill {
            chosen,
            nodes,
            message,
        }
    }

    /// Chooses one member of each group. The strategy is a setting of each node, so it cannot decide here.
    fn choose_members(&self, topic: &str, turn: u64, large: &mut Candidates) -> Vec<ChosenMember> {
        let mut chosen: Vec<ChosenMember> = Vec::new();
        self.for_each_routed(topic, |entry| {
            for group in entry.groups() {
                let member = if group.members.len() > SCANNED_MAX {
                    let able = |client_id: &str| self.able_member(entry, group.member(client_id)?);
                    large.choose(entry.filter, group, turn, able)
                } else {
                    let able = group
                        .members
                        .iter()
                        .filter_map(|member| self.able_member(entry, member));
                    let candidates =
                        share::candidates(Vec::from_iter(able), |member| member.connected);
                    Choice::in_turn(turn).among(&candidates).copied()
                };
                chosen.extend(member.map(|member| chosen_member(&group.share, &member)));
            }
        });
        // The routing index has the groups in another order after it was read from a snapshot.
        chosen.sort_unstable_by(|one, other| one.group.cmp(&other.group));
        chosen
    }
}

impl Member for ShareMember<'_> {
    fn client_id(&self) -> &str {
        self.client_id
    }

    fn node(&self) -> u64 {
        self.node.into()
    }
}

fn chosen_member(share: &str, member: &ShareMember<'_>) -> ChosenMember {
    ChosenMember {
        group: format!("{share}/{}", member.filter).into(),
        client_id: member.client_id.clone(),
        node: member.node,
        options: member.options,
        subscription_id: member.subscription_id,
    }
}
