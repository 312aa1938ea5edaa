//! Values for the unit tests of the parts.

use crate::session::entries::{SessionKey, Sessions};
use raftmq_config::Config;
use raftmq_mqtt::{
    codec::QoS,
    publication::{Origin, Publication},
    session::OutboundLimits,
};
use raftmq_net::engine_settings::EngineSettings;
use raftmq_store::queues::{Claim, SessionId};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Wake, Waker},
};

pub(super) const CLAIM: Claim = Claim {
    session: SessionId(1),
    epoch: 1,
};

pub(super) fn limits() -> OutboundLimits {
    EngineSettings::new(&Config::default()).outbound_limits
}

/// The keys of `N` different sessions.
pub(super) fn keys<const N: usize>() -> [SessionKey; N] {
    let mut sessions = Sessions::default();
    std::array::from_fn(|at| sessions.begin_claim(&at.to_string(), 1, limits()).key())
}

pub(super) fn publication(qos: QoS) -> Publication<'static> {
    Publication {
        topic: "t",
        payload: b"payload",
        properties: &[],
        qos,
        retain: false,
        expiry: None,
        origin: Origin::Client,
        publisher: "publisher",
        target: None,
    }
}

/// Counts the wake-ups of a task.
#[derive(Default)]
pub(super) struct Wakes(AtomicUsize);

impl Wakes {
    pub fn with_waker() -> (Arc<Wakes>, Waker) {
        let wakes = Arc::new(Wakes::default());
        (wakes.clone(), wakes.into())
    }

    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}
