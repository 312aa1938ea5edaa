//! The definitions of streams.

use super::*;

pub(super) fn set(name: &str, filters: &[&str], is_new: bool) -> Kind {
    let stream = Some(v1::Stream {
        name: name.into(),
        filters: filters.iter().map(|it| it.to_string()).collect(),
        max_bytes: 1 << 20,
        ..Default::default()
    });
    Kind::SetStream(v1::SetStream {
        stream,
        is_new,
        replaces: None,
    })
}

#[test]
fn a_stream_keeps_its_id_through_changes_and_snapshots_and_matches_once() {
    let mut world = World::formed(&[1]);
    let (Outcome::StreamSet(id), _) = world.run(1, set("s", &["old"], true)) else {
        panic!("the stream is refused");
    };
    let changed = world.apply(1, set("s", &["a/#", "a/+"], false));
    assert!(changed.changed.everything && changed.events == [TableEvent::StreamsChanged]);
    let restored = world.restored().table;
    assert_eq!(restored.hash(), world.table.hash());
    for table in [&restored, &world.table] {
        assert!(table.streams_matching("a/b").eq([id]));
        assert_eq!(table.streams_matching("old").len(), 0);
    }
    world.run(1, Kind::DeleteStream(v1::DeleteStream { name: "s".into() }));
    let table = world.restored().table;
    assert!(!table.has_streams() && table.streams_version() > id.0);
}

#[test]
fn invalid_repeated_unknown_and_too_many_streams_are_refused() {
    let mut world = World::formed(&[1]);
    (0..256).for_each(|number| _ = world.run(1, set(&number.to_string(), &["a"], true)));
    for (kind, refusal) in [
        (set("..", &["a"], true), Refusal::Malformed),
        (set("a/b", &["a"], true), Refusal::Malformed),
        (set("0", &[], false), Refusal::Malformed),
        (set("0", &["a/#/b"], false), Refusal::Malformed),
        (set("0", &["$stream/0"], false), Refusal::Malformed),
        (set("0", &["a"], true), Refusal::StreamExists),
        (set("s", &["a"], false), Refusal::NoStream),
        (set("s", &["a"], true), Refusal::TooMany),
    ] {
        assert_eq!(world.run(1, kind), (Outcome::Refused(refusal), vec![]));
    }
    assert_eq!(world.table.streams_matching("a").len(), 256);
}
