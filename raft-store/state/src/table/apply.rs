//! Applies the commands of a committed log entry to the table. Every node runs this, and gets the same result.
//!
//! `Run::dispatch` names each command. This file has those that release and end a session; `claim` has CONNECT, and `subscriptions`
//! SUBSCRIBE. A *life* is the time from a node's `NodeUp` until it is declared down or restarts.

mod accounts;
mod bans;
mod claim;
mod connectors;
mod default_expiry;
mod delayed;
mod drains;
mod expiry;
mod nodes;
mod parts;
mod presence;
mod queues;
mod restore;
mod retained;
mod streams;
mod subscriptions;
mod suspensions;
mod users;
mod wills;

use raftmq_proto::v1::{self, Batch, Entry, Op, op::Kind};

pub use self::default_expiry::{ExtensionSlice, is_default_expiry};
use super::presence::Change;
use super::{
    Applied, Countable, EndReason, Ended, Epoch, NodeId, Outcome, Refusal, Session, Table,
    TableEvent,
};

/// Applies one log entry and collects the results.
struct Run<'t> {
    table: &'t mut Table,
    /// The entry's log index.
    index: u64,
    applied: Applied,
    /// Set while a `NodeUp` ends the earlier life of its node.
    is_restart: bool,
    /// Set while the command was assembled from parts, so that nothing else shares its buffer.
    owns_content: bool,
}

impl Table {
    /// Applies one log entry. Deterministic, and never panics, regardless of the entry's contents.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Applied {
        let last_outgoing = self.outbox.last_place();
        let mut run = self.run(index);
        let mut place = 0;
        for batch in &entry.batches {
            let outcomes = run.batch(index, &mut place, batch);
            run.applied.outcomes.push(outcomes);
        }
        let mut applied = run.applied;
        if self.outbox.last_place() != last_outgoing {
            applied.events.push(TableEvent::Outgoing);
        }
        self.applied_index = index;
        self.retained.changed_at.get_or_insert(index);
        self.delayed.changed_at.get_or_insert(index);
        applied
    }

    fn run(&mut self, index: u64) -> Run<'_> {
        Run {
            table: self,
            index,
            applied: Applied::default(),
            is_restart: false,
            owns_content: false,
        }
    }
}

