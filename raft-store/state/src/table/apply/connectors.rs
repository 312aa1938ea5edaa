//! Commands that define and claim connectors.

use std::sync::Arc;

use raftmq_proto::v1;

use super::super::connectors::{dead_letter_stream, own_stream};
use super::super::{CONNECTORS_MAX, Epoch, NodeId, Outcome, Refusal, check_connector};
use super::Run;
use crate::streams::{self, StreamId};

impl Run<'_> {
    pub(super) fn set_connector(&mut self, epoch: Epoch, op: &v1::SetConnector) -> Outcome {
        let valid = op
            .connector
            .as_ref()
            .filter(|it| check_connector(it).is_ok());
        let Some(connector) = valid else {
            return Outcome::Refused(Refusal::Malformed);
        };
        let stored = match op.version {
            0 => self.new_connector(epoch, connector),
            version => self.changed_connector(epoch, connector, version),
        };
        let mut stored = match stored {
            Ok(stored) => stored,
            Err(refusal) => return Outcome::Refused(refusal),
        };
        let streams = Arc::make_mut(&mut self.table.streams);
        if let Some(stream) = own_stream(connector) {
            streams.put(StreamId(stored.stream_id), stream);
        }
        if stored.dead_letters_id != 0 {
            streams.put(
                StreamId(stored.dead_letters_id),
                dead_letter_stream(connector),
            );
        }
        (stored.version, stored.connector) = (epoch.0, Some(connector.clone()));
        let outcome = Outcome::ConnectorSet { id: stored.id };
        self.keep_connector(epoch, stored);
        self.streams_changed(epoch, outcome)
    }

    fn new_connector(
        &self,
        epoch: Epoch,
        connector: &v1::Connector,
    ) -> Result<v1::TableConnector, Refusal> {
        if self.table.connector(&connector.name).is_some() {
            return Err(Refusal::ConnectorExists);
        }
        if self.table.connectors().len() >= CONNECTORS_MAX {
            return Err(Refusal::TooMany);
        }
        let stream = match connector.named_stream.as_str() {
            "" if connector.filters.is_empty() => StreamId(0),
            "" => StreamId(epoch.0),
            name => self.table.stream(name).ok_or(Refusal::NoStream)?.0,
        };
        Ok(v1::TableConnector {
            id: epoch.0,
            stream_id: stream.0,
            ..Default::default()
        })
    }

    fn changed_connector(
        &self,
        epoch: Epoch,
        connector: &v1::Connector,
        version: u64,
    ) -> Result<v1::TableConnector, Refusal> {
        let mut stored = self.connector_at(&connector.name, version)?.clone();
        let keeps_stream = stored.connector.as_ref().is_some_and(|earlier| {
            earlier.named_stream == connector.named_stream
                && earlier.filters.is_empty() == connector.filters.is_empty()
        });
        if stored.dead_letters_id == 0 {
            stored.dead_letters_id = epoch.0;
        }
        keeps_stream.then_some(stored).ok_or(Refusal::Malformed)
    }

    fn connector_at(&self, name: &str, version: u64) -> Result<&v1::TableConnector, Refusal> {
        match self.table.connector(name) {
            None => Err(Refusal::NoConnector),
            Some(stored) if stored.version != version => Err(Refusal::StaleEpoch),
            Some(stored) => Ok(stored),
        }
    }

    fn keep_connector(&mut self, epoch: Epoch, stored: v1::TableConnector) {
        let connectors = Arc::make_mut(&mut self.table.connectors);
        connectors.version = epoch.0;
        connectors.put(stored);
    }

    pub(super) fn delete_connector(&mut self, epoch: Epoch, op: &v1::DeleteConnector) -> Outcome {
        if let Err(refusal) = self.connector_at(&op.name, op.version) {
            return Outcome::Refused(refusal);
        }
        for name in [streams::name_for_connector, streams::name_for_dead_letters] {
            // A connector need not have both.
            let _ = Arc::make_mut(&mut self.table.streams).remove(&name(&op.name));
        }
        let connectors = Arc::make_mut(&mut self.table.connectors);
        connectors.version = epoch.0;
        connectors.remove(&op.name);
        self.streams_changed(epoch, Outcome::ConnectorDeleted)
    }

    pub(super) fn claim_connector(
        &mut self,
        epoch: Epoch,
        proposer: NodeId,
        op: &v1::ClaimConnector,
    ) -> Outcome {
        let mut stored = match self.table.connector_by_id(op.id) {
            None => return Outcome::Refused(Refusal::NoConnector),
            Some(stored) if stored.epoch != op.epoch => {
                return Outcome::Refused(Refusal::StaleEpoch);
            }
            Some(stored) => stored.clone(),
        };
        let node = self.table.nodes.get(&proposer).filter(|_| !op.releases);
        (stored.node_id, stored.incarnation) =
            node.map_or((0, 0), |it| (proposer.0, it.incarnation));
        stored.epoch = epoch.0;
        let mut outcome = Outcome::ConnectorClaimed(epoch);
        if let (0, Some(connector)) = (stored.dead_letters_id, &stored.connector) {
            stored.dead_letters_id = epoch.0;
            Arc::make_mut(&mut self.table.streams)
                .put(StreamId(epoch.0), dead_letter_stream(connector));
            outcome = self.streams_changed(epoch, outcome);
        }
        self.keep_connector(epoch, stored);
        outcome
    }
}
