//! Commands that define streams.

use std::sync::Arc;

use raftmq_proto::v1;

use super::super::{Epoch, Outcome, Refusal, TableEvent};
use super::Run;

impl Run<'_> {
    pub(super) fn set_stream(&mut self, epoch: Epoch, op: &v1::SetStream) -> Outcome {
        match Arc::make_mut(&mut self.table.streams).set(epoch, op) {
            Ok(id) => self.streams_changed(epoch, Outcome::StreamSet(id)),
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    pub(super) fn delete_stream(&mut self, epoch: Epoch, op: &v1::DeleteStream) -> Outcome {
        let Some((id, _)) = self.table.stream(&op.name) else {
            return Outcome::Refused(Refusal::NoStream);
        };
        if self.table.connectors_reading(id).next().is_some() {
            return Outcome::Refused(Refusal::StreamInUse);
        }
        match Arc::make_mut(&mut self.table.streams).remove(&op.name) {
            Ok((id, _)) => self.streams_changed(epoch, Outcome::StreamDeleted(id)),
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    pub(super) fn streams_changed(&mut self, epoch: Epoch, outcome: Outcome) -> Outcome {
        Arc::make_mut(&mut self.table.streams).version = epoch.0;
        self.follow_presence_filters(epoch);
        self.applied.changed.everything = true;
        self.applied.events.push(TableEvent::StreamsChanged);
        outcome
    }
}
