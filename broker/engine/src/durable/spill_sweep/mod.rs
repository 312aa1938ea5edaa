//! Gives back the disk space of the spills. Only the leader does this, but each record counts once.
//!
//! A *pass* first visits the files, and thins or frees those that have lost their deliveries. Then it visits the queues:
//! it ends the expired messages of the tails, and finds the largest spills. Only if no file could be thinned, and space
//! is still missing, do the largest spills lose their oldest messages.
//!
//! | module | concern |
//! | --- | --- |
//! | `notes` | when a file is worth a read, and when it is worth thinning |
//! | `sizes` | the sizes of the spills: their ceiling, and which of them give way |

mod notes;
mod sizes;

use self::{
    notes::{Notes, Space},
    sizes::Sizes,
};
use super::{
    expiry::{QueueTime, QueueTimes},
    spill_limits::{self, EVICTION_PAUSE, Shortage},
    spill_loader::{self, Wanted, warn_unreadable},
};
use crate::node::engine::Engine;
use raftmq_store::{
    RecordsLost, Slice, StreamReadError, Urgency,
    queues::{
        Ceiling, Judge, Portion, Queue, Queues, Record, Records, SessionId, Spill, SpillFile,
        SpillId, SpillRecord, Survey,
    },
    streams::StreamId,
    table::Table,
};
use raftmq_telemetry::clock::steady_ms;
use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

/// The pause between two passes while disk space is short, and otherwise.
const SHORT_PAUSE: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_secs(1);
/// The pause after each slice of a pass, which takes about a millisecond.
const SLICE_PAUSE: Duration = Duration::from_millis(10);
/// The files of one slice.
const FILES_PER_SLICE: usize = 256;
/// The rate of the reads while the disk has space. A new leader reads all files, beside the flushes of the log.
const READ_BYTES_PER_SECOND: f64 = (64 << 20) as f64;
/// The records that thin files share one proposal up to this size.
const THINNING_BYTES_MAX: usize = 4 << 20;

struct Sweep {
    engine: Arc<Engine>,
    times: QueueTimes,
    notes: BTreeMap<StreamId, Notes>,
    /// The lowest id of a spill in the last pass.
    oldest_spill: SpillId,
    /// When the files last shrank, or the disks last had space. The logs are compacted before the next eviction.
    relieved_at_ms: u64,
}

/// The findings of a pass about the files.
#[derive(Default)]
struct Files {
    dead_bytes: u64,
    has_thinned: bool,
    /// Whether a file awaits its repair, so that it may hide dead space.
    has_unread: bool,
    /// The records that are not yet proposed. With a commit for each file, space would come back more slowly than a
    /// fast publisher takes it.
    thinning: Records,
}

/// Runs while this node leads and there is a spill.
pub(crate) async fn run(engine: Arc<Engine>) {
    let mut sweep = Sweep {
        times: QueueTimes::default(),
        engine,
        notes: BTreeMap::new(),
        oldest_spill: SpillId::default(),
        relieved_at_ms: steady_ms(),
    };
    while sweep.engine.store.queues().read().has_spills() && sweep.pass().await.is_ok() {
        // A short disk may fill within the long pause.
        let rounds = PAUSE.div_duration_f32(SHORT_PAUSE) as u32;
        for _ in 0..rounds {
            tokio::time::sleep(SHORT_PAUSE).await;
            if sweep.space() != Space::Ample {
                break;
            }
        }
    }
    *sweep.engine.queue_duties.evictable_spill_bytes.lock() = None;
}

impl Sweep {
    fn check_duty(&self) -> Result<(), RecordsLost> {
        let is_on_duty = self.engine.store.queues().leads() && self.engine.lease.is_held();
        is_on_duty.then_some(()).ok_or(RecordsLost)
    }

    fn space(&self) -> Space {
        let log = self.engine.store.queues();
        let queues = log.read();
        let mark_bytes = queues.spill_limits().unwrap_or_default().mark_bytes();
        if log.spill_shortfall_bytes() > 0 || queues.is_disk_full() {
            Space::Missing
        } else if queues.spilled_file_bytes() >= mark_bytes / 4 * 3 {
            Space::Short
        } else {
            Space::Ample
        }
    }

    async fn propose(&self, records: Records) -> Result<(), RecordsLost> {
        if !records.is_empty() {
            let proposer = self.engine.store.queues().proposer();
            proposer.propose(records, Urgency::Awaited).await?;
        }
        Ok(())
    }

    /// The notes know when the messages of each file expire, so they are void under other times.
    fn follow_queue_times(&mut self) {
        let table = self.engine.store.table().read();
        let times = QueueTimes::of(self.engine.common_settings(&table));
        if times != self.times {
            self.times = times;
            self.notes.clear();
        }
    }

