//! Wiring a store: the only place that knows all of its parts.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_platform::clock::until_tick;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::open::{Opened, reserve};
use super::{Inner, Store, queue_wiring};
use crate::clock::Moment;
use crate::commands::applied::Followers;
use crate::commands::batcher::in_flight::InFlight;
use crate::commands::batcher::sender::Sender;
use crate::commands::batcher::{ProposalQueue, Taker};
use crate::commands::progress_links::ProgressLinks;
use crate::compaction::Compaction;
use crate::config::StoreConfig;
use crate::error::{OpenError, ProposeError};
use crate::liveness::catch_up::CatchUp;
use crate::liveness::incarnation::LifeCycle;
use crate::liveness::leader_duties::LeaderDuties;
use crate::liveness::lease::renewal::Renewal;
use crate::liveness::limping::{pings::Pings, relief::Relief};
use crate::membership::formation::{Formation, Forming};
use crate::membership::recall::Recall;
use crate::membership::{Members, removal_watch};
use crate::network::pool::PeerPool;
use crate::network::process_exits::ProcessExits;
use crate::node::local::LocalNode;
use crate::queue_log::leadership::Leadership;
use crate::queue_log::{self, QueueLog};
use crate::raft::abdication::{Abdication, Served};
use crate::raft::client::Network;
use crate::raft::election::{Election, Search};
use crate::raft::groups::{Group, Groups};
use crate::raft::leader::{LeaderLink, LeaderSeen};
use crate::raft::leadership_transfer::LeadershipTransfer;
use crate::raft::roles::Roles;
use crate::raft::{heartbeats, step_down};
use crate::rollback::origin::Origin;
use crate::rollback::review::Review;
use crate::service::ServiceParts;
use crate::service::admission::Admission;
use crate::storage::failure::Failure;
use crate::stream_copy::Copier;
use crate::time::Timekeeper;
use crate::types::TABLE_GROUP;

/// Interval between checks for timed-out proposals.
const EXPIRE: Duration = Duration::from_millis(100);

/// Starts Raft and the background tasks on an opened data directory.
pub(super) async fn start(config: StoreConfig, opened: Opened) -> Result<Store, OpenError> {
    let pool =
        Arc::new(PeerPool::new(&config.peers).dialing(config.dialer.clone(), &config.timing));
    let process_exits = ProcessExits::default();
    let network = Network {
        group: TABLE_GROUP,
        local: Arc::clone(&opened.local),
        pool,
        addresses: None,
        contact: Arc::default(),
        receivers: Arc::default(),
        process_exits: process_exits.clone(),
        leader_seen: LeaderSeen::default(),
        timing: config.timing.clone(),
    };
    let Opened {
        local,
        table,
        queues,
        failure,
        time,
        is_reachable,
    } = opened;
    // Neither state reads the other while no life is up. Both replays end before an error releases the directory.
    let (table, queues) = tokio::join!(Box::pin(table.replay()), Box::pin(queues.replay()));
    let (table, queues) = (table?, queues?);
    let followers = Arc::clone(&table.state);
    let table = Group::start(&config.limits, network, table).await?;
    followers.replayed();
    let (queues, copier) = queue_wiring::start(&config, &table, queues).await?;
    let parts = Parts {
        config,
        is_reachable,
        local,
        followers,
        failure,
        time,
        process_exits,
        table,
        queues,
    };
    Ok(parts.start(copier))
}

/// The components that the background tasks share.
struct Parts {
    config: StoreConfig,
    /// See [`Forming::is_reachable`].
    is_reachable: bool,
    local: Arc<LocalNode>,
    followers: Arc<Followers>,
    failure: Failure,
    time: Arc<Timekeeper>,
    process_exits: ProcessExits,
    table: Group,
    queues: QueueLog,
}

