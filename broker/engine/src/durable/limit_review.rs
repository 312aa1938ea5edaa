//! Makes all queues follow the present settings of their listeners, also those of offline sessions. The leader does this.

use super::{limits::limits_of_session, walk::Walk};
use crate::node::common_settings::CommonSettings;
use raftmq_store::{
    Slice,
    queues::{Claim, Queue, Queues, Record, Records, SessionId},
    table::{SettingsReports, Table},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// A claim or an import that was on its way during a change has the old limits. A second walk after this time finds it.
const SECOND_WALK_DELAY: Duration = Duration::from_secs(10);

/// The walks that a change of the reports, or a new leader, makes necessary.
#[derive(Default)]
pub(crate) struct LimitReview {
    /// The reports when the latest change was seen.
    seen: Option<Arc<SettingsReports>>,
    second_walk_at: Option<Instant>,
    walk: Walk,
}

/// A node that has yet to report may have the only setting that keeps a queue's messages.
fn have_all_reported(table: &Table) -> bool {
    let reports = table.node_settings();
    let mut nodes = table.nodes();
    !reports.is_empty() && nodes.all(|(id, node)| !node.is_up || reports.contains_key(&id))
}

/// `None`: the queue has the wanted limits, or the table does not have its latest connection yet.
fn record_for(
    common: CommonSettings<'_>,
    table: &Table,
    id: SessionId,
    queue: &Queue,
) -> Option<Record<'static>> {
    let session = table.session(queue.client_id())?;
    if session.id != id || !(1..=session.epoch.0).contains(&queue.epoch()) {
        return None;
    }
    let limits = limits_of_session(common, session, queue.limits())?;
    let claim = Claim {
        session: id,
        epoch: queue.epoch(),
    };
    (limits != queue.limits()).then_some(Record::Limited { claim, limits })
}

impl LimitReview {
    /// Examines the next queues. Returns whether more remain.
    pub fn advance(
        &mut self,
        (queues, table): (&Queues, &Table),
        common: CommonSettings<'_>,
        now: Instant,
        records: &mut Records,
    ) -> bool {
        // The limits of the spills show that the queues' log has protocol version 19, too.
        if queues.spill_limits().is_none() || !have_all_reported(table) {
            return false;
        }
        let reports = table.node_settings();
        if self
            .seen
            .as_ref()
            .is_none_or(|seen| !Arc::ptr_eq(seen, reports))
        {
            self.seen = Some(reports.clone());
            self.second_walk_at = Some(now + SECOND_WALK_DELAY);
            self.walk.begin();
        } else if !self.walk.is_running() && self.second_walk_at.take_if(|at| *at <= now).is_some()
        {
            self.walk.begin();
        }
        let mut slice = Slice::default();
        while self.walk.is_running() && slice.admit(1) {
            self.walk.advance(queues, &mut slice, |id, queue| {
                if let Some(record) = record_for(common, table, id, queue) {
                    records.push(&record);
                }
            });
        }
        self.walk.is_running()
    }
}
