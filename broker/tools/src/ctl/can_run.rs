//! `can-run`: whether a release can take over this cluster node by node. A roll-out, Helm and the packages ask before
//! they stop a node.
//!
//! A program knows only the releases up to its own. So the cluster's program judges a rollback, and the new program an
//! upgrade.

use super::{
    Failure, Format,
    output::{json_line, note, print},
    request::{Server, typed},
    service, text_file,
};
use raftmq_api::client::Client;
use raftmq_api_types::Overview;
use raftmq_proto::versions::{Spoken, UPGRADE_OF_OLDER, VERSIONS};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const EXIT_STATUSES: &str = "Exit status: 0 it can, 3 it cannot open the data, 4 only after a stop of all nodes, \
    1 the cluster gives no answer.\n\nExample:\n  raftmq ctl can-run \"$(docker run --rm IMAGE --version)\"";
const RESTORE: &str = "To go back, restore a backup into an empty cluster of that release";

#[derive(Debug, PartialEq, clap::Args)]
#[command(after_help = EXIT_STATUSES)]
pub struct CanRun {
    /// A version of RaftMQ, such as 0.6.0, or the output of 'raftmq --version'
    #[arg(value_name = "VERSION", value_parser = parse_release)]
    release: Release,
    /// Ask no node, and read the output of 'raftmq ctl cluster --json' from this file. - is standard input
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
}

impl CanRun {
    pub async fn run(&self, clients: Vec<Client>, format: Format) -> Result<(), Failure> {
        let answer = if let Some(file) = &self.cluster {
            read_cluster(file)?
        } else {
            let server = Server::choose(clients, format).await?;
            if let Some(outage) = service::outage(&server).await? {
                note(&outage);
            }
            server.get("/cluster").await?
        };
        let needed = judge(self.release, &typed(&answer)?)?;
        print(&match format {
            Format::Json => json_line(&json!({"needed_protocol": needed})),
            Format::Text => "That release can open the cluster's data.\n".to_owned(),
        })
    }
}

fn read_cluster(file: &Path) -> Result<Value, Failure> {
    let bytes = text_file::bytes(file)
        .map_err(|error| Failure::refused(&format!("{}: {error}", file.display())))?;
    serde_json::from_slice(&bytes).map_err(|error| Failure::Unreadable(error.to_string()))
}

/// The three numbers of a version of RaftMQ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Release([u32; 3]);

fn release_of(version: &str) -> Option<Release> {
    let version = version
        .trim()
        .trim_start_matches("raftmq")
        .trim_start_matches([' ', 'v']);
    let parts = version.split(['-', '+', ' ']).next()?.split('.');
    let parts: Option<Vec<u32>> = parts.map(|part| part.parse().ok()).collect();
    parts?.try_into().ok().map(Release)
}

fn parse_release(version: &str) -> Result<Release, &'static str> {
    release_of(version).ok_or("a version has three numbers, such as 0.6.0")
}

/// The newest known protocol that a release speaks. `None` if it is older than all protocols of this program.
fn newest_protocol(release: Release) -> Option<u32> {
    let newest = VERSIONS
        .iter()
        .rfind(|protocol| release_of(protocol.since) <= Some(release));
    newest.map(|protocol| protocol.number)
}

/// The protocol that a node needs for the cluster's data. `None` if no node answers.
fn needed_protocol(cluster: &Overview<'_>) -> Option<u32> {
    // The data is never newer than this, and a complete cluster is about to use it.
    let spoken_by_all = cluster.answers().map(|node| node.protocol_version).min()?;
    // An upgrade that fails at its last node can still be undone. A node that is not ready may have an old state.
    let current = cluster.answers().filter(|node| node.ready);
    let in_use = current.filter_map(|node| node.protocol_in_use).max();
    Some(
        in_use
            .filter(|_| cluster.silent().next().is_some())
            .unwrap_or(spoken_by_all),
    )
}

/// Whether a node of `release` would meet older nodes that use a protocol below this program's oldest.
///
/// Only the protocol in use tells. A node can announce a newer one, while another member holds the cluster back.
fn needs_full_stop(release: Release, cluster: &Overview<'_>) -> bool {
    let own = release_of(env!("CARGO_PKG_VERSION"));
    let has_older_nodes = cluster.answers().any(|node| release_of(node.version) < own);
    let in_use = cluster
        .answers()
        .filter_map(|node| node.protocol_in_use)
        .max();
    let is_too_old = in_use.is_none_or(|protocol| protocol < Spoken::OWN.oldest);
    Some(release) >= own && has_older_nodes && is_too_old
}

