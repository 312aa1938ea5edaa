//! Measures fleets of devices: their costs, a storm, and the waits of connected clients during large work.
//!
//! A run can be long, so each figure is printed and saved at once, a failed step does not end the run, and several runs
//! can fill one folder of results.

mod costs;
mod large;
mod nodes;
mod options;
mod page;
mod sizing;
mod storm;
mod summary;
mod watch;

use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

pub(super) use options::Options;
pub(super) use page::section;
pub(super) use summary::summary;

use super::Failure;
use super::report::Part;
use super::rounds::{Bench, CLUSTER_NODES};
use crate::fleet::Files;
use nodes::{Contender, Role};
use options::Step;

/// The name of the figure that orders tables of one kind.
const DEVICES: &str = "devices";

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let options = &bench.options.fleet;
    let contenders = Contender::all(&bench.programs, options);
    if contenders.is_empty() {
        return Err("--broker names no broker that is installed or given".into());
    }
    let folder = tempfile::tempdir()?;
    let has_storm = options.has(Step::Storm) || options.has(Step::ClusterStorm);
    let users = if has_storm { options.storm } else { 0 };
    let files = Files::write(folder.path(), 0..users)?;
    let mut run = Run {
        bench,
        options,
        files,
    };
    for step in Step::ALL.into_iter().filter(|&step| options.has(step)) {
        for who in &contenders {
            let outcome = match step {
                Step::Quiet => costs::quiet(&mut run, who).await,
                Step::Visits => costs::visits(&mut run, who).await,
                Step::Connections => costs::connections(&mut run, who).await,
                Step::Retained => costs::retained(&mut run, who).await,
                Step::Storm => storm::measure(&mut run, who, 1).await,
                Step::ClusterStorm if who.is_raftmq() => {
                    storm::measure(&mut run, who, CLUSTER_NODES).await
                }
                _ => Ok(()),
            };
            run.note(step, who, outcome);
        }
    }
    for &devices in &options.devices {
        for who in contenders.iter().filter(|who| who.is_raftmq()) {
            large::measure(&mut run, who, devices).await;
        }
    }
    Ok(())
}

/// A table of the page.
struct Table {
    title: String,
    devices: u64,
}

/// The data that all steps share.
struct Run<'a, 'b> {
    bench: &'a mut Bench<'b>,
    options: &'b Options,
    files: Files,
}

impl Run<'_, '_> {
    /// A multiple of `--seconds`.
    fn time(&self, factor: f64) -> Duration {
        self.bench.options.duration.mul_f64(factor)
    }

    /// Waits before memory is read. A node frees its idle buffers once a second, and this takes 3 s by default.
    async fn rest(&self) {
        tokio::time::sleep(self.time(2.0)).await;
    }

    /// Prints and saves figures. They replace those of an earlier run.
    fn record(
        &mut self,
        table: &Table,
        who: &Contender,
        figures: &[(impl AsRef<str>, f64)],
    ) -> Result<(), Failure> {
        let report = &mut self.bench.report;
        let key = (Part::Fleet, &*table.title, &*who.name);
        let figures = figures.iter().map(|(name, value)| (name.as_ref(), *value));
        report.set(
            key,
            figures.clone().chain([(DEVICES, table.devices as f64)]),
        );
        eprintln!("{}: {}", who.name, table.title);
        for (name, _) in figures {
            if let Some(row) = page::row(report, &table.title, &who.name, name) {
                eprintln!("    {row}");
            }
        }
        super::write(report, &self.bench.options.output)
    }

    /// Reports the failure of a step.
    fn note(&mut self, step: Step, who: &Contender, outcome: Result<(), Failure>) {
        if let Err(reason) = outcome {
            let fault = format!("{}: the step {} failed: {reason}", who.name, step.name());
            eprintln!("{fault}");
            self.bench.report.faults.push(fault);
        }
    }

    /// Runs the generator until it prints its figures. Its connections stay open until the `Child` is dropped.
    async fn generate(&self, arguments: &str) -> Result<(Value, Child), Failure> {
        let program = &self.bench.programs.fleet;
        let child = Command::new(program)
            .args(arguments.split_whitespace())
            .args(["--nice", &self.options.nice.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let mut child = child.map_err(|error| format!("{}: {error}", program.display()))?;
        let mut lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        if let Some(line) = lines.next_line().await? {
            return Ok((serde_json::from_str(&line)?, child));
        }
        let output = child.wait_with_output().await?;
        let reason = String::from_utf8_lossy(&output.stderr);
        Err(format!("fleet {arguments}: {}: {}", output.status, reason.trim()).into())
    }
}

/// A figure of the generator.
fn number(figures: &Value, name: &str) -> Result<f64, Failure> {
    let missing = || format!("the generator has not reported {name}: {figures}");
    Ok(figures[name].as_f64().ok_or_else(missing)?)
}

/// The column of the program that is measured.
const OWN: &str = "RaftMQ";

/// The beginning of the column of `--baseline`.
const BASELINE: &str = Role::Baseline.name();
