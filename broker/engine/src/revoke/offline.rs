//! Suspends the denied subscriptions and queued messages of offline sessions, and resumes those that are allowed again.
//!
//! A shard walks through its own sessions in the table, and through those of nodes that are down. It judges each by its
//! latest CONNECT. A session whose rights may depend on facts that the node no longer has keeps all its parts, and is left
//! to the review of its next connection. A walk acts only on the denials that a majority confirms. While the files
//! differ, it begins again whenever a node reports other rules.

use super::{
    connected::{Change, command_for},
    on_disk::count_denied,
    votes::Votes,
    withhold::{needs_reinstating, reinstate, withhold_denied},
};
use crate::{
    access::{
        account::Account,
        identity::ClientIdentity,
        rights::{Rights, Verdict},
    },
    node::{engine::Engine, ids::shard_of},
    scheduler,
    shard::{Shard, ShardRef},
};
use futures::future::join_all;
use raftmq_plugin_api::{Extensions, Receiver};
use raftmq_proto::v1;
use raftmq_store::{
    queues::{Claim, Queue, Queues},
    table::{Outcome, Refusal, Session, Suspension, Table},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The sessions that one step reads from the table.
const STEP_SESSIONS: usize = 256;
/// The pause before a step is repeated, because the cluster has not decided on its commands.
const RETRY: Duration = Duration::from_millis(200);

/// A walk passes the sessions twice. Reading a spill can take long, and must not hold up the suspension of other sessions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Memory,
    Disk,
}

impl Pass {
    const ALL: [Pass; 2] = [Pass::Memory, Pass::Disk];

    fn is_needed(self, engine: &Engine) -> bool {
        self == Pass::Memory || engine.store.queues().read().has_spills()
    }
}

/// An offline session, judged.
struct Absent {
    client_id: Arc<str>,
    claim: Claim,
    attributes: v1::ClientAttributes,
    verdict: Verdict,
    /// Whether the session gets back its withheld messages without a judgement.
    keeps_all: bool,
    /// Whether its spill may have denied messages that are worth a count.
    is_spill_read: bool,
    /// `None` if no rules are applied to the queue.
    rights: Option<Rights>,
    votes: Votes,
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
        _ if extensions.accounts.is_empty()
            && !extensions.restricts_topics()
            && !engine.has_suspended_parts() =>
        {
            return;
        }
        _ => None,
    };
    let is_latest = || match walk {
        Some(walk) => walks.load(Ordering::Relaxed) == walk,
        None => Arc::ptr_eq(&extensions, &engine.extensions.current()),
    };
    let goes_on = || is_latest() && !*engine.stopping.borrow();
    let other_rules =
        || engine.other_rules(&engine.store.table().read(), &engine.extensions.current());
    while goes_on() {
        let before = other_rules();
        for pass in Pass::ALL {
            walk_once(&shard, &engine, (change, pass), goes_on).await;
        }
        let is_unchanged = || other_rules().reports() == before.reports();
        // A revoked login ends only delayed wills, whatever the rules are. New reports start a walk for missed changes.
        if matches!(change, Change::Accounts | Change::Missed)
            || (before.is_agreed() && is_unchanged())
        {
            return;
        }
        while goes_on() && is_unchanged() {
            tokio::time::sleep(RETRY).await;
        }
    }
}

async fn walk_once(
    shard: &ShardRef,
    engine: &Engine,
    (change, pass): (Change, Pass),
    goes_on: impl Fn() -> bool,
) {
    let mut after: Option<Arc<str>> = None;
    while goes_on() && pass.is_needed(engine) {
        let client_ids: Vec<_> = {
            let table = engine.store.table().read();
            let step = table.sessions_from(after.as_deref()).take(STEP_SESSIONS);
            step.map(|session| session.client_id.clone()).collect()
        };
        if client_ids.is_empty() {
            return;
        }
        if step(shard, engine, (change, pass), &client_ids).await {
            after = client_ids.last().cloned();
        }
    }
}

