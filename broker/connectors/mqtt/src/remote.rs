//! The remote broker of a bridge: its address, TLS settings and CONNECT parameters.

use super::{
    last_will::{CheckedWill, LastWill},
    limits::{Limits, LimitsTable},
};
use raftmq_mqtt::codec::Version;
use raftmq_net::mqtt_client::Address;
use raftmq_plugin_api::file;
use raftmq_tls::{ServerNames, Setting, TlsFiles, client_certificate, client_config};
use rustls::{ClientConfig, pki_types::ServerName};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

/// Default number of messages in flight per entry.
const RECEIVE_MAXIMUM: u16 = 100;
/// Upper limit for `receive_maximum`.
const RECEIVE_MAXIMUM_MAX: u16 = 10_000;
/// RMQTT's default for Maximum Packet Size, in its notation. Stored and compared fingerprints treat an omitted size as this.
pub(super) const RMQTT_PACKET_SIZE: &str = "1M";
/// Default Session Expiry Interval of an ingress entry at the remote broker.
const SESSION_EXPIRY: &str = "2h";

/// The connection settings as written in the file.
pub(super) struct Link<'a> {
    pub queue_qos0: Option<bool>,
    pub client_id: &'a Option<String>,
    pub limits: &'a LimitsTable,
    pub client_id_prefix: &'a Option<String>,
    pub server: &'a str,
    pub fallback_servers: &'a [String],
    pub alpn: &'a Option<String>,
    pub verify_server_name: bool,
    pub root_cert: &'a Option<PathBuf>,
    pub client_cert: &'a Option<PathBuf>,
    pub client_key: &'a Option<PathBuf>,
    pub username: &'a Option<String>,
    pub password: &'a Option<String>,
    pub connect_timeout: &'a str,
    pub keepalive: &'a str,
    pub reconnect_interval: &'a str,
    pub mqtt_ver: ProtocolVersion,
    pub v4: &'a V4,
    pub v5: &'a V5,
    /// Applies if `v5` has no size.
    pub default_packet_size: &'a str,
}

