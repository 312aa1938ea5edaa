//! Three nodes with many offline sessions: their memory, their restart, and the waits during large work.

mod broadcasts;
mod build;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::nodes::{Contender, Role};
use super::options::Step;
use super::watch::{Figures, Watch, busy_cores, largest_bytes, needed_budget_bytes};
use super::{Run, Table};
use crate::Failure;
use crate::fleet::{Dialer, Probe, topic_of};
use crate::suite::broker::Running;
use crate::suite::http;
use crate::suite::numbers::exact;
use crate::suite::rounds::{CLUSTER_NODES, list};

const NODES: usize = CLUSTER_NODES as usize;
/// The longest time for one piece of work.
const WORK_MAX: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(200);
/// Devices that return to show that the sessions, or a broadcast, have arrived.
const WITNESSES: u64 = 20;
/// As many as an offline session may hold in every version. Each has one byte for each device, up to 1 MB.
const BACKLOG_MESSAGES: u64 = 1_000;
const BACKLOG_MESSAGE_BYTES_MAX: u64 = 1_000_000;

/// The requests of the dashboard's overview, of its lists, and of its doctor.
const PAGES: [&str; 10] = [
    "cluster",
    "nodes",
    "stats",
    "metrics",
    "clients?_limit=50&_total=true",
    "clients?_limit=50&_total=true&_sort=-mqueue_len",
    "clients?_limit=50&_total=true&_like_clientid=999",
    "subscriptions?_limit=50&_total=true",
    "routes?_limit=50&_total=true",
    "cluster/doctor",
];

/// Runs the selected steps. They share one cluster, unless a step ends one of its nodes.
pub(super) async fn measure(run: &mut Run<'_, '_>, who: &Contender, devices: u64) {
    let origin = if run.options.is_through_mqtt {
        ", created through MQTT"
    } else {
        ""
    };
    let table = Table {
        title: format!(
            "Three nodes with {} offline sessions{origin}",
            exact(devices)
        ),
        devices,
    };
    let mut fleet = Fleet { run, who, table };
    let mut cluster = None;
    let shared = Step::ALL
        .into_iter()
        .skip_while(|&step| step != Step::Memory);
    for step in shared.take_while(|&step| step != Step::Expiry) {
        if !fleet.run.options.has(step) {
            continue;
        }
        let usable = cluster
            .take()
            .and_then(|mut running: Running| running.check().is_ok().then_some(running));
        let opened = match usable {
            Some(running) => Ok(running),
            None => Box::pin(fleet.open()).await,
        };
        let running = match opened {
            Ok(running) => cluster.insert(running),
            Err(reason) => return fleet.run.note(step, who, Err(reason)),
        };
        let outcome = Box::pin(fleet.step(step, running)).await;
        fleet.conclude(step, outcome);
    }
    drop(cluster);
    if fleet.run.options.has(Step::Expiry) {
        let outcome = Box::pin(fleet.expiry()).await;
        fleet.conclude(Step::Expiry, outcome);
    }
    if who.role != Role::RaftMq {
        return;
    }
    if fleet.run.options.has(Step::Sweep) {
        let outcome = Box::pin(fleet.sweep()).await;
        fleet.conclude(Step::Sweep, outcome);
    }
    if fleet.run.options.has(Step::Shortage) {
        let outcome = Box::pin(fleet.shortage()).await;
        fleet.conclude(Step::Shortage, outcome);
    }
}

/// The measurement of one program with one number of sessions.
struct Fleet<'r, 'a, 'b> {
    run: &'r mut Run<'a, 'b>,
    who: &'r Contender,
    table: Table,
}

