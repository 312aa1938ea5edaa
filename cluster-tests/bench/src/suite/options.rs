//! The options of the benchmark.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::pages::INCOMPLETE;
use super::report::Part;
use super::{distance, everyday, fleet};
use crate::arguments::{Arguments, Flag, HELP, flag};

/// The usage text of the benchmark.
pub const USAGE: &str = "\
Measures RaftMQ on this machine, and compares it with mosquitto if that is installed

Usage: scripts/bench [OPTIONS]

The whole run takes up to 15 minutes, after RaftMQ has been built. Eight parts run only if --only names them: growth,
which takes about 8 minutes, streams, with 3 minutes and the time to fill its stream, fleet, everyday, with 4 minutes,
distance, with 3, replicated, backlog and absent. Streams, everyday, backlog and absent are compared with nats-server if
that is installed, and replicated with RabbitMQ. For figures that can be compared, the machine must do nothing else.

The steps of fleet are quiet, visits, connections, retained, storm and cluster-storm, and for each size of --devices:
memory, restart, dashboard, broadcast, snapshot, copy, backlog, expiry, sweep and shortage. It goes on after a failed step,
and adds its figures to those that the folder of --output has.

With --only flushes as its first arguments, the script counts the disk flushes for which a client waits. That part has
its own --help.

With --all as its first argument, the script measures all figures of the manual, one part after the other. Further options
apply to each part, and RAFTMQ_BIN names a program that is built already.

The exit status is 1 if a broker lost a message, and 2 for wrong arguments.
";

/// The options of `benchmark`.
pub const FLAGS: &[Flag] = &[
    flag("quick", "", "Measure less, in about 2 minutes"),
    flag(
        "only",
        "PART",
        "Measure this part alone: one-node, latency, clients, three-nodes, persistent, failover, growth, \
         streams, fleet, everyday, distance, replicated, backlog or absent (may be repeated)",
    ),
    flag(
        "rounds",
        "N",
        "Rounds, of which the medians are reported [default: 5, quick: 3, everyday, distance, replicated, backlog and absent: 1]",
    ),
    flag(
        "seconds",
        "SECONDS",
        "Length of a measurement of traffic [default: 1.5, quick: 0.5, everyday, distance and replicated: 3]",
    ),
    flag(
        "clients",
        "N",
        "Clients whose cost the parts `clients`, `growth` and `fleet` measure [default: 10000, quick: 2000]",
    ),
    flag(
        "kills",
        "N",
        "How often the parts `persistent` and `failover` kill the leader [default: 20, quick: 3]",
    ),
    flag(
        "stream-mb",
        "MB",
        "Size of the large stream. TMPDIR needs room for three copies [default: 10000, quick: 200]",
    ),
    flag(
        "backlog",
        "N",
        "Messages of the part `backlog`. TMPDIR needs 900 bytes for each [default: 10000000, quick: 1000000]",
    ),
    flag(
        "absent",
        "N",
        "Devices of the part `absent`. TMPDIR needs 120 kB for each [default: 100000, quick: 10000]",
    ),
    flag(
        "raftmq",
        "PROGRAM",
        "The program to measure [default: RAFTMQ_BIN, or one built with the profile dist]",
    ),
    flag(
        "mosquitto",
        "PROGRAM",
        "A mosquitto to compare with (may be repeated) [default: the installed one]",
    ),
    flag(
        "output",
        "FOLDER",
        "Folder for the results [default: a new one in target/benchmark]",
    ),
    flag(
        "from",
        "FOLDER",
        "Measure nothing, and take the results of an earlier run from its folder",
    ),
    flag(
        "write-docs",
        "",
        "Write the results into the manual and README.md",
    ),
    flag(
        "devices",
        "N,...",
        "fleet: the numbers of offline sessions [default: 100000, quick: 10000]",
    ),
    flag(
        "storm",
        "N",
        "fleet, distance: the devices of a storm [default: 5000, quick: 1000]",
    ),
    flag(
        "million",
        "",
        "fleet: the same as --devices 10000,100000,1000000 --storm 15000",
    ),
    flag("step", "NAME,...", "fleet: measure only these steps"),
    flag(
        "baseline",
        "PROGRAM",
        "fleet, everyday: another RaftMQ to compare with",
    ),
    flag(
        "broker",
        "NAME,...",
        "fleet: measure only these of raftmq, baseline and mosquitto",
    ),
    flag(
        "key-exchange",
        "NAME",
        "fleet: X25519, P-256, P-384 or X25519MLKEM768 [default: X25519]",
    ),
    flag(
        "keep",
        "FOLDER",
        "fleet: keep the data of built fleets there, and use it in later runs",
    ),
    flag(
        "through-mqtt",
        "",
        "fleet: create the offline sessions by connections, not from a backup",
    ),
    flag(
        "nice",
        "N",
        "fleet: lower the priority of the generator by N [default: 19]",
    ),
    flag(
        "load",
        "NAME,...",
        "everyday: measure only these of subscriber, stream, connector and quiet",
    ),
    flag(
        "rates",
        "N,...",
        "everyday: messages a second [default: 50,500,5000]",
    ),
    flag(
        "nodes",
        "N,...",
        "everyday: the sizes of the cluster [default: 1,3]",
    ),
    flag(
        "beside",
        "NAME,...",
        "everyday: compare with wirelimit, nats-server or none [default: both]",
    ),
    flag(
        "layout",
        "NAME,...",
        "distance: measure only these of equal, far-follower and far-leader",
    ),
    flag(
        "round-trips",
        "MS,...",
        "distance: the round trips between distant nodes [default: 2,30,80]",
    ),
    HELP,
];

