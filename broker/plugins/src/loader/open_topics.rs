//! Warns of topics that stay open to every client, although a server or a token grants only some.
//!
//! The search asks [`TopicRules::decide`](raftmq_plugin_api::TopicRules::decide) about a client and a topic that no rule
//! names, and on which the login and the server have no opinion.

use super::{mistakes::warning, startup::ACCESS_RULES};
use raftmq_plugin_api::{
    Access, Entrance, Extensions, Permission, Principal, ReadFilter, Receiver, Ruling, Source,
    StoredClient, Unmatched,
};
use raftmq_proto::v1::PluginNotice;
use std::net::Ipv4Addr;

/// No rule has this name or these topics, because no client can send U+0000.
const UNLISTED_NAME: &str = "\0";
const UNLISTED_TOPIC: &str = "\0\0/\0/\0/\0/\0/\0/\0/\0/\0";
const UNLISTED_SYSTEM_TOPIC: &str = "$SYS/\0/\0/\0/\0/\0/\0/\0/\0";

/// The requests to try, each with its words.
const REQUESTS: [(Access<'static>, &str); 3] = [
    (Access::Publish(UNLISTED_TOPIC), "publish to any topic"),
    (Access::Subscribe(UNLISTED_TOPIC), "subscribe to any topic"),
    (
        Access::Subscribe(UNLISTED_SYSTEM_TOPIC),
        "subscribe below $SYS",
    ),
];

/// The source that allows the request on some listener. A subscription that can bring no message opens nothing.
fn opening(entrances: &[Entrance], extensions: &Extensions, access: Access<'_>) -> Option<Source> {
    let rules = extensions.topic_rules();
    entrances.iter().find_map(|entrance| {
        let client = StoredClient {
            who: Principal {
                client_id: UNLISTED_NAME,
                user_name: Some(UNLISTED_NAME),
                password: None,
                ip: Ipv4Addr::UNSPECIFIED.into(),
                listener: &entrance.name,
                protocol_version: Some(5),
            },
            roles: None,
            is_superuser: false,
            may_have_rules: false,
            has_server: false,
        };
        let Ruling::Allowed(source) = rules.decide_for_any_qos(&client, access.into()) else {
            return None;
        };
        let filter = ReadFilter::of(rules.file, &client.who, "");
        let delivery = Receiver::Connected(filter.as_ref()).decide(None, access.topic());
        (matches!(access, Access::Publish(_)) || delivery.is_allowed()).then_some(source)
    })
}

/// The requests that the node's rules allow every client, in words.
pub(super) fn open_to_any_client(
    entrances: &[Entrance],
    extensions: &Extensions,
) -> Option<String> {
    let open = REQUESTS
        .iter()
        .filter(|(access, _)| opening(entrances, extensions, *access).is_some());
    let words = Vec::from_iter(open.map(|(_, words)| *words));
    (!words.is_empty()).then(|| words.join(", "))
}

/// `no_match = "allow"` says that the open topics are meant.
pub(super) fn undecided(entrances: &[Entrance], extensions: &Extensions) -> Option<PluginNotice> {
    let unmatched = extensions.access.as_ref().map(|rules| rules.unmatched);
    if extensions.partial_sources.is_empty()
        || unmatched == Some(Unmatched::Chosen(Permission::Allow))
    {
        return None;
    }
    let open = open_to_any_client(entrances, extensions)?;
    let sources = extensions.partial_sources.join(" or ");
    let rule =
        REQUESTS.iter().find_map(
            |(access, _)| match opening(entrances, extensions, *access)? {
                Source::Rule(at) => Some(at + 1),
                _ => None,
            },
        );
    let (cause, first_step) = match rule {
        Some(number) => (
            format!("rule {number} of {ACCESS_RULES} allows"),
            "Narrow that rule, and write",
        ),
        None => ("the default allows".to_owned(), "Write"),
    };
    let message = format!(
        "{cause} the topics that {sources} leaves undecided: there, every admitted client may {open}"
    );
    let fix = format!(
        "{first_step} no_match = \"deny\" into {ACCESS_RULES}.toml, then load or reload {ACCESS_RULES}. If this is meant, \
         write no_match = \"allow\"."
    );
    Some(warning(ACCESS_RULES, message, fix))
}

#[cfg(test)]
mod tests {
    use crate::{
        authentication::{acl::AccessControl, http::AuthHttp, jwt::AuthJwt},
        loader::{registry::PluginRegistry, startup::Deployment},
    };
    use raftmq_config::{Compatibility, Sources};
    use raftmq_plugin_api::{AnonymousClients, Entrance, Plugin};
    use raftmq_proto::v1::PluginNoticeKind;

    const HTTP: &str = "rmqtt-auth-http";
    const JWT: &str = "rmqtt-auth-jwt";
    const ACL: &str = "rmqtt-acl";
    const TOKENS: (&str, &str) = (
        JWT,
        "hmac_secret = 'a secret of the test'\nvalidate_claims.aud = false",
    );
    const BY_USER: (&str, &str) = (
        HTTP,
        "http_acl_req = { url = 'http://127.0.0.1:1/', params = { user = '%u' } }",
    );
    const BY_CLIENT: (&str, &str) = (
        HTTP,
        "http_acl_req = { url = 'http://127.0.0.1:1/', params = { id = '%c' } }",
    );
    const GO_AUTH: (&str, &str) = (
        HTTP,
        "dialect = 'go-auth'\nhttp_acl_req.url = 'http://127.0.0.1:1/'",
    );
    const LOGINS: (&str, &str) = (
        HTTP,
        "# http_acl_req\nhttp_auth_req.url = 'http://127.0.0.1:1/'",
    );
    const DENY: (&str, &str) = (ACL, "no_match = 'deny'");
    const ALL: &str = "may publish to any topic, subscribe to any topic, subscribe below $SYS";

    /// The active plugins, the files, and words of the only warning; empty if there is none.
    type Case = (
        &'static [&'static str],
        &'static [(&'static str, &'static str)],
        &'static str,
    );

    const CASES: &[Case] = &[
        (&[HTTP], &[BY_CLIENT], ALL),
        (
            &[HTTP],
            &[LOGINS],
            "the acl of the login server leaves undecided",
        ),
        (&[JWT], &[TOKENS], "the acl of a token leaves undecided"),
        (&[HTTP], &[BY_CLIENT, DENY], ""),
        (&[HTTP], &[BY_CLIENT, (ACL, "no_match = 'allow'")], ""),
        (
            &[HTTP],
            &[BY_CLIENT, (ACL, "rules = [['deny', 'all', 'pubsub']]")],
            "",
        ),
        (
            &[HTTP],
            &[BY_CLIENT, (ACL, "rules = [['deny', 'all', 'pubrecv']]")],
            "",
        ),
        (
            &[HTTP],
            &[BY_CLIENT, (ACL, "rules = [['deny', 'all', 'publish']]")],
            "may subscribe to any topic",
        ),
        (
            &[HTTP],
            &[
                BY_CLIENT,
                (ACL, "rules = [['deny', 'all', 'pubsub', ['#']]]"),
            ],
            "may subscribe below $SYS",
        ),
        (
            &[HTTP],
            &[
                BY_CLIENT,
                (ACL, "no_match = 'deny'\nrules = [['allow', 'all']]"),
            ],
            "rule 1 of rmqtt-acl allows",
        ),
        (&[HTTP], &[BY_USER, DENY], "user names that nothing checks"),
        (&[HTTP], &[GO_AUTH], "user names that nothing checks"),
        (&[HTTP, JWT], &[BY_USER, TOKENS, DENY], ""),
        (
            &[JWT],
            &[TOKENS, BY_USER, (ACL, "no_match = 'allow'")],
            "is not asked, and every admitted client may publish",
        ),
        (
            &[JWT],
            &[TOKENS, ("auth-http", BY_USER.1), DENY],
            "its access server is not asked",
        ),
        (&[JWT], &[TOKENS, LOGINS, DENY], ""),
    ];

    #[tokio::test]
    async fn check_and_the_doctor_warn_of_open_topics_and_call_nothing_critical() {
        let mut loaded = raftmq_config::load(&Sources::default()).expect("valid defaults");
        let open = raftmq_config::ListenerConfig {
            allow_anonymous: Some(true),
            ..Default::default()
        };
        loaded.config.mqtt.listen = false;
        loaded.config.listeners.insert("open".to_owned(), open);
        let compatibility = Compatibility::Off;
        for (active, files, words) in CASES {
            let dir = tempfile::tempdir().expect("a folder");
            for (name, text) in *files {
                std::fs::write(dir.path().join(format!("{name}.toml")), text).expect("a file");
            }
            let deployment = Deployment {
                dir: dir.path().to_owned(),
                data_dir: dir.path().join("data"),
                startups: active.iter().map(|name| (*name).to_owned()).collect(),
                entrances: Entrance::all(&loaded),
                ..Deployment::default()
            };
            let plugins: Vec<Box<dyn Plugin>> = vec![
                Box::new(AccessControl { compatibility }),
                Box::new(AuthHttp {
                    compatibility,
                    anonymous: AnonymousClients::Allowed,
                }),
                Box::new(AuthJwt::new(compatibility)),
            ];
            let (registry, notes) =
                PluginRegistry::prepare(deployment, plugins).expect("valid files");
            let notices = registry.notices().await;
            let case = format!("{active:?} {files:?}: {notices:?}");
            let of_kind = |kind| notices.iter().filter(move |notice| notice.kind() == kind);
            assert_eq!(
                of_kind(PluginNoticeKind::AccessMistake).count(),
                0,
                "{case}"
            );
            let warnings = Vec::from_iter(of_kind(PluginNoticeKind::AccessWarning));
            assert_eq!(warnings.len(), usize::from(!words.is_empty()), "{case}");
            for warning in warnings {
                assert!(warning.message.contains(words), "{case}");
                let line = format!("warning: {}", warning.message);
                assert!(
                    notes.iter().any(|note| note.to_string().starts_with(&line)),
                    "{case}"
                );
            }
        }
    }
}
