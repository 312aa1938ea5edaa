//! The addresses of a Kafka cluster, TLS and SASL, and the connection.

use crate::{failure, settings};
use krafka::{
    admin::AdminClient,
    auth::{AuthConfig, TlsConfig},
};
use raftmq_connector_api::{Definition, Failure, Setup};
use std::time::Duration;

const DEFAULT_PORT: u16 = 9092;

/// A source compares the ids of its topics before it returns or commits records. Their age is at most this.
const METADATA_AGE_MAX: Duration = Duration::from_millis(500);

const TLS_SETTINGS: [&str; 4] = ["tls_ca_file", "tls_cert_file", "tls_key_file", "tls_verify"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

const MECHANISMS: [(&str, Mechanism); 3] = [
    ("plain", Mechanism::Plain),
    ("scram-sha-256", Mechanism::ScramSha256),
    ("scram-sha-512", Mechanism::ScramSha512),
];

/// The way to a cluster, without its secrets.
pub(crate) struct Cluster {
    /// `host:port`, with commas.
    pub servers: String,
    client_id: String,
    tls: Option<TlsConfig>,
    login: Option<(Mechanism, String)>,
}

/// Whether a request for the metadata of a missing topic lets Kafka create it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingTopics {
    Create,
    Leave,
}

/// A connected cluster.
pub(crate) struct Connection {
    pub kafka: krafka::Kafka,
    pub admin: AdminClient,
    /// The time limit of one request. It is a third of the runner's, so that the library can name the cause first.
    pub request_timeout: Duration,
}

impl Cluster {
    pub fn read(definition: &Definition) -> Result<Self, String> {
        let rest = definition
            .url
            .trim()
            .split_once("://")
            .map_or("", |(_, rest)| rest);
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        // No message quotes the URL, which may have a misplaced password.
        if rest.contains(['?', '#']) || path.contains('@') {
            return Err("a Kafka URL is kafka://[USER@]HOST[:PORT][,HOST[:PORT]][/TOPIC]; all else is a setting".into());
        }
        let (user, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let servers = hosts
            .split(',')
            .map(server)
            .collect::<Result<Vec<_>, _>>()?;
        let client_id = settings::text(definition, "client_id");
        Ok(Self {
            servers: servers.join(","),
            client_id: client_id
                .map_or_else(|| format!("raftmq-{}", definition.name), str::to_owned),
            tls: tls(definition)?,
            login: login(definition, user)?,
        })
    }

    /// A warning about a connection that others can read or redirect.
    pub fn weakness(&self) -> Option<&'static str> {
        match (&self.tls, &self.login) {
            (None, Some((Mechanism::Plain, _))) => {
                Some("SASL PLAIN without TLS sends the password in the clear")
            }
            (Some(tls), _) if !tls.verify_server_cert() => {
                Some("the server's certificate is not checked")
            }
            _ => None,
        }
    }

    pub async fn connect(
        &self,
        setup: &Setup,
        missing: MissingTopics,
    ) -> Result<Connection, Failure> {
        let request_timeout = (setup.timeout / 3).max(Duration::from_secs(1));
        let builder = krafka::Kafka::builder(self.servers.as_str())
            .client_id(self.client_id.as_str())
            .security(self.security(setup))
            .connect_timeout(request_timeout)
            .request_timeout(request_timeout)
            .metadata_max_age(METADATA_AGE_MAX)
            .allow_auto_create_topics(missing == MissingTopics::Create);
        let kafka = Box::pin(builder.connect())
            .await
            .map_err(|error| self.explain(&error))?;
        let admin = kafka.admin().default_api_timeout(request_timeout);
        Ok(Connection {
            kafka,
            admin,
            request_timeout,
        })
    }

