//! The state of the queues outside a running group.

use std::io;

use bytes::Bytes;
use prost::Message;
use raftmq_proto::v1::QueueEntry;

pub(crate) use super::state::State;
use crate::queues::{Effects, Queues};

impl State {
    /// A state that knows no batches, so that the lives of a new cluster can have any numbers.
    pub(crate) fn of(queues: Queues) -> Self {
        let mut state = Self::default();
        state.queues = queues;
        state
    }

    /// Applies the command of a log entry.
    pub(crate) fn replay(&mut self, command: Bytes, effects: &mut dyn Effects) -> io::Result<()> {
        for batch in QueueEntry::decode(command)?.batches {
            self.apply(batch, effects).map_err(io::Error::other)?;
        }
        Ok(())
    }

    pub(crate) fn queues(&self) -> &Queues {
        &self.queues
    }

    pub(crate) fn into_queues(self) -> Queues {
        self.queues
    }
}
