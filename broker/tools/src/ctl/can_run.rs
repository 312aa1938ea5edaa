//! `can-run`: whether a release can open the data of this cluster. A roll-out asks before it stops a node.
//!
//! The running cluster answers, because an older program notices newer data only when it starts.

use super::{
    Failure,
    request::{Server, typed},
};
use raftmq_api_types::Overview;
use raftmq_proto::versions::VERSIONS;

#[derive(Debug, PartialEq, clap::Args)]
#[command(
    after_help = "Exit status: 0 it can, 3 it cannot, 1 the cluster gives no answer.\n\nExample:\n  \
    raftmq ctl can-run \"$(docker run --rm IMAGE --version)\""
)]
pub struct CanRun {
    /// A version of RaftMQ, such as 0.4.0, or the output of 'raftmq --version'
    #[arg(value_name = "VERSION", value_parser = newest_protocol)]
    protocol: u32,
}

fn numbers(version: &str) -> Option<[u32; 3]> {
    let version = version
        .trim()
        .trim_start_matches("raftmq")
        .trim_start_matches([' ', 'v']);
    let parts = version.split(['-', '+', ' ']).next()?.split('.');
    let parts: Option<Vec<u32>> = parts.map(|part| part.parse().ok()).collect();
    parts?.try_into().ok()
}

/// The newest known protocol that a release speaks. Of the two releases named 0.2.0, this takes the later one.
fn newest_protocol(version: &str) -> Result<u32, &'static str> {
    let release = numbers(version).ok_or("a version has three numbers, such as 0.4.0")?;
    let newest = VERSIONS
        .iter()
        .rfind(|protocol| numbers(protocol.since) <= Some(release));
    newest
        .map(|protocol| protocol.number)
        .ok_or("the first release is 0.1.0")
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

pub async fn can_run(server: &Server, CanRun { protocol }: CanRun) -> Result<(), Failure> {
    let answer = server.get("/cluster").await?;
    let needed =
        needed_protocol(&typed(&answer)?).ok_or_else(|| Failure::refused("no node answers"))?;
    if protocol < needed {
        return Err(Failure::Unfit(format!(
            "that release cannot open the cluster's data: it speaks protocol {protocol}, and the nodes have reached {needed}. \
             To go back, restore a backup into an empty cluster of that release"
        )));
    }
    server.show(&serde_json::json!({"needed_protocol": needed}), |_| {
        "That release can open the cluster's data.\n".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_release_speaks_the_protocols_up_to_its_own() {
        for (version, protocol) in [
            ("raftmq 0.3.0\r\n", 15),
            ("v0.4.0", 16),
            ("0.4.12-rc.1", 16),
            ("0.1.0", 1),
        ] {
            assert_eq!(newest_protocol(version), Ok(protocol), "{version}");
        }
        assert_eq!(
            newest_protocol("10.0.0"),
            newest_protocol(env!("CARGO_PKG_VERSION"))
        );
        for version in ["", "latest", "0.4", "0.0.1"] {
            assert!(newest_protocol(version).is_err(), "{version}");
        }
    }

    #[test]
    fn the_way_back_is_open_until_all_nodes_run_the_new_release() {
        let needed =
            |nodes: [&Value; 2]| needed_protocol(&typed(&json!({"nodes": nodes})).unwrap());
        let old = json!({"node_id": 1, "ready": true, "protocol_version": 16});
        let new =
            json!({"node_id": 2, "ready": true, "protocol_version": 17, "protocol_in_use": 16});
        let starting =
            json!({"node_id": 2, "ready": false, "protocol_version": 17, "protocol_in_use": 16});
        let down = json!({"node_id": 3, "error": "no answer"});
        assert_eq!(needed([&new, &old]), Some(16));
        assert_eq!(needed([&new, &down]), Some(16));
        assert_eq!(needed([&new, &new]), Some(17));
        assert_eq!(needed([&starting, &down]), Some(17));
        assert_eq!(needed([&down, &down]), None);
    }
}
