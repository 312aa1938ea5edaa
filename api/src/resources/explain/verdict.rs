//! Predicts the outcome of a publication for one subscriber. Applies the session's own rules
//! (`broker/mqtt/src/session/outbound`) to the session's reported state.

use raftmq_api_types::Outcome;

use raftmq_proto::v1::AclOutcome;

use crate::node::{ExplainedSubscriber, LinkState, LiveSubscriber};

/// Bits of the subscription options (MQTT 5 §3.8.3.1).
const QOS_BITS: u32 = 0b11;
pub(super) const NO_LOCAL: u32 = 1 << 2;
pub(super) const RETAIN_AS_PUBLISHED: u32 = 1 << 3;

const SEVERAL_IDENTIFIERS: &str = "; it has several subscription identifiers, and some clients, such as Node-RED, drop \
    it then (remedy: mqtt.subscription_identifier_available = false)";

/// The QoS that the subscription was granted.
pub(super) fn granted_qos(options: u32) -> u8 {
    u8::try_from(options & QOS_BITS).unwrap_or(0)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) outcome: Outcome,
    /// Stable: scripts may rely on it.
    pub(super) reason: &'static str,
    /// Human-readable explanation.
    pub(super) why: String,
    /// QoS of the delivery.
    pub(super) qos: u8,
}

/// The hypothetical publication.
#[derive(Debug, Clone, Copy)]
pub(super) struct Publication<'a> {
    pub(super) qos: u8,
    /// Empty if unspecified.
    pub(super) publisher: &'a str,
    /// The access rules deny the publication.
    pub(super) is_denied: bool,
    /// The publication needs the replicated queues, and they are full.
    pub(super) is_refused: bool,
    /// A stream of its topic cannot take it.
    pub(super) is_refused_by_stream: bool,
    /// It reaches all subscribers through the log of the queues.
    pub(super) avoids_links: bool,
}

/// Whether this subscriber is chosen to get the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    /// An ordinary subscription: every subscriber gets the message.
    Everybody,
    /// The share group picks this member.
    ThisMember,
    /// The share group picks another member.
    AnotherMember,
    /// The share group picks at random between this member and others.
    AnyMember,
}

/// The known state of one subscriber.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subscriber<'a> {
    pub(super) table: &'a ExplainedSubscriber,
    /// Reported by the subscriber's node; `None` if that node did not answer or does not know the session yet.
    pub(super) live: Option<&'a LiveSubscriber>,
    /// The link from the publisher's node to the subscriber's node.
    pub(super) link: Option<&'a LinkState>,
    /// The subscriber is not on the publisher's node.
    pub(super) is_elsewhere: bool,
    pub(super) choice: Choice,
}

