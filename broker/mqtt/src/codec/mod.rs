//! MQTT packets on the wire: bytes in, packets out, and back.
//!
//! Every byte from a client passes through this module. Most input is valid PUBLISH packets, but a peer can break any
//! rule. So decoding borrows from the input (no copy, no allocation), checks each rule of the standard once, and names
//! the rule that was broken ([`DecodeError`]). Encoding appends to a buffer that the caller owns.
//!
//! The codec supports MQTT 3.1 (protocol level 3), MQTT 3.1.1 (4) and MQTT 5.0 (5). Rule ids in
//! brackets, `[MQTT-3.3.1-2]`, refer to MQTT 5.0 unless they say 3.1.1. Every packet can be both encoded and decoded,
//! so that test clients can read the broker's output.
//!
//! [`frame`] cuts one packet out of a stream (§2.1), [`decode`] reads it (§3), and each packet's module
//! has its decoder beside its encoder. The codec checks nothing that depends on more than one packet.
//! The direction and order of packets, subscription identifiers in a client's PUBLISH
//! `[MQTT-3.3.4-6]`, topic aliases beyond the maximum, and the rules of topic names and filters
//! (§4.7) belong to the session and to [`crate::topic`].

mod ack;
mod auth;
mod connack;
mod connect;
mod diagnostics;
mod disconnect;
mod error;
mod frame;
mod packet;
mod ping;
mod property;
mod publish;
mod qos;
mod read;
mod reason_code;
mod suback;
mod subscribe;
#[cfg(test)]
mod testing;
mod unsuback;
mod unsubscribe;
mod version;
mod write;

pub use ack::{Ack, AckType};
pub use auth::Auth;
pub use connack::{ConnAck, ConnAckProperties};
pub use connect::{Connect, ConnectProperties, Will, WillProperties};
pub use diagnostics::Diagnostics;
pub use disconnect::Disconnect;
pub use error::{DecodeError, EncodeError};
pub use frame::{
    Frame, PACKET_SIZE_MAX, PacketType, USUAL_PACKET_SIZE_MAX, begun, frame, packet_len,
};
pub use packet::{Packet, decode};
pub use ping::{pingreq, pingresp};
pub use property::{
    PayloadFormat, Properties, PropertiesIter, Property, SubscriptionIdentifier, UserProperties,
    UserPropertiesIter,
};
pub use publish::{OutgoingPublish, Publish, PublishProperties};
pub use qos::QoS;
pub use reason_code::ReasonCode;
pub use suback::{ReasonCodes, ReasonCodesIter, SubAck};
pub use subscribe::{
    RetainHandling, Subscribe, SubscribeFilter, SubscribeFilters, SubscribeFiltersIter,
    SubscriptionOptions,
};
pub use unsuback::UnsubAck;
pub use unsubscribe::{Unsubscribe, UnsubscribeFilters, UnsubscribeFiltersIter};
pub use version::Version;

/// A packet identifier (§2.2.1). Zero is invalid `[MQTT-2.2.1-3]`, so the type excludes it.
pub type PacketId = std::num::NonZeroU16;
