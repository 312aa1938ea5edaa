//! Runs rows side by side, and the steps of each in turn.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use raftmq_cluster_tests::START;
use tokio::time::{Instant, sleep};

use super::checks::Traffic;
use super::consumer::{Consumer, Subscription};
use super::outcome::Outcome;
use super::publisher::publish;
use super::repeaters::Repeaters;
use super::scripted::Scripted;
use super::site::Site;
use super::table::{Row, Step};
use super::targets::Targets;
use crate::upgrade::program::Program;

/// Rows mostly wait for timers, so this many take less than one core.
const ROWS_AT_ONCE: usize = 6;
/// The pause between the attempts of `until`. An attempt can start a process.
const UNTIL_PAUSE: Duration = Duration::from_millis(400);
const BRIDGE_FILE: &str = "rmqtt-bridge-egress-mqtt.toml";

/// A crowd takes 10,000 open files of this process, and many machines do not allow twice as many.
static ONE_CROWD_AT_ONCE: Mutex<()> = Mutex::new(());

/// Whether the rows' limits on delays hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Machine {
    /// Other tests run at the same time, so only counts and order are checked.
    Busy,
    Quiet,
}

/// Returns the outcome of each row, or its first step that has failed.
pub(super) fn run_all(
    program: Program,
    rows: &[Row],
    machine: Machine,
) -> Vec<Result<Outcome, String>> {
    let results = Vec::from_iter(rows.iter().map(|_| OnceLock::new()));
    let next = AtomicUsize::new(0);
    let work = || loop {
        let index = next.fetch_add(1, Ordering::Relaxed);
        let Some(row) = rows.get(index) else { return };
        results[index].get_or_init(|| run_and_report(program, row, machine));
    };
    std::thread::scope(|scope| {
        for _ in 0..ROWS_AT_ONCE {
            scope.spawn(work);
        }
    });
    let results = results.into_iter().map(OnceLock::into_inner);
    results
        .map(|result| result.expect("each row has run"))
        .collect()
}

/// Each row has its own runtime, so that its blocking calls do not change the timing of another row's clients.
fn run_and_report(program: Program, row: &Row, machine: Machine) -> Result<Outcome, String> {
    let has_crowd = row.steps.iter().any(|step| step.verb() == "crowd");
    let _turn = has_crowd.then(|| ONE_CROWD_AT_ONCE.lock().expect("a row's panic is caught"));
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().expect("a runtime");
    let start = Instant::now();
    let run = AssertUnwindSafe(|| runtime.block_on(run_row(program, row, machine)));
    let result = catch_unwind(run).unwrap_or_else(|_| Err("a panic, see above".into()));
    let verdict = match &result {
        Ok(Outcome::Passed(_)) => "passes".into(),
        Ok(Outcome::LeftOut) => "left out".into(),
        Err(fault) => format!("FAILS at {fault}"),
    };
    println!(
        "{program:?} | {} | {:.1?} | {verdict}",
        row.name,
        start.elapsed()
    );
    result
}

async fn run_row(program: Program, row: &Row, machine: Machine) -> Result<Outcome, String> {
    let site = Site::start(program, row).await;
    let Some(targets) = Targets::start(&site, &row.steps).await else {
        return Ok(Outcome::LeftOut);
    };
    let mut run = Run {
        site,
        targets,
        machine,
        traffic: Traffic::default(),
        passwords: BTreeMap::new(),
        subscriptions: BTreeMap::new(),
        consumers: BTreeMap::new(),
        scripted: Scripted::default(),
        repeaters: None,
        output: String::new(),
    };
    for step in &row.steps {
        if let Err(fault) = Box::pin(run.take(step)).await {
            for node in run.site.cluster.nodes() {
                println!("---- {}, node {}\n{}", row.name, node.id(), node.log_text());
            }
            return Err(format!("{step}: {}", fault.trim_end()));
        }
    }
    let is_measured = |step: &&Step| step.verb() == "gets" && !step.has_flag("warm-up");
    let measured = row.steps.iter().filter(is_measured);
    let measures = measured.map(|step| run.traffic.measure(step));
    Ok(Outcome::Passed(measures.collect()))
}

/// The state of one row between its steps.
struct Run {
    site: Site,
    targets: Targets,
    machine: Machine,
    traffic: Traffic,
    passwords: BTreeMap<String, String>,
    /// By client identifier, also for clients that sleep.
    subscriptions: BTreeMap<String, Subscription>,
    consumers: BTreeMap<String, Consumer>,
    scripted: Scripted,
    repeaters: Option<Repeaters>,
    /// The output of the latest command.
    output: String,
}

