//! A relay against targets that throttle, forget, close and flap, in simulated time.

mod order;
mod outages;
mod source;

use super::{
    backlog::BacklogWork,
    mapping::Ends,
    relay::{Relay, Target},
    settings::{BridgeSettings, Direction, Entry},
    tally::Tally,
};
use raftmq_config::Compatibility;
use raftmq_mqtt::codec::{
    self, Ack, Disconnect, Packet, PacketId, QoS, ReasonCode, ReasonCodes, SubAck, Version,
};
use serde_json::Value;
use source::Source;
use std::{
    sync::Arc,
    task::{Context, Waker},
    time::{Duration, Instant},
};

/// The round-trip time.
const STEP: Duration = Duration::from_millis(10);
const RECONNECT: Duration = Duration::from_millis(600);
const LARGE: usize = 140_000;

/// The reaction of the target to a PUBLISH.
#[derive(Clone, Copy)]
enum Answer {
    Accept,
    Ignore,
    Throttle,
    Refuse(ReasonCode),
    /// As mosquitto 2.0.11 does.
    RefuseAndClose,
    Close,
    Disconnect(ReasonCode),
}

/// A message as the target sees it. The topic is its number.
struct Seen {
    number: usize,
    bytes: usize,
    retain: bool,
    time: Duration,
}

struct Run {
    relay: Relay,
    tally: Arc<Tally>,
    entry: Arc<Entry>,
    /// The numbers of the accepted messages, and whether they had RETAIN.
    accepted: Vec<(usize, bool)>,
    connections: u32,
    time: Duration,
    /// The target closes each connection at this age.
    lifetime: Duration,
    /// The topic of all messages, which then have RETAIN.
    retained_topic: Option<&'static str>,
    /// Otherwise, the topic of each message.
    topic_of: fn(usize) -> String,
    source: Arc<Source>,
    /// The run also waits until only this many dead letters are left.
    letters_max: usize,
    /// The second in which each message is published.
    second_of: fn(usize) -> u64,
    /// An earlier run has finished the messages below this number.
    first: usize,
    prepare: fn(&mut Source),
}

fn entry(direction: Direction, keys: &str) -> Arc<Entry> {
    let text = format!("[[bridges]]\nname = 'b'\nserver = 'remote:1883'\n{keys}");
    let settings = BridgeSettings::read(direction, Compatibility::Off, 1 << 20, &text);
    settings.expect("good settings").entries[0].clone()
}

fn relay(entry: &Arc<Entry>, tally: &Arc<Tally>) -> Relay {
    let ends = Ends {
        own: "here".into(),
        remote_place: "remote:1883".into(),
        remote_cluster: None,
    };
    Relay::new(entry.clone(), ends, tally.clone())
}

