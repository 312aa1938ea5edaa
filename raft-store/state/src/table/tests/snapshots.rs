//! Snapshots of released versions, and tables that hold something of every kind.

use std::assert_matches;

use raftmq_proto::v1::{Ban, BanOf, ClientAttributes, Drain, Subscription};

use super::*;

/// The table of [`everything`], written by version 0.2.0 in format 1.
const FORMAT_1: &[u8] = include_bytes!("snapshots/format-1");
/// Its hash, over the records of format 3.
const HASH: u64 = 14_585_789_242_609_611_735;

/// A table without queues, in which each field of each record differs from its default at least once.
pub(super) fn everything() -> World {
    let mut world = World {
        now_ms: 1_700_000_000_000,
        ..World::default()
    };
    for node in [1, 2, 3] {
        let up = v1::NodeUp {
            node_id: node,
            incarnation: 7,
            name: format!("node-{node}"),
            rpc_address: format!("10.0.0.{node}:5363"),
            version: "0.2.0".into(),
            now_ms: world.now_ms,
            server_reference: format!("mqtt-{node}:1883"),
            raft_id: 100 + node,
        };
        assert_eq!(world.run(node, Kind::NodeUp(up)).0, Outcome::NodeUp);
    }
    let drain = Some(Drain {
        clients_per_second: 5,
        since_ms: world.now_ms,
    });
    world.run(1, Kind::SetDrain(v1::SetDrain { node_id: 2, drain }));
    let addresses = [
        ("10.1.2.3:40000", "10.0.0.1:1883"),
        ("[2001:db8::17]:65535", "[::]:8883"),
        ("[::ffff:10.0.0.1]:1", "[fe80::1%3]:1"),
        ("@", "/run/raftmq.sock"),
        ("", ""),
        ("010.1.2.3:04", "10.1.2.3"),
    ];
    for (number, (peer, local)) in addresses.into_iter().enumerate() {
        let node = 1 + number as u64 % 2;
        let client_id = format!("client-{number}");
        let attributes = ClientAttributes {
            username: ["", "user"][number % 2].into(),
            protocol_version: 3 + number as u32 % 3,
            peer_address: peer.into(),
            local_address: local.into(),
            keep_alive_seconds: 60 * number as u32,
            connected_at_ms: world.now_ms + number as u64,
            superuser: number == 1,
            listener: ["", "tcp:1883"][number % 2].into(),
            by_old_password: number == 2,
            asked_expiry_seconds: 0,
            is_table_user: false,
            mount_point: None,
        };
        let will = Will {
            message: Some(Message {
                qos: 1,
                retain: true,
                client_id: client_id.clone(),
                properties: vec![1, 1].into(),
                expiry_seconds: Some(9),
                ..message("will", "gone")
            }),
            delay_seconds: 30 * number as u32,
        };
        let claim = v1::ClaimSession {
            client_id,
            node_id: node,
            clean_start: number == 2,
            expiry_seconds: [u32::MAX, 3600, 0][number % 3],
            will: (number % 3 < 2).then_some(will),
            attributes: (number != 4).then_some(attributes),
            now_ms: world.now_ms,
            in_memory: number == 3,
            user_guard: None,
            login_version: 0,
            is_login_checked: false,
            has_built_in_expiry: false,
        };
        let (outcome, _) = world.run(node, Kind::ClaimSession(claim));
        assert_matches!(outcome, Outcome::Claimed { .. });
        world.now_ms += 1_000;
    }
    let epoch = |world: &World, client| world.table.session(client).expect("a session").epoch.0;
    let subscription = |number: u32| Subscription {
        filter: match number % 3 {
            0 => format!("home/+/{number}/#"),
            1 => format!("common/{}", number % 10),
            _ => format!("/{number}//"),
        },
        share: ["", "", "group"][number as usize % 3].into(),
        options: number % 64,
        id: number / 2,
        limit: if number % 30 == 3 { 7 } else { 0 },
    };
    for (client, node, count) in [
        ("client-0", 1, 300),
        ("client-1", 2, 20),
        ("client-2", 1, 3),
    ] {
        let subscribe = v1::Subscribe {
            client_id: client.into(),
            epoch: epoch(&world, client),
            subscriptions: (0..count).map(subscription).collect(),
            ..Default::default()
        };
        world.run(node, Kind::Subscribe(subscribe));
    }
    // Moves, comes back, and goes offline with its will delayed.
    for node in [3, 2, 3] {
        world.claim_with_will(node, "client-1", false, 3600, Some(40));
        world.now_ms += 10;
    }
    for client in ["client-1", "client-3"] {
        let release = v1::ReleaseSession {
            client_id: client.into(),
            epoch: epoch(&world, client),
            reason: format!("{client} was gone"),
            now_ms: world.now_ms,
            ..Default::default()
        };
        world.run(1, Kind::ReleaseSession(release));
    }
    for number in 0..20 {
        let kept = Message {
            qos: number % 3,
            retain: true,
            properties: vec![1, 1].into(),
            expiry_seconds: (number % 2 == 0).then_some(number + 1),
            client_id: "client-0".into(),
            received_at_ms: world.now_ms,
            ..message(&format!("home/{number}"), "on")
        };
        let message = Some(kept.clone());
        world.run(1, Kind::SetRetained(v1::SetRetained { message, epoch: 0 }));
        let later = v1::DelayPublish {
            message: Some(kept),
            due_ms: world.now_ms + 1_000 * u64::from(number),
            messages_max: 100,
            by_api: number == 3,
            user: String::new(),
        };
        world.run(1, Kind::DelayPublish(later));
    }
    for (of, who) in [
        (BanOf::Client, "mallory"),
        (BanOf::User, "eve"),
        (BanOf::Address, "192.0.2.0/24"),
    ] {
        let ban = Some(Ban {
            of: of.into(),
            who: who.into(),
            by: "admin".into(),
            reason: "noise".into(),
            at_ms: world.now_ms,
            until_ms: (of == BanOf::User).then_some(world.now_ms + 90_000),
        });
        assert_eq!(
            world.run(1, Kind::SetBan(v1::SetBan { ban })).0,
            Outcome::BanSet
        );
    }
    let now_ms = world.now_ms + 2_000;
    world.tick(1, now_ms);
    world.down(1, 3);
    let incarnation = 7;
    let forget = v1::ForgetNode {
        node_id: 3,
        incarnation,
    };
    assert_eq!(
        world.run(1, Kind::ForgetNode(forget)).0,
        Outcome::NodeForgotten
    );
    world
}