    async fn pass(&mut self) -> Result<(), RecordsLost> {
        self.follow_queue_times();
        let files = self.visit_files().await?;
        let sizes = self.visit_queues().await?;
        self.oldest_spill = sizes.oldest_spill();
        *self.engine.queue_duties.evictable_spill_bytes.lock() = Some(sizes.evictable_bytes());
        let ceiling = match self.space() {
            Space::Ample => Ceiling::default(),
            Space::Short | Space::Missing => Ceiling {
                spill_bytes: sizes.ceiling_bytes(),
                dead_bytes: files.dead_bytes,
            },
        };
        let mut records = Records::default();
        if sizes::differs(ceiling, &self.engine.store.queues().read()) {
            records.push(&Record::Spill(SpillRecord::Swept(ceiling)));
        }
        self.propose(records).await?;
        if files.has_thinned || self.engine.store.queues().spill_shortfall_bytes() == 0 {
            self.relieved_at_ms = steady_ms();
        }
        if !files.has_thinned && !files.has_unread && files.dead_bytes == 0 {
            self.evict(&sizes).await?;
        }
        Ok(())
    }

    async fn visit_files(&mut self) -> Result<Files, RecordsLost> {
        let mut found = Files::default();
        let mut earlier = std::mem::take(&mut self.notes);
        let last = self.engine.store.queues().read().last_spill_file();
        let mut after = StreamId::default();
        loop {
            self.check_duty()?;
            let space = self.space();
            let mut due = Vec::new();
            let mut count = 0;
            {
                let queues = self.engine.store.queues().read();
                let files = queues.spill_files(after).take_while(|file| file.id <= last);
                for file in files.take(FILES_PER_SLICE) {
                    let now_ms = steady_ms();
                    let known = earlier.remove(&file.id);
                    let mut notes = known.unwrap_or_else(|| Notes::new(now_ms));
                    notes.count_dead(&queues, now_ms);
                    if notes.is_due(file, space, now_ms) {
                        due.push((file, notes));
                    } else {
                        found.dead_bytes += notes.dead_bytes_to_free();
                        self.notes.insert(file.id, notes);
                    }
                    after = file.id;
                    count += 1;
                }
            }
            for (file, notes) in due {
                self.check_duty()?;
                self.survey(file, notes, &mut found).await?;
                if found.thinning.as_bytes().len() >= THINNING_BYTES_MAX {
                    self.propose(std::mem::take(&mut found.thinning)).await?;
                }
            }
            self.propose(std::mem::take(&mut found.thinning)).await?;
            if count < FILES_PER_SLICE {
                return Ok(found);
            }
            tokio::time::sleep(SLICE_PAUSE).await;
        }
    }

    /// Reads a file, and thins it if that is worth it.
    async fn survey(
        &mut self,
        file: SpillFile,
        mut notes: Notes,
        found: &mut Files,
    ) -> Result<(), RecordsLost> {
        let space = self.space();
        let mut judge = LiveJudge {
            engine: self.engine.clone(),
            times: self.times.clone(),
            last: None,
        };
        let oldest_spill = self.oldest_spill;
        let now_ms = steady_ms();
        let reading = raftmq_platform::spawn_blocking(move || {
            let streams = judge.engine.store.queues().streams().clone();
            let mut records = Records::default();
            match Survey::of(file, &mut streams.spill_files(), &mut judge, now_ms) {
                Ok(Some(survey)) => {
                    let is_limited = |session| judge.is_limited(session);
                    if notes.take(file, &survey, is_limited, space, now_ms) {
                        survey.with_record(|record| records.push(&Record::Spill(record)));
                    }
                }
                Ok(None) => {
                    let last_spill = judge.engine.store.queues().read().last_spill();
                    if notes.take_loss(file, last_spill, now_ms) < oldest_spill {
                        records.push(&Record::Spill(SpillRecord::freeing(file)));
                    }
                }
                Err(error) => return (notes, Err(error)),
            }
            (notes, Ok(records))
        });
        // The thread fails only while the node stops.
        let (notes, read) = reading.await.map_err(|_| RecordsLost)?;
        self.notes.insert(file.id, notes);
        match read {
            Ok(records) => {
                found.has_thinned |= !records.is_empty();
                found.thinning.append(&records);
            }
            Err(StreamReadError::Ended) => {}
            Err(error) => {
                found.has_unread = true;
                warn_unreadable(&error);
            }
        }
        if space == Space::Ample {
            let seconds = file.bytes as f64 / READ_BYTES_PER_SECOND;
            tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
        }
        Ok(())
    }

    async fn visit_queues(&self) -> Result<Sizes, RecordsLost> {
        let mut sizes = Sizes::new(&self.engine.store.queues().read());
        let mut walk = super::walk::Walk::default();
        // The spills whose tails are still to be read, each behind this number.
        let mut tails = Vec::new();
        walk.begin();
        loop {
            self.check_duty()?;
            let mut records = Records::default();
            {
                let queues = self.engine.store.queues().read();
                let table = self.engine.store.table().read();
                let mut slice = Slice::default();
                while slice.has_room() && (walk.is_running() || !tails.is_empty()) {
                    if let Some(tail) = tails.pop() {
                        let states = (&*queues, &*table);
                        tails.extend(self.expire_tail(tail, states, &mut slice, &mut records));
                        continue;
                    }
                    walk.advance(&queues, &mut slice, |session, queue| {
                        sizes.add(session, queue, (&queues, &table));
                        let has_tail = |spill: &&Spill| spill.tail_after(0).len() > 0;
                        let spill = queue.spill().filter(has_tail);
                        tails.extend(spill.map(|spill| (session, spill.id(), 0)));
                    });
                }
            }
            self.propose(records).await?;
            if !walk.is_running() && tails.is_empty() {
                return Ok(sizes);
            }
            tokio::time::sleep(SLICE_PAUSE).await;
        }
    }

