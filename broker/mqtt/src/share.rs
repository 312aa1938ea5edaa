//! Chooses the member of a share group that gets a message (MQTT 5 §4.8.2).
//!
//! Every choice has two steps: [`candidates`] prefers the connected members, and [`Choice::among`] takes one of them.
//!
//! | message | chosen by | strategy |
//! | --- | --- | --- |
//! | a publication, also when it is reassigned from an ordinary member | a shard | the configured one |
//! | an orphan | the leader of the queues | [`Choice::in_turn`] |
//! | a will | the table, on every node | [`Choice::in_turn`] |
//!
//! Unless the strategy [pins](ShareStrategy::pins) messages, a shard then passes over a member with a [`Load`].
//!
//! A strategy sees the [`Member`]s, which shards cache until the group changes, and the [`Choice`], which is built for
//! each message. So an input that changes between messages belongs into `Choice`. No input may need another node's
//! answer, because routing never waits.

use std::hash::{Hash, Hasher};

/// Defines the strategies with their names, so that no list of them can be incomplete.
macro_rules! strategies {
    ($($(#[$attribute:meta])* $variant:ident = $name:literal,)+) => {
        /// The rule for choosing a member.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum ShareStrategy {
            $($(#[$attribute])* $variant,)+
        }

        impl ShareStrategy {
            /// All strategies.
            pub const ALL: &[ShareStrategy] = &[$(Self::$variant),+];

            /// The name in settings and API responses.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

strategies! {
    /// A random member.
    Random = "random",
    /// Each member in turn. Each shard has a counter for each topic.
    #[default]
    RoundRobin = "round_robin",
    /// Round-robin over the members on the publisher's node. Other members are chosen only if it has none.
    LocalFirst = "local_first",
    /// One member gets everything for as long as it is connected.
    Sticky = "sticky",
    /// All messages of one publisher go to one member.
    HashClientid = "hash_clientid",
    /// All messages on one topic go to one member.
    HashTopic = "hash_topic",
}

impl ShareStrategy {
    /// The strategy with this [name](Self::name).
    pub fn named(name: &str) -> Option<ShareStrategy> {
        Self::ALL.iter().copied().find(|known| known.name() == name)
    }

    /// Whether certain messages must stay with one member, even if it is busy.
    pub fn pins(self) -> bool {
        match self {
            Self::Random | Self::RoundRobin | Self::LocalFirst => false,
            Self::Sticky | Self::HashClientid | Self::HashTopic => true,
        }
    }
}

/// A member is stalled when it has not acknowledged a message of this age.
const STALLED_MS: u64 = 2_000;
/// The same while messages wait behind its window. A member that keeps up clears a burst sooner.
const STALLED_WITH_WAITING_MS: u64 = 500;
/// The most other members that a job tries because of stalled members, and then because of full ones.
const HOPS_FROM_STALLED_MAX: usize = 8;
const HOPS_FROM_FULL_MAX: usize = 64;

/// The messages that a member has not acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    /// The age of the oldest; 0 if there is none.
    pub oldest_ms: u64,
    /// The number of those that wait behind the window.
    pub waiting: usize,
    /// Whether the queue has no room for another.
    pub is_full: bool,
}

/// How fit a member is for another job, the fittest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Load {
    /// It keeps up.
    Free,
    /// It has room, but acknowledges late or never.
    Stalled,
    /// It would drop a message.
    Full,
}

impl Backlog {
    /// The load that this backlog means.
    pub fn load(self) -> Load {
        let stalled_ms = match self.waiting {
            0 => STALLED_MS,
            _ => STALLED_WITH_WAITING_MS,
        };
        match (self.is_full, self.oldest_ms >= stalled_ms) {
            (true, _) => Load::Full,
            (false, true) => Load::Stalled,
            (false, false) => Load::Free,
        }
    }
}

impl Load {
    /// A member with this load, in a group with `others` more, hands on a job that has made fewer hops than this.
    pub fn hops_max(self, others: usize) -> usize {
        let from_stalled = others.min(HOPS_FROM_STALLED_MAX);
        match self {
            Load::Free => 0,
            Load::Stalled => from_stalled,
            Load::Full => from_stalled + others.min(HOPS_FROM_FULL_MAX),
        }
    }
}

/// The facts about a member that a strategy may use.
pub trait Member {
    /// Its client identifier.
    fn client_id(&self) -> &str;
    /// The node that owns its session.
    fn node(&self) -> u64;
}

/// The members that can be chosen, in their order: the connected ones, or all if none is connected.
pub fn candidates<M>(mut members: Vec<M>, is_connected: impl Fn(&M) -> bool) -> Vec<M> {
    if members.iter().any(&is_connected) {
        members.retain(is_connected);
    }
    members
}

/// The inputs of the choice for one message and one group.
#[derive(Clone, Copy, Debug)]
pub struct Choice<'a> {
    /// The rule.
    pub strategy: ShareStrategy,
    /// Counts the choices. For [`ShareStrategy::Random`] the caller supplies a random number.
    pub counter: u64,
    /// The publisher's node.
    pub node: u64,
    /// Share name.
    pub share: &'a str,
    /// The publisher's client identifier.
    pub publisher: &'a str,
    /// The topic name.
    pub topic: &'a str,
}

impl Choice<'_> {
    /// Round-robin, whatever a node has configured. The table applies this to its log, so its result must never change.
    pub fn in_turn(counter: u64) -> Choice<'static> {
        Choice {
            strategy: ShareStrategy::RoundRobin,
            counter,
            node: 0,
            share: "",
            publisher: "",
            topic: "",
        }
    }

    /// The candidate that gets the message; `None` only when there are none.
    pub fn among<'m, M: Member>(&self, candidates: &'m [M]) -> Option<&'m M> {
        if let [only] = candidates {
            return Some(only);
        }
        match self.strategy {
            ShareStrategy::Random | ShareStrategy::RoundRobin => {
                candidates.get(self.place(candidates.len())?)
            }
            ShareStrategy::LocalFirst => self.local_first(candidates),
            ShareStrategy::Sticky => heaviest(candidates, self.share),
            ShareStrategy::HashClientid => heaviest(candidates, self.publisher),
            ShareStrategy::HashTopic => heaviest(candidates, self.topic),
        }
    }

    fn place(&self, count: usize) -> Option<usize> {
        Some(self.counter.checked_rem(count as u64)? as usize)
    }

    fn local_first<'m, M: Member>(&self, candidates: &'m [M]) -> Option<&'m M> {
        let mut local = candidates
            .iter()
            .filter(|member| member.node() == self.node);
        match self.place(local.clone().count()) {
            Some(place) => local.nth(place),
            None => candidates.get(self.place(candidates.len())?),
        }
    }
}

