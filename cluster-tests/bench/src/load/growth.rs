//! A flow that is measured again and again while one quantity grows. The clients stay connected between the steps.

use std::io;
use std::ops::Range;

use super::clients::Clients;
use super::options::PAYLOAD_BYTES_MAX;
use super::traffic::{add_subscribers, measure};
use super::{Options, Report};
use crate::packet::subscribe;

/// Other subscriptions in one SUBSCRIBE.
const FILTERS_PER_PACKET: usize = 100;
/// Other subscriptions that may be unanswered.
const FILTERS_PER_WAVE: usize = 20_000;

/// The quantity that grows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quantity {
    /// Publishers and subscribers together. Each subscriber has a topic of its own.
    Connections,
    /// Subscriptions of other clients, which match no message.
    Subscriptions,
    /// Subscribers of one topic.
    FanOut,
    /// Bytes of a payload.
    Payload,
}

impl Quantity {
    const ALL: [Self; 4] = [
        Self::Connections,
        Self::Subscriptions,
        Self::FanOut,
        Self::Payload,
    ];

    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Subscriptions => "subscriptions",
            Self::FanOut => "fan-out",
            Self::Payload => "payload",
        }
    }

    pub(super) fn named(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|found| found.name() == name);
        found.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("--grow {name:?}: expected one of {names}")
        })
    }
}

/// The clients of a growing flow: first the publishers, then the holders of other subscriptions, then the subscribers.
pub struct Growth {
    /// The options of the latest step.
    options: Options,
    quantity: Quantity,
    clients: Clients,
    holders: usize,
    subscribers: usize,
    size: Option<usize>,
}

impl Growth {
    /// Connects the clients whose number does not grow.
    ///
    /// # Errors
    /// When the broker cannot be reached or does not answer in time.
    pub fn new(options: &Options, quantity: Quantity) -> io::Result<Self> {
        let holders = match quantity {
            Quantity::Subscriptions => options.clients,
            _ => 0,
        };
        let mut clients = Clients::new(options.version)?;
        clients.connect_all(
            "publisher",
            0..options.publishers,
            &options.brokers,
            options,
        )?;
        clients.connect_all("client", 0..holders, &options.subscriber_brokers, options)?;
        Ok(Self {
            options: options.clone(),
            quantity,
            clients,
            holders,
            subscribers: 0,
            size: None,
        })
    }

    /// Grows to `size` and measures a flow. The same size again only repeats the measurement.
    ///
    /// # Errors
    /// When the size is impossible or smaller than the last one, or as [`super::run`].
    pub fn step(&mut self, size: usize) -> io::Result<Report> {
        if self.size != Some(size) {
            self.grow(size)?;
        }
        let mut report = measure(&self.options, &mut self.clients, 0)?;
        report.figures["size"] = size.into();
        Ok(report)
    }

    fn grow(&mut self, size: usize) -> io::Result<()> {
        let (options, before) = (&mut self.options, self.size.unwrap_or(0));
        let (least, most) = match self.quantity {
            Quantity::Connections => (options.publishers + 1, usize::MAX),
            Quantity::Subscriptions => (0, usize::MAX),
            Quantity::FanOut => (1, usize::MAX),
            Quantity::Payload => (0, PAYLOAD_BYTES_MAX),
        };
        let least = least.max(before);
        if size < least || size > most {
            let limit = match size < least {
                true => format!("at least {least}"),
                false => format!("at most {most}"),
            };
            let reason = format!("{} {size}: expected {limit}", self.quantity.name());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }
        match self.quantity {
            Quantity::Connections => {
                options.subscribers = size - options.publishers;
                options.topics = options.subscribers;
            }
            Quantity::FanOut => (options.subscribers, options.topics) = (size, 1),
            Quantity::Payload => options.payload_bytes = size,
            Quantity::Subscriptions => self.subscribe_others(before..size)?,
        }
        let options = &self.options;
        let others = options.publishers + self.holders;
        let numbers = self.subscribers..options.subscribers;
        add_subscribers(options, &mut self.clients, numbers, others)?;
        (self.subscribers, self.size) = (options.subscribers, Some(size));
        self.clients.rest(options.settle)
    }

