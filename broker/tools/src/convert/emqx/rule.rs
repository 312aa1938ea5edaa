//! Translates one rule of EMQX. The result never allows more than the original.

use super::{
    Permission,
    clients::{self, Conditions},
    terms::Term,
};
use crate::convert::rules::has_placeholder;
use raftmq_config::quoted;
use raftmq_mqtt::topic;
use std::collections::BTreeSet;

const FORM: &str = "a rule is {allow or deny, clients, action, topics}, or {allow or deny, all}";
const SECURITY_PROFILE: &str = "the rule with security_profile matches everything or nothing, by the profile that EMQX runs \
    with. Delete it, and give the result for undecided topics as --no-match allow or deny";
const QOS_LEVELS: usize = 3;

/// A rule in the words of `rmqtt-acl`.
pub(super) struct Rule {
    pub permission: Permission,
    /// Empty if the rule can never match.
    pub alternatives: Vec<Conditions>,
    pub action: &'static str,
    /// Values in TOML. Empty: every topic.
    pub topics: Vec<String>,
    /// Whether a wider filter gets past this denial.
    pub spares_wider_filters: bool,
}

impl Rule {
    /// The rule for every client and topic. EMQX's `all` is `"pubsub"`, because our `"all"` decides on CONNECT, too.
    pub fn for_everything(permission: Permission) -> Rule {
        Rule {
            permission,
            alternatives: vec![Conditions::new()],
            action: "pubsub",
            topics: Vec::new(),
            spares_wider_filters: false,
        }
    }

    pub fn is_for_everything(&self) -> bool {
        self.action == "pubsub"
            && self.topics.is_empty()
            && self.alternatives.iter().any(Conditions::is_empty)
    }

    pub fn read(term: &Term) -> Result<Rule, String> {
        let (mut rule, parts) = match term.tagged() {
            Some(("allow", parts)) => (Rule::for_everything(Permission::Allow), parts),
            Some(("deny", parts)) => (Rule::for_everything(Permission::Deny), parts),
            _ => return Err(FORM.to_owned()),
        };
        match parts {
            [who] if who.atom() == Some("all") => {}
            [who] if matches!(who.tagged(), Some(("security_profile", _))) => {
                return Err(SECURITY_PROFILE.to_owned());
            }
            [who, action, topics] => {
                rule.alternatives = clients::alternatives(who)?;
                rule.read_action(action)?;
                rule.read_topics(topics)?;
            }
            _ => return Err(FORM.to_owned()),
        }
        Ok(rule)
    }

