//! Snapshots in the formats 3 to 8, as the writer of 0.6.0 made them, and in format 9. The file of a released format
//! never changes. `UPDATE_GOLDEN=1` writes the file of the newest format if it is missing.

use super::accounts::{Change, group, limited, links, policy, role, rule, token, user};
use super::*;

const FORMATS: std::ops::RangeInclusive<u8> = 3..=9;

fn pinned(format: u8) -> Vec<u8> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/table/tests/snapshots");
    let path = format!("{folder}/format-{format}");
    let may_write = std::env::var("UPDATE_GOLDEN").is_ok_and(|value| value == "1");
    if may_write && !std::path::Path::new(&path).exists() {
        std::fs::write(&path, written(format)).expect("a new file");
    }
    std::fs::read(path).expect("a pinned snapshot")
}

fn written(format: u8) -> Vec<u8> {
    let mut bytes = vec![];
    let frozen = world_of(format).table.freeze();
    frozen.write_to(&mut bytes).expect("memory");
    bytes
}

/// The table in the file of this format. It has everything of the earlier formats.
fn world_of(format: u8) -> World {
    let additions: [fn(&mut World); 7] = [
        add_outbox_and_part,
        add_accounts,
        add_stream,
        add_connector,
        add_everything_of_format_7,
        add_undrain,
        add_everything_of_format_9,
    ];
    let mut world = snapshots::everything();
    for (_, add) in (3..=format).zip(additions) {
        add(&mut world);
    }
    world
}

fn use_protocol(world: &mut World, version: u32) {
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
}

fn add_outbox_and_part(world: &mut World) {
    world.form_queues(1, "members");
    let (epoch, ..) = world.claim(1, "heir", true, 3600);
    world.subscribe(1, "heir", epoch, "will", "");
    let will = Will {
        message: Some(Message {
            qos: 1,
            client_id: "dying".into(),
            ..message("will", "gone")
        }),
        delay_seconds: 0,
    };
    let claim = v1::ClaimSession {
        client_id: "dying".into(),
        node_id: 1,
        will: Some(will),
        now_ms: world.now_ms,
        ..Default::default()
    };
    world.run(1, Kind::ClaimSession(claim));
    let epoch = world.session("dying").epoch.0;
    world.release(1, "dying", epoch, false);
    let content = "first half".into();
    world.run(2, Kind::Part(v1::Part { content }));
}

fn add_accounts(world: &mut World) {
    use_protocol(world, 9);
    let ann = v1::User {
        groups: links(&["g"]),
        ..user("ann", &["r"])
    };
    world.change([
        Change::PutRole(role("r", &[rule(v1::RuleKind::Publish, "a/#", true)])),
        Change::PutGroup(group("g", &["r"])),
        Change::PutUser(ann),
        Change::PutUser(user("gone", &[])),
        Change::RemoveUser("gone".into()),
        Change::PutToken(token("t", 1)),
        policy(|policy| policy.anonymous_group = "g".into()),
    ]);
    world.claim(1, "unchecked", true, 60);
}

fn add_stream(world: &mut World) {
    use_protocol(world, 10);
    world.run(1, streams::set("history", &["h/#", "+/h"], true));
}

fn add_connector(world: &mut World) {
    use_protocol(world, 11);
    let connector = v1::Connector {
        name: "out".into(),
        filters: vec!["a/#".into()],
        max_bytes: crate::streams::MAX_BYTES_MIN,
        dead_letter_bytes: crate::streams::MAX_BYTES_MIN,
        ..Default::default()
    };
    let set = v1::SetConnector {
        connector: Some(connector),
        version: 0,
    };
    world.run(1, Kind::SetConnector(set));
    let stored = world.table.connector("out").expect("a connector");
    let claim = v1::ClaimConnector {
        id: stored.id,
        epoch: stored.epoch,
        releases: false,
    };
    world.run(1, Kind::ClaimConnector(claim));
}

