//! The checks that read the state of the nodes, as an operator can with the HTTP API.

use crate::{
    cluster::Cluster,
    fleet::{Fleet, REFUSING_READER, Work},
    history::{ClientIndex, numbers_of},
    run::{RECOVERY_MS, Run, Stuck},
};
use raftmq_engine::Engine;
use raftmq_store::queues::Queue;
use std::{collections::BTreeMap, sync::Arc};

/// Follows the retained messages on each node. A wrong one lasts only until the publisher's next message.
pub struct RetainedWatch {
    topics: Vec<String>,
    /// The number that each ready node showed of each publisher at the last look.
    latest: BTreeMap<(usize, ClientIndex), u32>,
}

impl RetainedWatch {
    pub fn new(fleet: &Fleet) -> RetainedWatch {
        let roles = fleet.clients.iter().map(|client| client.role);
        RetainedWatch {
            topics: roles
                .filter(|role| role.work == Work::Retain)
                .map(|role| role.topic())
                .collect(),
            latest: BTreeMap::new(),
        }
    }

    pub fn look(&mut self, cluster: &mut Cluster) {
        for topic in &self.topics {
            for id in cluster.ids() {
                let read = |engine: &Arc<Engine>| {
                    numbers_of(&engine.store.table().read().retained(topic)?.payload)
                };
                let Some(process) = cluster.process(id).filter(|process| process.is_ready()) else {
                    self.latest.retain(|(node, _), _| *node != id);
                    continue;
                };
                let Some((from, number)) = process.ask(read).flatten() else {
                    continue;
                };
                let latest = self.latest.entry((id, from)).or_insert(number);
                let before = std::mem::replace(latest, number);
                let history = &mut cluster.history;
                let [old, new] =
                    [number, before].map(|number| &history.clients[&from].sent[number as usize]);
                // Exception: a persistent session repeats all its unacknowledged messages.
                let is_repeat = old.is_repeated && new.is_repeated;
                if number < before && !is_repeat {
                    history.violation(format!(
                        "G6: on node {id}, {number} has replaced {before} as {topic}"
                    ));
                }
            }
        }
    }
}

/// All nodes have the same table and queues, and the table has each client where it is.
pub fn compare_nodes(run: &mut Run) -> Result<(), Stuck> {
    let indexes = on_node(run, 1, |engine| async move {
        Some((
            engine.store.checkpoint().await.ok()?,
            engine.store.queues().checkpoint().await.ok()?,
        ))
    })?;
    let mut hashes = Vec::new();
    for id in run.cluster.ids() {
        hashes.push(on_node(run, id, |engine| async move {
            let (store, (table, queues)) = (&engine.store, indexes?);
            Some((
                store.table_hash(table).await.ok()?,
                store.queues().hash_at(queues).await.ok()?,
            ))
        })?);
    }
    if hashes.iter().any(|own| own.is_none() || *own != hashes[0]) {
        run.cluster
            .history
            .violation(format!("the nodes differ in table or queues: {hashes:x?}"));
    }
    for id in run.cluster.ids() {
        let validate = |engine: &Arc<Engine>| engine.store.queues().read().validate();
        let process = run.cluster.process(id);
        if let Some(Err(broken)) = process.and_then(|process| process.ask(validate)) {
            (run.cluster.history).violation(format!("on node {id}, {broken}"));
        }
    }
    compare_clients(run);
    Ok(())
}

/// The most messages that one queue has on disk.
pub fn longest_spill(run: &Run) -> u64 {
    let longest = |engine: &Arc<Engine>| {
        let queues = engine.store.queues().read();
        queues.iter().map(|(_, queue)| queues.spilled(queue)).max()
    };
    let process = run.cluster.process(1);
    process
        .and_then(|process| process.ask(longest)?)
        .unwrap_or(0)
}

/// The messages in the queue that refuses, as a ready node sees them.
pub fn refusing_queue_length(run: &Run) -> usize {
    let length = |engine: &Arc<Engine>| {
        let queues = engine.store.queues().read();
        let mut all = queues.iter().map(|(_, queue)| queue);
        let queue = all.find(|queue| &**queue.client_id() == REFUSING_READER)?;
        Some(queue.after(0).len() + queues.spilled(queue) as usize)
    };
    let ready = run.cluster.ids().find(|id| run.cluster.is_ready(*id));
    ready
        .and_then(|id| run.cluster.process(id)?.ask(length)?)
        .unwrap_or(0)
}

/// Waits until each connected client has read its backlog on disk. It gets no delivery for the messages that it is denied.
pub fn await_spills(run: &mut Run) -> Result<(), Stuck> {
    run.until("the end of the backlogs on disk", RECOVERY_MS, |run| {
        let look = |engine: &Arc<Engine>| {
            let queues = engine.store.queues().read();
            let all = queues.iter().map(|(_, queue)| queue);
            let mut spilled = all.filter(|queue| queue.has_spill());
            let is_read = |queue: &Queue| !queue.is_connected() || queue.withheld_count() > 0;
            spilled.all(is_read).then_some(queues.spills_begun())
        };
        let begun = (run.cluster.process(1)).and_then(|process| process.ask(look)?);
        run.cluster.history.spills = begun.unwrap_or(0);
        begun.is_some()
    })
}

fn compare_clients(run: &mut Run) {
    let mut places = BTreeMap::new();
    for (index, client) in run.fleet.clients.iter().enumerate() {
        // The latest connection of an identifier decides.
        for (connection, number) in run.cluster.history.of(index).connections.iter().zip(0..) {
            places.insert(
                client.role.client_id(number),
                client.settled_at().filter(|_| !connection.has_ended),
            );
        }
    }
    for (client_id, node) in places {
        let place = |engine: &Arc<Engine>| {
            let table = engine.store.table().read();
            table
                .session(&client_id)
                .filter(|session| session.connected)
                .map(|session| session.node.0)
        };
        let listed = run
            .cluster
            .process(1)
            .and_then(|process| process.ask(place))
            .flatten();
        if listed != node.map(|node| node as u64) {
            run.cluster
                .history
                .violation(format!("G7: the table has {client_id} at {listed:?}"));
        }
    }
}

fn on_node<T, F>(run: &mut Run, id: usize, work: impl FnOnce(Arc<Engine>) -> F) -> Result<T, Stuck>
where
    T: Copy + Send + Sync + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let result = run
        .cluster
        .process(id)
        .map(|process| process.begin(work))
        .unwrap_or_default();
    run.until("the hashes of the nodes", RECOVERY_MS, |_| {
        result.get().is_some()
    })?;
    result.get().copied().ok_or(Stuck)
}
