use super::*;

const X: LifeId = (3, 7);

/// The time of the election, in milliseconds.
const ELECTED: u64 = 100_000;

fn ms(ms: u64) -> Moment {
    Moment::from_nanos(ms * 1_000_000)
}

/// Uses a lease of 900 ms, because the default lease's margin is not a whole number of milliseconds.
fn timing() -> Timing {
    Timing {
        lease: Duration::from_millis(900),
        ..Timing::default()
    }
}

fn grantor(timing: &Timing) -> Grantor {
    let earlier = ms(ELECTED) - timing.refusal();
    Grantor::new(2, ms(ELECTED), earlier, 10)
}

/// The first millisecond, starting at `from`, at which `X` is declared down.
fn given_up_at(grantor: &mut Grantor, from: u64, has_ended: bool, timing: &Timing) -> u64 {
    let mut given_up = |at: &u64| {
        let silence = grantor.give_up_silent([X], |_| has_ended, ms(*at), timing);
        silence.over == [X]
    };
    (from..from + 10_000).find(&mut given_up).expect("an end")
}

#[test]
fn no_lease_is_granted_before_the_log_of_earlier_terms_is_applied() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    let now = ms(ELECTED);
    assert!(grantor.grant(X, 9, 9, Some(now), now, &timing).is_err());
    assert_eq!(
        grantor.grant(X, 10, 10, Some(now), now, &timing),
        Ok(timing.lease)
    );
}

#[test]
fn a_lease_shrinks_with_the_age_of_the_quorum_contact() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    let granted = grantor.grant(X, 10, 10, Some(ms(100_000)), ms(100_400), &timing);
    assert_eq!(granted, Ok(Duration::from_millis(500)));
    let late = grantor.grant(X, 10, 10, Some(ms(100_000)), ms(100_900), &timing);
    assert!(late.is_err());
    assert!(
        grantor
            .grant(X, 10, 10, None, ms(100_400), &timing)
            .is_err()
    );
}

/// An earlier leader's last quorum contact was at least 250 ms before the election, and its leases last 900 ms.
#[test]
fn a_dead_node_is_declared_down_when_all_leases_of_earlier_leaders_have_expired() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    assert_eq!(
        given_up_at(&mut grantor, ELECTED, true, &timing),
        ELECTED - 250 + 900 + 60
    );
}

#[test]
fn a_silent_node_that_may_still_run_has_more_time() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    assert_eq!(
        given_up_at(&mut grantor, ELECTED, false, &timing),
        ELECTED - 250 + 1_500 + 60
    );
}

#[test]
fn the_timeout_of_a_prompt_election_counts_as_silence() {
    let timing = timing();
    for (heard_ago, silent_ago) in [(10, 250), (400, 400), (900, 600), (1_200, 250)] {
        let mut grantor = grantor(&timing).succeeding(Some(ms(ELECTED - heard_ago)), &timing);
        let given_up = given_up_at(&mut grantor, ELECTED, false, &timing);
        assert_eq!(given_up, ELECTED - silent_ago + 1_500 + 60, "{heard_ago}");
    }
}

#[test]
fn silence_before_the_election_shortens_no_lease_and_no_later_grace_period() {
    let after_failover = |timing| grantor(timing).succeeding(Some(ms(ELECTED - 600)), timing);
    let impatient = Timing {
        down_after: Duration::ZERO,
        ..timing()
    };
    let given_up = given_up_at(&mut after_failover(&impatient), ELECTED, false, &impatient);
    assert_eq!(given_up, ELECTED - 250 + 900 + 60);
    let (timing, now) = (timing(), ms(ELECTED));
    let mut grantor = after_failover(&timing);
    assert!(grantor.grant(X, 10, 10, Some(now), now, &timing).is_ok());
    let given_up = given_up_at(&mut grantor, ELECTED, false, &timing);
    assert_eq!(given_up, ELECTED + 1_500 + 60);
}

/// The times of a failover with the default settings: the goal is a second, lease included.
#[test]
fn a_killed_leader_is_declared_down_within_a_second() {
    let timing = Timing::default();
    // The last heartbeat came right before the kill.
    let elected = ELECTED + 300 + 30;
    let earlier = ms(elected) - timing.refusal();
    let mut grantor = Grantor::new(2, ms(elected), earlier, 10);
    let given_up = given_up_at(&mut grantor, elected, true, &timing);
    assert!(given_up - ELECTED < 950, "{}", given_up - ELECTED);
}

/// At worst, a node's last lease dates from one renewal before the kill, and its quorum contact from one heartbeat
/// earlier.
#[test]
fn an_election_costs_no_healthy_node_its_lease() {
    let timing = Timing::default();
    let left = timing.lease - timing.lease_renewal - timing.heartbeat;
    assert!(left >= timing.election_min + Duration::from_millis(250));
    assert!(left >= timing.election_max);
}

