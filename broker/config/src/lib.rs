//! The static configuration, which a node reads once before it opens a port.
//!
//! The layers are the defaults, the TOML file, systemd's credentials, the environment and the command line. Later
//! layers win. A cluster member with a partly applied configuration is worse than one that does not start. So every
//! layer is read completely and *all* problems are reported together: unknown names, wrong types, values out of range,
//! and contradictions. Each problem names its file, line and column, its variable or its flag.
//!
//! Every setting is described once, in [`settings`](SETTINGS): its type, default, range and
//! meaning. The structs, the parser, `raftmq config`, the example file and the reference in
//! `docs/reference/configuration.md` all come from that description.
//!
//! Nothing here touches the network, and only `log.filter` changes while the node runs.

mod check;
mod check_listeners;
mod check_rpc;
mod credentials;
mod description;
mod doors;
mod environment;
mod file;
mod foreign_file;
mod habits;
pub mod installed;
mod listener;
mod load;
mod log_filter;
pub mod measures;
mod memory;
mod nesting;
mod origin;
mod peers_file;
mod published;
mod queue_length;
mod reference;
mod remarks;
mod rmqtt;
mod session_expiry;
mod settings;
mod shared_settings;
mod suggest;
mod syntax;
pub mod text_file;
mod types;
mod value;

#[cfg(test)]
mod tests;

pub use check::why_not_members;
pub use environment::{CTL_VARIABLES, PASSWORD_VARIABLE};
pub use foreign_file::ForeignFile;
pub use ipnet::IpNet;
pub use listener::{ListenerConfig, Listeners};
pub use load::{FILE_VARIABLE, FlagValue, Loaded, Sources, load, read};
pub use log_filter::{check_filter, checked_override};
pub use memory::MemoryLimit;
pub use nesting::{TooDeep, check_nesting};
pub use origin::{Origin, Problem, Problems};
pub use peers_file::read_peers_file;
pub use published::PublishedPorts;
pub use queue_length::QueueLength;
pub use reference::{EffectiveSetting, default_toml, effective_settings, effective_toml, markdown};
pub use rmqtt::RmqttVariable;
pub use settings::{
    ClusterConfig, Config, HttpConfig, LogConfig, MqttConfig, NodeConfig, PluginsConfig, RpcConfig,
    SETTINGS, Setting,
};
pub use suggest::hint;
pub use syntax::{explain as explain_syntax, pasting_mistake};
pub use types::{
    ByteCount, CertificateName, CertificateUse, ClientCertificates, Compatibility, Durability,
    LogFilter, LogFormat, MQTT_LISTENER, PartitionPolicy, Peer, ProxyProtocol, QueueDrop, Secret,
    SocketKind, TlsVersion, TransportKind, UrlPaths, WebOrigins,
};
pub use value::quoted;
