//! Reads the stream on every node, as the HTTP API does, and compares the files of the nodes.

use crate::{
    cluster::Cluster,
    history::{History, Item, Stored, StreamHistory, Trim},
    machine::now_ms,
    run::{RECOVERY_MS, Run, Stuck},
};
use raftmq_engine::{Engine, streams::StreamMessage};
use raftmq_store::{
    Batch, ReadLimits, StreamReadError,
    streams::{Entry, StreamId},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

const READ: ReadLimits = ReadLimits {
    messages: 100,
    bytes: 16 << 10,
};
/// The pause after a failed read, and between two comparisons of the files.
const PAUSE_MS: u64 = 100;

/// Each process is read from the oldest message on, so a restarted node has to show its files.
#[derive(Default)]
pub struct StreamWatch {
    cursors: BTreeMap<usize, Cursor>,
}

#[derive(Default)]
struct Cursor {
    /// Identifies the process.
    uptime: Duration,
    next: u64,
    read_at_ms: u64,
    answer: Option<Arc<OnceLock<Result<Batch, StreamReadError>>>>,
}

impl StreamWatch {
    /// Follows each step of the nodes, so that no client knows more than the history.
    pub fn look(&mut self, cluster: &mut Cluster) {
        let created = cluster.history.stream.as_ref().and_then(|it| it.created);
        let Some((stream, _)) = created else {
            return;
        };
        for id in cluster.ids() {
            let cursor = self.cursors.entry(id).or_default();
            cursor.take_answer(id, stream, &mut cluster.history);
            cursor.look(id, stream, cluster);
        }
    }
}

impl Cursor {
    fn take_answer(&mut self, id: usize, stream: StreamId, history: &mut History) {
        let answer = self.answer.take_if(|answer| answer.get().is_some());
        match answer.as_ref().and_then(|answer| answer.get()) {
            Some(Ok(batch)) => {
                self.next = batch.next;
                for stored in &batch.entries {
                    let entry = Entry {
                        sequence: stored.sequence,
                        at_ms: stored.at_ms,
                        user: &stored.user,
                        frame: &stored.frame,
                    };
                    note(id, entry, history);
                }
            }
            Some(Err(StreamReadError::Ended)) => {
                history.violation(format!("G11: stream {stream} has ended on node {id}"));
            }
            Some(Err(error)) => {
                tracing::debug!("node {id} cannot read message {}: {error}", self.next);
                self.read_at_ms = now_ms() + PAUSE_MS;
            }
            None => {}
        }
    }

    fn look(&mut self, id: usize, stream: StreamId, cluster: &mut Cluster) {
        let Some(process) = cluster.process(id) else {
            return;
        };
        if self.uptime != process.machine.uptime {
            *self = Cursor {
                uptime: process.machine.uptime,
                next: 1,
                ..Cursor::default()
            };
        }
        let state = |engine: &Arc<Engine>| {
            let queues = engine.store.queues().read();
            let state = queues.stream(stream)?;
            let missed = state.groups().map(|(_, group)| group.missed_in(state));
            let trim = Trim {
                first: state.first(),
                bytes: state.bytes(),
                at_ms: now_ms(),
            };
            let first_segment = state.segments().front().filter(|it| it.first == 1);
            let first_bytes = first_segment.map_or(0, |it| it.bytes);
            Some((trim, state.next(), missed.sum::<u64>(), first_bytes))
        };
        let Some((trim, next, missed, first_bytes)) = process.ask(state).flatten() else {
            return;
        };
        if self.next < next && self.answer.is_none() && now_ms() >= self.read_at_ms {
            let from = self.next;
            self.answer = Some(process.begin(|engine| async move {
                let files = engine.store.queues().streams().clone();
                files.read(stream, from, READ).await
            }));
        }
        let known = known(&mut cluster.history);
        if trim.first > known.first() {
            known.trims.push(trim);
        }
        if next > known.next() {
            known.growth.push((now_ms(), next));
        }
        known.missed_by_group = known.missed_by_group.max(missed);
        known.first_segment_bytes = known.first_segment_bytes.max(first_bytes);
    }
}

fn known(history: &mut History) -> &mut StreamHistory {
    history.stream.as_mut().expect("the run has streams")
}

/// A node has shown this entry.
fn note(id: usize, entry: Entry<'_>, history: &mut History) {
    let sequence = entry.sequence;
    let message = StreamMessage::try_from(entry).ok().map(|it| it.publication);
    let Some(item) = message.and_then(|it| Item::of(it.topic.as_bytes(), it.payload)) else {
        return history.violation(format!("G11: message {sequence} is damaged on node {id}"));
    };
    let own = Stored {
        item,
        unix_ms: entry.at_ms,
        checksum: crc32fast::hash(entry.frame),
    };
    let earlier = *known(history).messages.entry(sequence).or_insert(own);
    if own != earlier {
        history.violation(format!(
            "G11: message {sequence} was {earlier:?}, and is {own:?} on node {id}"
        ));
    }
}

/// The content of each file below `streams`, by its path.
type Files = BTreeMap<String, Vec<u8>>;

/// Waits until all nodes have shown the whole stream, have the same files, and have no others than the state names.
pub fn await_equal_files(run: &mut Run) -> Result<(), Stuck> {
    let created = run
        .cluster
        .history
        .stream
        .as_ref()
        .and_then(|it| it.created);
    let Some((stream, _)) = created else {
        return Ok(());
    };
    let end_ms = now_ms() + RECOVERY_MS / 3;
    let files = loop {
        match equal_files(run) {
            Ok(files) => break files,
            Err(fault) if now_ms() > end_ms => {
                run.cluster.history.violation(format!("G11: {fault}"))
            }
            Err(_) => {}
        }
        run.pass(PAUSE_MS)?;
    };
    let prefix = format!("{:016x}-", stream.0);
    for (name, content) in files.iter().filter(|(name, _)| name.starts_with(&prefix)) {
        let mut rest = &content[..];
        while let Ok(Some((entry, size))) = Entry::parse(stream, rest) {
            note(1, entry, &mut run.cluster.history);
            rest = &rest[size..];
        }
        if !rest.is_empty() {
            let fault = format!("G11: {name} is damaged on all nodes");
            run.cluster.history.violation(fault);
        }
    }
    run.pass(1)
}

fn equal_files(run: &mut Run) -> Result<Files, String> {
    let next = known(&mut run.cluster.history).next();
    let mut common: Option<Files> = None;
    for id in run.cluster.ids() {
        let shown = run.stream_watch.cursors.get(&id).map_or(1, |it| it.next);
        let process = run.cluster.process(id).filter(|_| shown >= next);
        let process = process.ok_or(format!("node {id} cannot read message {shown}"))?;
        let files = process.machine.disk.lock().stream_files();
        let segments = process.ask(|engine| {
            let queues = engine.store.queues().read();
            let segments = queues.segment_lists().flat_map(|list| list.segments);
            segments.map(|it| it.bytes as usize).collect::<Vec<_>>()
        });
        let sizes: BTreeMap<_, _> = files.iter().map(|(name, it)| (name, it.len())).collect();
        if segments != Some(sizes.values().copied().collect()) {
            return Err(format!(
                "node {id} has the files {sizes:?} for segments of {segments:?} bytes"
            ));
        }
        let Some(common) = &common else {
            common = Some(files);
            continue;
        };
        let mut names = common.keys().chain(files.keys());
        if let Some(name) = names.find(|name| common.get(*name) != files.get(*name)) {
            return Err(format!("{name} differs between nodes 1 and {id}"));
        }
    }
    Ok(common.unwrap_or_default())
}