#[test]
fn a_life_is_declared_down_after_its_lease_and_the_margin() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    let now = ms(101_000);
    assert!(grantor.grant(X, 10, 10, Some(now), now, &timing).is_ok());
    let given_up = given_up_at(&mut grantor, 101_000, true, &timing);
    assert_eq!(given_up, 101_000 + 900 + 60);
    let now = ms(given_up + 2);
    assert!(
        grantor.grant(X, 10, 10, Some(now), now, &timing).is_err(),
        "what is given up stays given up"
    );
    assert!(
        grantor
            .grant((3, 8), 10, 10, Some(now), now, &timing)
            .is_ok(),
        "the next life is another one"
    );
}

#[test]
fn the_next_check_is_due_when_the_first_lease_expires() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    let (early, late) = (ms(101_000), ms(101_100));
    for (life, at) in [((4, 1), late), (X, early)] {
        assert!(grantor.grant(life, 10, 10, Some(at), at, &timing).is_ok());
    }
    let lives = [(4, 1), X];
    let mut look = |at| grantor.give_up_silent(lives, |_| false, ms(at), &timing);
    assert_eq!(look(101_100).next, Some(ms(101_960)));
    assert_eq!(look(101_960).next, Some(ms(102_060)));
    assert_eq!(look(102_060).next, Some(ms(102_560)));
}

#[test]
fn a_leader_that_was_frozen_or_partitioned_declares_no_node_down() {
    let timing = timing();
    for (is_frozen, has_ended) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut grantor = grantor(&timing);
        let mut now = 102_000;
        grantor.note_quorum(Some(ms(now)), ms(now), &timing);
        grantor
            .grant(X, 10, 10, Some(ms(now)), ms(now), &timing)
            .expect("a lease");
        let silent = |grantor: &mut Grantor, at| {
            let silence = grantor.give_up_silent([X], |_| has_ended, ms(at), &timing);
            silence.over
        };
        // A partitioned leader keeps checking. A frozen leader checks again only after a quorum has answered.
        while !is_frozen && now < 200_000 {
            now += 50;
            grantor.note_quorum(Some(ms(102_000)), ms(now), &timing);
            assert_eq!(silent(&mut grantor, now), []);
        }
        grantor.note_quorum(Some(ms(200_050)), ms(200_050), &timing);
        assert_eq!(
            silent(&mut grantor, 200_050),
            [],
            "it has not had time to ask: {is_frozen}"
        );
        let end = 200_050 - 250 + 60 + if has_ended { 900 } else { 1_500 };
        for at in (200_100..=end).step_by(50) {
            grantor.note_quorum(Some(ms(at)), ms(at), &timing);
        }
        assert_eq!(silent(&mut grantor, end - 1), []);
        assert_eq!(silent(&mut grantor, end), [X]);
    }
}

#[test]
fn the_first_quorum_contact_confirms_a_leader() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    assert!(!grantor.note_quorum(None, ms(100_050), &timing));
    assert!(grantor.note_quorum(Some(ms(100_060)), ms(100_100), &timing));
    assert!(!grantor.note_quorum(Some(ms(100_150)), ms(100_150), &timing));
}

#[test]
fn a_process_that_comes_back_as_leader_waits_for_a_whole_lease() {
    let timing = timing();
    let started = ms(ELECTED);
    let mut grantor = Grantor::new(2, ms(ELECTED + 10), started, 10);
    assert_eq!(
        given_up_at(&mut grantor, ELECTED + 10, true, &timing),
        ELECTED + 900 + 60
    );
}

#[test]
fn a_node_that_lags_in_applying_gets_no_lease() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    grantor.note_applied(ms(100_000), 10, &timing);
    grantor.note_applied(ms(100_100), 20, &timing);
    let now = ms(101_550);
    assert!(
        grantor.grant(X, 10, 20, Some(now), now, &timing).is_ok(),
        "it is less than the limit behind"
    );
    let now = ms(101_600);
    assert!(grantor.grant(X, 10, 20, Some(now), now, &timing).is_err());
    assert!(grantor.grant(X, 20, 20, Some(now), now, &timing).is_ok());
}

#[test]
fn a_node_that_joins_anew_may_use_the_number_of_an_ended_life() {
    let timing = timing();
    let mut grantor = grantor(&timing);
    let now = ms(given_up_at(&mut grantor, ELECTED, true, &timing));
    grantor.forget_all_but(&[X]);
    assert!(grantor.grant(X, 10, 10, Some(now), now, &timing).is_err());
    grantor.forget_all_but(&[]);
    assert!(grantor.grant(X, 10, 10, Some(now), now, &timing).is_ok());
}