/// The arguments of `benchmark`.
#[derive(Debug, Clone)]
pub struct Options {
    /// The parts to measure, in order.
    pub parts: Vec<Part>,
    /// Whether only a selection of the traffic is measured.
    pub is_quick: bool,
    /// Rounds of each measurement.
    pub rounds: usize,
    /// Length of a measurement of traffic.
    pub duration: Duration,
    /// Clients for the costs of connections and subscriptions.
    pub clients: usize,
    /// Kills of the leader.
    pub kills: usize,
    /// The size of the large stream.
    pub stream_bytes: u64,
    /// The length of the large backlog.
    pub backlog_messages: u64,
    /// The size of the absent fleet.
    pub absent_devices: u64,
    /// The RaftMQ program to measure. `None`: the benchmark builds it.
    pub raftmq: Option<PathBuf>,
    /// The mosquitto programs to compare with. Empty: the installed mosquitto.
    pub mosquitto: Vec<PathBuf>,
    /// Folder for the results.
    pub output: PathBuf,
    /// Folder of an earlier run whose results are used.
    pub earlier: Option<PathBuf>,
    /// Whether the results are written into the documentation.
    pub writes_docs: bool,
    /// The root of the repository.
    pub repository: PathBuf,
    pub(super) fleet: fleet::Options,
    pub(super) everyday: everyday::Options,
    pub(super) distance: distance::Options,
}

