//! Measures bare replicated commits, as a baseline for brokers that replicate.

use std::num::NonZeroU32;
use std::process::ExitCode;
use std::time::Duration;

use raftmq_bench::commit_limit;

const USAGE: &str = "\
Replicates and flushes a block with as little work as possible, and prints the CPU time of a commit as JSON

Usage: commitlimit FOLDER COMMITS_PER_SECOND COMMITS
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if matches!(&arguments[..], [help] if help == "--help" || help == "-h") {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let numbers = arguments
        .iter()
        .skip(1)
        .map(|number| number.parse().map(NonZeroU32::get));
    let numbers: Result<Vec<u32>, _> = numbers.collect();
    let Ok(&[rate, commits]) = numbers.as_deref() else {
        eprint!("{USAGE}");
        return ExitCode::from(2);
    };
    let folder = &arguments[0];
    match commit_limit::measure(folder.as_ref(), commits, Duration::from_secs(1) / rate) {
        Ok(cpu) => {
            println!("{{\"cpu_us_per_commit\": {}}}", (cpu / commits).as_micros());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("commitlimit: {folder}: {error}");
            ExitCode::FAILURE
        }
    }
}
