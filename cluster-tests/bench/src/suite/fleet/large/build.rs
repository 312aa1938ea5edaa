//! Builds a cluster with offline sessions, and keeps its data directories for later runs.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::super::number;
use super::super::watch::{largest_bytes, settle};
use super::Fleet;
use crate::Failure;
use crate::fleet::{Dialer, Probe};
use crate::suite::broker::Running;
use crate::suite::report::Part;
use crate::suite::rounds::{CLUSTER_NODES, list};

/// The figure for the duration of the build. In a kept fleet it is also a file, which is written last.
const BUILD_SECONDS: &str = "build_s";

impl Fleet<'_, '_, '_> {
    /// A cluster that has just started from its data. The start is timed.
    pub(super) async fn open(&mut self) -> Result<Running, Failure> {
        let mut running = match self.kept().filter(|_| self.kept_seconds().is_some()) {
            Some(kept) => {
                let running = Running::new()?;
                for node in 0..CLUSTER_NODES {
                    copy(&kept.join(node.to_string()), &running.data_dir(node))?;
                }
                running
            }
            None => self.build().await?.0,
        };
        let begun = Instant::now();
        self.who
            .start_nodes(&mut running, CLUSTER_NODES, None)
            .await?;
        Probe::start(&Dialer::plain(running.mqtt())).await?;
        let figures = [("restart_all_s", begun.elapsed().as_secs_f64())];
        self.call_witnesses(&running, 0).await?;
        self.run.record(&self.table, self.who, &figures)?;
        Ok(running)
    }

    /// The duration of a build. If none is known, this builds a fleet.
    pub(super) async fn build_seconds(&mut self) -> Result<f64, Failure> {
        let report = &self.run.bench.report;
        let measured = report.median(
            Part::Fleet,
            &self.table.title,
            &self.who.name,
            BUILD_SECONDS,
        );
        match measured.or_else(|| self.kept_seconds()) {
            Some(seconds) => Ok(seconds),
            None => Ok(self.build().await?.1),
        }
    }

    /// Returns a cluster whose nodes have been killed, and the duration in seconds.
    async fn build(&mut self) -> Result<(Running, f64), Failure> {
        let mut running = self.who.start(CLUSTER_NODES, None).await?;
        let devices = self.table.devices;
        eprintln!("{}: creating {devices} sessions", self.who.name);
        let arguments = match self.run.options.is_through_mqtt {
            true => format!("create {} {devices}", list(&running.mqtt())),
            false => format!("import {} {devices}", list(&running.http())),
        };
        let seconds = number(&self.run.generate(&arguments).await?.0, "seconds")?;
        settle(&running.processes(), 0.0, self.glance()).await?;
        self.run.rest().await;
        let figures = [
            (BUILD_SECONDS, seconds),
            ("built_mb", largest_bytes(&running)? / 1e6),
        ];
        self.run.record(&self.table, self.who, &figures)?;
        running.truncate(0);
        if let Some(kept) = self.kept() {
            // A run that was interrupted can have left a part.
            if kept.exists() {
                std::fs::remove_dir_all(&kept)?;
            }
            for node in 0..CLUSTER_NODES {
                copy(&running.data_dir(node), &kept.join(node.to_string()))?;
            }
            std::fs::write(kept.join(BUILD_SECONDS), seconds.to_string())?;
        }
        Ok((running, seconds))
    }

    /// Each program has its own, because an older one cannot read the data of a newer one.
    fn kept(&self) -> Option<PathBuf> {
        let options = self.run.options;
        let origin = if options.is_through_mqtt {
            "mqtt"
        } else {
            "imported"
        };
        let name = format!("{}-{}-{origin}", self.who.role.name(), self.table.devices);
        Some(options.kept.as_ref()?.join(name))
    }

    fn kept_seconds(&self) -> Option<f64> {
        let text = std::fs::read_to_string(self.kept()?.join(BUILD_SECONDS)).ok()?;
        text.trim().parse().ok()
    }
}

/// Copies a folder with its permissions. It flushes the files, for which the flushes of the nodes would otherwise wait.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    std::fs::set_permissions(to, std::fs::metadata(from)?.permissions())?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), &target)?;
            std::fs::File::open(target)?.sync_all()?;
        }
    }
    Ok(())
}
