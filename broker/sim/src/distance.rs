//! Lines between the nodes that are longer than those to the clients.

use crate::network::CLIENTS;

#[derive(Clone, Copy, Debug, Default)]
pub struct Distance {
    pub round_trip_ms: u64,
    /// `None`: all nodes are far from each other.
    far_node: Option<usize>,
}

impl Distance {
    pub const fn between_all(round_trip_ms: u64) -> Distance {
        Distance {
            round_trip_ms,
            far_node: None,
        }
    }

    /// Every eleventh seed has a distance. That number has no factor in common with the other turns of the seeds.
    pub fn of(seed: u64) -> Distance {
        let turn = (seed / 11) as usize;
        Distance {
            round_trip_ms: if seed % 11 == 10 {
                [80, 30, 80][turn % 3]
            } else {
                0
            },
            far_node: [None, Some(1), None, Some(3)][turn % 4],
        }
    }

    pub fn one_way_ms(self, hosts: [usize; 2]) -> u64 {
        let is_far =
            !hosts.contains(&CLIENTS) && self.far_node.is_none_or(|far| hosts.contains(&far));
        u64::from(is_far) * self.round_trip_ms / 2
    }
}
