//! Neither a retained message nor the will of an ended connection replaces a message of the client's next connection.

use super::*;

/// The first protocol version under which `NodeUp` publishes wills.
const FIRST_PROTOCOL: u32 = 6;

fn retain(world: &mut World, node: u64, epoch: u64, payload: &'static str) -> Outcome {
    let message = Some(Message {
        client_id: "c".into(),
        ..message("t", payload)
    });
    world
        .run(node, Kind::SetRetained(v1::SetRetained { message, epoch }))
        .0
}

#[test]
fn only_the_current_connection_of_a_client_retains_messages() {
    let mut world = World::formed(&[1, 2]);
    let (old, ..) = world.claim(1, "c", true, 0);
    assert_eq!(retain(&mut world, 1, old, "first"), Outcome::Retained);
    let (new, ..) = world.claim(2, "c", true, 0);
    assert_eq!(retain(&mut world, 2, new, "new"), Outcome::Retained);
    assert_eq!(
        retain(&mut world, 1, old, "late"),
        Outcome::Refused(Refusal::StaleEpoch)
    );
    world.release(2, "c", new, true);
    assert_eq!(
        retain(&mut world, 1, old, "late"),
        Outcome::Refused(Refusal::NoSession)
    );
    assert_eq!(
        retain(&mut world, 1, 0, "without a connection"),
        Outcome::Retained
    );
}

#[test]
fn the_entry_that_restarts_a_node_publishes_and_retains_its_wills() {
    let mut world = World::formed(&[1, 2]);
    let version = FIRST_PROTOCOL;
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    let will = Will {
        message: Some(Message {
            retain: true,
            ..message("status", "offline")
        }),
        delay_seconds: 0,
    };
    let claim = v1::ClaimSession {
        client_id: "c".into(),
        node_id: 2,
        will: Some(will),
        ..Default::default()
    };
    world.run(2, Kind::ClaimSession(claim));
    let up = v1::NodeUp {
        node_id: 2,
        incarnation: 2,
        ..Default::default()
    };
    let (_, events) = world.run(2, Kind::NodeUp(up));
    assert!(
        events
            .iter()
            .any(|event| matches!(event, TableEvent::WillDue(will) if will.nodes == [NodeId(1)]))
    );
    let is_counted = |event: &TableEvent| {
        matches!(
            event,
            TableEvent::Counted {
                by: NodeId(2),
                what: Countable::WillPublished(_)
            }
        )
    };
    assert!(events.iter().any(is_counted));
    assert_eq!(
        (world.table.retained.len(), world.table.delayed.len()),
        (1, 0)
    );
}
