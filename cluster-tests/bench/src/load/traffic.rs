//! Measures throughput, latency and cost of messages from publishers to subscribers, and checks that all arrive.

use std::io;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::client_costs::refusals;
use super::clients::{Clients, Deliveries, TURN};
use super::sender::{Sender, filter};
use super::{Options, Report, Scenario};
use crate::packet::subscribe;
use crate::times::Times;
use crate::usage::Usage;

/// Time for the last messages to arrive.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// Time to wait for duplicates after the last expected message.
const DRAIN_MIN: Duration = Duration::from_millis(100);

pub(super) fn run(options: &Options) -> io::Result<Report> {
    let mut clients = Clients::new(options.version)?;
    let subscribers = options.subscribers;
    clients.connect_all(
        "subscriber",
        subscribers,
        &options.subscriber_brokers,
        options,
    )?;
    clients.connect_all("publisher", options.publishers, &options.brokers, options)?;
    for subscriber in 0..subscribers {
        let (id, filter) = (clients.next_id(subscriber), filter(options, subscriber));
        let packet = subscribe(options.version, id, &[filter], options.qos);
        clients.outgoing(subscriber).extend(packet);
        clients.flush(subscriber);
    }
    if clients.counts.refused == 0 {
        clients.all_subscribed(subscribers, options.timeout)?;
    }
    let faults = refusals(&clients.counts);
    if !faults.is_empty() {
        let figures = json!({"scenario": name(options)});
        return Ok(Report { figures, faults });
    }
    // Subscriptions may have to reach other nodes.
    clients.rest(options.settle)?;

    let mut sender = Sender::new(options, subscribers);
    send_for(&mut sender, &mut clients, options, options.warm_up)?;
    clients.times.clear();
    clients.puback_times.clear();
    let before = Reading::take(&sender, &clients, options)?;
    send_for(&mut sender, &mut clients, options, options.duration)?;
    let after = Reading::take(&sender, &clients, options)?;
    drain(&sender, &mut clients)?;

    let mut faults = refusals(&clients.counts);
    faults.extend(difference(sender.expected, clients.counts.received));
    let rates = Rates::between(&before, &after);
    let figures = json!({
        "scenario": name(options),
        "publishers": options.publishers,
        "subscribers": subscribers,
        "topics": options.topics,
        "qos": options.qos,
        "payload_bytes": options.payload_bytes,
        "published_per_s": rates.published_per_s,
        "delivered_per_s": rates.delivered_per_s,
        "cpu_us_per_delivery": rates.cpu_us_per_delivery,
        "latency_us": percentiles(&clients.times),
        "puback_us": options.times_pubacks().then(|| percentiles(&clients.puback_times)),
        "resident_bytes": after.usage.map(|usage| usage.resident_bytes),
        "expected": sender.expected.count,
        "received": clients.counts.received.count,
    });
    Ok(Report { figures, faults })
}

fn percentiles(times: &Times) -> Value {
    json!({
        "p50": times.percentile_us(0.5),
        "p99": times.percentile_us(0.99),
        "p999": times.percentile_us(0.999),
        "worst": times.longest_us(),
    })
}

fn name(options: &Options) -> &'static str {
    match options.scenario {
        Scenario::Latency => "latency",
        _ => "flow",
    }
}

fn send_for(
    sender: &mut Sender<'_>,
    clients: &mut Clients,
    options: &Options,
    duration: Duration,
) -> io::Result<()> {
    // A wait would be longer than the time between two messages.
    let wait = match options.scenario {
        Scenario::Latency => Duration::ZERO,
        _ => TURN,
    };
    let begun = Instant::now();
    while begun.elapsed() < duration {
        sender.send(clients);
        clients.turn(wait)?;
    }
    Ok(())
}

fn drain(sender: &Sender<'_>, clients: &mut Clients) -> io::Result<()> {
    let begun = Instant::now();
    while clients.counts.received.count < sender.expected.count && begun.elapsed() < DRAIN_MAX {
        clients.turn(TURN)?;
    }
    clients.rest(DRAIN_MIN)
}

/// Describes lost or duplicated deliveries.
fn difference(expected: Deliveries, received: Deliveries) -> Option<String> {
    let (wanted, came) = (expected.count, received.count);
    if came < wanted {
        let lost = wanted - came;
        Some(format!("{lost} of {wanted} deliveries were lost"))
    } else if came > wanted {
        let surplus = came - wanted;
        Some(format!("{surplus} deliveries more than {wanted} arrived"))
    } else if received.sum != expected.sum {
        Some("some deliveries were lost, and others arrived twice".into())
    } else {
        None
    }
}

/// All counters at one moment.
struct Reading {
    time: Instant,
    usage: Option<Usage>,
    sent: u64,
    received: u64,
}

impl Reading {
    fn take(sender: &Sender<'_>, clients: &Clients, options: &Options) -> io::Result<Self> {
        Ok(Self {
            time: Instant::now(),
            usage: Usage::known(&options.processes)?,
            sent: sender.sent,
            received: clients.counts.received.count,
        })
    }
}

#[derive(Debug, PartialEq)]
struct Rates {
    published_per_s: f64,
    delivered_per_s: f64,
    cpu_us_per_delivery: Option<f64>,
}

impl Rates {
    fn between(before: &Reading, after: &Reading) -> Self {
        let seconds = after.time.duration_since(before.time).as_secs_f64();
        let received = (after.received - before.received) as f64;
        let usages = before.usage.zip(after.usage);
        let cpu_s = usages.map(|(before, after)| after.cpu_s - before.cpu_s);
        Self {
            published_per_s: (after.sent - before.sent) as f64 / seconds,
            delivered_per_s: received / seconds,
            cpu_us_per_delivery: cpu_s.map(|cpu_s| cpu_s * 1e6 / received.max(1.0)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_only_the_measured_interval() {
        let begun = Instant::now();
        let reading = |seconds, cpu_s, sent, received| Reading {
            time: begun + Duration::from_secs(seconds),
            usage: Some(Usage {
                cpu_s,
                resident_bytes: 0,
            }),
            sent,
            received,
        };
        let rates = Rates::between(&reading(1, 0.5, 100, 1_000), &reading(3, 1.5, 300, 5_000));
        let expected = Rates {
            published_per_s: 100.0,
            delivered_per_s: 2_000.0,
            cpu_us_per_delivery: Some(250.0),
        };
        assert_eq!(rates, expected);
    }

    #[test]
    fn losses_and_duplicates_are_detected_even_in_equal_numbers() {
        let deliveries = |times: &[u64]| {
            let mut deliveries = Deliveries::default();
            times.iter().for_each(|&time| deliveries.add(1, time));
            deliveries
        };
        let expected = deliveries(&[11, 12, 13]);
        let fault = |times| difference(expected, deliveries(times));
        assert_eq!(fault(&[13, 11, 12]), None);
        assert_eq!(
            fault(&[11, 13]).as_deref(),
            Some("1 of 3 deliveries were lost")
        );
        let surplus = "1 deliveries more than 3 arrived";
        assert_eq!(fault(&[11, 12, 13, 13]).as_deref(), Some(surplus));
        assert!(fault(&[11, 11, 13]).is_some());
    }
}
