//! Finds the SUBSCRIBE and UNSUBSCRIBE packets that would change nothing, so that they need no commit.
//!
//! Most devices repeat their subscriptions at each CONNECT. The claim of their session has passed the fence, so every
//! node routes to them already (G2). Access checks, notices and retained messages are as for any other request.

use super::{Subscriptions, flow::Request};
use crate::session::entries::SessionKey;
use raftmq_mqtt::codec::RetainHandling;
use raftmq_proto::v1;
use raftmq_store::table::Session;

impl Subscriptions<'_> {
    /// Whether the table has exactly the granted subscriptions of a client's SUBSCRIBE.
    pub(super) fn is_subscribed_already(&self, request: &Request) -> bool {
        let granted = || {
            request
                .entries
                .iter()
                .flat_map(|filter| &filter.subscription)
        };
        // Only the table can judge a limit, and a reader of a stream may need a new position.
        let is_ordinary =
            |wanted: &v1::Subscription| wanted.limit == 0 && !request.streams.has(&wanted.filter);
        granted().all(is_ordinary)
            && !self.may_replay_older_message(request)
            && self.holds_for_session(request.key, |session| {
                granted().all(|wanted| session.has_exactly(wanted))
            })
    }

    /// Whether no node routes any of these subscriptions to the session.
    pub(super) fn is_unsubscribed_already(&self, key: SessionKey, op: &v1::Op) -> bool {
        let Some(v1::op::Kind::Unsubscribe(unsubscribe)) = &op.kind else {
            return false;
        };
        let is_absent = |session: &Session, ended: &v1::Subscription| {
            let share = Some(&*ended.share).filter(|share| !share.is_empty());
            !session.is_subscribed(&ended.filter, share)
        };
        let store = &self.engine.store;
        self.holds_for_session(key, |session| {
            let mut ended = unsubscribe.subscriptions.iter();
            ended.all(|ended| is_absent(session, ended))
        }) && {
            // The HTTP API can have removed one just now.
            let index = store.table().read().applied_index();
            store.has_passed_fence(index)
        }
    }

    /// Whether `rule` holds for the session in the table, and no command of this connection can still change that.
    fn holds_for_session(&self, key: SessionKey, rule: impl FnOnce(&Session) -> bool) -> bool {
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return false;
        };
        let is_quiet = entry.connection.as_deref().is_some_and(|connection| {
            connection.requests == self.proposals.unchanged_requests(connection.id)
        });
        if !is_quiet || entry.is_review_changing() || !self.engine.lease.is_held() {
            return false;
        }
        // The automatic subscriptions are proposed in the background.
        let automatic = self.automatic_subscriptions(key);
        let table = self.engine.store.table().read();
        table.suspension_of(&entry.client_id).is_none()
            && table.session(&entry.client_id).is_some_and(|session| {
                session.epoch.0 == entry.ownership.epoch()
                    && automatic.iter().all(|wanted| session.has_exactly(wanted))
                    && rule(session)
            })
    }

    /// Whether the table may still lack a retained message that the client has got or published. Only a commit orders the
    /// replay behind such a message.
    fn may_replay_older_message(&self, request: &Request) -> bool {
        let replays = request.entries.iter().any(|filter| {
            let is_shared = |wanted: &v1::Subscription| !wanted.share.is_empty();
            filter.options.retain_handling == RetainHandling::SendAtSubscribe
                && !filter.subscription.as_ref().is_ok_and(is_shared)
        });
        let Some(entry) = self.deliverer.sessions.get(request.key) else {
            return true;
        };
        let connection = entry.connection.as_deref();
        let has_published = connection.is_some_and(|connection| connection.messages_in > 0);
        let may_have_own = has_published && self.proposals.has_retained();
        replays && (entry.ownership.has_live_retained || may_have_own)
    }
}
