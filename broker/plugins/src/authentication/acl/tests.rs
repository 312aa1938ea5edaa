//! Tests of rule files, with and without RMQTT compatibility.

use super::*;
use raftmq_plugin_api::{
    Access, AccessRequest, Basis, Decision, Denial, Door, Gate, LoginKind, Logins, PasswordMark,
    Principal, ReadFilter, Rejection, Verdict,
};
use std::sync::LazyLock;

const OWN: AccessControl = AccessControl {
    compatibility: Compatibility::Off,
};

fn prepare(text: &str) -> Result<AccessRules, String> {
    let prepared = OWN.prepare(text)?;
    let mut extensions = Extensions::default();
    prepared.extend(&mut extensions);
    Ok(extensions.access.expect("it sets the rules"))
}

#[test]
fn the_rules_of_an_rmqtt_user_are_understood() {
    let rules = prepare(
        r##"
        disconnect_if_pub_rejected = true
        rules = [
            ["allow", { user = "dashboard" }, "subscribe", ["$SYS/#"]],
            ["allow", { ipaddr = "127.0.0.1" }, "pubsub", ["$SYS/#", "#"]],
            ["deny", "all", "subscribe", ["$SYS/#", { eq = "#" }]],
            ["allow", "all"]
        ]"##,
    )
    .expect("good rules");
    assert!(rules.disconnects_publishers);
    let who = |user_name, ip: &str| Principal {
        listener: "mqtt",
        client_id: "c",
        user_name,
        password: None,
        ip: ip.parse().expect("an address"),
        protocol_version: Some(4),
    };
    for (user, ip, filter, expected) in [
        (Some("dashboard"), "10.0.0.1", "$SYS/#", Verdict::Allowed),
        (None, "127.0.0.1", "#", Verdict::Allowed),
        (None, "10.0.0.1", "#", Verdict::Denied),
        (None, "10.0.0.1", "$SYS/brokers", Verdict::Denied),
        (None, "10.0.0.1", "a/#", Verdict::Allowed),
    ] {
        let verdict = rules.verdict(&who(user, ip), Access::Subscribe(filter));
        assert_eq!(verdict, expected, "{user:?} {ip} {filter}");
    }
}

