//! A persistent publisher that keeps no state through a restart, like most small devices.

use super::Client;
use crate::machine::now_ms;
use rand::RngExt;

impl Client {
    /// Whether the client restarts now, which a forgetful one does at one of so many `occasions`.
    pub(super) fn restarts(&mut self, occasions: u32) -> bool {
        self.is_forgetful
            && !self.is_calm
            && now_ms() >= self.helps_until_ms
            && self.dice.random_ratio(1, occasions)
    }

    /// Gives up the messages in flight. The next ones get their identifiers, which the cluster may still hold.
    pub(super) fn lose_state(&mut self) {
        if let Some(oldest) = self.flights.front() {
            tracing::debug!("{} forgets from {} on", self.role.name, oldest.number);
            self.next_packet_id = oldest.packet_id;
        }
        self.flights.clear();
    }
}
