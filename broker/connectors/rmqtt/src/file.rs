//! Translates a file into connectors: the parts that all four files share.

use crate::{
    fields::{Fields, Page},
    kafka, nats,
};
use raftmq_connector_api::{
    Definition, Direction, RETRY_SETTING, Secret, SecretSource, Target, WhenFull,
};
use raftmq_connector_runner::checked;
use raftmq_plugin_api::{IgnoredSettings, file};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The characters of a bridge's name that appear in the names of its connectors.
const NAME_CHARS_MAX: usize = 40;

/// RMQTT's default for `expiry_interval`, in seconds.
const EXPIRY_SECONDS: u32 = 300;

/// Moves the settings of a bridge or an entry into a definition.
type TakeSettings = fn(&mut Fields<'_>, &mut Definition) -> Result<(), String>;

/// One of the four plugins.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    pub plugin: &'static str,
    pub description: &'static str,
    pub ignored: &'static [IgnoredSettings],
    /// The start of the names of its connectors.
    prefix: &'static str,
    direction: Direction,
    bridge: TakeSettings,
    entry: TakeSettings,
}

impl Kind {
    pub const ALL: [Kind; 4] = [
        Kind {
            plugin: "rmqtt-bridge-egress-kafka",
            description: "Connectors that write messages to Kafka",
            ignored: &[IgnoredSettings {
                names: &["task_queue_capacity", "task_concurrency_limit"],
                instead: "the messages wait in a stream; max_bytes of a bridge sets its limit",
            }],
            prefix: "kafka-out",
            direction: Direction::Out,
            bridge: kafka::bridge,
            entry: kafka::egress_entry,
        },
        Kind {
            plugin: "rmqtt-bridge-ingress-kafka",
            description: "Connectors that publish the records of Kafka",
            ignored: &[],
            prefix: "kafka-in",
            direction: Direction::In,
            bridge: kafka::bridge,
            entry: kafka::ingress_entry,
        },
        Kind {
            plugin: "rmqtt-bridge-egress-nats",
            description: "Connectors that write messages to NATS JetStream",
            ignored: &[],
            prefix: "nats-out",
            direction: Direction::Out,
            bridge: nats::bridge,
            entry: nats::egress_entry,
        },
        Kind {
            plugin: "rmqtt-bridge-ingress-nats",
            description: "Connectors that publish the messages of NATS",
            ignored: &[],
            prefix: "nats-in",
            direction: Direction::In,
            bridge: nats::bridge,
            entry: nats::ingress_entry,
        },
    ];
}

/// The meaning of a file.
pub(crate) struct Translation {
    pub connectors: Vec<Definition>,
    pub remarks: Vec<String>,
}

/// The error has the line.
pub(crate) fn translate(
    kind: Kind,
    text: &str,
    targets: &[Arc<dyn Target>],
) -> Result<Translation, String> {
    let page = Page {
        text,
        remarks: Default::default(),
    };
    let mut root = Fields::new(&page, Vec::new(), file::parse_without(kind.ignored, text)?);
    let bridges = root.list("bridges")?;
    root.finish()?;
    let (mut connectors, mut names) = (Vec::<Definition>::new(), Vec::new());
    for mut bridge in bridges {
        match bridge.flag("enable")? {
            Some(true) => {}
            Some(false) => continue,
            None => {
                bridge.remark("enable", "is missing, so the bridge is off, as in RMQTT");
                continue;
            }
        }
        let name = bridge.text("name")?.unwrap_or_default();
        if names.contains(&name) {
            return Err(bridge.about("name", "two bridges have this name"));
        }
        for (definition, entry) in entries(kind, &name, &mut bridge)? {
            let definition = checked(targets, definition).map_err(|why| entry.about("", &why))?;
            if connectors
                .iter()
                .any(|other| kafka::share_offsets(other, &definition))
            {
                let why = "an earlier entry reads this topic with the same group; each entry needs its own offsets";
                return Err(entry.about("remote.group_id", why));
            }
            connectors.push(definition);
        }
        names.push(name);
    }
    Ok(Translation {
        connectors,
        remarks: page.remarks.take(),
    })
}