/// The protocol that the cluster's data needs, if `release` can take over.
fn judge(release: Release, cluster: &Overview<'_>) -> Result<u32, Failure> {
    let needed = needed_protocol(cluster).ok_or_else(|| Failure::refused("no node answers"))?;
    if needs_full_stop(release, cluster) {
        return Err(Failure::NeedsFullStop(format!(
            "that release does not speak the protocol that the cluster uses. {UPGRADE_OF_OLDER}"
        )));
    }
    let spoken = match newest_protocol(release) {
        Some(protocol) if protocol >= needed => return Ok(needed),
        Some(protocol) => format!("protocol {protocol}"),
        None if needed < Spoken::OWN.oldest => {
            return Err(Failure::refused(&format!(
                "this program knows neither that release nor the cluster's protocol {needed}. Ask the raftmq ctl of \
                 the release that the nodes run"
            )));
        }
        None => format!("only protocols below {}", Spoken::OWN.oldest),
    };
    Err(Failure::Unfit(format!(
        "that release cannot open the cluster's data: it speaks {spoken}, and the nodes have reached {needed}. {RESTORE}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = env!("CARGO_PKG_VERSION");

    /// The exit status for a cluster whose nodes announce protocol 18, by their versions and protocols in use.
    fn status(release: &str, nodes: &[(&str, Option<u32>)]) -> u8 {
        let nodes = Vec::from_iter(nodes.iter().map(|(version, in_use)| {
            json!({"node_id": 1, "ready": true, "version": version, "protocol_version": 18, "protocol_in_use": in_use})
        }));
        let answer = json!({"nodes": nodes});
        let verdict = judge(parse_release(release).unwrap(), &typed(&answer).unwrap());
        verdict.map_or_else(|failure| failure.status(), |_| 0)
    }

    #[test]
    fn a_version_has_three_numbers() {
        for version in ["raftmq 0.6.12\r\n", "v0.6.12", "0.6.12-rc.1"] {
            assert_eq!(parse_release(version), Ok(Release([0, 6, 12])), "{version}");
        }
        for version in ["", "latest", "0.6"] {
            assert!(parse_release(version).is_err(), "{version}");
        }
    }

    #[test]
    fn a_release_opens_the_data_of_the_protocols_up_to_its_own() {
        for (release, expected) in [("0.5.0", 3), ("0.6.0", 0), (OWN, 0), ("10.0.0", 0)] {
            assert_eq!(status(release, &[(OWN, Some(18))]), expected, "{release}");
        }
        assert_eq!(status(OWN, &[]), 1);
    }

    #[test]
    fn an_older_release_gets_no_verdict_on_an_older_protocol() {
        let held = json!({"node_id": 1, "ready": true, "version": "0.6.0", "protocol_version": 17, "protocol_in_use": 17});
        let cluster = json!({"nodes": [held]});
        let verdict = judge(Release([0, 5, 0]), &typed(&cluster).unwrap());
        assert_eq!(verdict.map_err(|failure| failure.status()), Err(1));
    }

    #[test]
    fn a_cluster_that_uses_an_older_protocol_needs_a_full_stop_or_0_6_0() {
        for node in [("0.6.0", Some(17)), ("0.4.0", None)] {
            assert_eq!(status(OWN, &[node]), 4, "{node:?}");
            assert_eq!(status(OWN, &[(OWN, Some(17)), node]), 4, "{node:?}");
            assert_eq!(status("0.6.0", &[node]), 0, "{node:?}");
        }
        // One node has not applied the change of the protocol yet.
        assert_eq!(status(OWN, &[("0.6.0", Some(17)), ("0.6.0", Some(18))]), 0);
        // The full stop is over, and the nodes wait for their majority.
        assert_eq!(status(OWN, &[(OWN, Some(17))]), 0);
    }

    #[test]
    fn the_way_back_is_open_until_all_nodes_run_the_new_release() {
        let needed =
            |nodes: [&Value; 2]| needed_protocol(&typed(&json!({"nodes": nodes})).unwrap());
        let old = json!({"node_id": 1, "ready": true, "protocol_version": 18});
        let new =
            json!({"node_id": 2, "ready": true, "protocol_version": 19, "protocol_in_use": 18});
        let starting =
            json!({"node_id": 2, "ready": false, "protocol_version": 19, "protocol_in_use": 18});
        let down = json!({"node_id": 3, "error": "no answer"});
        assert_eq!(needed([&new, &old]), Some(18));
        assert_eq!(needed([&new, &down]), Some(18));
        assert_eq!(needed([&new, &new]), Some(19));
        assert_eq!(needed([&starting, &down]), Some(19));
        assert_eq!(needed([&down, &down]), None);
    }
}
