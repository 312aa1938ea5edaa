//! No topic ends on an older value, and no message is dropped on a guess.

use super::{
    outages::{FAULTS, FORBIDDEN, STREAM},
    *,
};
use crate::mirror::fingerprint;

#[test]
fn letters_arrive_before_the_next_message_of_their_topic() {
    for (refusal, letters) in [
        (FORBIDDEN, 500),
        (Answer::Close, 2),
        (Answer::RefuseAndClose, 2),
    ] {
        let mut run = Run::new(STREAM);
        run.first = 500 - letters;
        run.topic_of = |number| (number == 500).to_string();
        // No scheduled retry is due then.
        run.second_of = |number| if number == 501 { 400 } else { 0 };
        run.letters_max = 0;
        let run = run.forward(&[1; 502], |seen| {
            unless(seen.number != 500 && seen.time.as_secs() < 400, refusal)
        });
        assert_eq!(
            run.numbers(),
            Vec::from_iter([500].into_iter().chain(run.first..500).chain([501]))
        );
        assert!(run.source.skipped().is_empty());
    }
}

#[test]
fn a_younger_letter_does_not_overtake_an_older_one() {
    let mut run = Run::new(STREAM);
    run.topic_of = |number| (number % 2).to_string();
    run.second_of = |number| if number < 2 { 0 } else { 70 };
    run.letters_max = 0;
    let run = run.forward(&[1; 4], |seen| {
        unless(seen.number % 2 == 0 && seen.time.as_secs() < 72, FORBIDDEN)
    });
    assert_eq!(run.numbers(), [1, 3, 0, 2]);
}

#[test]
fn an_overtaken_letter_waits_unless_the_setting_is_true() {
    for (setting, expected) in [("", &[1][..]), ("retry_dead_letters = true", &[1, 0])] {
        let mut run = Run::new(&format!("{STREAM}\n{setting}"));
        run.topic_of = |_| "door".to_owned();
        run.letters_max = 0;
        let run = run.forward(&[1; 2], |seen| {
            unless(seen.number == 0 && seen.time.as_secs() < 5, FORBIDDEN)
        });
        assert_eq!(run.numbers(), expected);
    }
}

#[test]
fn a_new_run_knows_which_letters_are_overtaken() {
    for (count, expected) in [(3, &[1][..]), (4, &[1, 3])] {
        let mut run = Run::new(STREAM);
        run.topic_of = |number| (number % 2).to_string();
        run.prepare = |source| source.letters.get_mut().extend([1, 2]);
        run.first = 3;
        run.letters_max = 0;
        let run = run.forward(&vec![1; count], |_| Answer::Accept);
        assert_eq!(run.numbers(), expected);
        assert_eq!(run.source.skipped(), [0]);
    }
}

#[test]
fn a_probe_that_meets_the_end_of_an_outage_comes_again_in_its_place() {
    for keys in ["", STREAM, "v5.receive_maximum = 2"] {
        for fault in [FORBIDDEN, Answer::Close, Answer::RefuseAndClose] {
            for failures in 5..30 {
                let mut run = Run::new(keys);
                run.topic_of = |_| "door".to_owned();
                let mut attempts = 0;
                let run = run.forward(&[1; 5], |_| {
                    attempts += 1;
                    unless(attempts <= failures, fault)
                });
                assert!(
                    run.numbers().ends_with(&[0, 1, 2, 3, 4]),
                    "{keys} {failures}: {:?}",
                    run.numbers()
                );
            }
        }
    }
}

#[test]
fn each_topic_ends_on_its_newest_value_at_a_target_that_fails_at_random() {
    const COUNT: usize = 60;
    let seeds = if std::env::var_os("RAFTMQ_LONG").is_some() {
        3_000
    } else {
        100
    };
    for seed in 0..seeds {
        let mut run = Run::new(&format!(
            "{STREAM}\nv5.receive_maximum = {}",
            [3, 20, 100][seed % 3]
        ));
        run.topic_of = |number| (number % 4).to_string();
        run.second_of = |number| number as u64 / 10;
        run.letters_max = 0;
        let mut attempts = 0;
        let run = run.forward(&[1; COUNT], |seen| {
            attempts += 1;
            unless(
                seen.time.as_secs() < 20 && fingerprint((seed, attempts)).is_multiple_of(2),
                FAULTS[seed % FAULTS.len()],
            )
        });
        let numbers = run.numbers();
        for newest in COUNT - 4..COUNT {
            assert_eq!(
                numbers.iter().rfind(|number| *number % 4 == newest % 4),
                Some(&newest),
                "seed {seed}: {numbers:?}"
            );
        }
        let letters = run.source.skipped();
        assert!(
            (0..COUNT).all(|number| numbers.contains(&number) || letters.contains(&number)),
            "seed {seed}"
        );
    }
}

#[test]
fn three_large_messages_cost_their_topic_no_smaller_one() {
    let sizes = [[1_100, 1].repeat(3), [707, 1].repeat(50)].concat();
    for keys in ["", STREAM] {
        let mut run = Run::new(keys);
        run.topic_of = |number| (number % 2).to_string();
        run.forward(&sizes, |seen| unless(seen.bytes > 1_000, Answer::Close))
            .assert_all_arrived_but(106, &[0, 2, 4]);
    }
}

#[test]
fn a_bridge_without_dead_letters_drops_only_the_messages_that_the_target_has_refused() {
    for refusal in [FORBIDDEN, Answer::Close, Answer::RefuseAndClose] {
        let mut run = Run::new("");
        run.topic_of = |number| (number % 2).to_string();
        let bad = [0, 2, 4, 6, 8];
        run.forward(&[1; 400], |seen| {
            unless(bad.contains(&seen.number), refusal)
        })
        .assert_all_arrived_but(400, &bad);
    }
}
