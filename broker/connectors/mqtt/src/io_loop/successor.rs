//! The steps of a running entry that replaces a removed one; see `handover`.

use super::{RemoteConnection, Serving};
use crate::{marker::Fact, relay::Relay, settings::Direction};
use std::time::{Duration, Instant};

/// An entry reports that it waits for a removed one after this time. Without a backlog, the wait is shorter.
const WAIT_REPORTED_AFTER: Duration = Duration::from_secs(5);

impl Serving {
    /// The relay of the messages from the remote broker.
    pub(super) fn incoming(&mut self) -> Option<&mut Relay> {
        match self.entry.direction {
            Direction::Ingress => Some(&mut self.relay),
            Direction::Egress => self.back.as_mut(),
        }
    }

    pub(super) fn inherit_remote_session(&mut self) {
        let removed = self.runner.handover.inherited_incoming(&self.entry);
        if let Some(incoming) = self.incoming() {
            incoming.inherit(removed);
        }
    }

    /// Lets a removed entry know that it can unsubscribe at the remote broker.
    pub(super) fn show_subscriptions(&mut self) {
        let is_subscribed = self
            .incoming()
            .is_some_and(|relay| relay.subscriptions.are_answered());
        if is_subscribed && self.runner.handover.is_awaited(&self.entry) {
            self.subscribed
                .show(Fact::Subscribed, &self.host, &self.entry);
        } else {
            self.subscribed.hide();
        }
    }

    /// Whether the entry may be connected to the remote broker, as far as the removed entries are concerned.
    pub(super) fn has_turn(&self, now: Instant) -> bool {
        if !matches!(self.far, RemoteConnection::Waiting { .. }) {
            return true;
        }
        let Some(old) = self.runner.handover.goes_first(&self.entry) else {
            return true;
        };
        if now.saturating_duration_since(self.started_at) > WAIT_REPORTED_AFTER {
            let problem = format!(
                "it waits until the removed entry {:?} has sent its messages",
                old.filter
            );
            self.tally.failed(&self.entry, &problem);
        }
        false
    }
}
