//! Words a [`Ruling`] for the log and for a dry run.

use crate::{Access, Doubt, Permission, Ruling, ServerVerdict, Source, TopicRules, Unmatched};
use std::fmt;

const UNKNOWN_LOGIN: &str = "an authentication plugin is active: it adds rules when a client connects, and a dry run \
    does not ask it. Name a connected client";
const UNKNOWN_CONNECTION: &str = "the access rules depend on the password, the listener or the version of MQTT. Name a \
    connected client";
const RESERVED: &str =
    "only the broker publishes below $SYS, unless an access rule names the topic";
const DENIED_AS_IN_RMQTT: &str =
    "no rule matches, and node.compatibility = \"rmqtt\" denies what no rule allows";
/// The line that opens the topics which grants have closed.
const REMEDY: &str = "no_match = \"allow\" in rmqtt-acl.toml allows such topics";

/// A decision with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// The decision.
    pub ruling: Ruling,
    /// The role that decides, if one does.
    pub role: Option<String>,
    /// A sentence. For a rule, the caller appends the action that it allows or denies.
    pub why: String,
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl Judgement {
    /// Words a ruling of these rules. `server` is the name of the access server.
    pub fn new(
        ruling: Ruling,
        access: Access<'_>,
        rules: TopicRules<'_>,
        server: &str,
    ) -> Judgement {
        let why = match ruling {
            Ruling::Unknown(Doubt::Login) => UNKNOWN_LOGIN.to_owned(),
            Ruling::Unknown(Doubt::Server) => {
                format!("the access server {server} gives no valid answer")
            }
            Ruling::Unknown(Doubt::Connection) => UNKNOWN_CONNECTION.to_owned(),
            Ruling::Denied(
                Source::GrantsOfLogin | Source::NoMatch | Source::Server(ServerVerdict::Ignore),
            ) if access.is_to_system() => RESERVED.to_owned(),
            Ruling::Denied(Source::NoMatch) => denial_by_default(rules),
            Ruling::Allowed(source) => reason(source, "allows", server),
            Ruling::Denied(source) => reason(source, "denies", server),
        };
        Judgement {
            ruling,
            role: None,
            why,
        }
    }

    /// Whether a connected client is refused. That includes a request on which the access server has not decided.
    pub fn denies(&self) -> bool {
        !self.ruling.is_allowed()
    }
}

fn denial_by_default(rules: TopicRules<'_>) -> String {
    match rules.file.map(|file| &file.unmatched) {
        Some(Unmatched::Denied) => DENIED_AS_IN_RMQTT.to_owned(),
        Some(Unmatched::Chosen(Permission::Deny)) => {
            "no rule matches, and rmqtt-acl has no_match = \"deny\"".to_owned()
        }
        _ => format!("no rule matches, and rules that only grant deny the rest. {REMEDY}"),
    }
}

fn reason(source: Source, verb: &str, server: &str) -> String {
    match source {
        Source::Guard(reason) => format!("a plugin refuses it: {reason}"),
        Source::Roles => format!("a role {verb} it"),
        Source::Superuser => {
            "the client is a superuser: access rules do not hold for it".to_owned()
        }
        Source::Login(at) => format!(
            "rule {} of those that came with the client's authentication {verb}",
            at + 1
        ),
        Source::Server(ServerVerdict::Declined) => format!(
            "the access server {server} answers neither allow nor deny nor ignore, and no rule of rmqtt-acl matches"
        ),
        Source::GrantsOfLogin => {
            format!("the acl of the client's authentication does not grant it. {REMEDY}")
        }
        Source::Server(ServerVerdict::Ignore) => {
            format!("neither the access server {server} nor a rule grants it. {REMEDY}")
        }
        Source::Server(_) => format!("the access server {server} {verb} it"),
        Source::Rule(at) => format!("rule {} of rmqtt-acl {verb}", at + 1),
        Source::Reading => format!("rmqtt-acl {verb} receiving it"),
        Source::Reserved => RESERVED.to_owned(),
        Source::NoMatch => "no rule matches".to_owned(),
    }
}
