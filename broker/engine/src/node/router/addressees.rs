//! The subscribers of a topic on all nodes, for messages that travel through the replicated queues. A record names each
//! of its receivers, whereas a link carries a message once for all subscribers of a node.

use super::{
    destinations::{GroupMember, LocalSubscriber, Resolver, local_subscriber},
    merging::{NO_LOCAL, QOS_BITS, RETAIN_AS_PUBLISHED, merge_overlapping, own_messages},
    meter::ALLOCATION_BYTES,
    pending::{PendingSubscription, Unconfirmed},
};
use raftmq_mqtt::publication::Publication;
use raftmq_net::connect_request::RESERVED_PREFIX;
use raftmq_store::{
    queues::{Options, Path, Target},
    table::{self, Epoch, NodeId, Selection, SessionId, Table},
};
use rustc_hash::FxHashSet;
use std::sync::Arc;

/// The QoS in a byte of subscription options.
fn granted_qos(options: u8) -> u8 {
    options & QOS_BITS
}

/// The facts about a session that decide the path of its messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recipient {
    /// The session.
    pub session: SessionId,
    /// Whether it has a replicated queue.
    pub is_persistent: bool,
    /// Whether publishers are acknowledged without waiting for that queue.
    pub in_memory: bool,
    /// Whether that queue may still await its import.
    pub is_inherited: bool,
}

impl Recipient {
    /// Looks up a subscriber's session.
    pub fn of(table: &Table, client_id: &str) -> Recipient {
        table
            .session(client_id)
            .map_or_else(Recipient::default, |session| Recipient {
                session: session.id,
                is_persistent: session.is_persistent,
                in_memory: session.in_memory,
                is_inherited: table.is_inherited(session),
            })
    }

    /// Whether a subscription with these options gets its QoS 1 and 2 messages from the replicated queue.
    pub fn is_queued(self, options: u8) -> bool {
        self.is_persistent && granted_qos(options) > 0
    }

    /// [MQTT-3.8.4-8], [MQTT-3.3.1-12], [MQTT-3.3.1-13]
    fn target<'a>(
        self,
        client_id: &'a str,
        options: u8,
        publication: &Publication<'_>,
    ) -> Target<'a> {
        let qos = granted_qos(options).min(publication.qos.number());
        Target {
            session: self.session,
            path: match (self.is_persistent && qos > 0, self.is_inherited) {
                (false, _) => Path::Direct(client_id),
                (true, false) => Path::Queue,
                (true, true) => Path::InheritedQueue(client_id),
            },
            options: Options {
                qos,
                retain: publication.retain && options & RETAIN_AS_PUBLISHED != 0,
                ..Options::default()
            },
        }
    }
}

/// A subscriber on any node, its overlapping subscriptions merged.
#[derive(Clone, Debug)]
pub struct Addressee {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// The node of its session.
    pub node: NodeId,
    /// Its session.
    pub recipient: Recipient,
    options: u8,
    packed_ids: Box<[[u8; 4]]>,
    only_own: bool,
}

impl Addressee {
    /// See [`Recipient::is_queued`].
    pub fn is_queued(&self) -> bool {
        self.recipient.is_queued(self.options)
    }

    /// The bytes that it keeps allocated. An outdated route can be the last owner of a client identifier.
    pub fn held_bytes(&self) -> usize {
        self.client_id.len()
            + match self.packed_ids.is_empty() {
                true => 0,
                false => ALLOCATION_BYTES + size_of_val(&*self.packed_ids),
            }
    }

    /// The subscriber as a target of a record, unless No Local excludes it [MQTT-3.8.3-3].
    #[inline(always)]
    pub fn target(&self, publication: &Publication<'_>) -> Option<Target<'_>> {
        let is_own = || *self.client_id == *publication.publisher;
        if (self.options & NO_LOCAL != 0 && is_own()) || (self.only_own && !is_own()) {
            return None;
        }
        let mut target = self
            .recipient
            .target(&self.client_id, self.options, publication);
        target.options.packed_ids = &self.packed_ids;
        Some(target)
    }

    /// Appends its [target](Addressee::target) to those of a record.
    pub fn append_target(&self, publication: &Publication<'_>, targets: &mut Vec<u8>) {
        if let Some(target) = self.target(publication) {
            target.append_to(targets);
        }
    }
}

impl From<&GroupMember> for Addressee {
    fn from(member: &GroupMember) -> Addressee {
        Addressee {
            client_id: member.client_id.clone(),
            node: member.node,
            recipient: member.recipient,
            options: member.options,
            packed_ids: Box::default(),
            only_own: false,
        }
    }
}

impl GroupMember {
    /// See [`Recipient::is_queued`].
    pub fn is_queued(&self) -> bool {
        self.recipient.is_queued(self.options)
    }

