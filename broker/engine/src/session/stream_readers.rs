//! The readers of one connection, and the jobs that its groups have not acknowledged.

use super::{member_jobs::MemberJobs, records::RecordBuffer};
use crate::access::{account::Account, identity::ClientIdentity, streams::StreamAccess};
use raftmq_mqtt::{
    codec::{QoS, SubscriptionIdentifier, SubscriptionOptions},
    session::Outbound,
    stream_filter::StreamFilter,
};
use raftmq_plugin_api::{AccessRules, Extensions};
use raftmq_store::{
    queues::{Claim, Record, SessionId},
    streams::{GroupChange, Likeness, ReaderKey, StreamId, StreamRecord},
};
use rustc_hash::FxBuildHasher;
use std::{
    hash::BuildHasher,
    ops::Range,
    sync::{Arc, Weak},
};
use tokio::sync::{Mutex, Notify, oneshot};

/// The memory of a reader and its task, without its filter and its jobs.
const READER_BYTES: u64 = 2560;

/// A subscription to a stream, as the table has it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// The share name; empty: none.
    pub share: String,
    /// The whole filter, from `$stream/` on.
    pub filter: String,
    /// The name of the stream.
    pub name: String,
    /// The filter for the topics, with the mount point; empty: all topics.
    pub topics: String,
}

impl Source {
    /// `None` unless the filter is a valid one for a stream.
    pub fn new(share: &str, filter: &str) -> Option<Source> {
        let parsed = StreamFilter::parse(filter)?.ok()?;
        Some(Source {
            share: share.to_owned(),
            filter: filter.to_owned(),
            name: parsed.name.to_owned(),
            topics: parsed.filter.unwrap_or_default().to_owned(),
        })
    }

    pub fn group(&self) -> Option<&str> {
        Some(&*self.share).filter(|share| !share.is_empty())
    }

    /// The memory of a reader without jobs. The filter also stands in the index of the node's readers.
    pub fn task_bytes(&self) -> u64 {
        READER_BYTES + 4 * (self.filter.len() + self.share.len()) as u64
    }

    /// The subscription as the access rules see it.
    pub fn access(&self, granted: Granted) -> StreamAccess<'_> {
        StreamAccess {
            name: &self.name,
            topics: &self.topics,
            share: &self.share,
            qos: granted.options.qos,
        }
    }

    /// The name of its durable position.
    pub fn key(&self, session: SessionId) -> ReaderKey<'_> {
        match self.group() {
            Some(name) => ReaderKey::Group {
                name,
                filter: &self.topics,
            },
            None => ReaderKey::Session {
                session,
                filter: &self.filter,
            },
        }
    }
}

/// The options of a subscription.
#[derive(Clone, Copy)]
pub(crate) struct Granted {
    pub options: SubscriptionOptions,
    pub id: Option<SubscriptionIdentifier>,
}

/// Whether a reader passes the messages that it may not read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Skipping {
    Allowed,
    /// Another member of its group may have the right to them.
    Forbidden,
    /// It is forbidden, and the member has met such a message.
    Needed,
}

/// One subscription with a running task.
pub(crate) struct RunningReader {
    pub source: Arc<Source>,
    pub granted: Granted,
    /// The stream in which a member has taken bookings.
    pub booked_in: Option<StreamId>,
    pub skipping: Skipping,
    /// Whether it waits at a message that it may not read.
    pub is_denied: bool,
    /// A topic that the reader was last found to be allowed. While it is, the reader has not lost all its topics.
    pub allowed_topic: Option<Box<str>>,
    pub likeness: Option<Box<KnownLikeness>>,
    pub jobs: MemberJobs,
    /// For the progress of an ordinary session: the sequence number to send next; 0: it has not read yet.
    pub next: u64,
    /// The task ends when this is dropped. `None`: the member has unsubscribed, and still works on keys.
    running: Option<oneshot::Sender<()>>,
}

/// The signals that the tasks of one connection share.
#[derive(Default)]
pub(crate) struct Signals {
    /// The connection may be able to take more.
    pub room: Notify,
    /// Held from the check of the queue until `Fed` is applied. So the latest fed deliveries are the holder's.
    pub feeding: Mutex<()>,
}

/// The readers of one connection.
pub(crate) struct StreamReaders {
    claim: Claim,
    all: Vec<RunningReader>,
    pub(crate) signals: Arc<Signals>,
    /// The number of the last job of an ordinary session. A persistent session has the numbers of its queue.
    pub(crate) last_number: u64,
    /// The position of the proposal with the last `Fed`.
    pub(crate) fed_in: u64,
}

