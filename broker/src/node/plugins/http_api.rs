//! `rmqtt-http-api`: address, token and row limit of the HTTP API, changed while it runs.
//!
//! ```toml
//! http_laddr = "0.0.0.0:6060"
//! max_row_limit = 10000
//! http_bearer_token = "secret"
//! http_read_only_token = "another"
//! ```
//!
//! A non-default value in the node's configuration overrides this file. A new address is opened before the old one is
//! closed, and requests in flight complete. A reload also rereads the certificate and its key.

use parking_lot::Mutex;
use raftmq_api::Api;
use raftmq_config::{HttpConfig, Origin, Secret};
use raftmq_net::listener::open;
use raftmq_plugin_api::{Extensions, IgnoredSettings, Mistake, Plugin, Prepared, file};
use raftmq_tls::{Tls, TlsIdentity};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::{Arc, OnceLock},
};
use tokio::sync::mpsc;

const IGNORED: [IgnoredSettings; 5] = [
    IgnoredSettings {
        names: &["http_request_log"],
        instead: "log.filter selects the log lines",
    },
    IgnoredSettings {
        names: &[
            "http_reuseaddr",
            "http_reuseport",
            "message_type",
            "workers",
        ],
        instead: "the node knows how to do that",
    },
    IgnoredSettings {
        names: &[
            "message_expiry_interval",
            "message_retain_available",
            "message_storage_available",
        ],
        instead: "the answer to each publish request tells the outcome of the message",
    },
    IgnoredSettings {
        names: &[
            "flush_interval",
            "history_retention",
            "metrics_sample_interval",
            "prometheus_metrics_cache_interval",
            "storage",
        ],
        instead: "numbers are counted when they are asked for, and their history of 7 days is in memory",
    },
    IgnoredSettings {
        names: &["dashboard_static_dir"],
        instead: "the dashboard is part of the program",
    },
];

/// Capacity of the channel that passes new listeners to the server, which takes each immediately.
const LISTENERS_WAITING_MAX: usize = 4;

/// The plugin's file merged with the node's configuration.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct HttpSettings {
    pub address: SocketAddr,
    pub token: Option<String>,
    pub read_only_token: Option<String>,
    pub max_row_limit: usize,
    /// Whether one of the two files, or a variable, has `max_row_limit`.
    pub is_row_limit_set: bool,
}

impl HttpSettings {
    /// Refuses settings with which the holder of the read-only token could change something.
    fn check_tokens(&self) -> Result<(), String> {
        let problem = match (&self.token, &self.read_only_token) {
            (None, Some(_)) => "needs http.bearer_token, too: without it, the API checks no token",
            (Some(full), Some(read_only)) if full == read_only => {
                "must differ from http.bearer_token"
            }
            _ => return Ok(()),
        };
        Err(format!("http.read_only_token {problem}"))
    }
}

/// The reconfigurable parts of the running HTTP API.
pub(crate) struct HttpControl {
    own: HttpConfig,
    has_row_limit: bool,
    tls: Option<Arc<Tls>>,
    api: OnceLock<Api>,
    listeners: mpsc::Sender<tokio::net::TcpListener>,
    state: Mutex<State>,
}

struct State {
    /// The most recently read settings.
    settings: HttpSettings,
    /// The server's address; `None` until it listens.
    listening: Option<SocketAddr>,
}

impl HttpControl {
    /// Called before the API starts. The receiver gets the listener of every later address.
    pub fn new(
        own: &HttpConfig,
        row_limit_origin: &Origin,
        tls: Option<Arc<Tls>>,
    ) -> (Arc<HttpControl>, mpsc::Receiver<tokio::net::TcpListener>) {
        let (listeners, receiver) = mpsc::channel(LISTENERS_WAITING_MAX);
        let has_row_limit = *row_limit_origin != Origin::Default;
        let control = HttpControl {
            has_row_limit,
            own: own.clone(),
            tls,
            api: OnceLock::new(),
            listeners,
            state: Mutex::new(State {
                settings: settings(own, has_row_limit, &File::default()),
                listening: None,
            }),
        };
        (Arc::new(control), receiver)
    }

