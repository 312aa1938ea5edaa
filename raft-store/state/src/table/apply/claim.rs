//! `ClaimSession`: a client connects, and creates, resumes or replaces the session of its identifier.

use raftmq_proto::v1;

use super::super::attributes::Attributes;
use super::super::presence::Change;
use super::super::{
    Countable, EndReason, Epoch, NodeId, Outcome, Previous, Refusal, Session, SessionId, TableEvent,
};
use super::Run;

impl Run<'_> {
    /// Makes the proposing node the owner of a session, for a CONNECT.
    /// [MQTT-3.1.2-4], [MQTT-3.1.2-5], [MQTT-3.1.2-6], [MQTT-3.1.2-7], [MQTT-3.1.3-9]
    pub(super) fn claim(&mut self, epoch: Epoch, op: &v1::ClaimSession) -> Outcome {
        if self.is_banned(op) {
            return Outcome::Refused(Refusal::Banned);
        }
        let evicting = self.evicting_claim(op);
        let op = evicting.as_ref().unwrap_or(op);
        if let Err(refusal) = self.check_login(op) {
            return Outcome::Refused(refusal);
        }
        let node = NodeId(op.node_id);
        self.extend_before_claim(op);
        let known = self.table.sessions.get(&op.client_id);
        if known.is_some_and(|session| self.table.is_kept_from(session, op)) {
            return Outcome::Refused(Refusal::OtherUser);
        }
        let previous = known.map(|session| Previous {
            node: session.node,
            epoch: session.epoch,
            connected: session.connected,
        });
        let goes_on = known.is_some_and(|session| self.table.outlives(session, op.now_ms));
        let session_present = goes_on && !op.clean_start;
        if let Some(previous) = previous {
            let reason = "taken over by another connection";
            self.announce(&op.client_id, Change::Disconnected { reason }, op.now_ms);
            self.take_over(&op.client_id, previous, node, epoch, op);
        }
        let mut session = self.claimed(op, epoch);
        session.session_present = session_present;
        session.is_unchecked = self.table.rules().marks_unchecked_sessions()
            && !op.is_login_checked
            && !session.is_of_table_user();
        session.may_end_early = op.has_built_in_expiry
            && !session_present
            && self.table.rules().marks_sessions_to_end_early();
        if session_present && let Some(known) = self.table.sessions.get_mut(&op.client_id) {
            session.subscriptions = std::mem::take(&mut known.subscriptions);
        }
        let (id, is_persistent) = (session.id, session.is_persistent);
        let session = self.table.sessions.insert(session);
        self.announce(&op.client_id, Change::Connected, op.now_ms);
        self.counted(
            node,
            match session_present {
                true => Countable::SessionResumed,
                false => Countable::SessionCreated(session),
            },
        );
        Outcome::Claimed {
            epoch,
            session_present,
            previous,
            session: id,
            is_persistent,
        }
    }

    /// Applies a claim to the existing session: ends its connection, or the whole session.
    fn take_over(
        &mut self,
        client_id: &str,
        previous: Previous,
        node: NodeId,
        epoch: Epoch,
        op: &v1::ClaimSession,
    ) {
        let Some(session) = self.table.sessions.get(client_id) else {
            return;
        };
        let ends = op.clean_start || !self.table.outlives(session, op.now_ms);
        self.applied.events.push(TableEvent::SessionTaken {
            client_id: session.client_id.clone(),
            previous_node: previous.node,
            previous_epoch: previous.epoch,
            was_connected: previous.connected,
            node,
            epoch,
            goes_on: !ends,
        });
        // A new connection within the will delay cancels the will, unless the session ends (§3.1.3.2.2).
        let will = self.allowed_will(session);
        let is_due_now = will
            .as_ref()
            .is_some_and(|w| session.connected && w.will.delay_seconds == 0);
        if ends {
            let reason = match op.clean_start {
                true => EndReason::CleanStart,
                false => EndReason::Expired,
            };
            // Remove the session before publishing its will, so that a share group picks another member.
            self.remove(client_id, reason);
        }
        if let Some(will) = will.filter(|_| ends || is_due_now) {
            self.publish_will(&will, (previous.node, previous.epoch), op.now_ms);
        }
        if !ends {
            self.end_suspended_will(client_id);
            self.move_routes(client_id, previous.node, node);
        }
    }

    /// The session of a claim, without its subscriptions.
    pub(super) fn claimed(&mut self, op: &v1::ClaimSession, epoch: Epoch) -> Session {
        let node = NodeId(op.node_id);
        let will = op.will.as_ref().map(|will| self.will_to_keep(will));
        let by_old_password = self.note_password(op);
        let asked_expiry_seconds = match &op.attributes {
            Some(given) if self.table.rules().remembers_asked_expiry() => {
                given.asked_expiry_seconds
            }
            _ => 0,
        };
        let kinds = &mut self.table.sessions.kinds;
        let attributes = match &op.attributes {
            Some(given)
                if given.by_old_password == by_old_password
                    && given.asked_expiry_seconds == asked_expiry_seconds =>
            {
                Attributes::new(given, kinds)
            }
            given => {
                let attributes = v1::ClientAttributes {
                    by_old_password,
                    asked_expiry_seconds,
                    ..given.clone().unwrap_or_default()
                };
                Attributes::new(&attributes, kinds)
            }
        };
        let known = self.table.sessions.get(&op.client_id);
        // From `FormQueues` on, a session keeps its id, and stays persistent or ordinary: see `persistence`.
        let fixed = known.filter(|_| self.table.queues_formed.is_some());
        Session {
            id: fixed.map_or(SessionId(epoch.0), |session| session.id),
            is_persistent: fixed.map_or(op.expiry_seconds > 0, |session| session.is_persistent),
            client_id: known.map_or_else(|| op.client_id.as_str().into(), |s| s.client_id.clone()),
            node,
            epoch,
            connected: true,
            clean_start: op.clean_start,
            session_present: false,
            is_restored: false,
            is_unchecked: false,
            may_end_early: false,
            expiry_seconds: op.expiry_seconds,
            in_memory: op.in_memory,
            created_at_ms: known.map_or(op.now_ms, |s| s.created_at_ms),
            disconnected_at_ms: 0,
            earlier_outages_seconds: 0,
            disconnected_reason: Default::default(),
            attributes,
            will,
            subscriptions: Default::default(),
        }
    }

    /// Points a session's routes to its new node, and invalidates their cached copies. It invalidates them also if the
    /// node is the same, because they depend on the latest claim.
    fn move_routes(&mut self, client_id: &str, from: NodeId, to: NodeId) {
        let Some(session) = self.table.sessions.get(client_id) else {
            return;
        };
        for subscription in &session.subscriptions {
            if from != to {
                (self.table.subscribers).move_to(subscription.route(session), to);
            }
            let filter = subscription.filter.clone();
            self.applied.changed.filters.push(filter);
        }
    }
}
