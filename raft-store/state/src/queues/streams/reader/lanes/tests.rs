//! An ordered group against plain lists, one for each key.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;

use super::super::super::{GroupChange, GroupRules, ReaderKey, encode_keyed};
use super::super::SessionId;
use super::*;

const JOBS: u64 = 60;
const NUMBERS: Range<u64> = 1..JOBS + 1;

fn claim(epoch: u64) -> Claim {
    let session = SessionId(epoch);
    Claim { session, epoch }
}

fn change(group: &mut Reader, change: GroupChange<'_>) {
    group.change(change, NUMBERS, 1_000);
}

fn lane_of(number: u64, keys: u64) -> Lane {
    Lane(1 + (number % keys) as u16)
}

/// A group whose jobs take `keys` keys in turn.
fn group(keys: u64) -> Reader {
    let key = ReaderKey::Group {
        name: "g",
        filter: "",
    };
    let mut group = Reader::new(key, 1, "");
    let rules = GroupRules {
        order: KeyOrder::TOPIC,
        ..GroupRules::default()
    };
    change(&mut group, GroupChange::Configured(rules));
    record_lanes(&mut group, keys);
    group
}

fn record_lanes(group: &mut Reader, keys: u64) {
    let jobs = Vec::from_iter(NUMBERS.map(|number| encode_keyed(number, lane_of(number, keys))));
    let keyed = GroupChange::Keyed {
        order: KeyOrder::TOPIC,
        from: NUMBERS.start,
        upto: NUMBERS.end,
        jobs: &jobs,
    };
    change(group, keyed);
}

fn held(group: &Reader, claim: Claim) -> Vec<u64> {
    Vec::from_iter(group.held_by(claim).map(|jobs| jobs.numbers.start))
}

fn take(group: &mut Reader, claim: Claim, count: u64, members: u32) -> Vec<u64> {
    let taker = Taker {
        claim,
        members,
        is_silent: false,
    };
    take_as(group, taker, count)
}

fn take_as(group: &mut Reader, taker: Taker, count: u64) -> Vec<u64> {
    let before = held(group, taker.claim);
    change(group, GroupChange::TakenInOrder { taker, count });
    let mut taken = held(group, taker.claim);
    taken.retain(|number| !before.contains(number));
    taken
}

fn settle(group: &mut Reader, claim: Claim, number: u64) {
    let numbers = &[number.to_le_bytes()];
    change(group, GroupChange::Settled { claim, numbers });
}

#[test]
fn each_member_gets_its_part_of_the_keys() {
    let mut group = group(4);
    assert_eq!(take(&mut group, claim(1), 5, 2), [1, 2, 5, 6, 9]);
    assert_eq!(take(&mut group, claim(1), 5, 2), [0; 0]);
    assert_eq!(take(&mut group, claim(2), 3, 2), [3, 4, 7]);
}

#[test]
fn a_silent_member_gets_further_jobs_of_its_part_of_the_keys_and_gives_up_the_rest() {
    let mut group = group(4);
    assert_eq!(take(&mut group, claim(1), 4, 1), [1, 2, 3, 4]);
    let silent = Taker {
        claim: claim(1),
        members: 2,
        is_silent: true,
    };
    assert_eq!(take_as(&mut group, silent, 3), [5, 8, 9]);
    settle(&mut group, claim(1), 2);
    assert_eq!(take(&mut group, claim(2), 2, 2), [6, 10]);
}

#[test]
fn a_dead_letter_lets_its_key_go_on_and_waits_for_it_when_it_is_resent() {
    let mut group = group(1);
    group.limit(2, &[]);
    assert_eq!(take(&mut group, claim(1), 2, 1), [1, 2]);
    group.give_back(claim(1));
    assert_eq!(take(&mut group, claim(2), 9, 1), [1]);
    group.give_back(claim(2));
    assert_eq!(take(&mut group, claim(3), 9, 1), [2]);
    group.resend_dead_letters();
    record_lanes(&mut group, 1);
    assert_eq!(take(&mut group, claim(4), 9, 2), [0; 0]);
    settle(&mut group, claim(3), 2);
    assert_eq!(take(&mut group, claim(4), 2, 2), [1, 3]);
}

#[test]
fn a_hung_member_neither_gets_its_key_back_nor_finishes_it_for_its_successor() {
    let mut group = group(1);
    take(&mut group, claim(1), 2, 2);
    change(&mut group, GroupChange::Hung(claim(1)));
    assert_eq!(take(&mut group, claim(1), 2, 2), [0; 0]);
    assert_eq!(take(&mut group, claim(2), 1, 2), [1]);
    settle(&mut group, claim(1), 1);
    assert_eq!(held(&group, claim(2)), [1]);
}

proptest! {
    /// Each step has a member and an action: it takes jobs, finishes its first one, or crashes.
    #[test]
    fn each_key_is_done_in_order_and_at_one_member_at_a_time(
        keys in 1..9_u64,
        members in 1..4_u32,
        steps in prop::collection::vec((0..3_usize, 0..12_u64), 0..200),
    ) {
        let mut group = group(keys);
        let mut undone = BTreeMap::<u16, VecDeque<u64>>::new();
        for number in NUMBERS {
            undone.entry(lane_of(number, keys).0).or_default().push_back(number);
        }
        let mut epochs = [1, 2, 3];
        let mut inboxes = [const { VecDeque::new() }; 3];
        let to_the_end = (0..9 * JOBS).map(|step| (step as usize % 3, 5 + step % 2));
        for (member, action) in steps.into_iter().chain(to_the_end) {
            let own = claim(epochs[member]);
            match action {
                0 => {
                    group.give_back(own);
                    epochs[member] += 3;
                    inboxes[member].clear();
                }
                1..6 => {
                    let taker = Taker { claim: own, members, is_silent: action % 2 == 0 };
                    inboxes[member].extend(take_as(&mut group, taker, action));
                }
                _ => if let Some(number) = inboxes[member].pop_front() {
                    let next = undone.get_mut(&lane_of(number, keys).0).and_then(VecDeque::pop_front);
                    prop_assert_eq!(next, Some(number));
                    settle(&mut group, own, number);
                },
            }
            let mut holders = BTreeMap::new();
            for (member, inbox) in inboxes.iter().enumerate() {
                for number in inbox {
                    prop_assert_eq!(*holders.entry(lane_of(*number, keys).0).or_insert(member), member);
                }
            }
        }
        prop_assert_eq!(group.position(), NUMBERS.end);
    }
}