impl Run<'_> {
    /// Skips commands that were already applied, because a proposer resends a batch whose result it does not know.
    fn batch(&mut self, index: u64, place: &mut usize, batch: &Batch) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(batch.ops.len());
        for (offset, op) in batch.ops.iter().enumerate() {
            let epoch = Epoch::new(index, *place);
            *place += 1;
            let seq = batch.first_seq.saturating_add(offset as u64);
            match self.admit(batch, seq, op) {
                Admission::Apply => {
                    let outcome = self.op(epoch, batch.node_id.into(), op);
                    debug_assert!(self.table.are_drains_sound());
                    if outcome == Outcome::NodeUp {
                        self.begin_life(batch.node_id.into(), seq);
                    }
                    outcomes.push(outcome);
                }
                Admission::Refuse(refusal) => outcomes.push(Outcome::Refused(refusal)),
                Admission::Skip => {}
            }
        }
        outcomes
    }

    /// A life's sequence numbers start at its `NodeUp` command.
    fn begin_life(&mut self, node: NodeId, seq: u64) {
        if let Some(node) = self.table.nodes.get_mut(&node) {
            node.last_seq = seq;
        }
    }

    /// Decides whether the command with the number `seq` is new, and comes from the present life of a node that is up.
    fn admit(&mut self, batch: &Batch, seq: u64, op: &Op) -> Admission {
        let known = self.table.nodes.get_mut(&NodeId(batch.node_id));
        let known = known.filter(|node| node.incarnation == batch.incarnation);
        if let Some(node) = known {
            if seq <= node.last_seq {
                return Admission::Skip;
            }
            node.last_seq = seq;
            if node.is_up || matches!(op.kind, Some(Kind::FormQueues(_))) {
                return Admission::Apply;
            }
            return Admission::Refuse(Refusal::NodeNotUp);
        }
        match &op.kind {
            Some(Kind::NodeUp(up))
                if up.incarnation == batch.incarnation && up.node_id == batch.node_id =>
            {
                Admission::Apply
            }
            // No node begins a life before the group of the queues exists.
            Some(Kind::FormQueues(_)) => Admission::Apply,
            _ => Admission::Refuse(Refusal::NodeNotUp),
        }
    }

    fn op(&mut self, epoch: Epoch, proposer: NodeId, op: &Op) -> Outcome {
        let Some(now_ms) = expiry::time_for_sessions(op) else {
            return self.dispatch(epoch, proposer, op);
        };
        self.table.session_clock.notice_gap(now_ms);
        let outcome = self.dispatch(epoch, proposer, op);
        self.table.expect_tick(now_ms);
        outcome
    }

    fn dispatch(&mut self, epoch: Epoch, proposer: NodeId, op: &Op) -> Outcome {
        match &op.kind {
            Some(Kind::ClaimSession(op)) if op.node_id == proposer.0 => self.claim(epoch, op),
            Some(Kind::ReleaseSession(op)) => self.release(op),
            Some(Kind::EndSession(op)) => self.end(op),
            Some(Kind::DropWill(op)) => self.drop_will(op),
            Some(Kind::Subscribe(op)) => self.subscribe(op),
            Some(Kind::Unsubscribe(op)) => self.unsubscribe(op),
            Some(Kind::Suspend(op)) => self.suspend(op),
            Some(Kind::SetRetained(op)) => self.set_retained(op),
            Some(Kind::NodeUp(op)) => self.node_up(op),
            Some(Kind::NodeDown(op)) => self.node_down(proposer, op),
            Some(Kind::Fingerprints(op)) if op.node_id == proposer.0 => {
                self.table.set_fingerprints(op.clone())
            }
            Some(Kind::NodeSettings(op)) if op.node_id == proposer.0 => {
                self.table.set_node_settings(op.clone())
            }
            Some(Kind::ReportPluginLoads(op)) => self.table.report_plugin_loads(proposer, op),
            Some(Kind::SetDrain(op)) => self.set_drain(op),
            Some(Kind::SetAutomaticDrain(op)) => self.set_automatic_drain(op),
            Some(Kind::EnterStandby(op)) => self.enter_standby(proposer, op),
            Some(Kind::ForgetNode(op)) => self.forget_node(op),
            Some(Kind::SetBan(op)) => self.set_ban(op),
            Some(Kind::LiftBan(op)) => self.lift_ban(op),
            Some(Kind::ChangeAccounts(op)) => self.change_accounts(epoch, op),
            Some(Kind::NoteLogin(op)) => self.note_login(op),
            Some(Kind::SetStream(op)) => self.set_stream(epoch, op),
            Some(Kind::DeleteStream(op)) => self.delete_stream(epoch, op),
            Some(Kind::SetConnector(op)) => self.set_connector(epoch, op),
            Some(Kind::DeleteConnector(op)) => self.delete_connector(epoch, op),
            Some(Kind::ClaimConnector(op)) => self.claim_connector(epoch, proposer, op),
            Some(Kind::DelayPublish(op)) => self.delay_publish(epoch, op),
            Some(Kind::EndDelayed(op)) => self.end_delayed(proposer, op),
            Some(Kind::DeleteDelayed(op)) => self.delete_delayed(op),
            Some(Kind::FormQueues(op)) => self.form_queues(epoch, op),
            Some(Kind::ForgetOutgoing(op)) => self.forget_outgoing(op),
            Some(Kind::UseProtocol(op)) => self.use_protocol(epoch, op),
            Some(Kind::Restore(op)) => self.restore(epoch, proposer, op),
            Some(Kind::Part(op)) => self.keep_part(proposer, op),
            Some(Kind::LastPart(op)) => self.apply_parts(epoch, proposer, op),
            Some(Kind::DropParts(_)) => {
                self.table.parts.drop_of(proposer);
                Outcome::PartsDropped
            }
            Some(Kind::Tick(op)) => self.tick(epoch, op),
            Some(Kind::ExtendSessions(op)) => self.extend_sessions(op),
            Some(Kind::Checkpoint(_)) => Outcome::Checkpoint {
                index: epoch.index(),
            },
            // An older node decodes a new command as `None`, so its proposer must first call `Store::use_protocol`.
            Some(Kind::ClaimSession(_) | Kind::Fingerprints(_) | Kind::NodeSettings(_)) | None => {
                Outcome::Refused(Refusal::Malformed)
            }
        }
    }

    fn release(&mut self, op: &v1::ReleaseSession) -> Outcome {
        let broken = match self.owned(&op.client_id, op.epoch) {
            Ok(session) if session.connected => TableEvent::ConnectionBroken {
                client_id: session.client_id.clone(),
                node: session.node,
            },
            Ok(_) => return Outcome::Released,
            Err(refusal) => return Outcome::Refused(refusal),
        };
        if op.broken {
            self.applied.events.push(broken);
        }
        let reason = op.reason.as_str();
        let kept_reason = self.table.sessions.reasons.of(reason);
        let is_kind_fixed = self.table.queues_formed.is_some();
        self.table.sessions.update(&op.client_id, |session| {
            let expiry_seconds = op.expiry_seconds.unwrap_or(session.expiry_seconds);
            session.is_persistent |= !is_kind_fixed && expiry_seconds > 0;
            // An ordinary session has no queue, so it cannot outlive its connection.
            if session.is_persistent {
                session.expiry_seconds = expiry_seconds;
            }
            session.disconnected_reason = kept_reason;
            if op.discard_will {
                session.will = None;
            }
        });
        if op.expiry_seconds.is_some() {
            self.note_asked_expiry(&op.client_id, op.asked_expiry_seconds);
        }
        self.go_offline(&op.client_id, op.now_ms, reason, EndReason::Expired);
        Outcome::Released
    }

    /// Handles the end of a connection: the session ends or goes offline.
    /// [MQTT-3.1.2-8], [MQTT-3.1.2-10], [MQTT-3.1.2-23], 3.1.1 [MQTT-3.1.2-12]
    fn go_offline(&mut self, client_id: &str, now_ms: u64, reason: &str, end: EndReason) {
        self.end_suspended_will(client_id);
        let Some(session) = self.table.sessions.get(client_id) else {
            return;
        };
        if session.expiry_seconds == 0 {
            self.end_session(client_id, now_ms, reason, end);
            return;
        }
        // Routes depend on whether a subscriber is connected.
        let filters = session.subscriptions.iter().map(|s| s.filter.clone());
        self.applied.changed.filters.extend(filters);
        let (will, claim) = (self.allowed_will(session), (session.node, session.epoch));
        let delay_ms = will
            .as_ref()
            .map_or(0, |it| u64::from(it.will.delay_seconds) * 1000);
        self.announce(client_id, Change::Disconnected { reason }, now_ms);
        let reason = self.table.sessions.reasons.of(reason);
        let earlier_outages_seconds = self.table.session_clock.outages_seconds_before(now_ms);
        self.table.sessions.update(client_id, |session| {
            session.connected = false;
            session.disconnected_at_ms = now_ms;
            session.earlier_outages_seconds = earlier_outages_seconds;
            session.disconnected_reason = reason;
            match &mut session.will {
                Some(will) if delay_ms > 0 => will.due_ms = Some(now_ms.saturating_add(delay_ms)),
                will => *will = None,
            }
        });
        if let Some(will) = will.filter(|_| delay_ms == 0) {
            self.publish_will(&will, claim, now_ms);
        }
    }

    /// Ends a session; its will, if it has one, is due at once (§3.1.3.2.2). `why` is for an open connection.
    /// [MQTT-4.1.0-2]
    fn end_session(&mut self, client_id: &str, now_ms: u64, why: &str, reason: EndReason) {
        self.announce(client_id, Change::Disconnected { reason: why }, now_ms);
        let Some(session) = self.table.sessions.get(client_id) else {
            return;
        };
        let (node, epoch, client_id) = (session.node, session.epoch, session.client_id.clone());
        let will = self.allowed_will(session);
        self.remove(&client_id, reason);
        if let Some(will) = will {
            self.publish_will(&will, (node, epoch), now_ms);
        }
        self.applied.events.push(TableEvent::SessionEnded {
            client_id,
            node,
            epoch,
            reason,
        });
    }

    fn remove(&mut self, client_id: &str, reason: EndReason) {
        let Some(session) = self.table.sessions.remove(client_id) else {
            return;
        };
        self.table.take_suspension(client_id);
        for subscription in &session.subscriptions {
            self.table.subscribers.remove(subscription.route(&session));
            let filter = subscription.filter.clone();
            self.applied.changed.filters.push(filter);
        }
        let node = session.node;
        self.counted(node, Countable::SessionTerminated { session, reason });
    }

    /// Has the node `concerned` count an event in its metrics. If it is down, another node does, so that the cluster's
    /// totals stay correct.
    fn counted(&mut self, concerned: NodeId, what: Countable) {
        let by = match self.table.is_node_up(concerned) {
            true => concerned,
            false => self.lowest_up().unwrap_or(concerned),
        };
        self.applied.events.push(TableEvent::Counted { by, what });
    }

    fn end(&mut self, op: &v1::EndSession) -> Outcome {
        let Some(session) = self.table.sessions.get(&op.client_id) else {
            return Outcome::Refused(Refusal::NoSession);
        };
        let is_that_offline_one = |epoch: u64| session.epoch.0 == epoch && !session.connected;
        if !op.offline_epoch.is_none_or(is_that_offline_one) {
            return Outcome::Refused(Refusal::StaleEpoch);
        }
        let ended = Ended {
            node: session.node,
            epoch: session.epoch,
            connected: session.connected,
            attributes: session.attributes(),
        };
        let why = "ended by an administrator";
        self.end_session(&op.client_id, op.now_ms, why, EndReason::Administrator);
        Outcome::Ended(Box::new(ended))
    }

    fn owned(&self, client_id: &str, epoch: u64) -> Result<&Session, Refusal> {
        match self.table.sessions.get(client_id) {
            None => Err(Refusal::NoSession),
            Some(session) if session.epoch.0 != epoch => Err(Refusal::StaleEpoch),
            Some(session) => Ok(session),
        }
    }
}

enum Admission {
    Apply,
    Refuse(Refusal),
    /// The command has already been applied.
    Skip,
}
