//! Forwards the events of the replicated table to the shards, in log order.
//!
//! Called by the store while it applies entries, so it only sorts events into mailboxes.

mod dead_node;

use crate::node::{
    engine::Observed,
    ids::shard_of,
    mailbox::{Mail, Mailbox, SessionChange, SessionEvent},
    metrics::{counters::ShardCounters, gauges::Gauges},
};
use raftmq_mqtt::publication::{Origin, Publication, Target};
use raftmq_plugin_api::{BrokenOn, ExtensionsView, Notice, NoticeKind, What};
use raftmq_store::{
    Observer, Phase,
    table::{
        ChosenMember, Countable, Counts, DueWill, EndReason, Session, TableEvent,
        accounts::Concerned,
    },
};
use raftmq_telemetry::{
    clock::{on_calendar, wall_clock_ms},
    counters::Metric,
    event::{ClaimName, EventClient},
};
use std::sync::{Arc, atomic::Ordering};

/// Receives the events of the replicated table.
pub struct TableObserver {
    /// Shared with the engine.
    pub observed: Observed,
    /// This node.
    pub node_id: u64,
    /// The mailbox of each shard.
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Notified when another node goes down.
    pub links: Arc<crate::node::link::Links>,
    /// Counts table events, once for the whole cluster.
    pub counters: Arc<ShardCounters>,
    /// Told of changes that the queues must follow.
    pub queue_duties: Arc<crate::durable::duties::Duties>,
    /// Updated with the sizes of the table.
    pub gauges: Gauges,
    /// Determines which events are reported to plugins.
    pub extensions: ExtensionsView,
}

/// Describes why a session ended.
fn why_ended(session: &Session, reason: EndReason) -> String {
    match reason {
        EndReason::Expired if session.expiry_seconds == 0 => {
            session.disconnected_reason.to_string()
        }
        EndReason::Expired => "the session expired".to_owned(),
        EndReason::Abandoned => "the session was abandoned".to_owned(),
        EndReason::CleanStart => "its client began anew".to_owned(),
        EndReason::Administrator => "ended by an administrator".to_owned(),
        EndReason::NodeDown => "its node is down".to_owned(),
    }
}

impl Observer for TableObserver {
    fn applied(&mut self, index: u64, events: &[TableEvent], phase: Phase) {
        self.extensions.refresh();
        // First, so that a shard discards the wills of the connections that a change ends.
        for event in events {
            if let TableEvent::AccountsChanged(concerned) = event {
                self.accounts_changed(concerned, phase);
            }
        }
        let lost = dead_node::lost_clients(self.node_id, events, phase);
        for event in events {
            // This node had no clients when these entries were committed. Other nodes have delivered and counted their
            // wills. A restarted node counts the wills of its own lost clients.
            let is_past = match event {
                TableEvent::Counted {
                    what: Countable::WillPublished(will),
                    ..
                } => !lost.contains_key(&*will.client_id),
                TableEvent::WillDue(_) | TableEvent::Counted { .. } => true,
                _ => false,
            };
            if phase == Phase::CatchingUp && is_past {
                continue;
            }
            if phase == Phase::Live {
                self.watch_flapping(event);
                self.leave_to_others(event);
            }
            self.queue_duties.follow(event);
            self.event(index, event, &lost);
        }
        self.tell_lost(lost);
        self.follow_moves(index, events);
    }

    fn measured(&mut self, counts: Counts) {
        self.gauges.set_table(counts);
    }

    fn table_replaced(&mut self) {
        // Epochs reveal the sessions that other nodes claimed while this node was behind: the shards' next proposals
        // are refused, and routes are read from the new table.
        tracing::debug!("the cluster state was read anew");
        self.accounts_changed(&Concerned::Everybody, Phase::CatchingUp);
        self.queue_duties.examine_all();
        for link in self.links.list().iter() {
            link.set_standby(false);
        }
        self.lost_life();
    }

    fn lost_life(&mut self) {
        self.observed.lives.fetch_add(1, Ordering::AcqRel);
        for mailbox in &self.mailboxes {
            mailbox.put(Mail::LostLife);
        }
    }
}

impl TableObserver {
    fn accounts_changed(&self, concerned: &Concerned, phase: Phase) {
        for (news, mailbox) in self.observed.account_news.iter().zip(&self.mailboxes) {
            news.add(concerned, phase);
            if news.is_pending() {
                mailbox.put(Mail::EndTurn);
            }
        }
    }

