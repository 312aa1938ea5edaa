//! Outages and poison messages: every good message arrives without an operator.

use super::*;
use crate::mirror::fingerprint;
use std::collections::BTreeSet;

pub(super) const STREAM: &str = "stream = 'up'";
pub(super) const FORBIDDEN: Answer = Answer::Refuse(ReasonCode::NotAuthorized);
/// The last two mean "later", so no poison message gets them.
pub(super) const FAULTS: [Answer; 7] = [
    FORBIDDEN,
    Answer::Refuse(ReasonCode::UnspecifiedError),
    Answer::Refuse(ReasonCode::PayloadFormatInvalid),
    Answer::Close,
    Answer::Disconnect(ReasonCode::NotAuthorized),
    Answer::Throttle,
    Answer::Disconnect(ReasonCode::ServerBusy),
];

/// A target that takes each repeat, refuses some messages for good, and for a minute fails at random and has an outage.
/// Returns how many good messages have become dead letters.
fn play(seed: u64) -> u64 {
    const COUNT: usize = 160;
    let mut throws = 0;
    let mut dice = move |sides: usize| {
        throws += 1;
        fingerprint((seed, throws)) as usize % sides
    };
    let starts = Vec::from_iter((0..dice(4)).map(|_| dice(COUNT - 5)));
    let poison = BTreeSet::from_iter(starts.into_iter().flat_map(|first| first..=first + dice(4)));
    let [for_poison, in_outage, by_chance] = [5, 7, 7].map(|sides| FAULTS[dice(sides)]);
    let outage_from = dice(COUNT);
    let outage_seconds = dice(40) as u64;
    let percent = [0, 5, 50][dice(3)];
    let mut run = Run::new(&format!(
        "{STREAM}\nretry_dead_letters = true\nv5.receive_maximum = {}",
        [3, 20, 100][dice(3)]
    ));
    run.retained_topic = (dice(2) == 0).then_some("door");
    // Poison messages wait for a new good one, if all later ones have arrived before their turn.
    run.second_of = |number| if number == COUNT - 1 { 100 } else { 0 };
    run.letters_max = poison.len();
    let mut stored = Vec::new();
    let mut failed = BTreeSet::new();
    let run = run.forward(&[1; COUNT], |seen| {
        let answer = match seen.time.as_secs() {
            _ if stored.contains(&seen.number) => return Answer::Accept,
            second if second < outage_seconds && stored.len() >= outage_from => in_outage,
            _ if poison.contains(&seen.number) => for_poison,
            second => unless(second < 60 && dice(100) < percent, by_chance),
        };
        match answer {
            Answer::Accept => stored.push(seen.number),
            _ => _ = failed.insert(seen.number),
        }
        answer
    });
    let context = format!("seed {seed}: {}", run.shown());
    assert_eq!(
        run.source.skipped(),
        Vec::from_iter(poison.clone()),
        "{context}"
    );
    assert_eq!(stored.len(), COUNT - poison.len(), "{context}");
    let retained = Vec::from_iter(
        run.accepted
            .iter()
            .filter(|(_, retain)| *retain)
            .map(|(number, _)| *number),
    );
    assert!(retained.is_sorted(), "{context}");
    assert_eq!(
        retained.last().copied(),
        run.retained_topic.map(|_| COUNT - 1),
        "{context}"
    );
    // The last copy counts, because a probe that came early is sent again in its place.
    let mut unfailed = Vec::from_iter(
        run.numbers()
            .into_iter()
            .rev()
            .filter(|number| failed.insert(*number)),
    );
    unfailed.reverse();
    assert!(unfailed.is_sorted(), "{context}: {unfailed:?}");
    run.shown()["dropped"]["refused"].as_u64().expect("a count") - poison.len() as u64
}

#[test]
fn every_good_message_arrives_in_order_and_no_older_value_replaces_a_newer_one() {
    let seeds = if std::env::var_os("RAFTMQ_LONG").is_some() {
        2_000
    } else {
        100
    };
    let wrong_guesses: u64 = (0..seeds).map(play).sum();
    assert!(wrong_guesses > 0, "no seed needs a retry of a dead letter");
}

#[test]
fn a_target_that_refuses_everything_gets_everything_afterwards() {
    for keys in ["", STREAM] {
        for fault in FAULTS {
            let mut run = Run::new(keys);
            run.retained_topic = Some("door");
            let run = run.forward(&[1; 400], |seen| unless(seen.time.as_secs() < 30, fault));
            assert_eq!(BTreeSet::from_iter(run.numbers()).len(), 400);
            assert_eq!(run.shown()["dropped"]["refused"], 0);
        }
    }
}

#[test]
fn a_forbidden_topic_does_not_throttle_the_others_even_if_it_fills_the_window() {
    fn is_bad(number: usize) -> bool {
        number.is_multiple_of(20) || (1_000..1_500).contains(&number)
    }
    for keys in ["", STREAM] {
        for (refusal, seconds_max) in [
            (FORBIDDEN, 2),
            (Answer::Close, 20),
            (Answer::RefuseAndClose, 20),
        ] {
            // Without dead letters, each message is sent, and costs such a target its connections.
            if keys.is_empty() && !matches!(refusal, Answer::Refuse(_)) {
                continue;
            }
            let mut run = Run::new(keys);
            run.topic_of = |number| is_bad(number).to_string();
            let run = run.forward(&[1; 4_000], |seen| unless(is_bad(seen.number), refusal));
            run.assert_all_arrived_but(
                4_000,
                &Vec::from_iter((0..4_000).filter(|number| is_bad(*number))),
            );
            assert!(run.numbers().is_sorted());
            assert!(run.time.as_secs() < seconds_max, "{:?}", run.time);
        }
    }
}

#[test]
fn a_setting_turns_the_retries_off() {
    for (setting, left) in [(true, 0), (false, 1)] {
        let mut run = Run::new(&format!("{STREAM}\nretry_dead_letters = {setting}"));
        run.letters_max = 0;
        let run = run.forward(&[1; 3], |seen| {
            unless(seen.number == 1 && seen.time.as_secs() < 5, FORBIDDEN)
        });
        assert_eq!(
            (run.source.skipped().len(), run.accepted.len()),
            (left, 3 - left)
        );
    }
}

#[test]
fn a_message_that_the_target_cannot_retain_arrives_without_retain() {
    let mut run = Run::new("");
    run.retained_topic = Some("door");
    let run = run.forward(&[1; 2], |seen| {
        unless(seen.number == 1 && seen.retain, Answer::Throttle)
    });
    assert_eq!(
        (run.accepted, run.relay.pending()),
        (vec![(0, true), (1, false)], 0)
    );
}

#[test]
fn a_large_message_has_the_time_for_a_slow_line() {
    let mut attempts = Vec::new();
    Run::new("").forward(&[80_000], |seen| {
        attempts.push(seen.time.as_secs());
        unless(attempts.len() < 3, Answer::Ignore)
    });
    assert!(
        attempts[1] > 80_000 / 1_200 && attempts[2] - attempts[1] > 80_000 / 600,
        "{attempts:?}"
    );
}
