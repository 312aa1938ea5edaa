//! Logins and access rules can change during the lifetime of a connection or a session. The shard then disconnects the
//! clients whose login no longer holds, suspends the subscriptions and wills that the rules deny, and resumes those that
//! they allow again.
//!
//! The [review](crate::access::reading) withholds denied messages at once. The commands of this module follow,
//! and each patrol repeats them until the table has applied them. A denial that no majority
//! [confirms](super::votes) only withholds.

use super::{offline, votes::Votes};
use crate::{
    access::rights::Verdict,
    node::{account_news::AccountChanges, engine::Engine, ids::shard_of},
    scheduler,
    session::{entries::SessionKey, stream_readers::Source},
    shard::subscribe::{Subscriptions, removal::Cause},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_proto::v1;
use raftmq_store::{Slice, table::Outcome};
use raftmq_telemetry::log_limit::LogLimit;
use std::{sync::Arc, time::Instant};

/// Rate-limited, because one reload can concern every session.
static REVOKED: LogLimit = LogLimit::new(10);

/// The source of logins or rules that has changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Only the users of a login plugin.
    Accounts,
    /// A plugin was loaded, unloaded or reloaded.
    Anything,
    /// The accounts in the table.
    Table,
    /// Nothing that this node has seen. But it has started, or has inherited the sessions of a node that is down.
    Missed,
}

impl Subscriptions<'_> {
    /// Applies a change of the plugins to all sessions of the shard.
    pub(crate) fn revoke_all(&mut self, change: Change) {
        for key in self.deliverer.sessions.keys() {
            self.end_revoked_login(key);
            if change == Change::Anything {
                self.review_anew(key);
            }
        }
        self.me.spawn(|shard| offline::run(shard, change));
    }

    /// Judges the sessions that have suspended or withheld parts again.
    pub(crate) fn reconsider(&mut self) {
        for key in self.deliverer.sessions.connected_keys() {
            let Some(entry) = self.deliverer.sessions.get(key) else {
                continue;
            };
            let is_suspended = self
                .engine
                .store
                .table()
                .read()
                .suspension_of(&entry.client_id)
                .is_some();
            let cursor = entry.cursor.as_ref();
            if is_suspended
                || cursor
                    .is_some_and(|cursor| cursor.has_withheld(self.engine, self.deliverer.records))
            {
                self.review_anew(key);
            }
        }
        self.deliverer.output.wake();
        self.me.spawn(|shard| offline::run(shard, Change::Missed));
    }

    /// Judges the connected session again, if its queue has any messages.
    pub(crate) fn review_queue(&mut self, key: SessionKey) {
        let entry = self.deliverer.sessions.get(key);
        let cursor = entry.and_then(|entry| entry.connection.as_ref().and(entry.cursor.as_ref()));
        let has_messages = cursor.is_some_and(|cursor| {
            let queues = self.engine.store.queues().read();
            let queue = queues.queue(cursor.claim.session);
            queue.is_some_and(|queue| {
                queue.after(0).len() + queue.withheld_count() > 0 || queue.has_spill()
            })
        });
        if has_messages {
            self.review_anew(key);
        }
    }

    fn review_anew(&mut self, key: SessionKey) {
        if let Some(entry) = self.deliverer.sessions.get_mut(key) {
            entry.follow_server(self.engine, self.extensions, self.clock.now);
            let verdict =
                entry.begin_review(key, self.engine, self.extensions, self.deliverer.records);
            self.deliverer.hand_on_denied_jobs(key);
            self.enforce(key, verdict);
        }
    }

    /// Applies changes of the table's accounts. Returns whether they concern a session on any node.
    pub(crate) fn follow_accounts(&mut self, changes: &AccountChanges) -> bool {
        // A whole fleet can have one user. The walk through all sessions finds those in slices.
        let has_many_sessions = || {
            let table = self.engine.store.table().read();
            let mut sessions = changes.users.iter().flat_map(|it| table.sessions_of(it));
            sessions.nth(Slice::STEPS).is_some()
        };
        if changes.concern_everybody || has_many_sessions() {
            for key in self.deliverer.sessions.keys() {
                self.follow_account(key);
            }
            if changes.are_live {
                self.me.spawn(|shard| offline::run(shard, Change::Table));
            }
            return true;
        }
        let (mut keys, mut client_ids, mut has_sessions) =
            (Vec::new(), Vec::<Arc<str>>::new(), false);
        let (sessions, shards) = (&*self.deliverer.sessions, self.engine.mailboxes.len());
        for user in &changes.users {
            keys.extend(sessions.users.candidates(user));
            let table = self.engine.store.table().read();
            for session in table.sessions_of(user) {
                has_sessions = true;
                if shard_of(&session.client_id, shards) == self.deliverer.id {
                    keys.extend(
                        sessions
                            .find(&session.client_id)
                            .filter(|_| !session.connected),
                    );
                    client_ids.push(session.client_id.clone());
                }
            }
        }
        for key in keys {
            self.follow_account(key);
        }
        if changes.are_live && !client_ids.is_empty() {
            self.me
                .spawn(|shard| offline::run_for(shard, Change::Table, client_ids));
        }
        has_sessions
    }

    fn follow_account(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            // The next connection filters by its own rights.
            entry.read_filter = None;
            return;
        };
        let table = self.engine.store.table().read();
        let identity = &mut connection.identity;
        let has_new_roles =
            identity.follow(table.accounts(), &entry.client_id, &connection.listener);
        drop(table);
        if identity.is_withdrawn {
            self.end_revoked_login(key);
        } else if has_new_roles {
            let is_in_doubt = connection.has_withheld_output();
            self.review_anew(key);
            if is_in_doubt {
                let why = "the permissions of the client have changed while this node had no contact with a majority";
                self.disconnector().close(key, ReasonCode::ServerBusy, why);
            }
        }
    }

    /// Disconnects the client, without its will, if its login no longer holds.
    pub(crate) fn end_revoked_login(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let connection = entry.connection.as_deref();
        if !connection.is_some_and(|it| {
            it.identity
                .is_revoked(&entry.client_id, &it.listener, self.extensions)
        }) {
            return;
        }
        let reason = match connection.is_some_and(|it| it.identity.is_withdrawn) {
            true => ReasonCode::AdministrativeAction,
            false => ReasonCode::NotAuthorized,
        };
        if let Some(login) = &mut entry.last_login {
            login.is_will_denied = true;
        }
        let why = "the login of the client has been revoked";
        self.disconnector().close(key, reason, why);
    }

    /// Brings the table up to date for a connected session that is under review.
    pub(crate) fn review(&mut self, key: SessionKey) {
        let entry = self.deliverer.sessions.get_mut(key);
        if let Some(entry) = entry.filter(|entry| entry.connection.is_some()) {
            let verdict =
                entry.continue_review(self.engine, self.extensions, self.deliverer.records);
            self.enforce(key, verdict);
        }
    }

    fn enforce(&mut self, key: SessionKey, mut verdict: Verdict) {
        let entry = self.deliverer.sessions.get(key);
        let Some(entry) = entry.filter(|_| !verdict.is_empty() && self.engine.lease.is_held())
        else {
            return;
        };
        if let Some(connection) = &entry.connection {
            let votes =
                Votes::on_connection(self.engine, self.extensions, &entry.client_id, connection);
            // Jobs cannot wait with an ordinary member, so it leaves its group even in doubt.
            verdict.denied.retain(|denied| {
                (entry.cursor.is_none() && !denied.share.is_empty())
                    || votes.confirm_subscription(denied)
            });
        }
        let client_id = entry.client_id.clone();
        let epoch = entry.ownership.epoch();
        let Some(op) = command_for(self.engine, &client_id, epoch, &verdict) else {
            return;
        };
        let Some((removal, _)) = self.begin_removal(key, verdict.denied, Cause::Suspended) else {
            return;
        };
        let resumed = verdict
            .allowed
            .iter()
            .filter_map(|resumed| Source::new(&resumed.share, &resumed.filter));
        let resumed: Vec<_> = resumed.collect();
        let engine = self.engine.clone();
        let me = self.me.clone();
        scheduler::spawn(async move {
            let outcome = engine.proposer.propose(op).await.ok();
            me.enter(|shard| {
                let mut subscriptions = shard.subscriptions();
                if let Some(Outcome::Unsubscribed { existed }) = outcome {
                    subscriptions.finish_removal(removal, &existed);
                    subscriptions
                        .feeder()
                        .start_subscribed(key, |source| resumed.contains(source));
                    // The rules may have been corrected while the command was on its way.
                    subscriptions.review_anew(key);
                    subscriptions
                        .me
                        .spawn(|shard| offline::run_for(shard, Change::Missed, vec![client_id]));
                }
            });
        });
    }
}

