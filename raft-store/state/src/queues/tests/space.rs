//! The space of a queue ends when it begins to drop or to refuse.

use super::DropPolicy::{Newest, Oldest, Refuse};
use super::room::auto;
use super::*;
use crate::queues::{Limit, Quota};

fn free(replica: &Replica, limit: Limit) -> u64 {
    let mut all = replica.queues.space_of(replica.queue(), replica.now_ms);
    let space = all.find(|space| space.limit == limit);
    space.expect("the limit applies").free
}

#[test]
fn the_space_foretells_the_first_loss_under_each_limit_and_policy_and_then_stays_used() {
    for policy in [Newest, Oldest, Refuse] {
        for limit in [Limit::Length, Limit::Quota, Limit::Memory] {
            let mut replica = Replica::with_room();
            let fixed = QueueLimits {
                growth: Growth::Fixed,
                ..limits(40, 1, policy)
            };
            let is_fixed = limit == Limit::Length;
            replica.abandon(FIRST, if is_fixed { fixed } else { auto(policy, 1) });
            let (user, bytes) = ("u", 40_000);
            replica.apply(Record::Quota {
                session: FIRST.session,
                quota: (limit == Limit::Quota).then_some(Quota { user, bytes }),
            });
            replica.flood(target(FIRST, 1), 10);
            let earlier = free(&replica, limit);
            replica.flood(target(FIRST, 1), 10);
            let foretold = 10 * free(&replica, limit) / (earlier - free(&replica, limit));
            let mut taken = 0;
            while replica.flood(target(FIRST, 1), 1) == 1 && replica.seen.lost.is_empty() {
                taken += 1;
            }
            let case = format!("{policy:?} {limit:?}: {foretold} foretold, {taken} taken");
            assert!(foretold.abs_diff(taken) <= 1, "{case}");
            for _ in 0..10 {
                replica.flood(target(FIRST, 1), 1);
                assert_eq!(free(&replica, limit), 0, "{case}");
            }
        }
    }
}

#[test]
fn a_client_that_keeps_up_has_no_limit() {
    let mut replica = Replica::with_room();
    replica.connect(FIRST, auto(Oldest, 10));
    replica.fill(&[1]);
    let all = replica.queues.space_of(replica.queue(), replica.now_ms);
    assert_eq!(all.count(), 0);
}
