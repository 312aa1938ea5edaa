//! A dry run of routing: lists the subscribers that would get a publication, with their state in the table.
//!
//! The eligible members and the merging of overlapping subscriptions come from the code that a shard calls. This module
//! adds the sessions and filters behind them. A receiving node decides the same way from its copy of the table, so one
//! table shows the whole route. A topic can have a million subscribers, so only the first are read.

use super::{
    ShareStrategy,
    addressees::Recipient,
    chooser::Chooser,
    destinations::{GroupMember, LocalSubscriber, Resolver, local_subscriber},
    merging::{NO_LOCAL, merge_overlapping},
    p2p::p2p_member,
};
use raftmq_store::table::{NodeId, Subscriber, Table};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The result of a dry run.
#[derive(Debug, Default)]
pub struct Explanation {
    /// Index of the last log entry that the table shows.
    pub applied_index: u64,
    /// Filters that match.
    pub filters: BTreeSet<Arc<str>>,
    /// Ordinary subscribers on all nodes, in order of client identifier.
    pub subscribers: Vec<Explained>,
    /// Share groups, in order of (filter, share).
    pub groups: Vec<ExplainedGroup>,
    /// Whether subscribers or members were left out.
    pub more: bool,
    /// Whether a subscriber or an eligible member gets QoS 1 and 2 from a replicated queue.
    pub needs_queues: bool,
    /// Whether the publisher has a persistent session.
    pub publisher_is_persistent: bool,
}

/// A subscriber and its session.
#[derive(Clone, Debug)]
pub struct Explained {
    /// The merged delivery.
    pub subscriber: LocalSubscriber,
    /// The subscriber's matching filters.
    pub filters: Vec<Arc<str>>,
    /// The node that owns the session.
    pub node: NodeId,
    /// The epoch of the session's claim.
    pub epoch: u64,
    /// Whether the table shows the client as connected.
    pub connected: bool,
    /// Whether the session's node is up.
    pub node_is_up: bool,
    /// Whether the session has a replicated queue.
    pub is_persistent: bool,
}

/// A share group and its choice.
#[derive(Debug)]
pub struct ExplainedGroup {
    /// Name of the group.
    pub share: Arc<str>,
    /// Topic filter of the group.
    pub filter: Arc<str>,
    /// All members, in order of client identifier.
    pub members: Vec<Explained>,
    /// The member that would get the message. `None` if no member can get it, or if the choice is random.
    pub picked: Option<Arc<str>>,
    /// The number of eligible members.
    pub candidates: usize,
}

/// A filter and a share group.
type GroupKey = (Arc<str>, Arc<str>);

/// The parameters of a dry run.
#[derive(Clone, Copy, Debug)]
pub struct DryRun<'a> {
    /// The publisher's node.
    pub node: NodeId,
    /// Topic name.
    pub topic: &'a str,
    /// The publisher's client identifier.
    pub publisher: &'a str,
    /// The only receiver, if the publisher addresses one client.
    pub addressee: Option<&'a str>,
    /// The round-robin counter of the publisher's shard.
    pub turn: usize,
    /// The share strategy of the publisher's node.
    pub strategy: ShareStrategy,
    /// Maximum number of subscribers to list.
    pub limit: usize,
}

impl Explained {
    /// Whether No Local keeps the messages of this publisher from the subscriber.
    pub fn is_spared(&self, publisher: &str) -> bool {
        self.subscriber.options & NO_LOCAL != 0 && *self.subscriber.client_id == *publisher
    }
}

/// The topic stands for the receiver's filter, because the rules for subscriptions judge such a message.
fn explain_addressed(table: &Table, run: &DryRun<'_>, addressee: &str) -> Explanation {
    let member = p2p_member(table, addressee);
    let subscribers = member.iter().filter_map(|member| {
        let subscriber = LocalSubscriber {
            client_id: member.client_id.clone(),
            options: member.options,
            subscription_ids: Vec::new(),
            only_own: false,
        };
        explained(table, subscriber, vec![run.topic.into()])
    });
    Explanation {
        applied_index: table.applied_index(),
        subscribers: subscribers.collect(),
        needs_queues: member.iter().any(GroupMember::is_queued),
        publisher_is_persistent: Recipient::of(table, run.publisher).is_persistent,
        ..Explanation::default()
    }
}

