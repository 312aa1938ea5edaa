//! MQTT over WebSocket (MQTT 5 §6): the opening handshake and the frames, without a socket.
//!
//! No library is used, because the existing ones keep buffers for each connection and copy every message. MQTT needs
//! only a byte stream, decoded in the shard's single buffer.

pub mod frame;
pub mod upgrade;

pub(crate) use frame::{Control, Decoder};
