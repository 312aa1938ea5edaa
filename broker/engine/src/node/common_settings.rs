//! The settings for queues and expiry that count for the whole cluster. Where nodes differ, the value that keeps more
//! counts. So a raise takes effect with the first node, a cut with the last one, and one node's typo deletes nothing.
//!
//! A listener's settings are compared among the members that have this listener. A member that has not reported has no
//! say, as under protocol version 18.

use super::engine::Engine;
use raftmq_mqtt::session::QueueDrop;
use raftmq_net::{
    connect_request::ConnectRequest, engine_settings::EngineSettings, listener::Listener,
};
use raftmq_proto::v1::{self, ListenerSettings, NodeSettings};
use raftmq_store::{
    queues::DropPolicy,
    table::{SettingsReports, Table},
};
use std::{sync::Arc, time::Duration};

/// This node's report for the table.
pub(crate) fn report(
    node_id: u64,
    settings: &EngineSettings,
    listeners: &[Arc<Listener>],
) -> NodeSettings {
    let of_listener =
        |listener: &Arc<Listener>| listener_report(&listener.name, &listener.settings);
    NodeSettings {
        node_id,
        session_expiry_default_seconds: settings.session_expiry_default_seconds,
        is_default_expiry_built_in: settings.is_default_expiry_built_in,
        session_expiry_max_seconds: settings.session_expiry_seconds_max,
        revocation_grace_ms: settings.revocation_grace.as_millis() as u64,
        defaults: Some(listener_report("", settings)),
        listeners: listeners.iter().map(of_listener).collect(),
    }
}

fn listener_report(name: &str, settings: &EngineSettings) -> ListenerSettings {
    let limits = settings.outbound_limits;
    let queue_drop = match limits.queue_drop {
        _ if settings.refuses_when_full => v1::QueueDrop::Refuse,
        QueueDrop::Newest => v1::QueueDrop::Newest,
        QueueDrop::Oldest => v1::QueueDrop::Oldest,
    };
    ListenerSettings {
        name: name.to_owned(),
        queue_messages_max: (!limits.grows).then_some(limits.queue_messages_max),
        queue_drop: queue_drop.into(),
        has_default_queue_drop: settings.has_default_queue_drop,
        queue_time_ms: settings.max_queue_time.as_millis() as u64,
        mount_point: settings.mount_point.clone(),
    }
}

/// The limits of the queues of one listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueSettings {
    /// `None`: `auto`.
    pub messages_max: Option<u32>,
    pub policy: DropPolicy,
    /// Any other policy asks for a queue that is full at its number.
    pub has_default_policy: bool,
}

impl QueueSettings {
    /// `oldest` and `newest` keep equally many messages. Only `oldest` deletes stored ones, so it needs a majority.
    fn keeping_most<'r>(all: impl Iterator<Item = &'r ListenerSettings> + Clone) -> QueueSettings {
        let count = |wanted| all.clone().filter(|own| own.queue_drop() == wanted).count();
        let policy = if count(v1::QueueDrop::Refuse) > 0 {
            DropPolicy::Refuse
        } else if count(v1::QueueDrop::Oldest) > count(v1::QueueDrop::Newest) {
            DropPolicy::Oldest
        } else {
            DropPolicy::Newest
        };
        let longest = |most: u32, own: &ListenerSettings| Some(most.max(own.queue_messages_max?));
        QueueSettings {
            messages_max: all.clone().try_fold(0, longest),
            policy,
            has_default_policy: all.clone().any(|own| own.has_default_queue_drop),
        }
    }
}

/// The lifetime of a session behind its connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionExpiry {
    pub seconds: u32,
    /// The interval that the client has asked for, if that is longer; otherwise 0.
    pub asked_seconds: u32,
    /// Whether the session is persistent, and neither the client nor an operator has chosen its interval.
    pub is_built_in: bool,
}

/// This node's present settings, and the reports of the other nodes.
#[derive(Clone, Copy)]
pub(crate) struct CommonSettings<'a> {
    own: &'a NodeSettings,
    reports: &'a SettingsReports,
}

impl Engine {
    pub(crate) fn common_settings<'a>(&'a self, table: &'a Table) -> CommonSettings<'a> {
        CommonSettings::new(&self.settings_report, table.node_settings())
    }
}