/// Explains where a publication would go. Share groups choose among the members that `admits` accepts.
pub fn explain(
    table: &Table,
    run: &DryRun<'_>,
    admits: super::destinations::AdmitsMember<'_>,
) -> Explanation {
    if let Some(addressee) = run.addressee {
        return explain_addressed(table, run, addressee);
    }
    let DryRun {
        node,
        topic,
        turn,
        limit,
        ..
    } = *run;
    let resolver = Resolver { node, shards: 1 };
    // The search for groups also passes all ordinary subscribers of this node.
    let mut has_groups = false;
    table.for_each_filter(topic, |filter| has_groups |= filter.shared > 0);
    let share_groups = match has_groups {
        true => resolver.share_groups(table, topic, &[], admits),
        false => Vec::new(),
    };
    let (matched, first) = table.first_subscribers(topic, limit.saturating_add(1));
    let (mut all, mut filters) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for listed in first {
        let (client_id, subscription) = (&listed.session.client_id, listed.subscription);
        let of_client = filters.entry(client_id.clone()).or_default();
        of_client.push(subscription.filter.clone());
        all.push(local_subscriber(Subscriber {
            client_id,
            filter: &subscription.filter,
            options: subscription.options,
            subscription_id: subscription.id,
        }));
    }
    merge_overlapping(&mut all);
    let mut eligible = share_groups.iter().flat_map(|group| &group.members);
    let needs_queues = table.has_queued_subscribers(topic) || eligible.any(GroupMember::is_queued);
    let mut left = limit;
    let more = all.len() > left;
    all.truncate(left);
    left -= all.len();
    let subscribers = all.into_iter().filter_map(|subscriber| {
        let filters = filters.remove(&subscriber.client_id);
        explained(table, subscriber, filters.unwrap_or_default())
    });
    let mut explanation = Explanation {
        applied_index: table.applied_index(),
        filters: matched.into_iter().cloned().collect(),
        subscribers: subscribers.collect(),
        more,
        needs_queues,
        publisher_is_persistent: Recipient::of(table, run.publisher).is_persistent,
        ..Explanation::default()
    };
    let chooser = Chooser {
        strategy: run.strategy,
        node,
        publisher: run.publisher,
        topic,
    };
    let chosen: BTreeMap<Box<str>, _> = chooser
        .members(&share_groups, turn)
        .map(|(group, picked)| {
            let is_certain = run.strategy != ShareStrategy::Random || group.members.len() == 1;

            let picked = picked.filter(|_| is_certain);
            (
                group.name.clone(),
                (picked.map(|m| m.client_id.clone()), group.members.len()),
            )
        })
        .collect();
    for ((filter, share), mut members) in groups(table, topic) {
        explanation.more |= members.len() > left;
        members.truncate(left);
        left -= members.len();
        explanation.filters.insert(filter.clone());
        let (picked, candidates) = chosen
            .get(&*format!("{share}/{filter}"))
            .cloned()
            .unwrap_or_default();
        explanation.groups.push(ExplainedGroup {
            share,
            filter,
            members,
            picked,
            candidates,
        });
    }
    explanation
}

fn explained(
    table: &Table,
    subscriber: LocalSubscriber,
    filters: Vec<Arc<str>>,
) -> Option<Explained> {
    let session = table.session(&subscriber.client_id)?;
    Some(Explained {
        filters,
        node: session.node,
        epoch: session.epoch.into(),
        connected: session.connected,
        node_is_up: table.is_node_up(session.node),
        is_persistent: session.is_persistent,
        subscriber,
    })
}

