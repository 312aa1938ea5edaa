//! The order and the matching of a role's rules.

use v1::RuleKind::{Publish, Receive, SubscribeLiteral, SubscribePattern, UnsubscribePattern};

use super::accounts::{Change, command, group, limited, link, policy, role, rule, user};
use super::*;
use crate::table::accounts::{Accounts, Decision, Names, Permissions, Request};

const ANN: Names<'static> = Names {
    client_id: "c",
    user_name: "ann",
};

fn of_ann(changes: impl IntoIterator<Item = Change>) -> Permissions {
    let accounts = Accounts::default().with_changes(&command(changes), 1);
    accounts.unwrap().permissions("ann").unwrap()
}

fn with_rules(rules: &[v1::RoleRule]) -> Permissions {
    of_ann([
        Change::PutRole(role("r", rules)),
        Change::PutUser(user("ann", &["r"])),
    ])
}

fn is_matched(rule: v1::RoleRule, who: Names<'_>, request: Request<'_>) -> bool {
    matches!(
        with_rules(&[rule]).decide(who, request),
        Decision::Rule { .. }
    )
}

#[test]
fn own_roles_precede_those_of_groups_and_each_go_by_priority_then_name() {
    let order = ["z", "a", "b", "of-high", "of-low"];
    let all = [rule(Publish, "#", true)];
    let mut changes = Vec::from(order.map(|name| Change::PutRole(role(name, &all))));
    changes.extend([
        Change::PutGroup(group("1", &["of-low"])),
        Change::PutGroup(group("2", &["of-high"])),
        Change::PutUser(v1::User {
            roles: vec![link("b", -1), link("a", -1), link("z", 0)],
            groups: vec![link("1", 8), link("2", 9)],
            ..user("ann", &[])
        }),
    ]);
    for first in order {
        let permissions = of_ann(changes.clone());
        let decision = permissions.decide(ANN, Request::Publish("t"));
        assert_eq!(
            decision.to_string(),
            format!("role {first:?}: allow publish \"#\"")
        );
        changes.push(Change::RemoveRole(first.into()));
    }
}

#[test]
fn a_literal_rule_comes_first_then_the_highest_priority_then_the_earliest() {
    let at = |priority, rule: v1::RoleRule| v1::RoleRule { priority, ..rule };
    let permissions = with_rules(&[
        rule(SubscribePattern, "a/+", false),
        rule(SubscribePattern, "a/#", true),
        at(5, rule(SubscribePattern, "a/open", true)),
        at(-9, rule(SubscribeLiteral, "a/+", true)),
    ]);
    for (filter, allows) in [
        ("a/+", true),
        ("a/open", true),
        ("a/b", false),
        ("a/#", true),
        ("b", false),
    ] {
        let decision = permissions.decide(ANN, Request::Subscribe(filter));
        assert_eq!(decision.allows(), allows, "{filter}");
    }
}

#[test]
fn a_role_without_wildcards_denies_only_the_checks_that_reach_it() {
    let strict = v1::Role {
        denies_wildcards: true,
        ..role("2", &[rule(SubscribePattern, "#", true)])
    };
    let permissions = of_ann([
        Change::PutRole(role("1", &[rule(SubscribePattern, "a/#", true)])),
        Change::PutRole(strict),
        Change::PutUser(user("ann", &["1", "2"])),
    ]);
    let allows = |filter| permissions.decide(ANN, Request::Subscribe(filter)).allows();
    assert_eq!(["a/+", "b/c", "b/+"].map(allows), [true, true, false]);
    assert!(
        permissions
            .decide(ANN, Request::Unsubscribe("b/+"))
            .allows()
    );
}

#[test]
fn no_name_widens_a_rule() {
    for (filter, name, requested, is_allowed, is_denied) in [
        ("d/%u/#", "ann", "d/ann/+", true, true),
        ("d/%c", "ann", "d/ann", true, true),
        ("d/%u/#", "ann", "d/anna", false, false),
        ("d/%u", "ann", "d/%u", false, false),
        ("d/x%u", "ann", "d/xann", false, false),
        ("d/%u/#", "+", "d/+/x", false, true),
        ("d/%c", "#", "d/#", false, true),
        ("d/%c/#", "bob/x", "d/bob/x", false, true),
        ("d/%u/#", "", "d//x", false, false),
        ("%c/#", "$SYS", "$SYS/#", false, true),
        ("#", "ann", "$SYS/#", false, true),
    ] {
        let who = Names {
            client_id: name,
            user_name: name,
        };
        let matched = [true, false].map(|allow| {
            is_matched(
                rule(SubscribePattern, filter, allow),
                who,
                Request::Subscribe(requested),
            )
        });
        assert_eq!(
            matched,
            [is_allowed, is_denied],
            "{filter} {name} {requested}"
        );
    }
    assert!(!is_matched(
        rule(SubscribeLiteral, "%u", true),
        ANN,
        Request::Subscribe("ann")
    ));
}

