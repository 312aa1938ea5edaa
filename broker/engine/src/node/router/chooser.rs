//! Applies the configured [share strategy](raftmq_mqtt::share) to the groups of a route.

use super::destinations::{GroupMember, ShareGroup};
use raftmq_mqtt::share::{Choice, Member, ShareStrategy};
use raftmq_store::table::NodeId;

impl Member for GroupMember {
    fn client_id(&self) -> &str {
        &self.client_id
    }

    fn node(&self) -> u64 {
        self.node.into()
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
            strategy: self.strategy,
            counter: match self.strategy {
                ShareStrategy::Random => rand::random(),
                _ => turn as u64,
            },
            node: self.node.into(),
            share: &group.share,
            publisher: self.publisher,
            topic: self.topic,
        };
        choice.among(&group.members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn the_random_strategy_does_not_follow_the_counter() {
        let chooser = Chooser {
            strategy: ShareStrategy::Random,
            ..CHOOSER
        };
        let group = group(2);
        let chosen = || chooser.member(&group, 0).map(Member::client_id);
        let first = chosen();
        assert!((0..200).any(|_| chosen() != first));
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
