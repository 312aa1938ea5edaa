//! A node's startup messages: its addresses, the reason why it does not serve yet, and commands to try once it does.
//!
//! | file | concern |
//! | --- | --- |
//! | `service_manager` | reports to systemd: `Type=notify` and the status line of `systemctl status` |
//! | [`report`] | reports to `raftmq dev`, which starts several nodes and shows one summary |

pub mod report;
mod service_manager;

use std::convert::Infallible;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::time::{Duration, Instant};

use raftmq_store::health::{NodeHealth, NodeState};
use tokio::time::sleep;

use crate::cli::Lifetime;
use crate::node::Node;
use raftmq_config::{Config, SocketKind};
use report::Report;
use service_manager::ServiceManager;

/// Polling interval for readiness until the node serves.
const UNTIL_SERVING: Duration = Duration::from_millis(100);
/// Polling interval for the service manager's status line once the node serves.
const WHILE_SERVING: Duration = Duration::from_secs(1);
/// The usual startup time of a cluster. No reason for waiting is printed before it has passed.
const PATIENCE: Duration = Duration::from_secs(2);
/// Minimum time between two printed reasons. They can alternate, as when two nodes do not answer.
const BETWEEN_REASONS: Duration = Duration::from_secs(10);
/// Time for the process to end after `node.stop_timeout`.
const EXIT_MARGIN: Duration = Duration::from_secs(5);

/// A line for the user of a build with debug assertions, which has little or no optimisation. Empty in other builds.
pub(crate) const BUILD_NOTE: &str = match cfg!(debug_assertions) {
    true => {
        "This is a debug build, not for measurements or production. For those, build with --release.\n"
    }
    false => "",
};

/// Reports the progress of this node's startup. Never returns.
pub async fn narrate(node: &Node, config: &Config, lifetime: Lifetime) -> Infallible {
    let manager = ServiceManager::of_this_process();
    manager.tell("READY=1\nSTATUS=Starting");
    if lifetime == Lifetime::Own {
        say(&introduction(node, config));
    }
    until_serving(node, config, lifetime, &manager).await;
    node.log_local_listeners(config);
    match lifetime {
        Lifetime::Own => say(&invitation(&node.first_commands())),
        Lifetime::Parent => {
            let commands = node.first_commands().into_iter().map(Report::Try);
            let dashboard = Report::Dashboard(dashboard(node));
            let reports = std::iter::once(dashboard).chain(commands);
            reports
                .chain([Report::Ready])
                .for_each(|report| say(&format!("{report}\n")));
        }
    }
    while manager.listens() {
        manager.tell(&status(&node.health()));
        sleep(WHILE_SERVING).await;
    }
    std::future::pending().await
}

/// Tells the service manager that the node stops, and how long that can take. So `node.stop_timeout` may exceed the
/// unit's own limit.
pub fn announce_stop(config: &Config) {
    let limit_us = (config.node.stop_wait + config.node.stop_timeout + EXIT_MARGIN).as_micros();
    let assignments = format!("STOPPING=1\nSTATUS=Stopping\nEXTEND_TIMEOUT_USEC={limit_us}");
    ServiceManager::of_this_process().tell(&assignments);
}

/// Ignores write errors, so that the node survives a broken pipe (`raftmq run | head`).
fn say(text: &str) {
    let mut stdout = io::stdout().lock();
    let _ = stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush());
}

async fn until_serving(node: &Node, config: &Config, lifetime: Lifetime, manager: &ServiceManager) {
    let mut told = String::new();
    let mut tell_at = Instant::now() + PATIENCE;
    while let health = node.health()
        && !health.state.takes_clients()
    {
        let reason = health.to_string();
        if reason != told && Instant::now() >= tell_at {
            manager.tell(&status(&health));
            match lifetime {
                Lifetime::Own => say(&waiting(&health, is_forming(node, config))),
                Lifetime::Parent => say(&format!("{}\n", Report::Waiting(reason.clone()))),
            }
            told = reason;
            tell_at = Instant::now() + BETWEEN_REASONS;
        }
        sleep(UNTIL_SERVING).await;
    }
}

fn status(health: &NodeHealth) -> String {
    match health.state.takes_clients() {
        true => "STATUS=Serving clients".to_owned(),
        false => format!("STATUS=Not serving: {health}").replace('\n', " "),
    }
}

/// Whether this node waits for the others of a new cluster.
fn is_forming(node: &Node, config: &Config) -> bool {
    node.members().is_empty() && !config.cluster.join
}

/// Formats the reason for waiting. General advice follows, unless the node has its own or has failed.
fn waiting(health: &NodeHealth, is_forming: bool) -> String {
    let advice = match is_forming {
        _ if health.advice.is_some() || health.state == NodeState::Failed => "",
        true => {
            "  Start all nodes of cluster.peers. A new cluster forms when they have reached each other.\n"
        }
        false => "  The node serves by itself as soon as this has changed.\n",
    };
    format!("not serving yet: {health}\n{advice}")
}

/// Lists the node's addresses and data directory, the dashboard first.
fn introduction(node: &Node, config: &Config) -> String {
    let (addresses, version) = (node.addresses(), env!("CARGO_PKG_VERSION"));
    let mut lines = vec![
        ("dashboard", dashboard(node)),
        (
            "MQTT",
            addresses.mqtt.map_or_else(
                || "only at these listeners:".to_owned(),
                |mqtt| mqtt.to_string(),
            ),
        ),
    ];
    lines.extend(config.listeners.iter().map(|(name, listener)| {
        let kind = listener.transport.word();
        match listener.transport.socket() {
            SocketKind::Unix => ("", listener.place()),
            SocketKind::Tcp | SocketKind::Udp => (
                "",
                format!("{} ({kind}, listener.{name})", listener.place()),
            ),
        }
    }));
    lines.push(("HTTP API", format!("{}/api/v1", node.http().url())));
    lines.push(("other nodes", addresses.rpc.to_string()));
    lines.push(("data", config.node.data_dir.display().to_string()));
    let mut text = format!("raftmq {version}, node {}\n", config.node_name());
    for (name, value) in lines {
        writeln!(text, "  {name:<11}  {value}").expect("a String takes every write");
    }
    text + BUILD_NOTE
}

fn dashboard(node: &Node) -> String {
    format!("{}/dashboard/", node.http().url())
}

fn invitation(commands: &[String]) -> String {
    match commands {
        [] => "ready\n".to_owned(),
        commands => format!(
            "ready. Try, each in a terminal of its own:\n  {}\n",
            commands.join("\n  ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ready_message_lists_commands_only_if_there_are_any() {
        assert_eq!(invitation(&[]), "ready\n");
        let both = invitation(&["one".to_owned(), "two".to_owned()]);
        assert!(both.ends_with(":\n  one\n  two\n"), "{both}");
    }

    #[test]
    fn a_node_that_waits_says_what_to_do() {
        let not_joined = |problem| NodeHealth::new(NodeState::NotJoined, problem);
        let forming = waiting(&not_joined("node 2 does not answer"), true);
        assert!(forming.contains("Start all nodes"), "{forming}");
        let refused = not_joined("not a member").advising("Admit it");
        assert_eq!(
            waiting(&refused, true),
            "not serving yet: not a member. Admit it\n"
        );
    }

    #[test]
    fn a_status_is_one_line() {
        let status = status(&NodeHealth::new(NodeState::Starting, "one\nREADY=1"));
        assert_eq!(status, "STATUS=Not serving: one READY=1");
    }
}