#[test]
fn an_invalid_rule_is_reported_with_its_line() {
    for (wrong, word) in [
        (r#"["permit", "all"]"#, "begins with"),
        (r#"["allow"]"#, "a rule is"),
        (r#"["allow", "everybody"]"#, "whom"),
        (r#"["allow", { usr = "x" }]"#, "whom"),
        (r#"["deny", { share = "+" }, "subscribe"]"#, "any group"),
        (r#"["allow", { share = true }]"#, "go with the action"),
        (
            r#"["allow", { user_regex = "a" }]"#,
            "cannot decide on CONNECT",
        ),
        (
            r#"["deny", { clientid_regex = "(?!a)" }, "pubsub"]"#,
            "look-around",
        ),
        (r#"["deny", { qos = [] }, "pubsub"]"#, "0, 1 or 2"),
        (r#"["deny", { qos = 2 }, "receive"]"#, "qos goes with"),
        (
            r#"["deny", { retain = true }, "subscribe"]"#,
            "retain goes with",
        ),
        (
            r#"["allow", { retain = true }, "publish"]"#,
            "only retained",
        ),
        (r#"["allow", { ipaddr = "x" }]"#, "network"),
        (r#"["allow", { password = "s3cret" }]"#, "go with a user"),
        (
            r#"["allow", { clientid = "c", superuser = true }]"#,
            "go with a user",
        ),
        (r#"["allow", { user = "u", superuser = "s3cret" }]"#, "whom"),
        (r#"["allow", { protocol = 6 }]"#, "3, 4 or 5"),
        (
            r#"[{ user = "u", password = "s3cret" }, "allow"]"#,
            "begins with",
        ),
        (r#"["allow", "all", "read"]"#, "publish"),
        (r##"["allow", "all", "publish", ["a/#/b"]]"##, "a/#/b"),
        (r#"["allow", "all", "publish", "a"]"#, "list"),
    ] {
        let text = format!("rules = [\n  [\"allow\", \"all\"],\n  {wrong},\n]");
        let problem = prepare(&text).expect_err(wrong);
        assert!(problem.starts_with("line 3: "), "{problem}");
        assert!(problem.contains(word), "{problem}");
        assert!(!problem.contains("s3cret"), "{problem}");
    }
}

/// The decision on the CONNECT of a client that no login plugin has admitted.
fn of_connecting(
    rules: &str,
    user_name: Option<&str>,
    password: &str,
    logins: Logins,
) -> &'static str {
    let rules = prepare(&format!("no_match = 'allow'\nrules = [{rules}]")).expect(rules);
    let who = Principal {
        listener: "mqtt",
        client_id: "c",
        user_name,
        password: Some(&PasswordMark::new(password.as_bytes())),
        ip: [10, 0, 0, 1].into(),
        protocol_version: Some(4),
    };
    by_rules(&rules, &who, logins)
}

fn gate(rules: &AccessRules, logins: Logins) -> Gate<'_> {
    static CONFIRMED: LazyLock<ConfirmedSubjects> = LazyLock::new(Default::default);
    Gate {
        door: Door {
            allow_anonymous: Some(true),
            ..Door::default()
        },
        confirmed: &CONFIRMED,
        requires_login: false,
        logins,
        follows_rmqtt: rules.unmatched == Unmatched::Denied,
        rules: Some(rules),
        user: raftmq_plugin_api::ClusterUser::Absent,
    }
}

/// The part of the rules in the decision. "pass" leaves the client to the default.
fn by_rules(rules: &AccessRules, who: &Principal<'_>, logins: Logins) -> &'static str {
    let kind = LoginKind::new(false, who.user_name);
    match gate(rules, logins).admit(who, kind, Decision::Pass) {
        Ok(admission) if admission.grant.superuser => "superuser",
        Ok(admission) if admission.rule.is_some() => "admit",
        Err(Rejection::ByRules) => "deny",
        _ => "pass",
    }
}

#[test]
fn only_a_password_or_certificate_admits_a_declined_client() {
    let text = "rules = [['allow', { ipaddr = '10.0.0.1' }], ['allow', { user = 'ann', password = 'p' }], ['allow', 'all']]";
    let rules = rules_of(&RMQTT, text);
    let password = PasswordMark::new(b"p");
    for (kind, user_name, ip, passed_on, declined) in [
        (
            LoginKind::Named,
            Some("ann"),
            "10.0.0.1",
            Basis::Address,
            Some(Basis::Secret),
        ),
        (
            LoginKind::Named,
            Some("bob"),
            "10.0.0.1",
            Basis::Address,
            None,
        ),
        (
            LoginKind::Named,
            Some("bob"),
            "10.0.0.2",
            Basis::Nothing,
            None,
        ),
        (LoginKind::Anonymous, None, "10.0.0.2", Basis::Nothing, None),
        (
            LoginKind::Certified,
            Some("bob"),
            "10.0.0.2",
            Basis::Certificate,
            Some(Basis::Certificate),
        ),
    ] {
        let who = Principal {
            password: Some(&password),
            ..stranger(ip, user_name)
        };
        let basis = |decision| {
            Some(
                gate(&rules, Logins::PassedOn)
                    .admit(&who, kind, decision)
                    .ok()?
                    .basis,
            )
        };
        assert_eq!(basis(Decision::Pass), Some(passed_on), "{who:?}");
        assert_eq!(
            basis(Decision::Declined(Denial::NotAuthorized)),
            declined,
            "{who:?}"
        );
    }
}

#[test]
fn the_first_matching_connect_rule_decides_on_unauthenticated_clients() {
    let root = r#"["allow", { user = "root", password = "p", superuser = true }]"#;
    let (deny, allow) = (r#"["deny", "all"]"#, r#"["allow", "all"]"#);
    let with = |rule: &str| format!("{rule}, {deny}");
    for (rules, user, password, expected) in [
        (with(root), Some("root"), "p", "superuser"),
        (with(root), Some("root"), "q", "deny"),
        (with(root), Some("ann"), "p", "deny"),
        (with(root), None, "p", "deny"),
        (
            with(r#"["allow", { ipaddr = "10.0.0.1" }]"#),
            None,
            "",
            "admit",
        ),
        (
            with(r#"["allow", { protocol = 4 }, "connect"]"#),
            None,
            "",
            "admit",
        ),
        (
            with(r#"["allow", { protocol = 5 }, "connect"]"#),
            None,
            "",
            "deny",
        ),
        (with(r#"["allow", "all", "connect"]"#), None, "", "admit"),
        (with(r#"["allow", "all", "pubsub"]"#), None, "", "deny"),
        // A deny rule ignores the password.
        (
            r#"["deny", { user = "u", password = "p" }, "connect"]"#.into(),
            Some("u"),
            "q",
            "deny",
        ),
        (r#"["deny", "all", "publish"]"#.into(), None, "", "pass"),
        (allow.into(), Some("ann"), "", "pass"),
    ] {
        let found = of_connecting(&rules, user, password, Logins::Absent);
        assert_eq!(found, expected, "{rules} {user:?} {password}");
    }
}

#[test]
fn a_rule_with_a_password_applies_only_to_clients_that_sent_it() {
    let rules = prepare(
        r#"rules = [["allow", { user = "u", password = "p" }, "publish"], ["deny", "all"]]"#,
    );
    let rules = rules.expect("good rules");
    for (password, expected) in [("p", Verdict::Allowed), ("q", Verdict::Denied)] {
        let mark = PasswordMark::new(password.as_bytes());
        let who = Principal {
            listener: "mqtt",
            client_id: "c",
            user_name: Some("u"),
            password: Some(&mark),
            ip: [10, 0, 0, 1].into(),
            protocol_version: None,
        };
        assert_eq!(rules.verdict(&who, Access::Publish("t")), expected);
    }
}

#[test]
fn no_password_is_shown() {
    let text = r#"rules = [["allow", { user = "u", password = "s3cret" }]]"#;
    let shown = OWN.prepare(text).expect("good rules").config();
    assert_eq!(
        shown["rules"][0][1],
        json!({"user": "u", "password": "hidden"})
    );
}

#[test]
fn with_a_login_plugin_a_rule_needs_more_than_a_name() {
    let (all, connect) = (r#"["allow", "all"]"#, r#"["allow", "all", "connect"]"#);
    let here = r#"["allow", { ipaddr = "10.0.0.1" }, "connect"]"#;
    let name = r#"["allow", { user = "ann" }]"#;
    let password = r#"["allow", { user = "ann", password = "p", superuser = true }]"#;
    for (rule, user, logins, expected) in [
        (connect, Some("ann"), Logins::Absent, "admit"),
        (connect, Some("ann"), Logins::PassedOn, "pass"),
        (connect, Some("ann"), Logins::NotProved, "pass"),
        (connect, Some(""), Logins::PassedOn, "admit"),
        (connect, None, Logins::PassedOn, "admit"),
        (all, Some("ann"), Logins::PassedOn, "pass"),
        (all, None, Logins::PassedOn, "pass"),
        (name, Some("ann"), Logins::Absent, "admit"),
        (name, Some("ann"), Logins::PassedOn, "pass"),
        (name, Some("ann"), Logins::NotProved, "pass"),
        (password, Some("ann"), Logins::PassedOn, "superuser"),
        (password, Some("bob"), Logins::PassedOn, "pass"),
        (r#"["deny", "all"]"#, Some("ann"), Logins::PassedOn, "deny"),
        (here, Some("ann"), Logins::PassedOn, "admit"),
        (here, Some("ann"), Logins::NotProved, "admit"),
    ] {
        let found = of_connecting(rule, user, "p", logins);
        assert_eq!(found, expected, "{rule} {user:?} {logins:?}");
    }
}

const RMQTT: AccessControl = AccessControl {
    compatibility: Compatibility::Rmqtt,
};

fn stranger<'a>(ip: &str, user_name: Option<&'a str>) -> Principal<'a> {
    Principal {
        listener: "mqtt",
        client_id: "c",
        user_name,
        password: None,
        ip: ip.parse().expect("an address"),
        protocol_version: Some(4),
    }
}

fn rules_of(plugin: &AccessControl, text: &str) -> AccessRules {
    let mut extensions = Extensions::default();
    plugin.prepare(text).expect(text).extend(&mut extensions);
    extensions.access.expect("it sets the rules")
}

#[test]
fn in_rmqtt_mode_a_file_without_rules_gets_rmqtts_default_rules() {
    for text in ["", "disconnect_if_pub_rejected = true"] {
        let rules = rules_of(&RMQTT, text);
        assert!(rules.disconnects_publishers, "{text}");
        for (ip, access, expected) in [
            ("127.0.0.1", Access::Subscribe("#"), Verdict::Allowed),
            ("127.0.0.1", Access::Subscribe("$SYS/#"), Verdict::Allowed),
            ("10.0.0.1", Access::Subscribe("#"), Verdict::Denied),
            ("10.0.0.1", Access::Subscribe("$SYS/x"), Verdict::Denied),
            ("10.0.0.1", Access::Subscribe("a/#"), Verdict::Allowed),
            ("10.0.0.1", Access::Publish("a"), Verdict::Allowed),
        ] {
            let verdict = rules.verdict(&stranger(ip, None), access);
            assert_eq!(verdict, expected, "{ip} {access:?}");
        }
        let own = rules_of(&OWN, text);
        assert!(own.rules.is_empty());
    }
    let rules = rules_of(&RMQTT, "rules = []\ndisconnect_if_pub_rejected = false");
    assert!(rules.rules.is_empty() && !rules.disconnects_publishers);
}

#[test]
fn in_rmqtt_mode_unmatched_requests_are_denied() {
    let text = r#"rules = [["allow", "all", "pubsub", ["sensor/%c/#"]]]"#;
    let connects = |plugin: &AccessControl, user_name, logins| {
        by_rules(
            &rules_of(plugin, text),
            &stranger("10.0.0.1", user_name),
            logins,
        )
    };
    assert_eq!(rules_of(&RMQTT, text).unmatched, Unmatched::Denied);
    assert_eq!(rules_of(&OWN, text).unmatched, Unmatched::Ungranted);
    assert_eq!(connects(&RMQTT, Some("ann"), Logins::Absent), "deny");
    assert_eq!(connects(&OWN, Some("ann"), Logins::Absent), "pass");
    assert_eq!(connects(&RMQTT, None, Logins::Absent), "pass");
    // No login plugin has decided. In RMQTT mode the rules decide then, and this one allows every client.
    let all = rules_of(&RMQTT, r#"rules = [["allow", "all"]]"#);
    let ann = stranger("10.0.0.1", Some("ann"));
    assert_eq!(by_rules(&all, &ann, Logins::PassedOn), "admit");
    assert_eq!(by_rules(&all, &ann, Logins::NotProved), "deny");
}

#[test]
fn differences_from_rmqtt_are_reported_with_their_lines() {
    let differences = |plugin: &AccessControl, text: &str| {
        let prepared = plugin.prepare(text).expect(text);
        prepared.differences()
    };
    let open = "disconnect_if_pub_rejected = true\nrules = [\n  ['allow', 'all', 'connect'],\n  \
                ['deny', 'all', 'pubsub', ['a/#']],\n]";
    let found = differences(&OWN, open);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(
        found[0].starts_with("line 4: what no rule matches"),
        "{found:?}"
    );
    let found = differences(&OWN, "rules = [['allow', 'all']]");
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(
        found[0].starts_with("disconnect_if_pub_rejected"),
        "{found:?}"
    );
    let found = differences(&OWN, "");
    assert!(
        found.len() == 1 && found[0].contains("there are no rules"),
        "{found:?}"
    );
    let same = "disconnect_if_pub_rejected = false\nrules = [['deny', 'all'], ['allow', 'all', 'publish']]";
    assert_eq!(differences(&OWN, same), [""; 0]);
    let only_topics = "disconnect_if_pub_rejected = false\nrules = [['deny', 'all', 'pubsub']]";
    let found = differences(&OWN, only_topics);
    assert!(
        found.len() == 1 && found[0].contains("no rule covers CONNECT"),
        "{found:?}"
    );
    for text in [open, "", same, only_topics] {
        assert_eq!(differences(&RMQTT, text), [""; 0]);
    }
    assert!(RMQTT.needed_because().is_some() && OWN.needed_because().is_none());
}

#[test]
fn only_rules_for_receiving_filter_deliveries() {
    let rules = rules_of(
        &OWN,
        r#"rules = [
            ["deny", { listener = "guests" }, "receive", ["of/+/secret"]],
            ["allow", { user = "root" }, "receive"],
            ["deny", "all", "pubsub"],
            ["deny", "all", "receive", ["news/%u/own"]],
            ["allow", "all", "pubrecv", ["of/%u/#", "news/#", { verbatim = "%u" }, { eq = "+" }]],
            ["deny", "all", "receive"],
        ]"#,
    );
    let root = stranger("10.0.0.1", Some("root"));
    assert!(ReadFilter::of(Some(&rules), &root, "").is_none());
    for (listener, user_name, topic, expected) in [
        ("guests", Some("root"), "of/u/secret", false),
        ("guests", Some("root"), "other", true),
        ("mqtt", Some("u"), "of/u/secret", true),
        ("mqtt", Some("u"), "of/v/x", false),
        ("mqtt", Some("u"), "%u", true),
        ("mqtt", Some("u"), "u", false),
        ("mqtt", Some("u"), "news/v/own", true),
        ("mqtt", Some("+"), "of/v/x", false),
        ("mqtt", None, "news/v/own", false),
        ("mqtt", None, "news", true),
    ] {
        let who = Principal {
            listener,
            user_name,
            ..root
        };
        let filter = ReadFilter::of(Some(&rules), &who, "").expect("a filter");
        assert_eq!(filter.allows(topic), expected, "{who:?} {topic}");
    }
}

#[test]
fn a_mount_point_hides_all_topics_that_are_not_below_it() {
    let filter = ReadFilter::of(None, &stranger("10.0.0.1", None), "a/").expect("a filter");
    assert_eq!(
        ["a/b", "a/", "a", "b/a/b"].map(|name| filter.allows(name)),
        [true, false, false, false]
    );
}

#[test]
fn a_rule_can_name_share_groups() {
    use Verdict::{Allowed, Denied, NoMatch};
    let rules = rules_of(
        &OWN,
        "no_match = 'allow'
        rules = [
            ['allow', { user = 'worker', share = 'g' }, 'subscribe', ['jobs/#']],
            ['allow', { share = 'of-%u' }, 'subscribe', ['jobs/#']],
            ['deny', { share = true }, 'subscribe', ['jobs/#']],
            ['deny', { share = false, wildcard_in_filter = true }, 'subscribe', ['news/#']],
            ['allow', 'all', 'subscribe', ['jobs/#', 'news/#']],
        ]",
    );
    for (user, share, filter, expected) in [
        (Some("worker"), "g", "jobs/#", Allowed),
        (Some("worker"), "h", "jobs/#", Denied),
        (Some("ann"), "g", "+/1", Denied),
        (Some("ann"), "$queue", "jobs", Denied),
        (Some("ann"), "of-ann", "jobs/#", Allowed),
        (None, "of-", "jobs/#", Denied),
        (None, "", "jobs/#", Allowed),
        (None, "", "news/+", Denied),
        (None, "", "news/a", Allowed),
        (None, "g", "news/+", Allowed),
        (None, "g", "other", NoMatch),
    ] {
        let request = AccessRequest::from(Access::Subscribe(filter)).in_group(share);
        let verdict = rules.verdict(&stranger("10.0.0.1", user), request);
        assert_eq!(verdict, expected, "{user:?} {share} {filter}");
    }
    let misplaced = OWN.prepare("rules = [['deny', 'all', 'subscribe', ['$share/g/#']]]");
    assert!(misplaced.expect("good rules").remarks()[0].contains("share = "));
}

#[test]
fn within_denies_only_the_subscriptions_that_it_covers() {
    let rules = rules_of(
        &OWN,
        "rules = [['deny', 'all', 'subscribe', [{ within = 'a/#' }]]]",
    );
    let verdict = |filter| rules.verdict(&stranger("10.0.0.1", None), Access::Subscribe(filter));
    assert_eq!(
        ["a/+", "#"].map(verdict),
        [Verdict::Denied, Verdict::NoMatch]
    );
}

#[test]
fn another_node_gets_the_rules_without_passwords_and_assumes_that_a_client_has_them() {
    let file = r#"no_match = "allow"
    rules = [
        ["deny", { protocol = 5 }, "subscribe", [{ eq = "a b" }]],
        ["allow", { user = "ann", password = "secret" }, "subscribe", ["own"]],
        ["allow", { user = "root", password = "secret", superuser = true }, "connect"],
        ["deny", "all", "subscribe", ["own"]],
    ]"#;
    let mut extensions = Extensions::default();
    OWN.prepare(file)
        .expect("a good file")
        .extend(&mut extensions);
    let sent = extensions.rule_text.expect("a text");
    assert!(!sent.text.contains("secret"));
    let rules = (sent.parse)(&sent.text).expect("rules");
    for (user, filter, expected) in [
        ("ann", "a b", Verdict::Denied),
        ("ann", "own", Verdict::Allowed),
        ("bob", "own", Verdict::Denied),
        ("root", "a b", Verdict::Allowed),
    ] {
        let who = Principal {
            client_id: "c",
            user_name: Some(user),
            password: None,
            ip: [127, 0, 0, 1].into(),
            listener: "tcp",
            protocol_version: Some(5),
        };
        assert_eq!(
            rules.verdict(&who, Access::Subscribe(filter)),
            expected,
            "{user} {filter}"
        );
    }
}

#[test]
fn no_match_decides_on_topics_in_both_modes_and_reaches_the_other_nodes() {
    use Compatibility::{Off, Rmqtt};
    let client = raftmq_plugin_api::StoredClient {
        who: raftmq_plugin_api::TEST_CLIENT,
        roles: None,
        is_superuser: false,
        may_have_rules: false,
        has_server: false,
    };
    for (compatibility, text, is_allowed) in [
        (Off, "rules = []", true),
        (Off, "no_match = 'Deny'", false),
        (Off, "no_match = 'allow'", true),
        (Rmqtt, "rules = []", false),
        (Rmqtt, "no_match = 'deny'", false),
        (Rmqtt, "no_match = 'allow'\nrules = []", true),
    ] {
        let mut extensions = Extensions::default();
        let prepared = AccessControl { compatibility }.prepare(text);
        prepared.expect("a valid file").extend(&mut extensions);
        let sent = extensions.rule_text.as_ref().expect("a text");
        for file in [extensions.access.clone(), (sent.parse)(&sent.text)] {
            let rules = raftmq_plugin_api::TopicRules {
                guards: &[],
                file: file.as_ref(),
            };
            for access in [Access::Publish("t"), Access::Subscribe("t")] {
                let ruling = rules.decide_for_any_qos(&client, access.into());
                assert_eq!(ruling.is_allowed(), is_allowed, "{compatibility:?} {text}");
            }
        }
    }
}

#[test]
fn no_match_refuses_no_connect() {
    let mut extensions = Extensions::default();
    let prepared = AccessControl {
        compatibility: Compatibility::Off,
    }
    .prepare("no_match = 'deny'");
    prepared.expect("a valid file").extend(&mut extensions);
    let rules = extensions.access.expect("rules");
    let who = Principal {
        user_name: Some("ann"),
        ..raftmq_plugin_api::TEST_CLIENT
    };
    assert_eq!(by_rules(&rules, &who, Logins::Absent), "pass");
}
