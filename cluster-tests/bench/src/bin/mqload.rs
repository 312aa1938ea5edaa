//! The load generator. `mqload --help` describes it.

use std::io;
use std::process::ExitCode;

use raftmq_bench::arguments::{Arguments, describe};
use raftmq_bench::load::{self, FLAGS, Growth, Options, USAGE};
use raftmq_bench::open_files;

fn main() -> ExitCode {
    let options = Arguments::parse(std::env::args().skip(1), FLAGS).and_then(|arguments| {
        let wants_help = arguments.has("help");
        (!wants_help).then(|| Options::read(&arguments)).transpose()
    });
    let options = match options {
        Ok(Some(options)) => options,
        Ok(None) => {
            print!("{USAGE}\nOptions:\n{}", describe(FLAGS));
            return ExitCode::SUCCESS;
        }
        Err(reason) => {
            eprintln!("mqload: {reason}\nmqload --help lists all scenarios and options");
            return ExitCode::from(2);
        }
    };
    let ran = open_files::raise_limit().and_then(|()| match options.growth {
        Some(quantity) => grow(Growth::new(&options, quantity)?),
        None => {
            let report = load::run(&options)?;
            println!("{:#}", report.figures);
            Ok(report.faults)
        }
    });
    let faults = ran.unwrap_or_else(|error| vec![error.to_string()]);
    for fault in &faults {
        eprintln!("mqload: {fault}");
    }
    ExitCode::from(u8::from(!faults.is_empty()))
}

/// Answers each size on the standard input with a line of figures. Returns the faults of the first step that has any.
fn grow(mut growth: Growth) -> io::Result<Vec<String>> {
    for line in io::stdin().lines() {
        let line = line?;
        let size = line.trim().parse();
        let size = size.map_err(|_| io::Error::other(format!("{line:?}: expected a size")))?;
        let report = growth.step(size)?;
        if !report.faults.is_empty() {
            return Ok(report.faults);
        }
        println!("{}", report.figures);
    }
    Ok(Vec::new())
}