type Reason = (Outcome, &'static str, String);

impl Publication<'_> {
    pub(super) fn verdict(&self, subscriber: &Subscriber<'_>) -> Verdict {
        let qos = self.qos.min(granted_qos(subscriber.table.options));
        let (outcome, reason, mut why) = self
            .not_meant(subscriber)
            .or_else(|| self.not_forwarded(subscriber, qos))
            .unwrap_or_else(|| taken(subscriber.live, qos));
        if subscriber.table.subscription_ids.len() > 1
            && matches!(outcome, Outcome::Sent | Outcome::Queued)
        {
            why += SEVERAL_IDENTIFIERS;
        }
        Verdict {
            outcome,
            reason,
            why,
            qos,
        }
    }

    /// Why the router leaves the subscriber out.
    fn not_meant(&self, subscriber: &Subscriber<'_>) -> Option<Reason> {
        let table = subscriber.table;
        if self.is_denied {
            let why = "the publisher may not publish on this topic".to_owned();
            return Some((Outcome::NotDelivered, "publish_denied", why));
        }
        if self.is_refused {
            let why = "the queues of persistent sessions are full: the publisher gets 0x97";
            return Some((Outcome::NotDelivered, "queues_full", why.to_owned()));
        }
        if self.is_refused_by_stream {
            let why = "a stream of this topic cannot take the message: the publisher gets 0x97";
            return Some((Outcome::NotDelivered, "stream_full", why.to_owned()));
        }
        let withholding = subscriber
            .live
            .filter(|live| live.withheld)
            .and_then(|live| live.subscribe.as_ref());
        if let Some(verdict) = withholding.filter(|verdict| verdict.outcome() == AclOutcome::Denied)
        {
            let why = format!("the subscriber may not receive this topic: {}", verdict.why);
            return Some((Outcome::NotDelivered, "receive_denied", why));
        }
        if subscriber.choice == Choice::AnotherMember {
            let why = "another member of the share group is picked".to_owned();
            return Some((Outcome::NotDelivered, "other_member", why));
        }
        if subscriber.choice == Choice::AnyMember {
            let why = "chance decides which member of the share group gets it".to_owned();
            return Some((Outcome::Unknown, "any_member", why));
        }
        if subscriber.live.is_some_and(|live| live.withheld) {
            let why = "the subscriber may not receive this topic".to_owned();
            return Some((Outcome::NotDelivered, "receive_denied", why));
        }
        // A shared subscription cannot have No Local [MQTT-3.8.3-4].
        let is_own = !self.publisher.is_empty() && self.publisher == table.client_id;
        if is_own && table.options & NO_LOCAL != 0 && subscriber.choice == Choice::Everybody {
            let why = "it is the publisher, and its subscription has No Local".to_owned();
            return Some((Outcome::NotDelivered, "no_local", why));
        }
        None
    }

    /// Why the message does not reach the subscriber's node. `qos` is that of the delivery.
    fn not_forwarded(&self, subscriber: &Subscriber<'_>, qos: u8) -> Option<Reason> {
        let (table, node) = (subscriber.table, subscriber.table.node_id);
        if subscriber.is_elsewhere && !table.node_is_up {
            return Some(for_dead_node(subscriber, qos));
        }
        if !subscriber.is_elsewhere || self.avoids_links || (table.is_persistent && qos > 0) {
            return None;
        }
        let Some(link) = subscriber.link else {
            let why = format!(
                "the publisher's node has no link to node {node}: it is not in its cluster.peers"
            );
            return Some((Outcome::NotDelivered, "no_link", why));
        };
        // The link drops by the QoS of the publication, regardless of the granted QoS.
        if self.qos == 0
            && link.queued_bytes.saturating_add(link.in_flight_bytes) > link.window_bytes
        {
            let why = format!("the link to node {node} is full: QoS 0 is dropped");
            return Some((Outcome::NotDelivered, "link_full", why));
        }
        if !link.up {
            let why =
                format!("the link to node {node} is down; it is sent when the link is up again");
            return Some((Outcome::Unknown, "link_down", why));
        }
        None
    }
}

/// The outcome when the replicated table lists the subscriber's node as down.
fn for_dead_node(subscriber: &Subscriber<'_>, qos: u8) -> Reason {
    let node = subscriber.table.node_id;
    if qos == 0 || !subscriber.table.is_persistent {
        let why = format!("node {node} is down; only QoS 1 and 2 for persistent sessions are kept");
        return (Outcome::NotDelivered, "node_down", why);
    }
    subscriber
        .live
        .and_then(dropped_by_queue)
        .unwrap_or_else(|| {
            let why =
                format!("node {node} is down; the client gets it when it connects to any node");
            (Outcome::Queued, "node_down", why)
        })
}

fn dropped_by_queue(live: &LiveSubscriber) -> Option<Reason> {
    let (queue, most) = (live.queue, live.queue_max);
    let is_full = live.queue_is_full.unwrap_or(queue >= most);
    (is_full && (most == 0 || !live.drops_oldest)).then(|| {
        let why = if live.queue_grows {
            format!("the queue of the session is full at {queue}, by its user's limit or for lack of space")
        } else {
            format!("the queue of the session is full: {queue} of {most}")
        };
        (Outcome::NotDelivered, "queue_full", why)
    })
}

/// Whether a queue can grow beyond `queue_max`, which is then no limit.
pub(super) fn queue_grows(live: &LiveSubscriber) -> bool {
    live.queue_grows || (live.queue_is_full == Some(false) && live.queue >= live.queue_max)
}

fn queued(live: &LiveSubscriber) -> String {
    if queue_grows(live) {
        return format!("{} are queued", live.queue);
    }
    format!("{} of {} are queued", live.queue, live.queue_max)
}

