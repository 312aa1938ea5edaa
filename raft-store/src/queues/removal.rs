//! Records that take waiting deliveries out of a queue before its client has them.

use std::sync::Arc;

use super::{Effects, Loss, Queues, SessionId};

impl Queues {
    pub(super) fn purge(&mut self, session: SessionId, upto: u64, effects: &mut dyn Effects) {
        let removable = self
            .queue(session)
            .into_iter()
            .flat_map(|queue| queue.removable(0..=upto));
        let positions: Vec<_> = removable.map(|(at, _)| at).collect();
        self.remove(session, &positions, Some(Loss::Purged), effects);
    }

    /// Removes the deliveries at these ascending positions. Without a `loss` they live on in other queues.
    pub(super) fn remove(
        &mut self,
        session: SessionId,
        positions: &[usize],
        loss: Option<Loss>,
        effects: &mut dyn Effects,
    ) {
        let queue = self.sessions.get_mut(&session);
        let Some(queue) = queue.filter(|_| !positions.is_empty()).map(Arc::make_mut) else {
            return;
        };
        for delivery in self
            .offline
            .change(queue, |queue| queue.extract(positions, &self.messages))
        {
            if let Some(loss) = loss {
                effects.lost(queue, self.messages.get(delivery.slot), loss);
            }
            self.messages.finish(delivery);
        }
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(session, queue);
        }
    }
}
