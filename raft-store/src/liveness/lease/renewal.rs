//! Periodically requests a lease from the leader.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1 as proto;
use tonic::{Status, Streaming};

use crate::clock::{Moment, millis};
use crate::commands::fence::Fence;
use crate::commands::progress::Progress;
use crate::config::Timing;
use crate::liveness::leader_duties::LeaderDuties;
use crate::network::exchanges::Exchanges;
use crate::node::lease::Lease;
use crate::node::local::LocalNode;
use crate::queue_log::health::Health;
use crate::raft::abdication::QueueHealth;
use crate::raft::leader::{Leader, LeaderLink};
use crate::storage::failure::Failure;
use crate::stream_copy::StreamCopy;
use crate::types::Member;

/// Initial backoff after a failed request; doubles with each further failure. Short, because a new leader refuses
/// leases only for a few milliseconds.
const RETRY: Duration = Duration::from_millis(10);

type Stream = Exchanges<proto::LeaseRequest, Streaming<proto::LeaseReply>>;

pub(crate) struct Renewal {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) leader: LeaderLink,
    pub(crate) leases: Arc<LeaderDuties>,
    pub(crate) lease: Lease,
    pub(crate) progress: Arc<Progress>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) queue_health: Arc<Health>,
    pub(crate) stream_copy: Arc<StreamCopy>,
    pub(crate) failure: Failure,
    pub(crate) timing: Timing,
    /// With the leader's Raft id. Present only between two requests, so a late reply never counts for a later one.
    pub(crate) stream: Mutex<Option<(u64, Stream)>>,
}