impl Parts {
    fn start(self, copier: Copier) -> Store {
        let (queue, taker) = ProposalQueue::new(&self.config.limits, self.config.timing.propose);
        let queue = queue.within(Arc::clone(&self.followers.table));
        let leader_seen = self.table.leader_seen.clone();
        let leases = self.leader_duties(&queue, &leader_seen);
        let search = Search::default();
        let (formation, formed) = watch::channel(Formation::Waiting("starting".into()));
        let hand_over = self.hand_over();
        let members = self.members(&queue, &hand_over);
        let service = self.service(&leases, &leader_seen, &members);
        let abdication = Abdication {
            transfer: Arc::clone(&hand_over),
            served: service.served.clone(),
            queue_health: Arc::clone(&self.queues.health) as _,
        };
        let relief = Relief {
            duties: Arc::clone(&leases),
            transfer: Arc::clone(&hand_over),
            auto_drain: self.config.auto_drain,
            drain_delay: self.config.timing.drain_delay,
        };
        let mut tasks = vec![
            tokio::spawn(relief.run()),
            tokio::spawn(Arc::clone(&leases.pings).run()),
            tokio::spawn(Arc::clone(&leases).run()),
            tokio::spawn(abdication.run()),
            tokio::spawn(step_down::run(self.table.leader.clone())),
            tokio::spawn(step_down::run(self.queues.group.leader.clone())),
            tokio::spawn(Arc::clone(&members).run()),
            tokio::spawn(Arc::clone(&members).manage()),
            tokio::spawn(self.sender(taker).run()),
            tokio::spawn(self.election(&leases, &search).run()),
            tokio::spawn(heartbeats::run(
                self.table.leader.clone(),
                self.config.timing.clone(),
            )),
            tokio::spawn(self.renewal(leases).run()),
            tokio::spawn(self.forming(formation).run()),
            tokio::spawn(copier.run()),
            tokio::spawn(Arc::clone(&self.time).run()),
            tokio::spawn(queue_wiring::scan_streams(self.queues.clone())),
        ];
        tasks.extend(self.life_tasks(&queue, formed.clone()));
        tasks.push(tokio::spawn(removal_watch::run(
            self.table.leader.clone(),
            self.followers.lives.clone(),
        )));
        tasks.extend(self.upkeep_tasks());
        if self.config.peers.len() == 1 {
            tasks.push(tokio::spawn(warn_of_unlisted_members(
                self.table.leader.roles.clone(),
                Arc::clone(&self.local),
            )));
        }
        tasks.extend(self.queue_tasks(&queue));
        let inner = Inner {
            local: self.local,
            origin: Origin::of(&self.config.data_dir),
            peers: self.config.peers,
            timing: self.config.timing,
            failure: self.failure,
            log: self.table.log,
            followers: self.followers,
            queues: self.queues,
            leader: self.table.leader,
            search,
            contact: self.table.contact,
            queue,
            read_index: self.table.read_index,
            formation: formed,
            service,
            members,
            hand_over,
            tasks: Mutex::new(tasks),
        };
        let store = Store {
            inner: Arc::new(inner),
        };
        tokio::spawn(warn_of_peers_outside(
            Arc::downgrade(&store.inner),
            store.inner.formation.clone(),
        ));
        store
    }

    fn leader_duties(&self, queue: &ProposalQueue, leader_seen: &LeaderSeen) -> Arc<LeaderDuties> {
        Arc::new(LeaderDuties {
            local: Arc::clone(&self.local),
            leader: self.table.leader.clone(),
            leader_seen: leader_seen.clone(),
            queue: queue.clone(),
            contact: Arc::clone(&self.table.contact),
            process_exits: self.process_exits.clone(),
            progress: Arc::clone(&self.followers.progress),
            fence: Arc::clone(&self.followers.fence),
            table: Arc::clone(&self.followers.table),
            lives: self.followers.lives.clone(),
            timing: self.config.timing.clone(),
            time: Arc::clone(&self.time),
            started: Moment::now(),
            is_restart: !self.table.log.is_pristine(),
            grantor: Mutex::new(None),
            last_tick: Mutex::new(None),
            outage: Mutex::default(),
            pings: Pings::new(
                self.table.clone(),
                Arc::clone(&self.followers),
                self.config.timing.clone(),
            ),
            evicted: Mutex::default(),
            is_to_blame: tokio::sync::Notify::new(),
        })
    }

    fn service(
        &self,
        leases: &Arc<LeaderDuties>,
        leader_seen: &LeaderSeen,
        members: &Arc<Members>,
    ) -> Arc<ServiceParts> {
        Arc::new(ServiceParts {
            local: Arc::clone(&self.local),
            admission: Admission::new(Arc::clone(&self.local), Arc::clone(&self.followers.table)),
            raft: self.table.leader.raft.clone(),
            log: self.table.log.clone(),
            leases: Arc::clone(leases),
            leader_seen: leader_seen.clone(),
            progress: Arc::clone(&self.followers.progress),
            settled: Arc::clone(&self.followers.settled),
            queue_health: Arc::clone(&self.queues.health),
            stream_copy: Arc::clone(&self.queues.copy),
            voting: tokio::sync::Mutex::default(),
            vote_timeout: self.config.timing.answer(),
            groups: Groups::default()
                .with(self.table.clone())
                .with(self.queues.group.clone()),
            failure: self.failure.clone(),
            members: Arc::clone(members),
            recall: Recall::new(
                self.table.leader.clone(),
                self.followers.lease.clone(),
                self.config.timing.recall,
            ),
            served: Served::default(),
        })
    }

