//! Chooses the member of a share group that gets a message.
//!
//! The sticky and hash strategies use rendezvous hashing (highest random weight): they hash each member's name with a
//! key (the group, the publisher or the topic) and take the highest value. So they need no state, all nodes agree, and
//! when a member leaves, only its own keys move.

use super::{GroupMember, ShareGroup};
use raftmq_store::table::NodeId;
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};

/// The rule for choosing a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShareStrategy {
    /// A random member.
    Random,
    /// Each member in turn. Each shard has a counter for each topic.
    #[default]
    #[serde(alias = "round_robin_per_group")]
    RoundRobin,
    /// Round-robin over the members on the publisher's node. Other members are chosen only if it has none.
    #[serde(alias = "local")]
    LocalFirst,
    /// One member gets everything for as long as it is connected.
    Sticky,
    /// All messages of one publisher go to one member.
    HashClientid,
    /// All messages on one topic go to one member.
    HashTopic,
}

/// The inputs of a choice.
pub struct Choice<'a> {
    /// Counts the choices made for this topic.
    pub turn: usize,
    /// The publisher's node.
    pub node: NodeId,
    /// Share name.
    pub share: &'a str,
    /// The publisher's client identifier.
    pub publisher: &'a str,
    /// The topic name.
    pub topic: &'a str,
}

impl ShareStrategy {
    /// The name used in settings and API responses.
    pub fn name(self) -> &'static str {
        match self {
            ShareStrategy::Random => "random",
            ShareStrategy::RoundRobin => "round_robin",
            ShareStrategy::LocalFirst => "local_first",
            ShareStrategy::Sticky => "sticky",
            ShareStrategy::HashClientid => "hash_clientid",
            ShareStrategy::HashTopic => "hash_topic",
        }
    }

    /// The member that gets the message; `None` only when there are none.
    pub fn choose<'m>(
        self,
        members: &'m [GroupMember],
        choice: &Choice<'_>,
    ) -> Option<&'m GroupMember> {
        if let [only] = members {
            return Some(only);
        }
        match self {
            ShareStrategy::Random => members.get(rand::random_range(0..members.len().max(1))),
            ShareStrategy::RoundRobin => members.get(choice.turn % members.len().max(1)),
            ShareStrategy::LocalFirst => local_first(members, choice),
            ShareStrategy::Sticky => heaviest(members, choice.share),
            ShareStrategy::HashClientid => heaviest(members, choice.publisher),
            ShareStrategy::HashTopic => heaviest(members, choice.topic),
        }
    }
}

/// Chooses the members for one message. Publishing, reassigning and the dry run share it, so they agree.
#[derive(Clone, Copy)]
pub(crate) struct Chooser<'a> {
    pub strategy: ShareStrategy,
    /// The publisher's node.
    pub node: NodeId,
    pub publisher: &'a str,
    pub topic: &'a str,
}

impl Chooser<'_> {
    /// Each group with its member. The round-robin counter advances from group to group.
    pub fn members(
        self,
        groups: &[ShareGroup],
        turn: usize,
    ) -> impl Iterator<Item = (&ShareGroup, Option<&GroupMember>)> {
        let groups = groups.iter().enumerate();
        groups.map(move |(at, group)| (group, self.member(group, turn.wrapping_add(at))))
    }

    /// A member other than `leaver`. Tries at most one turn for each member.
    pub fn successor<'g>(
        self,
        group: &'g ShareGroup,
        leaver: &str,
        mut next_turn: impl FnMut() -> usize,
    ) -> Option<&'g GroupMember> {
        let mut tried = group
            .members
            .iter()
            .filter_map(|_| self.member(group, next_turn()));
        tried.find(|member| *member.client_id != *leaver)
    }

    fn member(self, group: &ShareGroup, turn: usize) -> Option<&GroupMember> {
        let choice = Choice {
            turn,
            node: self.node,
            share: &group.share,
            publisher: self.publisher,
            topic: self.topic,
        };
        self.strategy.choose(&group.members, &choice)
    }
}

fn local_first<'m>(members: &'m [GroupMember], choice: &Choice<'_>) -> Option<&'m GroupMember> {
    let is_local = |member: &&GroupMember| member.node == choice.node;
    let count = members.iter().filter(is_local).count();
    if count == 0 {
        return members.get(choice.turn % members.len().max(1));
    }
    members.iter().filter(is_local).nth(choice.turn % count)
}

