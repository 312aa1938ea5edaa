//! SUBSCRIBE and UNSUBSCRIBE.

use raftmq_mqtt::topic;
use raftmq_proto::v1;

use super::super::sessions::{Session, share_of};
use super::super::subscribers::{Granted, Route, Subscribers};
use super::super::{Outcome, Refusal, Subscribed, Subscription, Table};
use super::Run;

impl Run<'_> {
    pub(super) fn subscribe(&mut self, op: &v1::Subscribe) -> Outcome {
        if let Err(refusal) = self.owned(&op.client_id, op.epoch) {
            return Outcome::Refused(refusal);
        }
        if op.subscriptions.iter().any(|wanted| !is_valid(wanted)) {
            return Outcome::Refused(Refusal::InvalidTopic);
        }
        let Table {
            sessions,
            subscribers,
            ..
        } = &mut *self.table;
        let Some(session) = sessions.get_mut(&op.client_id) else {
            return Outcome::Refused(Refusal::NoSession);
        };
        let each = op.subscriptions.iter().map(|wanted| {
            if !has_room(session, subscribers, op.subscriptions_max, wanted) {
                return Subscribed::Full;
            }
            let Some((subscription, made)) = session.subscribe(subscribers, wanted) else {
                return Subscribed::Full;
            };
            let filter = subscription.filter.clone();
            self.applied.changed.filters.push(filter);
            made
        });
        let each = each.collect();
        let count = session.subscription_count();
        self.table.change_suspension(&op.client_id, |suspension| {
            for replaced in &op.subscriptions {
                suspension.remove(replaced);
            }
            // Suspended subscriptions count against the limit, but give way to new ones.
            if op.subscriptions_max > 0 {
                suspension.truncate((op.subscriptions_max as usize).saturating_sub(count));
            }
        });
        Outcome::Subscribed { each }
    }

    pub(super) fn unsubscribe(&mut self, op: &v1::Unsubscribe) -> Outcome {
        if let Err(refusal) = self.owned(&op.client_id, op.epoch) {
            return Outcome::Refused(refusal);
        }
        let Table {
            sessions,
            subscribers,
            ..
        } = &mut *self.table;
        let Some(session) = sessions.get_mut(&op.client_id) else {
            return Outcome::Refused(Refusal::NoSession);
        };
        let existed = op.subscriptions.iter().map(|wanted| {
            let Ok(at) = session.find(&wanted.filter, share_of(wanted)) else {
                return false;
            };
            let subscription = session.subscriptions.remove(at);
            subscribers.remove(subscription.route(session));
            self.applied
                .changed
                .filters
                .push(subscription.filter.clone());
            true
        });
        let existed = existed.collect();
        self.table.change_suspension(&op.client_id, |suspension| {
            for ended in &op.subscriptions {
                suspension.remove(ended);
            }
        });
        Outcome::Unsubscribed { existed }
    }
}

/// Checks the subscription limits. Replacing a subscription does not count as adding one.
fn has_room(
    session: &Session,
    subscribers: &Subscribers,
    subscriptions_max: u32,
    wanted: &v1::Subscription,
) -> bool {
    let (limits, limit) = (&subscribers.limits, wanted.limit);
    if limit > 0 && !limits.have_room(&wanted.filter, &session.client_id, limit) {
        return false;
    }
    subscriptions_max == 0
        || session.subscription_count() < subscriptions_max as usize
        || session.find(&wanted.filter, share_of(wanted)).is_ok()
}

impl Session {
    /// Adds or replaces a subscription, also for routing. `None`: its filter is not valid.
    pub(in super::super) fn subscribe(
        &mut self,
        subscribers: &mut Subscribers,
        wanted: &v1::Subscription,
    ) -> Option<(&Subscription, Subscribed)> {
        let found = self.find(&wanted.filter, share_of(wanted));
        let route = Route {
            client_id: &self.client_id,
            node: self.node,
            is_persistent: self.is_persistent,
            filter: &wanted.filter,
            text: None,
            share: share_of(wanted),
            granted: Granted {
                options: wanted.options as u8,
                id: wanted.id,
            },
            is_limited: wanted.limit > 0,
        };
        let filter = subscribers.add(route, found.is_ok())?;
        let subscription = Subscription::new(filter, wanted);
        let at = match found {
            Ok(at) => {
                self.subscriptions[at] = subscription;
                at
            }
            Err(at) => self.subscriptions.insert(at, subscription),
        };
        let made = match found {
            Ok(_) => Subscribed::Replaced,
            Err(_) => Subscribed::Added,
        };
        Some((&self.subscriptions[at], made))
    }
}

pub(super) fn is_valid(wanted: &v1::Subscription) -> bool {
    let share_is_valid =
        wanted.share.is_empty() || topic::validate_share_name(&wanted.share).is_ok();
    let is_of_one_kind = wanted.limit == 0 || wanted.share.is_empty();
    share_is_valid
        && is_of_one_kind
        && topic::validate_filter(&wanted.filter).is_ok()
        && wanted.options <= 0xff
}
