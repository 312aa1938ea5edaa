//! The commands of `raftmq` that run no node. They are clients of the HTTP API or of MQTT, or work on files, and know
//! nothing of the engine.

pub mod backup;
pub mod convert;
pub mod ctl;
pub mod health;
mod json_text;
pub mod own_node;
pub mod verify;
