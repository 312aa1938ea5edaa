//! Merges the overlapping subscriptions of one client into one delivery.

use super::destinations::LocalSubscriber;
use std::collections::BTreeSet;

/// Bits of the subscription options.
pub(super) const QOS_BITS: u8 = 0b11;
pub(super) const NO_LOCAL: u8 = 1 << 2;
pub(super) const RETAIN_AS_PUBLISHED: u8 = 1 << 3;

/// Handles clients that have subscriptions both with and without No Local. Returns the deliveries for their own
/// messages, which ignore the No Local subscriptions [MQTT-3.8.3-3]. Then sets No Local on all their entries in
/// `subscribers`, so that the merged delivery applies only to other clients' messages.
pub(super) fn own_messages(subscribers: &mut [LocalSubscriber]) -> Vec<LocalSubscriber> {
    let has_no_local = |subscriber: &LocalSubscriber| subscriber.options & NO_LOCAL != 0;
    let spared = subscribers.iter().filter(|s| has_no_local(s));
    let spared: BTreeSet<_> = spared.map(|s| s.client_id.clone()).collect();
    if spared.is_empty() {
        return Vec::new();
    }
    let brings_own = |s: &&LocalSubscriber| !has_no_local(s) && spared.contains(&s.client_id);
    let mut own: Vec<_> = subscribers.iter().filter(brings_own).cloned().collect();
    merge_overlapping(&mut own);
    own.iter_mut().for_each(|s| s.only_own = true);
    for subscriber in subscribers {
        if spared.contains(&subscriber.client_id) {
            subscriber.options |= NO_LOCAL;
        }
    }
    own
}

pub(super) fn merge_overlapping(own: &mut Vec<LocalSubscriber>) {
    own.sort_by(|a, b| a.client_id.cmp(&b.client_id));
    own.dedup_by(|next, first| {
        let same = next.client_id == first.client_id;
        if same {
            let qos = (next.options & QOS_BITS).max(first.options & QOS_BITS);
            // No Local applies if all subscriptions have it, Retain As Published if any has it.
            let no_local = next.options & first.options & NO_LOCAL;
            let as_published = (next.options | first.options) & RETAIN_AS_PUBLISHED;
            first.options = qos | no_local | as_published;
            first.subscription_ids.append(&mut next.subscription_ids);
        }
        same
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_mqtt::codec::SubscriptionIdentifier;

    fn subscriber(client_id: &str, options: u8, id: u32) -> LocalSubscriber {
        LocalSubscriber {
            client_id: client_id.into(),
            options,
            subscription_ids: SubscriptionIdentifier::new(id).into_iter().collect(),
            only_own: false,
        }
    }

    fn ids(subscriber: &LocalSubscriber) -> Vec<u32> {
        let ids = subscriber.subscription_ids.iter();
        ids.map(|id| id.get()).collect()
    }

    /// [MQTT-3.3.4-2], [MQTT-3.3.4-3]
    #[test]
    fn overlapping_subscriptions_become_one_delivery_with_the_highest_qos_and_all_identifiers() {
        let mut own = vec![
            subscriber("b", 0, 0),
            subscriber("a", 1 | NO_LOCAL, 5),
            subscriber("a", 2, 6),
        ];
        merge_overlapping(&mut own);
        assert_eq!(own.len(), 2);
        assert_eq!((&*own[0].client_id, own[0].options), ("a", 2));
        assert_eq!(ids(&own[0]), [5, 6]);
    }

    /// [MQTT-3.8.3-3]
    #[test]
    fn a_no_local_subscription_does_not_affect_the_delivery_of_a_clients_own_messages() {
        let mut all = vec![
            subscriber("a", 2 | NO_LOCAL | RETAIN_AS_PUBLISHED, 5),
            subscriber("a", 1, 6),
            subscriber("b", 2, 7),
            subscriber("c", 2 | NO_LOCAL, 8),
        ];
        let own = own_messages(&mut all);
        assert_eq!(own.len(), 1);
        assert_eq!((&*own[0].client_id, own[0].options), ("a", 1));
        assert_eq!((ids(&own[0]), own[0].only_own), (vec![6], true));
        merge_overlapping(&mut all);
        let options: Vec<_> = all.iter().map(|subscriber| subscriber.options).collect();
        assert_eq!(
            options,
            [2 | NO_LOCAL | RETAIN_AS_PUBLISHED, 2, 2 | NO_LOCAL]
        );
        assert_eq!(ids(&all[0]), [5, 6]);
    }
}
