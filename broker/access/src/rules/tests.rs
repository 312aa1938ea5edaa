//! Tests of access rules for clients, topics and filters.

use super::*;
use crate::{Client, Doubt, Ruling, ServerVerdict, Source, StoredClient, TopicRules};

fn who<'a>(client_id: &'a str, user_name: Option<&'a str>) -> Principal<'a> {
    Principal {
        listener: "mqtt",
        client_id,
        user_name,
        password: None,
        ip: Ipv4Addr::new(10, 0, 0, 7).into(),
        protocol_version: Some(5),
    }
}

fn rule(permission: Permission, subject: Subject, action: Action, filter: &str) -> Rule {
    Rule {
        permission,
        subject,
        action,
        topics: vec![TopicPattern::Filter(filter.into())],
        options: Options::default(),
        superuser: false,
    }
}

fn rules(rules: Vec<Rule>) -> AccessRules {
    AccessRules {
        rules,
        ..AccessRules::default()
    }
}

fn all() -> Subject {
    Subject::default()
}

#[test]
fn the_first_rule_that_applies_decides() {
    let rules = rules(vec![
        rule(Permission::Deny, all(), Action::Publish, "a/b"),
        rule(Permission::Allow, all(), Action::Both, "a/#"),
    ]);
    let c = who("c", None);
    assert_eq!(rules.verdict(&c, Access::Publish("a/b")), Verdict::Denied);
    assert_eq!(rules.verdict(&c, Access::Publish("a/c")), Verdict::Allowed);
    assert_eq!(rules.verdict(&c, Access::Publish("b")), Verdict::NoMatch);
    assert_eq!(
        rules.verdict(&c, Access::Subscribe("a/b")),
        Verdict::Allowed
    );
}

#[test]
fn a_judgement_names_the_rule_and_the_clients_own_rules_come_first() {
    let own = rules(vec![rule(Permission::Allow, all(), Action::Both, "a/b")]);
    let nodes = rules(vec![
        rule(Permission::Allow, all(), Action::Both, "x"),
        rule(Permission::Deny, all(), Action::Both, "a/#"),
    ]);
    let client = Connected(Some(&own), ServerVerdict::Unasked);
    let rules = TopicRules {
        guards: &[],
        file: Some(&nodes),
    };
    let judged = |topic| rules.decide_for_any_qos(&client, Access::Publish(topic).into());
    assert_eq!(judged("a/b"), Ruling::Allowed(Source::Login(0)));
    assert_eq!(judged("a/c"), Ruling::Denied(Source::Rule(1)));
    assert_eq!(judged("y"), Ruling::Denied(Source::GrantsOfLogin));
    let without_rules = Connected(None, ServerVerdict::Unasked);
    assert_eq!(
        rules.decide_for_any_qos(&without_rules, Access::Publish("$SYS/x").into()),
        Ruling::Denied(Source::Reserved)
    );
}

#[test]
fn grants_of_a_login_or_a_server_deny_the_rest_unless_the_file_allows_it() {
    use ServerVerdict::{Ignore, Unasked};
    let grant = rule(Permission::Allow, all(), Action::Publish, "a");
    let denial = rule(Permission::Deny, all(), Action::Both, "b");
    let by_login = Ruling::Denied(Source::GrantsOfLogin);
    let open = Ruling::Allowed(Source::NoMatch);
    let silent = rules(vec![rule(Permission::Allow, all(), Action::Both, "news")]);
    let allowing = AccessRules {
        unmatched: Unmatched::Chosen(Permission::Allow),
        ..AccessRules::default()
    };
    for (login, answer, expected) in [
        (Some(vec![grant.clone()]), Unasked, by_login),
        (Some(vec![denial.clone(), grant]), Unasked, by_login),
        (Some(Vec::new()), Unasked, by_login),
        (Some(vec![denial]), Unasked, open),
        (None, Unasked, open),
        (None, Ignore, Ruling::Denied(Source::Server(Ignore))),
    ] {
        let login = login.map(rules);
        let client = Connected(login.as_ref(), answer);
        let ruling = |file, access: Access<'_>| {
            TopicRules { guards: &[], file }.decide_for_any_qos(&client, access.into())
        };
        for access in [Access::Publish("t"), Access::Subscribe("t/#")] {
            assert_eq!(ruling(None, access), expected, "{login:?} {answer:?}");
            assert_eq!(ruling(Some(&silent), access), expected);
            assert_eq!(ruling(Some(&allowing), access), open);
        }
        assert!(ruling(Some(&silent), Access::Subscribe("news")).is_allowed());
    }
}

