//! The rules of `rmqtt-web-hook.toml`, as they are written.

use super::rules::{Rule, Target};
use crate::loader::http_client;
use raftmq_config::Compatibility;
use raftmq_mqtt::topic;
use raftmq_plugin_api::{NoticeKind, file};
use reqwest::Url;
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use std::collections::BTreeMap;

/// The rules of one event kind: a list of tables, or numbered JSON strings.
pub(super) struct Rules(Vec<toml::Spanned<Written>>);

/// One rule, in either notation.
enum Written {
    Table(RuleSettings),
    Json(String),
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleSettings {
    action: Option<String>,
    #[serde(default)]
    urls: Vec<String>,
    topics: Option<Vec<String>>,
    #[serde(default, deserialize_with = "file::word")]
    method: Method,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Method {
    #[default]
    Post,
    Get,
    /// Appends each event to a file as a line of JSON. Selected by a `file:` URL.
    #[serde(skip)]
    Append,
}

/// The settings that apply to all rules.
pub(super) struct Common<'f> {
    pub urls: &'f [String],
    pub batch_max: usize,
    pub compatibility: Compatibility,
}

/// A validated rule.
pub(super) struct Reading {
    /// The rule's line in the file.
    pub line: usize,
    pub rule: Rule,
    /// The rule's topics, if they are ignored because the event kind has no topic.
    pub idle_topics: Option<Vec<String>>,
}

impl<'de> Deserialize<'de> for Written {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Written;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(
                    "a rule: { action = ..., urls = [...], topics = [...] }, or that in JSON",
                )
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Written, E> {
                Ok(Written::Json(text.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Written, A::Error> {
                let map = serde::de::value::MapAccessDeserializer::new(map);
                RuleSettings::deserialize(map).map(Written::Table)
            }
        }
        deserializer.deserialize_any(Either)
    }
}

impl<'de> Deserialize<'de> for Rules {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Rules;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a list of rules, or rules that are numbered")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut rules: A) -> Result<Rules, A::Error> {
                let mut all = Vec::new();
                while let Some(rule) = rules.next_element()? {
                    all.push(rule);
                }
                Ok(Rules(all))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut rules: A) -> Result<Rules, A::Error> {
                let mut all = BTreeMap::new();
                while let Some((number, rule)) = rules.next_entry::<String, _>()? {
                    let number: u32 = number.parse().map_err(|_| {
                        serde::de::Error::custom(format!("{number:?} is not the number of a rule"))
                    })?;
                    all.insert(number, rule);
                }
                Ok(Rules(all.into_values().collect()))
            }
        }
        deserializer.deserialize_any(Either)
    }
}

impl Rules {
    /// Validates the rules of one event kind.
    ///
    /// # Errors
    /// A rule is invalid. The message gives its line.
    pub fn read(
        &self,
        kind: NoticeKind,
        text: &str,
        common: &Common<'_>,
    ) -> Result<Vec<Reading>, String> {
        let rules = self.0.iter().map(|written| {
            let line = file::line_of(text, written.span().start);
            let settings = written.get_ref().settings();
            let rule = settings.and_then(|settings| settings.read(kind, line, common));
            rule.map_err(|problem| format!("line {line}: {problem}"))
        });
        rules.collect()
    }
}

impl Written {
    fn settings(&self) -> Result<RuleSettings, String> {
        match self {
            Written::Table(settings) => Ok(settings.clone()),
            Written::Json(text) => serde_json::from_str(text).map_err(|error| {
                let error = error.to_string();
                format!(
                    "this is not a rule in JSON: {}",
                    file::without_value(&error)
                )
            }),
        }
    }
}

impl RuleSettings {
    fn read(self, kind: NoticeKind, line: usize, common: &Common<'_>) -> Result<Reading, String> {
        for filter in self.topics.iter().flatten() {
            topic::validate_filter(filter)
                .map_err(|error| format!("topics: {filter:?}: {error}"))?;
        }
        if self.method == Method::Get && common.batch_max > 1 {
            return Err("\"get\" sends one event at a time: batch_max has to be 1".into());
        }
        let urls = match self.urls.is_empty() {
            true => common.urls,
            false => &self.urls,
        };
        if urls.is_empty() {
            return Err("it has no urls, and there are none for all rules".into());
        }
        let target = |url: &String| {
            let place = place(url).map_err(|problem| format!("urls: {problem}"))?;
            let method = match place.scheme() {
                "file" => Method::Append,
                _ => self.method,
            };
            Ok(Target {
                method,
                url: url.as_str().into(),
            })
        };
        let targets = urls.iter().map(target).collect::<Result<_, String>>()?;
        // As in RMQTT, an empty list matches every topic.
        let topics = self.topics.filter(|topics| !topics.is_empty());
        let (topics, idle_topics) = match kind.has_topic() {
            true => (topics, None),
            false => (None, topics),
        };
        Ok(Reading {
            line,
            rule: Rule {
                action: self.action.unwrap_or_else(|| kind.as_str().to_owned()),
                topics,
                tells_system: common.compatibility == Compatibility::Rmqtt,
                targets,
            },
            idle_topics,
        })
    }
}

/// Parses the URL of a target: an HTTP server or a local file.
pub(super) fn place(text: &str) -> Result<Url, String> {
    match Url::parse(text) {
        Ok(url) if url.scheme() == "file" => match url.to_file_path() {
            Ok(_) => Ok(url),
            Err(()) => Err("this is not a path on this machine: write file:///".into()),
        },
        _ => http_client::server_url(text),
    }
}
