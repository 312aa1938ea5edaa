//! Subscriptions that clients of this node have requested and that the table has not applied yet.
//!
//! Many programs publish without waiting for SUBACK. So a PUBLISH that the node reads after a SUBSCRIBE goes to the new
//! subscriber, too: the standard allows messages before SUBACK (§3.8.4). Only this node knows of these subscriptions. The
//! topic caches of its shards learn of them as they learn of changes of the table, so a PUBLISH pays nothing for them.

use parking_lot::RwLock;
use raftmq_mqtt::topic::FilterTree;
use raftmq_proto::v1;
use raftmq_store::table::{SharedTable, Subscriber};
use rustc_hash::FxHashSet;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// One pending subscription.
#[derive(Clone, Debug)]
pub struct PendingSubscription {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// The claim by which the session has come to this node.
    pub epoch: u64,
    /// Topic filter, without the share name.
    pub filter: Arc<str>,
    /// Share name.
    pub share: Option<Box<str>>,
    /// Subscription options, MQTT 5 §3.8.3.1.
    pub options: u8,
    /// Subscription identifier; 0: none.
    pub subscription_id: u32,
    request: Arc<Mark>,
}

/// The ordinary pending subscriptions that a look-up has not found in the table.
pub(super) struct Unconfirmed<'p> {
    pending: &'p [PendingSubscription],
    /// The client identifiers and filters of those that it has not found.
    missing: FxHashSet<(Arc<str>, Arc<str>)>,
}

impl<'p> Unconfirmed<'p> {
    pub fn among(pending: &'p [PendingSubscription]) -> Unconfirmed<'p> {
        let ordinary = pending.iter().filter(|new| new.share.is_none());
        let missing = ordinary.map(PendingSubscription::key).collect();
        Unconfirmed { pending, missing }
    }

    pub fn confirm(&mut self, found: &Subscriber<'_>) {
        if !self.missing.is_empty() {
            let key = (found.client_id.clone(), found.filter.clone());
            self.missing.remove(&key);
        }
    }

    pub fn rest(self) -> impl Iterator<Item = &'p PendingSubscription> {
        let pending = self.pending.iter();
        pending.filter(move |new| new.share.is_none() && self.missing.contains(&new.key()))
    }
}

impl PendingSubscription {
    fn key(&self) -> (Arc<str>, Arc<str>) {
        (self.client_id.clone(), self.filter.clone())
    }
}

/// State shared by the subscriptions of one SUBSCRIBE.
#[derive(Debug, Default)]
struct Mark {
    /// Whether a cached route may contain these subscriptions.
    is_in_routes: AtomicBool,
}

/// The subscriptions of one SUBSCRIBE while they are pending.
#[derive(Debug, Default)]
pub struct PendingRequest {
    mark: Arc<Mark>,
    filters: Vec<Arc<str>>,
}

/// The pending subscriptions of all clients of this node.
#[derive(Default)]
pub struct PendingSubscriptions {
    by_filter: RwLock<FilterTree<Arc<str>, Vec<PendingSubscription>>>,
}

