//! Which member of a share group gets a publication, and why it is that one.

use super::verdict::Choice;
use crate::node::{ExplainedGroup, ExplainedSubscriber};
use raftmq_mqtt::share::ShareStrategy;

/// The choice in one group.
pub(super) struct Picking<'a> {
    group: &'a ExplainedGroup,
    strategy: ShareStrategy,
    /// Connected members are preferred.
    somebody_is_connected: bool,
}

impl<'a> Picking<'a> {
    pub(super) fn new(group: &'a ExplainedGroup, strategy: &str) -> Self {
        Self {
            group,
            // A newer node may name a strategy that this one does not know.
            strategy: ShareStrategy::named(strategy).unwrap_or_default(),
            somebody_is_connected: group.members.iter().any(|m| m.connected && m.node_is_up),
        }
    }

    pub(super) fn choice(&self, member: &ExplainedSubscriber) -> Choice {
        let can_be_chosen = (member.node_is_up && member.connected) || !self.somebody_is_connected;
        match &self.group.picked {
            Some(picked) if *picked == member.client_id => Choice::ThisMember,
            None if can_be_chosen && self.strategy == ShareStrategy::Random => Choice::AnyMember,
            _ => Choice::AnotherMember,
        }
    }

    /// A human-readable explanation of the choice.
    pub(super) fn why(&self) -> String {
        let n = self.group.candidates;
        match (&self.group.picked, n, self.strategy) {
            (_, 0, _) => {
                "no member is on a node that is up, and none has a persistent session".to_owned()
            }
            (None, ..) | (_, 2.., ShareStrategy::Random) => {
                format!("each message goes to any of {n} members, at random")
            }
            (Some(_), 1, _) => {
                "it is the only one that can be chosen: connected members come first".to_owned()
            }
            (Some(_), _, ShareStrategy::Sticky) => format!(
                "it gets everything for as long as it is connected: one of {n} members, chosen by the group's name"
            ),
            (Some(_), _, ShareStrategy::HashClientid) => format!(
                "it gets everything from this publisher: one of {n} members, chosen by the publisher's client identifier"
            ),
            (Some(_), _, ShareStrategy::HashTopic) => {
                format!("it gets everything on this topic: one of {n} members, chosen by the topic")
            }
            (Some(_), _, ShareStrategy::LocalFirst) => format!(
                "it is its turn among {n} members: those on the publisher's node come first, and each topic goes round them"
            ),
            (Some(_), _, ShareStrategy::RoundRobin) => format!(
                "it is its turn among {n} members: connected ones come first, and each topic goes round them"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(picked: Option<&str>, candidates: u64) -> ExplainedGroup {
        let member = |client_id: &str, connected| ExplainedSubscriber {
            client_id: client_id.into(),
            connected,
            node_is_up: true,
            ..Default::default()
        };
        ExplainedGroup {
            members: vec![member("a", true), member("b", true), member("c", false)],
            picked: picked.map(str::to_owned),
            candidates,
            ..Default::default()
        }
    }

    #[test]
    fn each_strategy_has_a_reason_of_its_own() {
        let group = group(Some("a"), 2);
        let strategies = ShareStrategy::ALL;
        let why = |strategy: &ShareStrategy| Picking::new(&group, strategy.name()).why();
        let reasons: Vec<_> = strategies.iter().map(why).collect();
        let different: std::collections::BTreeSet<_> = reasons.iter().collect();
        assert_eq!(different.len(), strategies.len(), "{reasons:?}");
    }

    #[test]
    fn the_random_strategy_may_pick_any_eligible_member() {
        let group = group(None, 2);
        let picking = Picking::new(&group, "random");
        let choices: Vec<_> = group.members.iter().map(|m| picking.choice(m)).collect();
        let (any, other) = (Choice::AnyMember, Choice::AnotherMember);
        assert_eq!(choices, [any, any, other]);
        assert!(picking.why().contains("random"));
    }
}
