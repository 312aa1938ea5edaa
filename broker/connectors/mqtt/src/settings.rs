//! Parses and validates `rmqtt-bridge-ingress-mqtt.toml` and `rmqtt-bridge-egress-mqtt.toml`.

pub(super) use super::entry::Entry;
use super::{
    checks::queue_limit,
    defaults::Defaults,
    entries::{EgressEntry, IngressEntry, Written},
    findings::Findings,
    limits::LimitsTable,
    recipe::{Recipe, Topics},
    remote::{Link, ProtocolVersion, Remote, V4, V5},
    two_way::TwoWayTable,
};
use raftmq_config::Compatibility;
use raftmq_mqtt::{codec::QoS, stream_filter::StreamFilter};
use raftmq_plugin_api::{Fingerprint, Mistake, file};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

/// Maximum number of entries in a file. Each costs a task and two connections.
const ENTRIES_MAX: usize = 256;
/// Maximum length of the name of a bridge or a stream, in characters.
const NAME_MAX: usize = 64;

/// Which way messages go.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    pub fn plugin_name(self) -> &'static str {
        match self {
            Direction::Ingress => "rmqtt-bridge-ingress-mqtt",
            Direction::Egress => "rmqtt-bridge-egress-mqtt",
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Direction::Ingress => "ingress",
            Direction::Egress => "egress",
        }
    }
}

/// The validated settings of a file.
pub(super) struct BridgeSettings {
    /// The entries of enabled bridges.
    pub entries: Vec<Arc<Entry>>,
    /// Identifiers of the entries of disabled bridges, and of those that a stream replaces. Their sessions are kept.
    pub disabled: BTreeSet<String>,
    pub bridges: Vec<KnownBridge>,
    pub shown: Value,
    pub findings: Findings,
}

/// A bridge of the file, which may have no entries.
pub(super) struct KnownBridge {
    pub name: String,
    /// See [`Recipe::connection`].
    pub connection: u64,
    pub remote: Arc<Remote>,
    pub is_enabled: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default, bound = "E: DeserializeOwned")]
struct File<E> {
    bridges: Vec<toml::Spanned<Bridge<E>>>,
}

