//! The options of the part `fleet`.

use std::path::PathBuf;

use super::nodes::Role;
use crate::arguments::Arguments;
use crate::fleet::KeyExchange;

/// A measurement that `--step` can select.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Quiet,
    Visits,
    Connections,
    Retained,
    Storm,
    ClusterStorm,
    Memory,
    Restart,
    Dashboard,
    Broadcast,
    Snapshot,
    Copy,
    Backlog,
    Expiry,
    Sweep,
    Shortage,
}

impl Step {
    /// In the order of a run. The backlog would enlarge the snapshots of a later step.
    pub(super) const ALL: [Self; 16] = [
        Self::Quiet,
        Self::Visits,
        Self::Connections,
        Self::Retained,
        Self::Storm,
        Self::ClusterStorm,
        Self::Memory,
        Self::Restart,
        Self::Dashboard,
        Self::Broadcast,
        Self::Snapshot,
        Self::Copy,
        Self::Backlog,
        Self::Expiry,
        Self::Sweep,
        Self::Shortage,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Quiet => "quiet",
            Self::Visits => "visits",
            Self::Connections => "connections",
            Self::Retained => "retained",
            Self::Storm => "storm",
            Self::ClusterStorm => "cluster-storm",
            Self::Memory => "memory",
            Self::Restart => "restart",
            Self::Dashboard => "dashboard",
            Self::Broadcast => "broadcast",
            Self::Snapshot => "snapshot",
            Self::Copy => "copy",
            Self::Backlog => "backlog",
            Self::Expiry => "expiry",
            Self::Sweep => "sweep",
            Self::Shortage => "shortage",
        }
    }
}

/// The arguments that only the part `fleet` reads.
#[derive(Debug, Clone)]
pub(in crate::suite) struct Options {
    steps: Vec<Step>,
    pub(super) roles: Vec<Role>,
    /// The sizes of the offline fleets.
    pub(super) devices: Vec<u64>,
    /// The devices of a storm.
    pub(in crate::suite) storm: u64,
    pub(super) key_exchange: KeyExchange,
    /// By how much the generator lowers its priority.
    pub(super) nice: u8,
    /// The folder that keeps built fleets.
    pub(super) kept: Option<PathBuf>,
    /// Whether the sessions come from connections, and not from a backup.
    pub(super) is_through_mqtt: bool,
    pub(in crate::suite) baseline: Option<PathBuf>,
}

impl Options {
    pub(in crate::suite) fn read(arguments: &Arguments) -> Result<Self, String> {
        let (devices, storm) = match (arguments.has("million"), arguments.has("quick")) {
            (true, _) => (vec![10_000, 100_000, 1_000_000], 15_000),
            (false, false) => (vec![100_000], 5_000),
            (false, true) => (vec![10_000], 1_000),
        };
        let key_exchange = arguments.text("key-exchange").map(KeyExchange::named);
        Ok(Self {
            steps: arguments.chosen("step", &Step::ALL, Step::name)?,
            roles: arguments.chosen("broker", &Role::ALL, Role::name)?,
            devices: arguments.numbers("devices", 100..=100_000_000, &devices)?,
            storm: arguments.number("storm", 1..=1_000_000)?.unwrap_or(storm),
            key_exchange: key_exchange.transpose()?.unwrap_or_default(),
            nice: arguments.number("nice", 0..=39)?.unwrap_or(19),
            kept: arguments.text("keep").map(PathBuf::from),
            is_through_mqtt: arguments.has("through-mqtt"),
            baseline: arguments.text("baseline").map(PathBuf::from),
        })
    }

    pub(super) fn has(&self, step: Step) -> bool {
        self.steps.contains(&step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::FLAGS;

    fn read(line: &str) -> Result<Options, String> {
        let words = line.split_whitespace().map(str::to_owned);
        Options::read(&Arguments::parse(words, FLAGS)?)
    }

    #[test]
    fn lists_select_steps_and_sizes() {
        let some = read("--million --step storm,expiry --step quiet").expect("valid");
        assert_eq!(some.steps, [Step::Storm, Step::Expiry, Step::Quiet]);
        assert_eq!(
            (some.devices.last(), some.storm),
            (Some(&1_000_000), 15_000)
        );
        let all = read("--million --devices 200,300").expect("valid");
        assert_eq!(all.steps, Step::ALL);
        assert_eq!(all.devices, [200, 300]);
        assert_eq!(
            read("--broker emqx").expect_err("unknown"),
            r#"--broker "emqx": expected one of raftmq, baseline, mosquitto"#
        );
        assert!(read("--devices 200,").is_err());
    }
}
