//! Reports published messages to plugins, and to operators who watch a topic filter.
//!
//! While neither wants them, a PUBLISH costs one comparison: that of `Reports::may_want_publishes`.

use super::{Reporter, Reports};
use crate::events::Tap;
use raftmq_mqtt::publication::Publication;
use raftmq_plugin_api::NoticeKind;
use std::sync::Arc;

impl Reports {
    /// Lets the next message find out whether the changed plugins want it.
    pub fn plugins_changed(&mut self) {
        self.may_want_publishes = true;
    }
}

impl Reporter<'_> {
    /// Offers all further messages to the tap, until it is closed.
    pub(crate) fn add_tap(&mut self, tap: Arc<Tap>) {
        self.reports.taps.retain(|tap| !tap.is_closed());
        self.reports.taps.push(tap);
        self.reports.may_want_publishes = true;
    }

    /// Offers an accepted message to the taps. Returns whether a plugin wants a notice of it.
    #[inline(always)]
    pub(super) fn offer_publish(&mut self, publication: &Publication<'_>) -> bool {
        self.reports.may_want_publishes && self.offer_wanted_publish(publication)
    }

    #[inline]
    fn offer_wanted_publish(&mut self, publication: &Publication<'_>) -> bool {
        let kind = NoticeKind::MessagePublish;
        if self.reports.taps.is_empty() {
            self.reports.may_want_publishes = self.wants(kind);
        } else {
            offer_to_taps(&mut self.reports.taps, self.clock.unix_ms(), publication);
        }
        self.wants_about(kind, publication.topic)
    }
}

#[cold]
#[inline(never)]
fn offer_to_taps(taps: &mut Vec<Arc<Tap>>, at_ms: u64, publication: &Publication<'_>) {
    taps.retain(|tap| !tap.is_closed());
    for tap in taps {
        tap.offer(at_ms, publication);
    }
}
