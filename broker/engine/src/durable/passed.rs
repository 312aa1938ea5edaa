//! Delivers messages that came through the queues' log to sessions that store nothing there: ordinary sessions, and
//! subscriptions with QoS 0. Every node gets all of them, and finds its own receivers.

use crate::{
    node::{queue_news::Passed, stored::publication_in},
    session::entries::SessionKey,
    shard::deliver::{Deliverer, absent::Present, subscriber::passed_to},
};
use raftmq_mqtt::publication::{self, Publication};
use raftmq_store::{
    queues::{Path, Target},
    table::Selection,
};

impl Deliverer<'_> {
    pub(crate) fn deliver_passed(&mut self, all: &[Passed]) {
        let mut own = Vec::new();
        for passed in all {
            let Some(publication) = publication_in(&passed.message) else {
                continue;
            };
            let (mut targets, mut has_absent) = (&passed.targets[..], false);
            while let Ok(target) = Target::take(&mut targets) {
                let Path::Direct(client_id) = target.path else {
                    continue;
                };
                if client_id.is_empty() {
                    has_absent = true;
                    self.sweep_unnamed(&publication, &passed.targets, target.session.0);
                    continue;
                }
                let subscriber = self
                    .receiver(client_id, target)
                    .and_then(|key| passed_to(key, target.options));
                if target.options.group.is_empty() {
                    let is_p2p = publication.target.is_some();
                    own.extend(
                        subscriber
                            .filter(|it| !(is_p2p && self.is_denied_p2p(it.key(), &publication))),
                    );
                    continue;
                }
                // The message keeps the name of its group, in case the member leaves.
                let chosen = publication::Target {
                    client_id,
                    group: target.options.group,
                    options: target.options.qos,
                    packed_ids: target.options.packed_ids,
                };
                let directed = Publication {
                    target: Some(chosen),
                    ..publication
                };
                match subscriber {
                    Some(subscriber) if self.hand_on_if_busy(subscriber.key(), &directed) => {}
                    Some(subscriber) => self.deliver_local(&directed, &[subscriber], None),
                    None if self.left_members.has_left(client_id, target.session) => {
                        self.deliver_directed(&directed);
                    }
                    None => {}
                }
            }
            if !has_absent && !own.is_empty() && publication.target.is_none() {
                self.finish_sweeps(publication.topic, Selection::Direct);
            }
            self.deliver_local(&publication, &own, None);
            own.clear();
        }
    }

    /// Serves [`Target::absent`].
    #[cold]
    fn sweep_unnamed(&mut self, publication: &Publication<'_>, mut targets: &[u8], routed_at: u64) {
        let targets = std::iter::from_fn(|| Target::take(&mut targets).ok());
        let named = targets.filter_map(|target| match target.path {
            Path::Direct(client_id) if target.options.group.is_empty() => Some(client_id.into()),
            _ => None,
        });
        // An upper bound, which matters only if the sweep has no room.
        let (mut count, table) = (0, self.engine.store.table().read());
        table.for_each_subscribed_node(
            publication.topic,
            Selection::Direct,
            |node, subscriptions| {
                if node.0 == self.engine.node_id {
                    count += subscriptions;
                }
            },
        );
        drop(table);
        self.deliver_absent(publication, (&Present::from_iter(named), count), routed_at);
    }

    /// The entry of the target's session, if this shard has it. A later session of the same client gets nothing.
    fn receiver(&mut self, client_id: &str, target: Target<'_>) -> Option<SessionKey> {
        // Only a persistent session can lack an entry, and only its QoS 0 messages come this way.
        let key = match target.options.qos {
            0 => self.session_key_of(client_id)?,
            _ => self.sessions.find(client_id)?,
        };
        (self.sessions.get(key)?.id() == target.session).then_some(key)
    }
}
