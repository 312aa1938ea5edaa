//! Names the rule that allows or denies a request, for the log and for a dry run.

use super::{Access, AccessRequest, AccessRules, Permission, Principal, Unmatched};
use raftmq_mqtt::codec::QoS;
use std::fmt;

/// The origin of a list of rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RulesOf {
    /// Granted by the client's login.
    Client,
    /// Configured on the node (`rmqtt-acl`).
    Node,
}

/// The reason why a request is allowed or denied, for diagnostics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// A [`TopicGuard`](crate::TopicGuard) refuses the request, for this reason.
    Guard(&'static str),
    /// The client is exempt from all rules.
    Superuser,
    /// The cluster's accounts decide.
    Account {
        /// The result.
        allows: bool,
        /// The role that decides, if one does.
        role: Option<String>,
        /// The rule or the default, as a sentence.
        why: String,
    },
    /// The access server decides.
    Server {
        /// The result; `None` if the server gives no valid answer.
        allows: Option<bool>,
        /// The server and its answer, as a sentence.
        why: String,
    },
    /// No rule matches, and the default is to allow.
    Unmatched,
    /// No rule matches, and the node's rules deny by default.
    NotAllowed,
    /// No rule matches, and the topic is reserved for the broker (§4.7.2).
    Reserved,
    /// A rule decides.
    Rule {
        /// The rule's result.
        permission: Permission,
        /// Position in its list, from 1.
        number: usize,
        /// The list that has the rule.
        of: RulesOf,
    },
}

impl fmt::Display for Judgement {
    /// Writes a sentence. For a rule, the caller appends the action that it allows or denies.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (permission, number, of) = match self {
            Judgement::Guard(reason) => return write!(f, "a plugin refuses it: {reason}"),
            Judgement::Superuser => {
                return f.write_str("the client is a superuser: access rules do not hold for it");
            }
            Judgement::Account { why, .. } | Judgement::Server { why, .. } => {
                return f.write_str(why);
            }
            Judgement::Unmatched => return f.write_str("no rule matches"),
            Judgement::NotAllowed => {
                return f.write_str(
                    "no rule matches, and node.compatibility = \"rmqtt\" denies what no rule allows",
                );
            }
            Judgement::Reserved => {
                return f.write_str(
                    "only the broker publishes below $SYS, unless an access rule names the topic",
                );
            }
            Judgement::Rule {
                permission,
                number,
                of,
            } => (permission, number, of),
        };
        let verb = match permission {
            Permission::Allow => "allows",
            Permission::Deny => "denies",
        };
        let whose = match of {
            RulesOf::Client => "of those that came with the client's authentication",
            RulesOf::Node => "of rmqtt-acl",
        };
        write!(f, "rule {number} {whose} {verb}")
    }
}

impl Judgement {
    /// The first list with a matching rule decides. A dry run has no QoS, and is allowed if any is, without RETAIN.
    pub fn new<'a>(
        lists: &[(RulesOf, Option<&AccessRules>)],
        who: &Principal<'_>,
        request: impl Into<AccessRequest<'a>>,
    ) -> Judgement {
        let request = request.into();
        if request.qos.is_some() {
            return Judgement::of_packet(lists, who, request);
        }
        let retain = matches!(request.access, Access::Publish(_)).then_some(false);
        let with = |qos| {
            Judgement::of_packet(
                lists,
                who,
                AccessRequest {
                    qos: Some(qos),
                    retain,
                    ..request
                },
            )
        };
        let all = [QoS::AtLeastOnce, QoS::AtMostOnce, QoS::ExactlyOnce].map(with);
        all.iter()
            .find(|judgement| !judgement.denies())
            .unwrap_or(&all[0])
            .clone()
    }

    fn of_packet(
        lists: &[(RulesOf, Option<&AccessRules>)],
        who: &Principal<'_>,
        request: AccessRequest<'_>,
    ) -> Judgement {
        let decided = lists.iter().find_map(|(of, rules)| {
            let (at, rule) = (*rules)?.deciding(who, &request)?;
            Some(Judgement::Rule {
                permission: rule.permission,
                number: at + 1,
                of: *of,
            })
        });
        let denies_the_rest = |(_, rules): &(_, Option<&AccessRules>)| {
            rules.is_some_and(|rules| rules.unmatched == Unmatched::Denied)
        };
        decided.unwrap_or(match request.access.is_to_system() {
            true => Judgement::Reserved,
            false if lists.iter().any(denies_the_rest) => Judgement::NotAllowed,
            false => Judgement::Unmatched,
        })
    }

    /// Whether the request is denied.
    pub fn denies(&self) -> bool {
        matches!(
            self,
            Judgement::Guard(_)
                | Judgement::Account { allows: false, .. }
                | Judgement::Server {
                    allows: None | Some(false),
                    ..
                }
                | Judgement::Reserved
                | Judgement::NotAllowed
                | Judgement::Rule {
                    permission: Permission::Deny,
                    ..
                }
        )
    }
}
