use super::*;
use crate::queues::Queues;

const LOGINS: &str = "rmqtt-auth-file";
const HOOK: &str = "rmqtt-web-hook";

pub(super) fn load(plugin: &str) -> Kind {
    let load = v1::PluginLoad {
        plugin: plugin.into(),
        is_loaded: true,
        ..Default::default()
    };
    Kind::ReportPluginLoads(v1::ReportPluginLoads {
        changed: vec![load],
        forgotten: Vec::new(),
    })
}

fn cluster(nodes: &[u64]) -> World {
    let mut world = World::with_nodes(nodes);
    world.run(nodes[0], Kind::UseProtocol(v1::UseProtocol { version: 19 }));
    world
}

/// All three nodes have loaded the logins, and node 1 also a web hook.
fn loaded() -> World {
    let mut world = cluster(&[1, 2, 3]);
    assert_eq!(world.run(1, load(HOOK)).0, Outcome::Recorded);
    for node in 1..=3 {
        world.run(node, load(LOGINS));
    }
    world.restored()
}

fn plugins_of(world: &World, node: u64) -> Vec<&str> {
    let all = world.table.plugin_loads_of(NodeId(node));
    all.into_iter()
        .flatten()
        .map(|load| &*load.plugin)
        .collect()
}

fn recover(world: &mut World) {
    world.index += 1;
    world.table.recover(&Recovery {
        index: world.index,
        now_ms: 1,
        node: NodeId(1),
        raft_id: 9,
        members: Vec::new(),
        last_forwarded: 0,
    });
    world.up(1, 2);
}

#[test]
fn a_report_replaces_and_forgets_the_commands_of_its_own_node() {
    let mut world = loaded();
    let unload = v1::PluginLoad {
        plugin: LOGINS.into(),
        ..Default::default()
    };
    let report = v1::ReportPluginLoads {
        changed: vec![unload.clone()],
        forgotten: vec![HOOK.into()],
    };
    world.run(1, Kind::ReportPluginLoads(report));
    assert_eq!(world.table.plugin_loads_of(NodeId(1)), Some(&[unload][..]));
    assert_eq!(plugins_of(&world, 2), [LOGINS]);
    // The members no longer share a command.
    world.up(4, 1);
    assert!(plugins_of(&world, 4).is_empty());
}

#[test]
fn a_known_number_keeps_its_commands_and_a_new_one_gets_the_shared_ones() {
    let mut world = loaded();
    world.up(1, 2);
    assert_eq!(plugins_of(&world, 1), [LOGINS, HOOK]);
    world.up(4, 1);
    assert_eq!(plugins_of(&world, 4), [LOGINS]);

    world.down(2, 1);
    let forget = v1::ForgetNode {
        node_id: 1,
        incarnation: 2,
    };
    world.run(2, Kind::ForgetNode(forget));
    world.up(1, 3);
    assert_eq!(plugins_of(&world, 1), [LOGINS]);
}

#[test]
fn a_member_without_commands_inherits_none_at_a_restart_or_after_a_recovery() {
    let mut world = cluster(&[1, 2]);
    world.run(1, load(HOOK));
    world.up(2, 2);
    assert!(plugins_of(&world, 2).is_empty());
    recover(&mut world);
    world.up(2, 3);
    assert!(plugins_of(&world, 2).is_empty());
}

#[test]
fn a_recovery_keeps_the_commands_of_all_numbers_and_the_report_of_its_node() {
    let mut world = loaded();
    for node_id in [1, 2] {
        let all = vec![v1::Fingerprint::default()];
        world.run(
            node_id,
            Kind::Fingerprints(v1::Fingerprints { node_id, all }),
        );
    }
    recover(&mut world);
    world.up(3, 2);
    assert_eq!(plugins_of(&world, 1), [LOGINS, HOOK]);
    assert_eq!(plugins_of(&world, 3), [LOGINS]);
    let has_report = |node| world.table.fingerprints_of(NodeId(node)).is_some();
    assert!(has_report(1) && !has_report(2));
}

#[test]
fn an_import_adds_the_commands_by_number_and_replaces_none() {
    let backup = |world: &World| Vec::from_iter(world.table.freeze().backup(&Queues::default(), 0));
    assert!(backup(&cluster(&[1])).is_empty());
    let items = backup(&loaded());
    let [kind] = &items[..] else {
        panic!("{items:?}");
    };
    let mut world = cluster(&[1, 7]);
    for expected in [Restored::Added, Restored::Existing] {
        let kind = Some(kind.clone());
        let item = Some(v1::BackupItem { kind });
        let (outcome, _) = world.run(7, Kind::Restore(v1::Restore { item, now_ms: 0 }));
        assert_eq!(outcome, Outcome::Restored(expected));
    }
    assert_eq!(plugins_of(&world, 1), [LOGINS, HOOK]);
    assert_eq!(plugins_of(&world, 7), [LOGINS]);
}