    fn hand_over(&self) -> Arc<LeadershipTransfer> {
        Arc::new(LeadershipTransfer {
            local: Arc::clone(&self.local),
            leader: self.table.leader.clone(),
            table: Arc::clone(&self.followers.table),
            timing: self.config.timing.clone(),
            contact: Arc::clone(&self.table.contact),
            lock: tokio::sync::Mutex::default(),
        })
    }

    fn members(&self, queue: &ProposalQueue, hand_over: &Arc<LeadershipTransfer>) -> Arc<Members> {
        Arc::new(Members {
            hand_over: Arc::clone(hand_over),
            local: Arc::clone(&self.local),
            leader: self.table.leader.clone(),
            table: Arc::clone(&self.followers.table),
            lives: self.followers.lives.clone(),
            queue: queue.clone(),
            queues: self.queues.group.clone(),
            stream_copy: Arc::clone(&self.queues.copy),
            changing: tokio::sync::Mutex::default(),
            stops: parking_lot::Mutex::default(),
        })
    }

    fn sender(&self, taker: Taker) -> Sender {
        let in_flight: Arc<InFlight> = Arc::clone(&self.followers.in_flight);
        Sender::new(
            Arc::clone(&self.local),
            taker,
            in_flight,
            self.table.leader.clone(),
            self.config.limits.clone(),
        )
    }

    fn renewal(&self, leases: Arc<LeaderDuties>) -> Renewal {
        Renewal {
            stream: Mutex::default(),
            local: Arc::clone(&self.local),
            leader: self.table.leader.clone(),
            leases,
            stream_copy: Arc::clone(&self.queues.copy),
            queue_health: Arc::clone(&self.queues.health),
            lease: self.followers.lease.clone(),
            progress: Arc::clone(&self.followers.progress),
            fence: Arc::clone(&self.followers.fence),
            failure: self.failure.clone(),
            timing: self.config.timing.clone(),
        }
    }

    fn forming(&self, state: watch::Sender<Formation>) -> Forming {
        Forming {
            local: Arc::clone(&self.local),
            raft: self.table.leader.raft.clone(),
            roles: self.table.leader.roles.clone(),
            pool: Arc::clone(&self.table.leader.pool),
            peers: self.config.peers.clone(),
            joins: self.config.joins,
            is_reachable: self.is_reachable,
            timing: self.config.timing.clone(),
            state,
        }
    }

    /// Spawns the tasks that manage this node's life and follow the other nodes' progress.
    fn life_tasks(
        &self,
        queue: &ProposalQueue,
        mut formed: watch::Receiver<Formation>,
    ) -> [JoinHandle<()>; 3] {
        // A recovered node has a report without a life. It shows which files the node has had, and must stay.
        let own = self.local.node_id.into();
        let has_report = self.followers.table.read().fingerprints_of(own).is_some();
        let life = LifeCycle {
            fingerprints: if has_report {
                Vec::new()
            } else {
                self.config.fingerprints.clone()
            },
            local: Arc::clone(&self.local),
            lives: self.followers.lives.clone(),
            queue: queue.clone(),
            failure: self.failure.clone(),
        };
        let links = Arc::new(ProgressLinks {
            local: Arc::clone(&self.local),
            roles: self.table.leader.roles.clone(),
            pool: Arc::clone(&self.table.leader.pool),
            progress: Arc::clone(&self.followers.progress),
            settled: Arc::clone(&self.followers.settled),
            fence: Arc::clone(&self.followers.fence),
        });
        let time = Arc::clone(&self.time);
        let leader = self.table.leader.clone();
        let formed = async move {
            let _ = formed.wait_for(|state| *state == Formation::Formed).await;
            // The announcement ends the connections of the earlier life, whose expiry counts from its time.
            time.known().await;
            leader.founding_version()
        };
        let catch_up = CatchUp {
            table: self.table.clone(),
            progress: Arc::clone(&self.followers.progress),
            queues: self.queues.clone(),
        };
        let review = Review {
            table: self.table.leader.clone(),
            catch_up: catch_up.clone(),
            origin: Origin::of(&self.config.data_dir),
            timing: self.config.timing.clone(),
            failure: self.failure.clone(),
        };
        let life = async move { life.run(formed, || catch_up.run()).await };
        [
            tokio::spawn(life),
            tokio::spawn(review.run()),
            tokio::spawn(links.run()),
        ]
    }

