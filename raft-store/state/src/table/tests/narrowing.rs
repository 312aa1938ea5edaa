//! Grants to receive that narrow the grants to subscribe of their role.

use raftmq_proto::versions::WITH_NARROWING_ROLES;
use v1::RuleKind::{Receive, SubscribeLiteral, SubscribePattern};

use super::accounts::{Change, policy, role, rule, user};
use super::*;
use crate::table::accounts::{Concerned, Names, Request};

fn granting(name: &str, subscribe: &[&str], receive: &[&str]) -> v1::Role {
    let subscribe = subscribe.iter().map(|to| rule(SubscribePattern, to, true));
    let receive = receive.iter().map(|to| rule(Receive, to, true));
    role(name, &Vec::from_iter(subscribe.chain(receive)))
}

fn chargers() -> v1::Role {
    granting(
        "c",
        &["cp/+/+/state", "news/#"],
        &["cp/+/a1/#", "cp/+/a2/#"],
    )
}

fn with_roles(version: u32, roles: &[v1::Role]) -> World {
    let mut world = World::formed(&[1]);
    world.use_protocol(version);
    world.change(roles.iter().cloned().map(Change::PutRole));
    let names = Vec::from_iter(roles.iter().map(|role| role.name.as_str()));
    world.change([Change::PutUser(user("ann", &names))]);
    world
}

fn receives(world: &World, topic: &str) -> bool {
    let permissions = world.table.accounts().permissions("ann").unwrap();
    let who = Names {
        client_id: "c",
        user_name: "ann",
    };
    let allows = permissions.decide(who, Request::Receive(topic)).allows();
    assert!(allows || permissions.restricts_receiving());
    allows
}

#[test]
fn a_lone_grant_to_receive_narrows_only_the_overlapping_grants_of_its_role() {
    let mut literal = granting("l", &[], &["a/1"]);
    literal.rules.push(rule(SubscribeLiteral, "a/+", true));
    let mut of_mosquitto = chargers();
    of_mosquitto.set_receiving(v1::Receiving::Adds);
    let mut indexed = chargers();
    indexed
        .rules
        .extend((0..20).map(|n| rule(SubscribePattern, &format!("x/{n}"), true)));
    let other = "cp/x/b1/state";
    for (roles, topic, expected) in [
        (vec![chargers()], "cp/x/a1/state", true),
        (vec![chargers()], other, false),
        (vec![indexed], other, false),
        (vec![chargers()], "news/today", true),
        (vec![chargers()], "granted/elsewhere", true),
        (vec![literal], "a/2", false),
        (vec![of_mosquitto], other, true),
        // Another grant keeps its deliveries, whether it is a pair or not, and whichever role comes first.
        (vec![chargers(), granting("d", &["cp/#"], &[])], other, true),
        (vec![granting("b", &["cp/#"], &[]), chargers()], other, true),
        (
            vec![chargers(), granting("d", &["cp/#"], &["cp/#"])],
            other,
            true,
        ),
        (vec![granting("r", &["a/+", "a/2"], &["a/1"])], "a/2", true),
        (
            vec![granting("pair", &["a/#", "a/1"], &["a/1"])],
            "a/2",
            true,
        ),
        (
            vec![granting("s", &["a/#"], &[]), granting("t", &[], &["a/1"])],
            "a/2",
            true,
        ),
        // The client's own names count.
        (vec![granting("r", &["a/+"], &["a/%u"])], "a/bob", false),
        (vec![granting("r", &["a/+"], &["a/%u"])], "a/ann", true),
        (
            vec![granting("r", &["a/all/#"], &["a/%u/1"])],
            "a/all/2",
            true,
        ),
        (
            vec![granting("r", &["a/ann/#"], &["a/%u/1"])],
            "a/ann/2",
            false,
        ),
    ] {
        let world = with_roles(WITH_NARROWING_ROLES, &roles);
        assert_eq!(receives(&world, topic), expected, "{topic} {roles:?}");
    }
}

#[test]
fn roles_narrow_once_all_members_can_and_the_upgrade_names_them() {
    let mut of_acl_file = granting("acl", &["#"], &["own/%u"]);
    of_acl_file.rules.push(rule(Receive, "#", false));
    let mut world = with_roles(WITH_NARROWING_ROLES - 1, &[chargers()]);
    world.change([of_acl_file, granting("pair", &["a"], &["a"])].map(Change::PutRole));
    let named = |world: &World| {
        let names = world.table.accounts().roles_narrowed_by_upgrade();
        Vec::from_iter(names.map(str::to_owned))
    };
    assert!(receives(&world, "cp/x/b1/state"));
    assert_eq!(named(&world), ["c"]);

    let events = world.use_protocol(WITH_NARROWING_ROLES);
    assert!(events.contains(&TableEvent::AccountsChanged(Concerned::Everybody)));
    assert!(!receives(&world, "cp/x/b1/state"));
    assert_eq!(named(&world), ["c"]);

    let mut confirmed = chargers();
    confirmed.set_receiving(v1::Receiving::Narrows);
    world.change([Change::PutRole(confirmed)]);
    assert!(named(&world).is_empty() && !receives(&world, "cp/x/b1/state"));
    let denying = policy(|policy| policy.denies_receive = true);
    world.change([Change::PutRole(chargers()), denying]);
    assert!(named(&world).is_empty(), "the default denies as much");
}