fn heaviest<'m>(members: &'m [GroupMember], key: &str) -> Option<&'m GroupMember> {
    members.iter().max_by_key(|member| {
        let mut hasher = rustc_hash::FxHasher::default();
        (key, &*member.client_id).hash(&mut hasher);
        // The lower bits of this hash alone are not well mixed.
        (
            hasher
                .finish()
                .rotate_left(26)
                .wrapping_mul(0x9E37_79B9_7F4A_7C15),
            &member.client_id,
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn members(count: u64) -> Vec<GroupMember> {
        (0..count)
            .map(|number| GroupMember {
                client_id: format!("member-{number}").into(),
                is_stranded: false,
                recipient: Default::default(),
                node: (1 + number % 3).into(),
                options: 1,
                subscription_id: 0,
            })
            .collect()
    }

    fn choice<'a>(turn: usize, publisher: &'a str, topic: &'a str) -> Choice<'a> {
        Choice {
            turn,
            node: 2.into(),
            share: "group",
            publisher,
            topic,
        }
    }

    #[test]
    fn round_robin_picks_each_member_in_turn() {
        let members = members(3);
        let chosen: Vec<_> = (0..6)
            .filter_map(|turn| ShareStrategy::RoundRobin.choose(&members, &choice(turn, "p", "t")))
            .map(|member| member.client_id.to_string())
            .collect();
        assert_eq!(&chosen[..3], &chosen[3..]);
        assert_eq!(
            chosen[..3]
                .iter()
                .collect::<std::collections::BTreeSet<_>>()
                .len(),
            3
        );
    }

    #[test]
    fn local_first_picks_a_remote_member_only_if_there_is_no_local_one() {
        let members = members(6);
        for turn in 0..10 {
            let chosen = ShareStrategy::LocalFirst.choose(&members, &choice(turn, "p", "t"));
            assert_eq!(chosen.map(|member| member.node), Some(2.into()));
        }
        let remote: Vec<_> = members.into_iter().filter(|m| m.node != 2.into()).collect();
        let chosen = ShareStrategy::LocalFirst.choose(&remote, &choice(0, "p", "t"));
        assert!(chosen.is_some());
    }

    #[test]
    fn a_key_keeps_its_member_when_another_one_leaves() {
        let all = members(10);
        let topics: Vec<String> = (0..200).map(|number| format!("topic/{number}")).collect();
        let of = |members: &[GroupMember], topic: &str| {
            let chosen = ShareStrategy::HashTopic.choose(members, &choice(0, "p", topic));
            chosen.map(|member| member.client_id.clone())
        };
        let leaver = all[3].client_id.clone();
        let fewer: Vec<_> = all
            .iter()
            .filter(|m| m.client_id != leaver)
            .cloned()
            .collect();
        let mut shares = BTreeMap::new();
        for topic in &topics {
            let before = of(&all, topic);
            *shares.entry(before.clone()).or_insert(0) += 1;
            if before.as_deref() != Some(&*leaver) {
                assert_eq!(of(&fewer, topic), before, "{topic}");
            }
        }
        assert_eq!(shares.len(), 10, "every member has a share: {shares:?}");
    }

    #[test]
    fn sticky_takes_one_member_for_all_publishers_and_topics() {
        let members = members(5);
        let first = ShareStrategy::Sticky.choose(&members, &choice(0, "p", "t"));
        let other = ShareStrategy::Sticky.choose(&members, &choice(7, "q", "u"));
        assert_eq!(first.map(|m| &m.client_id), other.map(|m| &m.client_id));
    }

    const CHOOSER: Chooser<'static> = Chooser {
        strategy: ShareStrategy::RoundRobin,
        node: NodeId(1),
        publisher: "p",
        topic: "t",
    };

    fn group(count: u64) -> ShareGroup {
        ShareGroup {
            members: members(count),
            ..ShareGroup::default()
        }
    }

    #[test]
    fn groups_on_one_topic_each_rotate_through_their_members() {
        let groups = [group(2), group(2)];
        let chosen = |turn| {
            let members = CHOOSER
                .members(&groups, turn)
                .filter_map(|(_, member)| member);
            Vec::from_iter(members.map(|member| &*member.client_id))
        };
        assert_eq!(chosen(0), ["member-0", "member-1"]);
        assert_eq!(chosen(1), ["member-1", "member-0"]);
    }

    #[test]
    fn a_member_that_left_is_not_its_own_successor() {
        for (count, expected) in [(1, None), (2, Some("member-1"))] {
            let (group, mut turns) = (group(count), 0..);
            let successor = CHOOSER.successor(&group, "member-0", || turns.next().unwrap_or(0));
            assert_eq!(successor.map(|member| &*member.client_id), expected);
        }
    }
}