/// A client with these rules from its login, and this answer of its server.
struct Connected<'a>(Option<&'a AccessRules>, ServerVerdict);

impl Client for Connected<'_> {
    const IS_STORED: bool = false;

    fn who(&self) -> Principal<'_> {
        who("c", None)
    }

    fn roles(&self, _: Access<'_>) -> Option<bool> {
        None
    }

    fn is_superuser(&self) -> bool {
        false
    }

    fn login_rules(&self) -> Result<Option<&AccessRules>, Doubt> {
        Ok(self.0)
    }

    fn server(&self, _: &AccessRequest<'_>) -> Option<ServerVerdict> {
        Some(self.1)
    }
}

#[test]
fn a_stored_client_is_unknown_only_where_its_password_can_change_the_result() {
    let with_password = Subject {
        password: Some(PasswordMark::new(b"p")),
        ..all()
    };
    let file = rules(vec![
        rule(Permission::Deny, all(), Action::Both, "a/secret"),
        rule(Permission::Allow, with_password, Action::Both, "a/#"),
        rule(Permission::Allow, all(), Action::Both, "a/open"),
        rule(Permission::Deny, all(), Action::Both, "#"),
    ]);
    let rules = TopicRules {
        guards: &[],
        file: Some(&file),
    };
    let client = StoredClient {
        who: who("c", Some("u")),
        roles: None,
        is_superuser: false,
        may_have_rules: false,
        has_server: false,
    };
    for (topic, expected) in [
        ("a/1", Ruling::Unknown(Doubt::Connection)),
        ("a/secret", Ruling::Denied(Source::Rule(0))),
        ("a/open", Ruling::Allowed(Source::Rule(2))),
        ("b", Ruling::Denied(Source::Rule(3))),
    ] {
        for access in [Access::Publish(topic), Access::Subscribe(topic)] {
            assert_eq!(
                rules.decide_for_any_qos(&client, access.into()),
                expected,
                "{access:?}"
            );
        }
    }
}

#[test]
fn no_filter_bypasses_a_deny_rule() {
    let rules = rules(vec![
        rule(Permission::Deny, all(), Action::Subscribe, "secret/#"),
        rule(Permission::Allow, all(), Action::Subscribe, "#"),
    ]);
    for filter in ["secret/#", "#", "+/x", "secret/+", "secret"] {
        let verdict = rules.verdict(&who("c", None), Access::Subscribe(filter));
        assert_eq!(verdict, Verdict::Denied, "{filter}");
    }
    let verdict = rules.verdict(&who("c", None), Access::Subscribe("open/#"));
    assert_eq!(verdict, Verdict::Allowed);
}

#[test]
fn an_allow_rule_grants_no_more_than_it_covers() {
    let rules = rules(vec![rule(
        Permission::Allow,
        all(),
        Action::Subscribe,
        "a/+",
    )]);
    let c = who("c", None);
    assert_eq!(
        rules.verdict(&c, Access::Subscribe("a/+")),
        Verdict::Allowed
    );
    assert_eq!(
        rules.verdict(&c, Access::Subscribe("a/#")),
        Verdict::NoMatch
    );
    assert_eq!(rules.verdict(&c, Access::Subscribe("#")), Verdict::NoMatch);
}

#[test]
fn placeholders_match_only_the_clients_own_values() {
    let rules = rules(vec![
        rule(Permission::Allow, all(), Action::Both, "of/%u/%c/#"),
        rule(Permission::Deny, all(), Action::Both, "#"),
    ]);
    for (client, user, expected) in [
        ("c", Some("u"), Verdict::Allowed),
        ("c", None, Verdict::Denied),
        ("+", Some("u"), Verdict::Denied),
        ("c", Some("x/y"), Verdict::Denied),
    ] {
        let verdict = rules.verdict(&who(client, user), Access::Publish("of/u/c/t"));
        assert_eq!(verdict, expected, "{client} {user:?}");
    }
}

#[test]
fn all_conditions_of_a_subject_must_match() {
    let subject = Subject {
        user_name: Some("u".into()),
        network: Some("10.0.0.0/24".parse().expect("a network")),
        ..Subject::default()
    };
    let rules = rules(vec![rule(Permission::Allow, subject, Action::Both, "#")]);
    let publish = Access::Publish("t");
    assert_eq!(
        rules.verdict(&who("c", Some("u")), publish),
        Verdict::Allowed
    );
    assert_eq!(
        rules.verdict(&who("c", Some("v")), publish),
        Verdict::NoMatch
    );
    let elsewhere = Principal {
        ip: Ipv4Addr::new(10, 0, 1, 7).into(),
        ..who("c", Some("u"))
    };
    assert_eq!(rules.verdict(&elsewhere, publish), Verdict::NoMatch);
}

