//! Large commands that come in parts.

use std::assert_matches;

use prost::Message as _;

use super::super::parts::BYTES_MAX;
use super::*;

const MALFORMED: Outcome = Outcome::Refused(Refusal::Malformed);

fn retain(payload: &'static str) -> Kind {
    let message = Some(message("large", payload));
    Kind::SetRetained(v1::SetRetained { message, epoch: 0 })
}

/// The command in parts of at most this many bytes.
fn split(kind: Kind, bytes_max: usize) -> Vec<Kind> {
    let whole = Op { kind: Some(kind) }.encode_to_vec();
    let mut contents: Vec<_> = whole.chunks(bytes_max).map(<[u8]>::to_vec).collect();
    let last = v1::LastPart {
        parts: contents.len() as u32,
        content: contents.pop().unwrap_or_default().into(),
        checksum: crc32fast::hash(&whole),
    };
    let part = |content: Vec<u8>| {
        let content = content.into();
        Kind::Part(v1::Part { content })
    };
    let first = contents.into_iter().map(part);
    first.chain([Kind::LastPart(last)]).collect()
}

fn payload(world: &World) -> Option<&[u8]> {
    let message = world.table.retained("large");
    message.map(|message| &message.payload[..])
}

#[test]
fn the_last_part_applies_the_command() {
    let mut world = World::with_nodes(&[1]);
    let claim = v1::ClaimSession {
        client_id: "c".into(),
        node_id: 1,
        ..Default::default()
    };
    let mut parts = split(Kind::ClaimSession(claim), 3);
    let last = parts.pop().expect("a part");
    for part in parts {
        assert_eq!(world.run(1, part).0, Outcome::PartKept);
    }
    assert!(world.table.session("c").is_none());
    let (outcome, _) = world.run(1, last);
    let epoch = Epoch::new(world.index, 0);
    assert_matches!(outcome, Outcome::Claimed { epoch: claim, .. } if claim == epoch);
    assert!(world.table.session("c").is_some());
}

#[test]
fn other_commands_and_the_parts_of_other_nodes_may_come_between() {
    let mut world = World::with_nodes(&[1, 2]);
    let (one, two) = (split(retain("one"), 5), split(retain("two"), 5));
    for (one, two) in one.into_iter().zip(two) {
        world.run(1, one);
        world.run(
            1,
            Kind::Tick(v1::Tick {
                now_ms: 0,
                ..Default::default()
            }),
        );
        assert_ne!(payload(&world), Some(&b"two"[..]));
        world.run(2, two);
    }
    assert_eq!(payload(&world), Some(&b"two"[..]));
}

#[test]
fn parts_that_do_not_make_up_a_command_are_refused_and_forgotten() {
    let mut world = World::with_nodes(&[1]);
    let whole = split(retain("x"), 4);
    let damaged = |change: fn(&mut v1::LastPart)| {
        let mut parts = whole.clone();
        if let Some(Kind::LastPart(last)) = parts.last_mut() {
            change(last);
        }
        parts
    };
    let missing = [&whole[..1], &whole[2..]].concat();
    let nested = Kind::DropParts(v1::DropParts {});
    let cases = [
        ("checksum", damaged(|last| last.checksum ^= 1)),
        ("number", damaged(|last| last.parts += 1)),
        ("content", damaged(|last| last.content = "?".into())),
        ("a part is missing", missing),
        (
            "parts of parts",
            split(split(retain("x"), 100).remove(0), 8),
        ),
        ("a command about parts", split(nested, 8)),
        ("a part as a command", split(whole[0].clone(), 8)),
    ];
    for (what, mut parts) in cases {
        let last = parts.pop().expect("a part");
        for part in parts {
            assert_eq!(world.run(1, part).0, Outcome::PartKept, "{what}");
        }
        assert_eq!(world.run(1, last).0, MALFORMED, "{what}");
        assert_eq!(world.table.freeze().parts().count(), 0, "{what}");
    }
    assert_eq!(payload(&world), None);
    for part in whole {
        world.run(1, part);
    }
    assert_eq!(payload(&world), Some(&b"x"[..]), "the next one is applied");
}

#[test]
fn exceeding_a_limit_drops_the_nodes_incomplete_command() {
    let mut world = World::with_nodes(&[1]);
    let part = |bytes| {
        let content = vec![0; bytes].into();
        Kind::Part(v1::Part { content })
    };
    assert_eq!(world.run(1, part(BYTES_MAX)).0, Outcome::PartKept);
    assert_eq!(world.run(1, part(1)).0, MALFORMED);
    assert_eq!(world.table.freeze().parts().count(), 0);
    let endless = (0..=1024).map(|_| world.run(1, part(0)).0);
    assert_eq!(endless.last(), Some(MALFORMED));
    assert_eq!(world.table.freeze().parts().count(), 0);
}

#[test]
fn a_snapshot_between_two_parts_holds_the_first() {
    let parts = split(retain("x"), 4);
    assert!(parts.len() > 3);
    for cut in 0..parts.len() {
        let mut world = World::with_nodes(&[1]);
        for (place, part) in parts.iter().enumerate() {
            if place == cut {
                let mut bytes = vec![];
                let frozen = world.table.freeze();
                frozen.write_to(&mut bytes).expect("memory");
                let restored = Table::read_from(&mut &bytes[..]).expect("a whole snapshot");
                assert_eq!(restored.hash(), world.table.hash());
                world.table = restored;
            }
            world.run(1, part.clone());
        }
        assert_eq!(payload(&world), Some(&b"x"[..]), "cut before part {cut}");
    }
}

#[test]
fn parts_are_dropped_on_request_and_when_their_nodes_life_ends() {
    type End = fn(&mut World);
    let ends: [(&str, End); 3] = [
        ("given up", |world| {
            let (outcome, _) = world.run(2, Kind::DropParts(v1::DropParts {}));
            assert_eq!(outcome, Outcome::PartsDropped);
        }),
        ("down", |world| {
            world.down(1, 2);
        }),
        ("a new life", |world| {
            assert_eq!(world.up(2, 2), Outcome::NodeUp);
        }),
    ];
    for (what, end) in ends {
        let mut world = World::with_nodes(&[1, 2]);
        for node in [1, 2] {
            world.run(node, split(retain("x"), 4).remove(0));
        }
        end(&mut world);
        let left: Vec<_> = world.table.freeze().parts().collect();
        assert_eq!(left.len(), 1, "{what}");
        assert_eq!(left[0].node_id, 1, "{what}");
    }
}