    /// Appends the chosen member of `group` to the targets of a record.
    pub fn append_target(&self, group: &str, publication: &Publication<'_>, targets: &mut Vec<u8>) {
        let id = (self.subscription_id != 0).then_some(self.subscription_id.to_le_bytes());
        let mut target = self
            .recipient
            .target(&self.client_id, self.options, publication);
        (target.options.packed_ids, target.options.group) = (id.as_slice(), group);
        target.append_to(targets);
    }
}

/// How many subscribers a topic has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// Its routes name all subscribers.
    Usual,
    /// See [`Table::is_crowded`].
    Crowded,
    /// Crowded, and the leader finds the subscribers with a queue. See [`Table::is_broadcast`].
    Broadcast,
}

impl Size {
    /// The size of a topic name.
    pub fn of(table: &Table, topic: &str) -> Size {
        match table.is_crowded(topic) {
            false => Size::Usual,
            true if table.is_broadcast(topic) => Size::Broadcast,
            true => Size::Crowded,
        }
    }
}

impl Resolver {
    /// The subscribers of `topic` outside share groups, also offline ones and those whose node is down. `pending` has
    /// the matching subscriptions that may not be in the table yet. Also returns the number of offline QoS 0
    /// subscriptions that it has left out of a crowd.
    pub fn addressees(
        &self,
        table: &Table,
        topic: &str,
        size: Size,
        pending: Vec<PendingSubscription>,
    ) -> (Vec<Addressee>, usize) {
        let (mut found, on_any_node) = (Vec::new(), |_| true);
        let mut unconfirmed = Unconfirmed::among(&pending);
        let mut add = |subscriber: table::Subscriber<'_>| {
            unconfirmed.confirm(&subscriber);
            found.push(local_subscriber(subscriber));
        };
        let mut queued = FxHashSet::default();
        if size == Size::Crowded {
            table.for_each_queued_subscriber(topic, |one| {
                queued.insert(one.client_id.clone());
                add(one);
            });
        }
        let absent = match size {
            Size::Usual => {
                table.for_each_subscriber(topic, on_any_node, add);
                None
            }
            _ => {
                table.for_each_in_crowd(topic, (Selection::Direct, None), RESERVED_PREFIX, |one| {
                    if !queued.contains(one.client_id) {
                        add(one);
                    }
                })
            }
        };
        let is_current = |new: &&PendingSubscription| {
            table
                .session(&new.client_id)
                .is_some_and(|session| u64::from(session.epoch) == new.epoch)
        };
        for new in unconfirmed.rest().filter(is_current) {
            found.push(local_subscriber(table::Subscriber {
                client_id: &new.client_id,
                filter: &new.filter,
                options: new.options,
                subscription_id: new.subscription_id,
            }));
        }
        let mut all = merged(table, found);
        if size == Size::Broadcast {
            all.retain(|one| !one.is_queued());
        }
        (all, absent.map_or(0, |absent| absent.of(Selection::Direct)))
    }
}

/// The next receivers of a broadcast, or of a sweep.
pub struct BroadcastSlice {
    /// The receivers.
    pub subscribers: Vec<Addressee>,
    /// The client identifier at which the slice ends; `None`: it is the last.
    pub upto: Option<Arc<str>>,
}

impl BroadcastSlice {
    /// The subscribers with a queue behind the client `after`, without the sessions that are younger than the log entry
    /// `routed_at`.
    pub fn find(table: &Table, topic: &str, routed_at: u64, after: &str) -> BroadcastSlice {
        let mut found = Vec::new();
        let upto = table.broadcast_slice(topic, after, |one| found.push(local_subscriber(one)));
        let mut subscribers = merged(table, found);
        let youngest = SessionId(Epoch::last_of(routed_at).into());
        subscribers.retain(|one| one.is_queued() && one.recipient.session <= youngest);
        BroadcastSlice { subscribers, upto }
    }

    /// See [`Table::slice_on_node`].
    pub fn on_node(
        table: &Table,
        topic: &str,
        place: (Selection, NodeId),
        after: &str,
        is_meant: impl Fn(&str) -> bool,
    ) -> BroadcastSlice {
        let mut found = Vec::new();
        let add = |one: table::Subscriber<'_>| found.push(local_subscriber(one));
        let upto = table.slice_on_node(topic, place, after, is_meant, add);
        let subscribers = merged(table, found);
        BroadcastSlice { subscribers, upto }
    }
}

/// The deliveries that one client gets on `topic` from its queue, outside share groups.
pub fn queued_addressees_of(table: &Table, topic: &str, client_id: &str) -> Vec<Addressee> {
    let mut found = Vec::new();
    table.for_each_subscription_to(topic, client_id, |one| found.push(local_subscriber(one)));
    let mut all = merged(table, found);
    all.retain(Addressee::is_queued);
    all
}