/// Judges only these sessions.
pub(super) async fn run_for(shard: ShardRef, change: Change, client_ids: Vec<Arc<str>>) {
    let engine = shard.lock().engine.clone();
    for pass in Pass::ALL.into_iter().filter(|pass| pass.is_needed(&engine)) {
        for some in client_ids.chunks(STEP_SESSIONS) {
            while !*engine.stopping.borrow() && !step(&shard, &engine, (change, pass), some).await {
            }
        }
    }
}

/// Changes with the plugins and with the accounts.
fn rules_version(engine: &Engine) -> (u64, u64) {
    let accounts = engine.store.table().read().accounts().version();
    (engine.extensions.version(), accounts)
}

/// Returns `false` if the step must be repeated.
async fn step(
    shard: &ShardRef,
    engine: &Engine,
    (mut change, pass): (Change, Pass),
    client_ids: &[Arc<str>],
) -> bool {
    loop {
        let version = rules_version(engine);
        let extensions = engine.extensions.current();
        let judged = judge_step(&shard.lock(), &extensions, (change, pass), client_ids);
        let mut outcomes = Vec::with_capacity(judged.len());
        match pass {
            Pass::Memory => {
                let all = judged.into_iter().map(|it| it.enforce(engine, &extensions));
                outcomes = join_all(Vec::from_iter(all)).await;
            }
            Pass::Disk => {
                for absent in judged {
                    outcomes.push(absent.count_on_disk(engine, &extensions).await);
                }
            }
        }
        if outcomes.contains(&None) {
            tokio::time::sleep(RETRY).await;
            return false;
        }
        // The walk for a correction may have passed these sessions before the commands of this step took effect.
        let is_current = version == rules_version(engine);
        scheduler::yield_now().await;
        if is_current {
            return true;
        }
        change = Change::Missed;
    }
}

