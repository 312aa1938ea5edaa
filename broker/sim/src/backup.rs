//! Exports the queues of a node as they are, imports them into an empty state with the same settings, and compares.

use crate::{cluster::Cluster, machine::now_ms};
use raftmq_engine::Engine;
use raftmq_proto::v1::BackupBlock;
use raftmq_store::{
    StreamReadError,
    queues::{
        Block, Claim, Effects, Export, FileEntry, ImportedDelivery, Loss, Message, Owner, Portion,
        Queue, Queues, ReadEntry, Record, Records, SessionId, SpillRecord, Stage,
    },
    streams::StreamId,
};
use std::{collections::BTreeMap, sync::Arc};

/// The time between two checks. A run has about ten.
const INTERVAL_MS: u64 = 7_001;

/// The files of the importing state.
#[derive(Default)]
struct Files {
    entries: BTreeMap<(StreamId, u64), FileEntry>,
    losses: Vec<Loss>,
}

impl Effects for Files {
    fn stream_appended(
        &mut self,
        id: StreamId,
        _: u64,
        offset: u64,
        _: u64,
        label: &str,
        message: &Message,
    ) {
        let entry = FileEntry::new(label, message.at_ms, message.frame.to_vec().into());
        (self.entries).insert((id, offset), entry.expect("an entry of a spill"));
    }

    fn lost(&mut self, _: &Queue, _: &Message, loss: Loss) {
        self.losses.push(loss);
    }
}

impl ReadEntry for Files {
    type Error = StreamReadError;

    fn entry_at(
        &mut self,
        file: StreamId,
        offset: u64,
        _: u64,
    ) -> Result<Option<FileEntry>, StreamReadError> {
        Ok(self.entries.get(&(file, offset)).cloned())
    }
}

/// The encoded deliveries that the client would get in this order, and its unreleased packet identifiers.
type Content = (Vec<Vec<u8>>, Vec<u16>);

fn content_of(
    queue: &Queue,
    queues: &Queues,
    files: &mut impl ReadEntry<Error = StreamReadError>,
) -> Result<Content, StreamReadError> {
    let mut all = Vec::new();
    let mut add = |mut delivery: ImportedDelivery<'_>| {
        if delivery.stage == Stage::Waiting {
            delivery.packet_id = 0;
        }
        let mut encoded = Vec::new();
        delivery.append_to(&mut encoded);
        all.push((delivery.stage == Stage::Waiting, encoded));
    };
    for (delivery, stage) in queue.as_if_offline() {
        add(queues.imported(delivery, stage));
    }
    if let Some(spill) = queue.spill() {
        for mut reader in [queues.begun_reader(spill), queues.waiting_reader(spill)] {
            while !reader.is_finished() {
                let load = reader.load(Portion::Deliveries(u64::MAX), files, &|_, _| false)?;
                load.deliveries().for_each(&mut add);
            }
        }
        for delivery in spill.tail_after(0) {
            add(queues.imported(delivery, Stage::Waiting));
        }
    }
    // The deliveries in flight are resent before the withheld ones.
    all.sort_by_key(|(is_waiting, _)| *is_waiting);
    let deliveries = Vec::from_iter(all.into_iter().map(|(_, encoded)| encoded));
    Ok((deliveries, Vec::from_iter(queue.unreleased())))
}

fn import(blocks: &[BackupBlock], old: &Queues, files: &mut Files) -> Queues {
    let mut records = Records::default();
    if let Some(room) = old.room() {
        records.push(&Record::Room { room, at_ms: 0 });
    }
    if let Some(limits) = old.spill_limits() {
        records.push(&Record::Spill(SpillRecord::Limits(limits)));
    }
    let owners = latest_sessions(old);
    for saved in blocks {
        let block = Block::parse(saved).expect("a well-formed block");
        records.restore_block(&block, |client_id| {
            let session = owners[client_id];
            Some(Owner {
                claim: Claim { session, epoch: 1 },
                client_id,
                node: 1,
                limits: old.queue(session)?.limits(),
            })
        });
    }
    let mut new = Queues::default();
    new.apply(records.as_bytes(), files).expect("valid records");
    new
}

/// A queue can outlast its session, so only the latest one of each client counts.
fn latest_sessions(queues: &Queues) -> BTreeMap<&str, SessionId> {
    let mut all = Vec::from_iter(
        queues
            .iter()
            .map(|(session, queue)| (&**queue.client_id(), session)),
    );
    all.sort_unstable();
    all.into_iter().collect()
}

/// The first difference after a restore.
///
/// # Errors
/// A file awaits its repair.
fn difference(engine: &Engine) -> Result<Option<String>, StreamReadError> {
    let old = Queues::clone(&engine.store.queues().read());
    let mut old_files = engine.store.queues().streams().spill_files();
    let sessions = latest_sessions(&old);
    let mut blocks = Vec::new();
    let mut push = |block| {
        blocks.push(block);
        Ok(())
    };
    let mut export = Export::of(&old, sessions.values().copied(), now_ms());
    export.write_heads(&mut push)?;
    export.finish(&mut old_files, &mut push)?;
    let mut new_files = Files::default();
    let new = import(&blocks, &old, &mut new_files);
    if let Err(broken) = new.validate() {
        return Ok(Some(broken.to_string()));
    }
    if !new_files.losses.is_empty() || new.is_importing() {
        return Ok(Some(format!(
            "the import is incomplete: {:?}",
            new_files.losses
        )));
    }
    for (client_id, session) in sessions {
        let saved = content_of(old.queue(session).expect("a queue"), &old, &mut old_files)?;
        let restored = new
            .queue(session)
            .map(|it| content_of(it, &new, &mut new_files));
        if restored.transpose()? != Some(saved) {
            return Ok(Some(format!("the queue of {client_id} differs")));
        }
    }
    Ok(None)
}

/// Checks a ready node now and then.
pub fn look(cluster: &mut Cluster) {
    if !now_ms().is_multiple_of(INTERVAL_MS) {
        return;
    }
    let ready = cluster.ids().find(|id| cluster.is_ready(*id));
    let check = |engine: &Arc<Engine>| difference(engine).ok().flatten();
    if let Some(difference) = ready.and_then(|id| cluster.process(id)?.ask(check)?) {
        (cluster.history).violation(format!("after a backup and its import, {difference}"));
    }
}
