//! The members and the backlogs of share groups.
//!
//! A node reports the members that its [gauges count](Table::counting_node). So the reports of the running nodes add up to
//! the whole cluster.

use super::Inspector;
use crate::{
    jobs::{left_members::is_member, reassign::RESTART_MS},
    node::engine::Engine,
};
use raftmq_mqtt::session::Waiting;
use raftmq_proto::v1::{AbsentMember, ShareGroupState};
use raftmq_store::{
    Slice,
    queues::{JobSum, SessionId},
    table::Table,
};
use raftmq_telemetry::clock::steady_ms;
use std::{cmp::Reverse, collections::BTreeMap};

/// The most absent members that a node names.
const ABSENT_NAMED_MAX: usize = 10;

/// One group, as far as this node counts it.
#[derive(Default)]
struct Group {
    members: u64,
    connected: u64,
    jobs: JobSum,
}

/// The members that this node counts. Each group has the name `share/filter`.
#[derive(Default)]
struct Census {
    groups: BTreeMap<String, Group>,
    /// The groups of each persistent member.
    persistent: BTreeMap<SessionId, Vec<String>>,
}

impl Census {
    /// Reads the table in slices.
    async fn take(engine: &Engine) -> Census {
        let mut census = Census::default();
        let mut after = String::new();
        loop {
            let last = census.read_slice(&engine.store.table().read(), engine, &after);
            let Some(last) = last else {
                return census;
            };
            after = last;
            tokio::task::yield_now().await;
        }
    }

    /// Returns the last filter that it has read, unless no other follows.
    fn read_slice(&mut self, table: &Table, engine: &Engine, after: &str) -> Option<String> {
        let mut slice = Slice::default();
        let mut last_filter = after;
        for (filter, share) in table.share_groups_after(after) {
            if **filter != *last_filter && !slice.has_room() {
                return Some(last_filter.to_owned());
            }
            last_filter = filter;
            let name = format!("{share}/{filter}");
            for member in table.share_members(filter, share) {
                slice.spend(1);
                if u64::from(table.counting_node(member.node)) != engine.node_id {
                    continue;
                }
                let group = self.groups.entry(name.clone()).or_default();
                group.members += 1;
                group.connected += u64::from(member.connected);
                let session = table.session(member.client_id);
                if let Some(session) = session.filter(|session| session.is_persistent) {
                    self.persistent
                        .entry(session.id)
                        .or_default()
                        .push(name.clone());
                }
            }
        }
        None
    }
}

/// This node's part of the share groups: at most `limit` of them, those with most jobs first.
pub async fn share_groups(engine: &Engine, limit: usize) -> Vec<ShareGroupState> {
    let Census {
        mut groups,
        persistent,
    } = Census::take(engine).await;
    if groups.is_empty() {
        return Vec::new();
    }
    let mut add =
        |name: &str, jobs: JobSum| groups.entry(name.to_owned()).or_default().jobs.add(jobs);
    for (session, names) in persistent {
        {
            let queues = engine.store.queues().read();
            let names = Vec::from_iter(names.iter().map(String::as_str));
            let sums = queues
                .queue(session)
                .map(|queue| queues.job_sums(queue, &names));
            for (name, jobs) in sums.into_iter().flatten() {
                add(name, jobs);
            }
        }
        tokio::task::consume_budget().await;
    }
    for mailbox in &engine.mailboxes {
        let of_shard = mailbox.ask(|shard| shard.inspector().job_sums()).await;
        for (name, jobs) in of_shard.into_iter().flatten() {
            add(&name, jobs);
        }
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, group)| Reverse(group.jobs.count));
    let now_ms = steady_ms();
    let state = |(name, group): (String, Group)| {
        let (share, filter) = name.split_once('/')?;
        Some(ShareGroupState {
            share: share.to_owned(),
            filter: filter.to_owned(),
            members: group.members,
            connected: group.connected,
            jobs: group.jobs.count,
            bytes: group.jobs.bytes,
            age_ms: group
                .jobs
                .oldest_ms
                .map_or(0, |at_ms| now_ms.saturating_sub(at_ms)),
        })
    };
    groups.into_iter().take(limit).filter_map(state).collect()
}

/// The members that have not returned for the QoS 2 jobs that only they may get, those with most jobs first.
pub async fn absent_members(engine: &Engine) -> Vec<AbsentMember> {
    let mut absent = Vec::new();
    for session in Census::take(engine).await.persistent.into_keys() {
        absent.extend(absent_member(engine, session));
        tokio::task::consume_budget().await;
    }
    absent.sort_by_key(|member| Reverse(member.jobs));
    absent.truncate(ABSENT_NAMED_MAX);
    absent
}

fn absent_member(engine: &Engine, session: SessionId) -> Option<AbsentMember> {
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let queue = queues
        .queue(session)
        .filter(|queue| !queue.is_connected())?;
    let known = table
        .session(queue.client_id())
        .filter(|known| !known.connected)?;
    let offline_ms = steady_ms().saturating_sub(known.disconnected_at_ms);
    if offline_ms < RESTART_MS {
        return None;
    }
    let mut jobs = queue
        .begun_jobs()
        .filter(|job| job.options().qos == 2)
        .peekable();
    let (share, filter) = jobs.peek()?.options().group.split_once('/')?;
    Some(AbsentMember {
        client_id: queue.client_id().to_string(),
        share: share.to_owned(),
        filter: filter.to_owned(),
        jobs: jobs.count() as u64,
        offline_ms,
    })
}

impl Inspector<'_> {
    /// The jobs that wait in this shard's memory, or are in flight from there, by group.
    fn job_sums(&self) -> Vec<(String, JobSum)> {
        fn describe(waiting: &Waiting) -> Option<(&str, usize, u64)> {
            let message = waiting.message();
            let group = message.publication().target?.group;
            // The deliveries of a replicated queue have numbers.
            let is_counted = !group.is_empty() && waiting.number() == 0;
            is_counted.then(|| (group, message.frame().len(), message.kept_at_ms()))
        }
        let table = self.engine.store.table().read();
        let mut all = Vec::new();
        for (_, entry) in self.sessions.iter() {
            let outbound = &entry.session.outbound;
            if outbound.inflight_len() + outbound.queue_len() == 0
                || !is_member(&table, &entry.client_id)
            {
                continue;
            }
            let count = outbound.unacknowledged().count() + outbound.queue_len();
            let sums = JobSum::by_group(
                outbound.unacknowledged().chain(outbound.queue()),
                count,
                describe,
            );
            all.extend(sums.into_iter().map(|(name, jobs)| (name.to_owned(), jobs)));
        }
        all
    }
}
