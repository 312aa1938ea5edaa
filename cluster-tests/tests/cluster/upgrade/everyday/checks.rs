//! The steps that state the outcome of a row.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftmq_cluster_tests::START;
use tokio::time::{Instant, sleep};

use super::messages::{Arrival, Batch, Inbox};
use super::outcome::Measure;
use super::run::Machine;
use super::table::Step;

const POLL: Duration = Duration::from_millis(50);
/// A message of a steady flow is timely if it arrives within this time after the flow has ended.
const TIMELY_MARGIN: Duration = Duration::from_secs(3);

/// All messages of a row. In its steps, word 1 names the receivers and word 2 the batch.
#[derive(Default)]
pub(super) struct Traffic {
    pub batches: BTreeMap<String, Batch>,
    pub inboxes: BTreeMap<String, Inbox>,
}

impl Traffic {
    pub fn inbox(&mut self, receiver: &str) -> Inbox {
        self.inboxes.entry(receiver.into()).or_default().clone()
    }

    /// Waits for the batch as long as it makes progress.
    pub async fn gets(&self, step: &Step, machine: Machine) -> Result<(), String> {
        step.assert_options(3, "least within unordered once early-copies warm-up");
        let sent_at = &self.batch(step).sent_at;
        let wanted = step.option("least").unwrap_or(sent_at.len());
        let delay_max = step.seconds("within").filter(|_| machine == Machine::Quiet);
        let start = Instant::now();
        let arrivals = loop {
            let arrivals = self.first_arrivals(step);
            let count = format!("{} of {wanted} have arrived", arrivals.len());
            let delay = self
                .sorted_delays(step, &arrivals)
                .pop()
                .unwrap_or_default();
            if delay_max.is_some_and(|max| delay > max) {
                return Err(format!("{count}, one after {delay:.1?}"));
            }
            if arrivals.len() >= wanted {
                break arrivals;
            }
            let progress_at = arrivals.last().map_or(start, |last| last.at.max(start));
            if progress_at.elapsed() > START {
                return Err(count);
            }
            sleep(POLL).await;
        };
        if overtaken(step, &arrivals) > 0 {
            let numbers = Vec::from_iter(arrivals.iter().map(|arrival| arrival.number));
            return Err(format!("the order is {numbers:?}"));
        }
        match self.arrivals(step).len() - arrivals.len() {
            repeats @ 1.. if step.has_flag("once") => Err(format!("{repeats} repeats")),
            _ => Ok(()),
        }
    }

    pub fn lacks(&self, step: &Step) -> Result<(), String> {
        let sent = self.batch(step).sent_at.len();
        match self.first_arrivals(step).len() {
            0 => Ok(()),
            count => Err(format!("{count} of {sent} have arrived")),
        }
    }

    pub fn ends_on(&self, step: &Step) -> Result<(), String> {
        let newest = self.batch(step).sent_at.len() - 1;
        let received = self.inboxes[step.word(1)].lock();
        let last = received.arrivals.last().ok_or("nothing has arrived")?;
        match last.batch == step.word(2) && last.number == newest {
            true => Ok(()),
            false => Err(format!("the last one is {}:{}", last.batch, last.number)),
        }
    }

    pub fn held(&self, step: &Step) -> Result<(), String> {
        step.assert_options(2, "least most before-suback");
        let received = self.inboxes[step.word(1)].lock();
        let count = match step.has_flag("before-suback") {
            true => received.ahead_of_suback,
            false => received.unacknowledged_max,
        };
        let allowed = step.option("least").unwrap_or(0)..=step.option("most").unwrap_or(usize::MAX);
        match allowed.contains(&count) {
            true => Ok(()),
            false => Err(format!("it held {count} unacknowledged messages")),
        }
    }

    /// The figures for a step `gets`.
    pub fn measure(&self, step: &Step) -> Measure {
        let batch = self.batch(step);
        let mut arrivals = self.first_arrivals(step);
        // Further messages may still be on their way.
        arrivals.truncate(step.option("least").unwrap_or(usize::MAX));
        let delays = self.sorted_delays(step, &arrivals);
        let end = *batch.sent_at.last().expect("a message") + TIMELY_MARGIN;
        let is_timely = |arrival: &&Arrival| batch.has_steady_rate && arrival.at <= end;
        Measure {
            step: step.to_string(),
            delivered: arrivals.len(),
            timely: arrivals.iter().filter(is_timely).count(),
            median_delay: delays[delays.len() / 2],
            overtaken: overtaken(step, &arrivals),
            refused: batch.refused,
        }
    }

    fn batch(&self, step: &Step) -> &Batch {
        &self.batches[step.word(2)]
    }

    fn arrivals(&self, step: &Step) -> Vec<Arrival> {
        let mut arrivals = Vec::new();
        for receiver in step.word(1).split(',') {
            arrivals.extend_from_slice(&self.inboxes[receiver].lock().arrivals);
        }
        arrivals.retain(|arrival| arrival.batch == step.word(2));
        arrivals.sort_by_key(|arrival| arrival.at);
        arrivals
    }

    fn first_arrivals(&self, step: &Step) -> Vec<Arrival> {
        let mut seen = BTreeSet::new();
        let mut arrivals = self.arrivals(step);
        let ignores_early_copies = step.has_flag("early-copies");
        arrivals.retain(|arrival| {
            let is_ignored = ignores_early_copies && arrival.number > seen.len();
            !is_ignored && seen.insert(arrival.number)
        });
        arrivals
    }

    fn sorted_delays(&self, step: &Step, arrivals: &[Arrival]) -> Vec<Duration> {
        let sent_at = &self.batch(step).sent_at;
        let delay = |arrival: &Arrival| arrival.at - sent_at[arrival.number];
        let mut delays = Vec::from_iter(arrivals.iter().map(delay));
        delays.sort();
        delays
    }
}

fn overtaken(step: &Step, arrivals: &[Arrival]) -> usize {
    if step.has_flag("unordered") {
        return 0;
    }
    let pairs = arrivals.windows(2);
    pairs.filter(|pair| pair[0].number > pair[1].number).count()
}
