//! The generator of fleets. `fleet --help` describes it.

use std::process::ExitCode;

use raftmq_bench::arguments::{Arguments, describe};
use raftmq_bench::fleet::{self, FLAGS, Options, USAGE};
use raftmq_bench::{Failure, open_files};

fn main() -> ExitCode {
    let options = Arguments::parse(std::env::args().skip(1), FLAGS).and_then(|arguments| {
        let wants_help = arguments.has("help");
        (!wants_help).then(|| Options::read(&arguments)).transpose()
    });
    match options.map(|options| options.as_ref().map(run)) {
        Ok(Some(Ok(()))) => ExitCode::SUCCESS,
        Ok(Some(Err(reason))) => {
            eprintln!("fleet: {reason}");
            ExitCode::FAILURE
        }
        Ok(None) => {
            print!("{USAGE}\nOptions:\n{}", describe(FLAGS));
            ExitCode::SUCCESS
        }
        Err(reason) => {
            eprintln!("fleet: {reason}\nfleet --help lists all commands and options");
            ExitCode::from(2)
        }
    }
}

fn run(options: &Options) -> Result<(), Failure> {
    open_files::raise_limit()?;
    // Linux keeps a priority for each thread, so the runtime's threads must start afterwards to inherit it.
    rustix::process::nice(options.nice)?;
    tokio::runtime::Runtime::new()?.block_on(fleet::run(options))
}