#[test]
fn publishing_to_a_sys_topic_needs_an_explicit_rule() {
    let everything = Rule {
        topics: Vec::new(),
        ..rule(Permission::Allow, all(), Action::Both, "")
    };
    let c = who("c", None);
    for allowing in [
        everything,
        rule(Permission::Allow, all(), Action::Both, "#"),
    ] {
        let rules = rules(vec![allowing]);
        let system = rules.verdict(&c, Access::Publish("$SYS/brokers"));
        assert_eq!(system, Verdict::NoMatch);
        let other = rules.verdict(&c, Access::Publish("SYS/brokers"));
        assert_eq!(other, Verdict::Allowed);
    }
    let rules = rules(vec![rule(
        Permission::Allow,
        all(),
        Action::Publish,
        "$SYS/#",
    )]);
    let named = rules.verdict(&c, Access::Publish("$SYS/brokers"));
    assert_eq!(named, Verdict::Allowed);
}

#[test]
fn an_eq_pattern_matches_literally() {
    let equal = Rule {
        topics: vec![TopicPattern::Equal("#".into())],
        ..rule(Permission::Deny, all(), Action::Subscribe, "")
    };
    let rules = rules(vec![equal]);
    let c = who("c", None);
    assert_eq!(rules.verdict(&c, Access::Subscribe("#")), Verdict::Denied);
    assert_eq!(
        rules.verdict(&c, Access::Subscribe("a/#")),
        Verdict::NoMatch
    );
}

#[test]
fn a_client_cannot_name_itself_after_a_placeholder() {
    let rules = rules(vec![rule(Permission::Allow, all(), Action::Both, "of/%c")]);
    let sly = who("%u", Some("other"));
    assert_eq!(
        rules.verdict(&sly, Access::Publish("of/other")),
        Verdict::NoMatch
    );
    assert_eq!(
        rules.verdict(&sly, Access::Publish("of/%u")),
        Verdict::Allowed
    );
}

#[test]
fn bridges_may_publish_their_state_below_sys_unless_a_rule_denies_it() {
    let state = Access::Publish("$SYS/broker/connection/site.one/state");
    assert!(!state.is_to_system());
    for other in [
        "$SYS/broker/connection",
        "$SYS/broker/uptime",
        "$SYS/brokers/1",
    ] {
        assert!(Access::Publish(other).is_to_system(), "{other}");
    }
    let everything = |permission| Rule {
        topics: Vec::new(),
        ..rule(permission, all(), Action::Both, "")
    };
    for (permission, expected) in [
        (Permission::Allow, Verdict::Allowed),
        (Permission::Deny, Verdict::Denied),
    ] {
        let rules = rules(vec![everything(permission)]);
        assert_eq!(rules.verdict(&who("c", None), state), expected);
    }
}

fn indexed(all: Vec<Rule>) -> AccessRules {
    AccessRules {
        index: Some(RuleIndex::new(&all)),
        ..rules(all)
    }
}

#[test]
fn a_request_tries_few_of_many_rules_about_other_clients_and_topics() {
    let own_client = |number: usize| Subject {
        client_id: Some(format!("c{number}")),
        ..all()
    };
    let many = (0..20_000).flat_map(|n| {
        [
            rule(Permission::Allow, own_client(n), Action::Both, "own/#"),
            rule(Permission::Allow, all(), Action::Both, &format!("t/{n}/#")),
            rule(
                Permission::Allow,
                all(),
                Action::Both,
                &format!("of/%c/{n}"),
            ),
        ]
    });
    let (rules, c) = (indexed(many.collect()), who("c19999", None));
    for (access, position) in [
        (Access::Publish("own/x"), Some(59_997)),
        (Access::Publish("t/19999/x"), Some(59_998)),
        (Access::Subscribe("t/19999/+"), Some(59_998)),
        (Access::Publish("of/c19999/19999"), Some(59_999)),
        (Access::Publish("other"), None),
    ] {
        let tried = std::cell::Cell::new(0);
        let found = rules.first_position(&c, access, |rule| {
            tried.set(tried.get() + 1);
            rule.applies(&c, &AccessRequest::from(access))
        });
        assert_eq!(found, position, "{access:?}");
        assert!(tried.get() <= 2, "{access:?}");
    }
}

