//! The limit for all queues of one user.

use super::*;

/// The bytes of one message of these tests.
const WEIGHT: u64 = 100;

fn set_quota(replica: &mut Replica, claim: Claim, user: &str, messages: u64) {
    let bytes = messages * WEIGHT;
    replica.apply(Record::Quota {
        session: claim.session,
        quota: (bytes > 0).then_some(Quota { user, bytes }),
    });
}

/// The offline sessions of [`FIRST`] and [`OTHER`], whose user has room for five messages.
fn two_sessions(policy: DropPolicy) -> Replica {
    let mut replica = Replica::default();
    for claim in [FIRST, OTHER] {
        replica.connect(claim, limits(1_000, 2, policy));
        replica.disconnect(claim, Some(0));
        set_quota(&mut replica, claim, "u", 5);
    }
    replica
}

fn fill_other(replica: &mut Replica, count: usize) {
    for _ in 0..count {
        replica.publish(Source::Unchecked, &[target(OTHER, 1)]);
    }
}

#[test]
fn the_queues_of_a_user_share_its_quota_and_drop_by_their_policy() {
    for (policy, kept, lost) in [
        (DropPolicy::Newest, [3, 4, 5], [6, 7]),
        (DropPolicy::Oldest, [5, 6, 7], [3, 4]),
    ] {
        let mut replica = two_sessions(policy);
        fill_other(&mut replica, 2);
        replica.fill(&[1; 5]);
        assert_eq!(replica.serials(), kept);
        assert_eq!(replica.seen.lost, lost.map(|it| (it, Loss::QueueFull)));
        assert_eq!(replica.queues.bytes_of_user("u"), 5 * WEIGHT);
    }
}

#[test]
fn qos_0_gives_way_first() {
    let mut replica = two_sessions(DropPolicy::Newest);
    replica.fill(&[1, 0, 1, 1, 1, 1, 0]);
    assert_eq!(replica.serials(), [1, 3, 4, 5, 6]);
}

#[test]
fn a_refusing_queue_refuses_at_the_quota_and_drops_nothing() {
    let mut replica = two_sessions(DropPolicy::Refuse);
    fill_other(&mut replica, 4);
    assert!(!replica.queues.refuses(replica.queue(), 4, 0));
    fill_other(&mut replica, 1);
    assert!(replica.queues.refuses(replica.queue(), 4, 0));
    replica.fill(&[1]);
    assert_eq!(replica.serials(), [6]);
}

#[test]
fn a_client_that_keeps_up_is_served_up_to_twice_the_quota() {
    let mut replica = two_sessions(DropPolicy::Newest);
    fill_other(&mut replica, 5);
    replica.connect(SECOND, ROOMY);
    replica.fill(&[1; 6]);
    assert_eq!(replica.serials(), [6, 7, 8, 9, 10]);
    replica.done(SECOND, 1);
    replica.now_ms = 3_000;
    replica.fill(&[1]);
    assert_eq!(replica.serials(), [7, 8, 9, 10]);
}

#[test]
fn room_returns_with_a_higher_quota_or_the_end_of_a_session() {
    let mut replica = two_sessions(DropPolicy::Newest);
    fill_other(&mut replica, 5);
    set_quota(&mut replica, FIRST, "u", 6);
    replica.fill(&[1, 1]);
    assert_eq!(replica.serials(), [6]);
    replica.apply(Record::Ended(OTHER.session));
    assert_eq!(replica.queues.bytes_of_user("u"), WEIGHT);
    set_quota(&mut replica, FIRST, "u", 0);
    replica.fill(&[1; 9]);
    assert_eq!(replica.serials().len(), 10);
    assert_eq!(replica.queues.bytes_of_user("u"), 0);
}

#[test]
fn a_snapshot_keeps_the_quotas() {
    let mut replica = two_sessions(DropPolicy::Newest);
    replica.fill(&[1, 1]);
    let bytes = snapshot(&replica.queues);
    let loaded = Queues::read_from(&mut &bytes[..]).unwrap();
    assert_eq!(snapshot(&loaded), bytes);
    assert_eq!(loaded.bytes_of_user("u"), 2 * WEIGHT);
}
