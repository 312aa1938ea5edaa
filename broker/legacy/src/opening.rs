//! Opens inherited sessions for their clients.
//!
//! Only the journals know which packet identifiers a client holds. So a client cannot resume its session before the
//! group has every journal with a state of that session, or the journal's node is removed or replaced.

use super::{
    POLL,
    import::{REMINDER, progress_of, propose},
    journal::Move,
    plan::Plan,
    progress::Progress,
};
use raftmq_engine::{
    Engine,
    inherited::{awaited_on, awaits_import, limits_of_import},
};
use raftmq_store::{
    RecordsLost,
    queues::{Claim, Owner, Record, Records},
    table::Session,
};
use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

/// Time after which the log names the nodes that sessions wait for.
const FIRST_REMINDER: Duration = Duration::from_secs(2);
/// Sessions that are examined under one lock.
pub(super) const SLICE_SESSIONS: usize = 1024;

/// The clients whose sessions may await their import. No session begins to wait later.
pub(super) struct Awaiting<'e> {
    engine: &'e Engine,
    clients: Vec<Arc<str>>,
}

impl<'e> Awaiting<'e> {
    pub async fn find(engine: &'e Engine) -> Awaiting<'e> {
        let mut awaiting = Awaiting {
            engine,
            clients: Vec::new(),
        };
        let mut last = awaiting.find_after(None);
        while last.is_some() {
            tokio::task::yield_now().await;
            last = awaiting.find_after(last.as_deref());
        }
        awaiting
    }

    /// Examines one slice of the table, and returns its last client.
    fn find_after(&mut self, after: Option<&str>) -> Option<Arc<str>> {
        let queues = self.engine.store.queues().read();
        let table = self.engine.store.table().read();
        let mut last = None;
        for session in table.sessions_from(after).take(SLICE_SESSIONS) {
            if !session.is_restored && awaits_import(session, &table, &queues) {
                self.clients.push(session.client_id.clone());
            }
            last = Some(&session.client_id);
        }
        last.cloned()
    }

    /// Whether all sessions are known to be open or ended. Each call examines one slice at most.
    pub fn is_over(&mut self) -> bool {
        for _ in 0..SLICE_SESSIONS {
            let is_open = |client_id: &mut Arc<str>| awaited_on(self.engine, client_id).is_none();
            if self.clients.pop_if(is_open).is_none() {
                break;
            }
        }
        self.clients.is_empty()
    }

    /// Opens the sessions of this node. A session that has left a state on another member waits for that member.
    pub async fn open_own(&self, plan: &Plan) -> Result<(), RecordsLost> {
        let engine = self.engine;
        loop {
            let members = Members::of(engine);
            let mut incomplete = HashSet::new();
            for moved in plan.moves.values() {
                if let Move::Missing { client_id, node } = moved
                    && members.pending.contains(node)
                {
                    incomplete.insert(&**client_id);
                }
            }
            let is_complete = |session: &Session| match session.node.0 == engine.node_id {
                true => !incomplete.contains(&*session.client_id),
                false => members.is_abandoned(session),
            };
            self.open(&is_complete).await?;
            if incomplete.is_empty() {
                return Ok(());
            }
            members.wait_for_change(engine, || false).await;
        }
    }

    /// Opens sessions for which no journal will come, until none awaits its import.
    pub async fn open_abandoned(&mut self) -> Result<(), RecordsLost> {
        let engine = self.engine;
        while !self.is_over() {
            let members = Members::of(engine);
            self.open(&|session: &Session| members.is_abandoned(session))
                .await?;
            members.wait_for_change(engine, || self.is_over()).await;
        }
        tracing::info!("the upgrade is complete: all sessions are imported");
        Ok(())
    }

    async fn open(
        &self,
        is_complete: &(dyn Fn(&Session) -> bool + Sync),
    ) -> Result<(), RecordsLost> {
        for clients in self.clients.chunks(SLICE_SESSIONS) {
            let records = openings(self.engine, clients, is_complete);
            match records.is_empty() {
                true => tokio::task::yield_now().await,
                false => propose(self.engine, records).await?,
            }
        }
        Ok(())
    }
}

/// Each of these records counts once, so several nodes may propose it.
fn openings(
    engine: &Engine,
    clients: &[Arc<str>],
    is_complete: impl Fn(&Session) -> bool,
) -> Records {
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let mut records = Records::default();
    for session in clients
        .iter()
        .filter_map(|client_id| table.session(client_id))
    {
        if awaits_import(session, &table, &queues) && is_complete(session) && !session.is_restored {
            let owner = Owner {
                claim: Claim {
                    session: session.id,
                    epoch: session.epoch.0,
                },
                client_id: &session.client_id,
                node: session.node.0,
                limits: limits_of_import(engine, &table, session),
            };
            records.push(&Record::Imported {
                owner,
                unreleased: &[],
                deliveries: &[],
            });
        }
    }
    records
}

/// The members of the cluster at one moment.
#[derive(PartialEq, Eq)]
struct Members {
    all: BTreeSet<u64>,
    /// The group lacks their journals.
    pending: BTreeSet<u64>,
    down: BTreeSet<u64>,
}

impl Members {
    fn of(engine: &Engine) -> Members {
        let all: BTreeSet<u64> = engine.store.members().into_keys().collect();
        let (mut pending, mut down) = (all.clone(), all.clone());
        pending.retain(|node| progress_of(engine, *node) < Progress::Carried);
        down.retain(|node| !engine.store.table().read().is_node_up((*node).into()));
        Members { all, pending, down }
    }

    /// Whether the session's node cannot open it, and has nothing more to add to it.
    fn is_abandoned(&self, session: &Session) -> bool {
        let node = &session.node.0;
        !self.all.contains(node)
            || (self.down.contains(node) && (session.in_memory || self.pending.is_empty()))
    }

    async fn wait_for_change(&self, engine: &Engine, mut is_over: impl FnMut() -> bool) {
        let mut remind_at = Instant::now() + FIRST_REMINDER;
        while !is_over() && *self == Members::of(engine) {
            if remind_at <= Instant::now() {
                remind_at += REMINDER;
                for node in self.pending.intersection(&self.down) {
                    tracing::warn!(
                        "sessions wait for the journal of node {node}, and their clients are refused. Start that node \
                         with this version. If its disk is lost: raftmq ctl remove {node}, or raftmq ctl join {node} \
                         HOST:PORT"
                    );
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
