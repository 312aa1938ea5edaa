//! `rmqtt-auto-subscription`: subscriptions that every client gets when it connects.
//!
//! ```toml
//! subscribes = [
//!     { topic_filter = "notices/${clientid}/#", qos = 1, no_local = false, retain_as_published = false, retain_handling = 0 },
//! ]
//! ```

use raftmq_mqtt::{
    codec::{QoS, SubscriptionOptions, Version},
    topic,
};
use raftmq_plugin_api::{AutoSubscription, Extensions, Mistake, Plugin, Prepared, file};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) struct AutoSubscriptionPlugin;

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    subscribes: Vec<Item>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Item {
    topic_filter: String,
    #[serde(default)]
    qos: u8,
    #[serde(default)]
    no_local: bool,
    #[serde(default)]
    retain_as_published: bool,
    #[serde(default)]
    retain_handling: u8,
}

impl Item {
    fn read(&self) -> Result<AutoSubscription, Mistake> {
        let filter = &self.topic_filter;
        topic::SharedFilter::parse(filter)
            .map_err(|error| Mistake::new("topic_filter", format!("{filter:?}: {error}")))?;
        QoS::from_number(self.qos).ok_or_else(|| Mistake::new("qos", "out of range: 0 to 2"))?;
        let byte = self.qos
            | u8::from(self.no_local) << 2
            | u8::from(self.retain_as_published) << 3
            | self.retain_handling.min(3) << 4;
        let options = SubscriptionOptions::from_byte(Version::V5, byte)
            .map_err(|error| Mistake::new("retain_handling", error.to_string()))?;
        Ok(AutoSubscription {
            filter: filter.clone(),
            options,
        })
    }
}

struct PreparedSubscriptions {
    subscriptions: Vec<AutoSubscription>,
    config: Value,
}

impl Plugin for AutoSubscriptionPlugin {
    fn name(&self) -> &'static str {
        "rmqtt-auto-subscription"
    }

    fn description(&self) -> &'static str {
        "Subscriptions that every client gets when it connects"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse(text)?;
        let subscriptions = settings.subscribes.iter().enumerate().map(|(at, item)| {
            let item = item.read();
            item.map_err(|mistake| mistake.within(at).within("subscribes").render(text))
        });
        Ok(Box::new(PreparedSubscriptions {
            subscriptions: subscriptions.collect::<Result<_, _>>()?,
            config: json!(settings),
        }))
    }
}

impl Prepared for PreparedSubscriptions {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn attributes(&self) -> Value {
        json!({"subscribes": self.subscriptions.len()})
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.auto_subscriptions = self.subscriptions.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepare(text: &str) -> Result<Vec<AutoSubscription>, String> {
        let mut extensions = Extensions::default();
        AutoSubscriptionPlugin
            .prepare(text)?
            .extend(&mut extensions);
        Ok(extensions.auto_subscriptions)
    }

    #[test]
    fn placeholders_are_the_clients_own_values() {
        let all =
            prepare("subscribes = [{ topic_filter = \"n/${clientid}/${username}/#\", qos = 1 }]");
        let all = all.expect("good settings");
        assert_eq!(all[0].options.qos, QoS::AtLeastOnce);
        let filter = |client, user| all[0].filter_for(client, user);
        assert_eq!(filter("c", Some("u")).as_deref(), Some("n/c/u/#"));
        assert_eq!(filter("c", None), None);
        assert_eq!(filter("#", Some("u")), None);
        assert_eq!(filter("c", Some("")), None);
        let levels = filter("plant1/dev7", Some("site/7"));
        assert_eq!(levels.as_deref(), Some("n/plant1/dev7/site/7/#"));
    }

    #[test]
    fn a_client_id_cannot_shift_the_boundary_between_share_name_and_filter() {
        let filter = |wanted: &str, client| {
            let all = prepare(&format!("subscribes = [{{ topic_filter = \"{wanted}\" }}]"));
            all.expect(wanted)[0].filter_for(client, None)
        };
        for (wanted, client, expected) in [
            ("$share/${clientid}/jobs/#", "c", Some("$share/c/jobs/#")),
            ("$share/${clientid}/jobs/#", "c/secret", None),
            ("$share/g/${clientid}/#", "a/b", Some("$share/g/a/b/#")),
            ("$share/g/${clientid}/#", "$SYS", None),
            ("${clientid}/#", "a/b", Some("a/b/#")),
            ("${clientid}/#", "$share/g", None),
            ("${clientid}/#", "$SYS", None),
        ] {
            assert_eq!(
                filter(wanted, client).as_deref(),
                expected,
                "{wanted} {client}"
            );
        }
    }

    #[test]
    fn wrong_filters_and_options_are_refused() {
        for wrong in [
            "subscribes = [{ topic_filter = \"a/#/b\" }]",
            "subscribes = [{ topic_filter = \"a\", qos = 3 }]",
            "subscribes = [{ topic_filter = \"a\", retain_handling = 3 }]",
            "subscribes = [{ filter = \"a\" }]",
        ] {
            assert!(prepare(wrong).is_err(), "{wrong}");
        }
    }
}