/// The sessions of the step that may have denied parts.
fn judge_step(
    shard: &Shard,
    extensions: &Arc<Extensions>,
    (change, pass): (Change, Pass),
    client_ids: &[Arc<str>],
) -> Vec<Absent> {
    let engine = &shard.engine;
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let mut judged = Vec::new();
    let own = client_ids
        .iter()
        .filter(|id| shard_of(id, engine.mailboxes.len()) == shard.id);
    for session in own.filter_map(|client_id| table.session(client_id)) {
        let is_ours = session.node.0 == engine.node_id || !table.is_node_up(session.node);
        let queue = queues.queue(session.id);
        let is_due = pass == Pass::Memory || queue.and_then(Queue::spill).is_some();
        if is_ours && is_due && is_offline(shard, session) {
            judged.extend(judge_absent(
                shard, extensions, change, &queues, &table, session,
            ));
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
    queues: &Queues,
    table: &Table,
    session: &Session,
) -> Option<Absent> {
    let client_id = &session.client_id;
    let suspension = table.suspension_of(client_id);
    let queue = queues.queue(session.id);
    let has_suspended = suspension.is_some()
        || queue.is_some_and(|queue| queue.withheld_count() > 0 || queue.denied().count > 0);
    if change == Change::Missed && !has_suspended {
        return None;
    }
    let entry = shard.sessions.of_client(client_id);
    let entry = entry.filter(|entry| entry.ownership.epoch() == session.epoch.0);
    let login = entry.and_then(|entry| entry.last_login);
    let attributes = session.attributes();
    let mut identity = ClientIdentity::of_absent(&attributes)?;
    identity.set_account(Account::of_session(&shard.engine, table, session));
    let (has_account, is_table_user) = (identity.account().is_some(), session.is_of_table_user());
    if !has_account && (is_table_user || (change == Change::Table && !has_suspended)) {
        return None;
    }
    let user = table.accounts().login(&attributes.username);
    let is_disabled = is_table_user && user.is_some_and(|user| user.disabled);
    // The access server decides before the node's rules, and is asked at the next CONNECT. Guards and roles still apply.
    identity.superuser |= extensions.access_server.is_some();
    let who = identity.who(client_id);
    let stamp = login.and_then(|login| login.stamp);
    let loses_will = session.will().is_some()
        && (is_disabled || stamp.is_some_and(|stamp| extensions.revokes(&who, stamp)));
    let may_have_own_rules = match login {
        _ if is_table_user => false,
        _ if extensions.access_server.is_some() => true,
        Some(login) => login.has_own_rules,
        None => extensions
            .authenticators
            .iter()
            .any(|plugin| plugin.may_grant_rules()),
    };
    let is_judged = change != Change::Accounts
        && !may_have_own_rules
        && !raftmq_net::connect_request::is_reserved(client_id)
        && (has_suspended || identity.is_restricted(extensions))
        && extensions
            .access
            .as_ref()
            .is_none_or(|rules| rules.can_judge_absent(&who));
    let has_denying_rule = identity
        .account()
        .is_some_and(|account| account.permissions().restricts_receiving())
        || (extensions.access.as_ref()).is_some_and(|rules| rules.restricts_reading());
    // The queue gets the quota of a changed role only later.
    let limits = identity.account().map(|it| it.permissions().limits());
    let is_limited =
        queue.is_some_and(Queue::has_own_limit) || limits.is_some_and(|it| it.queue_bytes > 0);
    // Without this condition, each change of any account would have all backlogs read.
    let is_spill_read = has_suspended || (has_denying_rule && is_limited);
    let others = shard.engine.other_rules(table, extensions);
    let votes = Votes::new(others, table, client_id, &identity, "");
    let mut rights =
        is_judged.then(|| Rights::new(client_id.clone(), identity, extensions.clone()));
    let mut verdict = rights
        .as_mut()
        .map(|rights| rights.judge(table, session))
        .unwrap_or_default();
    votes.reduce(&mut verdict);
    if loses_will {
        verdict.is_will_allowed = Some(false);
    }
    // The rules may have been corrected, and the client may sleep for longer than the grace time.
    let may_be_corrected =
        change == Change::Anything || (change == Change::Missed && login.is_none());
    let keeps_all = has_suspended && !is_judged && may_be_corrected;
    if keeps_all {
        verdict.allowed = suspension
            .into_iter()
            .flat_map(Suspension::subscriptions)
            .cloned()
            .collect();
    }
    (is_judged || loses_will || keeps_all).then(|| Absent {
        client_id: client_id.clone(),
        claim: Claim {
            session: session.id,
            epoch: session.epoch.0,
        },
        attributes,
        verdict,
        keeps_all,
        is_spill_read,
        rights,
        votes,
    })
}

impl Absent {
    /// Returns `None` if the cluster has not decided. The epoch protects a client that has returned meanwhile.
    async fn enforce(self, engine: &Engine, extensions: &Extensions) -> Option<()> {
        let (client_id, epoch) = (&*self.client_id, self.claim.epoch);
        if let Some(op) = command_for(engine, client_id, epoch, &self.verdict)
            && engine.proposer.propose(op).await.ok()? == Outcome::Refused(Refusal::NodeNotUp)
        {
            return None;
        }
        if self.keeps_all {
            return reinstate(engine, self.claim).await.ok();
        }
        let Some(rights) = &self.rights else {
            return Some(());
        };
        let receiver = Receiver::Stored(extensions.access.as_ref(), client_id, &self.attributes);
        let is_denied_here = |name: &str| rights.denies_message(receiver, name);
        let is_confirmed = |name: &str| is_denied_here(name) && self.votes.confirm_topic(name);
        let is_denied = |name: &str| is_confirmed(name) || self.votes.overrule_topic(name);
        if needs_reinstating(engine, self.claim.session, is_denied, is_confirmed) {
            reinstate(engine, self.claim).await.ok()?;
        }
        withhold_denied(engine, self.claim, is_confirmed).await.ok()
    }

    /// The same for the messages behind the head.
    async fn count_on_disk(self, engine: &Engine, extensions: &Extensions) -> Option<()> {
        if !self.is_spill_read || (self.rights.is_none() && !self.keeps_all) {
            return Some(());
        }
        let access = extensions.access.as_ref();
        let receiver = Receiver::Stored(access, &self.client_id, &self.attributes);
        let is_confirmed = |name: &str| {
            let is_denied_here = |rights: &Rights| rights.denies_message(receiver, name);
            self.rights.as_ref().is_some_and(is_denied_here) && self.votes.confirm_topic(name)
        };
        count_denied(engine, self.claim, is_confirmed).await.ok()
    }
}
