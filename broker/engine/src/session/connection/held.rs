//! The refused PUBLISH of a client with MQTT 3, and the later ones with QoS 1 or 2, or RETAIN.
//!
//! MQTT 3 can refuse only by a disconnect, after which the device reconnects and repeats its message at once. So the
//! packets wait here without an acknowledgement, and are offered again at each patrol. All other packets are served
//! meanwhile. The connection ends if the first one is still refused after [`HOLD_MS`].

use super::Connection;

/// The patrol comes up to a second later.
const HOLD_MS: u32 = 9_000;
/// Reading pauses before a packet that would exceed this.
const LATER_BYTES_MAX: usize = 64 << 10;

/// The extent of a refusal, which decides whether the node may try the message again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refused {
    /// Nobody has got it, so it can be offered again.
    Whole,
    /// Some subscribers may have it.
    Partly,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The packet that is being handled was refused.
    Begun,
    /// The packets wait for the next patrol.
    Waiting,
    /// The packets are in the connection's input again.
    Offered,
    /// The packets wait for the end of the connection.
    Final,
}

pub(crate) struct Held {
    packets: Vec<u8>,
    phase: Phase,
    /// The first refusal, by the shard's wrapping clock.
    since_ms: u32,
}

impl Connection {
    fn held(&mut self) -> Option<&mut Held> {
        self.extras.as_mut()?.held.as_deref_mut()
    }

    pub fn has_held_message(&self) -> bool {
        self.extras
            .as_ref()
            .is_some_and(|extras| extras.held.is_some())
    }

    pub fn held_bytes(&self) -> usize {
        let held = self.extras.as_ref().and_then(|extras| extras.held.as_ref());
        held.map_or(0, |held| held.packets.capacity())
    }

    /// Begins to hold packets, or goes on after a further refusal.
    pub fn hold_refused(&mut self, refused: Refused, now_ms: u32) {
        let held = self.extras().held.get_or_insert_with(|| {
            Box::new(Held {
                packets: Vec::new(),
                phase: Phase::Begun,
                since_ms: now_ms,
            })
        });
        if held.phase != Phase::Final {
            held.phase = match refused {
                Refused::Whole => Phase::Begun,
                Refused::Partly => Phase::Final,
            };
        }
    }

    /// Whether a PUBLISH with QoS 1 or 2, or RETAIN, must go to [`Connection::hold_behind`].
    #[inline(always)]
    pub fn is_holding(&mut self) -> bool {
        self.held().is_some_and(|held| held.phase != Phase::Offered)
    }

    /// `false`: there is no room for the packet.
    #[cold]
    pub fn hold_behind(&mut self, packet: &[u8]) -> bool {
        let Some(held) = self.held() else {
            return false;
        };
        let has_room = held.packets.len() + packet.len() <= LATER_BYTES_MAX;
        if has_room {
            held.packets.extend_from_slice(packet);
        }
        has_room
    }

    /// Call this after each handled PUBLISH with QoS 1 or 2. Returns [`Connection::is_holding`].
    pub fn follow_publish(&mut self, packet: &[u8]) -> bool {
        let Some(held) = self.held() else {
            return false;
        };
        match held.phase {
            Phase::Offered => {
                self.extras().held = None;
                return false;
            }
            Phase::Begun => {
                held.packets.extend_from_slice(packet);
                held.phase = Phase::Waiting;
            }
            Phase::Waiting | Phase::Final => {}
        }
        true
    }

    /// Offers the held packets again. Returns whether their time is over instead. Call it at each patrol.
    pub fn offer_held(&mut self, now_ms: u32) -> bool {
        let Some(held) = self.held() else {
            return false;
        };
        if now_ms.wrapping_sub(held.since_ms) >= HOLD_MS {
            return true;
        }
        if held.phase == Phase::Waiting {
            held.phase = Phase::Offered;
            let mut input = std::mem::take(&mut held.packets);
            input.append(&mut self.partial);
            self.partial = input;
            self.has_yielded = true;
            self.wake();
        }
        false
    }
}
