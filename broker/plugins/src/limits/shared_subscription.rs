//! `rmqtt-shared-subscription`: reads the setting for the strategies in [`raftmq_mqtt::share`].
//!
//! ```toml
//! strategy = "round_robin"   # random, round_robin, local_first, sticky, hash_clientid, hash_topic
//! ```
//!
//! RMQTT's `sticky` gives each publisher a member of its own, which is `hash_clientid` here; ours gives one member all
//! messages of the group. `node.compatibility = "rmqtt"` gives the word RMQTT's meaning.

use raftmq_config::Compatibility;
use raftmq_mqtt::share::ShareStrategy;
use raftmq_plugin_api::{Extensions, IgnoredSettings, Mistake, Plugin, Prepared, file};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) struct SharedSubscription {
    pub compatibility: Compatibility,
}

const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &["sticky_cache_size"],
    instead: "which member a group sticks to follows from the names of its members, so nothing is remembered",
}];

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    #[serde(deserialize_with = "file::word")]
    strategy: Word,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Word(#[serde(with = "Spellings")] ShareStrategy);

/// The words for the strategies in the file. The compiler checks that each strategy is here.
#[derive(Serialize, Deserialize)]
#[serde(remote = "ShareStrategy", rename_all = "snake_case")]
enum Spellings {
    Random,
    #[serde(alias = "round_robin_per_group")]
    RoundRobin,
    #[serde(alias = "local")]
    LocalFirst,
    Sticky,
    HashClientid,
    HashTopic,
}

struct PreparedStrategy {
    /// The settings as written in the file.
    file: File,
    strategy: ShareStrategy,
    differences: Vec<String>,
}

impl Plugin for SharedSubscription {
    fn name(&self) -> &'static str {
        "rmqtt-shared-subscription"
    }

    fn description(&self) -> &'static str {
        "How the member of a share group that gets a message is chosen"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let file: File = file::parse_without(&IGNORED, text)?;
        let mut differences = Vec::new();
        let strategy = match (file.strategy.0, self.compatibility) {
            (ShareStrategy::Sticky, Compatibility::Rmqtt) => ShareStrategy::HashClientid,
            (ShareStrategy::Sticky, Compatibility::Off) => {
                let meaning = "\"sticky\" gives all messages of a group to one member; in RMQTT each publisher has a \
                               member of its own, which is \"hash_clientid\" here";
                differences.push(Mistake::new("strategy", meaning).render(text));
                ShareStrategy::Sticky
            }
            (strategy, _) => strategy,
        };
        Ok(Box::new(PreparedStrategy {
            file,
            strategy,
            differences,
        }))
    }
}

impl Prepared for PreparedStrategy {
    fn config(&self) -> Value {
        json!(self.file)
    }

    fn differences(&self) -> Vec<String> {
        self.differences.clone()
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.share_strategy = self.strategy;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(compatibility: Compatibility, text: &str) -> (ShareStrategy, Vec<String>) {
        let prepared = SharedSubscription { compatibility }.prepare(text);
        let prepared = prepared.unwrap_or_else(|problem| panic!("{text}: {problem}"));
        let mut extensions = Extensions::default();
        prepared.extend(&mut extensions);
        (extensions.share_strategy, prepared.differences())
    }

    #[test]
    fn each_strategy_is_read_by_its_name() {
        for strategy in ShareStrategy::ALL {
            let text = format!("strategy = '{}'", strategy.name());
            assert_eq!(read(Compatibility::Off, &text).0, *strategy);
        }
    }

    #[test]
    fn sticky_is_per_publisher_only_in_rmqtt_mode() {
        let text = "\nstrategy = 'Sticky'";
        let (strategy, differences) = read(Compatibility::Off, text);
        assert_eq!(strategy, ShareStrategy::Sticky);
        let [difference] = &differences[..] else {
            panic!("{differences:?}");
        };
        assert!(difference.starts_with("line 2: strategy: "), "{difference}");
        assert!(difference.contains("hash_clientid"), "{difference}");
        let expected = (ShareStrategy::HashClientid, Vec::new());
        assert_eq!(read(Compatibility::Rmqtt, text), expected);
        let expected = (ShareStrategy::HashTopic, Vec::new());
        assert_eq!(
            read(Compatibility::Off, "strategy = 'hash_topic'"),
            expected
        );
    }
}
