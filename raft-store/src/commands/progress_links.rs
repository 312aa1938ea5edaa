//! Following the applied indexes of the peers: one stream from each member of the cluster.

use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::v1 as proto;
use tokio::task::JoinHandle;

use crate::commands::fence::Fence;
use crate::commands::progress::Progress;
use crate::commands::settled::{Reach, Settled};
use crate::network::pool::{PeerPool, Purpose};
use crate::node::local::LocalNode;
use crate::raft::roles::Roles;
use crate::types::{Member, ServerMetrics};

/// Pause before a broken stream is opened again.
const RETRY: Duration = Duration::from_millis(50);
/// The time for a member's answer at its other address.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct ProgressLinks {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) roles: Roles,
    pub(crate) pool: Arc<PeerPool>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) settled: Arc<Settled>,
    pub(crate) fence: Arc<Fence>,
}

impl ProgressLinks {
    /// Keeps one stream per member, as the membership changes.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut metrics = self.roles.clone();
        let mut links: BTreeMap<u64, (Member, Link)> = BTreeMap::new();
        loop {
            let members = self.others(&metrics.borrow_and_update());
            links.retain(|id, (member, _)| members.get(id) == Some(member));
            for (id, member) in members {
                links.entry(id).or_insert_with(|| {
                    let follow = Arc::clone(&self).follow(id, member.clone());
                    (member, Link(tokio::spawn(follow)))
                });
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    fn others(&self, metrics: &ServerMetrics) -> BTreeMap<u64, Member> {
        let members = metrics.membership_config.membership().nodes();
        members
            .filter(|(id, _)| **id != self.local.raft_id)
            .map(|(id, member)| (*id, Member::clone(member)))
            .collect()
    }

    async fn follow(self: Arc<Self>, id: u64, member: Member) {
        loop {
            if let Err(status) = self.read(id, &member).await
                && self
                    .local
                    .peer_versions
                    .refusal(member.node_id, &status)
                    .is_none()
            {
                tracing::debug!(
                    peer = member.name,
                    reason = status.message(),
                    "the stream of applied indexes broke"
                );
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// A cluster that has moved as a whole has no leader that could record the new addresses. So the list of peers
    /// overrules an address from `ctl join` once the same data directory answers there instead.
    async fn search(&self, id: u64, member: &Member) {
        let Some(address) = self.pool.other_address_of(member) else {
            return;
        };
        if self.answers_at(&address, id, member).await
            && !self
                .answers_at(&self.pool.address_of(member), id, member)
                .await
        {
            tracing::info!(
                node = member.node_id,
                address,
                "a member answers at another address, which is used from now on"
            );
            self.pool.switch_address(member);
        }
    }

    async fn answers_at(&self, address: &str, id: u64, member: &Member) -> bool {
        let Ok(mut client) = self.pool.client(address, Purpose::Raft) else {
            return false;
        };
        let asked = client.hello(proto::HelloRequest {
            header: Some(self.local.header(id, &member.disk_id)),
            peers_hash: self.local.peers_hash,
        });
        let reply = tokio::time::timeout(SEARCH_TIMEOUT, asked).await;
        matches!(reply, Ok(Ok(reply)) if reply.get_ref().disk_id == member.disk_id)
    }

    async fn read(&self, id: u64, member: &Member) -> Result<(), tonic::Status> {
        let mut client = self.pool.client_of(member, Purpose::Raft)?;
        let header = Some(self.local.header(id, &member.disk_id));
        let opened = client.progress(proto::ProgressRequest { header }).await;
        // Every node opens this stream to every member, so it watches the connection for all of Raft's requests.
        if let Err(status) = &opened {
            self.pool.note_failure(member, Purpose::Raft, status);
            self.pool.note_failure(member, Purpose::Queues, status);
            self.search(id, member).await;
        }
        let mut reports = opened?.into_inner();
        // The node's large pledges end with its stream, also if this task is aborted.
        let _reporting = DropGuard::new(member.node_id, |node| self.settled.forget_large(node));
        while let Some(report) = reports.message().await? {
            let reach = Reach {
                applied: report.applied_index,
                settled: report.settled_index,
                large: report.large,
            };
            self.settled.set(member.node_id, reach);
            if self.progress.note_report(
                member.node_id,
                report.applied_index,
                report.ended_incarnation,
            ) {
                self.fence.advance();
            }
        }
        Ok(())
    }
}

/// Aborts its task on drop.
struct Link(JoinHandle<()>);

impl Drop for Link {
    fn drop(&mut self) {
        self.0.abort();
    }
}