impl<'a> CommonSettings<'a> {
    pub fn new(own: &'a NodeSettings, reports: &'a SettingsReports) -> CommonSettings<'a> {
        CommonSettings { own, reports }
    }

    /// The table's report of this node can be that of its previous process.
    fn nodes(self) -> impl Iterator<Item = &'a NodeSettings> + Clone {
        let others = self.reports.values();
        let others = others.filter(move |report| report.node_id != self.own.node_id);
        others.chain([self.own])
    }

    fn listeners(self, name: &str) -> impl Iterator<Item = &'a ListenerSettings> + Clone {
        let all = self.nodes().flat_map(|node| &node.listeners);
        all.filter(move |listener| listener.name == name)
    }

    /// The names of the listeners of all members. A name comes once for each of them.
    pub fn listener_names(self) -> impl Iterator<Item = &'a str> {
        let all = self.nodes().flat_map(|node| &node.listeners);
        all.map(|listener| listener.name.as_str())
    }

    /// `None`: no member has this listener.
    pub fn queue_of(self, listener: &str) -> Option<QueueSettings> {
        let all = self.listeners(listener);
        all.clone().next()?;
        Some(QueueSettings::keeping_most(all))
    }

    /// The settings of the section `mqtt`.
    pub fn default_queue(self) -> QueueSettings {
        QueueSettings::keeping_most(self.nodes().filter_map(|node| node.defaults.as_ref()))
    }

    /// Zero: no limit, or no member has this listener.
    pub fn queue_time(self, listener: &str) -> Duration {
        let mut times_ms = self.listeners(listener).map(|own| own.queue_time_ms);
        let longest = |most: u64, time_ms: u64| (time_ms > 0).then_some(most.max(time_ms));
        Duration::from_millis(times_ms.try_fold(0, longest).unwrap_or(0))
    }

    pub fn revocation_grace_ms(self) -> u64 {
        self.nodes()
            .map(|node| node.revocation_grace_ms)
            .fold(0, u64::max)
    }

    /// The expiry of a CONNECT. MQTT 3.1 and 3.1.1 have only clean and persistent sessions; a persistent one lasts for
    /// `mqtt.session_expiry_default`.
    pub fn session_expiry(self, request: &ConnectRequest) -> SessionExpiry {
        match request.session_expiry_seconds {
            Some(asked_seconds) => self.limited_expiry(asked_seconds),
            None if request.clean_start => SessionExpiry::default(),
            None => {
                let defaults = self.nodes().map(|node| node.session_expiry_default_seconds);
                SessionExpiry {
                    seconds: defaults.fold(0, u32::max),
                    asked_seconds: 0,
                    is_built_in: self.nodes().all(|node| node.is_default_expiry_built_in),
                }
            }
        }
    }

    /// Caps the Session Expiry Interval of a CONNECT or DISCONNECT.
    pub fn limited_expiry(self, asked_seconds: u32) -> SessionExpiry {
        let limits = self.nodes().map(|node| node.session_expiry_max_seconds);
        let seconds = asked_seconds.min(limits.fold(0, u32::max));
        SessionExpiry {
            seconds,
            asked_seconds: if seconds < asked_seconds {
                asked_seconds
            } else {
                0
            },
            is_built_in: false,
        }
    }

    /// The mount point of the majority of the members with this listener. `None`: there is no such majority.
    pub fn mount_point(self, listener: &str) -> Option<&'a str> {
        let all = self.listeners(listener).map(|own| own.mount_point.as_str());
        let members = all.clone().count();
        let has_majority =
            |wanted: &&str| 2 * all.clone().filter(|own| own == wanted).count() > members;
        all.clone().find(has_majority)
    }

    /// Whether a majority confirms the mount point that this node gives the clients of its listener.
    pub fn confirms_mount_point(self, listener: &Listener) -> bool {
        listener.is_internal
            || self.mount_point(&listener.name) == Some(&listener.settings.mount_point)
    }

    /// Whether all members with this listener have the same mount point.
    pub fn has_one_mount_point(self, listener: &Listener) -> bool {
        let mut all = self.listeners(&listener.name);
        listener.is_internal || all.all(|other| other.mount_point == listener.settings.mount_point)
    }
}

#[cfg(test)]
mod tests;
