//! The normative statements of MQTT 5.0 and 3.1.1 against a real broker, byte by byte. Each test carries the ids
//! that it covers. Publishers and subscribers are on different nodes.

mod client;
mod connect;
mod delivery;
mod limits;
mod packets;
mod qos;
mod retained;
mod sessions;
mod shared;
mod subscribe;
mod wills;
