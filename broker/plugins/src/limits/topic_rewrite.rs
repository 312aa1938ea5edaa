//! `rmqtt-topic-rewrite`: rewrites the topic names and filters that clients send.
//!
//! ```toml
//! rules = [
//!     { action = "all", source_topic_filter = "x/+/#", dest_topic = "xx/$1/$2", regex = "^x/(.+?)/(.+)$" },
//!     { action = "publish", source_topic_filter = "own/#", dest_topic = "of/%c" },
//! ]
//! ```
//!
//! `contract::rewrite` describes which rule applies.

use raftmq_mqtt::topic;
use raftmq_plugin_api::{
    Extensions, IgnoredSettings, Mistake, Plugin, Prepared, RewriteRule, RewriteRules, Rewritten,
    file,
};
use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) struct TopicRewrite;

const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &["priority"],
    instead: "topics are rewritten before anything else happens with them",
}];

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    rules: Vec<Item>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Item {
    action: String,
    source_topic_filter: String,
    dest_topic: String,
    #[serde(default)]
    regex: Option<String>,
}

impl Item {
    fn read(&self) -> Result<RewriteRule, Mistake> {
        let filter = &self.source_topic_filter;
        topic::validate_filter(filter)
            .map_err(|error| Mistake::new("source_topic_filter", format!("{filter:?}: {error}")))?;
        let expression = self.regex.as_deref().filter(|text| !text.is_empty());
        let expression = expression
            .map(Regex::new)
            .transpose()
            .map_err(|error| Mistake::new("regex", error.to_string()))?;
        let action = match &*self.action.trim().to_lowercase() {
            "publish" => Rewritten::Publish,
            "subscribe" => Rewritten::Subscribe,
            "all" => Rewritten::All,
            _ => {
                let why = format!(
                    "{:?} is none of \"publish\", \"subscribe\" and \"all\"",
                    self.action
                );
                return Err(Mistake::new("action", why));
            }
        };
        Ok(RewriteRule::new(
            action,
            filter,
            expression,
            &self.dest_topic,
        ))
    }
}

struct PreparedRules {
    rules: RewriteRules,
    config: Value,
    remarks: Vec<String>,
}

impl Plugin for TopicRewrite {
    fn name(&self) -> &'static str {
        "rmqtt-topic-rewrite"
    }

    fn description(&self) -> &'static str {
        "Other topics in the place of those that clients name"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse_without(&IGNORED, text)?;
        let (mut rules, mut remarks) = (Vec::new(), Vec::new());
        for (at, item) in settings.rules.iter().enumerate() {
            let render = |mistake: Mistake| mistake.within(at).within("rules").render(text);
            let rule = item.read().map_err(render)?;
            if let Some(group) = rule.missing_group() {
                let why =
                    format!("regex has no group ${group}, so this rule never rewrites a topic");
                remarks.push(render(Mistake::new("dest_topic", why)));
            }
            rules.push(rule);
        }
        Ok(Box::new(PreparedRules {
            rules: RewriteRules::new(rules),
            config: json!(settings),
            remarks,
        }))
    }
}

impl Prepared for PreparedRules {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn attributes(&self) -> Value {
        json!({"rules": self.rules.len()})
    }

    fn remarks(&self) -> Vec<String> {
        self.remarks.clone()
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.rewrite = Some(self.rules.clone());
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_rule_that_uses_a_missing_capture_group_is_reported() {
        let text = "rules = [\n{ action = 'ALL', source_topic_filter = 'a', dest_topic = 'b/$1' }]";
        let prepared = TopicRewrite
            .prepare(text)
            .unwrap_or_else(|why| panic!("{why}"));
        let remarks = prepared.remarks();
        assert_matches!(&remarks[..], [one] if one.starts_with("line 2: rules.dest_topic: "), "{remarks:?}");
    }

    #[test]
    fn wrong_rules_are_refused() {
        for wrong in [
            "rules = [{ action = \"read\", source_topic_filter = \"a\", dest_topic = \"b\" }]",
            "rules = [{ action = \"all\", source_topic_filter = \"a/#/b\", dest_topic = \"b\" }]",
            "rules = [{ action = \"all\", source_topic_filter = \"a\", dest_topic = \"b\", regex = \"(\" }]",
            "rules = [{ action = \"all\" }]",
        ] {
            assert!(TopicRewrite.prepare(wrong).is_err(), "{wrong}");
        }
    }
}