impl<E> Default for File<E> {
    fn default() -> Self {
        Self {
            bridges: Vec::new(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, bound = "E: DeserializeOwned")]
struct Bridge<E> {
    enable: Option<bool>,
    name: String,
    #[serde(default = "one")]
    concurrent_client_limit: u32,
    expiry_interval: Option<String>,
    message_channel_capacity: Option<toml::Value>,
    #[serde(default = "Vec::new")]
    entries: Vec<toml::Spanned<E>>,
    queue_qos0: Option<bool>,
    stream: Option<String>,
    retry_dead_letters: Option<bool>,
    keep_ids_from: Option<Vec<String>>,
    client_id: Option<String>,
    client_id_prefix: Option<String>,
    server: String,
    #[serde(default)]
    fallback_servers: Vec<String>,
    alpn: Option<String>,
    verify_server_name: Option<bool>,
    two_way: Option<TwoWayTable>,
    root_cert: Option<PathBuf>,
    client_cert: Option<PathBuf>,
    client_key: Option<PathBuf>,
    username: Option<String>,
    password: Option<String>,
    #[serde(default = "connect_timeout")]
    connect_timeout: String,
    #[serde(default = "keepalive")]
    keepalive: String,
    #[serde(default = "reconnect_interval")]
    reconnect_interval: String,
    #[serde(default, deserialize_with = "file::given_word")]
    mqtt_ver: Option<ProtocolVersion>,
    #[serde(default)]
    limits: LimitsTable,
    #[serde(default)]
    v4: V4,
    #[serde(default)]
    v5: V5,
}

fn connect_timeout() -> String {
    "20s".into()
}

fn keepalive() -> String {
    "60s".into()
}

fn reconnect_interval() -> String {
    "5s".into()
}

fn one() -> u32 {
    1
}

impl BridgeSettings {
    /// Reads the file's text. `packet_bytes_max` is `mqtt.max_packet_size`.
    ///
    /// # Errors
    /// The file is invalid. The message gives the line.
    pub fn read(
        direction: Direction,
        compatibility: Compatibility,
        packet_bytes_max: usize,
        text: &str,
    ) -> Result<BridgeSettings, String> {
        match direction {
            Direction::Ingress => {
                BridgeSettings::read_as::<IngressEntry>(compatibility, packet_bytes_max, text)
            }
            Direction::Egress => {
                BridgeSettings::read_as::<EgressEntry>(compatibility, packet_bytes_max, text)
            }
        }
    }

    fn read_as<E: Written>(
        compatibility: Compatibility,
        packet_bytes_max: usize,
        text: &str,
    ) -> Result<BridgeSettings, String> {
        let file: File<E> = file::parse(text)?;
        let mut names = BTreeSet::new();
        let mut bridges = Vec::new();
        let (mut entries, mut shown) = (Vec::new(), Vec::new());
        let (mut disabled, mut findings) = (BTreeSet::new(), Findings::new(compatibility));
        let defaults = Defaults::new(compatibility, packet_bytes_max);
        let has_stream = file.bridges.iter().any(|it| it.get_ref().stream.is_some());
        for written in &file.bridges {
            let line = file::line_of(text, written.span().start);
            let bridge = written.get_ref();
            let at = |problem: String| format!("line {line}: {problem}");
            if !names.insert(&bridge.name) {
                return Err(at(format!("there are two bridges {:?}", bridge.name)));
            }
            let known = bridge.known(&defaults).map_err(at)?;
            let mut all = Vec::new();
            for (own_line, mut recipe) in bridge.recipes(text, line, &defaults).map_err(at)? {
                recipe.is_beside_stream = has_stream;
                all.push(Arc::new(recipe.entry(&known.remote, own_line).map_err(at)?));
            }
            disabled.extend(
                all.iter()
                    .filter_map(|entry| Some(entry.former()?.id.clone())),
            );
            all.iter()
                .for_each(|entry| remark_on_stream(entry, &mut findings));
            let is_enabled = known.is_enabled;
            bridges.push(known);
            match is_enabled {
                true => entries.extend(all),
                false => disabled.extend(all.iter().map(|entry| entry.id.clone())),
            }
            shown.push(bridge.shown(&defaults));
            bridge.remark(text, line, &defaults, &mut findings);
            if is_enabled {
                bridge.compare(text, line, &mut findings);
            }
        }
        if entries.len() > ENTRIES_MAX {
            let why = format!("at most {ENTRIES_MAX} entries are possible");
            return Err(Mistake::new("bridges", why).render(text));
        }
        let shown = json!({ "bridges": shown });
        Ok(BridgeSettings {
            entries,
            disabled,
            bridges,
            shown,
            findings,
        })
    }
}

impl<E: Written> Bridge<E> {
    fn known(&self, defaults: &Defaults) -> Result<KnownBridge, String> {
        self.check()?;
        Ok(KnownBridge {
            name: self.name.clone(),
            connection: self.connection(defaults),
            remote: Arc::new(self.link(defaults).read()?),
            is_enabled: self.enable.unwrap_or(defaults.enable),
        })
    }

    fn connection(&self, defaults: &Defaults) -> u64 {
        let link = Link {
            default_packet_size: super::remote::RMQTT_PACKET_SIZE,
            ..self.link(defaults)
        };
        Fingerprint::of(&link.shown().to_string()).0
    }

    /// The recipe of each entry, with its line.
    fn recipes(
        &self,
        text: &str,
        line: usize,
        defaults: &Defaults,
    ) -> Result<Vec<(usize, Recipe)>, String> {
        let expiry_seconds = self.expiry_seconds(defaults)?;
        let queue_messages_max = queue_limit(self.message_channel_capacity.as_ref())?;
        let recipe_of = |topics: Topics| Recipe {
            bridge: self.name.clone(),
            connection: self.connection(defaults),
            topics,
            expiry_seconds,
            queue_messages_max,
            stream: self.stream.clone(),
            retry_dead_letters: self.retry_dead_letters,
            keep_ids_from: self.keep_ids_from.clone().unwrap_or_default(),
            is_beside_stream: false,
            replaced_at_ms: None,
        };
        let mut recipes: Vec<(usize, Recipe)> = Vec::new();
        let mut ids = BTreeSet::new();
        for written in &self.entries {
            // The caller already prefixes the line of the bridge.
            let own = file::line_of(text, written.span().start);
            let at = |problem: String| match own == line {
                true => problem,
                false => format!("entry at line {own}: {problem}"),
            };
            let flow = written.get_ref().read(defaults.retain).map_err(at)?;
            let filter = flow.filter.clone();
            let recipe = recipe_of(Topics::OneWay(E::DIRECTION, flow));
            if !ids.insert(recipe.id()) {
                return Err(at(format!("another entry has {filter:?} already")));
            }
            recipes.push((own, recipe));
        }
        if let Some(two_way) = &self.two_way {
            if E::DIRECTION == Direction::Ingress {
                return Err("two_way belongs into rmqtt-bridge-egress-mqtt.toml".into());
            }
            recipes.push((line, recipe_of(Topics::TwoWay(two_way.clone()))));
        }
        Ok(recipes)
    }

    /// Records the settings that have no effect.
    fn remark(&self, text: &str, line: usize, defaults: &Defaults, findings: &mut Findings) {
        if self.concurrent_client_limit > 1 {
            findings.remark(
                line,
                "concurrent_client_limit: each entry has one client, so that messages keep their order; write \
                 more entries for more at a time",
            );
        }
        match E::DIRECTION {
            Direction::Ingress if self.message_channel_capacity.is_some() => findings.remark(
                line,
                "message_channel_capacity has no effect: incoming messages wait on the remote broker",
            ),
            Direction::Ingress if self.queue_qos0.is_some() => findings.remark(
                line,
                "queue_qos0 has no effect: incoming messages wait on the remote broker",
            ),
            Direction::Egress
                if self.stream.is_some()
                    && (self.message_channel_capacity.is_some() || self.queue_qos0.is_some()) =>
            {
                findings.remark(
                    line,
                    "message_channel_capacity and queue_qos0 have no effect: all messages wait in the stream",
                );
            }
            Direction::Egress if self.expiry_interval.is_some() => findings.remark(
                line,
                "expiry_interval has no effect: only messages that come in are given one",
            ),
            _ => {}
        }
        for remark in self.link(defaults).remarks() {
            findings.remark(line, &remark);
        }
        for written in &self.entries {
            let line = file::line_of(text, written.span().start);
            for name in written.get_ref().without_effect() {
                let instead = match name {
                    "expiry_interval" => "it is a setting of the whole bridge",
                    _ => "local.retain decides which messages are retained",
                };
                findings.remark(line, &format!("{name} has no effect: {instead}"));
            }
        }
    }

    /// Records omitted settings whose default differs from RMQTT's.
    fn compare(&self, text: &str, line: usize, findings: &mut Findings) {
        if self.enable.is_none() {
            findings.difference(
                line,
                "enable is left out, so the bridge is on; in RMQTT it is off",
            );
        }
        if self.mqtt_ver.is_none() {
            findings.difference(
                line,
                "mqtt_ver is left out, so the bridge speaks MQTT 5; in RMQTT 3.1.1",
            );
        }
        if E::DIRECTION == Direction::Ingress && self.expiry_interval.is_none() {
            findings.difference(
                line,
                "expiry_interval is left out, so messages do not expire; in RMQTT after 5 minutes",
            );
        }
        for written in self.entries.iter().filter(|e| !e.get_ref().has_retain()) {
            let line = file::line_of(text, written.span().start);
            let what = format!(
                "{} is left out, so messages lose RETAIN; in RMQTT they keep it",
                E::RETAIN
            );
            findings.difference(line, &what);
        }
    }

    fn link<'a>(&'a self, defaults: &'a Defaults) -> Link<'a> {
        Link {
            queue_qos0: self.queue_qos0,
            client_id: &self.client_id,
            limits: &self.limits,
            client_id_prefix: &self.client_id_prefix,
            server: &self.server,
            fallback_servers: &self.fallback_servers,
            alpn: &self.alpn,
            verify_server_name: self.verify_server_name.unwrap_or(true),
            root_cert: &self.root_cert,
            client_cert: &self.client_cert,
            client_key: &self.client_key,
            username: &self.username,
            password: &self.password,
            connect_timeout: &self.connect_timeout,
            keepalive: &self.keepalive,
            reconnect_interval: &self.reconnect_interval,
            mqtt_ver: self.mqtt_ver.unwrap_or(defaults.mqtt_ver),
            v4: &self.v4,
            v5: &self.v5,
            default_packet_size: &defaults.packet_size,
        }
    }

    fn check(&self) -> Result<(), String> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        let is_name =
            |text: &String| (1..=NAME_MAX).contains(&text.len()) && text.chars().all(is_plain);
        for (setting, name) in [("name", Some(&self.name)), ("stream", self.stream.as_ref())] {
            if !name.is_none_or(is_name) {
                return Err(format!(
                    "{setting}: 1 to {NAME_MAX} letters, digits, and _ - . are possible"
                ));
            }
        }
        let connections = self.entries.len() + usize::from(self.two_way.is_some());
        match (&self.stream, &self.two_way) {
            (Some(_), _) if E::DIRECTION == Direction::Ingress => {
                return Err("stream is for outgoing messages. To keep incoming ones, add a stream for their topics".into());
            }
            (Some(_), _) if connections != 1 => {
                return Err(
                    "stream: the bridge needs exactly one entry, or a table two_way".into(),
                );
            }
            (Some(_), Some(two_way)) => two_way.check_for_stream()?,
            (None, _) if self.retry_dead_letters.is_some() || self.keep_ids_from.is_some() => {
                return Err("retry_dead_letters and keep_ids_from need a stream".into());
            }
            _ => {}
        }
        if self.client_id.is_some() && connections > 1 {
            return Err("client_id: each entry needs an identifier of its own; use two_way for several topics".into());
        }
        if self.concurrent_client_limit == 0 {
            return Err("concurrent_client_limit is out of range: at least 1".into());
        }
        Ok(())
    }

    fn expiry_seconds(&self, defaults: &Defaults) -> Result<Option<u32>, String> {
        if E::DIRECTION == Direction::Egress {
            return Ok(None);
        }
        let text = self.expiry_interval.as_deref();
        let text = text.unwrap_or(defaults.expiry_interval);
        let interval = file::duration(text).map_err(|p| format!("expiry_interval: {p}"))?;
        Ok(whole_seconds(interval).filter(|seconds| *seconds > 0))
    }

    fn shown(&self, defaults: &Defaults) -> Value {
        let mut shown = self.link(defaults).shown();
        shown["enable"] = self.enable.unwrap_or(defaults.enable).into();
        shown["name"] = self.name.clone().into();
        shown["concurrent_client_limit"] = self.concurrent_client_limit.into();
        if let Some(stream) = &self.stream {
            shown["stream"] = stream.clone().into();
            shown["retry_dead_letters"] = self.retry_dead_letters.unwrap_or(true).into();
            shown["keep_ids_from"] = self.keep_ids_from.clone().unwrap_or_default().into();
        }
        if let Some(interval) = &self.expiry_interval {
            shown["expiry_interval"] = interval.clone().into();
        }
        if E::DIRECTION == Direction::Egress {
            let capacity = self.message_channel_capacity.as_ref();
            shown["message_channel_capacity"] =
                capacity.map_or(json!("auto"), |given| json!(given));
        }
        let entries = self.entries.iter().map(|entry| entry.get_ref().shown());
        shown["entries"] = entries.collect();
        if let Some(two_way) = &self.two_way {
            shown["two_way"] = json!(two_way);
        }
        shown
    }
}

/// Records the settings with which an entry reads a stream and can still lose messages.
fn remark_on_stream(entry: &Entry, findings: &mut Findings) {
    let qos = entry.qos.unwrap_or(QoS::AtLeastOnce);
    if entry.reads_stream() && qos.min(entry.remote.limits.qos_max) == QoS::AtMostOnce {
        findings.remark(
            entry.line,
            "with remote.qos or limits.max_qos 0, a broken connection loses messages of the stream",
        );
    } else if entry.direction == Direction::Egress && StreamFilter::is_one(&entry.filter) {
        findings.remark(
            entry.line,
            "with $stream/ in local.topic_filter, an outage loses messages with QoS 0; write stream = \"NAME\" \
             in the bridge, and the topics in the filter",
        );
    }
}

fn whole_seconds(duration: Duration) -> Option<u32> {
    u32::try_from(duration.as_secs()).ok()
}