    /// The mail follows the events of the entry. So a shard has closed the connections of the moved clients before its
    /// batches name this index.
    fn follow_moves(&self, index: u64, events: &[TableEvent]) {
        if self.links.count() > 0 && self.observed.moves.follow(index, events) {
            for mailbox in &self.mailboxes {
                mailbox.put(Mail::Moved { index });
            }
        }
    }

    /// The end of a clean session without subscriptions adds nothing to the end of its connection.
    fn record_end(&self, session: &Arc<Session>, reason: EndReason) {
        if session.is_persistent || session.expiry_seconds > 0 || session.subscription_count() > 0 {
            let mailbox = self.mailbox_of(&session.client_id);
            let session = session.clone();
            mailbox.put(Mail::Run(Box::new(move |shard| {
                crate::shard::Shard::enter(shard)
                    .reporter()
                    .record_session_end(&session, reason);
            })));
        }
    }

    /// Reports broken connections on any node to the flapping detector, if it is loaded. A client that reconnects
    /// before the break is noticed appears as a takeover, which is attributed to its new node.
    fn watch_flapping(&self, event: &TableEvent) {
        if self.extensions.get().flapping.is_none() {
            return;
        }
        let (client_id, said_by) = match event {
            TableEvent::ConnectionBroken { client_id, node } => (client_id, *node),
            TableEvent::SessionTaken {
                client_id,
                was_connected: true,
                node,
                ..
            } => (client_id, *node),
            _ => return,
        };
        let client_id = client_id.clone();
        let on = match u64::from(said_by) == self.node_id {
            true => BrokenOn::ThisNode,
            false => BrokenOn::AnotherNode,
        };
        let mailbox = self.mailbox_of(&client_id);
        mailbox.put(Mail::Run(Box::new(move |shard| {
            let mut shard = shard.lock();
            let disconnector = shard.disconnector();
            if let Some(time) = disconnector.flaps(&client_id, on) {
                disconnector.ban_flapping(client_id, time);
            }
        })));
    }

    /// `lost` holds the clients of dead nodes, which are reported to plugins separately.
    fn event(&self, index: u64, event: &TableEvent, lost: &dead_node::Lost) {
        match event {
            TableEvent::SessionTaken {
                client_id,
                previous_node,
                previous_epoch,
                node,
                epoch,
                goes_on,
                ..
            } if u64::from(*previous_node) == self.node_id => {
                let by = ClaimName {
                    node_id: (*node).into(),
                    epoch: (*epoch).into(),
                };
                let change = match (by.node_id == self.node_id, goes_on) {
                    (true, _) => SessionChange::TakenOverLocally { by },
                    (false, true) => SessionChange::MovedToOtherNode { by },
                    (false, false) => SessionChange::Replaced { by },
                };
                self.session(client_id, (*previous_epoch).into(), change);
            }
            TableEvent::SessionEnded {
                client_id,
                node,
                epoch,
                reason,
            } if u64::from(*node) == self.node_id => {
                let change = SessionChange::Ended { reason: *reason };
                self.session(client_id, (*epoch).into(), change);
            }
            TableEvent::Disconnected {
                client_id,
                node,
                epoch,
            } if u64::from(*node) == self.node_id => {
                self.session(client_id, (*epoch).into(), SessionChange::Kicked);
            }
            TableEvent::WillDue(will) => self.deliver_will(will, index),
            TableEvent::DelayedDue => self.observed.delayed_due.notify_one(),
            TableEvent::NodeDown { node, .. } => self.node_down((*node).into(), index),
            TableEvent::Standby { node, is_standby } => {
                if let Some(link) = self.links.find(node.0) {
                    link.set_standby(*is_standby);
                }
            }
            TableEvent::Counted { by, what } if u64::from(*by) == self.node_id => {
                self.count(what, lost);
            }
            TableEvent::ConnectionsLost {
                by,
                node,
                total: Some(total),
                ..
            } if u64::from(*by) == self.node_id => {
                dead_node::log(self.node_id, (*node).into(), *total);
            }
            _ => {}
        }
    }

    /// If the cluster has declared this running node down, another node reports the disconnects of its clients.
    fn leave_to_others(&self, event: &TableEvent) {
        match event {
            TableEvent::ConnectionsLost { by, node, .. }
                if u64::from(*node) == self.node_id && by != node => {}
            _ => return,
        }
        for mailbox in &self.mailboxes {
            mailbox.put(Mail::Run(Box::new(|shard| {
                shard.lock().reporter().suspend_disconnections();
            })));
        }
    }

