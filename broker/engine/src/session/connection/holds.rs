//! Output that must not be written yet, because it waits for a record, for the lease, or for a SUBACK.

use super::{
    Connection,
    suback_order::{Kept, SubackOrder},
};
use std::collections::VecDeque;

/// The parts of an out-buffer that must wait.
#[derive(Default)]
pub(crate) struct Holds {
    /// The offsets where writing must wait for the replicated queues, ascending.
    records: VecDeque<Hold>,
    /// Set while a SUBSCRIBE is not answered.
    subacks: Option<SubackOrder>,
}

/// Holds back the out-buffer from offset `from` until the proposal `position` is applied. There is at most one hold
/// per proposal. Held bytes count as unsent, so the limit of the out-buffer also bounds the holds.
struct Hold {
    from: usize,
    position: u64,
}

impl Holds {
    /// The out-buffer has lost its first bytes.
    #[inline]
    pub(super) fn forget(&mut self, bytes: usize) {
        for hold in &mut self.records {
            hold.from -= bytes;
        }
        if let Some(order) = &mut self.subacks {
            order.forget(bytes);
        }
    }
}

impl Connection {
    /// Holds back `out` from offset `from` until the proposal `position` is applied.
    pub fn hold(&mut self, from: usize, position: u64) {
        if from >= self.out.len() {
            return;
        }
        let holds = &mut self.holds.get_or_insert_default().records;
        if holds.back().is_none_or(|last| last.position < position) {
            holds.push_back(Hold { from, position });
        }
    }

    /// Holds back all further output, and the output that waits for the replicated queues.
    pub fn withhold(&mut self) {
        let first = self.holds.as_ref().and_then(|holds| holds.records.front());
        self.withheld_from = first.map_or(self.out.len(), |hold| hold.from) as u32;
    }

    pub fn release(&mut self) {
        self.withheld_from = u32::MAX;
    }

    pub fn is_withheld(&self) -> bool {
        self.withheld_from != u32::MAX
    }

    pub fn has_withheld_output(&self) -> bool {
        (self.withheld_from as usize) < self.out.len()
    }

    /// Discards the output that still waits, so that a final DISCONNECT can be sent at once.
    pub fn drop_held(&mut self, applied: u64) {
        let end = self.writable_end(applied);
        self.out.truncate(end);
        self.holds = None;
        self.release();
    }

    /// Ends the holds up to the proposal `applied`. Returns the offset of the first byte that must still wait.
    #[inline(always)]
    pub(super) fn writable_end(&mut self, applied: u64) -> usize {
        let end = self.out.len().min(self.withheld_from as usize);
        let Some(holds) = self.holds.as_deref_mut() else {
            return end;
        };
        while holds
            .records
            .front()
            .is_some_and(|hold| hold.position <= applied)
        {
            holds.records.pop_front();
        }
        let end = holds.records.front().map_or(end, |hold| end.min(hold.from));
        match holds.subacks.is_some() {
            true => self.put_subacks_first(end),
            false => end,
        }
    }

    /// Sorts the out-buffer up to `end`, and returns the offset of the messages that wait for a SUBACK.
    #[cold]
    fn put_subacks_first(&mut self, end: usize) -> usize {
        let is_congested = self.is_congested();
        let Some(Holds {
            records,
            subacks: Some(order),
        }) = self.holds.as_deref_mut()
        else {
            return end;
        };
        order.sort(&mut self.out[..end]);
        // A full out-buffer would drop QoS 0.
        if is_congested || order.kept_bytes() >= self.congested_bytes as usize / 2 {
            order.give_way();
        }
        if !order.is_done() {
            return end.min(order.start());
        }
        let records = std::mem::take(records);
        self.holds = (!records.is_empty()).then(|| {
            Box::new(Holds {
                records,
                subacks: None,
            })
        });
        end
    }

    /// Keeps further messages back until the out-buffer has the SUBACK with this identifier.
    pub fn await_suback(&mut self, packet_id: u16, kept: Kept) {
        let subacks = &mut self.holds.get_or_insert_default().subacks;
        let order = subacks.get_or_insert_with(|| SubackOrder::new(self.out.len()));
        order.add(packet_id, kept);
    }

    #[inline(always)]
    pub fn awaits_suback(&self) -> bool {
        self.holds
            .as_ref()
            .is_some_and(|holds| holds.subacks.is_some())
    }

    #[inline(always)]
    pub(crate) fn suback_order(&mut self) -> Option<&mut SubackOrder> {
        self.holds.as_mut()?.subacks.as_mut()
    }

    /// Whether output waited for the replicated queues at the last write.
    pub fn awaits_records(&self) -> bool {
        self.holds
            .as_ref()
            .is_some_and(|holds| !holds.records.is_empty())
    }
}
