//! Client identifiers that are bound to a user, and the prefixes that roles require.

use raftmq_proto::versions::{WITH_OWNED_CLIENT_IDS, needed_for};

use super::accounts::{Change, command, group, limited, policy, user};
use super::*;
use crate::table::accounts::ClientIdRefusal::{self, OtherPrefix, OutsidePrefix, Reserved};

impl World {
    pub(super) fn use_protocol(&mut self, version: u32) -> Vec<TableEvent> {
        self.run(1, Kind::UseProtocol(v1::UseProtocol { version }))
            .1
    }

    /// The refusal of a claim, or else whether its session was present.
    fn try_id(&mut self, client_id: &str, name: &str) -> Result<bool, ClientIdRefusal> {
        match self.propose_claim(self.claim_of(1, client_id, name)) {
            Outcome::Claimed {
                session_present, ..
            } => Ok(session_present),
            Outcome::Refused(Refusal::ClientId(refusal)) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }
}

fn with_users(version: u32) -> World {
    let mut world = World::formed(&[1, 2]);
    world.use_protocol(version);
    world.change(["ann", "bob"].map(|name| Change::PutUser(user(name, &[]))));
    world
}

fn user_bound_to(name: &str, client_id: &str) -> Change {
    Change::PutUser(v1::User {
        client_id: client_id.into(),
        ..user(name, &[])
    })
}

fn with_prefix(role: &str, prefix: &str) -> Change {
    limited(role, |limits| limits.client_id_prefix = prefix.into())
}

#[test]
fn a_bound_identifier_is_reserved_while_any_user_has_it() {
    let mut world = with_users(WITH_OWNED_CLIENT_IDS);
    world.change([user_bound_to("old", "meter"), user_bound_to("new", "meter")]);
    for removed in ["old", "new"] {
        for name in ["bob", "stranger", ""] {
            assert_eq!(world.try_id("meter", name), Err(Reserved), "{name}");
        }
        assert_eq!(world.try_id("meter", removed), Ok(false));
        world.change([Change::RemoveUser(removed.into())]);
    }
    assert_eq!(world.try_id("meter", "bob"), Ok(false));

    world.change([
        user_bound_to("ann", "first"),
        user_bound_to("ann", "second"),
    ]);
    assert_eq!(world.try_id("first", "bob"), Ok(false));
    assert_eq!(world.try_id("second", "bob"), Err(Reserved));
    world.change([user_bound_to("ann", "$bridge:up")]);
    assert_eq!(world.try_id("$bridge:up", ""), Ok(false));
}

#[test]
fn the_owner_ends_the_session_of_a_squatter_and_inherits_nothing() {
    for squatter in ["bob", "stranger"] {
        let mut world = with_users(WITH_OWNED_CLIENT_IDS);
        world.log_in(2, "meter", squatter);
        world.change([user_bound_to("ann", "meter")]);
        assert!(
            world.table.session("meter").is_some(),
            "a typo costs nothing"
        );
        assert_eq!(world.try_id("meter", squatter), Err(Reserved));
        assert_eq!(world.try_id("meter", "ann"), Ok(false));
        assert_eq!(world.try_id("meter", "ann"), Ok(true));
    }
}

#[test]
fn a_binding_reserves_from_protocol_19_on_also_after_a_snapshot() {
    let mut world = with_users(WITH_OWNED_CLIENT_IDS - 1);
    world.change([user_bound_to("ann", "meter")]);
    for (version, expected) in [(18, Ok(false)), (19, Err(Reserved))] {
        world.use_protocol(version);
        let mut snapshot = Vec::new();
        world.table.freeze().write_to(&mut snapshot).unwrap();
        world.table = Table::read_from(&mut &snapshot[..]).unwrap();
        assert_eq!(world.try_id("meter", "bob"), expected);
    }
    assert_eq!(world.try_id("meter", "ann"), Ok(false));
}

#[test]
fn the_first_role_with_a_prefix_requires_it() {
    let mut world = with_users(WITH_OWNED_CLIENT_IDS);
    world.log_in(1, "control", "bob");
    world.change([
        limited("1", |_| {}),
        with_prefix("2", "b-"),
        with_prefix("3", "c-"),
        Change::PutUser(user("bob", &["1", "2", "3"])),
        Change::PutGroup(group("guests", &["3"])),
        policy(|policy| policy.anonymous_group = "guests".into()),
    ]);
    let assigned = format!("raftmq-{:032x}", 7);
    for (client_id, name, expected) in [
        ("b-1", "bob", Ok(false)),
        ("c-1", "bob", Err(OutsidePrefix)),
        (&assigned, "bob", Ok(false)),
        ("raftmq-1", "bob", Err(OutsidePrefix)),
        ("b-2", "", Err(OutsidePrefix)),
        ("c-1", "", Ok(false)),
        ("b-2", "ann", Ok(false)),
        ("control", "bob", Err(OutsidePrefix)),
        ("control", "ann", Ok(false)),
    ] {
        assert_eq!(
            world.try_id(client_id, name),
            expected,
            "{client_id} {name}"
        );
    }
    let taken = world.propose_claim(world.claim_of(1, "b-1", "ann"));
    assert_eq!(taken, Outcome::Refused(Refusal::OtherUser));
    world.change([Change::RemoveRole("2".into()), limited("3", |_| {})]);
    assert_eq!(world.try_id("x", "bob"), Ok(false));
}

#[test]
fn a_name_that_begins_another_one_does_not_reach_its_identifiers() {
    for (template, own, others) in [("%u-", "a-c-1", "a-b-1"), ("t/%u", "t/a-ä", "t/a-b")] {
        let mut world = with_users(WITH_OWNED_CLIENT_IDS);
        world.change([with_prefix("tenant", template)]);
        world.change(["a", "a-b"].map(|name| Change::PutUser(user(name, &["tenant"]))));
        assert_eq!(world.try_id(own, "a"), Ok(false));
        assert_eq!(world.try_id(own, "a-b"), Err(OutsidePrefix));
        assert_eq!(world.try_id(others, "a"), Err(OtherPrefix));
        assert_eq!(world.try_id(others, "a-b"), Ok(false));
    }
}

#[test]
fn a_prefix_needs_protocol_19_and_a_binding_does_not() {
    let needed = |change: Change| {
        let kind = Some(Kind::ChangeAccounts(command([change])));
        needed_for(&v1::Op { kind })
    };
    assert_eq!(needed(with_prefix("r", "a-")), WITH_OWNED_CLIENT_IDS);
    assert_eq!(needed(with_prefix("r", "")), 0);
    assert_eq!(needed(user_bound_to("ann", "meter")), 0);
}