/// The command that applies a verdict, unless that is empty. Logs it.
pub(super) fn command_for(
    engine: &Engine,
    client_id: &str,
    epoch: u64,
    verdict: &Verdict,
) -> Option<v1::Op> {
    if verdict.is_empty() {
        return None;
    }
    log(client_id, verdict);
    let kind = Some(v1::op::Kind::Suspend(v1::Suspend {
        client_id: client_id.to_owned(),
        epoch,
        denied: verdict.denied.clone(),
        allowed: verdict.allowed.clone(),
        is_will_allowed: verdict.is_will_allowed,
        until_ms: engine.end_of_grace_ms(),
    }));
    Some(v1::Op { kind })
}

fn log(client_id: &str, verdict: &Verdict) {
    let Some(left_out) = REVOKED.admit(Instant::now()) else {
        return;
    };
    let left_out = Some(left_out).filter(|count| *count > 0);
    for (subscriptions, message) in [
        (
            &verdict.denied,
            "subscriptions suspended: access rules deny them to their client now",
        ),
        (
            &verdict.allowed,
            "subscriptions resumed: access rules allow them again",
        ),
    ] {
        if let Some(first) = subscriptions.first() {
            tracing::info!(
                client_id,
                first = first.filter,
                count = subscriptions.len(),
                left_out,
                "{message}"
            );
        }
    }
    if verdict.denies_will() {
        tracing::info!(
            client_id,
            left_out,
            "a will is withheld: its client may no longer publish it"
        );
    }
}
