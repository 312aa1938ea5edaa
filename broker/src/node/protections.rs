//! Notices that a setting which closed this node has disappeared, as when a variable or a mount is missing at a restart.
//!
//! Without such a setting a node serves its own machine. But behind a local proxy, every stranger is local. So a node that
//! has lost its logins takes no clients, and one that has lost its token serves no caller of the API.
//!
//! An empty file in the data directory marks each setting on which the node's authentication rests. The marker stays
//! while the setting is lost. It goes when the operator opens the node in so many words, or something else closes it.

use super::plugins::HttpControl;
use raftmq_config::{ClientCertificates, Loaded, Origin, SocketKind};
use raftmq_engine::{Engine, Lockout};
use raftmq_plugin_api::{Extensions, Note};
use raftmq_proto::v1::LostProtection;
use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// A setting that closes a node.
struct Protection {
    setting: &'static str,
    marker: &'static str,
    problem: &'static str,
    /// The setting with which an operator gives it up.
    waiver: &'static str,
}

const LOGIN: Protection = Protection {
    setting: "mqtt.require_login",
    marker: "required-login",
    problem: "mqtt.require_login is no longer set",
    waiver: "mqtt.require_login = false",
};
const LISTENERS: Protection = Protection {
    setting: "mqtt.allow_anonymous",
    marker: "refused-anonymous",
    problem: "every listener had mqtt.allow_anonymous = false or required certificates, and now one has neither",
    waiver: "mqtt.allow_anonymous = true",
};
const TOKEN: Protection = Protection {
    setting: "http.bearer_token",
    marker: "required-token",
    problem: "http.bearer_token is no longer set",
    waiver: "http.allow_without_token = true",
};

/// The state of a protection. Of several listeners, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Active,
    /// The operator has given it up, or something else closes the node.
    Needless,
    Absent,
}

/// The authentication that a node has whatever these settings are.
#[derive(Clone, Copy, Default)]
pub(super) struct Substitutes {
    has_login_plugin: bool,
    accounts_require_login: bool,
    accounts_have_tokens: bool,
}

impl Substitutes {
    /// For a node that does not know the table.
    pub fn of_plugins(extensions: &Extensions) -> Substitutes {
        Substitutes {
            has_login_plugin: !extensions.authenticators.is_empty()
                || !extensions.methods.is_empty(),
            ..Substitutes::default()
        }
    }

    /// For a node that has its lease. Outdated accounts must not remove a marker.
    pub fn of_node(engine: &Engine) -> Substitutes {
        let of_plugins = Substitutes::of_plugins(&engine.extensions.current());
        let table = engine.store.table().read();
        Substitutes {
            accounts_require_login: table.accounts().policy().requires_login,
            accounts_have_tokens: table.accounts().tokens().next().is_some(),
            ..of_plugins
        }
    }
}

/// A protection's file in the data directory.
struct Marker {
    protection: Protection,
    exists: AtomicBool,
}

impl Marker {
    fn exists(&self) -> bool {
        self.exists.load(Ordering::Acquire)
    }

    fn is_outdated(&self, state: State) -> bool {
        match state {
            State::Active => !self.exists(),
            State::Needless => self.exists(),
            State::Absent => false,
        }
    }
}

/// The protections in this node's settings. Only [`Protections::new`] and [`Protections::remember`] use the disk.
pub(super) struct Protections {
    data_dir: PathBuf,
    http: Arc<HttpControl>,
    login: State,
    listeners: State,
    /// Whether a listener on the network has `allow_anonymous = true`, so that a login plugin does not close it.
    allows_anonymous: bool,
    is_token_waived: bool,
    login_marker: Marker,
    listeners_marker: Marker,
    token_marker: Marker,
}

impl Protections {
    pub fn new(loaded: &Loaded, http: Arc<HttpControl>) -> Protections {
        let config = &loaded.config;
        let data_dir = config.node.data_dir.clone();
        let of_each = of_listeners(loaded);
        let listeners = of_each.iter().copied().max().unwrap_or(State::Needless);
        let is_waived = loaded.origin(LOGIN.setting) != Origin::Default;
        let login = if config.mqtt.require_login {
            State::Active
        } else if is_waived || listeners == State::Active {
            State::Needless
        } else {
            State::Absent
        };
        let marker = |protection: Protection| Marker {
            exists: data_dir.join(protection.marker).exists().into(),
            protection,
        };
        Protections {
            http,
            login,
            listeners: if config.mqtt.require_login {
                State::Needless
            } else {
                listeners
            },
            allows_anonymous: of_each.contains(&State::Needless),
            is_token_waived: config.http.allow_without_token,
            login_marker: marker(LOGIN),
            listeners_marker: marker(LISTENERS),
            token_marker: marker(TOKEN),
            data_dir,
        }
    }

