//! Sets and deletes retained messages.

use std::sync::Arc;

use raftmq_proto::v1::{self, Message};

use super::super::{Outcome, Refusal};
use super::Run;

impl Run<'_> {
    pub(super) fn set_retained(&mut self, op: &v1::SetRetained) -> Outcome {
        let Some(message) = &op.message else {
            return Outcome::Refused(Refusal::Malformed);
        };
        // A node proposes the release of a connection behind its messages. So only a late message finds another epoch.
        if op.epoch != 0
            && let Err(refusal) = self.owned(&message.client_id, op.epoch)
        {
            return Outcome::Refused(refusal);
        }
        if !self.table.admit_retained(message) {
            return Outcome::Refused(Refusal::RetainedQuota);
        }
        self.keep_retained(message)
    }

    pub(super) fn keep_retained(&mut self, message: &Message) -> Outcome {
        let kept = Message {
            payload: self.to_keep(&message.payload),
            properties: self.to_keep(&message.properties),
            // A clone of the whole message would also share the payload, which costs an allocation.
            topic: message.topic.clone(),
            client_id: message.client_id.clone(),
            owner: message.owner.clone(),
            ..*message
        };
        match self.table.retained.set(Arc::new(kept)) {
            Ok(()) => Outcome::Retained,
            Err(_) => Outcome::Refused(Refusal::InvalidTopic),
        }
    }
}
