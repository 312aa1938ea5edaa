//! The listeners and settings of this node, for the HTTP API.

use raftmq_config::{Loaded, Origin, effective_settings};
use raftmq_engine::Engine;
use raftmq_proto::v1::{ListenerAddress, SettingValue, SettingsReply};

/// The values are those that `raftmq config` prints, so secrets are hidden.
pub(super) fn report(loaded: &Loaded, engine: &Engine) -> SettingsReply {
    let settings = effective_settings(loaded)
        .into_iter()
        .map(|setting| SettingValue {
            key: format!("{}.{}", setting.table, setting.name),
            value: setting.value,
            origin: (setting.origin != Origin::Default).then(|| setting.origin.to_string()),
        });
    // The first listener is that of `mqtt.addr`, also if it is not open.
    let listeners = engine
        .listeners
        .iter()
        .skip(usize::from(!loaded.config.mqtt.listen))
        .filter(|listener| !listener.is_internal);
    let listeners = listeners.map(|listener| ListenerAddress {
        name: listener.name.to_string(),
        transport: listener.transport.word().to_owned(),
        address: listener.address.clone(),
    });
    SettingsReply {
        settings: settings.collect(),
        listeners: listeners.collect(),
    }
}