    /// The current settings.
    pub fn settings(&self) -> HttpSettings {
        self.state.lock().settings.clone()
    }

    /// The TLS configuration, if any.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_deref()
    }

    /// Records that the API is listening on the configured address.
    pub fn runs(&self, api: Api) {
        let mut state = self.state.lock();
        state.listening = Some(state.settings.address);
        let _ = self.api.set(api);
    }

    fn apply(&self, settings: &HttpSettings, listener: Option<TcpListener>) {
        let mut state = self.state.lock();
        if state.settings.token.is_some() && settings.token.is_none() {
            tracing::error!(
                "critical: rmqtt-http-api.toml has no token any more, so the HTTP API asks for none"
            );
        }
        state.settings = settings.clone();
        if let Some(api) = self.api.get() {
            let rows = u32::try_from(settings.max_row_limit).unwrap_or(u32::MAX);
            api.reconfigure(
                settings.token.clone(),
                settings.read_only_token.clone(),
                settings.is_row_limit_set.then_some(rows),
            );
        }
        let Some(listener) = listener else { return };
        let listener = tokio::net::TcpListener::from_std(listener);
        match listener.map(|listener| self.listeners.try_send(listener)) {
            Ok(Ok(())) => {
                state.listening = Some(settings.address);
                if let Some(api) = self.api.get() {
                    api.listens_at(settings.address.ip());
                }
            }
            // The server is gone: the node stops.
            Ok(Err(_)) => {}
            Err(error) => tracing::error!(%error, "the HTTP API stays at its old address"),
        }
    }
}

/// The plugin.
pub(super) struct HttpApi(pub Arc<HttpControl>);

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    http_laddr: Option<SocketAddr>,
    max_row_limit: Option<usize>,
    http_bearer_token: Option<String>,
    http_read_only_token: Option<String>,
}

/// `has_row_limit`: the operator has set `http.max_row_limit`, if only to its default.
fn settings(own: &HttpConfig, has_row_limit: bool, file: &File) -> HttpSettings {
    let default = HttpConfig::default();
    let given = |is_default: bool| (!is_default).then_some(());
    let token = |own: &Option<Secret>, of_file: &Option<String>| {
        let own = own.as_ref().map(|token| token.expose().to_owned());
        own.or_else(|| of_file.clone().filter(|token| !token.is_empty()))
    };
    HttpSettings {
        address: given(own.addr == default.addr)
            .map_or(file.http_laddr.unwrap_or(own.addr), |()| own.addr),
        token: token(&own.bearer_token, &file.http_bearer_token),
        read_only_token: token(&own.read_only_token, &file.http_read_only_token),
        max_row_limit: given(own.max_row_limit == default.max_row_limit)
            .map_or(file.max_row_limit.unwrap_or(own.max_row_limit), |()| {
                own.max_row_limit
            }),
        is_row_limit_set: has_row_limit || file.max_row_limit.is_some(),
    }
}

impl File {
    fn check(&self) -> Result<(), Mistake> {
        let rows = self.max_row_limit;
        match rows.is_some_and(|rows| !(1..=1_000_000).contains(&rows)) {
            true => Err(Mistake::new("max_row_limit", "out of range: 1 to 1000000")),
            false => Ok(()),
        }
    }
}

struct PreparedApi {
    control: Arc<HttpControl>,
    settings: HttpSettings,
    /// Opened in advance if the address has changed.
    listener: Mutex<Option<TcpListener>>,
    /// Certificate and key, read again.
    identity: Option<TlsIdentity>,
}