    fn election(&self, leases: &Arc<LeaderDuties>, search: &Search) -> Election {
        Election {
            leader: self.table.leader.clone(),
            leader_seen: self.table.leader_seen.clone(),
            activity: Arc::clone(leases) as _,
            started: leases.started,
            search: search.clone(),
            timing: self.config.timing.clone(),
        }
    }

    fn queue_tasks(&self, commands: &ProposalQueue) -> [JoinHandle<()>; 3] {
        let sender = queue_log::sender::Sender {
            commit_delay: self.config.timing.commit_delay,
            proposals: Arc::clone(&self.queues.replica.proposals),
            leader: self.queues.group.leader.clone(),
            health: Arc::clone(&self.queues.health),
            lease: self.followers.lease.clone(),
        };
        let leadership = Leadership {
            table: self.table.clone(),
            queues: self.queues.group.clone(),
            followers: Arc::clone(&self.followers),
            commands: commands.clone(),
            is_leader: Arc::clone(&self.queues.is_leader),
            timing: self.config.timing.clone(),
            failure: self.failure.clone(),
        };
        let stop = queue_wiring::stop_on_failure(self.queues.clone(), self.failure.clone());
        [
            tokio::spawn(sender.run()),
            tokio::spawn(leadership.run()),
            tokio::spawn(stop),
        ]
    }

    fn upkeep_tasks(&self) -> [JoinHandle<()>; 3] {
        let compaction = Compaction {
            state: Arc::clone(&self.followers.table),
            table: self.table.clone(),
            queues: self.queues.group.clone(),
            replica: Arc::clone(&self.queues.replica),
            lives: self.followers.lives.clone(),
            limits: self.config.limits.clone(),
            reserve: reserve(&self.config),
            failure: self.failure.clone(),
        };
        let followers = Arc::clone(&self.followers);
        let stop = stop_on_failure(
            self.failure.clone(),
            Arc::clone(&followers),
            self.table.leader.clone(),
        );
        [
            tokio::spawn(compaction.run()),
            tokio::spawn(expire_late_answers(Arc::clone(&followers))),
            tokio::spawn(stop),
        ]
    }
}

/// Warns once, as soon as this node is a member.
async fn warn_of_peers_outside(inner: Weak<Inner>, mut formed: watch::Receiver<Formation>) {
    let formed = formed.wait_for(|state| *state == Formation::Formed).await;
    if formed.is_ok()
        && let Some(inner) = inner.upgrade()
    {
        Store { inner }.warn_of_peers_outside();
    }
}

/// Warns once, as soon as a node that lists only itself has other members.
async fn warn_of_unlisted_members(mut roles: Roles, local: Arc<LocalNode>) {
    let grown = roles.wait_for(|now| now.membership_config.nodes().count() > 1);
    if grown.await.is_ok() && local.wanted.borrow().is_none() {
        tracing::warn!(
            "cluster.peers names no other member. Add them: if this node loses its disk while they are down, it forms a second cluster"
        );
    }
}

async fn expire_late_answers(followers: Arc<Followers>) {
    loop {
        followers.fence.until_used().await;
        tokio::time::sleep(until_tick(EXPIRE)).await;
        followers.fence.expire(std::time::Instant::now());
    }
}

/// When the storage has failed, or Raft has stopped by itself, the node stops serving for good.
async fn stop_on_failure(failure: Failure, followers: Arc<Followers>, table: LeaderLink) {
    let raft = table.raft;
    // Unlike the full metrics, these do not change with every entry. Their channel closes when Raft ends.
    let mut metrics = table.roles;
    let ended = async { while metrics.changed().await.is_ok() {} };
    tokio::select! {
        _ = failure.failed() => {}
        () = ended => {
            if !followers.local.is_leaving() {
                let reason = raft.metrics().borrow().running_state.clone().err();
                failure.raft_stopped("cluster state", reason);
            }
        }
    }
    followers.lease.revoke();
    followers.in_flight.fail(&ProposeError::Stopped);
    followers.fence.fail(&ProposeError::Stopped);
    if raft.shutdown().await.is_err() {
        tracing::error!("Raft ended with a panic");
    }
}
