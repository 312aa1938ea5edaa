//! The subscriptions of an entry at its source, and their SUBACKs. There is no I/O.

use super::{
    from_stream::{self, Supply},
    settings::{Direction, Entry},
};
use raftmq_mqtt::codec::{
    PacketId, QoS, ReasonCode, RetainHandling, SubAck, Subscribe, SubscribeFilter,
    SubscribeFilters, SubscriptionOptions, Unsubscribe, UnsubscribeFilters, Version,
};
use raftmq_net::mqtt_client::Broken;
use std::time::{Duration, Instant};

/// Higher packet identifiers are for SUBSCRIBE, which shares its connection with PUBLISH in a two-way entry.
pub(super) const PUBLISH_ID_MAX: u16 = 60_000;
/// The time limit for SUBACK doubles each time that it is missed, up to this factor. On a slow link, SUBACK can wait
/// behind many messages.
const PATIENCE_MAX: u32 = 8;

struct Subscription {
    filter: String,
    qos: QoS,
    /// Whether the source's session has the subscription.
    is_granted: bool,
    is_awaited: bool,
    refusal: Option<ReasonCode>,
}

impl Subscription {
    fn new(filter: &str, qos: QoS) -> Subscription {
        Subscription {
            filter: filter.to_owned(),
            qos,
            is_granted: false,
            is_awaited: false,
            refusal: None,
        }
    }
}

/// The aim for the subscriptions of the file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Subscribe,
    /// The entry is leaving, and its session keeps the subscriptions that it has.
    Keep,
    /// UNSUBSCRIBE and UNSUBACK stand for SUBSCRIBE and SUBACK.
    End,
}

/// All subscriptions of one relay. The packet identifier of a SUBSCRIBE follows from its place in the list.
pub(super) struct Subscriptions {
    all: Vec<Subscription>,
    /// `None` while the source is not connected.
    version: Option<Version>,
    /// The first tick after the last SUBSCRIBE or SUBACK.
    quiet_since: Option<Instant>,
    ack_timeout: Duration,
    patience: u32,
    repeat_interval: Duration,
    /// Whether `mirror` decides when the source sends its retained messages.
    is_mirrored: bool,
    goal: Goal,
    /// The filters of an inherited session that the file no longer has. They end once the source has answered the others.
    obsolete: Vec<String>,
    /// The number of subscriptions in `all` that come from the file. Probes follow them.
    configured: usize,
}

impl Subscriptions {
    pub fn new(entry: &Entry) -> Subscriptions {
        let qos_max = match entry.direction {
            Direction::Ingress => entry.remote.limits.qos_max,
            Direction::Egress => QoS::ExactlyOnce,
        };
        let one = |filter: &str, qos: QoS| Subscription::new(filter, qos.min(qos_max));
        let all: Vec<_> = match (&entry.supply, &entry.prefixed) {
            (Supply::Stream { name, .. }, _) => {
                vec![one(&from_stream::filter_of(name), QoS::AtLeastOnce)]
            }
            (_, Some(prefixed)) => prefixed.iter().map(|it| one(&it.filter, it.qos)).collect(),
            (_, None) => vec![one(&entry.filter, entry.source_qos)],
        };
        Subscriptions {
            configured: all.len(),
            all,
            is_mirrored: entry.mirrors(),
            goal: match entry.supply {
                Supply::FormerQueue(_) => Goal::End,
                _ if entry.is_leaving => Goal::Keep,
                _ => Goal::Subscribe,
            },
            obsolete: Vec::new(),
            version: None,
            quiet_since: None,
            ack_timeout: entry.remote.limits.ack_timeout,
            patience: 1,
            repeat_interval: entry.remote.reconnect_interval,
        }
    }

    /// Whether the source is connected and has granted all subscriptions.
    pub fn are_granted(&self) -> bool {
        self.version.is_some() && self.all[..self.configured].iter().all(|one| one.is_granted)
    }