fn each_packet(version: Version, mut bytes: &[u8], mut read: impl FnMut(&Packet<'_>)) {
    while let Some(frame) = codec::frame(bytes, u32::MAX).expect("MQTT") {
        read(&codec::decode(version, &frame).expect("a packet"));
        bytes = &bytes[frame.total_len..];
    }
}

impl Run {
    fn new(keys: &str) -> Run {
        let flow = "local.topic_filter = '#'\nremote.topic = '${local.topic}'\nremote.retain = 'as_received'";
        let entry = entry(
            Direction::Egress,
            &format!("{keys}\n[[bridges.entries]]\n{flow}"),
        );
        let tally = Arc::new(Tally::default());
        Run {
            relay: relay(&entry, &tally),
            tally,
            entry,
            accepted: Vec::new(),
            connections: 0,
            time: Duration::ZERO,
            lifetime: Duration::MAX,
            retained_topic: None,
            topic_of: |number| number.to_string(),
            source: Arc::default(),
            letters_max: usize::MAX,
            second_of: |_| 0,
            first: 0,
            prepare: |_| {},
        }
    }

    /// Forwards messages of these sizes, until all are done or ten minutes have passed.
    fn forward(mut self, sizes: &[usize], mut target: impl FnMut(&Seen) -> Answer) -> Run {
        let start = Instant::now();
        let topic_of = |number| {
            self.retained_topic
                .map_or_else(|| (self.topic_of)(number), str::to_owned)
        };
        let mut source = Source::new(sizes, topic_of, self.retained_topic.is_some());
        (self.prepare)(&mut source);
        self.source = Arc::new(source);
        let source = self.source.clone();
        let mut unsent = source.packets[self.first..].iter();
        let mut published = 0;
        let mut work = BacklogWork::new(source.clone(), self.tally.clone(), &mut self.relay, start);
        let (mut opened_at, mut reconnect_at) = (None, Duration::ZERO);
        while (unsent.len() > 0
            || self.relay.pending() > 0
            || source.skipped().len() > self.letters_max)
            && self.time.as_secs() < 600
        {
            // A long wait needs no fine steps.
            let is_idle = self.relay.pending() == 0
                && published > 0
                && sizes.len() - unsent.len() == published;
            let wait = self
                .relay
                .wake_at()
                .map_or(if is_idle { 10 * STEP } else { STEP }, |at| {
                    at - (start + self.time)
                });
            self.time += wait.clamp(STEP, 10 * STEP);
            let now = start + self.time;
            if opened_at.is_none() && self.time >= reconnect_at {
                self.connect(now);
                opened_at = Some(self.time);
            }
            published += (published..sizes.len())
                .take_while(|number| (self.second_of)(*number) <= self.time.as_secs())
                .count();
            *source.published.lock() = published;
            while self.relay.wants_more()
                && sizes.len() - unsent.len() < published
                && let Some(bytes) = unsent.next()
            {
                each_packet(Version::V5, bytes, |packet| {
                    assert_eq!(self.relay.handle_source_packet(packet, now), Ok(()))
                });
            }
            let _ = work.poll(
                &mut self.relay,
                now,
                &mut Context::from_waker(Waker::noop()),
            );
            self.relay.pump(now);
            let Some(since) = opened_at else { continue };
            let is_open = self.time - since < self.lifetime && self.answer(&mut target, now);
            if !is_open || self.relay.watch_target(now).is_err() {
                self.relay.target_is_down(now);
                (opened_at, reconnect_at) = (None, self.time + RECONNECT);
            }
        }
        self
    }

    fn connect(&mut self, now: Instant) {
        let mut target = Target {
            version: Version::V5,
            receive_maximum: 100,
            packet_bytes_max: u32::MAX,
            qos_max: QoS::ExactlyOnce,
            retain_available: true,
            rate: None,
        };
        self.entry.remote.limits.apply_to(&mut target);
        self.relay.target_is_up(target, now);
        self.connections += 1;
    }

    /// Lets the target answer. Returns whether the connection is still open.
    fn answer(&mut self, target: &mut impl FnMut(&Seen) -> Answer, now: Instant) -> bool {
        let mut is_open = true;
        let sent = std::mem::take(&mut self.relay.to_target);
        each_packet(Version::V5, &sent, |packet| {
            let (Packet::Publish(publish), true) = (packet, is_open) else {
                return;
            };
            let number = publish.payload.first_chunk::<8>().expect("a number");
            let seen = Seen {
                number: u64::from_be_bytes(*number) as usize,
                bytes: publish.payload.len(),
                retain: publish.retain,
                time: self.time,
            };
            let id = publish.packet_id.expect("QoS 1");
            let answer = match target(&seen) {
                Answer::Accept => {
                    self.accepted.push((seen.number, publish.retain));
                    Packet::PubAck(Ack::new(id, ReasonCode::Success))
                }
                Answer::Throttle => Packet::PubAck(Ack::new(id, ReasonCode::QuotaExceeded)),
                Answer::Refuse(code) => Packet::PubAck(Ack::new(id, code)),
                Answer::Disconnect(code) => Packet::Disconnect(Disconnect::new(code)),
                Answer::RefuseAndClose => {
                    is_open = false;
                    Packet::PubAck(Ack::new(id, ReasonCode::NotAuthorized))
                }
                Answer::Ignore => return,
                Answer::Close => {
                    is_open = false;
                    return;
                }
            };
            is_open &= self.relay.handle_target_packet(&answer, now).is_ok();
        });
        is_open
    }

    fn numbers(&self) -> Vec<usize> {
        self.accepted.iter().map(|(number, _)| *number).collect()
    }

    fn shown(&self) -> Value {
        self.tally.shown(&self.entry)
    }

    #[track_caller]
    fn assert_all_arrived_but(&self, count: usize, dropped: &[usize]) {
        let mut numbers = self.numbers();
        numbers.sort_unstable();
        let expected: Vec<_> = (0..count).filter(|it| !dropped.contains(it)).collect();
        assert_eq!(numbers, expected, "{}", self.shown());
        assert_eq!(self.shown()["dropped"]["refused"], dropped.len());
        assert_eq!(self.relay.pending(), 0);
    }
}

fn unless(is_hit: bool, answer: Answer) -> Answer {
    if is_hit { answer } else { Answer::Accept }
}

#[test]
fn an_unacknowledged_message_is_repeated_and_does_not_replace_a_newer_retained_one() {
    let mut run = Run::new("");
    run.retained_topic = Some("door");
    let run = run.forward(&[1; 500], |seen| {
        unless(seen.number == 2 && seen.time.as_secs() < 1, Answer::Ignore)
    });
    // The newest message of the window comes again behind the repeated one.
    assert_eq!(run.numbers()[98..102], [99, 100, 101, 2]);
    assert_eq!(run.numbers()[102..], Vec::from_iter(101..500));
    assert!(run.accepted.contains(&(2, false)) && run.accepted.ends_with(&[(499, true)]));
    assert_eq!((run.connections, run.time.as_secs()), (2, 10));
}

#[test]
fn only_messages_that_the_target_never_accepts_are_dropped_and_the_others_keep_their_order() {
    let refusals = [
        Answer::RefuseAndClose,
        Answer::Close,
        Answer::Ignore,
        Answer::Disconnect(ReasonCode::NotAuthorized),
        Answer::Disconnect(ReasonCode::TopicNameInvalid),
    ];
    for refusal in refusals {
        for bad in [&[0][..], &[5], &[3, 4, 5, 150]] {
            let run = Run::new("").forward(&[1; 200], |seen| {
                unless(bad.contains(&seen.number), refusal)
            });
            run.assert_all_arrived_but(200, bad);
            assert!(run.numbers().is_sorted());
            assert!(
                run.connections as usize <= 4 + 7 * bad.len(),
                "{}",
                run.connections
            );
            let named = format!("\"{}\" (8 bytes, QoS 1)", bad[bad.len() - 1]);
            assert!(
                run.shown()["last_dropped"]
                    .as_str()
                    .is_some_and(|it| it.contains(&named))
            );
        }
    }
}

#[test]
fn large_messages_that_leave_no_room_for_a_probe_are_dropped() {
    let sizes = [1, LARGE, LARGE, LARGE, 1, LARGE, 1];
    let run = Run::new("v5.receive_maximum = 2");
    let run = run.forward(&sizes, |seen| unless(seen.bytes == LARGE, Answer::Close));
    run.assert_all_arrived_but(7, &[1, 2, 3, 5]);
}

#[test]
fn an_outage_or_a_bad_link_drops_nothing() {
    let mut sizes = [1; 300];
    sizes[20] = LARGE;
    for fault in [Answer::Close, Answer::Ignore, Answer::Throttle] {
        for seconds in [2, 5, 100] {
            let is_out = |seen: &Seen| seen.number >= 20 && seen.time.as_secs() < seconds;
            let run = Run::new("").forward(&sizes, |seen| unless(is_out(seen), fault));
            run.assert_all_arrived_but(300, &[]);
        }
    }
    for steps in [2, 3, 30] {
        let mut run = Run::new("");
        run.lifetime = STEP * steps;
        run.forward(&sizes, |_| Answer::Accept)
            .assert_all_arrived_but(300, &[]);
    }
    for period in [2, 3, 7] {
        let mut count = 0;
        let run = Run::new("").forward(&sizes, |_| {
            count += 1;
            unless(count % period == 0, Answer::Close)
        });
        run.assert_all_arrived_but(300, &[]);
    }
}

/// A target that accepts 100 messages in each second.
fn quota(excess: Answer) -> impl FnMut(&Seen) -> Answer {
    let (mut second, mut count) = (0, 0);
    move |seen: &Seen| {
        if seen.time.as_secs() != second {
            (second, count) = (seen.time.as_secs(), 0);
        }
        count += 1;
        unless(count > 100, excess)
    }
}

#[test]
fn a_quota_is_used_in_full_on_one_connection_also_by_retained_messages() {
    for retained_topic in [None, Some("door")] {
        let mut run = Run::new("");
        run.retained_topic = retained_topic;
        let run = run.forward(&[1; 2_000], quota(Answer::Throttle));
        run.assert_all_arrived_but(2_000, &[]);
        assert_eq!(run.connections, 1);
        assert!(run.time.as_secs() <= 21, "{:?}", run.time);
    }
}

#[test]
fn the_rate_of_a_target_that_ignores_the_excess_is_learnt() {
    let run = Run::new("").forward(&[1; 3_000], quota(Answer::Ignore));
    run.assert_all_arrived_but(3_000, &[]);
    assert!(
        run.connections <= 4 && run.time.as_secs() < 100,
        "{} {:?}",
        run.connections,
        run.time
    );
}

#[test]
fn the_limits_of_the_file_are_kept() {
    let mut sizes = [1; 200];
    sizes[7] = LARGE;
    let run = Run::new("limits = { max_rate = 50, max_packet_size = '128K' }");
    let run = run.forward(&sizes, |_| Answer::Accept);
    assert_eq!((run.accepted.len(), run.time.as_secs()), (199, 3));
    assert_eq!(run.shown()["dropped"]["too_large"], 1);
}

/// The identifiers and QoS of the SUBSCRIBE packets since the last call.
fn subscribed(relay: &mut Relay) -> Vec<(PacketId, QoS)> {
    let mut all = Vec::new();
    each_packet(
        Version::V4,
        &std::mem::take(&mut relay.to_source),
        |packet| {
            if let Packet::Subscribe(subscribe) = packet {
                let filters = subscribe.filters.iter();
                all.extend(filters.map(|filter| (subscribe.packet_id, filter.options.qos)));
            }
        },
    );
    all
}

fn suback(relay: &mut Relay, packet_id: PacketId, code: ReasonCode) -> bool {
    let codes = [code];
    let ack = Packet::SubAck(SubAck {
        packet_id,
        diagnostics: Default::default(),
        reason_codes: ReasonCodes::new(&codes),
    });
    relay.handle_source_packet(&ack, Instant::now()).is_ok()
}

#[test]
fn a_subscription_is_sent_on_each_connection_until_it_is_granted() {
    let keys = "limits.max_qos = 1\n[[bridges.entries]]\nremote = { topic = 'a', qos = 2 }\nlocal.topic = 'b'";
    let mut relay = relay(&entry(Direction::Ingress, keys), &Arc::default());
    let reconnect = |relay: &mut Relay, session_present| {
        relay.source_is_down(Instant::now());
        relay.source_is_up(Version::V4, session_present);
        subscribed(relay)
    };
    let [(id, QoS::AtLeastOnce)] = reconnect(&mut relay, true)[..] else {
        panic!("one SUBSCRIBE with the highest QoS");
    };
    let now = Instant::now();
    assert!(relay.watch_source(now).is_ok());
    assert!(
        relay.watch_source(now + Duration::from_secs(11)).is_err(),
        "overdue"
    );
    assert_eq!(reconnect(&mut relay, true).len(), 1);
    assert!(!suback(&mut relay, id, ReasonCode::NotAuthorized));
    assert_eq!(reconnect(&mut relay, true).len(), 1);
    assert!(!relay.subscriptions.are_granted());
    assert!(suback(&mut relay, id, ReasonCode::Success));
    assert!(reconnect(&mut relay, true).is_empty() && relay.subscriptions.are_granted());
    assert_eq!(reconnect(&mut relay, false).len(), 1);
}

#[test]
fn a_two_way_entry_repeats_a_refused_subscription_on_the_same_connection() {
    let keys =
        "two_way.topics = [{ filter = 'a', direction = 'in' }, { filter = 'b', direction = 'in' }]";
    let entry = entry(Direction::Egress, keys);
    let back = &entry.two_way.as_ref().expect("two ways").back;
    let mut relay = relay(back, &Arc::default());
    relay.source_is_up(Version::V4, false);
    let handling = codec::RetainHandling::SendAtSubscribe;
    relay
        .subscriptions
        .subscribe_all(handling, &mut relay.to_source);
    let sent = subscribed(&mut relay);
    assert!(suback(&mut relay, sent[0].0, ReasonCode::Success));
    assert!(suback(&mut relay, sent[1].0, ReasonCode::NotAuthorized));
    assert!(relay.subscriptions.are_answered() && !relay.subscriptions.are_granted());
    let now = Instant::now();
    for seconds in [0, 5] {
        assert!(
            relay
                .watch_source(now + Duration::from_secs(seconds))
                .is_ok()
        );
    }
    assert_eq!(subscribed(&mut relay), sent[1..]);
}