impl StreamReaders {
    pub(crate) fn new(claim: Claim) -> StreamReaders {
        StreamReaders {
            claim,
            all: Vec::new(),
            signals: Arc::default(),
            last_number: 0,
            fed_in: 0,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn find(&mut self, source: &Source) -> Option<&mut RunningReader> {
        self.all.iter_mut().find(|it| *it.source == *source)
    }

    /// The result resolves when the reader is removed.
    pub(crate) fn add(&mut self, source: Arc<Source>, granted: Granted) -> oneshot::Receiver<()> {
        let (running, stopped) = oneshot::channel();
        if let Some(leaving) = self.find(&source) {
            leaving.granted = granted;
            leaving.running = Some(running);
            return stopped;
        }
        self.all.push(RunningReader {
            source,
            granted,
            booked_in: None,
            skipping: Skipping::Allowed,
            is_denied: false,
            allowed_topic: None,
            likeness: None,
            jobs: MemberJobs::default(),
            next: 0,
            running: Some(running),
        });
        stopped
    }

    pub(crate) fn remove(&mut self, source: &Source, records: &mut RecordBuffer) {
        for reader in self.all.extract_if(.., |it| *it.source == *source) {
            reader.give_back(self.claim, records);
        }
    }

    /// Stops the task of a member that has jobs of an ordered group. It keeps their keys until it has acknowledged them.
    /// Returns `false` for any other reader.
    pub(crate) fn let_finish(&mut self, source: &Source) -> bool {
        let has_keys = |reader: &&mut RunningReader| {
            let jobs = &reader.jobs;
            jobs.open().iter().any(|job| job.is_keyed)
                || (jobs.staged.is_some() && jobs.booked().any(|held| held.is_keyed))
        };
        let reader = self.find(source).filter(has_keys);
        reader.map(|reader| reader.running = None).is_some()
    }

    /// Removes the members that have unsubscribed, and have finished their jobs.
    pub(crate) fn remove_finished(&mut self, records: &mut RecordBuffer) {
        // Staged jobs have their numbers by then, unless their record has not counted.
        let is_fed = self.fed_in <= records.applied();
        let has_finished = |reader: &mut RunningReader| {
            !reader.is_running()
                && reader.jobs.open().is_empty()
                && (is_fed || reader.jobs.staged.is_none())
        };
        for reader in self.all.extract_if(.., has_finished) {
            reader.give_back(self.claim, records);
        }
    }

    /// The members of groups.
    pub(crate) fn members(&mut self) -> impl Iterator<Item = &mut RunningReader> {
        self.all
            .iter_mut()
            .filter(|reader| reader.booked_in.is_some())
    }

    /// Removes the reader with the same position. Filters that differ only in their start name the same group.
    pub(crate) fn remove_rival(&mut self, source: &Source, records: &mut RecordBuffer) {
        let session = self.claim.session;
        let is_rival = |it: &mut RunningReader| {
            let is_revived = !it.is_running() && *it.source == *source;
            it.source.name == source.name
                && it.source.key(session) == source.key(session)
                && !is_revived
        };
        for reader in self.all.extract_if(.., is_rival) {
            reader.give_back(self.claim, records);
        }
    }

    /// Ends all readers with their connection. Other members get the unfinished jobs.
    pub(crate) fn end(&mut self, records: &mut RecordBuffer) {
        for reader in self.all.drain(..) {
            reader.give_back(self.claim, records);
        }
    }

    pub(crate) fn wake(&self) {
        self.signals.room.notify_waiters();
    }

    /// The share names of the groups for which the client has unfinished jobs.
    pub(crate) fn groups_with_jobs(&self) -> impl Iterator<Item = &str> {
        let busy = self.all.iter().filter(|it| it.jobs.has_any());
        busy.filter_map(|it| it.source.group())
    }

    /// The subscriptions outside groups, each with [`RunningReader::next`] and [`RunningReader::is_denied`].
    pub(crate) fn own(&self) -> impl Iterator<Item = (&Source, u64, bool)> {
        let own = self.all.iter().filter(|it| it.source.group().is_none());
        own.map(|reader| (&*reader.source, reader.next, reader.is_denied))
    }

    pub(crate) fn has_jobs(&self) -> bool {
        self.all
            .iter()
            .any(|reader| reader.jobs.has_any() || !reader.is_running())
    }

    /// Gives staged jobs their numbers, if the queue's last fed delivery shows that it has them.
    pub(crate) fn number_staged_jobs(&mut self, last_fed: u64) {
        for reader in &mut self.all {
            reader.jobs.number_staged(last_fed);
        }
    }

    /// Records the jobs that [have finished](MemberJobs::take_finished).
    pub(crate) fn finish_jobs(
        &mut self,
        outbound: &Outbound,
        sent_upto: u64,
        records: &mut RecordBuffer,
    ) {
        let claim = self.claim;
        for reader in self.members() {
            reader.finish_jobs(claim, outbound, sent_upto, records);
        }
        self.remove_finished(records);
    }

    /// The memory of the readers and their tasks.
    pub(crate) fn heap_bytes(&self) -> usize {
        let of = |it: &RunningReader| it.source.task_bytes() as usize + it.jobs.heap_bytes();
        self.all.iter().map(of).sum()
    }
}

impl RunningReader {
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Stages a change of the member's group.
    pub fn record(&self, claim: Claim, change: GroupChange<'_>, records: &mut RecordBuffer) {
        if let Some(stream) = self.booked_in {
            let reader = self.source.key(claim.session);
            records.push(&Record::Stream(StreamRecord::Group {
                stream,
                reader,
                change,
            }));
        }
    }

    fn finish_jobs(
        &mut self,
        claim: Claim,
        outbound: &Outbound,
        sent_upto: u64,
        records: &mut RecordBuffer,
    ) {
        let Some(stream) = self.booked_in else {
            return;
        };
        let reader = self.source.key(claim.session);
        let mut record = |sequences: Range<u64>| {
            records.push(&Record::Stream(StreamRecord::Finished {
                stream,
                reader,
                first: sequences.start,
                last: sequences.end - 1,
            }));
        };
        let mut run: Option<Range<u64>> = None;
        let mut keyed = Vec::new();
        let mut has_acknowledged = false;
        for job in self.jobs.take_finished(outbound, sent_upto) {
            has_acknowledged |= job.number != 0;
            match &mut run {
                _ if job.is_keyed => keyed.push(job.sequences.start),
                Some(run) if run.end == job.sequences.start => run.end = job.sequences.end,
                _ => run.replace(job.sequences).into_iter().for_each(&mut record),
            }
        }
        run.into_iter().for_each(record);
        if !keyed.is_empty() {
            keyed.sort_unstable();
            let numbers = &Vec::from_iter(keyed.into_iter().map(u64::to_le_bytes));
            self.record(claim, GroupChange::Settled { claim, numbers }, records);
            if self.jobs.are_keys_awaited {
                records.hurry();
            }
        }
        if has_acknowledged {
            self.jobs.silent_seconds = 0;
            if std::mem::take(&mut self.jobs.is_hung) {
                self.record(claim, GroupChange::Recovered(claim), records);
            }
        }
    }

    pub fn give_back(&self, claim: Claim, records: &mut RecordBuffer) {
        if let Some(stream) = self.booked_in {
            records.push(&Record::Stream(StreamRecord::Returned {
                stream,
                reader: self.source.key(claim.session),
                claim,
            }));
        }
    }
}

/// A worker's likeness, with all that it depends on. Finding it visits each rule, which is too much for each job.
pub(crate) struct KnownLikeness {
    likeness: Likeness,
    /// A weak pointer keeps its address from being used again.
    extensions: Weak<Extensions>,
    account: Option<Weak<Account>>,
    rules: Option<Weak<AccessRules>>,
    superuser: bool,
    qos: QoS,
    captured_hash: u64,
}

impl KnownLikeness {
    pub fn new(
        likeness: Likeness,
        identity: &ClientIdentity,
        extensions: &Arc<Extensions>,
        qos: QoS,
        captured: &[String],
    ) -> KnownLikeness {
        KnownLikeness {
            likeness,
            extensions: Arc::downgrade(extensions),
            account: identity.account().map(Arc::downgrade),
            rules: identity.rules.as_ref().map(Arc::downgrade),
            superuser: identity.superuser,
            qos,
            captured_hash: FxBuildHasher.hash_one(captured),
        }
    }

    /// `None`: it may be out of date.
    pub fn get(
        &self,
        identity: &ClientIdentity,
        extensions: &Extensions,
        qos: QoS,
        captured: &[String],
    ) -> Option<Likeness> {
        let is_current = std::ptr::eq(self.extensions.as_ptr(), extensions)
            && self.account.as_ref().map(Weak::as_ptr) == identity.account().map(Arc::as_ptr)
            && self.rules.as_ref().map(Weak::as_ptr) == identity.rules.as_ref().map(Arc::as_ptr)
            && self.superuser == identity.superuser
            && self.qos == qos
            && self.captured_hash == FxBuildHasher.hash_one(captured);
        is_current.then_some(self.likeness)
    }
}
