//! The figures of a row that has passed, and their comparison between two programs.

use std::time::Duration;

/// The share of a release's deliveries that today's program must reach in the same time.
const TIMELY_PERCENT_MIN: usize = 95;
/// "Later by far" is above twice the release's delay plus this time, which is the longest backoff of a retry.
const DELAY_MARGIN: Duration = Duration::from_secs(3);

pub(super) enum Outcome {
    /// One measure for each step `gets`.
    Passed(Vec<Measure>),
    /// A server that the row needs is not installed.
    LeftOut,
}

/// The fate of one batch of messages at one receiver.
#[derive(Clone, Debug, Default)]
pub(super) struct Measure {
    pub step: String,
    /// The messages that had arrived at the end of the row, without repeats.
    pub delivered: usize,
    /// For a batch with a steady rate, the messages that had arrived shortly after its end.
    pub timely: usize,
    pub median_delay: Duration,
    /// The messages that arrived right behind a later one. It is 0 where the row promises no order.
    pub overtaken: usize,
    /// The refusals that the publisher has seen.
    pub refused: usize,
}

/// Describes each way in which `today` is worse.
pub(super) fn regressions(released: &[Measure], today: &[Measure]) -> Vec<String> {
    let mut found = Vec::new();
    for (old, new) in released.iter().zip(today) {
        let is_slower = new.timely * 100 < old.timely * TIMELY_PERCENT_MIN;
        let delay_max = old.median_delay * 2 + DELAY_MARGIN;
        let verdicts = [
            ("delivers less", new.delivered < old.delivered || is_slower),
            ("delivers later by far", new.median_delay > delay_max),
            ("delivers in another order", new.overtaken > old.overtaken),
            ("refuses more", new.refused > old.refused),
        ];
        for (verdict, holds) in verdicts {
            if holds {
                found.push(format!("{verdict} at {}: {old:?}, now {new:?}", new.step));
            }
        }
    }
    found
}

#[test]
fn each_kind_of_regression_is_found_and_no_improvement() {
    let good = [Measure {
        delivered: 100,
        timely: 100,
        ..Measure::default()
    }];
    let changes: [fn(&mut Measure); 5] = [
        |measure| measure.delivered = 99,
        |measure| measure.timely = 94,
        |measure| measure.median_delay = DELAY_MARGIN * 2,
        |measure| measure.overtaken = 1,
        |measure| measure.refused = 1,
    ];
    for change in changes {
        let mut bad = good.clone();
        change(&mut bad[0]);
        assert_eq!(regressions(&good, &bad).len(), 1, "{bad:?}");
        assert!(regressions(&bad, &good).is_empty(), "{bad:?}");
    }
}
