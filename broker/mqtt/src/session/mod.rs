//! A session (MQTT 5 §4.1): the exchanges between the broker and one client.
//!
//! [`Outbound`] owns the pending deliveries to the client: the inflight window and
//! the queue behind it. [`Inbound`] owns the client's unfinished publishes:
//! acknowledgements that wait for other nodes, and the packet identifiers of QoS 2 publishes.
//! Neither has a clock or a socket: packets go into a [`Wire`], the outgoing half of the connection.
//!
//! Subscriptions are not here: the replicated table has them. A persistent session restores both halves from its
//! replicated queue for each connection.

mod fingerprint;
mod inbound;
mod inflight;
mod memory;
mod outbound;
mod pending_delivery;
mod queue;
mod replicated;
mod trimmed;
mod window;
mod wire;

#[cfg(test)]
mod tests;

pub use fingerprint::Fingerprint;
pub use inbound::{Acceptance, AckTicket, Inbound};
pub use outbound::{Delivery, DropReason, Offer, Outbound, Pumped};
pub use pending_delivery::{Acknowledged, InflightState, Waiting};
pub use queue::{OutboundLimits, QueueDrop, QueuedQos0};
pub use window::{Answer, Flight, Progress, Window, WindowLimits};
pub use wire::{Recipient, Wire, reserve_beside_large};

/// Both halves of a session.
#[derive(Debug)]
pub struct Session {
    /// Towards the client.
    pub outbound: Outbound,
    /// From the client.
    pub inbound: Inbound,
}

impl Session {
    /// A new, empty session.
    pub fn new(limits: OutboundLimits) -> Session {
        Session {
            outbound: Outbound::new(limits),
            inbound: Inbound::default(),
        }
    }

    /// Replaces this session with an empty one and returns the old session. Late completions of the old session's
    /// publishes do not affect the new one.
    pub fn begin_anew(&mut self, limits: OutboundLimits) -> Session {
        let mut new = Session::new(limits);
        new.inbound = self.inbound.successor();
        std::mem::replace(self, new)
    }
}
