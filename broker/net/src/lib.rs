//! MQTT connections below the engine: listening sockets with their settings and limits, the transports that carry the
//! bytes, the CONNECT request, and the client side of a connection. This crate knows no session and no other node.

pub mod client_address;
pub mod connect_request;
pub mod connection_limit;
pub mod connection_memory;
pub mod engine_settings;
pub mod listener;
pub mod mqtt_client;
pub mod proxy_protocol;
pub mod time_limit;
pub mod transport;