/// All members of the share groups, also those that cannot be chosen.
fn groups(table: &Table, topic: &str) -> BTreeMap<GroupKey, Vec<Explained>> {
    let mut groups: BTreeMap<GroupKey, Vec<Explained>> = BTreeMap::new();
    table.for_each_share_member(topic, |share, member| {
        let filters = vec![member.filter.clone()];
        let subscriber = local_subscriber(Subscriber {
            client_id: member.client_id,
            filter: member.filter,
            options: member.options,
            subscription_id: member.subscription_id,
        });
        let key = (member.filter.clone(), share.clone());
        groups
            .entry(key)
            .or_default()
            .extend(explained(table, subscriber, filters));
    });
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_proto::v1::{self, op::Kind};

    /// Commands that nodes 1 and 2 propose after both have come up.
    #[derive(Default)]
    struct Log {
        table: Table,
        index: u64,
        seq: [u64; 3],
    }

    impl Log {
        fn new() -> Log {
            let mut log = Log::default();
            for node in [1, 2] {
                log.run(
                    node,
                    Kind::NodeUp(v1::NodeUp {
                        node_id: node,
                        incarnation: 1,
                        ..Default::default()
                    }),
                );
            }
            log
        }

        fn run(&mut self, node: u64, kind: Kind) {
            self.index += 1;
            self.seq[node as usize] += 1;
            let batch = v1::Batch {
                node_id: node,
                incarnation: 1,
                first_seq: self.seq[node as usize],
                ops: vec![v1::Op { kind: Some(kind) }],
            };
            let batches = vec![batch];
            self.table.apply(self.index, &v1::Entry { batches });
        }

        fn client(&mut self, node: u64, client_id: &str, subscriptions: &[(&str, &str, u32)]) {
            self.run(
                node,
                Kind::ClaimSession(v1::ClaimSession {
                    client_id: client_id.into(),
                    node_id: node,
                    expiry_seconds: 60,
                    ..Default::default()
                }),
            );
            let epoch = self.epoch(client_id);
            let subscriptions =
                subscriptions
                    .iter()
                    .map(|(filter, share, options)| v1::Subscription {
                        filter: (*filter).into(),
                        share: (*share).into(),
                        options: *options,
                        ..Default::default()
                    });
            self.run(
                node,
                Kind::Subscribe(v1::Subscribe {
                    client_id: client_id.into(),
                    epoch,
                    subscriptions: subscriptions.collect(),
                    ..Default::default()
                }),
            );
        }

        fn epoch(&self, client_id: &str) -> u64 {
            let session = self.table.session(client_id);
            session.map_or(0, |session| session.epoch.into())
        }

        fn offline(&mut self, node: u64, client_id: &str) {
            let epoch = self.epoch(client_id);
            self.run(
                node,
                Kind::ReleaseSession(v1::ReleaseSession {
                    client_id: client_id.into(),
                    epoch,
                    ..Default::default()
                }),
            );
        }

        fn down(&mut self, node: u64) {
            self.run(
                1,
                Kind::NodeDown(v1::NodeDown {
                    node_id: node,
                    incarnation: 1,
                    ..Default::default()
                }),
            );
        }

        fn explain(&self, topic: &str, turn: usize, limit: usize) -> Explanation {
            self.explain_by(ShareStrategy::RoundRobin, topic, turn, limit)
        }

        fn explain_by(
            &self,
            strategy: ShareStrategy,
            topic: &str,
            turn: usize,
            limit: usize,
        ) -> Explanation {
            let run = DryRun {
                node: NodeId(1),
                topic,
                publisher: "",
                addressee: None,
                turn,
                strategy,
                limit,
            };
            explain(&self.table, &run, &|_, _| true)
        }
    }

    fn ids(explained: &[Explained]) -> Vec<&str> {
        explained.iter().map(|e| &*e.subscriber.client_id).collect()
    }

    #[test]
    fn subscribers_of_all_nodes_are_listed_with_their_matching_filters() {
        let mut log = Log::new();
        log.client(2, "b", &[("a/+", "", 1), ("a/#", "", 2), ("x", "", 0)]);
        log.client(1, "a", &[("a/b", "", 0)]);
        let found = log.explain("a/b", 0, 10);
        assert_eq!(ids(&found.subscribers), ["a", "b"]);
        let filters: Vec<_> = found.filters.iter().map(|f| &**f).collect();
        assert_eq!(filters, ["a/#", "a/+", "a/b"]);
        let b = &found.subscribers[1];
        assert_eq!((b.node, b.epoch), (NodeId(2), log.epoch("b")));
        assert_eq!((b.filters.len(), b.subscriber.options), (2, 2));
        assert_eq!(found.applied_index, log.index);
        assert!(!found.more);
    }

    #[test]
    fn a_topic_without_subscribers_has_an_empty_explanation() {
        let found = Log::new().explain("a", 0, 10);
        assert!(
            found.subscribers.is_empty() && found.groups.is_empty() && found.filters.is_empty()
        );
    }

    #[test]
    fn members_take_turns_and_offline_ones_are_listed_but_not_picked() {
        let mut log = Log::new();
        for (node, client) in [(1, "a"), (2, "b"), (1, "c")] {
            log.client(node, client, &[("t", "g", 1)]);
        }
        log.offline(1, "a");
        let picked = |turn| log.explain("t", turn, 10).groups[0].picked.clone();
        assert_eq!(picked(0).as_deref(), Some("b"));
        assert_eq!(picked(1).as_deref(), Some("c"));
        let found = log.explain("t", 0, 10);
        assert_eq!(ids(&found.groups[0].members), ["a", "b", "c"]);
        assert_eq!(found.groups[0].candidates, 2);
        assert!(!found.groups[0].members[0].connected);
    }

    #[test]
    fn a_random_pick_is_unknown_unless_there_is_only_one_member() {
        let mut log = Log::new();
        log.client(1, "a", &[("t", "g", 1)]);
        let picked = |log: &Log| {
            let found = log.explain_by(ShareStrategy::Random, "t", 0, 10);
            (found.groups[0].picked.clone(), found.groups[0].candidates)
        };
        assert_eq!(picked(&log), (Some("a".into()), 1));
        log.client(2, "b", &[("t", "g", 1)]);
        assert_eq!(picked(&log), (None, 2));
    }

    #[test]
    fn sessions_on_a_down_node_are_marked_as_such() {
        let mut log = Log::new();
        log.client(2, "b", &[("t", "", 1), ("t", "g", 1)]);
        log.down(2);
        let found = log.explain("t", 0, 10);
        assert!(!found.subscribers[0].node_is_up);
        assert!(found.needs_queues && !log.explain("other", 0, 10).needs_queues);
        assert_eq!(
            (
                found.groups[0].picked.as_deref(),
                found.groups[0].candidates
            ),
            (Some("b"), 1),
            "messages for the group are queued for it"
        );
        assert_eq!(ids(&found.groups[0].members), ["b"]);
    }

    #[test]
    fn subscribers_beyond_the_limit_are_omitted_and_the_truncation_is_reported() {
        let mut log = Log::new();
        for client in ["a", "b", "c"] {
            log.client(1, client, &[("t", "", 1), ("t", "g", 1)]);
        }
        let cut = log.explain("t", 0, 2);
        assert_eq!((ids(&cut.subscribers), cut.more), (vec!["a", "b"], true));
        let cut = log.explain("t", 0, 4);
        assert_eq!((cut.groups[0].members.len(), cut.more), (1, true));
        assert!(cut.groups[0].picked.is_some());
        assert!(!log.explain("t", 0, 6).more);
    }

    #[test]
    fn only_the_first_subscribers_of_a_large_topic_are_read_but_all_its_filters_are_named() {
        let mut log = Log::new();
        for n in 0..1_000 {
            log.client(1 + n % 2, &format!("{n:05}"), &[("t", "", 1), ("+", "", 0)]);
        }
        log.client(1, "last", &[("#", "", 1)]);
        let found = log.explain("t", 0, 2);
        assert_eq!(
            (ids(&found.subscribers), found.more),
            (vec!["00000", "00001"], true)
        );
        assert_eq!(
            (found.filters.len(), found.subscribers[1].filters.len()),
            (3, 2)
        );
        assert_eq!(log.table.first_subscribers("t", 5).1.len(), 10);
    }

    #[test]
    fn round_robin_advances_from_group_to_group_as_in_a_publish() {
        let mut log = Log::new();
        for client in ["a", "b"] {
            log.client(1, client, &[("t", "g", 1), ("t", "h", 1)]);
        }
        let found = log.explain("t", 0, 10);
        let picked: Vec<_> = found.groups.iter().map(|g| g.picked.as_deref()).collect();
        assert_eq!(picked, [Some("a"), Some("b")]);
    }
}
