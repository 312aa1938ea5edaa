//! The benchmark: brokers and `mqload` run in turn on this machine, and the figures become tables and plots.
//!
//! Each broker runs in new processes, on a loopback address that nothing else uses. All processes end with the future that
//! [`run`] returns, also when it is dropped.

mod absent;
mod address;
mod backlog;
mod broker;
mod client;
mod distance;
mod everyday;
mod failover;
mod files;
mod fleet;
mod flow;
mod growth;
pub(crate) mod http;
mod latency;
mod machine;
mod markdown;
mod nats;
mod numbers;
mod options;
mod pages;
mod persistent;
mod plot;
mod process;
mod programs;
mod rabbitmq;
mod replicated;
mod report;
mod rounds;
mod streams;
mod suback;

use std::path::Path;

pub use options::{FLAGS, Options, USAGE};
pub use report::Report;

use crate::Failure;
use machine::Machine;
use report::Part;
use rounds::Bench;

/// Runs the selected measurements and writes the results. Returns a closing message for the user.
///
/// # Errors
/// When a program is missing or fails, messages were lost, or a file cannot be written.
pub async fn run(options: &Options) -> Result<String, Failure> {
    let report = match &options.earlier {
        Some(folder) => Report::read(folder)?,
        None => measure(options).await?,
    };
    write(&report, &options.output)?;
    let folder = options.output.display();
    if !report.faults.is_empty() {
        let faults = report.faults.join("\n  ");
        return Err(format!("these figures do not count, see {folder}:\n  {faults}").into());
    }
    if options.writes_docs {
        pages::write(&report, &options.repository)?;
    }
    Ok(format!(
        "{}\nThe results are in {folder}",
        markdown::results(&report)
    ))
}

async fn measure(options: &Options) -> Result<Report, Failure> {
    let programs = programs::find(options).await?;
    let mut report = Report::new(Machine::read(&programs)?, options);
    if options.parts == [Part::Fleet] && Report::is_in(&options.output) {
        report.measurements = Report::read(&options.output)?.measurements;
    }
    let mut bench = Bench::new(options, programs, report);
    for part in &options.parts {
        match part {
            Part::OneNode => bench.one_node().await?,
            Part::Latency => latency::measure(&mut bench).await?,
            Part::Clients => bench.clients().await?,
            Part::ThreeNodes => bench.three_nodes().await?,
            Part::Persistent => persistent::measure(&mut bench).await?,
            Part::Failover => failover::measure(&mut bench).await?,
            Part::Streams => Box::pin(streams::measure(&mut bench)).await?,
            Part::Fleet => Box::pin(fleet::measure(&mut bench)).await?,
            Part::Everyday => Box::pin(everyday::measure(&mut bench)).await?,
            Part::Distance => Box::pin(distance::measure(&mut bench)).await?,
            Part::Replicated => Box::pin(replicated::measure(&mut bench)).await?,
            Part::Backlog => Box::pin(backlog::measure(&mut bench)).await?,
            Part::Absent => Box::pin(absent::measure(&mut bench)).await?,
            Part::Growth => growth::measure(&mut bench).await?,
        }
    }
    Ok(bench.into_report())
}

fn write(report: &Report, folder: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(folder)?;
    report.write(folder)?;
    std::fs::write(folder.join("results.md"), markdown::results(report))?;
    if let Some(plot) = plot::processor_time(report) {
        std::fs::write(folder.join(pages::PLOT), plot)?;
    }
    if let Some(plot) = growth::plot(report) {
        std::fs::write(folder.join(pages::GROWTH_PLOT), plot)?;
    }
    Ok(())
}
