//! Adds the items of a backup. Nothing is replaced, so an import can be repeated.

use std::sync::Arc;

use raftmq_proto::v1::{self, backup_item::Kind};

use super::super::{Ban, Countable, Epoch, NodeId, Outcome, Refusal, Restored, retained};
use super::{Run, subscriptions};

/// Set in the ids of restored delayed messages, so that no later log position equals one.
const RESTORED_ID: u64 = 1 << 62;

type Effect = Result<Restored, Refusal>;

fn added(outcome: &Outcome) -> Effect {
    match outcome {
        Outcome::Refused(refusal) => Err(*refusal),
        _ => Ok(Restored::Added),
    }
}

impl Run<'_> {
    pub(super) fn restore(&mut self, epoch: Epoch, node: NodeId, op: &v1::Restore) -> Outcome {
        if !self.table.rules().imports_backups() {
            return Outcome::Refused(Refusal::Malformed);
        }
        let kind = op.item.as_ref().and_then(|item| item.kind.as_ref());
        let effect = match kind {
            Some(Kind::Retained(message)) => self.restore_retained(message, op.now_ms),
            Some(Kind::Ban(ban)) => self.restore_ban(ban, op.now_ms),
            Some(Kind::Delayed(delayed)) => self.restore_delayed(delayed, op.now_ms),
            Some(Kind::Session(saved)) => self.restore_session(epoch, node, saved, op.now_ms),
            Some(Kind::Account(item)) => self.restore_account(epoch, item, op.now_ms),
            Some(Kind::RemovedUser(saved)) => {
                let imported = self.table.accounts.import_removed(saved, epoch.0);
                imported.map_err(|_| Refusal::Malformed)
            }
            Some(Kind::PluginLoads(saved)) => Ok(self.table.restore_plugin_loads(saved)),
            Some(
                Kind::Queue(_)
                | Kind::Block(_)
                | Kind::Audit(_)
                | Kind::Stream(_)
                | Kind::Connector(_),
            )
            | None => Err(Refusal::Malformed),
        };
        effect.map_or_else(Outcome::Refused, Outcome::Restored)
    }

    fn restore_retained(&mut self, message: &v1::Message, now_ms: u64) -> Effect {
        if self.table.retained.get(&message.topic).is_some() {
            return Ok(Restored::Existing);
        }
        if retained::expires_at_ms(message).is_some_and(|at| at <= now_ms) {
            return Ok(Restored::Expired);
        }
        added(&self.keep_retained(message))
    }

    fn restore_ban(&mut self, saved: &v1::Ban, now_ms: u64) -> Effect {
        let ban = Ban::read(saved).ok_or(Refusal::Malformed)?;
        if self.table.bans.of(ban.of).contains_key(&ban.who) {
            return Ok(Restored::Existing);
        }
        if !ban.holds(now_ms) {
            return Ok(Restored::Expired);
        }
        Arc::make_mut(&mut self.table.bans).set(ban.clone())?;
        for client_id in self.connected_of(&ban) {
            self.disconnect_banned(&client_id, now_ms);
        }
        Ok(Restored::Added)
    }

    fn restore_delayed(&mut self, saved: &v1::TableDelayed, now_ms: u64) -> Effect {
        // The message may have been published already, by the old cluster or after an earlier import.
        if saved.due_ms <= now_ms {
            return Ok(Restored::Expired);
        }
        let is_same = |id| {
            let known = self.table.delayed.get(id)?;
            Some(saved.message.as_ref() == Some(&*known.message))
        };
        // A backup of another cluster can have used the id.
        let mut id = saved.id | RESTORED_ID;
        while is_same(id) == Some(false) {
            id = id.wrapping_add(1 << 48) | RESTORED_ID;
        }
        if [is_same(saved.id), is_same(id)].contains(&Some(true)) {
            return Ok(Restored::Existing);
        }
        let op = v1::DelayPublish {
            message: saved.message.clone(),
            due_ms: saved.due_ms,
            messages_max: u64::MAX,
            by_api: saved.by_api,
            user: saved.user.clone(),
        };
        added(&self.delay_publish(Epoch(id), &op))
    }

    fn restore_session(
        &mut self,
        epoch: Epoch,
        node: NodeId,
        saved: &v1::BackupSession,
        now_ms: u64,
    ) -> Effect {
        if self.table.sessions.get(&saved.client_id).is_some() {
            return Ok(Restored::Existing);
        }
        if !saved.subscriptions.iter().all(subscriptions::is_valid) {
            return Err(Refusal::InvalidTopic);
        }
        let claim = v1::ClaimSession {
            client_id: saved.client_id.clone(),
            node_id: node.0,
            expiry_seconds: saved.expiry_seconds,
            attributes: saved.attributes.clone(),
            now_ms: saved.created_at_ms,
            in_memory: saved.in_memory,
            ..Default::default()
        };
        let mut session = self.claimed(&claim, epoch);
        session.is_restored = true;
        session.connected = false;
        session.disconnected_at_ms = saved.disconnected_at_ms;
        // The outages of this cluster before the import did not keep the client away.
        session.earlier_outages_seconds = self.table.session_clock.outages_seconds();
        session.disconnected_reason = self.table.sessions.reasons.of("imported from a backup");
        // The removal of a user ends its sessions.
        let has_lost_user =
            session.is_of_table_user() && self.table.accounts.login(session.user_name()).is_none();
        if has_lost_user || !self.table.outlives(&session, now_ms) {
            return Ok(Restored::Expired);
        }
        for wanted in &saved.subscriptions {
            if let Some((made, _)) = session.subscribe(&mut self.table.subscribers, wanted) {
                self.applied.changed.filters.push(made.filter.clone());
            }
        }
        let session = self.table.sessions.insert(session);
        self.counted(node, Countable::SessionCreated(session));
        Ok(Restored::Added)
    }
}
