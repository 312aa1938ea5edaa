//! Ends the denied subscriptions, wills and queued messages of offline sessions, after plugins or accounts have changed.
//!
//! A shard walks through its own sessions in the table, and through those of nodes that are down. It judges each by its
//! latest CONNECT. A session whose rights may depend on facts that the node no longer has is left to the review of its
//! next connection, because a wrong verdict would destroy messages.

use super::{
    removal::unsubscribe_op,
    revoke::{Change, drop_will_op, log_denied},
};
use crate::{
    account::Account,
    engine::Engine,
    ids::shard_of,
    queues::remove_denied,
    scheduler,
    shard::{
        Shard, ShardRef,
        policy::{
            access::ClientIdentity,
            rights::{Denied, Rights},
        },
    },
};
use futures::future::join_all;
use raftmq_plugin_api::Extensions;
use raftmq_proto::v1;
use raftmq_store::{
    queues::Claim,
    table::{Outcome, Refusal, Session, Table},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The sessions that one step reads from the table.
const STEP_SESSIONS: usize = 256;
/// The pause before a step is repeated, because the cluster has not decided on its commands.
const RETRY: Duration = Duration::from_millis(200);

/// An offline session, judged.
struct Absent {
    client_id: Arc<str>,
    claim: Claim,
    attributes: v1::ClientAttributes,
    denied: Denied,
    /// `None` leaves the queue as it is.
    rights: Option<Rights>,
}

/// Runs until it has seen all sessions, or a later change of the same kind has started another walk.
pub(super) async fn run(shard: ShardRef, change: Change) {
    let (engine, extensions, id) = {
        let shard = shard.lock();
        (
            shard.engine.clone(),
            shard.extensions.get().clone(),
            shard.id,
        )
    };
    let walks = &engine.observed.account_news[id.index()].walks;
    let walk = match change {
        Change::Table => Some(walks.fetch_add(1, Ordering::Relaxed) + 1),
        _ if extensions.accounts.is_empty() && !extensions.restricts_topics() => return,
        _ => None,
    };
    let is_latest = || match walk {
        Some(walk) => walks.load(Ordering::Relaxed) == walk,
        None => Arc::ptr_eq(&extensions, &engine.extensions.current()),
    };
    let mut after: Option<Arc<str>> = None;
    while is_latest() && !*engine.stopping.borrow() {
        let client_ids: Vec<_> = {
            let table = engine.store.table().read();
            let step = table.sessions_from(after.as_deref()).take(STEP_SESSIONS);
            step.map(|session| session.client_id.clone()).collect()
        };
        if client_ids.is_empty() {
            return;
        }
        if step(&shard, &engine, change, &client_ids).await {
            after = client_ids.last().cloned();
        }
    }
}

/// Judges only these sessions, after the accounts of their users have changed.
pub(super) async fn run_for(shard: ShardRef, client_ids: Vec<Arc<str>>) {
    let engine = shard.lock().engine.clone();
    for some in client_ids.chunks(STEP_SESSIONS) {
        while !*engine.stopping.borrow() && !step(&shard, &engine, Change::Table, some).await {}
    }
}

/// Returns `false` if the step must be repeated.
async fn step(shard: &ShardRef, engine: &Engine, change: Change, client_ids: &[Arc<str>]) -> bool {
    let extensions = engine.extensions.current();
    let judged = judge_step(&shard.lock(), &extensions, change, client_ids);
    let mut ends = Vec::with_capacity(judged.len());
    for absent in judged {
        ends.push(absent.end_denied(engine, &extensions));
    }
    let is_decided = !join_all(ends).await.contains(&None);
    match is_decided {
        true => scheduler::yield_now().await,
        false => tokio::time::sleep(RETRY).await,
    }
    is_decided
}

/// The sessions of the step that may have denied parts.
fn judge_step(
    shard: &Shard,
    extensions: &Arc<Extensions>,
    change: Change,
    client_ids: &[Arc<str>],
) -> Vec<Absent> {
    let engine = &shard.engine;
    let table = engine.store.table().read();
    let mut judged = Vec::new();
    let own = client_ids
        .iter()
        .filter(|id| shard_of(id, engine.mailboxes.len()) == shard.id);
    for session in own.filter_map(|client_id| table.session(client_id)) {
        let is_ours = session.node.0 == engine.node_id || !table.is_node_up(session.node);
        if is_ours && is_offline(shard, session) {
            judged.extend(judge_absent(shard, extensions, change, &table, session));
        }
    }
    judged
}

/// The table does not have the release of a connection that has just ended, for example with a revoked login.
fn is_offline(shard: &Shard, session: &Session) -> bool {
    !session.connected
        || shard
            .sessions
            .of_client(&session.client_id)
            .is_some_and(|entry| {
                entry.ownership.epoch() == session.epoch.0 && entry.connection.is_none()
            })
}

fn judge_absent(
    shard: &Shard,
    extensions: &Arc<Extensions>,
    change: Change,
    table: &Table,
    session: &Session,
) -> Option<Absent> {
    let client_id = &session.client_id;
    let entry = shard.sessions.of_client(client_id);
    let entry = entry.filter(|entry| entry.ownership.epoch() == session.epoch.0);
    let login = entry.and_then(|entry| entry.last_login);
    let attributes = session.attributes();
    let mut identity = ClientIdentity::of_absent(&attributes)?;
    identity.set_account(Account::of_session(&shard.engine, table, session));
    let (has_account, is_table_user) = (identity.account().is_some(), session.is_of_table_user());
    if !has_account && (is_table_user || change == Change::Table) {
        return None;
    }
    let user = table.accounts().login(&attributes.username);
    let is_disabled = is_table_user && user.is_some_and(|user| user.disabled);
    let who = identity.who(client_id);
    let stamp = login.and_then(|login| login.stamp);
    let loses_will = session.will().is_some()
        && (is_disabled || stamp.is_some_and(|stamp| extensions.revokes(&who, stamp)));
    let may_have_own_rules = match login {
        _ if is_table_user => false,
        Some(login) => login.has_own_rules,
        None => extensions
            .authenticators
            .iter()
            .any(|plugin| plugin.may_grant_rules()),
    };
    let is_judged = change != Change::Accounts
        && !may_have_own_rules
        && !raftmq_net::connect_request::is_reserved(client_id)
        && identity.is_restricted(extensions)
        && extensions
            .access
            .as_ref()
            .is_none_or(|rules| rules.can_judge_absent(&who));
    let mut rights =
        is_judged.then(|| Rights::new(client_id.clone(), identity, extensions.clone()));
    let mut denied = rights
        .as_mut()
        .map(|rights| rights.judge(table, session))
        .unwrap_or_default();
    denied.will |= loses_will;
    (is_judged || loses_will).then(|| Absent {
        client_id: client_id.clone(),
        claim: Claim {
            session: session.id,
            epoch: session.epoch.0,
        },
        attributes,
        denied,
        rights,
    })
}

impl Absent {
    /// Returns `None` if the cluster has not decided. The epoch protects a client that has returned meanwhile.
    async fn end_denied(self, engine: &Engine, extensions: &Extensions) -> Option<()> {
        let (client_id, epoch) = (&*self.client_id, self.claim.epoch);
        if !self.denied.is_empty() {
            log_denied(client_id, &self.denied);
        }
        let mut ops = Vec::from_iter(drop_will_op(engine, client_id, epoch, &self.denied));
        if !self.denied.subscriptions.is_empty() {
            ops.push(unsubscribe_op(
                client_id,
                epoch,
                self.denied.subscriptions.clone(),
            ));
        }
        for op in ops {
            if engine.proposer.propose(op).await.ok()? == Outcome::Refused(Refusal::NodeNotUp) {
                return None;
            }
        }
        let (Some(rights), true) = (&self.rights, engine.guards_users()) else {
            return Some(());
        };
        let attributes = &self.attributes;
        let reading = extensions
            .access
            .as_ref()
            .filter(|rules| rules.restricts_reading());
        let is_denied = |name: &str| {
            let by_rules =
                || !reading.is_some_and(|rules| rules.withholds(client_id, attributes, name));
            !rights.covers(name) || !rights.roles_on_receiving(name).unwrap_or_else(by_rules)
        };
        remove_denied(engine, self.claim, is_denied).await.ok()
    }
}
