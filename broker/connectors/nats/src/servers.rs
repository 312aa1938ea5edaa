//! The addresses of the servers, and the options for TLS and the login.

use crate::settings::{number, own_name, text};
use async_nats::{ConnectOptions, ServerAddr};
use percent_encoding::percent_decode_str;
use raftmq_connector_api::{Definition, Failure, Setup, tls};
use std::{num::NonZeroU16, time::Duration};

/// The third unanswered ping ends a connection. Only this tells a plain subscription that its server hangs.
const PING_INTERVAL_SECONDS: u16 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tls {
    IfAsked,
    Required,
    First,
}

pub(crate) struct Servers {
    pub addresses: Vec<ServerAddr>,
    /// The beginning of the subjects of JetStream's requests.
    pub api: String,
    username: Option<String>,
    tls: Tls,
    ping_interval: Duration,
}

impl Servers {
    /// No error quotes the URL, which can contain a token by mistake.
    pub(crate) fn read(definition: &Definition) -> Result<Self, String> {
        let (scheme, rest) = definition.url.trim().split_once("://").unwrap_or_default();
        let (in_url, list) = rest.split_once('@').unwrap_or(("", rest));
        let addresses = list.split(',').map(address).collect::<Option<Vec<_>>>();
        let addresses = addresses.filter(|_| !in_url.contains([',', '/'])).ok_or(
            "write the URL as nats://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]]..., without a path",
        )?;
        let in_url = percent_decode_str(in_url).decode_utf8_lossy();
        let username =
            text(definition, "username").or(Some(&*in_url).filter(|name| !name.is_empty()));
        let has = |name: &str| definition.secrets.contains_key(name);
        if username.is_some() != has("password") {
            return Err(
                "a user and the secret password go together; a token belongs into the secret token"
                    .into(),
            );
        }
        if has("jwt") && !has("nkey") {
            return Err("the secret jwt needs its seed in the secret nkey".into());
        }
        let is_implied = tls::check(definition)?
            || scheme == "tls"
            || addresses.iter().any(ServerAddr::tls_required);
        let ping_seconds = number(definition, "ping_interval_seconds")?
            .map_or(PING_INTERVAL_SECONDS, NonZeroU16::get);
        let api = match text(definition, "domain") {
            None => "$JS.API".to_owned(),
            Some(name)
                if name.contains(|it: char| {
                    it.is_whitespace() || it.is_control() || ".*>".contains(it)
                }) =>
            {
                return Err("domain: a name has no spaces, and none of . * >".into());
            }
            Some(name) => format!("$JS.{name}.API"),
        };
        Ok(Self {
            addresses,
            api,
            username: username.map(str::to_owned),
            tls: match definition.choice("tls", &["required", "first"])? {
                Some("first") => Tls::First,
                None if !is_implied => Tls::IfAsked,
                _ => Tls::Required,
            },
            ping_interval: Duration::from_secs(ping_seconds.into()),
        })
    }

    /// Hosts and ports, for errors.
    pub(crate) fn name(&self) -> String {
        let names = self
            .addresses
            .iter()
            .map(|it| format!("{}:{}", it.host(), it.port()));
        format!("NATS at {}", Vec::from_iter(names).join(","))
    }

    pub(crate) fn options(&self, setup: &Setup) -> Result<ConnectOptions, Failure> {
        let definition = &setup.definition;
        let name =
            text(definition, "client_name").map_or_else(|| own_name(definition), str::to_owned);
        // The library cannot do without reconnects, and an endless loop of them would outlive the client.
        let options = ConnectOptions::new()
            .name(name)
            .max_reconnects(self.addresses.len())
            .ignore_discovered_servers()
            .ping_interval(self.ping_interval)
            .request_timeout(Some(answer_time(setup)));
        let options = match self.tls {
            Tls::IfAsked => options,
            Tls::Required => options
                .tls_client_config(tls::client_config(definition)?)
                .require_tls(true),
            Tls::First => options
                .tls_client_config(tls::client_config(definition)?)
                .tls_first(),
        };
        self.log_in(options, setup).map_err(|error| {
            Failure::Misconfigured(format!("the JWT or its seed is unusable: {error}"))
        })
    }

    fn log_in(
        &self,
        mut options: ConnectOptions,
        setup: &Setup,
    ) -> std::io::Result<ConnectOptions> {
        if let (Some(username), Some(password)) = (&self.username, setup.secret("password")) {
            options = options.user_and_password(username.clone(), password.into());
        }
        let secret = |name| setup.secret(name).map(str::trim);
        if let Some(token) = secret("token") {
            options = options.token(token.into());
        }
        match (secret("credentials"), secret("jwt"), secret("nkey")) {
            // The parser needs a line break behind the last line.
            (Some(file), ..) => options.credentials(&format!("{file}\n")),
            (_, Some(jwt), Some(seed)) => {
                options.credentials(&format!("------\n{jwt}\n------\n------\n{seed}\n------\n"))
            }
            (.., Some(seed)) => Ok(options.nkey(seed.into())),
            _ => Ok(options),
        }
    }
}

/// The time limit for one answer. During an election, a cluster of servers drops requests without a word.
pub(crate) fn answer_time(setup: &Setup) -> Duration {
    (setup.timeout / 6).max(Duration::from_secs(3))
}

fn address(text: &str) -> Option<ServerAddr> {
    let address: ServerAddr = text.trim().parse().ok()?;
    let url = address.clone().into_inner();
    let is_bare = !text.contains(['@', '?', '#']) && matches!(url.path(), "" | "/");
    (is_bare && !address.host().is_empty() && !address.is_websocket()).then_some(address)
}