/// Merges the subscriptions of each client, and looks up its session.
fn merged(table: &Table, mut found: Vec<LocalSubscriber>) -> Vec<Addressee> {
    let own_messages = own_messages(&mut found);
    merge_overlapping(&mut found);
    let all = found
        .into_iter()
        .chain(own_messages)
        .filter_map(|subscriber| {
            let ids = subscriber.subscription_ids.iter();
            Some(Addressee {
                node: table.session(&subscriber.client_id)?.node,
                recipient: Recipient::of(table, &subscriber.client_id),
                options: subscriber.options,
                packed_ids: ids.map(|id| id.get().to_le_bytes()).collect(),
                only_own: subscriber.only_own,
                client_id: subscriber.client_id,
            })
        });
    all.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{
        router::{
            pending::PendingSubscriptions,
            testing::{Cluster, RESOLVER, message, subscription},
        },
        stored::publication_of,
    };
    use raftmq_mqtt::publication::Origin;

    /// The encoded targets of a message, by client identifier.
    fn targets(cluster: &Cluster, qos: u32, pending: Vec<PendingSubscription>) -> Vec<u8> {
        let (message, mut targets) = (message(qos), Vec::new());
        let publication = publication_of(&message, Origin::Client).expect("a QoS");
        for addressee in RESOLVER
            .addressees(&cluster.table, "t", Size::Usual, pending)
            .0
        {
            addressee.append_target(&publication, &mut targets);
        }
        targets
    }

    fn decoded(mut bytes: &[u8]) -> Vec<Target<'_>> {
        std::iter::from_fn(|| Target::take(&mut bytes).ok()).collect()
    }

    /// [MQTT-3.8.4-8]
    #[test]
    fn only_a_persistent_session_with_qos_uses_its_queue_even_if_its_node_is_down() {
        let mut cluster = Cluster::up();
        cluster.connect(1, "inherited", 60);
        cluster.subscribe("inherited", "t", 2, 0);
        let mut cluster = cluster.formed();
        for (node, client_id, expiry_seconds, filter, qos) in [
            (1, "member", 60, "g/t", 2),
            (1, "ordinary", 0, "t", 2),
            (1, "qos 0", 60, "t", 0),
            (2, "stranded", 60, "t", 2),
        ] {
            cluster.connect(node, client_id, expiry_seconds);
            cluster.subscribe(client_id, filter, qos, 0);
        }
        cluster.lose_node_2();
        let bytes = targets(&cluster, 1, Vec::new());
        let found = decoded(&bytes).into_iter();
        let found: Vec<_> = found.map(|one| (one.path, one.options.qos)).collect();
        let expected = [
            (Path::InheritedQueue("inherited"), 1),
            (Path::Direct("ordinary"), 1),
            (Path::Direct("qos 0"), 0),
            (Path::Queue, 1),
        ];
        assert_eq!(found, expected);
    }

    /// [MQTT-3.3.4-2], [MQTT-3.3.4-3], [MQTT-3.8.3-3], [MQTT-3.3.1-12], [MQTT-3.3.1-13]
    #[test]
    fn overlapping_subscriptions_are_one_target_and_no_local_spares_the_publisher() {
        for (client_id, expected) in [("other", (2, true, 2)), ("publisher", (1, false, 1))] {
            let mut cluster = Cluster::up().formed();
            let claim = cluster.connect(2, client_id, 60);
            cluster.subscribe(client_id, "t", 1, 5);
            cluster.subscribe(client_id, "#", 2 | NO_LOCAL | RETAIN_AS_PUBLISHED, 6);
            let bytes = targets(&cluster, 2, Vec::new());
            let found = decoded(&bytes);
            assert_eq!((found.len(), found[0].session), (1, claim.session));
            let options = found[0].options;
            let ids = options.packed_ids;
            assert_eq!((options.qos, options.retain, ids.len()), expected);
            assert!(ids.contains(&[5, 0, 0, 0]));
        }
    }

    #[test]
    fn a_pending_subscription_counts_once_and_only_for_its_own_claim() {
        let mut cluster = Cluster::up().formed();
        let claim = cluster.connect(1, "a", 60);
        let (pending, table) = (
            PendingSubscriptions::default(),
            table::SharedTable::default(),
        );
        let asked = [subscription("t", 1, 5), subscription("g/#", 2, 6)];
        pending.begin(&table, &"a".into(), claim.epoch, asked.iter());
        let before = targets(&cluster, 2, pending.matching("t"));
        assert_eq!(
            decoded(&before)[0].options.packed_ids,
            [5_u32.to_le_bytes()]
        );
        cluster.subscribe("a", "t", 1, 5);
        assert_eq!(targets(&cluster, 2, pending.matching("t")), before);
        cluster.connect(1, "a", 60);
        assert!(targets(&cluster, 2, pending.matching("t")).is_empty());
    }
}
