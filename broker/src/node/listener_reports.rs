//! The listeners of this node, for the doctor's comparison.

use raftmq_config::{Config, ListenerConfig, Listeners, MQTT_LISTENER};
use raftmq_engine::Engine;
use raftmq_proto::v1::ListenerReport;
use std::{collections::HashMap, net::SocketAddr};

/// The named listeners, and the one at `mqtt.addr` unless it is off.
pub(super) fn configured(config: &Config) -> Listeners {
    let mut listeners = config.listeners.clone();
    if config.mqtt.listen {
        listeners.insert(MQTT_LISTENER.to_owned(), ListenerConfig::default());
    }
    listeners
}

/// Leaves out Unix sockets, which serve only their own machine.
pub(super) fn reports(engine: &Engine, configured: &Listeners) -> Vec<ListenerReport> {
    let reports = engine.listeners.iter().filter_map(|listener| {
        let address: SocketAddr = listener.address.parse().ok()?;
        let config = configured.get(&*listener.name)?;
        let mut properties = HashMap::from_iter(config.shared_settings());
        if let Some(tls) = &listener.tls {
            let authority = tls
                .validity()
                .authority
                .unwrap_or_else(|| "none".to_owned());
            properties.insert("CA".to_owned(), authority);
        }
        Some(ListenerReport {
            name: listener.name.to_string(),
            port: address.port().into(),
            properties,
        })
    });
    reports.collect()
}