    fn security(&self, setup: &Setup) -> AuthConfig {
        let tls = self
            .tls
            .clone()
            .map(|tls| match setup.secret("tls_key_password") {
                Some(password) => tls.with_client_key_password(password),
                None => tls,
            });
        let Some((mechanism, user)) = &self.login else {
            return tls.map_or_else(AuthConfig::plaintext, AuthConfig::ssl);
        };
        let password = setup.secret("password").unwrap_or_default();
        let sasl = match mechanism {
            Mechanism::Plain => AuthConfig::sasl_plain(user, password),
            Mechanism::ScramSha256 => AuthConfig::sasl_scram_sha256(user, password),
            Mechanism::ScramSha512 => AuthConfig::sasl_scram_sha512(user, password),
        };
        match tls {
            Some(tls) => sasl.with_tls(tls),
            None => sasl,
        }
    }

    /// Kafka closes a connection without a word if it expects TLS or a login. The library reads a TLS alert as a size.
    fn explain(&self, error: &krafka::KrafkaError) -> Failure {
        let failure = failure::of("cannot connect to Kafka", error);
        let text = failure.to_string();
        let was_closed = ["closed", "reset", "eof", "broken pipe", "message size"]
            .iter()
            .any(|sign| text.to_lowercase().contains(sign));
        let hint = match (&self.tls, &self.login) {
            (None, None) => "TLS (kafkas://) or a login (sasl)",
            (None, Some(_)) => "TLS (kafkas://)",
            (Some(_), None) => "no TLS (kafka://), a client certificate or a login (sasl)",
            (Some(_), Some(_)) => "no TLS (kafka://), or a client certificate",
        };
        match failure {
            Failure::Unavailable(_) if was_closed => {
                Failure::Unavailable(format!("{text}. The server may expect {hint}"))
            }
            other => other,
        }
    }
}

/// Checks an address, and adds the default port.
fn server(written: &str) -> Result<String, String> {
    let written = written.trim();
    let (host, port) = match written.rsplit_once(':').filter(|_| !written.ends_with(']')) {
        Some((host, port)) => (host, port.parse::<u16>().ok().filter(|port| *port > 0)),
        None => (written, Some(DEFAULT_PORT)),
    };
    let is_host = match host.strip_circumfix('[', ']') {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(settings::fits_topic),
    };
    match port {
        Some(port) if is_host => Ok(format!("{host}:{port}")),
        _ => Err(
            "each server of the URL must be HOST or HOST:PORT, as in kafka://one:9092,two:9092"
                .into(),
        ),
    }
}

fn tls(definition: &Definition) -> Result<Option<TlsConfig>, String> {
    let text = |name: &str| settings::text(definition, name);
    if !definition.scheme().trim().eq_ignore_ascii_case("kafkas") {
        return match TLS_SETTINGS.iter().find(|name| text(name).is_some()) {
            Some(name) => Err(format!("{name} needs TLS: begin the URL with kafkas://")),
            None => Ok(None),
        };
    }
    let tls = match (
        settings::flag(definition, "tls_verify")?,
        text("tls_ca_file"),
    ) {
        (Some(false), _) => TlsConfig::insecure(),
        (_, Some(file)) => TlsConfig::new().with_ca_cert(file),
        (_, None) => TlsConfig::new().with_native_roots(),
    };
    match (text("tls_cert_file"), text("tls_key_file")) {
        (Some(chain), Some(key)) => Ok(Some(tls.with_client_cert(chain, key))),
        (None, None) => Ok(Some(tls)),
        _ => Err("a client certificate needs both tls_cert_file and tls_key_file".into()),
    }
}

fn login(
    definition: &Definition,
    user_of_url: &str,
) -> Result<Option<(Mechanism, String)>, String> {
    // The caller moves the password of a URL to the secrets.
    let user = user_of_url.split(':').next().unwrap_or_default();
    let user = percent_encoding::percent_decode_str(user).decode_utf8_lossy();
    let user = settings::text(definition, "username").unwrap_or(&user);
    let has_password = definition.secrets.contains_key("password");
    match settings::choice(definition, "sasl", &MECHANISMS)? {
        None if user.is_empty() && !has_password => Ok(None),
        None => Err("a login needs the setting sasl: plain, scram-sha-256 or scram-sha-512".into()),
        Some(_) if user.is_empty() => {
            Err("sasl needs the setting username, or a user in the URL".into())
        }
        Some(_) if !has_password => Err("sasl needs the secret password".into()),
        Some(mechanism) => Ok(Some((mechanism, user.to_owned()))),
    }
}
