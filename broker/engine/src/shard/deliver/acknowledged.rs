//! A subscriber's acknowledgements, which end deliveries and open the window.

use super::Deliverer;
use crate::{
    node::metrics::counters,
    session::{
        entries::{SessionEntry, SessionKey},
        output::turn_budget::{PACKET_COST, TurnBudget},
    },
};
use raftmq_mqtt::{
    codec::{AckType, ReasonCode},
    session::{Acknowledged, Answer, Progress},
};

/// The delivery with this packet identifier awaits another kind of acknowledgement.
pub(crate) struct OutOfOrder;

impl Deliverer<'_> {
    pub(crate) fn puback(&mut self, key: SessionKey, packet_id: u16) -> Result<(), OutOfOrder> {
        let Some(entry) = self.sessions.get_mut(key) else {
            return Ok(());
        };
        let overtaken = count_overtaken(entry, packet_id, &mut self.output.turn);
        let Some(acked) = entry.puback(packet_id, self.records) else {
            return check_order(entry, AckType::PubAck, packet_id);
        };
        note_answer(
            entry,
            Progress::Completed,
            overtaken,
            self.clock.wrapping_ms(),
        );
        let queued = entry.session.outbound.queue_len();
        self.acked(key, packet_id, acked);
        self.window_opened(key, queued);
        Ok(())
    }

    pub(crate) fn pubrec(
        &mut self,
        key: SessionKey,
        packet_id: u16,
        reason: ReasonCode,
    ) -> Result<(), OutOfOrder> {
        let Some(entry) = self.sessions.get_mut(key) else {
            return Ok(());
        };
        let overtaken = count_overtaken(entry, packet_id, &mut self.output.turn);
        check_order(entry, AckType::PubRec, packet_id)?;
        let queued = entry.session.outbound.queue_len();
        if let Some(acked) = entry.pubrec(key, packet_id, reason, self.records) {
            let progress = match reason.is_failure() {
                true => Progress::Completed,
                false => Progress::Received,
            };
            note_answer(entry, progress, overtaken, self.clock.wrapping_ms());
            self.acked(key, packet_id, acked);
        }
        self.mark_dirty(key);
        self.window_opened(key, queued);
        Ok(())
    }

    pub(crate) fn pubcomp(&mut self, key: SessionKey, packet_id: u16) -> Result<(), OutOfOrder> {
        let Some(entry) = self.sessions.get_mut(key) else {
            return Ok(());
        };
        let overtaken = count_overtaken(entry, packet_id, &mut self.output.turn);
        let before = entry.session.outbound.inflight_len();
        entry.pubcomp(packet_id, self.records);
        if entry.session.outbound.inflight_len() == before {
            return check_order(entry, AckType::PubComp, packet_id);
        }
        note_answer(
            entry,
            Progress::Completed,
            overtaken,
            self.clock.wrapping_ms(),
        );
        let queued = entry.session.outbound.queue_len();
        self.window_opened(key, queued);
        Ok(())
    }

    #[inline(always)]
    fn acked(&mut self, key: SessionKey, packet_id: u16, acked: Acknowledged) {
        self.counters.add(counters::acked(acked.origin()), 1);
        if let Acknowledged::Kept(delivery) = acked {
            self.reporter().notify_acked(key, packet_id, &delivery);
        }
    }

    /// Sends the `queued` messages in memory at once, because the client's next packet may add to them.
    #[inline(always)]
    fn window_opened(&mut self, key: SessionKey, queued: usize) {
        if queued > 0 {
            self.send_pending(key);
        }
    }
}

/// The number of deliveries that an acknowledgement overtakes. Any identifier but the oldest needs a search of the window.
#[inline(always)]
fn count_overtaken(entry: &SessionEntry, packet_id: u16, turn: &mut TurnBudget) -> usize {
    let outbound = &entry.session.outbound;
    if outbound.packet_ids_in_flight().next() == Some(packet_id) {
        return 0;
    }
    turn.charge(PACKET_COST + outbound.inflight_len());
    outbound.overtaken_by(packet_id)
}

#[inline(always)]
fn note_answer(entry: &mut SessionEntry, progress: Progress, overtaken: usize, now_ms: u32) {
    entry.update_window(|window, outbound| {
        let answer = Answer {
            progress,
            overtaken,
            in_flight: outbound.inflight_len(),
        };
        window.acknowledged(answer, now_ms);
    });
}

#[inline(always)]
fn check_order(entry: &SessionEntry, answer: AckType, packet_id: u16) -> Result<(), OutOfOrder> {
    match entry.session.outbound.is_out_of_order(answer, packet_id) {
        true => Err(OutOfOrder),
        false => Ok(()),
    }
}
