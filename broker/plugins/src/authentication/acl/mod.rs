//! `rmqtt-acl`: access rules for CONNECT, PUBLISH and SUBSCRIBE, read from a file.
//!
//! ```toml
//! disconnect_if_pub_rejected = false
//! no_match = "deny"
//! rules = [
//!     ["allow", { user = "admin", password = "secret", superuser = true }],
//!     ["deny", { ipaddr = "10.0.9.0/24" }, "connect"],
//!     ["allow", { ipaddr = "10.0.0.0/8", clientid = "gateway" }, "pubsub", ["sensors/#"]],
//!     ["allow", "all", "publish", ["of/%u/%c/#"]],
//!     ["deny", "all", "subscribe", ["$SYS/#", { eq = "#" }]],
//!     ["deny", { share = "billing" }, "subscribe"],
//!     ["allow", "all"],
//! ]
//! ```
//!
//! The rules for "connect" do not concern clients that a login plugin has admitted, as in RMQTT.
//!
//! | | `node.compatibility = "off"` | `"rmqtt"` |
//! | --- | --- | --- |
//! | `no_match` left out | [the rules say](Unmatched::of) whether other topics are denied | they are denied |
//! | CONNECT with a user name that no rule matches | left to the default | refused |
//! | `rules` left out | no rules | [`BUILT_IN`], unless `no_match` denies |
//! | `disconnect_if_pub_rejected` left out | false | true |
//! | the plugin | can be unloaded | is always active |

#[cfg(test)]
mod ending_tests;
mod exchange;
mod rule;
#[cfg(test)]
mod tests;

use raftmq_config::Compatibility;
use raftmq_plugin_api::{
    AccessDigest, AccessRules, Action, ConfirmedSubjects, Extensions, Fingerprint, IgnoredSettings,
    MissingEnd, Mistake, Permission, Plugin, Prepared, Rule, RuleIndex, Subject, TopicPattern,
    Unmatched, file, idle_grant_to_receive,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) struct AccessControl {
    pub compatibility: Compatibility,
}

const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &["priority"],
    instead: "these rules are asked when no plugin that knows clients has decided",
}];

/// RMQTT's default rules. They allow everything, except that remote clients may not subscribe to `#` or `$SYS/#`.
const BUILT_IN: &str = r##"rules = [
    ["allow", { user = "dashboard" }, "subscribe", ["$SYS/#"]],
    ["allow", { ipaddr = "127.0.0.1" }, "pubsub", ["#", "$SYS/#"]],
    ["deny", "all", "subscribe", [{ eq = "#" }, "$SYS/#"]],
    ["allow", "all"],
]"##;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    disconnect_if_pub_rejected: Option<bool>,
    drop_denied_wills: bool,
    exempt_wills: bool,
    confirm_without_login: Vec<toml::Value>,
    #[serde(deserialize_with = "file::given_word")]
    no_match: Option<NoMatch>,
    rules: Option<Rules>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum NoMatch {
    Allow,
    Deny,
}

type Rules = Vec<Vec<toml::Spanned<toml::Value>>>;

/// The rules of a file.
#[derive(Default)]
struct Reading {
    rules: Vec<Rule>,
    shown: Vec<Value>,
    /// The first rule with a topic that cannot mean what it says.
    remark: Option<String>,
    /// The line of each rule.
    lines: Vec<usize>,
}

impl Reading {
    fn new(text: &str, lists: &Rules) -> Result<Reading, String> {
        let mut reading = Reading::default();
        // Lines are counted from rule to rule, because a file can have tens of thousands.
        let (mut line, mut counted) = (1, 0);
        for parts in lists {
            let start = parts.first().map_or(counted, |part| part.span().start);
            line += text
                .get(counted..start)
                .unwrap_or_default()
                .matches('\n')
                .count();
            counted = start;
            let values: Vec<_> = parts.iter().map(toml::Spanned::get_ref).collect();
            let rule = rule::read(&values).map_err(|problem| format!("line {line}: {problem}"))?;
            if reading.remark.is_none() {
                reading.remark = rule::misplaced_group(&rule)
                    .or_else(|| rule::foreign_placeholder(&rule))
                    .map(|text| format!("line {line}: {text}"));
            }
            reading.rules.push(rule);
            reading.shown.push(rule::without_password(&values));
            reading.lines.push(line);
        }
        Ok(reading)
    }