impl Options {
    /// Reads the arguments.
    ///
    /// # Errors
    /// When an argument is invalid, or two arguments conflict.
    pub fn read(arguments: &Arguments) -> Result<Self, String> {
        if let [word, ..] = arguments.words() {
            return Err(format!("unexpected argument {word:?}"));
        }
        let is_quick = arguments.has("quick");
        let parts = match &arguments.all("only")[..] {
            [] => Part::DEFAULT.to_vec(),
            names => names
                .iter()
                .map(|name| Part::named(name))
                .collect::<Result<_, _>>()?,
        };
        let count = |name, most: usize, default: [usize; 2]| {
            let number = arguments.number(name, 1..=most)?;
            Ok::<_, String>(number.unwrap_or(default[usize::from(is_quick)]))
        };
        // These parts have many scenarios, and few events in a second.
        let is_slow =
            |part: &Part| matches!(part, Part::Everyday | Part::Distance | Part::Replicated);
        let has_one_round =
            |part: &Part| is_slow(part) || matches!(part, Part::Backlog | Part::Absent);
        let (rounds, length_s) = match parts.iter().all(has_one_round) {
            true => ([1, 1], 3.0),
            false => ([5, 3], 1.5),
        };
        let seconds = arguments.number("seconds", 0.1..=600.0)?;
        let path = |name| arguments.text(name).map(PathBuf::from);
        // Cargo rebuilds this program when the repository moves, so the path stays valid.
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let repository = repository.canonicalize().unwrap_or(repository);
        let time = jiff::Timestamp::now().strftime("%Y-%m-%dT%H-%M-%SZ");
        let new_folder = || repository.join(format!("target/benchmark/{time}"));
        let options = Self {
            parts,
            is_quick,
            rounds: count("rounds", 100, rounds)?,
            duration: Duration::from_secs_f64(seconds.unwrap_or(if is_quick {
                0.5
            } else {
                length_s
            })),
            clients: count("clients", 1_000_000, [10_000, 2_000])?,
            kills: count("kills", 1_000, [20, 3])?,
            stream_bytes: count("stream-mb", 10_000_000, [10_000, 200])? as u64 * 1_000_000,
            backlog_messages: count("backlog", 1_000_000_000, [10_000_000, 1_000_000])? as u64,
            absent_devices: count("absent", 10_000_000, [100_000, 10_000])? as u64,
            raftmq: path("raftmq").or_else(|| std::env::var_os("RAFTMQ_BIN").map(PathBuf::from)),
            mosquitto: arguments
                .all("mosquitto")
                .into_iter()
                .map(PathBuf::from)
                .collect(),
            output: path("output").unwrap_or_else(new_folder),
            earlier: path("from"),
            writes_docs: arguments.has("write-docs"),
            repository,
            fleet: fleet::Options::read(arguments)?,
            everyday: everyday::Options::read(arguments)?,
            distance: distance::Options::read(arguments)?,
        };
        let fills_pages = options.has_default_parts()
            || matches!(
                options.parts[..],
                [Part::Growth
                    | Part::Streams
                    | Part::Fleet
                    | Part::Everyday
                    | Part::Distance
                    | Part::Replicated
                    | Part::Backlog
                    | Part::Absent]
            );
        if options.writes_docs && (is_quick || !fills_pages) {
            return Err(format!("--write-docs {INCOMPLETE}"));
        }
        Ok(options)
    }

    pub(super) fn has_default_parts(&self) -> bool {
        Part::DEFAULT.iter().all(|part| self.parts.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, String> {
        let words = line.split_whitespace().map(str::to_owned);
        Options::read(&Arguments::parse(words, FLAGS)?)
    }

    #[test]
    fn a_quick_run_measures_less_unless_numbers_are_given() {
        let quick = read("--quick --kills 7").expect("valid");
        assert_eq!((quick.rounds, quick.clients, quick.kills), (3, 2_000, 7));
        let whole = read("").expect("valid");
        assert_eq!((whole.rounds, whole.kills), (5, 20));
        assert_eq!(whole.parts, Part::DEFAULT);
        assert_eq!(
            read("--only failover").expect("valid").parts,
            [Part::Failover]
        );
    }

    #[test]
    fn wrong_arguments_are_refused() {
        let refused = |line| read(line).expect_err(line);
        assert_eq!(refused("all"), r#"unexpected argument "all""#);
        assert_eq!(
            refused("--rounds 0"),
            r#"--rounds "0": expected a number from 1 to 100"#
        );
        assert!(
            refused("--only two-nodes")
                .starts_with(r#"--only "two-nodes": expected one of one-node, "#)
        );
        for line in [
            "--rates 50,0",
            "--nodes 2",
            "--load x",
            "--layout x",
            "--round-trips 2,",
        ] {
            assert!(refused(line).contains(": expected "), "{line}");
        }
        let incomplete = format!("--write-docs {INCOMPLETE}");
        assert_eq!(refused("--write-docs --quick"), incomplete);
        assert_eq!(refused("--write-docs --only clients"), incomplete);
        assert_eq!(refused("--write-docs --only growth --quick"), incomplete);
        assert_eq!(
            refused("--write-docs --only growth --only clients"),
            incomplete
        );
        assert!(read("--write-docs --only growth").is_ok());
        assert!(read("--write-docs --only streams").is_ok());
        assert!(read("--write-docs --only replicated").is_ok());
        assert!(read("--write-docs --only backlog").is_ok());
    }
}