impl PendingSubscriptions {
    /// Registers the subscriptions. From now on, this node's publications reach them.
    pub fn begin<'s>(
        &self,
        table: &SharedTable,
        client_id: &Arc<str>,
        epoch: u64,
        subscriptions: impl Iterator<Item = &'s v1::Subscription>,
    ) -> PendingRequest {
        let mark = Arc::new(Mark::default());
        let mut filters = Vec::with_capacity(1);
        let mut by_filter = self.by_filter.write();
        for subscription in subscriptions {
            let make = || (subscription.filter.as_str().into(), Vec::with_capacity(1));
            let Ok((filter, pending)) = by_filter.get_or_insert_with(&subscription.filter, make)
            else {
                continue;
            };
            let filter = filter.clone();
            // One request can name a filter for thousands of share groups.
            let last = pending.last();
            if !last.is_some_and(|last| Arc::ptr_eq(&last.request, &mark)) {
                filters.push(filter.clone());
            }
            pending.push(PendingSubscription {
                client_id: client_id.clone(),
                epoch,
                filter,
                share: (!subscription.share.is_empty()).then(|| subscription.share.as_str().into()),
                options: subscription.options as u8,
                subscription_id: subscription.id,
                request: mark.clone(),
            });
        }
        drop(by_filter);
        table.announce(&filters);
        PendingRequest { mark, filters }
    }

    /// Removes the subscriptions once the log has decided the request. Invalidates cached routes that contain them,
    /// because the client may have unsubscribed, or the table may have refused them.
    pub fn end(&self, table: &SharedTable, request: &PendingRequest) {
        let mut by_filter = self.by_filter.write();
        for filter in &request.filters {
            let Some(pending) = by_filter.get_mut(filter) else {
                continue;
            };
            pending.retain(|subscription| !Arc::ptr_eq(&subscription.request, &request.mark));
            if pending.is_empty() {
                by_filter.remove(filter);
            }
        }
        drop(by_filter);
        if request.mark.is_in_routes.load(Ordering::Relaxed) {
            table.announce(&request.filters);
        }
    }

    /// The pending subscriptions that match a topic name.
    pub fn matching(&self, topic: &str) -> Vec<PendingSubscription> {
        let mut found = Vec::new();
        let by_filter = self.by_filter.read();
        by_filter.for_each_match(topic, |_, pending| {
            for subscription in pending {
                // Set the flag under the lock, so that `end` sees it.
                let mark = &subscription.request;
                mark.is_in_routes.store(true, Ordering::Relaxed);
                found.push(subscription.clone());
            }
        });
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(filter: &str, share: &str) -> v1::Subscription {
        v1::Subscription {
            filter: filter.into(),
            share: share.into(),
            options: 1,
            ..Default::default()
        }
    }

    #[test]
    fn a_subscription_is_found_while_it_is_pending() {
        let (pending, table) = (PendingSubscriptions::default(), SharedTable::default());
        let asked = [subscription("a/+", ""), subscription("a/b", "g")];
        let first = pending.begin(&table, &"c".into(), 1, asked.iter());
        let second = pending.begin(&table, &"d".into(), 1, asked[..1].iter());
        let clients = |topic: &str| {
            let found = pending.matching(topic).into_iter();
            let mut clients: Vec<_> = found
                .map(|found| (found.client_id.to_string(), found.share.map(String::from)))
                .collect();
            clients.sort();
            clients
        };
        let of = |client: &str, share: Option<&str>| (client.to_owned(), share.map(str::to_owned));
        assert_eq!(
            clients("a/b"),
            [of("c", None), of("c", Some("g")), of("d", None)]
        );
        assert_eq!(clients("b"), []);
        pending.end(&table, &first);
        assert_eq!(clients("a/b"), [of("d", None)]);
        pending.end(&table, &second);
        assert_eq!(clients("a/b"), []);
        assert!(pending.by_filter.read().is_empty());
    }

    #[test]
    fn caches_are_invalidated_when_a_subscription_begins_and_when_a_routed_one_ends() {
        let (pending, table) = (PendingSubscriptions::default(), SharedTable::default());
        let changed_since = |generation| {
            let mut filters = Vec::new();
            let newest = table.changes_since(generation, |filter| filters.push(filter.to_owned()));
            (newest.expect("few changes").generation, filters)
        };
        let asked = [subscription("a", "")];
        for (is_routed, told) in [(false, 0), (true, 1)] {
            let (before, _) = changed_since(0);
            let request = pending.begin(&table, &"c".into(), 1, asked.iter());
            let (begun, filters) = changed_since(before);
            assert_eq!(filters, ["a"]);
            if is_routed {
                assert_eq!(pending.matching("a").len(), 1);
            }
            pending.end(&table, &request);
            assert_eq!(changed_since(begun).1.len(), told, "{is_routed}");
        }
    }
}
