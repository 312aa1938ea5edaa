//! `raftmq dev`: a whole cluster on this machine, as child processes of one command.
//!
//! The members are ordinary nodes, started with flags that anybody could type. One hidden flag makes two differences:
//! a member ends with its parent ([`parent_gone`]), so that a `raftmq dev` that is killed leaves nothing behind, and it
//! reports its start to the parent ([`Report`]), which shows one summary of all.
//!
//! A member that ends is not restarted. The others go on, so that users can try a failure. If it ends before
//! the cluster is ready, all stop.

mod member;
mod output;
mod parent;
mod plan;
mod ports;
mod summary;

#[cfg(test)]
mod tests;

use std::io;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use member::{End, Order};
use output::Terminal;
pub use parent::parent_gone;
pub use plan::{FirstPorts, Member, Place, Plan};
pub use ports::{PortChooser, Ports};
use summary::Board;

use crate::startup::report::Report;

/// Interval at which members that do not serve yet are reported to the user.
const READY_WITHIN: Duration = Duration::from_secs(15);

/// The reason why the cluster did not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A system call failed during startup.
    #[error("{doing}: {source}")]
    Start {
        /// The operation that failed.
        doing: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// All members exited without being asked to.
    #[error("every node has ended by itself; the last lines of each say why")]
    AllEnded,
    /// A member exited before the cluster was ready.
    #[error("node {0} did not start; its last lines say why")]
    NotStarted(usize),
    /// Members that were killed, after the timeout or after a second signal from the user.
    #[error("{0} had not stopped and had to be killed")]
    Killed(String),
}

/// Starts the members of a plan, shows their output, and stops them when this process gets SIGINT, SIGTERM or
/// SIGHUP. Blocks until all of them have exited.
///
/// # Errors
///
/// Startup failed, all members exited by themselves, or a member had to be killed.
pub fn run(plan: &Plan) -> Result<(), Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|source| failed("starting the runtime", source))?
        .block_on(supervise(plan))
}

fn failed(doing: impl Into<String>, source: io::Error) -> Failure {
    let doing = doing.into();
    Failure::Start { doing, source }
}

async fn supervise(plan: &Plan) -> Result<(), Failure> {
    // Install the handlers before the first child starts, so that an early signal cannot orphan it.
    let mut asked =
        StopSignals::listen().map_err(|source| failed("listening to signals", source))?;
    let executable = std::env::current_exe()
        .map_err(|source| failed("finding the program of this process", source))?;
    plan.ports
        .write(&plan.data_dir)
        .map_err(|source| failed(format!("writing into {}", plan.data_dir.display()), source))?;
    let terminal = Terminal::detect();
    let (stop, stopping) = watch::channel(Order::Run);
    let (reports, reported) = mpsc::unbounded_channel();
    let mut running = JoinSet::new();
    let mut started = Vec::new();
    terminal.set_quiet(!plan.has_own_log_filter);
    for member in plan.members() {
        let child = member::start(&executable, plan, &member)
            .map_err(|source| failed(format!("starting node {}", member.id), source))?;
        started.push((member, child.pid()));
        running.spawn(child.run(terminal.clone(), reports.clone(), stopping.clone()));
    }
    let serving = async {
        tokio::select! {
            () = introduce(Board::new(started), reported, &terminal) => {}
            Some(Ok(end)) = running.join_next() => return Failure::NotStarted(end.id()),
        }
        all_ended(&mut running, &terminal).await;
        Failure::AllEnded
    };
    let failure = tokio::select! {
        () = asked.next() => None,
        failure = serving => Some(failure),
    };
    if running.is_empty() {
        return failure.map_or(Ok(()), Err);
    }
    terminal.set_quiet(!plan.has_own_log_filter);
    terminal.say("stopping the nodes; Ctrl-C again kills them");
    stop.send_replace(Order::Stop);
    let insist = async {
        asked.next().await;
        stop.send_replace(Order::Kill);
        std::future::pending::<std::convert::Infallible>().await
    };
    tokio::select! {
        stopped = collect(&mut running, &terminal) => failure.map_or(stopped, Err),
        never = insist => match never {},
    }
}

/// Follows the members' reports, and prints the summary once all members serve.
async fn introduce(
    mut board: Board,
    mut reported: mpsc::UnboundedReceiver<(usize, Report)>,
    terminal: &Terminal,
) {
    while !board.is_complete() {
        match tokio::time::timeout(READY_WITHIN, reported.recv()).await {
            Ok(Some((id, report))) => board.note(id, report),
            Ok(None) => std::future::pending().await,
            Err(_) => terminal.say(&board.missing()),
        }
    }
    terminal.print(&board.summary());
    terminal.set_quiet(false);
}

/// Reports members that end by themselves, until none is left.
async fn all_ended(running: &mut JoinSet<End>, terminal: &Terminal) {
    while let Some(end) = running.join_next().await {
        if let Ok(end) = end {
            let left = match running.len() {
                0 => "no node is left".to_owned(),
                1 => "1 node goes on".to_owned(),
                count => format!("{count} nodes go on"),
            };
            terminal.say(&format!("{end}; {left}"));
            if !running.is_empty() {
                terminal.say(&format!(
                    "to run it again, repeat this command with --restart {}",
                    end.id()
                ));
            }
        }
    }
}

/// Waits for the stopping members to exit.
async fn collect(running: &mut JoinSet<End>, terminal: &Terminal) -> Result<(), Failure> {
    let mut killed = Vec::new();
    while let Some(end) = running.join_next().await {
        let Ok(end) = end else { continue };
        terminal.say(&end.to_string());
        if end.was_killed() {
            killed.push(format!("node {}", end.id()));
        }
    }
    if killed.is_empty() {
        Ok(())
    } else {
        Err(Failure::Killed(killed.join(", ")))
    }
}

/// The signals that mean "stop".
struct StopSignals([Signal; 3]);

impl StopSignals {
    fn listen() -> io::Result<Self> {
        Ok(Self([
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        ]))
    }

    async fn next(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}