    /// Whether a rule decides this action for all clients and topics.
    fn decides_all(&self, action: Action) -> bool {
        self.rules.iter().any(|rule| {
            [Action::All, action].contains(&rule.action)
                && rule.subject == Subject::default()
                && rule.topics.is_empty()
                && rule.options.qos.is_none()
                && rule.options.retain.is_none()
        })
    }

    fn last_line(&self) -> usize {
        self.lines.last().copied().unwrap_or(1)
    }

    /// The policy for other topics, if no setting gives one.
    fn unmatched(&self) -> Result<Unmatched, String> {
        if let Some(problem) = self.idle_grant() {
            return Err(format!(
                "{problem}. If it is meant to have no effect, write no_match = \"deny\" or no_match = \"allow\" above the rules"
            ));
        }
        Unmatched::of(&self.rules).map_err(|MissingEnd { listener }| {
            let whose = listener.map_or_else(String::new, |name| format!(" of the listener {name}"));
            format!(
                "line {}: the rules{whose} both allow and deny topics, and none decides on all others. Write \
                 no_match = \"deny\" or no_match = \"allow\" above the rules, or end them with \
                 [\"deny\", \"all\", \"pubsub\"]",
                self.last_line()
            )
        })
    }

    /// Names a grant to receive that restricts nothing.
    fn idle_grant(&self) -> Option<String> {
        let line = self.lines[idle_grant_to_receive(&self.rules)?];
        Some(format!(
            "line {line}: this grant to receive does not narrow the grants to subscribe, because a message is \
             delivered unless a rule denies it. Let [\"deny\", \"all\", \"pubrecv\"] follow the grants"
        ))
    }

    /// Warns of grants for CONNECT that refuse no other client.
    fn open_to_connect(&self) -> Option<String> {
        let admits = |rule: &Rule| rule.action == Action::Connect && rule.admits_clients();
        if self.decides_all(Action::Connect) || !self.rules.iter().any(admits) {
            return None;
        }
        Some(format!(
            "line {}: no rule covers CONNECT for all clients, so these rules refuse none that they do not name. End \
             them with [\"deny\", \"all\", \"connect\"], or with [\"allow\", \"all\", \"connect\"] if that is meant",
            self.last_line()
        ))
    }

    /// Lists the settings that RMQTT interprets differently.
    fn differences(&self, settings: &File, unmatched: &Unmatched) -> Vec<String> {
        let mut differences = Vec::new();
        let is_alike = settings.no_match.is_some() || unmatched.denies();
        if settings.rules.is_none() && settings.no_match != Some(NoMatch::Deny) {
            differences.push(
                "there are no rules, so everything is allowed; RMQTT then has rules of its own, which let only clients \
                 from 127.0.0.1 subscribe to # and $SYS/#. rules = [[\"allow\", \"all\"]] means the same to both"
                    .to_owned(),
            );
        } else if !is_alike && !self.decides_all(Action::Both) {
            let line = self.last_line();
            differences.push(format!(
                "line {line}: what no rule matches is allowed; RMQTT denies it. End the rules with \
                 [\"deny\", \"all\", \"pubsub\"] or [\"allow\", \"all\", \"pubsub\"] to mean the same to both"
            ));
        } else if !self.decides_all(Action::Connect) {
            differences.push(
                "no rule covers CONNECT for all clients: a client with a user name is accepted; RMQTT refuses it. Add \
                 [\"allow\", \"all\", \"connect\"] or [\"deny\", \"all\", \"connect\"] to mean the same to both"
                    .to_owned(),
            );
        }
        if settings.disconnect_if_pub_rejected.is_none() && !self.rules.is_empty() {
            differences.push(
                "disconnect_if_pub_rejected is left out: a client whose PUBLISH is denied stays connected; RMQTT \
                 disconnects it. Set it to mean the same to both"
                    .to_owned(),
            );
        }
        differences
    }
}

struct PreparedRules {
    rules: AccessRules,
    confirmed_subjects: ConfirmedSubjects,
    config: Value,
    digest: AccessDigest,
    differences: Vec<String>,
    remarks: Vec<String>,
}

