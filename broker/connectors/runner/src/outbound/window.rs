//! The entries of a stream that are read but not sent yet: at most the present batch and the next one.

use raftmq_store::{
    Batch, ReadLimits, StoredEntry, StreamFiles, StreamReadError, streams::StreamId,
};

/// An entry keeps its whole block of 128 KiB in memory. A window below this size copies its entries instead.
const COPYING_BYTES_MAX: usize = 512 << 10;

pub(super) struct Window {
    pub stream: StreamId,
    /// The size of a full batch. A larger message is a batch of its own.
    pub limits: ReadLimits,
    /// Consecutive entries. The first `passed` are done.
    entries: Vec<StoredEntry>,
    passed: usize,
    /// The size of the entries that are not done.
    bytes: usize,
    /// The number behind the last entry.
    end: u64,
}

fn bytes_of(entry: &StoredEntry) -> usize {
    entry.frame.len() + entry.user.len()
}

impl Window {
    pub fn new(stream: StreamId, next: u64, limits: ReadLimits) -> Window {
        Window {
            stream,
            limits,
            entries: Vec::new(),
            passed: 0,
            bytes: 0,
            end: next,
        }
    }

    /// The number of the first entry that is not done.
    pub fn next(&self) -> u64 {
        self.end - self.waiting().len() as u64
    }

    /// The size of the entries that are not done.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Frees the entries. The next [`Window::fill`] reads them again.
    pub fn forget(&mut self) {
        *self = Window::new(self.stream, self.next(), self.limits);
    }

    fn waiting(&self) -> &[StoredEntry] {
        &self.entries[self.passed..]
    }

    /// The next batch, of at most `length` entries.
    pub fn batch(&self, length: u64) -> &[StoredEntry] {
        let mut bytes = 0;
        let fits = |(index, entry): &(usize, &StoredEntry)| {
            bytes += bytes_of(entry);
            (*index as u64) < length && (*index == 0 || bytes <= self.limits.bytes)
        };
        let count = self.waiting().iter().enumerate().take_while(fits).count();
        &self.waiting()[..count]
    }

    /// Reads the entries that a full batch will lack once `sending` is done. Pass the result to [`Window::add`].
    pub async fn read_behind(
        &self,
        sending: &[StoredEntry],
        files: &StreamFiles,
    ) -> Result<Batch, StreamReadError> {
        let bytes = self.bytes - sending.iter().map(bytes_of).sum::<usize>();
        let limits = ReadLimits {
            messages: self
                .limits
                .messages
                .saturating_sub(self.waiting().len() - sending.len()),
            bytes: self.limits.bytes.saturating_sub(bytes),
        };
        if limits.messages == 0 || limits.bytes == 0 {
            return Ok(Batch::default());
        }
        let mut read = files.read(self.stream, self.end, limits).await?;
        let is_too_large = read
            .entries
            .first()
            .is_some_and(|it| bytes_of(it) > limits.bytes);
        if is_too_large && !self.waiting().is_empty() {
            return Ok(Batch::default());
        }
        if self.limits.bytes < COPYING_BYTES_MAX && !is_too_large {
            read.entries.iter_mut().for_each(StoredEntry::detach);
        }
        Ok(read)
    }

    /// Ignores entries behind a gap.
    pub fn add(&mut self, read: Batch) {
        if read.gap > 0 {
            return;
        }
        // Not at each call: that would be quadratic for short batches.
        if self.passed > self.entries.len() / 4 {
            self.entries.drain(..std::mem::take(&mut self.passed));
        }
        self.bytes += read.entries.iter().map(bytes_of).sum::<usize>();
        self.end += read.entries.len() as u64;
        self.entries.extend(read.entries);
    }

    /// Reads up to a full batch. Returns the number of entries that the stream had dropped before the first one.
    pub async fn fill(&mut self, files: &StreamFiles) -> Result<u64, StreamReadError> {
        let read = self.read_behind(&[], files).await;
        if !self.waiting().is_empty() {
            // A gap or a fault is reported when its turn has come.
            self.add(read.unwrap_or_default());
            return Ok(0);
        }
        let mut read = read?;
        let gap = std::mem::take(&mut read.gap);
        self.end += gap;
        self.add(read);
        Ok(gap)
    }

    /// The entries below `next` are done.
    pub fn pass(&mut self, next: u64) {
        let count = self
            .waiting()
            .partition_point(|entry| entry.sequence < next);
        for entry in &mut self.entries[self.passed..][..count] {
            self.bytes -= bytes_of(entry);
            // An entry keeps its whole block in memory.
            entry.frame = Default::default();
            entry.user = Default::default();
        }
        self.passed += count;
        if self.waiting().is_empty() {
            (self.entries, self.passed) = (Vec::new(), 0);
        }
    }
}