impl Run {
    async fn take(&mut self, step: &Step) -> Result<(), String> {
        match step.verb() {
            // These have taken effect at the start.
            "set" | "slow-disk" | "mosquitto" => {}
            "subscribe" => self.subscribe(step).await?,
            "sleep" => self.disconnect(step.word(1)).await,
            "wake" => self.connect(step.word(1)).await?,
            "pace" => {
                let job_time = Duration::from_secs_f64(step.argument(2));
                self.traffic.inbox(step.word(1)).lock().job_time = Some(job_time);
            }
            "publish" => {
                let batch = publish(self.broker_of(step), step).await?;
                self.traffic.batches.insert(step.word(1).into(), batch);
            }
            "open" => self.scripted.open(self.broker_of(step), step).await?,
            "crowd" => self.scripted.open_crowd(self.broker_of(step), step).await?,
            "silent" => self.scripted.open_silent(self.broker_of(step)).await,
            "send" => self.scripted.send(step).await,
            "reads" => self.scripted.reads(step).await?,
            "repeaters" => {
                let spare = self.site.cluster.node(1).mqtt();
                self.repeaters = Some(Repeaters::start(self.broker_of(step), spare, step).await?);
            }
            "moved" => {
                let batch = self
                    .repeaters
                    .take()
                    .expect("a step `repeaters`")
                    .moved()
                    .await?;
                self.traffic.batches.insert(step.word(1).into(), batch);
            }
            "node" => self.site.signal(step).await,
            "user" => {
                let password = self.site.add_user(step).await?;
                self.passwords.insert(step.word(1).into(), password);
            }
            "file" => {
                let text = self.targets.resolve(step.word(2));
                self.site.write(step.option("node"), step.word(1), &text);
            }
            "bridge" => self
                .site
                .write(None, BRIDGE_FILE, &self.targets.bridge_file(step)),
            "mosquitto-allows" => self.targets.allow_at_mosquitto(step.word(1)).await,
            "server" => self
                .targets
                .set_http_rule(step, self.traffic.inbox("server")),
            "sql" => self.targets.postgres().execute(step.word(1)).await,
            "restart" => self.site.restart(step.argument(1)).await,
            "crash" => self.site.crash(step.argument(1)).await,
            "pause" => sleep(Duration::from_secs_f64(step.argument(1))).await,
            "gets" => self.traffic.gets(step, self.machine).await?,
            "lacks" => self.traffic.lacks(step)?,
            "ends-on" => self.traffic.ends_on(step)?,
            "held" => self.traffic.held(step)?,
            "says" | "omits" => {
                if self.output.contains(step.word(1)) != (step.verb() == "says") {
                    return Err(self.output.clone());
                }
            }
            "until" => self.output = self.until(step).await?,
            _ => self.output = self.command(step).await?,
        }
        Ok(())
    }

    /// Takes a step that has output.
    async fn command(&self, step: &Step) -> Result<String, String> {
        match step.verb() {
            "ctl" => {
                let words = step.words[1..]
                    .iter()
                    .map(|word| self.targets.resolve(word));
                self.site.ctl(&Vec::from_iter(words)).await
            }
            "GET" | "DELETE" => self.site.request(step).await,
            "findings" => self.site.findings().await,
            "log" => Ok(self.site.cluster.node(1).log_text()),
            "query" => Ok(self.targets.postgres().texts(step.word(1)).await.join("\n")),
            _ => panic!("{step} is no step"),
        }
    }

    async fn until(&self, step: &Step) -> Result<String, String> {
        let command = Step {
            words: step.words[2..].into(),
        };
        let deadline = Instant::now() + START;
        loop {
            match self.command(&command).await {
                Ok(output) if output.contains(step.word(1)) => return Ok(output),
                Ok(output) | Err(output) if Instant::now() > deadline => return Err(output),
                _ => sleep(UNTIL_PAUSE).await,
            }
        }
    }

    fn broker_of(&self, step: &Step) -> SocketAddr {
        match step.option::<String>("node").as_deref() {
            Some("mosquitto") => self.targets.mosquitto().address(),
            _ => self
                .site
                .cluster
                .node(step.option("node").unwrap_or(1))
                .mqtt(),
        }
    }

    async fn subscribe(&mut self, step: &Step) -> Result<(), String> {
        let id = step.word(1);
        let user = step.option::<String>("user");
        let subscription = Subscription {
            step: step.clone(),
            address: self.broker_of(step),
            password: user.map(|user| self.passwords[&user].clone()),
            inbox: self.traffic.inbox(id),
            machine: self.machine,
        };
        self.subscriptions.insert(id.into(), subscription);
        self.connect(id).await
    }

    async fn connect(&mut self, id: &str) -> Result<(), String> {
        if self.consumers.contains_key(id) {
            self.disconnect(id).await;
        }
        let consumer = Consumer::start(self.subscriptions[id].clone()).await?;
        self.consumers.insert(id.into(), consumer);
        Ok(())
    }

    async fn disconnect(&mut self, id: &str) {
        let consumer = self.consumers.remove(id).expect("a connected client");
        consumer.stop().await;
    }
}
