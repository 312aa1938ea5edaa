//! The reasons for which a node drops a message. Counters, log lines, events and findings take their words from here.

use super::Metric;

/// How much attention a loss needs, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gravity {
    /// A client or an operator has chosen it.
    Chosen,
    /// MQTT permits it, and a few such losses accompany any burst or failover.
    Passing,
    /// A subscriber misses messages that it expects.
    Grave,
}

macro_rules! reasons {
    ($($variant:ident, $metric:ident, $gravity:ident, $cause:literal, $remedy:literal;)*) => {
        /// Why a message was dropped.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum LossReason {
            $(#[doc = $cause] $variant,)*
        }

        impl LossReason {
            /// All reasons.
            pub const ALL: &[LossReason] = &[$(LossReason::$variant,)*];

            /// The counter, which is a part of [`Metric::MessagesDropped`].
            pub const fn metric(self) -> Metric {
                match self { $(LossReason::$variant => Metric::$metric,)* }
            }

            /// How much attention the loss needs.
            pub const fn gravity(self) -> Gravity {
                match self { $(LossReason::$variant => Gravity::$gravity,)* }
            }

            /// Completes the sentence "The client lost messages: ".
            pub const fn cause(self) -> &'static str {
                match self { $(LossReason::$variant => $cause,)* }
            }

            /// The advice for the operator.
            pub const fn remedy(self) -> &'static str {
                match self { $(LossReason::$variant => $remedy,)* }
            }
        }
    };
}

reasons! {
    Damaged, MessagesDroppedDamaged, Grave,
        "they waited on disk, and their part of the file was damaged on every node",
        "Check the disks of all nodes.";
    Evicted, MessagesDroppedEvicted, Grave,
        "access rules withheld them, and live messages needed their memory",
        "If the denial is a mistake, restore the permission. Otherwise delete the rest: raftmq ctl purge queue CLIENTID";
    Expired, MessagesDroppedExpired, Chosen,
        "their Message Expiry Interval or mqtt.max_queue_time passed before they were sent",
        "Find out why the client is offline or slow, or publish with a longer Message Expiry Interval.";
    LinkFull, MessagesDroppedLinkFull, Passing,
        "it published them with QoS 0, and the link to the node of a subscriber was full",
        "Publish with QoS 1, or raise cluster.link_window; raftmq ctl doctor names slow links.";
    NoDisk, MessagesDroppedNoDisk, Grave,
        "the backlogs were short of disk space, and its backlog was among the largest",
        "Let the client connect, or end its session: raftmq ctl kick CLIENTID. Free disk space on all nodes, or raise \
         mqtt.max_queued_disk.";
    NoRoom, MessagesDroppedNoRoom, Grave,
        "the queues were short of memory, and its queue was among the largest",
        "Let the client connect, or end its session: raftmq ctl kick CLIENTID. If all nodes have spare memory, raise \
         mqtt.max_queued_bytes.";
    NoSession, MessagesDroppedNoSession, Passing,
        "its session had ended or moved when they arrived",
        "If the client is in a share group: keep at least two clients in the group.";
    NodeDown, MessagesDroppedNodeDown, Passing,
        "they were on their way to a node that went down, or waited there",
        "Subscribers that must survive the loss of their node need a persistent session and QoS 1 or 2.";
    NotBridged, MessagesDroppedNotBridged, Grave,
        "it is a bridge, and the other broker refused them, or their size or their mapped topic was not valid there",
        "raftmq ctl plugins shows the bridge's counts. See the access rules and the limits of the other broker.";
    NotStored, MessagesDroppedNotStored, Grave,
        "it published them as retained or delayed messages or for a stream, the cluster could not store them, and the \
         client could not be told",
        "See the limits of the retainer and the streams, mqtt.max_delayed_messages, mqtt.max_table_bytes and the free \
         disk space. Publishers with MQTT 5 and QoS 1 get a refusal instead.";
    Offline, MessagesDroppedOffline, Chosen,
        "it was offline, and they had QoS 0",
        "Publish and subscribe with QoS 1.";
    PublisherMoved, MessagesDroppedPublisherMoved, Passing,
        "it published them, and connected to another node while they were held up on a link",
        "raftmq ctl doctor names slow links. A persistent session repeats its QoS 1 and 2 messages.";
    Purged, MessagesDroppedPurged, Chosen,
        "an operator emptied its queue, or changed the access rules",
        "Nothing, if this was intended. The log names the address that gave the order.";
    QueueFull, MessagesDroppedQueueFull, Grave,
        "its queue is full",
        "Find out why the client is offline or slow. Raise mqtt.max_queued_messages if it is a number, otherwise \
         node.max_memory. If nobody needs the session any more, end it: raftmq ctl kick CLIENTID";
    Refused, MessagesDroppedRefused, Chosen,
        "it is a member of a consumer group, and answered these jobs with an error code",
        "raftmq ctl stream refused lists them. A worker that wants a job again must close its connection without PUBACK.";
    Rejected, MessagesDroppedRejected, Grave,
        "it answered them with an error code",
        "raftmq ctl trace --client CLIENTID shows the code. With 0x97, let the client state a Receive Maximum.";
    SessionEnded, MessagesDroppedSessionEnded, Chosen,
        "its session ended with its connection, by Clean Start or by an operator's order",
        "A client that needs its queued messages must connect with a Session Expiry Interval and without Clean Start.";
    SessionExpired, MessagesDroppedSessionExpired, Grave,
        "its session expired while they were queued",
        "Let the client connect sooner, or give it a longer Session Expiry Interval; before MQTT 5 that is \
         mqtt.session_expiry_default.";
    SetAside, MessagesDroppedSetAside, Grave,
        "their topic or a property has a control character, on which its connection has ended three times",
        "Correct the publisher, which raftmq ctl trace --client CLIENTID names, or set mqtt.refuse_control_characters.";
    ShardFull, MessagesDroppedShardFull, Passing,
        "it published them with QoS 0, and the node was overloaded",
        "Publish with QoS 1, or add nodes.";
    SlowReader, MessagesDroppedSlowReader, Passing,
        "it reads more slowly than QoS 0 messages arrive",
        "Subscribe with QoS 1, so that messages wait in the queue; spread the topics over more clients; or raise \
         mqtt.out_buffer.";
    TooLarge, MessagesDroppedTooLarge, Grave,
        "they are larger than the client accepts",
        "Raise the Maximum Packet Size that the client announces in CONNECT.";
    Unchecked, MessagesDroppedUnchecked, Passing,
        "it published them with QoS 0, and the access server gave no valid answer",
        "raftmq ctl doctor names the server. With QoS 1, the client keeps its messages until the server answers.";
    UnknownAlias, MessagesDroppedUnknownAlias, Grave,
        "it resent them with only a topic alias of its previous connection, so they were refused",
        "Turn full_topic_aliases off for the listener of this client, or let the client use no topic aliases.";
}

impl LossReason {
    /// The name in events and findings: the last word of the counter's name.
    pub const fn name(self) -> &'static str {
        self.metric().name().split_at("messages.dropped.".len()).1
    }

    /// `None` for a reason of a newer version.
    pub fn named(name: &str) -> Option<LossReason> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_the_dropped_messages_has_one_reason() {
        let parts = Metric::ALL.iter().map(|metric| metric.name());
        let parts = parts.filter_map(|name| name.strip_prefix("messages.dropped."));
        assert!(parts.eq(LossReason::ALL.iter().map(|reason| reason.name())));
        assert_eq!(LossReason::named("no_room"), Some(LossReason::NoRoom));
    }
}
