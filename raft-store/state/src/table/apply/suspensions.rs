//! `Suspend`, and the end of its grace time.

use raftmq_proto::v1;

use super::super::sessions::{SessionWill, share_of};
use super::super::{Outcome, Session, Suspension};
use super::Run;

impl Run<'_> {
    /// The outcome says for each denied subscription whether the session had it.
    pub(super) fn suspend(&mut self, op: &v1::Suspend) -> Outcome {
        let denied: Vec<_> = match self.owned(&op.client_id, op.epoch) {
            Ok(session) => op
                .denied
                .iter()
                .filter_map(|named| {
                    let at = session.find(&named.filter, share_of(named)).ok()?;
                    Some(session.subscriptions[at].stored())
                })
                .collect(),
            Err(refusal) => return Outcome::Refused(refusal),
        };
        let mut suspension = self
            .table
            .take_suspension(&op.client_id)
            .unwrap_or_default();
        // A limited subscription whose place another client has taken ends here.
        self.subscribe(&v1::Subscribe {
            client_id: op.client_id.clone(),
            epoch: op.epoch,
            subscriptions: op
                .allowed
                .iter()
                .rev()
                .filter_map(|named| suspension.remove(named))
                .collect(),
            ..Default::default()
        });
        let outcome = self.unsubscribe(&v1::Unsubscribe {
            client_id: op.client_id.clone(),
            epoch: op.epoch,
            subscriptions: op.denied.clone(),
        });
        for subscription in denied {
            suspension.insert(subscription, op.until_ms);
        }
        if let Some(is_allowed) = op.is_will_allowed {
            self.table
                .sessions
                .update(&op.client_id, |session| match is_allowed {
                    true => resume_will(session, &mut suspension),
                    false => suspend_will(session, &mut suspension),
                });
        }
        self.table.put_suspension(&op.client_id, suspension);
        outcome
    }

    /// Call this when a connection ends.
    pub(super) fn end_suspended_will(&mut self, client_id: &str) {
        self.table
            .change_suspension(client_id, |suspension| suspension.will = None);
    }

    pub(super) fn expire_suspensions(&mut self, now_ms: u64) {
        let mut slice = self.slice();
        while let Some((due_ms, client_id)) = self.table.suspensions.first_due().cloned()
            && due_ms <= now_ms
            && slice.has_room()
        {
            self.table.change_suspension(&client_id, |suspension| {
                slice.spend(suspension.subscriptions().len());
                suspension.expire(now_ms);
            });
        }
    }
}

/// The delayed will of an offline session just ends.
fn suspend_will(session: &mut Session, suspension: &mut Suspension) {
    if let Some(kept) = session.will.take().filter(|_| session.connected) {
        suspension.will = Some(Box::new(kept.will));
    }
}

fn resume_will(session: &mut Session, suspension: &mut Suspension) {
    if let Some(will) = suspension.will.take() {
        session.will = Some(Box::new(SessionWill {
            will: *will,
            due_ms: None,
        }));
    }
}
