//! `cluster`: whether the cluster serves, and the state of each node.

use super::{
    Detail, Failure, Server,
    missing_nodes::reason,
    nodes::gib,
    output::{Colour, Page, cells, shown_ms, table::Table},
    request::{Verb, json},
};
use raftmq_api_types::{ClusterNode, Overview, QueuesGroup, Row, SilentClusterNode};
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_store::health::NodeState;
use std::collections::BTreeMap;

type Node<'a> = Row<ClusterNode<'a>, SilentClusterNode<'a>>;

/// The first four bytes tell certificates apart.
const FINGERPRINT_CHARS: usize = 11;
const MIB: f64 = (1_u64 << 20) as f64;
pub async fn cluster(server: &Server, detail: Detail) -> Result<(), Failure> {
    let answer = json(&server.ask(Verb::Get, "/cluster").await?)?;
    server.show_as(&answer, |cluster| {
        text(cluster, Page::of_terminal()) + &detail.figures(&answer)
    })
}

fn text(cluster: &Overview<'_>, page: Page) -> String {
    let is_available = cluster.service.available;
    let state = &cluster.service.text;
    let mut text = page.paragraph("", state);
    if let Some((word, _)) = state.split_once(':') {
        let colour = if is_available {
            Colour::Green
        } else {
            Colour::Red
        };
        text = text.replacen(word, &page.paint(colour, word), 1);
    }
    let nodes = &cluster.nodes;
    let leader = cluster.leader_id.filter(|_| is_available);
    text += &format!("\n{}", table(nodes, leader, page));
    if let Some(queues) = cluster.queues.as_ref().map(queues).filter(|_| is_available) {
        text += &format!("\n{}", page.paragraph("", &queues));
    }
    if let Some(certificates) = certificates(cluster, page) {
        text += &format!("\n{certificates}");
    }
    let problems: Vec<_> = nodes.iter().filter_map(problem).collect();
    let problems = problems
        .into_iter()
        .chain(links_down(cluster))
        .collect::<Vec<_>>();
    if !problems.is_empty() {
        text += &format!("\n{}", page.sentences(&problems));
    }
    text
}