    /// Sends each shard its lost clients in one batch, because one entry can have thousands.
    fn tell_lost(&self, lost: dead_node::Lost) {
        if lost.is_empty() {
            return;
        }
        let mut by_shard = vec![Vec::new(); self.mailboxes.len()];
        for (client_id, client) in lost {
            by_shard[shard_of(&client_id, self.mailboxes.len()).index()].push(client);
        }
        for (mailbox, clients) in self.mailboxes.iter().zip(by_shard) {
            mailbox.put(Mail::Run(Box::new(move |shard| {
                dead_node::report_lost_clients(shard, clients);
            })));
        }
    }

    fn session(&self, client_id: &Arc<str>, epoch: u64, change: SessionChange) {
        let event = SessionEvent {
            client_id: client_id.clone(),
            epoch,
            change,
        };
        self.mailbox_of(client_id).put(Mail::Session(event));
    }

    /// Every node delivers a will to its own subscribers when it applies the entry, so the cluster
    /// as a whole publishes it exactly once (guarantee G5). Persistent sessions get it from the table's outbox.
    fn deliver_will(&self, will: &DueWill, index: u64) {
        let Some(publication) = crate::node::stored::publication_of(&will.message, Origin::Will)
        else {
            return;
        };
        let me = self.node_id.into();
        if will.nodes.contains(&me) {
            for mailbox in &self.mailboxes {
                put_publication(mailbox, &publication, index);
            }
        }
        let own = |member: &&ChosenMember| member.node == me;
        for member in will.chosen.iter().filter(own) {
            let packed_ids = [member.subscription_id.to_le_bytes()];
            let target = Target {
                client_id: &member.client_id,
                group: &member.group,
                options: member.options,
                packed_ids: &packed_ids,
            };
            let directed = Publication {
                target: Some(target),
                ..publication
            };
            put_publication(self.mailbox_of(&member.client_id), &directed, index);
        }
    }

    fn mailbox_of(&self, client_id: &str) -> &Mailbox {
        &self.mailboxes[shard_of(client_id, self.mailboxes.len()).index()]
    }

    fn count(&self, what: &Countable, lost: &dead_node::Lost) {
        match what {
            Countable::SessionCreated(session) => {
                self.counters.add(Metric::SessionCreated, 1);
                let created_at_ms = on_calendar(session.created_at_ms);
                let what = What::SessionCreated { created_at_ms };
                self.note(session, NoticeKind::SessionCreated, what);
            }
            Countable::SessionResumed => self.counters.add(Metric::SessionResumed, 1),
            Countable::SessionTerminated { session, reason } => {
                self.counters.add(Metric::SessionTerminated, 1);
                self.record_end(session, *reason);
                if lost.contains_key(&session.client_id) {
                    return;
                }
                let reason = why_ended(session, *reason);
                let what = What::SessionTerminated { reason };
                self.note(session, NoticeKind::SessionTerminated, what);
            }
            Countable::WillPublished(message) => {
                let message = message.clone();
                let mailbox = self.mailbox_of(&message.client_id);
                mailbox.put(Mail::Run(Box::new(move |shard| {
                    shard.lock().forwarded().count_will(&message);
                })));
            }
        }
    }

    /// Notifies plugins of a session event. Going through the client's shard preserves the order.
    fn note(&self, session: &Session, kind: NoticeKind, what: What) {
        if !self.extensions.get().listeners.have(kind) {
            return;
        }
        let attributes = session.attributes();
        let client = EventClient {
            client_id: session.client_id.clone(),
            username: Some(&*attributes.username)
                .filter(|name| !name.is_empty())
                .map(Into::into),
            peer: attributes.peer_address.parse().ok(),
        };
        let notice = Notice {
            node_id: session.node.into(),
            at_ms: wall_clock_ms(),
            client: Some(client),
            what,
        };
        let mailbox = self.mailbox_of(&session.client_id);
        let client_id = session.client_id.clone();
        mailbox.put(Mail::Run(Box::new(move |shard| {
            let mut shard = shard.lock();
            shard.reporter().report_if_lost(&client_id);
            shard.reporter().push_notice(notice);
        })));
    }

    fn node_down(&self, node: u64, index: u64) {
        if let Some(link) = self.links.find(node) {
            link.peer_is_down(index);
        }
    }
}

/// Queues a publication for the subscribers that were on this node at log index `routed_at`.
fn put_publication(mailbox: &Mailbox, publication: &Publication<'_>, routed_at: u64) {
    let mut frames = Vec::with_capacity(publication.frame_len());
    publication.append_to(&mut frames);
    mailbox.put(Mail::Publications {
        frames,
        routed_at,
        gate: None,
    });
}
