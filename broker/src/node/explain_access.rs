//! Access-rule verdicts for a dry run. Rules granted at authentication belong to the client's connection. For a client
//! without a connection no authenticator is called, because a dry run must not look like a login.

use raftmq_api::node::{AclVerdict, ExplainQuestion};
use raftmq_engine::{Account, AccountHolder, Engine};
use raftmq_plugin_api::{
    Access, Doubt, Extensions, Judgement, Principal, Ruling, Source, StoredClient,
};
use raftmq_proto::v1::AclOutcome;
use raftmq_store::table::accounts::Request;
use std::net::{IpAddr, Ipv4Addr};

fn verdict(outcome: AclOutcome, why: String) -> AclVerdict {
    let word = match outcome {
        AclOutcome::Allowed => "allowed",
        AclOutcome::Denied => "denied",
        AclOutcome::NotChecked | AclOutcome::Unspecified => "not_checked",
    };
    AclVerdict {
        outcome: outcome.into(),
        verdict: word.to_owned(),
        why,
        ..AclVerdict::default()
    }
}

/// Converts a judgement to the API's verdict.
pub(super) fn told(judgement: Judgement, what: &str) -> AclVerdict {
    let Some(source) = judgement.ruling.source() else {
        return not_checked(&judgement.why);
    };
    let (name, rule) = match source {
        Source::Roles => ("accounts", None),
        Source::Server(_) => ("rmqtt-auth-http", None),
        Source::Login(at) => ("client", Some(at)),
        Source::GrantsOfLogin => ("client", None),
        Source::Rule(at) => ("rmqtt-acl", Some(at)),
        _ => ("", None),
    };
    let outcome = if judgement.denies() {
        AclOutcome::Denied
    } else {
        AclOutcome::Allowed
    };
    let why = rule.map_or_else(|| judgement.to_string(), |_| format!("{judgement} {what}"));
    AclVerdict {
        source: name.to_owned(),
        rule: rule.and_then(|at| u32::try_from(at + 1).ok()),
        role: judgement.role.unwrap_or_default(),
        ..verdict(outcome, why)
    }
}

fn allowed(why: &str) -> AclVerdict {
    verdict(AclOutcome::Allowed, why.to_owned())
}

fn not_checked(why: &str) -> AclVerdict {
    verdict(AclOutcome::NotChecked, why.to_owned())
}

/// The account of a publisher that is not connected to this node: that of the named user, or else of the client's session,
/// or else of the anonymous group.
pub(super) fn account_of(engine: &Engine, question: &ExplainQuestion) -> Option<Account> {
    let table = engine.store.table().read();
    if let (None, Some(session)) = (&question.username, table.session(&question.publisher)) {
        return Account::of_session(engine, &table, session);
    }
    let holder = AccountHolder {
        client_id: &question.publisher,
        user_name: question.username.as_deref().unwrap_or_default(),
        mount_point: "",
        is_superuser: false,
    };
    Account::find(table.accounts(), holder)
}

/// The verdict for a publisher that is not connected to this node, based on the details in the request.
pub(super) fn of_absent_publisher(
    extensions: &Extensions,
    question: &ExplainQuestion,
    account: Option<&Account>,
) -> AclVerdict {
    let server = extensions.access_server.as_ref();
    let client = StoredClient {
        who: Principal {
            client_id: &question.publisher,
            user_name: question.username.as_deref(),
            password: None,
            listener: "",
            // No host has the unspecified address (RFC 1122 §3.2.1.3), so no rule targets it.
            ip: question
                .ip_address
                .unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            protocol_version: None,
        },
        roles: Account::verdict_of(account, Request::Publish(&question.topic)),
        is_superuser: false,
        // With both doubts, the answer names the server.
        may_have_rules: account.is_none()
            && server.is_none()
            && !extensions.authenticators.is_empty(),
        has_server: server.is_some(),
    };
    let access = Access::Publish(&question.topic);
    match (
        extensions
            .topic_rules()
            .decide_for_any_qos(&client, access.into()),
        server,
    ) {
        (Ruling::Unknown(Doubt::Server), Some(server)) => not_checked(&format!(
            "the access server {} decides. Name a connected client",
            server.name()
        )),
        (Ruling::Allowed(Source::NoMatch), _) if !extensions.restricts_topics() => {
            allowed(match account {
                Some(_) => "no rule of a role matches, and the default allows it",
                None => "there are no access rules",
            })
        }
        (ruling, _) => told(
            Account::explain(account, extensions, ruling, access),
            "PUBLISH",
        ),
    }
}