#[test]
fn a_snapshot_of_format_1_is_read_whole() {
    let table = Table::read_from(&mut &FORMAT_1[..]).expect("a whole snapshot");
    assert_eq!(table.hash(), HASH);
}

/// Format 2 is format 1 with one more section before the last.
#[test]
fn a_snapshot_of_format_2_is_read_whole() {
    const PARTS: u8 = 12;
    let mut empty_section = vec![PARTS];
    empty_section.extend(u32::MAX.to_le_bytes());
    empty_section.extend(crc32fast::hash(&[PARTS]).to_le_bytes());
    let (front, last_section) = FORMAT_1.split_at(FORMAT_1.len() - empty_section.len());
    let mut bytes = [front, &empty_section[..], last_section].concat();
    bytes[8] = 2;
    let table = Table::read_from(&mut &bytes[..]).expect("a whole snapshot");
    assert_eq!(table.hash(), HASH);
}

#[test]
fn an_old_snapshot_and_the_old_log_give_the_same_sessions_to_the_queues() {
    let mut from_log = everything();
    let mut from_snapshot = World {
        table: Table::read_from(&mut &FORMAT_1[..]).expect("a whole snapshot"),
        ..from_log.clone()
    };
    for world in [&mut from_log, &mut from_snapshot] {
        world.form_queues(1, "members");
        let moved = world.session("client-1");
        assert_eq!(moved.id.0, moved.epoch.0);
        assert!(world.table.is_inherited(moved));
        assert!(!world.session("client-2").is_persistent);
    }
    assert_eq!(from_log.table.hash(), from_snapshot.table.hash());
}

#[test]
fn the_same_commands_give_the_table_of_version_0_2_0() {
    let table = everything().table;
    assert_eq!(table.hash(), HASH);
    let mut bytes = vec![];
    table.freeze().write_to(&mut bytes).expect("memory");
    let restored = Table::read_from(&mut &bytes[..]).expect("a whole snapshot");
    assert_eq!(restored.hash(), HASH);
}
