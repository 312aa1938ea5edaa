//! Finding deliveries by their numbers.

use super::*;
use crate::queues::Options;

#[test]
fn deliveries_are_found_by_number_with_any_gaps() {
    for present in 0..64_u64 {
        let (mut queue, mut messages) = (Queue::unclaimed("c"), Messages::default());
        let slot = messages.insert(b"m", 0);
        let is_present = |number: &u64| present >> (number - 1) & 1 == 1;
        for number in 1..=6 {
            queue.push(messages.delivery(slot, Options::default()), &messages);
            if !is_present(&number) {
                queue.done(number, number, &mut messages);
            }
        }
        for number in (0..=7).chain([u64::MAX]) {
            let later = (1..=6).filter(is_present).filter(|it| *it > number);
            assert!(queue.after(number).map(|d| d.number).eq(later));
        }
    }
}