    /// Whether the source is connected and has granted or refused each subscription.
    pub fn are_answered(&self) -> bool {
        let is_answered = |one: &Subscription| one.is_granted || one.refusal.is_some();
        self.version.is_some() && self.all[..self.configured].iter().all(is_answered)
    }

    /// Ends the subscriptions of an entry that is leaving. A repeated call does nothing.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        if self.goal == Goal::End {
            return;
        }
        self.goal = Goal::End;
        self.all.iter_mut().for_each(|one| one.is_granted = false);
        self.subscribe_all(RetainHandling::DoNotSend, out);
    }

    /// Names the filters that an inherited session may have.
    pub fn inherit<'f>(&mut self, filters: impl Iterator<Item = &'f str>) {
        let own = &self.all[..self.configured];
        let obsolete = filters.filter(|filter| own.iter().all(|one| one.filter != *filter));
        self.obsolete = obsolete.map(str::to_owned).collect();
    }

    /// Whether the source has ended all subscriptions.
    pub fn have_ended(&self) -> bool {
        self.goal == Goal::End && self.are_granted()
    }

    /// Handles an UNSUBACK.
    pub fn ended(&mut self, packet_id: PacketId) {
        let place = packet_id.get().checked_sub(PUBLISH_ID_MAX + 1);
        let one = place.and_then(|place| self.all.get_mut(usize::from(place)));
        if let Some(one) = one
            && self.goal == Goal::End
        {
            (one.is_granted, one.is_awaited) = (true, false);
        }
    }

    /// Whether a SUBACK is outstanding.
    pub fn is_waiting(&self) -> bool {
        self.all.iter().any(|one| one.is_awaited)
    }

    /// Handles the source's CONNACK. With `session_present`, the granted subscriptions still exist.
    pub fn source_is_up(&mut self, version: Version, session_present: bool, out: &mut Vec<u8>) {
        self.version = Some(version);
        // Before MQTT 5, every SUBSCRIBE makes the server resend its retained messages.
        let are_kept = session_present && (version != Version::V5 || self.is_mirrored);
        for one in &mut self.all {
            one.is_granted = self.goal == Goal::Keep || (one.is_granted && are_kept);
            (one.is_awaited, one.refusal) = (false, None);
        }
        if !self.is_mirrored {
            self.subscribe(RetainHandling::SendIfNew, |_, one| !one.is_granted, out);
        }
    }

    pub fn source_is_down(&mut self) {
        self.version = None;
        self.all.truncate(self.configured);
    }

    /// Sends or repeats all subscriptions of the file.
    pub fn subscribe_all(&mut self, handling: RetainHandling, out: &mut Vec<u8>) {
        let configured = self.configured;
        self.subscribe(handling, |place, _| place < configured, out);
    }

    /// Subscribes to these topic names until `end_probes`, so that the source sends their retained messages. A name
    /// that is a filter of the file has had its answer already.
    pub fn probe<'t>(&mut self, topics: impl Iterator<Item = &'t str>, out: &mut Vec<u8>) {
        for topic in topics {
            if self.all.iter().all(|one| one.filter != topic) {
                self.all.push(Subscription::new(topic, QoS::AtMostOnce));
            }
        }
        let configured = self.configured;
        self.subscribe(
            RetainHandling::SendAtSubscribe,
            |place, _| place >= configured,
            out,
        );
    }

    /// Whether the source has granted a subscription with exactly this filter.
    pub fn has(&self, filter: &str) -> bool {
        self.all
            .iter()
            .any(|one| one.is_granted && one.filter == filter)
    }

    /// Ends the subscriptions of `probe`.
    pub fn end_probes(&mut self, out: &mut Vec<u8>) {
        let Some(version) = self.version else { return };
        for (probe, packet_id) in self.all.drain(self.configured..).zip(unawaited_ids()) {
            unsubscribe(&probe.filter, packet_id, version, out);
        }
    }

    /// Handles a SUBACK. Returns the problem if it is a refusal.
    pub fn answered(&mut self, ack: &SubAck<'_>) -> Option<String> {
        let place = ack.packet_id.get().checked_sub(PUBLISH_ID_MAX + 1)?;
        let one = self.all.get_mut(usize::from(place))?;
        one.refusal = ack.reason_codes.iter().find(|code| *code as u8 >= 0x80);
        (one.is_granted, one.is_awaited) = (one.refusal.is_none(), false);
        self.quiet_since = None;
        if usize::from(place) >= self.configured {
            return None;
        }
        let (code, filter) = (one.refusal?, &one.filter);
        Some(format!(
            "the subscription is refused: {code:?}, for {filter:?}"
        ))
    }

    /// Restarts the time limit, because the caller does not read the source now.
    pub fn excuse(&mut self) {
        self.quiet_since = None;
    }

    /// Repeats the refused subscriptions when that is due, and ends the obsolete ones.
    ///
    /// # Errors
    /// A SUBACK is overdue.
    pub fn tick(&mut self, now: Instant, out: &mut Vec<u8>) -> Result<(), Broken> {
        let Some(version) = self.version else {
            return Ok(());
        };
        if !self.obsolete.is_empty() && self.are_answered() {
            for (filter, packet_id) in self.obsolete.drain(..).zip(unawaited_ids()) {
                unsubscribe(&filter, packet_id, version, out);
            }
        }
        let waited = now.saturating_duration_since(*self.quiet_since.get_or_insert(now));
        let limit = self.ack_timeout * self.patience;
        match self.all.iter().find(|one| one.is_awaited) {
            Some(one) if waited > limit => {
                self.patience = PATIENCE_MAX.min(self.patience * 2);
                let (filter, qos) = (&one.filter, one.qos.number());
                return Err(Broken(format!(
                    "no SUBACK within {limit:?} for {filter:?} with QoS {qos}"
                )));
            }
            None if waited >= self.repeat_interval => {
                self.patience = 1;
                self.subscribe(
                    RetainHandling::SendIfNew,
                    |_, one| one.refusal.is_some(),
                    out,
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Sends one SUBSCRIBE for each filter, because some brokers take only a few filters in one packet.
    fn subscribe(
        &mut self,
        retain_handling: RetainHandling,
        is_chosen: impl Fn(usize, &Subscription) -> bool,
        out: &mut Vec<u8>,
    ) {
        let Some(version) = self.version else { return };
        self.quiet_since = None;
        let ids = (PUBLISH_ID_MAX + 1..=u16::MAX).filter_map(PacketId::new);
        for (place, (one, packet_id)) in self.all.iter_mut().zip(ids).enumerate() {
            if !is_chosen(place, one) {
                continue;
            }
            one.is_awaited = true;
            if self.goal == Goal::End {
                unsubscribe(&one.filter, packet_id, version, out);
                continue;
            }
            let filter = [SubscribeFilter {
                filter: &one.filter,
                options: SubscriptionOptions {
                    qos: one.qos,
                    no_local: !raftmq_mqtt::topic::is_shared(&one.filter),
                    retain_as_published: true,
                    retain_handling,
                },
            }];
            let subscribe = Subscribe {
                packet_id,
                subscription_identifier: None,
                user_properties: Default::default(),
                filters: SubscribeFilters::new(&filter),
            };
            // Encoding cannot fail: the filter has been validated.
            let _ = subscribe.encode(version, u32::MAX, out);
        }
    }
}

/// Packet identifiers for UNSUBSCRIBE packets whose answer does not matter.
fn unawaited_ids() -> impl Iterator<Item = PacketId> {
    (PUBLISH_ID_MAX + 1..=u16::MAX)
        .rev()
        .filter_map(PacketId::new)
}

fn unsubscribe(filter: &str, packet_id: PacketId, version: Version, out: &mut Vec<u8>) {
    let filter = [filter];
    let unsubscribe = Unsubscribe {
        packet_id,
        user_properties: Default::default(),
        filters: UnsubscribeFilters::new(&filter),
    };
    // Encoding cannot fail: the filter has been validated.
    let _ = unsubscribe.encode(version, u32::MAX, out);
}