/// The version of MQTT, as RMQTT names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ProtocolVersion {
    V3,
    V4,
    V5,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct V4 {
    clean_session: bool,
    last_will: Option<LastWill>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct V5 {
    clean_start: bool,
    session_expiry_interval: String,
    receive_maximum: u16,
    maximum_packet_size: Option<String>,
    topic_alias_maximum: u16,
    last_will: Option<LastWill>,
}

impl Default for V5 {
    fn default() -> Self {
        Self {
            clean_start: false,
            session_expiry_interval: SESSION_EXPIRY.into(),
            receive_maximum: RECEIVE_MAXIMUM,
            maximum_packet_size: None,
            topic_alias_maximum: 0,
            last_will: None,
        }
    }
}

/// Validated settings for connecting to the remote broker.
pub(super) struct Remote {
    pub host: String,
    pub port: u16,
    /// `None`: plain TCP.
    pub tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    pub version: Version,
    /// Whether outgoing QoS 0 messages wait for the remote broker. `None`: as `mqtt.queue_qos0` says.
    pub queues_qos_0: Option<bool>,
    /// The exact client identifier.
    pub client_id: Option<String>,
    pub limits: Limits,
    pub client_id_prefix: Option<String>,
    pub user_name: Option<String>,
    pub password: Option<String>,
    pub clean_start: bool,
    pub session_expiry_seconds: u32,
    pub receive_maximum: u16,
    pub packet_bytes_max: u32,
    /// Whether the file sets that limit.
    pub is_packet_size_given: bool,
    pub connect_timeout: Duration,
    pub keep_alive_seconds: u16,
    pub reconnect_interval: Duration,
    pub will: Option<CheckedWill>,
    /// Further addresses of the broker, tried in order.
    pub fallbacks: Vec<Remote>,
    pub fingerprint: u64,
}

impl Remote {
    /// `host:port`, which identifies a remote broker that sends no cluster identifier.
    pub fn place(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl Link<'_> {
    /// Validates the settings and reads the certificates.
    ///
    /// # Errors
    /// A setting or a certificate is invalid.
    pub fn read(&self) -> Result<Remote, String> {
        let address = Address::read(self.server).map_err(|why| format!("server: {why}"))?;
        let (tls, seen) = self.tls(&address)?;
        let (clean_start, will) = match self.mqtt_ver {
            ProtocolVersion::V3 | ProtocolVersion::V4 => {
                (self.v4.clean_session, &self.v4.last_will)
            }
            ProtocolVersion::V5 => (self.v5.clean_start, &self.v5.last_will),
        };
        let user_name = self.username.as_deref().map(of_environment).transpose()?;
        let password = self.password.as_deref().map(of_environment).transpose()?;
        let mut hasher = DefaultHasher::new();
        (self.queue_qos0, self.client_id, self.limits).hash(&mut hasher);
        (self.client_id_prefix, &address.host, address.port).hash(&mut hasher);
        (&user_name, &password, &seen).hash(&mut hasher);
        (self.fallback_servers, self.alpn, self.verify_server_name).hash(&mut hasher);
        let mut fallbacks = Vec::new();
        for server in self.fallback_servers {
            let link = Link {
                server,
                fallback_servers: &[],
                ..*self
            };
            fallbacks.push(link.read()?);
        }
        (
            self.connect_timeout,
            self.keepalive,
            self.reconnect_interval,
        )
            .hash(&mut hasher);
        format!("{:?}{:?}{:?}", self.mqtt_ver, self.v4, self.v5).hash(&mut hasher);
        Ok(Remote {
            host: address.host,
            port: address.port,
            tls,
            version: match self.mqtt_ver {
                ProtocolVersion::V3 => Version::V3,
                ProtocolVersion::V4 => Version::V4,
                ProtocolVersion::V5 => Version::V5,
            },
            queues_qos_0: self.queue_qos0,
            client_id: self.client_id.clone(),
            limits: self.limits.read()?,
            client_id_prefix: self.client_id_prefix.clone(),
            user_name,
            password,
            clean_start,
            session_expiry_seconds: self.session_expiry_seconds()?,
            receive_maximum: self.receive_maximum()?,
            packet_bytes_max: self.packet_bytes_max()?,
            is_packet_size_given: self.v5.maximum_packet_size.is_some(),
            connect_timeout: within("connect_timeout", self.connect_timeout, "100ms", "5m")?,
            keep_alive_seconds: self.keep_alive_seconds()?,
            reconnect_interval: within(
                "reconnect_interval",
                self.reconnect_interval,
                "100ms",
                "1h",
            )?,
            will: will.as_ref().map(LastWill::read).transpose()?,
            fallbacks,
            fingerprint: hasher.finish(),
        })
    }

    /// Returns the TLS configuration and the contents of its files.
    #[expect(clippy::type_complexity, reason = "the pair is Remote's")]
    fn tls(
        &self,
        address: &Address,
    ) -> Result<
        (
            Option<(Arc<ClientConfig>, ServerName<'static>)>,
            Vec<Vec<u8>>,
        ),
        String,
    > {
        // RMQTT's files use an empty path for an unset one.
        let given =
            |file: &'_ Option<PathBuf>| file.clone().filter(|path| !path.as_os_str().is_empty());
        let files = [self.root_cert, self.client_cert, self.client_key].map(given);
        let [root_cert, client_cert, client_key] = &files;
        if !address.is_encrypted {
            if files.iter().any(|file| file.is_some()) {
                return Err("server: root_cert, client_cert and client_key need \"tls://\"".into());
            }
            return Ok((None, Vec::new()));
        }
        let names = match (self.verify_server_name, root_cert) {
            (true, _) => ServerNames::Checked,
            (false, Some(_)) => ServerNames::Any,
            (false, None) => return Err("verify_server_name = false needs root_cert".into()),
        };
        let owner = format!("the bridge to {}:{}", address.host, address.port);
        let setting = |name| Setting {
            owner: &owner,
            name,
        };
        let config = client_config(setting("root_cert"), root_cert.as_deref(), names);
        let mut config = config.map_err(|problem| format!("root_cert: {problem}"))?;
        // A server that checks ALPN would refuse the names meant for HTTP.
        config.alpn_protocols.clear();
        if let Some(alpn) = self.alpn {
            if !(1..=255).contains(&alpn.len()) {
                return Err("alpn has 1 to 255 bytes".into());
            }
            config.alpn_protocols.push(alpn.clone().into_bytes());
        }
        match (client_cert, client_key) {
            (Some(certificate), Some(key)) => {
                let identity = TlsFiles {
                    certificate: certificate.clone(),
                    key: key.clone(),
                };
                let own = client_certificate(setting("client_cert"), identity);
                config.client_auth_cert_resolver =
                    own.map_err(|error| format!("client_cert, client_key: {error}"))?;
            }
            (None, None) => {}
            _ => return Err("client_cert and client_key are given together".into()),
        }
        let name = ServerName::try_from(address.host.clone())
            .map_err(|_| "server: no certificate can be for this host".to_owned())?;
        let read = |file: &PathBuf| std::fs::read(file).unwrap_or_default();
        let seen = files.iter().flatten().map(read).collect();
        Ok((Some((Arc::new(config), name)), seen))
    }

    fn session_expiry_seconds(&self) -> Result<u32, String> {
        let text = &self.v5.session_expiry_interval;
        let interval = file::duration(text).map_err(|p| format!("session_expiry_interval: {p}"))?;
        Ok(u32::try_from(interval.as_secs()).unwrap_or(u32::MAX))
    }

    fn receive_maximum(&self) -> Result<u16, String> {
        match self.v5.receive_maximum {
            0 => Err("v5.receive_maximum is out of range: at least 1".into()),
            found => Ok(found.min(RECEIVE_MAXIMUM_MAX)),
        }
    }

    fn packet_size(&self) -> &str {
        let given = self.v5.maximum_packet_size.as_deref();
        given.unwrap_or(self.default_packet_size)
    }

    fn packet_bytes_max(&self) -> Result<u32, String> {
        let bytes = file::bytes(self.packet_size());
        let bytes = bytes.map_err(|problem| format!("v5.maximum_packet_size: {problem}"))?;
        match u32::try_from(bytes) {
            Ok(bytes @ 1_024..=268_435_460) => Ok(bytes),
            _ => Err("v5.maximum_packet_size is out of range: 1KB to 256MB".into()),
        }
    }

    fn keep_alive_seconds(&self) -> Result<u16, String> {
        let found = within("keepalive", self.keepalive, "1s", "18h")?;
        Ok(u16::try_from(found.as_secs()).unwrap_or(u16::MAX))
    }

    /// Lists the settings that have no effect.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.v5.topic_alias_maximum != 0 {
            remarks
                .push("v5.topic_alias_maximum has no effect: a bridge takes no aliases".to_owned());
        }
        if self.v5.receive_maximum > RECEIVE_MAXIMUM_MAX {
            let why =
                format!("v5.receive_maximum: {RECEIVE_MAXIMUM_MAX} is the most that has an effect");
            remarks.push(why);
        }
        remarks
    }

    /// The settings for display, without secrets.
    pub fn shown(&self) -> Value {
        let hidden = self.password.as_ref().map(|_| "hidden");
        let will = |will: &Option<LastWill>| will.as_ref().map(LastWill::shown);
        json!({
            "queue_qos0": self.queue_qos0,
            "client_id": self.client_id,
            "limits": self.limits,
            "client_id_prefix": self.client_id_prefix,
            "server": self.server,
            "fallback_servers": self.fallback_servers,
            "alpn": self.alpn,
            "verify_server_name": self.verify_server_name,
            "root_cert": self.root_cert,
            "client_cert": self.client_cert,
            "client_key": self.client_key,
            "username": self.username,
            "password": hidden,
            "connect_timeout": self.connect_timeout,
            "keepalive": self.keepalive,
            "reconnect_interval": self.reconnect_interval,
            "mqtt_ver": self.mqtt_ver,
            "v4": { "clean_session": self.v4.clean_session, "last_will": will(&self.v4.last_will) },
            "v5": {
                "clean_start": self.v5.clean_start,
                "session_expiry_interval": self.v5.session_expiry_interval,
                "receive_maximum": self.v5.receive_maximum,
                "maximum_packet_size": self.packet_size(),
                "topic_alias_maximum": self.v5.topic_alias_maximum,
                "last_will": will(&self.v5.last_will),
            },
        })
    }
}

pub(super) fn within(name: &str, text: &str, min: &str, max: &str) -> Result<Duration, String> {
    let found = file::duration(text).map_err(|problem| format!("{name}: {problem}"))?;
    let bounds = (file::duration(min)?, file::duration(max)?);
    match (bounds.0..=bounds.1).contains(&found) {
        true => Ok(found),
        false => Err(format!("{name} is out of range: {min} to {max}")),
    }
}

/// Resolves `${ENV:NAME}` to the value of that environment variable.
fn of_environment(text: &str) -> Result<String, String> {
    let name = text.strip_circumfix("${ENV:", '}');
    match name {
        None => Ok(text.to_owned()),
        Some(name) => std::env::var(name).map_err(|_| format!("the environment has no {name:?}")),
    }
}