impl Fleet<'_, '_, '_> {
    fn conclude(&mut self, step: Step, outcome: Result<Figures, Failure>) {
        let outcome = outcome.and_then(|figures| self.run.record(&self.table, self.who, &figures));
        self.run.note(step, self.who, outcome);
    }

    async fn step(&self, step: Step, running: &mut Running) -> Result<Figures, Failure> {
        match step {
            Step::Restart => self.restart(running).await,
            Step::Dashboard => self.dashboard(running).await,
            Step::Broadcast => self.broadcast(running).await,
            Step::Snapshot => self.snapshot(running).await,
            Step::Copy => self.copy(running).await,
            Step::Backlog => self.backlog(running).await,
            _ => self.at_rest(running).await,
        }
    }

    /// The time over which the load of the nodes is measured.
    fn glance(&self) -> Duration {
        self.run.time(0.3)
    }

    async fn watch(&self, running: &Running) -> Result<Watch, Failure> {
        Watch::start(running.mqtt(), running.processes(), self.glance()).await
    }

    /// The last devices return, and each takes this number of messages.
    async fn call_witnesses(&self, running: &Running, messages: u64) -> Result<(), Failure> {
        let (brokers, first) = (list(&running.mqtt()), self.table.devices - WITNESSES);
        let collect = format!("collect {brokers} {WITNESSES} {messages} --first {first}");
        self.run.generate(&collect).await.map(drop)
    }

    async fn at_rest(&self, running: &Running) -> Result<Figures, Failure> {
        self.run.rest().await;
        let cores = busy_cores(&running.processes(), self.run.time(2.0)).await?;
        let bytes = largest_bytes(running)?;
        let empty_bytes = {
            let empty = self.who.start(CLUSTER_NODES, None).await?;
            largest_bytes(&empty)?
        };
        let mut figures = vec![
            ("started_mb".into(), bytes / 1e6),
            (
                "device_bytes".into(),
                (bytes - empty_bytes) / self.table.devices as f64,
            ),
            (
                "rest_percent".into(),
                cores * 100.0 / f64::from(CLUSTER_NODES),
            ),
            (
                "disk_mb".into(),
                crate::suite::files::disk_bytes(&running.data_dir(0))? as f64 / 1e6,
            ),
        ];
        let budget_bytes = needed_budget_bytes(running, "table").await?;
        figures.extend(budget_bytes.map(|bytes| ("table_budget_mb".into(), bytes / 1e6)));
        let watch = self.watch(running).await?;
        self.run.rest().await;
        figures.extend(watch.finish("rest").await?);
        Ok(figures)
    }

    /// The probe begins when the other nodes have noticed the loss, so it times only the return.
    async fn restart(&self, running: &mut Running) -> Result<Figures, Failure> {
        let follower = (running.leader().await? + 1) % NODES;
        let (mut nodes, mut processes) = (running.mqtt(), running.processes());
        let dialer = Dialer::plain(vec![nodes.remove(follower)]);
        processes.remove(follower);
        running.kill(follower)?;
        let watch = Watch::start(nodes, processes, self.glance()).await?;
        running.restart(follower).await?;
        Probe::start(&dialer).await?;
        let seconds = watch.begun.elapsed().as_secs_f64();
        let mut figures = watch.finish("rejoin").await?;
        figures.push(("restart_one_s".into(), seconds));
        Ok(figures)
    }

    async fn dashboard(&self, running: &Running) -> Result<Figures, Failure> {
        let watch = self.watch(running).await?;
        let (mut slowest, mut failed) = (Duration::ZERO, 0_u32);
        for page in PAGES {
            let begun = Instant::now();
            let path = format!("/api/v1/{page}");
            if let Err(reason) =
                tokio::time::timeout(WORK_MAX, http::get(running.http()[0], &path)).await?
            {
                eprintln!("{}: {reason}", self.who.name);
                failed += 1;
            }
            slowest = slowest.max(begun.elapsed());
        }
        let mut figures = watch.finish("dashboard").await?;
        figures.push(("page_s".into(), slowest.as_secs_f64()));
        figures.push(("failed_pages_count".into(), failed.into()));
        Ok(figures)
    }

    /// Lets both logs grow until each node has replaced both snapshots. A retained message for a persistent session
    /// passes through both logs, and the next one replaces it.
    async fn snapshot(&self, running: &Running) -> Result<Figures, Failure> {
        const GROUPS: usize = 2;
        let names = || (0..CLUSTER_NODES).map(|node| snapshots(&running.data_dir(node)));
        let before = names().collect::<Result<Vec<_>, _>>()?;
        let publish = format!(
            "publish {} filler 128 65536 --retain --echo --window 8",
            running.first_mqtt()
        );
        let watch = self.watch(running).await?;
        while watch.begun.elapsed() < WORK_MAX {
            self.run.generate(&publish).await?;
            let now = names().collect::<Result<Vec<_>, _>>()?;
            let mut renewed = now.iter().zip(&before).map(|(now, before)| {
                let groups = now
                    .difference(before)
                    .filter_map(|name| name.split('-').nth(1));
                groups.collect::<BTreeSet<_>>().len()
            });
            if renewed.all(|groups| groups == GROUPS) {
                return watch.finish("snapshot").await;
            }
        }
        Err("some node has taken no snapshot".into())
    }

    async fn copy(&self, running: &mut Running) -> Result<Figures, Failure> {
        let (api, path) = (
            running.http()[0],
            format!("/api/v1/cluster/nodes/{}", NODES + 1),
        );
        let watch = self.watch(running).await?;
        self.who.start_joining(running)?;
        let address = json!({"address": running.rpc(CLUSTER_NODES)});
        // The request fails while the node starts, and can reach its time limit before the copy is complete.
        while let Err(reason) = http::send(api, "PUT", &path, &address).await {
            running.check()?;
            if watch.begun.elapsed() > WORK_MAX {
                return Err(reason);
            }
            tokio::time::sleep(POLL).await;
        }
        running.serves().await?;
        Probe::start(&Dialer::plain(vec![running.mqtt()[NODES]])).await?;
        let figures = watch.finish("copy").await?;
        running
            .until(async || http::delete(api, &path).await)
            .await?;
        running.truncate(NODES);
        Ok(figures)
    }

    async fn backlog(&self, running: &Running) -> Result<Figures, Failure> {
        // One more device, which has no other message.
        let (broker, device) = (running.first_mqtt(), self.table.devices);
        let (topic, bytes) = (topic_of(device), device.min(BACKLOG_MESSAGE_BYTES_MAX));
        self.run
            .generate(&format!("create {broker} 1 --first {device}"))
            .await?;
        self.run
            .generate(&format!(
                "publish {broker} {topic} {BACKLOG_MESSAGES} {bytes}"
            ))
            .await?;
        let watch = self.watch(running).await?;
        self.run
            .generate(&format!(
                "collect {broker} 1 {BACKLOG_MESSAGES} --first {device}"
            ))
            .await?;
        let mut figures = watch.finish("backlog").await?;
        figures.push(("backlog_mb".into(), (BACKLOG_MESSAGES * bytes) as f64 / 1e6));
        Ok(figures)
    }

    /// Imports a fleet of its own, whose deadline lies shortly behind the expected end of the import.
    async fn expiry(&mut self) -> Result<Figures, Failure> {
        const MARGIN: f64 = 1.3;
        let build_s = self.build_seconds().await?;
        let running = self.who.start(CLUSTER_NODES, None).await?;
        // The probe begins so long before the deadline.
        let ahead = 2 * self.glance() + Duration::from_secs(3);
        let lead = Duration::from_secs_f64(MARGIN * build_s) + self.run.time(2.0) + ahead;
        let deadline = Instant::now() + lead;
        let deadline_ms =
            jiff::Timestamp::now().as_millisecond() + i64::try_from(lead.as_millis())?;
        let (apis, devices) = (list(&running.http()), self.table.devices);
        self.run
            .generate(&format!(
                "import {apis} {devices} --expire-at {deadline_ms}"
            ))
            .await?;
        while sessions(&running).await? != devices {
            if Instant::now() > deadline {
                return Err("the nodes have not counted all sessions before their deadline".into());
            }
            tokio::time::sleep(POLL).await;
        }
        tokio::time::sleep_until((deadline - ahead).into()).await;
        let mut watch = self.watch(&running).await?;
        if watch.begun > deadline {
            return Err("the import was so slow that the probe began after the deadline".into());
        }
        tokio::time::sleep_until(deadline.into()).await;
        watch.begun = deadline;
        // The sessions of the probe remain.
        while sessions(&running).await? > u64::from(CLUSTER_NODES) {
            if deadline.elapsed() > WORK_MAX {
                return Err("the sessions do not expire".into());
            }
            tokio::time::sleep(POLL).await;
        }
        watch.finish("expiry").await
    }
}

/// The sessions of all nodes. It is `u64::MAX` while some node does not answer.
async fn sessions(running: &Running) -> Result<u64, Failure> {
    let nodes: Vec<Value> =
        serde_json::from_str(&http::get(running.http()[0], "/api/v1/stats").await?)?;
    let counts = nodes
        .iter()
        .map(|node| node["stats"]["sessions.count"].as_u64());
    let sum = counts.sum::<Option<u64>>();
    Ok(sum.filter(|_| nodes.len() == NODES).unwrap_or(u64::MAX))
}

/// The names of a node's complete snapshots. Their second part is the number of the Raft group.
fn snapshots(data_dir: &Path) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::new();
    for entry in std::fs::read_dir(data_dir.join("snapshots"))? {
        names.insert(entry?.file_name().to_string_lossy().into_owned());
    }
    names.retain(|name| name.starts_with("snapshot-") && !name.contains('.'));
    Ok(names)
}
