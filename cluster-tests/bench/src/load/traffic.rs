//! Measures throughput, latency and cost of messages from publishers to subscribers, and checks that all arrive.

use std::io;
use std::ops::Range;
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
    let subscribers = 0..options.subscribers;
    add_subscribers(options, &mut clients, subscribers, 0)?;
    clients.connect_all(
        "publisher",
        0..options.publishers,
        &options.brokers,
        options,
    )?;
    // Subscriptions may have to reach other nodes.
    clients.rest(options.settle)?;
    measure(options, &mut clients, options.subscribers)
}

/// Connects and subscribes the subscribers with these numbers. `others` is the number of clients that are no subscribers.
pub(super) fn add_subscribers(
    options: &Options,
    clients: &mut Clients,
    numbers: Range<usize>,
    others: usize,
) -> io::Result<()> {
    let brokers = &options.subscriber_brokers;
    clients.connect_all("subscriber", numbers.clone(), brokers, options)?;
    if clients.counts.refused > 0 {
        return Ok(());
    }
    let subscribed = clients.counts.subscribed + numbers.len();
    for number in numbers {
        let client = others + number;
        let (id, filter) = (clients.next_id(client), filter(options, number));
        let packet = subscribe(options.version, id, &[filter], options.qos);
        clients.outgoing(client).extend(packet);
        clients.flush(client);
    }
    clients.all_subscribed(subscribed, options.timeout)
}

/// Measures the traffic of connected clients. The publishers are the clients from index `first_publisher` on.
pub(super) fn measure(
    options: &Options,
    clients: &mut Clients,
    first_publisher: usize,
) -> io::Result<Report> {
    let faults = refusals(&clients.counts);
    if !faults.is_empty() {
        let figures = json!({"scenario": name(options)});
        return Ok(Report { figures, faults });
    }
    clients.counts.received = Deliveries::default();
    let mut sender = Sender::new(options, first_publisher, clients.now_ns());
    send_for(&mut sender, clients, options, options.warm_up)?;
    clients.times.clear();
    clients.puback_times.clear();
    let before = Reading::take(&sender, clients, options)?;
    send_for(&mut sender, clients, options, options.duration)?;
    let after = Reading::take(&sender, clients, options)?;
    drain(&sender, clients)?;
    clients.rest(DRAIN_MIN)?;

    let mut faults = refusals(&clients.counts);
    faults.extend(difference(sender.expected, clients.counts.received));
    let rates = Rates::between(&before, &after);
    let figures = json!({
        "scenario": name(options),
        "publishers": options.publishers,
        "subscribers": options.subscribers,
        "topics": options.topics,
        "qos": options.qos,
        "payload_bytes": options.payload_bytes,
        "published_per_s": rates.published_per_s,
        "delivered_per_s": rates.delivered_per_s,
        "cpu_us_per_delivery": rates.cpu_us_per_delivery,
        "latency_us": options.has_timestamps().then(|| percentiles(&clients.times)),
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
    let begun = Instant::now();
    let is_paced = options.scenario == Scenario::Latency;
    while begun.elapsed() < duration {
        sender.send(clients);
        if is_paced {
            // A wait lasts at least a millisecond, so the generator spins. It must not keep a thread of the broker from its core.
            std::thread::yield_now();
            clients.turn(Duration::ZERO)?;
        } else {
            clients.turn(TURN)?;
        }
    }
    // A flow is read when no delivery is outstanding, so that the processor time belongs to the counted deliveries.
    if is_paced {
        Ok(())
    } else {
        drain(sender, clients)
    }
}

fn drain(sender: &Sender<'_>, clients: &mut Clients) -> io::Result<()> {
    let begun = Instant::now();
    while clients.counts.received.count < sender.expected.count && begun.elapsed() < DRAIN_MAX {
        clients.turn(TURN)?;
    }
    Ok(())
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
    use crate::arguments::Arguments;
    use crate::limit::tests::server;
    use crate::load::FLAGS;

    /// The figures of a short run against `wirelimit`.
    fn figures(line: &str) -> Value {
        let line = format!("{line} --brokers {} --settle 0 --warm-up 0", server());
        let arguments = Arguments::parse(line.split(' ').map(str::to_owned), FLAGS);
        let options = Options::read(&arguments.expect("options")).expect("valid");
        let report = run(&options).expect("a report");
        assert_eq!(report.faults, [""; 0]);
        report.figures
    }

    #[test]
    fn the_time_between_two_messages_is_not_latency() {
        let figures = figures("latency --rate 4 --seconds 1.1");
        let median_us = figures["latency_us"]["p50"].as_u64().expect("a median");
        assert!((1..250_000).contains(&median_us), "{figures}");
    }

    #[test]
    fn payloads_without_a_timestamp_are_counted_but_not_timed() {
        let figures = figures("flow --payload 0 --qos 2 --seconds 0.1");
        assert!(figures["received"].as_u64() > Some(0), "{figures}");
        assert_eq!(figures["latency_us"], Value::Null);
    }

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
