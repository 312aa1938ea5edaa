//! Sums of the messages about traffic, for the node that counts and the node that asks.

use crate::v1::{PublisherTraffic, RoleLoad, TrafficPeriod};
use std::cmp::Reverse;

/// The publishers that a period keeps.
pub const PUBLISHERS_MAX: usize = 128;
/// The roles that a period keeps.
const ROLES_MAX: usize = 1_000;
/// A message costs about as much as this many bytes of payload.
const MESSAGE_BYTES: u64 = 100;

/// Orders publishers, roles and backlogs by both their messages and their bytes.
pub fn weight(messages: u64, bytes: u64) -> u64 {
    bytes + messages * MESSAGE_BYTES
}

/// Sums the loads with one role, and keeps the largest.
pub fn add_roles(all: &mut Vec<RoleLoad>, more: &[RoleLoad]) {
    if more.is_empty() {
        return;
    }
    all.extend_from_slice(more);
    all.sort_by(|one, other| one.role.cmp(&other.role));
    all.dedup_by(|later, first| {
        let is_same = later.role == first.role;
        if is_same {
            first.messages += later.messages;
            first.bytes += later.bytes;
        }
        is_same
    });
    all.sort_by_key(|role| Reverse(weight(role.messages, role.bytes)));
    all.truncate(ROLES_MAX);
}

/// Adds another time or another node to a period.
pub fn add_period(sum: &mut TrafficPeriod, more: &TrafficPeriod) {
    if more.messages == 0 {
        return;
    }
    if sum.messages == 0 || more.since_ms < sum.since_ms {
        sum.since_ms = more.since_ms;
    }
    sum.messages += more.messages;
    sum.bytes += more.bytes;
    add_roles(&mut sum.roles, &more.roles);
    let all = &mut sum.publishers;
    all.extend_from_slice(&more.publishers);
    all.sort_by(|one, other| {
        (&one.client_id, other.last_at_ms).cmp(&(&other.client_id, one.last_at_ms))
    });
    all.dedup_by(|earlier: &mut PublisherTraffic, latest| {
        let is_same = earlier.client_id == latest.client_id;
        if is_same {
            latest.messages += earlier.messages;
            latest.bytes += earlier.bytes;
            latest.peak = latest.peak.max(earlier.peak);
        }
        is_same
    });
    all.sort_by_key(|one| Reverse(weight(one.messages, one.bytes)));
    all.truncate(PUBLISHERS_MAX);
}