/// A leader without a majority is not shown as leader, so during an outage no node has that role.
fn table(nodes: &[Node<'_>], leader: Option<u64>, page: Page) -> String {
    let heading = [
        "node", "state", "role", "behind", "flush ms", "free GiB", "name",
    ];
    let mut table = Table::new(heading).within(page.columns());
    for node in nodes {
        table.row(match node {
            Row::Missing(it) => cells![it.node_id, "no answer", "", "", "", "", it.node_name],
            Row::Answer(it) => {
                let is_deposed = it.role == "leader" && Some(it.node_id) != leader;
                let role = if is_deposed { "-" } else { it.role };
                let flush = format!("{:.1}", it.flush.average_us as f64 / 1_000.0);
                let free = gib(it.disk.free);
                cells![
                    it.node_id,
                    state(it),
                    role,
                    it.lag + it.queues.as_ref().map_or(0, |replica| replica.lag),
                    flush,
                    free,
                    it.node_name
                ]
            }
        });
    }
    table.render()
}

/// One row for each certificate, with the nodes that use it. A node that has missed a renewal gets a row of its own.
fn certificates(cluster: &Overview<'_>, page: Page) -> Option<String> {
    let mut users: BTreeMap<[String; 4], Vec<String>> = BTreeMap::new();
    for node in cluster.answers() {
        for certificate in node.certificates.iter().flatten() {
            let expiry = shown_ms(certificate.not_after_ms);
            let day = expiry
                .as_deref()
                .and_then(|expiry| expiry.split(' ').next());
            let row = [
                certificate.setting.to_owned(),
                day.unwrap_or_default().to_owned(),
                shortened(certificate.fingerprint, Keep::Chars(FINGERPRINT_CHARS), ""),
                certificate.owner.to_owned(),
            ];
            users.entry(row).or_default().push(node.node_id.to_string());
        }
    }
    let mut table = Table::new(["certificate", "nodes", "expires", "sha-256", "used by"])
        .within(page.columns());
    for ([setting, day, fingerprint, owner], nodes) in users {
        table.row(vec![setting, nodes.join(","), day, fingerprint, owner]);
    }
    (!table.is_empty()).then(|| table.render())
}

fn queues(group: &QueuesGroup) -> String {
    let (used, limit) = (group.bytes as f64 / MIB, group.max_bytes as f64 / MIB);
    let leader = group.leader_id;
    let leader = leader.map_or_else(|| "no node".to_owned(), |id| format!("node {id}"));
    format!("Queues of persistent sessions: {used:.1} of {limit:.1} MiB, led by {leader}.")
}

fn state(node: &ClusterNode<'_>) -> &'static str {
    match NodeState::from_word(&node.state.word) {
        NodeState::Serving => "serves",
        NodeState::Drained => "draining",
        NodeState::Locked => "locked",
        NodeState::Behind => "behind",
        _ => "not ready",
    }
}

fn problem(node: &Node<'_>) -> Option<String> {
    let why = |text: &str| reason(text.trim_end_matches('.')).to_owned();
    let (id, problem) = match node {
        Row::Missing(it) => (it.node_id, format!("does not answer: {}", why(it.error))),
        Row::Answer(it) if NodeState::from_word(&it.state.word).is_fault() => {
            (it.node_id, format!("takes no clients: {}", why(it.reason)))
        }
        Row::Answer(it) => {
            it.queues.as_ref().filter(|replica| replica.behind)?;
            let problem = "is behind with the queues, and refuses persistent sessions";
            (it.node_id, problem.to_owned())
        }
    };
    Some(format!("Node {id} {problem}."))
}

/// Reports broken links between reachable nodes. Links to unreachable nodes are expected to be down.
fn links_down(cluster: &Overview<'_>) -> Vec<String> {
    let answers = |id| cluster.answers().any(|node| node.node_id == id);
    let mut problems = Vec::new();
    for node in cluster.answers() {
        for link in node.links.iter().filter(|it| !it.up && answers(it.peer)) {
            let (from, to) = (node.node_id, link.peer);
            problems.push(format!("The link from node {from} to node {to} is down."));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::Value;
    use serde_json::json;

    fn overview() -> Value {
        let disk = json!({"free": 5_u64 << 30, "total": 1_u64 << 40, "log": 1});
        let node = |id: u64, role: &str| {
            json!({
                "node_id": id, "node_name": format!("{id}@mq{id}:5363"), "role": role, "state": "serving", "lag": 0,
                "disk": disk, "flush": {"count": 9, "average_us": 1_250, "slowest_us": 3_000},
                "links": [{"peer": 3, "up": false}],
            })
        };
        let silent = json!({"node_id": 3, "node_name": "3@mq3:5363", "error": "node 3 at mq3:5363: Unavailable: tcp connect error"});
        json!({
            "leader_id": 1, "term": 7,
            "service": {"available": true, "text": "In service: 2 of 3 nodes serve, node 1 leads."},
            "nodes": [node(1, "leader"), node(2, "follower"), silent],
        })
    }

    #[test]
    fn the_state_of_the_cluster_comes_first_and_problems_last() {
        let text = text(&sample(&overview()), Page::plain(80));
        let expected = "\
In service: 2 of 3 nodes serve, node 1 leads.

NODE  STATE      ROLE      BEHIND  FLUSH MS  FREE GIB  NAME
   1  serves     leader         0       1.2       5.0  1@mq1:5363
   2  serves     follower       0       1.2       5.0  2@mq2:5363
   3  no answer                                        3@mq3:5363

Node 3 does not answer: tcp connect error.
";
        assert_eq!(text, expected);
    }

    #[test]
    fn lines_fit_into_the_terminal_and_the_full_text_has_all_figures() {
        let mut overview = overview();
        overview["nodes"][0]["node_name"] = "x".repeat(90).into();
        overview["nodes"][1]["state"] = "behind".into();
        overview["nodes"][1]["reason"] = "it catches up ".repeat(9).into();
        overview["nodes"][1]["links"] = json!([{"peer": 1, "up": false}]);
        let short = text(&sample(&overview), Page::plain(80));
        let widest = short.lines().map(|line| line.chars().count()).max();
        assert_eq!(widest, Some(80), "{short}");
        assert!(
            short.contains("The link from node 2 to node 1 is down."),
            "{short}"
        );
        let full = Detail { verbose: true }.figures(&overview);
        assert!(
            full.contains("slowest_us") || full.contains("SLOWEST_US"),
            "{full}"
        );
    }

    #[test]
    fn nodes_with_the_same_certificate_share_a_row() {
        let mut overview = overview();
        let of = |setting: &str, fingerprint: &str| json!({"setting": setting, "owner": "x", "fingerprint": fingerprint, "not_after_ms": 1_800_000_000_000_u64});
        overview["nodes"][0]["certificates"] = json!([of("ca", "01:02:03:04:05"), of("own", "AA")]);
        overview["nodes"][1]["certificates"] = json!([of("ca", "01:02:03:04:05"), of("own", "BB")]);
        let text = text(&sample(&overview), Page::plain(80));
        let rows = text.lines().filter(|line| line.contains("2027-01-"));
        let rows = rows.map(|line| line.split_whitespace().collect::<Vec<_>>());
        let rows: Vec<_> = rows.map(|cells| [cells[0], cells[1], cells[3]]).collect();
        assert_eq!(
            rows,
            [
                ["ca", "1,2", "01:02:03:04"],
                ["own", "1", "AA"],
                ["own", "2", "BB"]
            ],
            "{text}"
        );
    }

    #[test]
    fn the_queues_and_a_replica_that_is_behind_are_shown() {
        let mut overview = overview();
        overview["queues"] = json!({"leader_id": 1, "bytes": 3 << 19, "max_bytes": 1 << 29});
        overview["nodes"][1]["queues"] = json!({"behind": true});
        let text = text(&sample(&overview), Page::plain(80));
        assert!(
            text.contains(": 1.5 of 512.0 MiB, led by node 1."),
            "{text}"
        );
        assert!(text.contains("Node 2 is behind with the queues"), "{text}");
    }
}