#[test]
fn a_rule_matches_as_a_subscription_does() {
    use raftmq_mqtt::topic::{covers, matches, validate_filter};
    let levels = ["a", "ab", "", "$s", "+", "#"];
    let pairs = levels
        .iter()
        .flat_map(|a| levels.map(|b| format!("{a}/{b}")));
    let mut filters: Vec<String> = pairs.chain(levels.map(String::from)).collect();
    filters.extend(["a/+/#", "a/ab/a", "+//"].map(String::from));
    filters.retain(|filter| validate_filter(filter).is_ok());
    for filter in &filters {
        let permissions = with_rules(&[
            rule(Publish, filter, true),
            rule(SubscribePattern, filter, true),
        ]);
        for other in &filters {
            let allows = |request| permissions.decide(ANN, request).allows();
            assert_eq!(
                allows(Request::Subscribe(other)),
                covers(filter, other),
                "{filter} {other}"
            );
            if !other.contains(['+', '#']) {
                assert_eq!(
                    allows(Request::Publish(other)),
                    matches(filter, other),
                    "{filter} {other}"
                );
            }
        }
    }
}

#[test]
fn the_index_of_many_rules_finds_the_first_that_matches_alone() {
    let pairs = |levels: &'static [&str]| {
        let pairs = levels
            .iter()
            .flat_map(move |a| levels.iter().map(move |b| format!("{a}/{b}")));
        pairs
            .chain(levels.iter().map(|it| it.to_string()))
            .filter(|it| raftmq_mqtt::topic::validate_filter(it).is_ok())
    };
    let mut filters = Vec::from_iter(pairs(&["a", "%u", "%c", "", "$s", "+", "#"]));
    let slashed = Names {
        user_name: "a/a",
        ..ANN
    };
    for kind in [Publish, SubscribePattern] {
        filters.reverse();
        let rules = Vec::from_iter(filters.iter().map(|it| rule(kind, it, it.len() % 2 == 0)));
        let all = with_rules(&rules);
        for (topic, who) in pairs(&["a", "ann", "c", "%u", "", "$s", "+"])
            .flat_map(|it| [(it.clone(), ANN), (it, slashed)])
        {
            let request = match kind {
                Publish if topic.contains('+') => continue,
                Publish => Request::Publish(&topic),
                _ => Request::Subscribe(&topic),
            };
            let found = match all.decide(who, request) {
                Decision::Rule { rule, .. } => Some(rule),
                _ => None,
            };
            assert_eq!(
                found,
                rules
                    .iter()
                    .find(|it| is_matched((*it).clone(), who, request)),
                "{topic}"
            );
        }
    }
}

#[test]
fn the_policy_decides_without_a_rule_but_never_opens_control() {
    let verdicts = |permissions: &Permissions, topic| {
        let requests = [
            Request::Publish(topic),
            Request::Receive(topic),
            Request::Subscribe(topic),
            Request::Unsubscribe(topic),
        ];
        requests.map(|request| permissions.decide(ANN, request).allows())
    };
    let usual = with_rules(&[]);
    let inverted = of_ann([
        Change::PutUser(user("ann", &[])),
        policy(|it| {
            (it.allows_publish, it.allows_subscribe) = (true, true);
            (it.denies_receive, it.denies_unsubscribe) = (true, true);
        }),
    ]);
    assert_eq!(verdicts(&usual, "t"), [false, true, false, true]);
    assert_eq!(verdicts(&inverted, "t"), [true, false, true, false]);
    assert_eq!(verdicts(&inverted, "$CONTROL/x"), [false; 4]);
    let denying = with_rules(&[
        rule(Receive, "t", false),
        rule(UnsubscribePattern, "+", false),
    ]);
    assert_eq!(verdicts(&denying, "t"), [false; 4]);
    assert_eq!(
        [usual, inverted, denying].map(|it| it.restricts_receiving()),
        [false, true, true]
    );
}

#[test]
fn each_limit_comes_from_the_first_role_that_sets_it() {
    let permissions = of_ann([
        limited("1", |it| it.connections = 1),
        limited("2", |it| (it.connections, it.queue_bytes) = (2, 20)),
        Change::PutUser(user("ann", &["2", "1"])),
    ]);
    let limits = permissions.limits();
    assert_eq!(
        (
            limits.connections,
            limits.queue_bytes,
            limits.retained_bytes
        ),
        (1, 20, 0)
    );
}
