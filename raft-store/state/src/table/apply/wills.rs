//! Publishes a will that has become due.

use std::sync::Arc;

use raftmq_proto::v1::{Message, Will};

use super::super::accounts::{Names, Request};
use super::super::sessions::SessionWill;
use super::super::{Countable, Epoch, NodeId, Session, TableEvent};
use super::Run;

/// A will that its client may publish.
pub(super) struct AllowedWill {
    pub will: Will,
    /// The user name of the client, if a stream may need it.
    user: String,
}

impl Run<'_> {
    pub(super) fn will_to_keep(&self, will: &Will) -> Box<SessionWill> {
        let message = will.message.as_ref().map(|message| Message {
            payload: self.to_keep(&message.payload),
            properties: self.to_keep(&message.properties),
            ..message.clone()
        });
        let delay_seconds = will.delay_seconds;
        Box::new(SessionWill {
            will: Will {
                message,
                delay_seconds,
            },
            due_ms: None,
        })
    }

    /// The will of a session, unless its roles deny it by now. Its node may have failed before it could drop the will.
    pub(super) fn allowed_will(&self, session: &Session) -> Option<AllowedWill> {
        let will = session.will()?;
        let is_denied =
            |message: &Message| self.roles_allow(session, &message.topic) == Some(false);
        (!will.message.as_ref().is_some_and(is_denied)).then(|| AllowedWill {
            will: will.clone(),
            user: match self.table.has_streams() {
                true => session.user_name().to_owned(),
                false => String::new(),
            },
        })
    }

    /// Whether the session's client may publish on a topic; `None` if no roles apply to it.
    fn roles_allow(&self, session: &Session, topic: &str) -> Option<bool> {
        let mount_point = session.attributes.mount_point()?;
        let (accounts, user_name) = (&self.table.accounts, session.user_name());
        let (permissions, is_superuser) = match session.is_of_table_user() {
            true => (
                accounts.permissions(user_name)?,
                accounts.login(user_name)?.superuser,
            ),
            false => (
                accounts.anonymous_permissions()?,
                session.attributes.is_superuser(),
            ),
        };
        let prefix = permissions.limits().topic_prefix.replace("%u", user_name);
        let own = match topic.strip_prefix(&[mount_point, &prefix].concat()) {
            Some(own) => own,
            // A rewrite rule may lead out of a mount point, but not out of a prefix.
            None if prefix.is_empty() => topic,
            None => return Some(false),
        };
        let client_id = &session.client_id;
        let decision = permissions.decide(
            Names {
                client_id,
                user_name,
            },
            Request::Publish(own),
        );
        Some(is_superuser || decision.allows())
    }

    /// Publishes the will of `claim` on `node`. Every node delivers it when it applies this entry. The same entry
    /// stores a retained will [MQTT-3.1.2-14], [MQTT-3.1.2-15]. So the will precedes the client's next claim.
    pub(super) fn publish_will(
        &mut self,
        AllowedWill { will, user }: &AllowedWill,
        (node, claim): (NodeId, Epoch),
        now_ms: u64,
    ) {
        let Some(message) = &will.message else { return };
        let message = Arc::new(Message {
            received_at_ms: now_ms,
            ..message.clone()
        });
        if self.is_restart && !self.table.rules().publishes_wills_at_restart() {
            self.store_will_as_delayed(claim, message, now_ms);
            return;
        }
        if message.retain && self.table.admit_retained(&message) {
            // An invalid will topic is already refused at CONNECT, so the error can be ignored.
            let _ = self.table.retained.set(message.clone());
        }
        // The number of earlier events distinguishes the wills of one entry.
        let turn = self.index.wrapping_add(self.applied.events.len() as u64);
        let mut due = self.table.due_will(message.clone(), turn);
        self.put_will_into_outbox(&mut due, user);
        self.table.outbox.last_will.index = self.index;
        // A takeover can end such a connection before its slice.
        if will.delay_seconds == 0 && !self.table.is_node_up(node) {
            self.table.outbox.note_lost_connections();
        }
        self.applied.events.push(TableEvent::WillDue(due));
        let what = Countable::WillPublished(message);
        match self.is_restart {
            // After a power cut, the other nodes may be up only in the table.
            true => self
                .applied
                .events
                .push(TableEvent::Counted { by: node, what }),
            false => self.counted(node, what),
        }
    }
}