impl Plugin for AccessControl {
    fn name(&self) -> &'static str {
        "rmqtt-acl"
    }

    fn description(&self) -> &'static str {
        "Access rules for CONNECT, PUBLISH and SUBSCRIBE, by user, client, address and topic"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn needed_because(&self) -> Option<&'static str> {
        let why = "with node.compatibility = \"rmqtt\" it is always active";
        (self.compatibility == Compatibility::Rmqtt).then_some(why)
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse_without(&IGNORED, text)?;
        let as_in_rmqtt = self.compatibility == Compatibility::Rmqtt;
        let reading = match &settings.rules {
            Some(rules) => Reading::new(text, rules)?,
            // The built-in rules allow nearly every topic, so `no_match` would never apply.
            None if as_in_rmqtt && settings.no_match != Some(NoMatch::Deny) => {
                let built_in: File = file::parse(BUILT_IN)?;
                Reading::new(BUILT_IN, &built_in.rules.unwrap_or_default())?
            }
            None => Reading::default(),
        };
        let unmatched = match settings.no_match {
            Some(NoMatch::Allow) => Unmatched::Chosen(Permission::Allow),
            Some(NoMatch::Deny) => Unmatched::Chosen(Permission::Deny),
            None if as_in_rmqtt => Unmatched::Denied,
            None => reading.unmatched()?,
        };
        let mut remarks = Vec::from_iter(reading.remark.clone());
        remarks.extend(reading.idle_grant());
        let mut differences = Vec::new();
        if !as_in_rmqtt {
            remarks.extend(reading.open_to_connect());
            differences = reading.differences(&settings, &unmatched);
        }
        let disconnects_publishers = settings.disconnect_if_pub_rejected.unwrap_or(as_in_rmqtt);
        let (rules, shown) = (reading.rules, reading.shown);
        let written = settings.rules.iter().flatten().map(|parts| {
            let parts: Vec<_> = parts.iter().map(toml::Spanned::get_ref).collect();
            json!(parts).to_string()
        });
        let confirmed = settings
            .confirm_without_login
            .iter()
            .map(rule::confirmed_subject);
        let confirmed_subjects = confirmed
            .collect::<Result<_, _>>()
            .map_err(|problem| Mistake::new("confirm_without_login", problem).render(text))?;
        // Nodes that decide alike have the same digest, also those of a version without the setting.
        let changed_default = (unmatched.denies() != as_in_rmqtt).then(|| "no_match".to_owned());
        let mut config = json!({
            "disconnect_if_pub_rejected": disconnects_publishers,
            "drop_denied_wills": settings.drop_denied_wills,
            "exempt_wills": settings.exempt_wills,
            "rules": shown,
        });
        if let Some(no_match) = settings.no_match {
            config["no_match"] = json!(no_match);
        }
        Ok(Box::new(PreparedRules {
            confirmed_subjects,
            digest: AccessDigest::of(written.chain(changed_default)),
            rules: AccessRules {
                index: Some(RuleIndex::new(&rules)),
                drops_denied_wills: settings.drop_denied_wills,
                exempts_wills: settings.exempt_wills,
                rules,
                disconnects_publishers,
                unmatched,
            },
            config,
            differences,
            remarks,
        }))
    }
}

impl Prepared for PreparedRules {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn attributes(&self) -> Value {
        json!({"rules": self.rules.rules.len()})
    }

    fn remarks(&self) -> Vec<String> {
        self.remarks.clone()
    }

    fn differences(&self) -> Vec<String> {
        self.differences.clone()
    }

    fn access_digest(&self) -> Option<AccessDigest> {
        Some(self.digest)
    }

    fn begin(&self) {
        let has_name = |pattern: &TopicPattern| {
            let text = pattern.text();
            text.contains("%c") || text.contains("%u")
        };
        let mut denying = self
            .rules
            .rules
            .iter()
            .filter(|r| r.permission == Permission::Deny);
        if denying.any(|rule| rule.topics.iter().any(has_name)) {
            tracing::info!(
                "rmqtt-acl: denying rules with %c or %u also hold for clients without such a name, and for names with /, + or #"
            );
        }
    }

    /// The loader calls this after the other plugins, because their grants change the meaning of the rules.
    fn extend(&self, extensions: &mut Extensions) {
        extensions
            .confirmed_subjects
            .clone_from(&self.confirmed_subjects);
        extensions.expects_logins |= self.rules.has_passwords();
        extensions.access = Some(self.rules.clone());
        let rule_text = exchange::text_of(&self.config["rules"], extensions);
        let fingerprint = Fingerprint::of(&rule_text.text);
        extensions.rule_text = Some(rule_text);
        extensions
            .fingerprints
            .insert(Fingerprint::ACCESS_RULES.into(), fingerprint);
    }
}
