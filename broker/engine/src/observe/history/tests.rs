//! Folding, limits and eviction.

use super::{record::Kind, *};

const HOUR_MS: u64 = 3_600_000;

impl Default for History {
    fn default() -> History {
        History::new(&Arc::new(Account::new(1 << 20)), 1)
    }
}

fn add(history: &mut History, client_id: &str, kind: Kind, reason: &str, at_ms: u64) {
    history.add(
        &client_id.into(),
        Entry::new(kind, reason.to_owned(), at_ms),
    );
}

fn counts(history: &History, client_id: &str) -> Vec<u32> {
    let entries = &history.get(client_id).expect("a record").entries;
    entries.iter().map(|entry| entry.count).collect()
}

#[test]
fn a_reconnect_loop_takes_two_entries_and_a_pause_stays_visible() {
    let mut history = History::default();
    for at_ms in 1..=1_000 {
        add(&mut history, "c", Kind::Connected, "", at_ms);
        add(&mut history, "c", Kind::Disconnected, "", at_ms);
    }
    add(&mut history, "c", Kind::Connected, "", HOUR_MS);
    assert_eq!(counts(&history, "c"), [1_000, 1_000, 1]);
    let first = &history.get("c").expect("a record").entries[0];
    assert_eq!(
        [0, 599_999, 600_000].map(|now_ms| first.recent(now_ms)),
        [1_000, 1_000, 0]
    );
}

#[test]
fn a_rare_event_outlasts_the_routine_and_events_of_other_kinds() {
    let mut history = History::default();
    add(&mut history, "c", Kind::Disconnected, "rare", 1);
    for hour in 1..=100 {
        add(
            &mut history,
            "c",
            Kind::Disconnected,
            "usual",
            hour * HOUR_MS,
        );
    }
    assert_eq!(counts(&history, "c"), [1, 94, 1, 1, 1, 1, 1, 1]);
    assert_eq!(history.forgotten_ms("c"), 0);
    for hour in 101..=200 {
        add(
            &mut history,
            "c",
            Kind::Refused,
            &hour.to_string(),
            hour * HOUR_MS,
        );
    }
    assert_eq!(counts(&history, "c").iter().sum::<u32>(), 101 + 8);
    assert_eq!(history.forgotten_ms("c"), 192 * HOUR_MS);
}

#[test]
fn changing_identifiers_stay_within_the_budget_and_displace_no_device() {
    let mut history = History::default();
    let measured = allocation_counter::measure(|| {
        for number in 0..100 {
            add(
                &mut history,
                &format!("device-{number}"),
                Kind::Connected,
                "",
                1,
            );
        }
        for number in 2..10_000 {
            add(
                &mut history,
                &format!("guess-{number}"),
                Kind::Refused,
                "no",
                number,
            );
            for kind in [Kind::Connected, Kind::Disconnected] {
                add(&mut history, &format!("script-{number}"), kind, "", number);
            }
        }
        history.unsaved.take();
    });
    history.report_memory();
    let reported = history.holding.account().used_bytes();
    assert!((measured.bytes_current as u64..=history.limit_bytes).contains(&reported));
    assert_eq!(history.newest(Class::Regular).count(), 100);
    assert_eq!(history.forgotten_ms("device-0"), 0);
    assert!(history.get("guess-9999").is_some() && history.get("guess-2").is_none());
    assert!(history.forgotten_ms("guess-2") > 9_000);
}
