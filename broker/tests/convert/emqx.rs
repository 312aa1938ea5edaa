//! The access rules of EMQX.

use super::{Case, assert_has};
use raftmq_tools::convert::Permission;
use serde_json::json;

const DENY: &str = r#"["deny", "all", "pubsub"]"#;
const ALLOW: &str = r#"["allow", "all", "pubsub"]"#;

fn case(files: &[(&str, &str)]) -> Case {
    let mut case = Case::new(files);
    case.request.more_files = files[1..]
        .iter()
        .map(|(name, _)| case.folder.path().join(name))
        .collect();
    case.request.no_match = Some(Permission::Allow);
    case
}

/// The rules, and `no_match` as the last rule that it stands for.
fn rules(case: &Case) -> Vec<String> {
    case.run().expect("converted");
    let text = case.text("plugins/rmqtt-acl.toml");
    let lines = text.lines().map(|line| line.trim_matches([' ', ',']));
    let no_match = text
        .lines()
        .filter_map(|line| line.strip_prefix("no_match = "));
    lines
        .filter(|line| line.starts_with('['))
        .map(str::to_owned)
        .chain(no_match.map(|word| format!(r#"[{word}, "all", "pubsub"]"#)))
        .collect()
}

#[test]
fn a_rule_never_becomes_wider() {
    for (rule, expected) in [
        ("{allow, all, all, []}", None),
        ("{allow, {'or', []}, all, all}", None),
        ("{allow, all, {all, [{qos, []}]}, all}", None),
        (
            r##"{deny, all, subscribe, ["#"]}"##,
            Some(r#"["deny", "all", "subscribe"]"#),
        ),
        (
            r#"{deny, all, all, ["a/+"]}"#,
            Some(r#"["deny", "all", "pubsub", [{ eq = "a/#" }, { within = "a/+" }]]"#),
        ),
        (
            r#"{deny, all, all, ["+/a/+"]}"#,
            Some(r#"["deny", "all", "pubsub", ["+/a/+"]]"#),
        ),
        (
            r#"{allow, all, all, ["eq ${clientid}"]}"#,
            Some(r#"["allow", "all", "pubsub", [{ eq = "${clientid}" }]]"#),
        ),
        (
            r#"{deny, {client, {re, "^\\d\""}}, {all, [{qos, 2}, {qos, 0}]}, all}"#,
            Some(r#"["deny", { clientid_regex = "^\\d\"", qos = [0, 2] }, "pubsub"]"#),
        ),
    ] {
        let case = case(&[(
            "acl.conf",
            &format!("\u{feff}% saved on Windows\r\n{rule}.\r\n"),
        )]);
        assert_eq!(
            rules(&case),
            Vec::from_iter(expected.into_iter().chain([ALLOW])),
            "{rule}"
        );
    }
}

#[test]
fn a_stop_has_its_line_and_force_opens_nothing() {
    let many = |kind: &str| {
        format!(
            "{{'or', [{}]}}",
            vec![format!("{{{kind}, \"a\"}}"); 101].join(",")
        )
    };
    let product = format!(
        "{{allow, {{'and', [{}, {}]}}, all, all}}",
        many("user"),
        many("client")
    );
    for (rule, cause, forced) in [
        (
            r#"{allow, {client_attr, "a", "b"}, all, all}"#,
            "client_attr",
            ALLOW,
        ),
        (
            r#"{deny, {client_attr, "a", "b"}, all, all}"#,
            "client_attr",
            DENY,
        ),
        (r#"{deny, all, all, ["${zone}/#"]}"#, "placeholders", DENY),
        (r#"{deny, all, pubsub, ["of/%c"]}"#, "EMQX 4", DENY),
        (r#"{deny, all, all, ["a/#/b"]}"#, "a/#/b", DENY),
        (
            r#"{deny, {user, {re, "^(?!a)"}}, all, all}"#,
            "look-around",
            DENY,
        ),
        (
            r#"{allow, {user, {re, "\d"}}, all, all}"#,
            "backslash",
            DENY,
        ),
        (
            r#"{deny, {ipaddr, "10.0.0"}, all, all}"#,
            "an address",
            DENY,
        ),
        (
            r#"{allow, {'and', [{user, "a"}, {user, "b"}]}, all, all}"#,
            "only one condition",
            ALLOW,
        ),
        (
            "{allow, all, {publish, [{retain, true}]}, all}",
            "only retained",
            ALLOW,
        ),
        ("{allow, all, all, [“a”]}", "'“'", DENY),
        ("{allow, all}\n{deny, all}", "expected '.'", DENY),
        (&product, "alternatives", ALLOW),
    ] {
        let mut case = case(&[("acl.conf", &format!("% rules\n\n{rule}."))]);
        let report = case.run().expect_err(rule);
        assert_has(&report, "STOP acl.conf:3: ");
        assert_has(&report, cause);
        assert!(!case.out("").exists());
        case.request.force = true;
        assert_eq!(rules(&case)[0], forced, "{rule}");
    }
}

#[test]
fn no_match_is_not_guessed() {
    let mut case = Case::new(&[("acl.conf", "{allow, all, publish, all}.")]);
    assert_has(&case.run().expect_err("an open end"), "--no-match");
    case.request.force = true;
    assert_eq!(rules(&case)[1], DENY);
    assert_has(&case.text("plugins/rmqtt-acl.toml"), "no_match = \"deny\"");
    assert_eq!(rules(&Case::new(&[("acl.conf", "{allow, all}.")])), [ALLOW]);
}

/// One of `pages`, with a denial for the user or client `number`.
fn page(key: &str, number: u32, pages: u32) -> String {
    let rule = json!({"permission": "deny", "action": "publish", "topic": "#", "qos": [0, 1, 2], "retain": "all"});
    let meta = json!({"page": number, "hasnext": number < pages});
    format!(
        "{:#}",
        json!({"data": [{key: number.to_string(), "rules": [rule]}], "meta": meta})
    )
}

#[test]
fn listed_rules_apply_in_the_order_of_emqx() {
    let case = case(&[
        (
            "all",
            r#"{"rules": [{"permission": "allow", "action": "all", "topic": "${username}"}]}"#,
        ),
        ("users-2", &page("username", 2, 2)),
        ("users-1", &page("username", 1, 2)),
        ("clients", &page("clientid", 1, 1)),
        (
            "nobody",
            r#"{"data": [], "meta": {"page": 1, "count": 0, "hasnext": false}}"#,
        ),
        ("acl.conf", "{deny, all}."),
    ]);
    let expected = [
        r#"["deny", { clientid = "1" }, "publish"]"#,
        r#"["deny", { user = "1" }, "publish"]"#,
        r#"["deny", { user = "2" }, "publish"]"#,
        r#"["allow", "all", "pubsub", ["%u"]]"#,
        DENY,
    ];
    assert_eq!(rules(&case), expected);
}

#[test]
fn a_list_that_may_lack_a_denial_is_a_stop() {
    for (text, cause) in [
        (page("username", 1, 2), "not whole"),
        (page("username", 2, 2), "not whole"),
        (
            page("username", 1, 1).replace("\"hasnext\": false", "\"count\": 2"),
            "not whole",
        ),
        (
            page("clientid", 1, 1).replace("retain", "zone"),
            "list:6: rule 1 of clientid \"1\": the field \"zone\"",
        ),
        (
            r#"{"code": "BAD_API_KEY_OR_SECRET"}"#.to_owned(),
            "an error of its API",
        ),
        (String::new(), "is empty"),
    ] {
        let mut case = case(&[("acl.conf", "% no rules"), ("list", &text)]);
        assert_has(&case.run().expect_err(&text), cause);
        case.request.force = true;
        assert_eq!(rules(&case)[0], DENY);
    }
}

#[test]
fn the_rule_for_a_security_profile_is_named_with_its_remedy() {
    let case = case(&[("acl.conf", "{allow, {security_profile, legacy}}.")]);
    let report = case.run().expect_err("a stop");
    assert_has(&report, "STOP acl.conf:1: the rule with security_profile");
    assert_has(&report, "--no-match");
}
