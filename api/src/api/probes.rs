//! Keeps requests from waiting for nodes that are down.
//!
//! A peer is *in doubt* while the cluster has declared it down, or while this node has no lease and so cannot learn of
//! that. Such a peer may still run, and then its answer tells the operator what is wrong. So one task probes it in the
//! background, and requests skip it only while those probes hang. A healthy cluster has no such task.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raftmq_api_types::Code;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::{Api, Asked, Member};
use crate::error::ApiError;
use crate::node::{Node, NodeError, PROBE_TIMEOUT};

/// The pause between two probes of a peer.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// A refused connection takes less time than this, also between distant sites. It is also the timeout of the first
/// probe of a node that is declared down, because that node has been silent for a whole lease already.
const PROMPT: Duration = Duration::from_millis(250);
/// How often a waiting request checks whether its peer has come into doubt.
const DOUBT_INTERVAL: Duration = Duration::from_millis(100);

/// The outcome of the latest probe.
#[derive(Debug, Clone)]
enum Contact {
    /// The peer has answered, or its first probe is under way.
    Answers,
    /// The probe has failed at once, so asking again costs no time.
    Refuses,
    /// The probe hangs, or has failed slowly.
    Silent(NodeError),
}

/// The peers that a task probes, by node identifier.
#[derive(Default)]
pub(super) struct Probes(Mutex<BTreeMap<u64, watch::Receiver<Contact>>>);

impl Probes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, watch::Receiver<Contact>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Api {
    pub(crate) fn is_declared_down(&self, id: u64) -> bool {
        let nodes = self.replicated().nodes();
        nodes.iter().any(|node| node.id == id && !node.is_up)
    }

    fn is_in_doubt(&self, id: u64) -> bool {
        id != self.own_id() && (self.is_declared_down(id) || !self.replicated().has_lease())
    }

    /// The outcome of the probes of a peer in doubt. Starts them if they do not run.
    fn contact(&self, id: u64) -> Option<watch::Receiver<Contact>> {
        if !self.is_in_doubt(id) || self.knows_its_cluster().is_err() {
            return None;
        }
        let mut probes = self.inner.probes.lock();
        let contact = probes.entry(id).or_insert_with(|| {
            let (sender, receiver) = watch::channel(Contact::Answers);
            tokio::spawn(self.clone().probe_while_in_doubt(id, sender));
            receiver
        });
        Some(contact.clone())
    }

    async fn probe_while_in_doubt(self, id: u64, contact: watch::Sender<Contact>) {
        let mut patience = match self.is_declared_down(id) {
            true => PROMPT,
            false => PROBE_TIMEOUT,
        };
        while self.is_in_doubt(id)
            && let Ok(member) = self.known_member(id)
        {
            let began = Instant::now();
            let mut probe = pin!(self.probe(&member));
            let outcome = match timeout(patience, &mut probe).await {
                Ok(outcome) => outcome,
                Err(_) => {
                    if !matches!(*contact.borrow(), Contact::Silent(_)) {
                        contact.send_replace(Contact::Silent(member.late(patience)));
                    }
                    probe.await
                }
            };
            contact.send_replace(match outcome {
                Ok(()) => Contact::Answers,
                Err(_) if began.elapsed() < PROMPT => Contact::Refuses,
                Err(error) => Contact::Silent(error),
            });
            patience = PROBE_TIMEOUT;
            sleep(PROBE_INTERVAL).await;
        }
        self.inner.probes.lock().remove(&id);
    }

    /// Asks a node a question that costs it no work.
    async fn probe(&self, member: &Member) -> Result<(), NodeError> {
        let deadline = self.config().peer_timeout.max(PROBE_TIMEOUT);
        let answer = member.ask(deadline, |node| {
            Box::pin(async move { node.broker().await })
        });
        answer.await.map(drop)
    }

    /// Resolves when a peer is in doubt and its probes hang. If that is known already, the first poll resolves.
    pub(super) async fn silence_of(&self, id: u64) -> NodeError {
        loop {
            let Some(mut contact) = self.contact(id) else {
                sleep(DOUBT_INTERVAL).await;
                continue;
            };
            if let Contact::Silent(error) = &*contact.borrow_and_update() {
                return error.clone();
            }
            if contact.changed().await.is_err() {
                sleep(DOUBT_INTERVAL).await;
            }
        }
    }

    /// Asks a question that can take long, such as a search. The node is unreachable only if it fails a probe
    /// meanwhile. Otherwise the time limit of the whole request applies.
    pub(crate) async fn ask_while_alive<T>(
        &self,
        member: &Member,
        question: impl FnOnce(Arc<dyn Node>) -> Asked<T>,
    ) -> Result<T, NodeError> {
        let failed_probe = async {
            loop {
                sleep(PROBE_INTERVAL).await;
                if let Err(error) = self.probe(member).await {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            silence = self.silence_of(member.id) => Err(silence),
            answer = question(member.node.clone()?) => answer,
            error = failed_probe => Err(error),
        }
    }

    fn fails_probes(&self, id: u64) -> bool {
        let contact = self.contact(id);
        contact.is_some_and(|contact| !matches!(*contact.borrow(), Contact::Answers))
    }

    /// Starts probing the peers in doubt, so that a later request finds the outcome.
    pub(crate) fn start_probes(&self) {
        for member in self.members() {
            self.contact(member.id);
        }
    }

    /// The peers that are declared down or fail their probes. Waits for none of them.
    ///
    /// A node without a lease can lack the changes of all peers. If each of them answers, it names them all.
    pub(crate) fn absent_nodes(&self) -> Vec<u64> {
        let ids = self.members().into_iter().map(|member| member.id);
        let peers = Vec::from_iter(ids.filter(|id| *id != self.own_id()));
        let mut absent = peers.clone();
        absent.retain(|id| self.fails_probes(*id) || self.is_declared_down(*id));
        match absent.is_empty() && !self.replicated().has_lease() {
            true => peers,
            false => absent,
        }
    }

    /// Fails if too few nodes answer to elect a leader, so that a request need not wait for one.
    pub(crate) fn require_quorum(&self) -> Result<(), ApiError> {
        if self.replicated().has_lease() {
            return Ok(());
        }
        let members = self.members();
        let failing = members.iter().filter(|member| self.fails_probes(member.id));
        let failing: Vec<_> = failing.map(|member| member.id.to_string()).collect();
        if 2 * failing.len() < members.len() {
            return Ok(());
        }
        let message = format!(
            "There is no leader, because the cluster has no quorum. Nodes that do not answer: {}.",
            failing.join(", ")
        );
        Err(ApiError::new(Code::NoLeader, message))
    }
}