    fn read_action(&mut self, action: &Term) -> Result<(), &'static str> {
        let (name, options) = match action.tagged() {
            Some((name, [Term::List(options)])) => (Some(name), options.as_slice()),
            _ => (action.atom(), &[][..]),
        };
        self.action = match name {
            Some("publish") => "publish",
            Some("subscribe") => "subscribe",
            Some("all" | "pubsub") => "pubsub",
            _ => return Err("the action is publish, subscribe or all"),
        };
        // As in EMQX, all entries for qos count, and the first one for retain.
        let mut qos: Option<Vec<&Term>> = None;
        let mut retain = None;
        for option in options {
            match option.tagged() {
                Some(("qos", [Term::List(levels)])) => qos.get_or_insert_default().extend(levels),
                Some(("qos", [level])) => qos.get_or_insert_default().push(level),
                Some(("retain", [flag])) => retain = retain.or(Some(flag)),
                _ => return Err("the options of an action are qos and retain"),
            }
        }
        qos.map_or(Ok(()), |levels| self.read_qos(&levels))?;
        retain.map_or(Ok(()), |flag| self.read_retain(flag))
    }

    fn read_qos(&mut self, levels: &[&Term]) -> Result<(), &'static str> {
        let levels = levels.iter().map(|level| match level {
            Term::Number(level @ 0..=2) => Ok(*level),
            _ => Err("qos is 0, 1 or 2, or a list of them"),
        });
        let levels = levels.collect::<Result<BTreeSet<_>, _>>()?;
        match levels.len() {
            0 => self.alternatives.clear(),
            QOS_LEVELS => {}
            _ => self.require("qos", &format!("{:?}", Vec::from_iter(levels))),
        }
        Ok(())
    }

    fn read_retain(&mut self, flag: &Term) -> Result<(), &'static str> {
        match flag.atom() {
            _ if self.action == "subscribe" => {}
            Some("all") => {}
            Some("true") if self.permission == Permission::Allow => {
                return Err(
                    "no rule can allow only retained messages: deny those with retain false, and then allow all",
                );
            }
            Some(flag @ ("true" | "false")) => self.require("retain", flag),
            _ => return Err("retain is true, false or all"),
        }
        Ok(())
    }

    fn require(&mut self, key: &'static str, value: &str) {
        for conditions in &mut self.alternatives {
            conditions.insert(key, value.into());
        }
    }

    fn read_topics(&mut self, topics: &Term) -> Result<(), String> {
        // Some versions of EMQX let # match the topics that begin with $.
        let denies_all = |all: &[Term]| {
            self.permission == Permission::Deny && all.contains(&Term::Text("#".to_owned()))
        };
        match topics {
            Term::Atom(name) if name == "all" => {}
            Term::List(all) if denies_all(all) => {}
            Term::List(all) if all.is_empty() => self.alternatives.clear(),
            Term::List(all) => all.iter().try_for_each(|topic| self.read_topic(topic))?,
            _ => return Err("the topics are a list, or all".to_owned()),
        }
        Ok(())
    }

    fn read_topic(&mut self, topic: &Term) -> Result<(), String> {
        let (text, literal) = match (topic, topic.tagged()) {
            (Term::Text(text), _) => (text, text.strip_prefix("eq ")),
            (_, Some(("eq", [Term::Text(text)]))) => (text, Some(text.as_str())),
            _ => return Err("a topic is \"a/#\" or {eq, \"a/#\"}".to_owned()),
        };
        if has_placeholder(text) {
            return Err("%u and %c are placeholders in EMQX 4, and text in EMQX 5: write ${username} and ${clientid}".to_owned());
        }
        topic::validate_filter(literal.unwrap_or(text))
            .map_err(|error| format!("{text:?}: {error}"))?;
        if let Some(literal) = literal {
            self.add_topic("eq", literal);
            return Ok(());
        }
        let filter = text
            .replace("${username}", "%u")
            .replace("${clientid}", "%c");
        if filter.contains("${") {
            return Err(format!(
                "{text:?}: the only placeholders are ${{username}} and ${{clientid}}"
            ));
        }
        match (self.permission, self.action) {
            (Permission::Allow, _) | (_, "publish") => self.topics.push(quoted(&filter)),
            (Permission::Deny, _) => self.deny_subscriptions(&filter),
        }
        Ok(())
    }

    /// EMQX matches the requested filter as if it were a topic name. So a last `+` also matches a requested `#`.
    fn deny_subscriptions(&mut self, filter: &str) {
        match filter.trim_suffix("/#").strip_suffix('+') {
            // No pattern has exactly this meaning, so every overlapping filter is denied.
            Some(prefix) if prefix.contains('+') => return self.topics.push(quoted(filter)),
            Some(prefix) => self.add_topic("eq", &format!("{prefix}#")),
            None => {}
        }
        self.add_topic("within", filter);
        // No filter is wider than one such as `$SYS/#` [MQTT-4.7.2-1].
        let is_widest = filter.starts_with('$') && filter.split('/').nth(1) == Some("#");
        self.spares_wider_filters |= !is_widest;
    }

    fn add_topic(&mut self, kind: &str, filter: &str) {
        self.topics
            .push(format!("{{ {kind} = {} }}", quoted(filter)));
    }
}
