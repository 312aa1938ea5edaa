//! The members that a group has on this node wait in a line. Only the first watches the stream, so the others cost nothing.

use super::interests::{Interest, Interests};
use parking_lot::Mutex;
use raftmq_store::{
    queues::Queues,
    streams::{ReaderKey, StreamId},
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::time::Instant;

/// The stream, the name and the filter of a group.
type Name = (StreamId, Arc<str>, Arc<str>);

/// The lines of this node.
#[derive(Default)]
pub(crate) struct Lines(Mutex<BTreeMap<Name, Weak<Line>>>);

pub(crate) struct Line {
    lines: Arc<Lines>,
    name: Name,
    pub interest: Interest,
    /// Members get it in the order in which they ask.
    pub turn: tokio::sync::Mutex<Turn>,
    staged: AtomicU64,
}

/// The knowledge that one member passes to the next.
#[derive(Default)]
pub(crate) struct Turn {
    /// The numbers below this one have waited long enough for the members of other nodes.
    pub overdue_before: u64,
    pub roster: Option<Roster>,
}

/// The connected members of a group, in the order of their nodes.
#[derive(Clone, Copy)]
pub(crate) struct Roster {
    /// Those of the nodes before this one, those of this node, and all.
    pub before: u64,
    pub own: u64,
    pub all: u64,
    /// The table's index and the time when they were counted.
    pub counted: (u64, Instant),
}

/// Numbers that a member has asked for in a record that is not applied yet.
pub(crate) struct Staged<'l>(&'l Line, u64);

impl Lines {
    pub fn join(
        self: &Arc<Self>,
        interests: &Arc<Interests>,
        queues: &Queues,
        stream: StreamId,
        (group, filter): (&str, &str),
    ) -> Arc<Line> {
        let (name, mut all): (Name, _) = ((stream, group.into(), filter.into()), self.0.lock());
        if let Some(line) = all.get(&name).and_then(Weak::upgrade) {
            return line;
        }
        let key = ReaderKey::Group {
            name: group,
            filter,
        };
        let line = Arc::new(Line {
            lines: self.clone(),
            name: name.clone(),
            interest: interests.add(queues, stream, filter, Some(key)),
            turn: tokio::sync::Mutex::default(),
            staged: AtomicU64::new(0),
        });
        all.insert(name, Arc::downgrade(&line));
        line
    }
}

impl Line {
    pub fn staged(&self) -> u64 {
        self.staged.load(Relaxed)
    }

    pub fn stage(&self, count: u64) -> Staged<'_> {
        self.staged.fetch_add(count, Relaxed);
        Staged(self, count)
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        self.0.staged.fetch_sub(self.1, Relaxed);
        self.0.interest.wake();
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let mut all = self.lines.0.lock();
        // A new member may have begun another line already.
        if all.get(&self.name).is_some_and(|it| it.strong_count() == 0) {
            all.remove(&self.name);
        }
    }
}