/// Rendezvous hashing: hashes each member's name with the key, and takes the highest value. So it needs no state, all
/// nodes agree, and when a member leaves, only its own keys move.
fn heaviest<'m, M: Member>(candidates: &'m [M], key: &str) -> Option<&'m M> {
    candidates.iter().max_by_key(|&member| {
        let mut hasher = rustc_hash::FxHasher::default();
        (key, member.client_id()).hash(&mut hasher);
        // The lower bits of this hash alone are not well mixed.
        let weight = hasher.finish().rotate_left(26);
        (
            weight.wrapping_mul(0x9E37_79B9_7F4A_7C15),
            member.client_id(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    impl Member for (String, u64) {
        fn client_id(&self) -> &str {
            &self.0
        }

        fn node(&self) -> u64 {
            self.1
        }
    }

    /// Members on the nodes 1, 2, 3, 1, and so on.
    fn members(count: u64) -> Vec<(String, u64)> {
        let member = |number| (format!("member-{number}"), 1 + number % 3);
        (0..count).map(member).collect()
    }

    fn choice(strategy: ShareStrategy, counter: u64) -> Choice<'static> {
        Choice {
            strategy,
            counter,
            node: 2,
            share: "group",
            publisher: "p",
            topic: "t",
        }
    }

    #[test]
    fn a_job_that_is_handed_round_rests_with_a_member_of_the_lowest_load() {
        let loads = [Load::Free, Load::Stalled, Load::Full];
        for pattern in 0..3_usize.pow(4) {
            let ring = [1_usize, 3, 9, 27].map(|digit| loads[pattern / digit % 3]);
            let hops = (0_usize..9).find(|hops| *hops >= ring[*hops % 4].hops_max(3));
            assert_eq!(hops.map(|hops| &ring[hops % 4]), ring.iter().min());
        }
        assert_eq!(Load::Full.hops_max(0), 0);
    }

    #[test]
    fn offline_members_are_candidates_only_if_none_is_connected() {
        let is_even = |number: &u8| number.is_multiple_of(2);
        assert_eq!(candidates(vec![4, 1, 2], is_even), [4, 2]);
        assert_eq!(candidates(vec![3, 1], is_even), [3, 1]);
    }

    #[test]
    fn the_choice_in_turn_is_the_counter_modulo_the_candidates() {
        let members = members(3);
        for (counter, place) in [(0, 0), (1, 1), (5, 2), (1 << 32, 1)] {
            assert_eq!(Choice::in_turn(counter).among(&members), members.get(place));
        }
    }

    #[test]
    fn every_strategy_chooses_a_member_unless_there_is_none() {
        for strategy in ShareStrategy::ALL {
            for count in 0..4 {
                let is_chosen = choice(*strategy, 7).among(&members(count)).is_some();
                assert_eq!(is_chosen, count > 0, "{strategy:?}");
            }
        }
    }

    #[test]
    fn local_first_picks_a_remote_member_only_if_there_is_no_local_one() {
        let mut members = members(6);
        for (counter, place) in [(0, 1), (1, 4), (2, 1)] {
            let chosen = choice(ShareStrategy::LocalFirst, counter).among(&members);
            assert_eq!(chosen, members.get(place));
        }
        members.retain(|member| member.node() != 2);
        assert_eq!(
            choice(ShareStrategy::LocalFirst, 3).among(&members),
            members.get(3)
        );
    }

    #[test]
    fn a_key_keeps_its_member_when_another_one_leaves() {
        let (all, mut fewer) = (members(10), members(10));
        let leaver = fewer.remove(3);
        let mut chosen = BTreeSet::new();
        for topic in (0..200).map(|number| format!("topic/{number}")) {
            let choice = Choice {
                topic: &topic,
                ..choice(ShareStrategy::HashTopic, 0)
            };
            let before = choice.among(&all);
            chosen.insert(before);
            if before != Some(&leaver) {
                assert_eq!(choice.among(&fewer), before, "{topic}");
            }
        }
        assert_eq!(chosen.len(), 10, "every member has a share");
    }

    #[test]
    fn sticky_takes_one_member_for_all_publishers_and_topics() {
        let members = members(5);
        let other = Choice {
            publisher: "q",
            topic: "u",
            ..choice(ShareStrategy::Sticky, 7)
        };
        assert_eq!(
            choice(ShareStrategy::Sticky, 0).among(&members),
            other.among(&members)
        );
    }
}