#[test]
fn a_delivery_tries_few_of_many_rules_for_receiving() {
    let allow = |n| {
        rule(
            Permission::Allow,
            all(),
            Action::Receive,
            &format!("t/{n}/%c"),
        )
    };
    let deny = rule(Permission::Deny, all(), Action::Receive, "t/#");
    let rules = indexed((0..20_000).map(allow).chain([deny]).collect());
    let filter = ReadFilter::of(Some(&rules), &who("c", None), "").expect("a filter");
    let client = raftmq_proto::v1::ClientAttributes {
        peer_address: "10.0.0.7:1".into(),
        listener: "mqtt".into(),
        ..Default::default()
    };
    for (name, is_allowed) in [("t/19999/c", true), ("t/19999/d", false), ("other", true)] {
        read_filter::TRIED.set(0);
        assert_eq!(filter.allows(name), is_allowed, "{name}");
        assert_eq!(rules.withholds("c", &client, name), !is_allowed, "{name}");
        assert!(read_filter::TRIED.get() <= 6, "{name}");
    }
}

mod index {
    use super::*;
    use proptest::{collection::vec, prelude::*, sample::select};

    fn filter(levels: &'static [&'static str]) -> impl Strategy<Value = String> {
        let end = select(&["", "", "/#"][..]);
        let long =
            (vec(select(levels), 1..4), end).prop_map(|(levels, end)| levels.join("/") + end);
        prop_oneof![20 => long, 1 => Just("#".to_owned())]
            .prop_filter("not empty", |it| !it.is_empty())
    }

    fn any_rule() -> impl Strategy<Value = Rule> {
        let levels = &["a", "x", "", "+", "$SYS", "%c", "%u", "$%c", "a%u"];
        (filter(levels), 0..4, 0..8, any::<bool>()).prop_map(|(text, kind, subject, allows)| Rule {
            permission: if allows {
                Permission::Allow
            } else {
                Permission::Deny
            },
            subject: Subject {
                client_id: (subject == 0).then(|| "a".to_owned()),
                user_name: (subject == 1).then(|| "x".to_owned()),
                ..all()
            },
            topics: vec![match kind {
                0 => TopicPattern::Filter(text),
                1 => TopicPattern::Equal(text),
                2 => TopicPattern::Within(text),
                _ => TopicPattern::Verbatim(text),
            }],
            ..rule(Permission::Allow, all(), Action::Both, "#")
        })
    }

    proptest! {
        #[test]
        fn the_index_allows_the_same_deliveries_as_a_list_of_filters(
            all in vec(any_rule(), 12..60),
            asked in vec(filter(&["a", "x", "", "$SYS", "$a", "ax", "%c"]), 10),
        ) {
            let all: Vec<_> = all.into_iter().map(|rule| Rule { action: Action::Receive, ..rule }).collect();
            let both = [rules(all.clone()), indexed(all)];
            let clients = [("a", Some("x")), ("x", None), ("a/x", Some("$SYS")), ("$SYS", Some("+"))];
            for (client_id, user_name) in clients {
                let c = who(client_id, user_name);
                let filters = both.each_ref().map(|rules| ReadFilter::of(Some(rules), &c, ""));
                for name in asked.iter().map(|filter| filter.replace('#', "a")) {
                    let [plain, indexed] = filters.each_ref().map(|it| it.as_ref().is_none_or(|it| it.allows(&name)));
                    prop_assert_eq!(indexed, plain, "{:?} {}", c, name);
                }
            }
        }

        #[test]
        fn the_index_finds_the_same_rule_as_a_scan(
            all in vec(any_rule(), 12..30),
            asked in vec(filter(&["a", "x", "", "+", "$SYS", "$a", "ax", "%c"]), 10),
        ) {
            let (plain, indexed) = (rules(all.clone()), indexed(all));
            let clients = [("a", Some("x")), ("x", None), ("a/x", Some("$SYS")), ("$SYS", Some("+"))];
            for (client_id, user_name) in clients {
                let c = who(client_id, user_name);
                for filter in &asked {
                    let name = filter.replace(['+', '#'], "a");
                    for access in [Access::Subscribe(filter), Access::Publish(&name)] {
                        let request = AccessRequest::from(access);
                        prop_assert_eq!(indexed.deciding(&c, &request), plain.deciding(&c, &request), "{:?} {:?}", c, access);
                    }
                }
            }
        }
    }
}