/// Corrects the verdict for an absent publisher that has no account. If logins are required, the real one has an account.
pub(super) fn without_account(engine: &Engine, verdict: AclVerdict) -> AclVerdict {
    let table = engine.store.table().read();
    let accounts = table.accounts();
    let is_for_users = engine.settings.allow_anonymous != Some(true) && accounts.has_lasting_user();
    let is_required =
        engine.settings.requires_login || accounts.policy().requires_login || is_for_users;
    if verdict.outcome() == AclOutcome::Allowed && is_required {
        return not_checked(
            "logins are required, and the publisher's user is not known. Name a connected client, or an existing user",
        );
    }
    verdict
}

/// The verdict for an offline subscriber.
pub(super) fn of_absent_subscriber(extensions: &Extensions) -> AclVerdict {
    match !extensions.restricts_topics()
        && extensions.authenticators.is_empty()
        && extensions.access_server.is_none()
    {
        true => allowed("there are no access rules"),
        false => not_checked(
            "the client is offline: the address and the rules that it will have are not known",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_plugin_api::{
        AccessRules, Action, Options, Permission, Rule, Subject, TopicPattern,
    };

    /// Only the user `ann` in 10.0.0.0/8 may publish on `a`.
    fn extensions() -> Extensions {
        let rule = |permission, subject| Rule {
            permission,
            subject,
            action: Action::Publish,
            topics: vec![TopicPattern::Filter("a".into())],
            options: Options::default(),
            superuser: false,
        };
        let ann = Subject {
            user_name: Some("ann".into()),
            network: Some("10.0.0.0/8".parse().expect("a network")),
            ..Subject::default()
        };
        let rules = vec![
            rule(Permission::Allow, ann),
            rule(Permission::Deny, Subject::default()),
        ];
        Extensions {
            access: Some(AccessRules {
                rules,
                ..AccessRules::default()
            }),
            ..Extensions::default()
        }
    }

    fn asked(topic: &str, username: Option<&str>, ip: Option<&str>) -> (String, Option<u32>) {
        let question = ExplainQuestion {
            topic: topic.into(),
            username: username.map(str::to_owned),
            ip_address: ip.map(|ip| ip.parse().expect("an address")),
            ..ExplainQuestion::default()
        };
        let verdict = of_absent_publisher(&extensions(), &question, None);
        assert!(!verdict.why.is_empty());
        (verdict.verdict, verdict.rule)
    }

    #[test]
    fn an_offline_publisher_is_checked_by_the_details_in_the_request() {
        let ann = asked("a", Some("ann"), Some("10.1.2.3"));
        assert_eq!(ann, ("allowed".into(), Some(1)));
        assert_eq!(asked("a", Some("ann"), None), ("denied".into(), Some(2)));
        assert_eq!(
            asked("a", None, Some("10.1.2.3")),
            ("denied".into(), Some(2))
        );
        assert_eq!(asked("b", None, None), ("allowed".into(), None));
    }

    #[test]
    fn a_rule_with_a_password_leaves_an_offline_publisher_unchecked() {
        let mut extensions = extensions();
        let rules = &mut extensions.access.as_mut().expect("rules").rules;
        rules[0].subject = Subject {
            password: Some(raftmq_plugin_api::PasswordMark::new(b"p")),
            ..Subject::default()
        };
        let question = ExplainQuestion {
            topic: "a".into(),
            ..ExplainQuestion::default()
        };
        assert_eq!(
            of_absent_publisher(&extensions, &question, None).verdict,
            "not_checked"
        );
    }

    #[test]
    fn without_rules_everything_is_allowed_except_publishing_to_sys_topics() {
        let none = Extensions::default();
        let asked = |topic: &str| ExplainQuestion {
            topic: topic.to_owned(),
            ..ExplainQuestion::default()
        };
        assert_eq!(
            of_absent_publisher(&none, &asked("a"), None).verdict,
            "allowed"
        );
        let system = of_absent_publisher(&none, &asked("$SYS/brokers"), None);
        assert_eq!(system.verdict, "denied");
        assert_eq!(of_absent_subscriber(&none).verdict, "allowed");
    }

    #[test]
    fn rules_are_not_checked_for_an_offline_subscriber() {
        assert_eq!(of_absent_subscriber(&extensions()).verdict, "not_checked");
    }

    #[test]
    fn a_verdict_names_the_rule_and_its_source() {
        let judged = |ruling| Extensions::default().judgement(ruling, Access::Subscribe("a/#"));
        let judgement = judged(Ruling::Denied(Source::Login(2)));
        let verdict = told(judgement, "SUBSCRIBE to a/#");
        assert_eq!((&*verdict.verdict, verdict.rule), ("denied", Some(3)));
        assert_eq!(verdict.source, "client");
        assert!(
            verdict.why.ends_with("denies SUBSCRIBE to a/#"),
            "{}",
            verdict.why
        );
        assert_eq!(
            told(judged(Ruling::Allowed(Source::Superuser)), "PUBLISH").verdict,
            "allowed"
        );
    }
}
