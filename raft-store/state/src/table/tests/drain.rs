//! Drain orders: which nodes may be drained, and that an order survives restarts and snapshots.

use super::*;

const ORDER: v1::Drain = v1::Drain {
    clients_per_second: 10,
    since_ms: 5,
};

impl World {
    fn drain(&mut self, by: u64, node_id: u64, drain: Option<v1::Drain>) -> Outcome {
        let set = v1::SetDrain { node_id, drain };
        self.run(by, Kind::SetDrain(set)).0
    }

    fn with_standby() -> World {
        let mut world = World::with_nodes(&[1, 2, 3]);
        let version = 16;
        world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        world
    }

    fn drain_automatically(&mut self, node_id: u64, drain: Option<v1::Drain>) {
        self.run(1, Kind::SetAutomaticDrain(v1::SetDrain { node_id, drain }));
    }

    fn is_standby(&self, node: u64) -> bool {
        self.table.nodes[&NodeId(node)].is_standby()
    }

    fn drain_of(&self, node: u64) -> Option<Drain> {
        self.table.nodes[&NodeId(node)].drain
    }
}

#[test]
fn any_node_can_start_and_cancel_the_drain_of_any_node() {
    let mut world = World::with_nodes(&[1, 2, 3]);
    assert_eq!(world.drain(1, 3, Some(ORDER)), Outcome::DrainSet);
    let order = Drain {
        clients_per_second: 10,
        since_ms: 5,
        ..Drain::default()
    };
    assert_eq!(world.drain_of(3), Some(order));
    assert_eq!(world.drain(3, 3, None), Outcome::DrainSet);
    assert_eq!(world.drain_of(3), None);
    assert_eq!(world.drain(3, 3, None), Outcome::DrainSet, "again");
}

#[test]
fn a_second_order_changes_the_rate_but_not_the_start_time() {
    let mut world = World::with_nodes(&[1, 2]);
    world.drain(1, 2, Some(ORDER));
    let faster = v1::Drain {
        clients_per_second: 99,
        since_ms: 500,
    };
    assert_eq!(world.drain(1, 2, Some(faster)), Outcome::DrainSet);
    let order = Drain {
        clients_per_second: 99,
        since_ms: 5,
        ..Drain::default()
    };
    assert_eq!(world.drain_of(2), Some(order));
}

#[test]
fn the_last_node_that_accepts_clients_cannot_be_drained() {
    let refused = Outcome::Refused(Refusal::NoOtherNode);
    let mut world = World::with_nodes(&[1, 2, 3]);
    world.down(1, 3);
    assert_eq!(world.drain(1, 1, Some(ORDER)), Outcome::DrainSet);
    assert_eq!(
        world.drain(1, 2, Some(ORDER)),
        refused,
        "1 drains, 3 is down"
    );
    assert_eq!(
        world.drain(1, 3, Some(ORDER)),
        Outcome::DrainSet,
        "2 is there"
    );
    assert_eq!(World::with_nodes(&[1]).drain(1, 1, Some(ORDER)), refused);
    let unknown = Outcome::Refused(Refusal::UnknownNode);
    assert_eq!(world.drain(1, 9, Some(ORDER)), unknown);
    assert_eq!(world.drain(1, 9, None), unknown);
}

#[test]
fn a_drain_order_survives_a_restart_and_a_snapshot() {
    let mut world = World::with_nodes(&[1, 2]);
    world.drain(1, 2, Some(ORDER));
    world.down(1, 2);
    assert!(world.drain_of(2).is_some());
    assert_eq!(world.up(2, 2), Outcome::NodeUp);
    assert!(world.drain_of(2).is_some());
    let before = world.table.hash();
    let mut file = Vec::new();
    world.table.freeze().write_to(&mut file).expect("in memory");
    let read = Table::read_from(&mut &file[..]).expect("a snapshot");
    assert_eq!(read.nodes[&NodeId(2)], world.table.nodes[&NodeId(2)]);
    world.drain(1, 2, None);
    assert_ne!(world.table.hash(), before, "it shows in the hash");
}

#[test]
fn only_the_end_of_the_present_drain_leads_to_standby() {
    let mut world = World::with_standby();
    let indexes = [(); 2].map(|()| {
        world.drain(1, 3, None);
        world.drain(1, 3, Some(ORDER));
        world.drain_of(3).expect("a drain").index
    });
    let results = indexes.map(|drain_index| {
        world.run(3, Kind::EnterStandby(v1::EnterStandby { drain_index }));
        world.restored().is_standby(3)
    });
    assert_eq!(results, [false, true]);
}

#[test]
fn a_drained_node_starts_on_standby_and_leaves_it_when_no_node_takes_clients() {
    let mut world = World::with_standby();
    world.drain(1, 2, Some(ORDER));
    world.drain(1, 3, Some(ORDER));
    world.up(3, 2);
    assert!(world.is_standby(3));
    world.down(2, 1);
    assert!(!world.is_standby(3) && world.drain_of(3).is_some());
}

#[test]
fn an_automatic_drain_leaves_a_majority_serving_and_yields_to_the_operator() {
    let mut world = World::with_standby();
    world.drain_automatically(3, Some(ORDER));
    world.drain_automatically(2, Some(ORDER));
    assert!(
        world
            .restored()
            .drain_of(3)
            .is_some_and(|drain| drain.is_automatic)
    );
    assert_eq!(world.drain_of(2), None);
    world.down(1, 2);
    assert_eq!(world.drain_of(3), None);

    world.up(2, 2);
    world.drain_automatically(3, Some(ORDER));
    world.drain(1, 3, Some(ORDER));
    world.drain_automatically(3, None);
    assert!(world.drain_of(3).is_some_and(|drain| !drain.is_automatic));
}

#[test]
fn an_undrain_forbids_automatic_drains_through_restarts_until_the_leader_ends_that() {
    let mut world = World::with_standby();
    world.drain(1, 3, None);
    world.drain_automatically(3, Some(ORDER));
    assert!(world.drain_of(3).is_some(), "as on older members");

    let version = 17;
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    world.drain(1, 3, None);
    world.up(3, 2);
    let mut world = world.restored();
    world.drain_automatically(3, Some(ORDER));
    assert_eq!(world.drain_of(3), None);

    world.drain_automatically(3, None);
    world.drain_automatically(3, Some(ORDER));
    assert!(world.drain_of(3).is_some());
}
