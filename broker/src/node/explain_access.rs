//! Access-rule verdicts for a dry run. Rules granted at authentication belong to the client's connection. For a client
//! without a connection no authenticator is called, because a dry run must not look like a login.

use raftmq_api::node::{AclVerdict, ExplainQuestion};
use raftmq_engine::{Account, AccountHolder, Engine};
use raftmq_plugin_api::{Access, Extensions, Judgement, Principal, RulesOf};
use raftmq_store::table::accounts::Request;
use std::net::{IpAddr, Ipv4Addr};

const ALLOWED: &str = "allowed";
const DENIED: &str = "denied";
const NOT_CHECKED: &str = "not_checked";

/// Converts a judgement to the API's verdict.
pub(super) fn told(judgement: Judgement, what: &str) -> AclVerdict {
    let verdict = AclVerdict {
        verdict: if judgement.denies() { DENIED } else { ALLOWED }.to_owned(),
        why: judgement.to_string(),
        ..AclVerdict::default()
    };
    match &judgement {
        Judgement::Account { role, .. } => AclVerdict {
            source: "accounts".to_owned(),
            role: role.clone().unwrap_or_default(),
            ..verdict
        },
        Judgement::Server { allows: None, why } => not_checked(why),
        Judgement::Server { .. } => AclVerdict {
            source: "rmqtt-auth-http".to_owned(),
            ..verdict
        },
        Judgement::Rule { number, of, .. } => AclVerdict {
            rule: u32::try_from(*number).ok(),
            source: match of {
                RulesOf::Client => "client",
                RulesOf::Node => "rmqtt-acl",
            }
            .to_owned(),
            why: format!("{judgement} {what}"),
            ..verdict
        },
        _ => verdict,
    }
}

fn allowed(why: &str) -> AclVerdict {
    AclVerdict {
        verdict: ALLOWED.to_owned(),
        why: why.to_owned(),
        ..AclVerdict::default()
    }
}

fn not_checked(why: &str) -> AclVerdict {
    AclVerdict {
        verdict: NOT_CHECKED.to_owned(),
        why: why.to_owned(),
        ..AclVerdict::default()
    }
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
    let of_roles = Account::judgement(account, Request::Publish(&question.topic));
    if let Some(judgement) = of_roles
        .clone()
        .filter(|it| it.denies() || extensions.guards.is_empty())
    {
        return told(judgement, "PUBLISH");
    }
    if let (Some(server), None) = (&extensions.access_server, &of_roles) {
        return not_checked(&format!(
            "the access server {} decides. Name a connected client",
            server.name()
        ));
    }
    if account.is_none() && !extensions.authenticators.is_empty() {
        return not_checked(
            "a login plugin is active: it adds rules when a client connects, and a dry run does not ask it. Name a connected client",
        );
    }
    let access = Access::Publish(&question.topic);
    if !extensions.restricts_topics() && !access.is_to_system() {
        return allowed(match account {
            Some(_) => "no rule of a role matches, and the default allows it",
            None => "there are no access rules",
        });
    }
    let mut rules = extensions.access.iter().flat_map(|access| &access.rules);
    if rules.any(|rule| rule.subject.listener.is_some()) {
        return not_checked("the access rules depend on the listener. Name a connected client");
    }
    let who = Principal {
        client_id: &question.publisher,
        user_name: question.username.as_deref(),
        password: None,
        listener: raftmq_config::MQTT_LISTENER,
        // No host has the unspecified address (RFC 1122 §3.2.1.3), so no rule targets it.
        ip: question
            .ip_address
            .unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        protocol_version: None,
    };
    if let Some(reason) = extensions.refusal(&who, &access.into()) {
        return told(Judgement::Guard(reason), "PUBLISH");
    }
    let lists = [(RulesOf::Node, extensions.access.as_ref())];
    told(
        of_roles.unwrap_or_else(|| Judgement::new(&lists, &who, access)),
        "PUBLISH",
    )
}

/// Corrects the verdict for an absent publisher that has no account. If logins are required, the real one has an account.
pub(super) fn without_account(engine: &Engine, verdict: AclVerdict) -> AclVerdict {
    let by_policy = engine
        .store
        .table()
        .read()
        .accounts()
        .policy()
        .requires_login;
    match verdict.verdict == ALLOWED && (by_policy || engine.settings.requires_login) {
        true => not_checked(
            "logins are required, and the publisher's user is not known. Name a connected client, or an existing user",
        ),
        false => verdict,
    }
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
        let judgement = Judgement::Rule {
            permission: Permission::Deny,
            number: 3,
            of: RulesOf::Client,
        };
        let verdict = told(judgement, "SUBSCRIBE to a/#");
        assert_eq!((&*verdict.verdict, verdict.rule), ("denied", Some(3)));
        assert_eq!(verdict.source, "client");
        assert!(
            verdict.why.ends_with("denies SUBSCRIBE to a/#"),
            "{}",
            verdict.why
        );
        assert_eq!(told(Judgement::Superuser, "PUBLISH").verdict, "allowed");
    }
}
