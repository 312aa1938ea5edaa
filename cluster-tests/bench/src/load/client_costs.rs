//! Measures the rate at which the broker accepts connections and subscriptions, and the cost of each.

use std::io;
use std::time::{Duration, Instant};

use serde_json::json;

use super::clients::{Clients, Counts};
use super::{Options, Report};
use crate::packet::subscribe;
use crate::usage::Usage;

pub(super) fn run(options: &Options) -> io::Result<Report> {
    let mut clients = Clients::new(options.version)?;
    let connects = Step::measure(options, &mut clients, options.clients, |clients| {
        clients.connect_all("client", 0..options.clients, &options.brokers, options)
    })?;
    let subscriptions = options.clients * options.filters;
    let subscribes = Step::measure(options, &mut clients, subscriptions, |clients| {
        if clients.counts.refused == 0 {
            subscribe_all(clients, options);
            clients.all_subscribed(subscriptions, options.timeout)?;
        }
        Ok(())
    })?;
    let figures = json!({
        "scenario": "clients",
        "clients": clients.counts.connected,
        "subscriptions": clients.counts.subscribed,
        "connects_per_s": connects.per_s,
        "cpu_us_per_connect": connects.cpu_us,
        "bytes_per_connection": connects.bytes,
        "subscribes_per_s": subscribes.per_s,
        "cpu_us_per_subscribe": subscribes.cpu_us,
        "bytes_per_subscription": subscribes.bytes,
    });
    let faults = refusals(&clients.counts);
    Ok(Report { figures, faults })
}

/// One SUBSCRIBE for each filter, as most programs do it.
fn subscribe_all(clients: &mut Clients, options: &Options) {
    for client in 0..options.clients {
        for number in 0..options.filters {
            let end = if options.has_wildcards {
                "+/#"
            } else {
                "state"
            };
            let filter = format!("{}/device-{client}/{number}/{end}", options.prefix);
            let id = clients.next_id(client);
            let packet = subscribe(options.version, id, &[filter], options.qos);
            clients.outgoing(client).extend(packet);
        }
        clients.flush(client);
    }
}

/// Describes the requests that the broker refused and the connections that it closed.
pub(super) fn refusals(counts: &Counts) -> Vec<String> {
    let refused = format!(
        "the broker refused {} connections, subscriptions or messages",
        counts.refused
    );
    let closed = format!("the broker closed {} connections", counts.closed);
    let mut faults = Vec::new();
    faults.extend((counts.refused > 0).then_some(refused));
    faults.extend((counts.closed > 0).then_some(closed));
    faults
}

/// The cost of many equal requests.
#[derive(Debug, PartialEq)]
struct Step {
    per_s: f64,
    /// Like `bytes`, only known if the broker's process ids are given.
    cpu_us: Option<f64>,
    bytes: Option<f64>,
}

impl Step {
    fn measure(
        options: &Options,
        clients: &mut Clients,
        count: usize,
        requests: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> io::Result<Self> {
        let (before, begun) = (Usage::known(&options.processes)?, Instant::now());
        requests(clients)?;
        let took = begun.elapsed();
        clients.rest(options.settle)?;
        let after = Usage::known(&options.processes)?;
        Ok(Self::new(count, took, before.zip(after)))
    }

    fn new(count: usize, took: Duration, usage: Option<(Usage, Usage)>) -> Self {
        let requests = count.max(1) as f64;
        let used = |total: fn(Usage) -> f64| {
            usage.map(|(before, after)| (total(after) - total(before)) / requests)
        };
        Self {
            per_s: count as f64 / took.as_secs_f64(),
            cpu_us: used(|usage| usage.cpu_s * 1e6),
            bytes: used(|usage| usage.resident_bytes as f64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn costs_are_per_request() {
        let usage = |cpu_s, resident_bytes| Usage {
            cpu_s,
            resident_bytes,
        };
        let took = Duration::from_millis(500);
        let usages = (usage(1.0, 5_000_000), usage(1.25, 7_000_000));
        let expected = Step {
            per_s: 2_000.0,
            cpu_us: Some(250.0),
            bytes: Some(2_000.0),
        };
        assert_eq!(Step::new(1_000, took, Some(usages)), expected);
        assert_eq!(Step::new(1_000, took, None).cpu_us, None);
    }
}
