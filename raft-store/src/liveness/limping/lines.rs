//! Finds a slow or lossy line: two nodes wait for each other, although each works well with some third node.

use std::time::Duration;

use super::reports::Reports;

/// A line is named from this delay on. A loss of 5 % in both directions causes about twice as much.
const SLOW_LINE: Duration = Duration::from_millis(20);
/// It also needs this multiple of the best other line at both ends. Otherwise a node is the likelier cause.
const OTHER_LINE_FACTOR: u32 = 4;

impl Reports {
    /// The delay between two nodes in the worse direction, if their line is to blame for it.
    pub(super) fn slow_line(&self, one: u64, other: u64) -> Option<Duration> {
        let directions = [self.report(one, other), self.report(other, one)];
        let delays = directions
            .into_iter()
            .flatten()
            .map(|report| report.delay_us);
        let delay = Duration::from_micros(delays.max()?);
        let of_ends = self.best_line(one, other)?.max(self.best_line(other, one)?);
        (delay >= SLOW_LINE && delay / OTHER_LINE_FACTOR >= of_ends).then_some(delay)
    }

    /// The delay of a node's best line to a third node.
    fn best_line(&self, node: u64, except: u64) -> Option<Duration> {
        let thirds = self.members.iter().filter(|third| **third != except);
        let delays = thirds.filter_map(|third| {
            let outward = self.report(node, *third)?.high_delay_us;
            Some(outward.max(self.report(*third, node)?.high_delay_us))
        });
        delays.min().map(Duration::from_micros)
    }
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1::PeerDelay;

    use super::*;

    /// The lines that are named if the pings `from` a node `to` another are 60 ms late.
    fn named(nodes: u64, is_late: fn(u64, u64) -> bool) -> Vec<(u64, u64)> {
        let pings = |from| {
            let delays = (1..=nodes).filter(|to| *to != from).map(|to| {
                let delay_us = if is_late(from, to) { 60_000 } else { 1_000 };
                PeerDelay {
                    node_id: to,
                    delay_us,
                    high_delay_us: delay_us,
                    ..Default::default()
                }
            });
            (from, delays.collect())
        };
        let reports = Reports {
            members: (1..=nodes).collect(),
            by_observer: (1..=nodes).map(pings).collect(),
        };
        let pairs = (1..=nodes).flat_map(|one| (one + 1..=nodes).map(move |other| (one, other)));
        pairs
            .filter(|(one, other)| reports.slow_line(*one, *other).is_some())
            .collect()
    }

    #[test]
    fn a_line_is_named_for_either_direction_and_between_zones() {
        assert_eq!(named(3, |from, to| (from, to) == (1, 2)), [(1, 2)]);
        assert_eq!(named(3, |from, to| (from, to) == (2, 1)), [(1, 2)]);
        let between_zones = [(1, 4), (1, 5), (2, 4), (2, 5), (3, 4), (3, 5)];
        assert_eq!(named(5, |from, to| (from > 3) != (to > 3)), between_zones);
    }

    #[test]
    fn slow_nodes_are_no_slow_lines() {
        assert_eq!(named(3, |_, _| false), []);
        assert_eq!(named(3, |_, _| true), []);
        assert_eq!(named(3, |_, to| to == 3), []);
        assert_eq!(named(3, |from, _| from == 3), []);
        assert_eq!(named(2, |_, _| true), []);
    }
}
