//! Runs whole clusters of RaftMQ in one thread, from a seed. docs/internals/simulation.md describes the design.
//!
//! | module | job |
//! | --- | --- |
//! | `run` | the phases of one run |
//! | `cluster`, `node` | the machines with their operator; the real node on one of them |
//! | `machine`, `disk`, `network`, `distance` | the other side of the seams |
//! | `faults`, `outages` | overlapping faults at random; one lasting fault that a majority must survive |
//! | `failover` | the time in which a lost leader is replaced |
//! | `accounts`, `plugin_loads` | changes of users and rules; plugins that are loaded at run time |
//! | `streams` | changes of streams; their content and files on each node |
//! | `connectors` | a connector, its operator, and a model of its database |
//! | `fleet`, `client`, `crowd` | the MQTT clients; hundreds of devices that are mostly away |
//! | `history`, `checker` | the clients' packets, and the guarantees that must hold for them |
//! | `inspection` | the checks that read the state of the nodes |
//! | `backup` | the check that the queues survive an export and an import |
//! | `search` | many seeds, each in a process of its own |

mod accounts;
mod backup;
mod checker;
mod client;
mod cluster;
mod connectors;
mod crowd;
mod disk;
mod distance;
mod failover;
mod faults;
mod fleet;
mod history;
mod inspection;
mod machine;
mod network;
mod node;
mod outages;
mod plugin_loads;
mod run;
mod search;
mod streams;

use rand::{SeedableRng, rngs::StdRng};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::process::ExitCode;
use tracing_subscriber::{EnvFilter, fmt::format::Writer};

const USAGE: &str = "\
usage: raftmq-sim SEED [LOG FILTER]   one run, with its log, for example: raftmq-sim 17 info
       raftmq-sim FIRST..END          all these seeds, on all cores";

/// A run takes seconds. One that spins without letting simulated time pass ends here.
const PROCESSOR_SECONDS_MAX: u64 = 120;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let first = arguments.first().map_or("", String::as_str);
    let range = first.split_once("..");
    let range = range.and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    match (first.parse(), range) {
        (Ok(seed), _) => run_seed(seed, arguments.get(1).map_or("off", String::as_str)),
        (_, Some(seeds)) => search::search(seeds),
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn run_seed(seed: u64, filter: &str) -> ExitCode {
    let limit = Some(PROCESSOR_SECONDS_MAX);
    let _ = setrlimit(
        Resource::Cpu,
        Rlimit {
            current: limit,
            maximum: limit,
        },
    );
    // A disk keeps each file open that it has ever had.
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    let _ = setrlimit(Resource::Nofile, files);
    // From here on, `getrandom` and `clock_gettime` of the C library follow the seed and the paused runtimes.
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    machine::install();
    let scratch = disk::scratch();
    std::env::set_current_dir(scratch.path()).expect("a temporary folder");
    let stamp: fn(&mut Writer<'_>) -> std::fmt::Result = |out| {
        write!(
            out,
            "{:6} ms {:6}",
            machine::now_ms(),
            machine::current_name()
        )
    };
    let log = tracing_subscriber::fmt().with_env_filter(EnvFilter::new(filter));
    log.with_timer(stamp).with_ansi(false).init();
    std::panic::set_hook(Box::new(|panic| {
        if !raftmq_store::is_panic_handled() {
            println!(
                "{} panicked at {} ms: {panic}",
                machine::current_name(),
                machine::now_ms()
            );
            std::process::exit(1);
        }
    }));
    let report = run::run(seed);
    println!("{report}");
    ExitCode::from(u8::from(!report.violations.is_empty()))
}
