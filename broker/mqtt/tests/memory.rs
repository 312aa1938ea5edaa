//! The bytes that ordinary sessions report, against those that they really allocate.

use proptest::prelude::*;
use raftmq_mqtt::{
    codec::{PACKET_SIZE_MAX, QoS, SubscriptionIdentifier, Version},
    fanout::{Fanout, Scratch},
    publication::{Origin, Publication},
    session::{Delivery, OutboundLimits, QueueDrop, QueuedQos0, Session, Wire},
};

const WINDOW: u16 = 8;

#[derive(Clone, Debug)]
enum Step {
    /// A message for the first `sessions` sessions.
    Publish {
        payload_bytes: usize,
        sessions: usize,
        ids: usize,
    },
    Acknowledge(usize),
    Halve(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let publish = (0..5_000_usize, 1..=3_usize, 0..20_usize);
    prop_oneof![
        8 => publish.prop_map(|(payload_bytes, sessions, ids)| Step::Publish { payload_bytes, sessions, ids }),
        3 => (0..3_usize).prop_map(Step::Acknowledge),
        1 => (0..3_usize).prop_map(Step::Halve),
    ]
}

fn wire<'a>(out: &'a mut Vec<u8>, large_bytes: &'a mut u32) -> Wire<'a> {
    out.clear();
    Wire {
        version: Version::V5,
        out,
        window: WINDOW,
        recipient: raftmq_mqtt::session::Recipient {
            max_packet_size: PACKET_SIZE_MAX,
            mount_bytes: 0,
            kind: raftmq_mqtt::user_properties::ClientKind::Ordinary,
        },
        congested_bytes: usize::MAX,
        large_bytes,
        aliases: None,
    }
}

fn limits(queue_drop: QueueDrop) -> OutboundLimits {
    OutboundLimits {
        queue_messages_max: 20,
        grows: true,
        queue_drop,
        queue_qos_0: QueuedQos0::Kept,
    }
}

fn publication(payload: &[u8], qos: QoS) -> (Publication<'_>, Delivery<'static>) {
    let publication = Publication {
        topic: "t",
        payload,
        properties: &[],
        qos,
        retain: false,
        expiry: None,
        origin: Origin::Client,
        publisher: "p",
        target: None,
    };
    let delivery = Delivery {
        qos,
        retain: false,
        subscription_ids: &[],
    };
    (publication, delivery)
}

fn run(step: &Step, all: &mut [Session], scratch: &mut Scratch, out: &mut Vec<u8>) {
    match *step {
        Step::Publish {
            payload_bytes,
            sessions,
            ids,
        } => {
            let payload = vec![0; payload_bytes];
            // With an identifier, no template of the scratch buffers grows.
            let ids = vec![SubscriptionIdentifier::new(1).expect("not 0"); ids + 1];
            let (publication, delivery) = publication(&payload, QoS::AtLeastOnce);
            let delivery = Delivery {
                subscription_ids: &ids,
                ..delivery
            };
            let mut message = Fanout::new(publication, 0, scratch);
            for session in &mut all[..sessions] {
                let outbound = &mut session.outbound;
                outbound.offer(Some(&mut wire(out, &mut 0)), &mut message, delivery);
            }
        }
        Step::Acknowledge(index) => {
            let outbound = &mut all[index].outbound;
            let oldest = outbound.last_packet_id() + 1 - outbound.inflight_len() as u16;
            outbound.puback(oldest);
            outbound.pump(&mut wire(out, &mut 0), 0, scratch, |_| {});
        }
        Step::Halve(index) => all[index].outbound.halve_queue(|_| {}),
    }
}

proptest! {
    #[test]
    fn sessions_report_the_bytes_that_they_allocate(
        steps in prop::collection::vec(step(), 1..200),
        has_plenty in any::<bool>(),
    ) {
        let (mut scratch, mut out) = (Scratch::default(), Vec::with_capacity(1 << 20));
        scratch.stored().set_plenty_of_room(has_plenty);
        let policies = [QueueDrop::Newest, QueueDrop::Oldest, QueueDrop::Newest];
        let mut sessions = policies.map(|policy| Session::new(limits(policy)));
        let mut allocated = 0;
        for step in &steps {
            let measured = allocation_counter::measure(|| run(step, &mut sessions, &mut scratch, &mut out));
            allocated += measured.bytes_current;
            let reported = scratch.stored().bytes() + sessions.iter().map(Session::heap_bytes).sum::<usize>();
            // Only the subscription identifiers of deliveries in flight are not counted.
            let uncounted = 0..=3 * i64::from(WINDOW) * 20 * 4;
            prop_assert!(uncounted.contains(&(allocated - reported as i64)), "{allocated} and {reported}");
            prop_assert!(has_plenty || sessions.iter().all(|it| it.outbound.queue_len() <= 20));
        }
        drop(sessions);
        prop_assert_eq!(scratch.stored().bytes(), 0);
    }
}

#[test]
fn a_queue_grows_while_there_is_room_and_loses_qos_0_first() {
    for (policy, first_kept) in [(QueueDrop::Newest, 0), (QueueDrop::Oldest, 15)] {
        let (mut scratch, mut session) = (Scratch::default(), Session::new(limits(policy)));
        scratch.stored().set_plenty_of_room(true);
        for number in 0..50 {
            let (payload, qos) = ([number], QoS::from_number(u8::from(number < 40)));
            let (publication, delivery) = publication(&payload, qos.expect("0 or 1"));
            let mut message = Fanout::new(publication, 0, &mut scratch);
            session.outbound.offer(None, &mut message, delivery);
        }
        let mut lost = 0;
        session.outbound.halve_queue(|_| lost += 1);
        let kept = session.outbound.queue();
        let kept = kept.map(|waiting| waiting.message().publication().payload[0]);
        assert!(kept.eq(first_kept..first_kept + 25));
        assert_eq!(lost, 25);
    }
}
