//! Calculates from the curves what a very large number of clients would cost.

use super::SUBSCRIPTIONS_PER_CLIENT;
use super::curves::{CONNECTIONS, CPU, MEMORY, NODES, RAFTMQ, SOCKETS, SUBSCRIPTIONS, TABLE};
use crate::suite::report::Report;

/// A client gets a message at this interval.
pub(super) const MESSAGE_INTERVAL_S: f64 = 10.0;
/// A client sends PINGREQ at this interval.
pub(super) const PING_INTERVAL_S: f64 = 60.0;

/// The measured costs that do not depend on the number of nodes.
#[derive(Debug, PartialEq)]
pub(super) struct Costs {
    /// A node's memory for one of its own connections with one subscription, including their part of the table.
    pub(super) connection_bytes: f64,
    pub(super) subscription_bytes: f64,
    /// A node's memory for such a connection of another node.
    pub(super) table_connection_bytes: f64,
    pub(super) table_subscription_bytes: f64,
    pub(super) socket_bytes: f64,
    /// A delivery that needs its own write, at the largest number of connections.
    pub(super) delivery_us: f64,
}

/// The calculated cost of some clients to each node of a cluster.
#[derive(Debug, PartialEq)]
pub(super) struct Estimate {
    pub(super) connections: f64,
    pub(super) own_bytes: f64,
    pub(super) table_bytes: f64,
    pub(super) socket_bytes: f64,
    /// The memory for one more subscription of every client.
    pub(super) subscription_bytes: f64,
    pub(super) cores: f64,
    /// The processor time when all clients connect and subscribe.
    pub(super) storm_cpu_s: f64,
    /// The duration of that at the measured rates.
    pub(super) storm_s: f64,
    /// The same for the clients of one lost node; `None` if no node would be left.
    pub(super) failover_s: Option<f64>,
}

impl Costs {
    /// `None` if a curve is missing.
    pub(super) fn of(report: &Report) -> Option<Self> {
        Some(Self {
            connection_bytes: CONNECTIONS.slope(report, MEMORY)?,
            subscription_bytes: SUBSCRIPTIONS.slope(report, MEMORY)?,
            table_connection_bytes: CONNECTIONS.slope(report, TABLE)?,
            table_subscription_bytes: SUBSCRIPTIONS.slope(report, TABLE)?,
            socket_bytes: CONNECTIONS.slope(report, SOCKETS)?,
            delivery_us: CONNECTIONS.points(report, RAFTMQ, CPU).last()?.1,
        })
    }

    /// `None` if no cluster of this size was measured.
    pub(super) fn estimate(&self, report: &Report, clients: f64, nodes: usize) -> Option<Estimate> {
        let measured = |figure| NODES.at(report, nodes, figure);
        let subscriptions = SUBSCRIPTIONS_PER_CLIENT as f64;
        // The cost of a connection includes its first subscription.
        let further = subscriptions - 1.0;
        let own = clients / nodes as f64;
        let others = clients - own;
        let forward_us = (measured(CPU)? - NODES.at(report, 1, CPU)?).max(0.0);
        let us_per_s = (self.delivery_us + forward_us) / MESSAGE_INTERVAL_S
            + self.delivery_us / PING_INTERVAL_S;
        let arrival_us =
            measured("cpu_us_per_connect")? + subscriptions * measured("cpu_us_per_subscribe")?;
        let arrival_s =
            1.0 / measured("connects_per_s")? + subscriptions / measured("subscribes_per_s")?;
        Some(Estimate {
            connections: own,
            own_bytes: own * (self.connection_bytes + further * self.subscription_bytes),
            table_bytes: others
                * (self.table_connection_bytes + further * self.table_subscription_bytes),
            socket_bytes: own * self.socket_bytes,
            subscription_bytes: own * self.subscription_bytes
                + others * self.table_subscription_bytes,
            cores: own * us_per_s / 1e6,
            storm_cpu_s: own * arrival_us / 1e6,
            storm_s: clients * arrival_s,
            failover_s: (nodes > 1).then_some(own * arrival_s),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::grown;
    use super::*;

    #[test]
    fn costs_are_the_slopes_of_the_curves() {
        let expected = Costs {
            connection_bytes: 3_000.0,
            subscription_bytes: 1_000.0,
            table_connection_bytes: 800.0,
            table_subscription_bytes: 400.0,
            socket_bytes: 4_000.0,
            delivery_us: 12.0,
        };
        assert_eq!(Costs::of(&grown()), Some(expected));
    }

    #[test]
    fn nodes_share_the_connections_but_each_holds_the_whole_table() {
        let report = grown();
        let costs = Costs::of(&report).expect("all curves");
        let five = costs.estimate(&report, 10e6, 5).expect("measured");
        let failover_s = five.failover_s.expect("nodes are left");
        for (name, found, expected) in [
            ("connections", five.connections, 2e6),
            ("own", five.own_bytes, 12e9),
            ("table", five.table_bytes, 16e9),
            ("sockets", five.socket_bytes, 8e9),
            ("subscription", five.subscription_bytes, 5.2e9),
            // 200,000 deliveries of 12 + 4 µs, and 33,333 pings of 12 µs.
            ("cores", five.cores, 3.6),
            ("processor time", five.storm_cpu_s, 1_000.0),
            ("storm", five.storm_s, 1_500.0),
            ("failover", failover_s, 300.0),
        ] {
            assert!((found / expected - 1.0).abs() < 1e-9, "{name}: {found}");
        }
        let one = costs.estimate(&report, 1e6, 1).expect("measured");
        assert_eq!((one.table_bytes, one.failover_s), (0.0, None));
        assert_eq!(costs.estimate(&report, 1e6, 7), None);
    }
}