    fn of_mqtt(&self, substitutes: Substitutes) -> [(&Marker, State); 2] {
        let is_closed_by_plugin = substitutes.has_login_plugin && !self.allows_anonymous;
        let beside_substitutes = |state| match state {
            _ if substitutes.accounts_require_login => State::Needless,
            State::Absent if is_closed_by_plugin => State::Needless,
            state => state,
        };
        [
            (&self.login_marker, beside_substitutes(self.login)),
            (&self.listeners_marker, beside_substitutes(self.listeners)),
        ]
    }

    fn of_token(&self, substitutes: Substitutes) -> (&Marker, State) {
        let state = if substitutes.accounts_have_tokens {
            State::Needless
        } else if self.http.settings().token.is_some() {
            State::Active
        } else if self.is_token_waived {
            State::Needless
        } else {
            State::Absent
        };
        (&self.token_marker, state)
    }

    fn all(&self, substitutes: Substitutes) -> impl Iterator<Item = (&Marker, State)> {
        let of_mqtt = self.of_mqtt(substitutes).into_iter();
        of_mqtt.chain([self.of_token(substitutes)])
    }

    /// The explanation, if the protection has a marker and is absent.
    fn loss(&self, marker: &Marker, state: State) -> Option<Lockout> {
        let protection = &marker.protection;
        (state == State::Absent && marker.exists()).then(|| Lockout {
            problem: protection.problem.to_owned(),
            advice: format!(
                "Restore the setting, and restart. If this is meant, set {}, or delete {} to go by the default",
                protection.waiver,
                self.data_dir.join(protection.marker).display()
            ),
        })
    }

    /// Why the node takes no clients, if it has lost a setting that required logins.
    pub fn lost_login(&self, substitutes: Substitutes) -> Option<Lockout> {
        let mut of_mqtt = self.of_mqtt(substitutes).into_iter();
        of_mqtt.find_map(|(marker, state)| self.loss(marker, state))
    }

    /// Why the API serves no caller without a token, if the node has lost its own.
    pub fn lost_token(&self) -> Option<LostProtection> {
        let (marker, state) = self.of_token(Substitutes::default());
        let Lockout { problem, advice } = self.loss(marker, state)?;
        Some(LostProtection {
            setting: TOKEN.setting.to_owned(),
            message: format!("{problem}, so the HTTP API serves nobody."),
            fix: format!("{advice}."),
        })
    }

    /// The lost protections for `raftmq check` and the log of a start.
    pub fn notes(&self, substitutes: Substitutes) -> Vec<Note> {
        let login = self.lost_login(substitutes).map(|lost| {
            let Lockout { problem, advice } = lost;
            format!("{problem}, so it takes no clients. {advice}.")
        });
        let token = self
            .lost_token()
            .map(|lost| format!("{} {}", lost.message, lost.fix));
        let lost = login.into_iter().chain(token);
        lost.map(|lost| Note::critical(format!("this node has lost a protection: {lost}")))
            .collect()
    }

    /// Whether [`Protections::remember`] would change a file.
    pub fn has_news(&self, substitutes: Substitutes) -> bool {
        self.all(substitutes)
            .any(|(marker, state)| marker.is_outdated(state))
    }

    /// Brings the markers up to date. After a failure, the next start tries again.
    pub fn remember(&self, substitutes: Substitutes) {
        for (marker, state) in self.all(substitutes) {
            if !marker.is_outdated(state) {
                continue;
            }
            let file = self.data_dir.join(marker.protection.marker);
            let is_active = state == State::Active;
            let written = if is_active {
                super::api_tokens::create(&self.data_dir, marker.protection.marker)
            } else {
                fs::remove_file(&file)
            };
            marker.exists.store(is_active, Ordering::Release);
            if let Err(error) = written {
                tracing::error!(%error, ?file, "cannot record whether this node requires authentication");
            }
        }
    }
}

/// Whether each listener on the network refuses anonymous clients.
fn of_listeners(loaded: &Loaded) -> Vec<State> {
    let config = &loaded.config;
    let common = config.mqtt.allow_anonymous;
    let listeners = config.listeners.values();
    let allow_anonymous = listeners
        .filter(|listener| listener.transport.socket() != SocketKind::Unix)
        .map(|listener| match listener.client_certificates {
            ClientCertificates::Required => Some(false),
            _ => listener.allow_anonymous.or(common),
        })
        .chain(config.mqtt.listen.then_some(common));
    let states = allow_anonymous.map(|allows| match allows {
        Some(false) => State::Active,
        Some(true) => State::Needless,
        None => State::Absent,
    });
    states.collect()
}