/// How the session handles the message.
fn taken(live: Option<&LiveSubscriber>, qos: u8) -> Reason {
    let Some(live) = live else {
        let why = "its node does not say how the session is".to_owned();
        return (Outcome::Unknown, "node_silent", why);
    };
    let (queue, most) = (live.queue, live.queue_max);
    if qos == 0 {
        return match (live.connected, live.slow) {
            (false, _) if live.queues_qos0 && !live.queue_is_full.unwrap_or(queue >= most) => (
                Outcome::Queued,
                "offline",
                format!("the client is offline; {}", queued(live)),
            ),
            (false, _) => (
                Outcome::NotDelivered,
                "offline_qos0",
                "the client is offline, and QoS 0 is not queued".to_owned(),
            ),
            (true, true) => (
                Outcome::NotDelivered,
                "slow_reader",
                "the client reads slower than its messages arrive: QoS 0 is dropped".to_owned(),
            ),
            (true, false) => (
                Outcome::Sent,
                "online",
                "the client is connected".to_owned(),
            ),
        };
    }
    let goes_at_once =
        live.connected && !live.slow && queue == 0 && live.inflight < live.inflight_max;
    if goes_at_once {
        return (
            Outcome::Sent,
            "online",
            "the client is connected".to_owned(),
        );
    }
    if let Some(dropped) = dropped_by_queue(live) {
        return dropped;
    }
    let (reason, what) = match live.connected {
        false => ("offline", "the client is offline"),
        true => ("busy", "the client has as much in flight as it takes"),
    };
    (Outcome::Queued, reason, format!("{what}; {}", queued(live)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(options: u32) -> ExplainedSubscriber {
        ExplainedSubscriber {
            client_id: "c".into(),
            node_id: 2,
            options,
            node_is_up: true,
            ..Default::default()
        }
    }

    fn live() -> LiveSubscriber {
        LiveSubscriber {
            connected: true,
            inflight_max: 10,
            queue_max: 5,
            ..Default::default()
        }
    }

    fn link() -> LinkState {
        LinkState {
            up: true,
            window_bytes: 100,
            ..Default::default()
        }
    }

    /// A test case. By default, a publication to a connected subscriber with QoS 1 on another node.
    struct Case {
        qos: u8,
        publisher: &'static str,
        is_denied: bool,
        table: ExplainedSubscriber,
        live: Option<LiveSubscriber>,
        link: Option<LinkState>,
        is_elsewhere: bool,
        choice: Choice,
    }

    fn case(change: impl FnOnce(&mut Case)) -> (Outcome, &'static str, u8) {
        let mut case = Case {
            qos: 1,
            publisher: "p",
            is_denied: false,
            table: table(1),
            live: Some(live()),
            link: Some(link()),
            is_elsewhere: true,
            choice: Choice::Everybody,
        };
        change(&mut case);
        let publication = Publication {
            qos: case.qos,
            publisher: case.publisher,
            is_denied: case.is_denied,
            is_refused: false,
            is_refused_by_stream: false,
            avoids_links: false,
        };
        let verdict = publication.verdict(&Subscriber {
            table: &case.table,
            live: case.live.as_ref(),
            link: case.link.as_ref(),
            is_elsewhere: case.is_elsewhere,
            choice: case.choice,
        });
        assert!(!verdict.why.is_empty());
        (verdict.outcome, verdict.reason, verdict.qos)
    }

    fn with_live(qos: u8, change: impl FnOnce(&mut LiveSubscriber)) -> (Outcome, &'static str) {
        let mut state = live();
        change(&mut state);
        let (outcome, reason, _) = case(|c| (c.qos, c.live) = (qos, Some(state)));
        (outcome, reason)
    }

    #[test]
    fn a_limit_that_the_queue_has_outgrown_is_not_named() {
        let text = |queue, is_full| {
            queued(&LiveSubscriber {
                queue,
                queue_is_full: Some(is_full),
                ..live()
            })
        };
        assert_eq!(text(3, false), "3 of 5 are queued");
        assert_eq!(text(5, true), "5 of 5 are queued");
        assert_eq!(text(9, false), "9 are queued");
        let growing = LiveSubscriber {
            queue_grows: true,
            ..live()
        };
        assert_eq!(queued(&growing), "0 are queued");
    }

    #[test]
    fn the_delivery_has_the_lower_qos() {
        assert_eq!(case(|_| {}), (Outcome::Sent, "online", 1));
        assert_eq!(case(|c| c.qos = 2), (Outcome::Sent, "online", 1));
        assert_eq!(case(|c| c.qos = 0), (Outcome::Sent, "online", 0));
    }

    #[test]
    fn an_offline_client_gets_no_qos_0_and_the_rest_waits_for_it() {
        let offline = |live: &mut LiveSubscriber| live.connected = false;
        assert_eq!(
            with_live(0, offline),
            (Outcome::NotDelivered, "offline_qos0")
        );
        assert_eq!(with_live(1, offline), (Outcome::Queued, "offline"));
    }

    #[test]
    fn a_full_queue_takes_nothing_more() {
        let full = |live: &mut LiveSubscriber| (live.connected, live.queue) = (false, 5);
        assert_eq!(with_live(1, full), (Outcome::NotDelivered, "queue_full"));
        let full_and_online = |live: &mut LiveSubscriber| live.queue = 5;
        assert_eq!(
            with_live(1, full_and_online),
            (Outcome::NotDelivered, "queue_full")
        );
    }

    #[test]
    fn settings_can_make_a_queue_drop_its_oldest_message_and_hold_qos_0() {
        let full = |live: &mut LiveSubscriber| {
            (live.connected, live.queue, live.drops_oldest) = (false, 5, true);
        };
        assert_eq!(with_live(1, full), (Outcome::Queued, "offline"));
        let waits = |live: &mut LiveSubscriber| (live.connected, live.queues_qos0) = (false, true);
        assert_eq!(with_live(0, waits), (Outcome::Queued, "offline"));
    }

    #[test]
    fn a_message_is_queued_when_the_inflight_window_is_full() {
        assert_eq!(
            with_live(1, |live| live.inflight = 10),
            (Outcome::Queued, "busy")
        );
        assert_eq!(
            with_live(0, |live| live.inflight = 10),
            (Outcome::Sent, "online")
        );
    }

    #[test]
    fn a_slow_reader_loses_qos_0_and_queues_the_rest() {
        assert_eq!(
            with_live(0, |live| live.slow = true),
            (Outcome::NotDelivered, "slow_reader")
        );
        assert_eq!(
            with_live(1, |live| live.slow = true),
            (Outcome::Queued, "busy")
        );
    }

    #[test]
    fn a_publisher_with_no_local_does_not_get_its_own_message() {
        let own = |options| case(|c| (c.publisher, c.table) = ("c", table(options)));
        assert_eq!(own(1 | NO_LOCAL).1, "no_local");
        assert_eq!(own(1).1, "online");
        assert_eq!(case(|c| c.table = table(1 | NO_LOCAL)).1, "online");
        let nobody = |c: &mut Case| {
            c.publisher = "";
            c.table = ExplainedSubscriber {
                client_id: String::new(),
                ..table(1 | NO_LOCAL)
            };
        };
        assert_eq!(case(nobody).1, "online");
    }

    #[test]
    fn a_denied_publication_is_not_delivered() {
        assert_eq!(
            case(|c| c.is_denied = true),
            (Outcome::NotDelivered, "publish_denied", 1)
        );
    }

    #[test]
    fn only_the_picked_member_of_a_share_group_gets_the_message() {
        assert_eq!(case(|c| c.choice = Choice::AnotherMember).1, "other_member");
        assert_eq!(case(|c| c.choice = Choice::ThisMember).1, "online");
        let any = case(|c| c.choice = Choice::AnyMember);
        assert_eq!(any, (Outcome::Unknown, "any_member", 1));
    }

    #[test]
    fn for_a_node_that_is_down_qos_1_is_queued_up_to_the_limit() {
        let down = |qos, queue| {
            case(|c| {
                (c.qos, c.live) = (qos, Some(LiveSubscriber { queue, ..live() }));
                (c.table.node_is_up, c.table.is_persistent) = (false, true);
            })
        };
        assert_eq!(down(1, 4), (Outcome::Queued, "node_down", 1));
        assert_eq!(down(0, 4), (Outcome::NotDelivered, "node_down", 0));
        assert_eq!(down(1, 5), (Outcome::NotDelivered, "queue_full", 1));
    }

    #[test]
    fn a_replicated_queue_needs_no_link_and_takes_a_burst() {
        let unlinked = |qos| case(|c| (c.qos, c.link, c.table.is_persistent) = (qos, None, true)).1;
        assert_eq!((unlinked(0), unlinked(1)), ("no_link", "online"));
        let burst = with_live(1, |live| {
            (live.queue, live.queue_is_full) = (9, Some(false))
        });
        assert_eq!(burst, (Outcome::Queued, "busy"));
    }

    #[test]
    fn a_full_link_drops_only_qos_0() {
        let full = |qos| {
            case(|c| {
                c.qos = qos;
                c.link = Some(LinkState {
                    queued_bytes: 101,
                    ..link()
                });
            })
        };
        assert_eq!(full(0).1, "link_full");
        assert_eq!(full(1).1, "online");
    }

    #[test]
    fn a_link_that_is_down_or_missing_is_reported() {
        let down = LinkState {
            up: false,
            ..link()
        };
        assert_eq!(case(|c| c.link = Some(down)).0, Outcome::Unknown);
        assert_eq!(case(|c| c.link = None).1, "no_link");
        assert_eq!(
            case(|c| (c.link, c.is_elsewhere) = (None, false)).1,
            "online"
        );
    }

    #[test]
    fn the_outcome_on_an_unreachable_node_is_unknown() {
        assert_eq!(
            case(|c| c.live = None),
            (Outcome::Unknown, "node_silent", 1)
        );
    }
}