    /// Reads a slice of a tail. Returns where to continue, if it has more.
    fn expire_tail(
        &self,
        (session, id, mut after): (SessionId, SpillId, u64),
        (queues, table): (&Queues, &Table),
        slice: &mut Slice,
        records: &mut Records,
    ) -> Option<(SessionId, SpillId, u64)> {
        let queue = queues.queue(session)?;
        let spill = queue.spill().filter(|spill| spill.id() == id)?;
        let queue_time = self.times.of_client(queue.client_id(), table);
        let now_ms = steady_ms();
        let mut numbers = Vec::new();
        let mut tail = spill.tail_after(after).peekable();
        while let Some(delivery) = tail.next_if(|_| slice.admit(1)) {
            after = delivery.number;
            let message = queues.message(delivery);
            let expiry_ms = queue_time.expiry_of_frame(message.at_ms, &message.frame);
            if expiry_ms.is_some_and(|expiry_ms| expiry_ms <= now_ms) {
                numbers.push(delivery.number.to_le_bytes());
            }
        }
        if !numbers.is_empty() {
            records.push(&Record::Spill(SpillRecord::Expired {
                session,
                spill: id,
                numbers: &numbers,
            }));
        }
        // A tail that grows faster than it is read must not hold up the pass.
        let is_old = |next: &&_| queues.message(next).at_ms + PAUSE.as_millis() as u64 <= now_ms;
        tail.next().filter(is_old).map(|_| (session, id, after))
    }

    /// Has denied spills, or else the largest ones, lose their oldest messages: for smaller spills, or for the streams and the logs.
    async fn evict(&mut self, sizes: &Sizes) -> Result<(), RecordsLost> {
        let log = self.engine.store.queues();
        let now_ms = steady_ms();
        let space = self.space();
        let wanted = {
            let queues = log.read();
            // The own spills of an earlier release give way first.
            let has_paused = now_ms.abs_diff(self.relieved_at_ms)
                >= EVICTION_PAUSE.as_millis() as u64
                && spill_limits::evictable_own_bytes(&queues) == 0;
            let shortage = Shortage::of(&self.engine, &queues).filter(|_| has_paused);
            let evictable_bytes =
                spill_limits::evictable_bytes(&queues, Some(sizes.evictable_bytes()));
            let missing_bytes = shortage.and_then(|it| it.bytes_to_evict(evictable_bytes));
            let mut victims = sizes.denied_victims(space, &queues);
            if victims.is_empty() {
                victims = sizes.victims(missing_bytes, &queues);
            }
            Vec::from_iter(victims.into_iter().filter_map(|(session, bytes)| {
                Some(Wanted {
                    reader: queues.waiting_reader(queues.queue(session)?.spill()?),
                    portion: Portion::Evicted(bytes),
                    queue_time: QueueTime::default(),
                })
            }))
        };
        if !wanted.is_empty() {
            spill_limits::warn_of_eviction();
            spill_loader::load(&self.engine, wanted).await?;
        }
        Ok(())
    }
}

/// Asks the present state, and holds its lock for one answer at a time.
struct LiveJudge {
    engine: Arc<Engine>,
    times: QueueTimes,
    /// The session of the latest question about an expiry.
    last: Option<(SessionId, QueueTime)>,
}

impl LiveJudge {
    /// Whether expired messages can push live ones out of the session's queue.
    fn is_limited(&self, session: SessionId) -> bool {
        let queues = self.engine.store.queues().read();
        queues.queue(session).is_some_and(Queue::has_own_limit)
    }

    fn queue_time_of(&self, session: SessionId) -> QueueTime {
        if self.times.0.is_empty() {
            return QueueTime::default();
        }
        let queues = self.engine.store.queues().read();
        let table = self.engine.store.table().read();
        let queue = queues.queue(session);
        queue.map_or_default(|queue| self.times.of_client(queue.client_id(), &table))
    }
}

impl Judge for LiveJudge {
    fn first_live_place(
        &mut self,
        session: SessionId,
        spill: SpillId,
        places: Range<u64>,
    ) -> Option<u64> {
        let queues = self.engine.store.queues().read();
        queues.first_live_place(session, spill, places)
    }

    fn expiry_ms(&mut self, session: SessionId, at_ms: u64, frame: &[u8]) -> Option<u64> {
        let queue_time = match self.last {
            Some((last, queue_time)) if last == session => queue_time,
            _ => self.queue_time_of(session),
        };
        self.last = Some((session, queue_time));
        queue_time.expiry_of_frame(at_ms, frame)
    }
}
