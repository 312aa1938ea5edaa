//! A subscriber's acknowledgements, which end deliveries and open the window.

use super::Deliverer;
use crate::{
    metrics::counters,
    shard::{output::turn_budget::PACKET_COST, sessions::SessionKey},
};
use raftmq_mqtt::{
    codec::{AckType, ReasonCode},
    session::{Acknowledged, Progress},
};

impl Deliverer<'_> {
    /// Whether the delivery with this packet identifier awaits another kind of acknowledgement.
    pub(in crate::shard) fn is_out_of_order(
        &mut self,
        key: SessionKey,
        answer: AckType,
        packet_id: u16,
    ) -> bool {
        let outbound = self.sessions.get(key).map(|entry| &entry.session.outbound);
        outbound.is_some_and(|outbound| {
            // Any identifier but the oldest may need a search of the window.
            if outbound.packet_ids_in_flight().next() != Some(packet_id) {
                self.output
                    .turn
                    .charge(PACKET_COST + outbound.inflight_len());
            }
            outbound.is_out_of_order(answer, packet_id)
        })
    }

    pub(in crate::shard) fn puback(&mut self, key: SessionKey, packet_id: u16) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let acked = entry.puback(packet_id, self.records);
        if acked.is_some() {
            entry.update_window(|window, _| {
                window.acknowledged(Progress::Completed, self.clock.wrapping_ms())
            });
        }
        self.acked(key, packet_id, acked);
        self.window_opened(key);
    }

    pub(in crate::shard) fn pubrec(&mut self, key: SessionKey, packet_id: u16, reason: ReasonCode) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let acked = entry.pubrec(key, packet_id, reason, self.records);
        if acked.is_some() {
            let progress = match reason.is_failure() {
                true => Progress::Completed,
                false => Progress::Received,
            };
            entry
                .update_window(|window, _| window.acknowledged(progress, self.clock.wrapping_ms()));
        }
        self.acked(key, packet_id, acked);
        self.mark_dirty(key);
        self.window_opened(key);
    }

    pub(in crate::shard) fn pubcomp(&mut self, key: SessionKey, packet_id: u16) {
        if let Some(entry) = self.sessions.get_mut(key) {
            let before = entry.session.outbound.inflight_len();
            entry.pubcomp(packet_id, self.records);
            entry.update_window(|window, in_flight| {
                in_flight < before
                    && window.acknowledged(Progress::Completed, self.clock.wrapping_ms())
            });
        }
        self.window_opened(key);
    }

    #[inline(always)]
    fn acked(&mut self, key: SessionKey, packet_id: u16, acked: Option<Acknowledged>) {
        let Some(acked) = acked else { return };
        self.counters.add(counters::acked(acked.origin()), 1);
        if let Acknowledged::Kept(delivery) = acked {
            self.reporter().notify_acked(key, packet_id, &delivery);
        }
    }

    /// Sends from the queue in memory at once, because the client's next packet may add to it.
    fn window_opened(&mut self, key: SessionKey) {
        if self
            .sessions
            .get(key)
            .is_some_and(|entry| entry.session.outbound.queue_len() > 0)
        {
            self.send_pending(key);
        }
    }
}