impl Plugin for HttpApi {
    fn name(&self) -> &'static str {
        "rmqtt-http-api"
    }

    fn description(&self) -> &'static str {
        "The HTTP API: its address, token and row limit"
    }

    fn needed_because(&self) -> Option<&'static str> {
        Some("the node would have no HTTP API, not even to load the plugin again")
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let file: File = file::parse_without(&IGNORED, text)?;
        file.check().map_err(|mistake| mistake.render(text))?;
        let settings = settings(&self.0.own, self.0.has_row_limit, &file);
        settings.check_tokens()?;
        let tls = self.0.tls.as_ref().map(|tls| tls.read_again());
        let identity = tls.transpose().map_err(|error| format!("TLS: {error}"))?;
        let listening = self.0.state.lock().listening;
        if listening.is_none() {
            // The checks before a start need to know whether this file has a token.
            self.0.state.lock().settings = settings.clone();
        }
        let before = listening.filter(|address| *address != settings.address);
        let listener = before.map(|before| {
            listen_beside(before, settings.address).map_err(|error| {
                let why = format!("cannot listen on {}: {error}", settings.address);
                Mistake::new("http_laddr", why).render(text)
            })
        });
        let listener = listener.transpose()?;
        Ok(Box::new(PreparedApi {
            control: self.0.clone(),
            settings,
            listener: Mutex::new(listener),
            identity,
        }))
    }
}

/// Binds a new address while the old one is still open. A wildcard address overlaps a specific one on the same port, so
/// the two sockets must share the port. No other process can hold the port in that case.
fn listen_beside(before: SocketAddr, address: SocketAddr) -> io::Result<TcpListener> {
    let has_all = before.ip().is_unspecified() || address.ip().is_unspecified();
    match before.port() == address.port() && has_all {
        true => open::listen(address),
        false => open::listen_alone(address),
    }
}

impl Prepared for PreparedApi {
    fn config(&self) -> Value {
        json!({
            "http_laddr": self.settings.address,
            "max_row_limit": self.settings.max_row_limit,
            "http_bearer_token": self.settings.token.as_ref().map(|_| "hidden"),
            "http_read_only_token": self.settings.read_only_token.as_ref().map(|_| "hidden"),
        })
    }

    fn extend(&self, _: &mut Extensions) {}

    fn begin(&self) {
        if let (Some(tls), Some(identity)) = (&self.control.tls, &self.identity) {
            tls.put_in_force(identity);
        }
        self.control
            .apply(&self.settings, self.listener.lock().take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> HttpConfig {
        HttpConfig::default()
    }

    #[test]
    fn the_file_applies_where_the_node_configuration_has_defaults() {
        let file: File = file::parse(
            "http_laddr = \"127.0.0.1:7070\"\nmax_row_limit = 5\nhttp_bearer_token = \"t\"",
        )
        .expect("good settings");
        let both = settings(&own(), false, &file);
        assert_eq!(both.address.port(), 7070);
        assert_eq!((both.token.as_deref(), both.max_row_limit), (Some("t"), 5));
        let fixed = HttpConfig {
            addr: "127.0.0.1:8080".parse().expect("an address"),
            max_row_limit: 7,
            ..own()
        };
        let both = settings(&fixed, true, &file);
        assert_eq!((both.address.port(), both.max_row_limit), (8080, 7));
    }

    #[test]
    fn unknown_settings_and_invalid_limits_are_refused() {
        for wrong in ["max_row_limit = 0", "rows = 1", "http_laddr = \"nowhere\""] {
            let (control, _) = HttpControl::new(&own(), &Origin::Default, None);
            assert!(HttpApi(control).prepare(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_port_is_shared_with_our_wildcard_listener_but_not_with_another_listener() {
        let all: SocketAddr = "0.0.0.0:0".parse().expect("an address");
        let listener = open::listen_alone(all).expect("a free port");
        let all = listener.local_addr().expect("an address");
        let one = SocketAddr::new([127, 0, 0, 1].into(), all.port());
        let second = listen_beside(all, one).expect("shared for a while");
        drop(listener);
        let back = listen_beside(one, all).expect("and back");
        drop((second, back));
        let _stranger = TcpListener::bind(one).expect("free again");
        let elsewhere = SocketAddr::new([127, 0, 0, 2].into(), all.port());
        for before in [all, elsewhere] {
            assert!(listen_beside(before, one).is_err(), "{before}");
        }
    }

    #[test]
    fn no_token_is_shown() {
        let (control, _) = HttpControl::new(&own(), &Origin::Default, None);
        let prepared = HttpApi(control)
            .prepare("http_bearer_token = 'secret'\nhttp_read_only_token = 'secret-2'");
        let shown = prepared.expect("good settings").config().to_string();
        assert!(!shown.contains("secret"), "{shown}");
    }
}