/// Fingerprints, a suspension, presence events, and a drain with an index.
fn add_everything_of_format_7(world: &mut World) {
    use_protocol(world, 16);
    let report = v1::Fingerprints {
        node_id: 1,
        all: vec![v1::Fingerprint::default()],
    };
    world.run(1, Kind::Fingerprints(report));
    world.run(1, streams::set("presence", &["$SYS/presence/#"], true));
    let (epoch, ..) = world.claim_with_will(1, "denied", true, u32::MAX, Some(0));
    world.subscribe(1, "denied", epoch, "a", "");
    let denied = v1::Subscription {
        filter: "a".into(),
        ..Default::default()
    };
    let suspend = v1::Suspend {
        client_id: "denied".into(),
        epoch,
        denied: vec![denied],
        allowed: Vec::new(),
        is_will_allowed: Some(false),
        until_ms: world.now_ms + 50_000,
    };
    world.run(1, Kind::Suspend(suspend));
    for drain in [None, Some(v1::Drain::default())] {
        world.run(1, Kind::SetDrain(v1::SetDrain { node_id: 2, drain }));
    }
}

fn add_undrain(world: &mut World) {
    use_protocol(world, 17);
    let undrain = v1::SetDrain {
        node_id: 1,
        drain: None,
    };
    world.run(1, Kind::SetDrain(undrain));
}

/// A loaded plugin, a node's settings, and a role with a prefix of client identifiers.
fn add_everything_of_format_9(world: &mut World) {
    use_protocol(world, 19);
    world.run(1, plugin_loads::load("rmqtt-auth-file"));
    world.run(1, default_expiry::report_of_maximum(1, 60));
    let tenant = limited("tenant", |limits| limits.client_id_prefix = "t-".into());
    world.change([tenant]);
}

#[track_caller]
fn assert_content(table: &Table, format: u8) {
    let accounts = table.accounts();
    let is_presence = |outgoing: &Outgoing| outgoing.kind == OutgoingKind::Presence;
    let drain = table.nodes[&NodeId(2)].drain.expect("a drain");
    let facts = [
        ("session", 3, table.session("heir").is_some()),
        ("retained", 3, table.retained("home/1").is_some()),
        ("outbox", 3, table.last_outgoing_will("dying").is_some()),
        ("part", 3, table.parts.stored().count() == 1),
        ("user", 4, accounts.user("ann").is_some()),
        ("removed user", 4, accounts.was_removed("gone")),
        ("token", 4, accounts.tokens().count() == 1),
        ("stream", 5, table.stream("history").is_some()),
        ("connector", 6, table.connector("out").is_some()),
        ("fingerprints", 7, table.has_fingerprints()),
        ("suspension", 7, table.is_suspended("denied", "a", None)),
        ("presence", 7, table.outbox_after(0).any(is_presence)),
        ("index of a drain", 7, drain.index > 0),
        ("undrain", 8, table.nodes[&NodeId(1)].is_kept_in_service),
        ("plugin load", 9, table.plugin_loads_of(NodeId(1)).is_some()),
        ("settings", 9, !table.node_settings().is_empty()),
    ];
    for (fact, since, is_there) in facts {
        assert_eq!(is_there, format >= since, "{fact} in format {format}");
    }
    let expected = world_of(format).table;
    assert_eq!(table.protocol_in_use(), expected.protocol_in_use());
    assert_eq!(table.hash(), expected.hash(), "format {format}");
}

/// The tables up to format 8 have a protocol below 18, as those that a recovery writes can.
#[test]
fn each_format_is_read_whole_and_survives_the_present_one() {
    for format in FORMATS {
        let bytes = pinned(format);
        assert_eq!(bytes[8], format);
        let world = World {
            table: Table::read_from(&mut &bytes[..]).expect("a whole snapshot"),
            ..World::default()
        };
        assert_content(&world.table, format);
        let mut again = vec![];
        world.table.freeze().write_to(&mut again).expect("memory");
        assert_eq!(again[8], format.max(8));
        assert_content(&world.restored().table, format);
    }
}

#[test]
fn the_formats_of_protocols_18_and_19_have_the_pinned_bytes() {
    for format in [8, 9] {
        assert!(written(format) == pinned(format), "format {format}");
    }
}

/// No checksum covers the number of the format.
#[test]
fn a_section_of_a_later_format_is_refused() {
    for format in (3..=7).chain([9]) {
        let mut bytes = pinned(format);
        bytes[8] = format - 1;
        let read = Table::read_from(&mut &bytes[..]);
        assert!(read.is_err(), "format {format}");
    }
}