impl Renewal {
    pub(crate) async fn run(self) {
        let mut metrics = self.leader.roles.clone();
        let mut lives = self.leases.lives.subscribe();
        let mut retry = RETRY;
        loop {
            if self.failure.reason().is_some() {
                self.lease.revoke();
                return;
            }
            let serves = self.local.is_up()
                && !self.local.is_leaving()
                && !self.local.has_given_up()
                && !self.local.is_removed();
            let spare_bytes = self.queue_health.measure();
            let asked = Moment::now();
            let has_lease = tokio::select! {
                renewed = self.renew(spare_bytes), if serves => renewed,
                // Stop waiting for the old leader's answer when the leader changes.
                changed = metrics.changed(), if serves => match changed {
                    Ok(()) => { retry = RETRY; continue }
                    Err(_) => return,
                },
                // The time takes two requests, so the second one follows soon.
                () = self.greet(), if !serves => self.leases.time.is_known(),
                Ok(()) = lives.changed(), if !serves => continue,
            };
            let pause = if !has_lease {
                retry.min(self.timing.lease_renewal)
            } else if Moment::now().since(asked) > self.timing.lease_renewal {
                // The lease of a distant leader has little more left than the time for the next answer.
                Duration::ZERO
            } else {
                until_tick(self.timing.lease_renewal).min(self.latest_renewal())
            };
            retry = if has_lease { RETRY } else { pause * 2 };
            // A new leader, or this node's own NodeUp, is a reason to ask at once.
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                changed = metrics.changed() => match changed {
                    Ok(()) => retry = RETRY,
                    Err(_) => return,
                },
                changed = lives.changed() => if changed.is_err() { return },
                _ = self.failure.failed() => {}
            }
        }
    }

    /// The longest pause that the present lease allows. A leader with other settings can grant a shorter one than this
    /// node expects.
    fn latest_renewal(&self) -> Duration {
        let left = self.lease.end().map(|end| end.since(Moment::now()));
        left.map_or(Duration::MAX, |left| {
            (left / 4).max(Timing::default().lease_renewal)
        })
    }

    /// Returns whether the lease was extended.
    async fn renew(&self, spare_bytes: i64) -> bool {
        let incarnation = self.local.incarnation();
        let applied = self.progress.own();
        let sent = Moment::now();
        let granted = match self.leader.current() {
            None => return false,
            Some(Leader::ThisNode) => {
                self.lease
                    .cut(sent + self.local.peer_timings.shortest(&self.timing).lease);
                let (node_id, health) = (self.local.node_id, &self.queue_health);
                let granted = self.leases.grant((node_id, incarnation), applied);
                granted.inspect(|_| {
                    health.heard(
                        health.report_to(
                            node_id,
                            (spare_bytes, health.disk()),
                            Some(health.shares()),
                        ),
                        sent,
                    )
                })
            }
            Some(Leader::Other(id, member)) => {
                let asked = self.ask(id, &member, incarnation, applied, spare_bytes);
                tokio::time::timeout(self.request_timeout(), asked)
                    .await
                    .unwrap_or(Err("no answer".into()))
            }
        };
        match granted {
            Ok(span) => {
                self.lease.extend(incarnation, sent + span);
                true
            }
            Err(reason) => {
                tracing::debug!(reason, "no lease");
                false
            }
        }
    }

    /// Shows the leader that this node reaches it, without asking for a lease: see `abdication`.
    async fn greet(&self) {
        if let Some(Leader::Other(id, member)) = self.leader.current()
            && !self.local.is_removed()
        {
            let asked = self.ask(id, &member, 0, 0, 0);
            let _ = tokio::time::timeout(self.request_timeout(), asked).await;
        }
    }

    /// A round trip may take two intervals, as in [`Timing::quick_answer`].
    fn request_timeout(&self) -> Duration {
        self.timing.lease_renewal * 5 / 2
    }

    async fn exchange(
        &self,
        id: u64,
        member: &Member,
        request: proto::LeaseRequest,
    ) -> Result<proto::LeaseReply, Status> {
        let open = self.stream.lock().take().filter(|(to, _)| *to == id);
        let (reply, stream) = match open {
            Some((_, mut stream)) => (stream.ask(request).await?, stream),
            None => {
                let (mut client, _) = self.leader.client(id, member)?;
                let mut stream = Exchanges::open(request, |all| client.leases(all)).await?;
                (stream.reply().await?, stream)
            }
        };
        *self.stream.lock() = Some((id, stream));
        Ok(reply)
    }

    async fn ask(
        &self,
        id: u64,
        member: &Member,
        incarnation: u64,
        applied_index: u64,
        spare_bytes: i64,
    ) -> Result<Duration, String> {
        let disk = self.queue_health.disk();
        let request = proto::LeaseRequest {
            header: Some(self.local.header(id, &member.disk_id)),
            node_id: self.local.node_id,
            incarnation,
            applied_index,
            spare_bytes,
            disk_bytes: disk.bytes,
            disk_id: disk.id,
            shares: Some(self.queue_health.shares()),
            copy: self.stream_copy.own_progress(),
            is_stalled: self.queue_health.is_stalled(),
            flush_us: u64::try_from(self.queue_health.flush_times().average.as_micros()).ok(),
            clock: Some(self.leases.time.report()),
            heartbeat_ms: millis(self.timing.heartbeat),
            lease_ms: millis(self.timing.lease),
        };
        let asked_at = Moment::now();
        let reply = self
            .exchange(id, member, request)
            .await
            .map_err(|status| status.message().to_owned())?;
        if reply.lease_ms > 0 {
            self.lease
                .cut(asked_at + Duration::from_millis(reply.lease_ms));
        }
        if let Some(time) = reply.time {
            self.leases.time.follow(time, asked_at);
        }
        if let Some(report) = reply.queues {
            self.queue_health.heard(report, asked_at);
        }
        self.stream_copy.heard(reply.copies);
        let mut grown = false;
        for node in reply
            .progress
            .iter()
            .filter(|node| node.node_id != self.local.node_id)
        {
            grown |=
                self.progress
                    .note_report(node.node_id, node.applied_index, node.ended_incarnation);
        }
        if grown {
            self.fence.advance();
        }
        match reply.result {
            Some(proto::lease_reply::Result::GrantedUs(span)) => Ok(Duration::from_micros(span)),
            Some(proto::lease_reply::Result::Refused(reason)) => Err(reason),
            None => Err("the answer is empty".into()),
        }
    }
}
