//! Each connection has one `connected` and one `disconnected` in each stream that asks for them (G15).

use super::streams::set;
use super::*;

const ALL: &str = "$SYS/presence/#";

impl World {
    fn with_presence_protocol() -> World {
        let mut world = World::formed(&[1, 2]);
        world.use_presence_protocol();
        world
    }

    fn use_presence_protocol(&mut self) {
        let version = 16;
        self.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    }

    /// Empties the outbox. Returns "+client" or "-client" for each event and each of its streams.
    fn take_presence(&mut self) -> Vec<String> {
        assert_eq!(self.restored().table.hash(), self.table.hash());
        let mut events = Vec::new();
        for outgoing in self.table.outbox_after(0) {
            let is_begin = outgoing
                .message
                .payload
                .starts_with(br#"{"event":"connected""#);
            let sign = if is_begin { '+' } else { '-' };
            let mut targets = &*outgoing.targets;
            while crate::queues::Target::take(&mut targets).is_ok() {
                events.push(format!("{sign}{}", outgoing.message.client_id));
            }
        }
        self.run(
            1,
            Kind::ForgetOutgoing(v1::ForgetOutgoing { upto: u64::MAX }),
        );
        events
    }
}

fn end_session(world: &mut World) {
    let end = v1::EndSession {
        client_id: "c".into(),
        ..Default::default()
    };
    world.run(1, Kind::EndSession(end));
}

#[test]
fn each_way_to_end_a_connection_makes_one_event_and_later_ends_make_none() {
    let ends: [fn(&mut World, u64); 5] = [
        |world, epoch| _ = world.release(2, "c", epoch, true),
        |world, _| _ = world.down(1, 2),
        |world, _| _ = world.up(2, 2),
        |world, _| end_session(world),
        |world, _| {
            let ban = Some(v1::Ban {
                of: v1::BanOf::Client.into(),
                who: "c".into(),
                ..Default::default()
            });
            world.run(1, Kind::SetBan(v1::SetBan { ban }));
        },
    ];
    for (first, expiry) in ends.iter().flat_map(|end| [(end, 0), (end, 60)]) {
        let mut world = World::with_presence_protocol();
        world.run(1, set("s", &[ALL, "$SYS/presence/+"], true));
        world.claim(1, "c", false, expiry);
        let (epoch, ..) = world.claim(2, "c", false, expiry);
        first(&mut world, epoch);
        assert_eq!(world.take_presence(), ["+c", "-c", "+c", "-c"]);
        ends.iter().for_each(|later| later(&mut world, epoch));
        world.tick(1, 100_000);
        assert_eq!(world.take_presence(), [""; 0]);
    }
}

#[test]
fn a_listener_for_replies_has_no_events_from_protocol_19_on() {
    for (version, events) in [(18, 2), (19, 0)] {
        let mut world = World::with_presence_protocol();
        world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        world.run(1, set("s", &[ALL], true));
        world.claim(2, "$bridge:http-replies-2", true, 0);
        world.down(1, 2);
        assert_eq!(world.take_presence().len(), events, "{version}");
    }
}

#[test]
fn a_new_stream_gets_each_older_connection_once_and_no_faster_than_the_outbox_empties() {
    let mut world = World::with_presence_protocol();
    for number in 0..5000 {
        world.claim(1 + number % 2, &number.to_string(), true, 0);
    }
    world.claim(1, "c", true, 0);
    world.run(1, set("s", &[ALL], true));
    end_session(&mut world);
    assert_eq!(world.take_presence(), ["+c", "-c"]);
    for numbers in [0..4096, 4096..5000] {
        while world.table.next_due_ms().is_some() {
            world.tick(1, 1);
        }
        assert_eq!(
            world.take_presence(),
            Vec::from_iter(numbers.map(|number| format!("+{number}")))
        );
        world = world.restored();
        world.run(1, set("s", &["other", ALL], false));
    }
    assert_eq!(world.table.next_due_ms(), None);
    world.run(1, set("second", &["$SYS/presence/7"], true));
    world.tick(1, 2);
    assert_eq!(world.take_presence(), ["+7"], "only for the second stream");
}

#[test]
fn presence_needs_the_protocol_and_a_filter_that_names_it() {
    let mut world = World::formed(&[1]);
    world.run(1, set("wide", &["$SYS/#", "#"], true));
    world.run(1, set("s", &[ALL], true));
    world.claim(1, "c", true, 0);
    world.tick(1, 1);
    assert_eq!(world.take_presence(), [""; 0]);
    world.use_presence_protocol();
    world.tick(1, 2);
    assert_eq!(world.take_presence(), ["+c"]);
    world.run(1, Kind::DeleteStream(v1::DeleteStream { name: "s".into() }));
    end_session(&mut world);
    assert_eq!(world.take_presence(), [""; 0]);
}

#[test]
fn a_stream_with_presence_captures_no_published_message_on_its_topics() {
    let mut world = World::with_presence_protocol();
    world.run(1, set("s", &[ALL, "$SYS/#"], true));
    for (topic, streams) in [
        ("$SYS/presence/c", 0),
        ("$SYS/presence", 0),
        ("$SYS/brokers", 1),
    ] {
        assert_eq!(
            world.table.streams_matching(topic).len(),
            streams,
            "{topic}"
        );
    }
}

#[test]
fn any_client_identifier_is_one_valid_level() {
    use crate::table::presence::topic_of;
    assert_eq!(
        topic_of("ä/+#%\n\u{ffff}"),
        "$SYS/presence/ä%2F%2B%23%25%0A%EF%BF%BF"
    );
    assert!(topic_of(&"#".repeat(65_535)).len() < 1100);
}
