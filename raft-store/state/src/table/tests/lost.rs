//! Connections that end with their node are reported once, by a node that is up.

use super::*;

/// One line for each `ConnectionsLost` event: reporting node, affected node, clients.
fn lost(events: &[TableEvent]) -> Vec<String> {
    let line = |event: &TableEvent| match event {
        TableEvent::ConnectionsLost {
            by, node, clients, ..
        } => {
            let names: Vec<_> = clients.iter().map(|client| &*client.client_id).collect();
            Some(format!("{by} tells of {node}: {}", names.join(" ")))
        }
        _ => None,
    };
    events.iter().filter_map(line).collect()
}

fn three_nodes_with_clients() -> World {
    let mut world = World::with_nodes(&[1, 2, 3]);
    world.claim(2, "clean", true, 0);
    world.claim(2, "persistent", false, 60);
    let (offline, ..) = world.claim(2, "offline", false, 60);
    world.release(2, "offline", offline, false);
    world.claim(3, "elsewhere", false, 60);
    world
}

#[test]
fn the_lowest_node_that_is_up_reports_all_lost_connections() {
    let mut world = three_nodes_with_clients();
    let events = world.down(3, 2);
    assert_eq!(lost(&events), ["1 tells of 2: clean persistent"]);
    let is_lost = |event: &TableEvent| matches!(event, TableEvent::ConnectionsLost { .. });
    assert!(is_lost(&events[0]), "before the ends of their sessions");
}

#[test]
fn a_node_that_returns_does_not_report_its_connections_again() {
    let mut world = three_nodes_with_clients();
    world.down(3, 2);
    assert_eq!(lost(&starts_anew(&mut world, 2)), ["2 tells of 2: "]);
}

#[test]
fn a_graceful_shutdown_reports_no_lost_connections() {
    let mut world = three_nodes_with_clients();
    assert_eq!(lost(&world.down(2, 2)), [""; 0]);
}

#[test]
fn a_node_that_restarts_undetected_reports_its_own_lost_connections() {
    let mut world = three_nodes_with_clients();
    let events = starts_anew(&mut world, 2);
    assert_eq!(lost(&events), ["2 tells of 2: clean persistent"]);
}

fn starts_anew(world: &mut World, node: u64) -> Vec<TableEvent> {
    let up = v1::NodeUp {
        node_id: node,
        incarnation: 2,
        now_ms: world.now_ms,
        ..Default::default()
    };
    world.run(node, Kind::NodeUp(up)).1
}
