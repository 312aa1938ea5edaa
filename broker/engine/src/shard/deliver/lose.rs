//! Counts and reports the messages that reach no session.

use super::Deliverer;
use raftmq_mqtt::publication::Publication;
use raftmq_telemetry::counters::LossReason;

impl Deliverer<'_> {
    /// Counts and reports a message that has expired, or that no session can receive.
    pub(crate) fn lose(&mut self, client_id: &str, publication: &Publication<'_>) {
        let reason = LossReason::NoSession;
        self.count_loss(client_id, Some(publication.topic), reason, 1);
        self.reporter()
            .notify_lost(Some(client_id), publication, reason.name());
    }

    /// Like `lose`, for a message whose subscriber is no longer known.
    pub(crate) fn lose_unaddressed(&mut self, publication: &Publication<'_>) {
        self.drop_unaddressed(publication, LossReason::NoSession);
    }

    /// Counts and reports a message that has arrived after its publisher moved to another node.
    pub(crate) fn lose_late(&mut self, publication: &Publication<'_>) {
        self.drop_unaddressed(publication, LossReason::PublisherMoved);
    }

    /// Counts and reports a message that was dropped before it reached the shard of its subscribers.
    #[cold]
    pub(crate) fn drop_unaddressed(&mut self, publication: &Publication<'_>, reason: LossReason) {
        self.count_loss(publication.publisher, Some(publication.topic), reason, 1);
        self.reporter()
            .notify_lost(None, publication, reason.name());
    }
}