/// The definition for each entry of a bridge, with the entry's place.
fn entries<'t>(
    kind: Kind,
    name: &str,
    bridge: &mut Fields<'t>,
) -> Result<Vec<(Definition, Fields<'t>)>, String> {
    let mut shared = Definition {
        name: name.to_owned(),
        direction: kind.direction,
        ..Definition::default()
    };
    set(&mut shared, "headers", Some("rmqtt"));
    (kind.bridge)(bridge, &mut shared)?;
    limits(bridge, &mut shared)?;
    let listed = bridge.list("entries")?;
    bridge.finish()?;
    if listed.is_empty() {
        bridge.remark("entries", "is missing, so the bridge does nothing");
    }
    let (mut entries, mut ends) = (Vec::new(), Vec::new());
    for mut entry in listed {
        let mut definition = shared.clone();
        let remote = entry.required("remote.topic")?;
        ends.push(match kind.direction {
            Direction::Out => {
                let filter = entry.required("local.topic_filter")?;
                definition.topics = vec![filter.clone()];
                set(
                    &mut definition,
                    "skip_levels",
                    entry
                        .number("remote.skip_levels")?
                        .filter(|levels| *levels != 0),
                );
                (filter, remote.clone())
            }
            Direction::In => {
                let local = entry.required("local.topic")?;
                set(&mut definition, "qos", entry.number("local.qos")?);
                set(&mut definition, "retain", entry.flag("local.retain")?);
                set(&mut definition, LOCAL_TOPIC, Some(&local));
                (remote.clone(), local)
            }
        });
        set(&mut definition, REMOTE_TOPIC, Some(remote));
        (kind.entry)(&mut entry, &mut definition)?;
        entry.finish()?;
        entries.push((definition, entry));
    }
    for (index, (definition, _)) in entries.iter_mut().enumerate() {
        definition.name = connector_name(kind, name, &ends, index);
    }
    Ok(entries)
}

/// The two topics of an entry wait under these names until the reader of its target takes them.
pub(crate) const REMOTE_TOPIC: &str = "remote.topic";
pub(crate) const LOCAL_TOPIC: &str = "local.topic";

/// Moves a topic to a setting of the target, and translates its placeholder.
pub(crate) fn move_topic(
    definition: &mut Definition,
    from: &str,
    to: &str,
    translate: impl Fn(&str) -> String,
) {
    let topic = definition.settings.remove(from);
    set(definition, to, topic.map(|topic| translate(&topic)));
}

/// `max_bytes`, `when_full` and `retry_dead_letters` are not RMQTT's. No command can set them, because the file defines
/// the connector.
fn limits(bridge: &mut Fields<'_>, definition: &mut Definition) -> Result<(), String> {
    if definition.direction == Direction::In {
        let seconds = bridge.seconds("expiry_interval")?.unwrap_or(EXPIRY_SECONDS);
        set(
            definition,
            "expiry_seconds",
            Some(seconds).filter(|seconds| *seconds > 0),
        );
        return Ok(());
    }
    set(
        definition,
        RETRY_SETTING.name,
        bridge.flag(RETRY_SETTING.name)?,
    );
    definition.max_bytes = bridge.parsed("max_bytes", file::bytes)?;
    let when_full = bridge.parsed("when_full", |word| match word {
        "refuse" => Ok(WhenFull::Refuse),
        "drop" => Ok(WhenFull::Drop),
        _ => Err("must be \"refuse\" or \"drop\"".to_owned()),
    });
    definition.when_full = when_full?.unwrap_or_default();
    Ok(())
}

/// A name that does not depend on the entry's place in the file, so that a backlog stays with its entry. `ends` has the
/// source and the destination of each entry. The destination counts only if the source is ambiguous: the backlog of a
/// mistyped destination should reach the corrected one.
fn connector_name(kind: Kind, bridge: &str, ends: &[(String, String)], index: usize) -> String {
    let (source, destination) = &ends[index];
    let mut identity = format!("{bridge}\0{source}");
    if ends.iter().filter(|(other, _)| other == source).count() > 1 {
        let twins = ends[..index]
            .iter()
            .filter(|other| **other == ends[index])
            .count();
        identity = format!("{identity}\0{destination}\0{twins}");
    }
    let digest: String = Sha256::digest(identity.as_bytes())
        .iter()
        .take(4)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let fitting = |character: char| {
        if character.is_ascii_alphanumeric() || character == '-' {
            character
        } else {
            '_'
        }
    };
    let bridge: String = bridge.chars().take(NAME_CHARS_MAX).map(fitting).collect();
    format!("{}.{bridge}.{digest}", kind.prefix)
}

pub(crate) fn set(definition: &mut Definition, name: &str, value: Option<impl ToString>) {
    if let Some(value) = value {
        definition
            .settings
            .insert(name.to_owned(), value.to_string());
    }
}

pub(crate) fn set_secret(definition: &mut Definition, name: &str, value: Option<String>) {
    if let Some(value) = value {
        definition
            .secrets
            .insert(name.to_owned(), SecretSource::Value(Secret::new(value)));
    }
}

/// The optional headers of an outbound entry. `default` has the groups that need no setting.
pub(crate) fn header_groups(
    entry: &mut Fields<'_>,
    definition: &mut Definition,
    default: &[&str],
) -> Result<(), String> {
    let mut groups = Vec::new();
    for (setting, group) in [
        ("remote.forward_all_from", "from"),
        ("remote.forward_all_publish", "publish"),
        ("remote.forward_user_properties", "properties"),
    ] {
        if entry.flag(setting)?.unwrap_or(default.contains(&group)) {
            groups.push(group);
        }
    }
    set(
        definition,
        "rmqtt_headers",
        Some(groups.join(",")).filter(|list| !list.is_empty()),
    );
    Ok(())
}