    fn subscribe_others(&mut self, numbers: Range<usize>) -> io::Result<()> {
        let (options, clients) = (&self.options, &mut self.clients);
        for wave in pieces(numbers, FILTERS_PER_WAVE) {
            if clients.counts.refused > 0 {
                break;
            }
            let subscribed = clients.counts.subscribed + wave.len();
            for numbers in pieces(wave, FILTERS_PER_PACKET) {
                let holder = options.publishers + numbers.start / FILTERS_PER_PACKET % self.holders;
                // The filters are siblings of the flow's topics, so a search for those has to pass them.
                let filter = |number| format!("{}/room/other-{number}/#", options.prefix);
                let filters: Vec<_> = numbers.map(filter).collect();
                let id = clients.next_id(holder);
                let packet = subscribe(options.version, id, &filters, options.qos);
                clients.outgoing(holder).extend(packet);
                clients.flush(holder);
            }
            clients.all_subscribed(subscribed, options.timeout)?;
        }
        Ok(())
    }
}

/// Splits a range into ranges of at most this length.
fn pieces(range: Range<usize>, length: usize) -> impl Iterator<Item = Range<usize>> {
    let end = range.end;
    range
        .step_by(length)
        .map(move |start| start..end.min(start + length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use crate::limit::tests::server;
    use crate::load::FLAGS;

    fn growth(quantity: Quantity) -> Growth {
        let line = format!(
            "flow --brokers {} --publishers 2 --subscribers 2 --clients 3 --settle 0 --warm-up 0 --seconds 0.05",
            server()
        );
        let arguments = Arguments::parse(line.split(' ').map(str::to_owned), FLAGS);
        let options = Options::read(&arguments.expect("options")).expect("valid");
        Growth::new(&options, quantity).expect("clients")
    }

    #[test]
    fn each_step_adds_only_what_is_missing_and_loses_no_message() {
        // Each step has its size, and the connections, subscriptions, topics and payload that result.
        let cases = [
            (
                Quantity::Connections,
                [(5, [5, 3, 3, 64]), (9, [9, 7, 7, 64])],
            ),
            (
                Quantity::Subscriptions,
                [(150, [7, 152, 2, 64]), (20_200, [7, 20_202, 2, 64])],
            ),
            (Quantity::FanOut, [(1, [3, 1, 1, 64]), (6, [8, 6, 1, 64])]),
            (
                Quantity::Payload,
                [(0, [4, 2, 2, 0]), (900, [4, 2, 2, 900])],
            ),
        ];
        for (quantity, [first, second]) in cases {
            let mut growth = growth(quantity);
            for (size, expected) in [first, second, second] {
                let report = growth.step(size).expect("a report");
                assert_eq!(report.faults, [""; 0], "{quantity:?} {size}");
                let figure = |name| report.figures[name].as_u64().expect(name) as usize;
                let counts = growth.clients.counts;
                let found = [
                    counts.connected,
                    counts.subscribed,
                    figure("topics"),
                    figure("payload_bytes"),
                ];
                assert_eq!(found, expected, "{quantity:?} {size}");
            }
        }
    }

    #[test]
    fn impossible_sizes_are_refused() {
        let refused = |growth: &mut Growth, size| growth.step(size).expect_err("no").to_string();
        let mut connections = growth(Quantity::Connections);
        assert_eq!(
            refused(&mut connections, 2),
            "connections 2: expected at least 3"
        );
        connections.step(5).expect("a report");
        assert_eq!(
            refused(&mut connections, 4),
            "connections 4: expected at least 5"
        );
        assert_eq!(
            refused(&mut growth(Quantity::Payload), 2_000_000),
            "payload 2000000: expected at most 1048576"
        );
    }
}
