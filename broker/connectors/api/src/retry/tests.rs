//! The rules of the state machine and of the schedule. Bridges and the simulation run them against random targets.

use std::assert_matches;

use super::*;

fn seconds(start: Instant, count: u64) -> impl Iterator<Item = Instant> {
    (0..count).map(move |second| start + Duration::from_secs(second))
}

#[test]
fn the_position_holds_while_no_probe_is_accepted() {
    for answer in [Answer::Refused, Answer::Failed] {
        let mut triage = Triage::default();
        let mut probes = Vec::new();
        for now in seconds(Instant::now(), 1_000) {
            let mut step = triage.failed(1, answer, now);
            while let Step::Probe(number) = step {
                probes.push(number);
                step = match number {
                    4 => triage.no_probe(now),
                    _ => triage.probe_failed(number, answer, now),
                };
            }
            assert_ne!(step, Step::DeadLetter);
        }
        assert_eq!(probes[..6], [2, 3, 4, 2, 3, 4]);
    }
}

#[test]
fn later_blames_no_message_even_while_others_are_accepted() {
    let mut triage = Triage::default();
    triage.probe_accepted(2);
    for now in seconds(Instant::now(), 100) {
        assert_matches!(triage.failed(1, Answer::Later, now), Step::Retry(_));
    }
}

#[test]
fn a_probe_counts_against_earlier_messages_until_one_of_them_is_accepted() {
    let now = Instant::now();
    let mut triage = Triage::default();
    triage.probe_accepted(9);
    assert_eq!(triage.failed(1, Answer::Refused, now), Step::DeadLetter);
    let attempts = (1..9).find(|_| triage.failed(2, Answer::Failed, now) == Step::DeadLetter);
    assert_eq!(attempts, Some(ATTEMPTS));
    triage.accepted(3);
    assert_eq!(triage.failed(4, Answer::Refused, now), Step::Probe(5));
}

#[test]
fn a_letter_has_twelve_retries_and_an_outage_leaves_four_of_them() {
    let mut retries = Retries::default();
    let mut counts = [0, 0];
    for (second, now) in seconds(Instant::now(), 200_000).enumerate() {
        let is_well = second >= 100_000;
        if is_well {
            retries.accepted();
        }
        if let Some(due) = retries.due(8, now) {
            counts[usize::from(is_well)] += u32::from(due.numbers.contains(&7));
            retries.tried(&due, due.numbers.end);
        }
    }
    assert_eq!((counts, retries.wake_at()), ([8, 4], None));
}

#[test]
fn a_message_or_a_probe_overtakes_only_the_earlier_letters_of_its_topic() {
    let letters = [("a", 1), ("b", 2), ("c", 3), ("a", 6), ("c", 7)]
        .map(|(topic, sequence)| TopicPlace::of(topic, sequence));
    let mut open = OpenLetters::default();
    open.probed(TopicPlace::of("c", 4));
    for letter in letters {
        open.add(letter, ());
    }
    open.delivered(TopicPlace::of("a", 5));
    assert_eq!(
        letters.map(|letter| open.contains(letter)),
        [false, true, false, true, true]
    );
}

#[test]
fn a_round_keeps_the_order_of_the_stream_and_leaves_a_topic_that_keeps_failing() {
    let mut open = OpenLetters::default();
    for sequence in 1..=12 {
        open.add(
            TopicPlace::of(["good", "bad"][sequence as usize % 2], sequence),
            (),
        );
    }
    let mut round = Round::new(open.topics_among(..), 2);
    let mut tried = Vec::new();
    while let Some(letter) = round.next_letter(&open) {
        tried.push(letter.sequence);
        if letter.topic == TopicKey::of("good") {
            open.delivered(letter);
        }
        round.tried(letter, &open);
    }
    assert_eq!(tried, [1, 2, 3, 4, 6, 8, 10, 12]);
}
