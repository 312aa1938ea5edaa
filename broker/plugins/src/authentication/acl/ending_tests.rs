//! Tests of how a file ends: for its own clients, and in the text for the other nodes.

use super::*;
use raftmq_plugin_api::{Access, Principal, StoredClient, TEST_CLIENT, TopicRules};

const GRANT: &str = "['allow', 'all', 'pubsub', ['of/%c/#']]";
const DENIAL: &str = "['deny', 'all', 'publish', ['secret']]";

fn extend(text: &str, mut extensions: Extensions) -> Result<Extensions, String> {
    let compatibility = Compatibility::Off;
    let prepared = AccessControl { compatibility }.prepare(text)?;
    prepared.extend(&mut extensions);
    Ok(extensions)
}

fn with_rules(rules: &str) -> Result<Extensions, String> {
    extend(&format!("rules = [{rules}]"), Extensions::default())
}

/// Whether a client may publish and subscribe to a topic that no rule names. `None`: that is unknown.
fn rest(file: Option<&AccessRules>, listener: &str) -> [Option<bool>; 2] {
    let client = StoredClient {
        who: Principal {
            listener,
            ..TEST_CLIENT
        },
        roles: None,
        is_superuser: false,
        may_have_rules: false,
        has_server: false,
    };
    [Access::Publish("t"), Access::Subscribe("t/#")].map(|access| {
        let ruling = TopicRules { guards: &[], file }.decide_for_any_qos(&client, access.into());
        ruling.source().map(|_| ruling.is_allowed())
    })
}

/// Checks the node itself, and another node that reads its text.
#[track_caller]
fn assert_rest(rules: &str, listener: &str, expected: [bool; 2]) {
    let extensions = with_rules(rules).expect(rules);
    let sent = extensions.rule_text.expect("a text");
    for file in [extensions.access, (sent.parse)(&sent.text)] {
        assert_eq!(rest(file.as_ref(), listener), expected.map(Some), "{rules}");
    }
}

#[test]
fn rules_that_only_grant_deny_the_rest() {
    for rules in [
        GRANT,
        "['allow', 'all', 'publish', ['a']]",
        "['allow', 'all', 'pubrecv', ['a']]",
        "['allow', { user = 'ann', password = 'p' }]",
        &format!("{GRANT}, ['deny', 'all', 'connect']"),
    ] {
        let extensions = with_rules(rules).expect(rules);
        assert!(extensions.implies_denial(), "{rules}");
        let rest = rest(extensions.access.as_ref(), "mqtt");
        assert!(!rest.contains(&Some(true)), "{rules}");
    }
    assert_rest(GRANT, "mqtt", [false, false]);
    assert_rest("['allow', 'all', 'publish']", "mqtt", [true, false]);
}

#[test]
fn denials_and_rules_for_connect_allow_the_rest() {
    let connect = "['allow', { user = 'ann' }, 'connect'], ['deny', 'all', 'connect']";
    for rules in [DENIAL, connect, &format!("{connect}, {DENIAL}")] {
        assert_rest(rules, "mqtt", [true, true]);
        assert!(!with_rules(rules).expect(rules).implies_denial());
    }
}

#[test]
fn each_listener_ends_by_its_own_rules() {
    let rules = "['allow', { listener = 'granting' }, 'pubsub', ['a']],
        ['deny', { listener = 'denying' }, 'pubsub', ['a']]";
    assert_rest(rules, "granting", [false, false]);
    assert_rest(rules, "denying", [true, true]);
    assert_rest(rules, "without-rules", [true, true]);
    let file = with_rules(rules).expect("valid rules").access;
    assert_eq!(rest(file.as_ref(), ""), [None, None]);
}

#[test]
fn a_mixed_list_must_say_how_it_ends() {
    for (last, is_ended) in [
        ("['deny', 'all']", true),
        ("['allow', 'all', 'pubsub']", true),
        ("['deny', 'all', 'pubrecv']", true),
        ("['deny', { listener = 'a' }, 'pubrecv']", true),
        (
            "['allow', 'all', 'publish'], ['deny', 'all', 'receive']",
            true,
        ),
        ("", false),
        ("['deny', 'all', 'connect']", false),
        ("['deny', 'all', 'subscribe']", false),
        ("['deny', 'all', 'publish']", false),
        ("['deny', 'all', 'pubsub', ['#']]", false),
        ("['deny', { qos = 0 }, 'pubsub']", false),
        ("['deny', { anonymous = true }]", false),
        ("['deny', { listener = 'b' }, 'pubsub']", false),
        (
            "['deny', 'all', 'publish'], ['deny', { share = true }, 'subscribe']",
            false,
        ),
    ] {
        let rules = format!("['allow', {{ listener = 'a' }}, 'pubsub', ['t']], {DENIAL}, {last}");
        let problem = with_rules(&rules).err();
        assert_eq!(problem.is_none(), is_ended, "{last}");
        assert!(problem.is_none_or(|problem| problem.contains("no_match = \"allow\"")));
        let text = format!("no_match = 'allow'\nrules = [{rules}]");
        assert!(extend(&text, Extensions::default()).is_ok());
    }
    assert!(with_rules(&format!("{GRANT}, {DENIAL}")).is_err());
}

#[test]
fn a_grant_to_receive_must_not_seem_to_narrow_a_subscription() {
    let own = "['allow', 'all', 'receive', ['of/%u/#']]";
    for (others, is_accepted) in [
        ("['allow', 'all', 'subscribe', ['of/#']]", false),
        ("['allow', 'all', 'subscribe', ['+/ann/#']]", false),
        ("['allow', 'all']", false),
        ("['allow', 'all', 'subscribe', ['of/%u/#', 'news/#']]", true),
        ("['allow', 'all', 'subscribe', ['of/%u/a/#']]", true),
        (
            "['allow', 'all', 'subscribe'], ['deny', 'all', 'pubrecv']",
            true,
        ),
    ] {
        let found = with_rules(&format!("{own}, {others}"));
        assert_eq!(found.is_ok(), is_accepted, "{others}");
    }
}

#[test]
fn nodes_have_the_same_text_exactly_if_their_files_mean_the_same() {
    let text_of = |no_match: &str, rule: &str, has_partial_grants| {
        let others = Extensions {
            has_partial_grants,
            ..Extensions::default()
        };
        let extensions = extend(&format!("{no_match}\nrules = [{rule}]"), others);
        extensions.expect(rule).rule_text.expect("a text")
    };
    // These are the texts of version 0.6.0, too.
    let grant = r#"[["allow","all","pubsub",["of/%c/#"]]]"#;
    let denial = r#"[["deny","all","publish",["secret"]]]"#;
    for (no_match, rule, has_tokens, list, denies) in [
        ("no_match = 'allow'", GRANT, true, grant, false),
        ("no_match = 'deny'", GRANT, true, grant, true),
        ("", GRANT, false, grant, true),
        ("", DENIAL, false, denial, false),
        ("", "['allow', 'all']", true, r#"[["allow","all"]]"#, false),
    ] {
        let found = text_of(no_match, rule, has_tokens).text;
        assert_eq!(found, format!("{list} {denies}"));
    }
    let closed_by_tokens = text_of("", DENIAL, true);
    let open = text_of("no_match = 'allow'", DENIAL, true);
    assert_ne!(closed_by_tokens.text, open.text);
    let yields = [closed_by_tokens, open].map(|sent| {
        let rules = (sent.parse)(&sent.text).expect("rules");
        rules.unmatched.yields_to_grants()
    });
    assert_eq!(yields, [true, false]);
}
