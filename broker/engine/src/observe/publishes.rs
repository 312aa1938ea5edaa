//! Reports published messages to plugins, and to operators who watch a topic filter.
//!
//! While neither wants them, a PUBLISH costs one comparison: that of `Reports::may_want_publishes`.

use super::{Reporter, Reports};
use crate::node::events::Tap;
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
        if !self.reports.taps.is_empty() {
            offer_to_taps(
                &mut self.reports.taps,
                self.clock.calendar_ms(),
                publication,
            );
        }
        self.reports.may_want_publishes = !self.reports.taps.is_empty() || self.wants(kind);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        node::{clock::CoarseClock, events::Watch, ids::ShardId},
        session::{entries::Sessions, output::Output},
    };
    use raftmq_mqtt::{codec::QoS, publication::Origin};
    use raftmq_plugin_api::Extensions;

    #[test]
    fn after_the_last_watch_a_publish_costs_one_comparison_again() {
        let (mut reports, sessions) = (
            Reports::new(1, Arc::default(), Default::default()),
            Sessions::default(),
        );
        let mut output = Output::new(ShardId(0), &[]);
        let (extensions, clock) = (Extensions::default(), CoarseClock::new());
        let mut reporter = reports.reporter(&mut output, &sessions, &extensions, &clock);
        let publication = Publication {
            topic: "a",
            payload: b"x",
            properties: &[],
            qos: QoS::AtMostOnce,
            retain: false,
            expiry: None,
            origin: Origin::Client,
            publisher: "c",
            target: None,
        };
        reporter.offer_publish(&publication);
        assert!(!reporter.reports.may_want_publishes);
        let watch = Watch::new("#".into(), 1);
        reporter.add_tap(watch.taps[0].clone());
        assert!(!reporter.offer_publish(&publication), "no plugin wants it");
        assert_eq!(watch.take().0.len(), 1);
        drop(watch);
        reporter.offer_publish(&publication);
        assert!(!reporter.reports.may_want_publishes && reporter.reports.taps.is_empty());
    }
}
