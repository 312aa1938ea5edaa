//! Test fixtures: a cluster of three healthy nodes, and variations of it.

use raftmq_proto::versions::{Speaker, Spoken};
use raftmq_store::health::{NodeHealth, NodeState};

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::{ClockReading, NodeEvidence, Silence, SilenceCause};
use crate::cluster::table_hashes::Comparison;
use crate::node::{FlushState, InspectReply, LinkState, MemberState};

/// A healthy node of a cluster of three that node 1 leads, with `change` applied.
pub(crate) fn node(id: u64, change: impl FnOnce(&mut InspectReply)) -> NodeEvidence {
    let mut answer = InspectReply {
        version: "0.1.0".into(),
        protocol_version: raftmq_proto::versions::Spoken::OWN.newest,
        incarnation: 1,
        term: 2,
        leader: 1,
        role: if id == 1 { "leader" } else { "follower" }.into(),
        last_log_index: 50,
        committed_index: 50,
        applied_index: 50,
        disk_total_bytes: 100 << 30,
        disk_free_bytes: 50 << 30,
        log_disk_bytes: 1 << 20,
        links: (1..=3).filter(|peer| *peer != id).map(link).collect(),
        members: (1..=3).map(member).collect(),
        flushes: Some(FlushState {
            count: 100,
            average_us: 900,
            slowest_us: 9_000,
        }),
        settings: [("mqtt.max_qos".to_owned(), "2".to_owned())].into(),
        takeovers: Vec::new(),
        losses: Vec::new(),
        connections: 10,
        connections_max: 1_000,
        http_address: "127.0.0.1:6060".into(),
        http_has_token: false,
        heartbeat_ms: 100,
        drain: None,
        http_certificate: None,
        listener_certificates: Vec::new(),
        share_members: Vec::new(),
        plugins: [("rmqtt-retainer".to_owned(), 7)].into(),
        out_of_room: false,
        ..Default::default()
    };
    set_health(&mut answer, NodeHealth::serving());
    change(&mut answer);
    NodeEvidence {
        id,
        name: format!("{id}@n{id}:7000"),
        answer: Ok(answer),
        clock: Some(ClockReading {
            offset_ms: 1,
            uncertainty_ms: 1,
        }),
    }
}

/// Makes a node report this health.
pub(crate) fn set_health(answer: &mut InspectReply, health: NodeHealth) {
    answer.not_ready = health.to_string();
    answer.health = Some(health.report(0));
}

/// The change that puts a node into this state, with a problem and without advice.
pub(crate) fn in_state(state: NodeState, problem: &str) -> impl FnOnce(&mut InspectReply) {
    move |answer| set_health(answer, NodeHealth::new(state, problem))
}

/// A drained node in this state.
pub(crate) fn drained(id: u64, state: NodeState) -> NodeEvidence {
    node(id, |node| {
        node.drain = Some(Default::default());
        set_health(node, NodeHealth::new(state, ""));
    })
}

fn link(peer: u64) -> LinkState {
    LinkState {
        peer,
        up: true,
        round_trip_us: Some(300),
        window_bytes: 8 << 20,
        steady_ms: 60_000,
        ..Default::default()
    }
}

fn member(node_id: u64) -> MemberState {
    MemberState {
        node_id,
        is_voter: true,
        is_up: true,
        last_contact_ms: Some(10),
    }
}

/// A node that does not answer.
pub(crate) fn silent(id: u64) -> NodeEvidence {
    silent_because(id, SilenceCause::NoAnswer, None)
}

/// A node that gives no report, for this cause. `unresolved` is its host name, if that does not resolve.
pub(crate) fn silent_because(
    id: u64,
    cause: SilenceCause,
    unresolved: Option<&str>,
) -> NodeEvidence {
    NodeEvidence {
        id,
        name: format!("{id}@{}:7000", unresolved.unwrap_or(&format!("n{id}"))),
        answer: Err(Silence {
            unresolved: unresolved.map(str::to_owned),
            ..Silence::new(cause, "connection refused")
        }),
        clock: None,
    }
}

/// A node that runs version 0.5.0, asked by node 1.
pub(crate) fn of_another_version(id: u64) -> NodeEvidence {
    let speaker = |node_id, program: &str, oldest, newest| Speaker {
        node_id,
        versions: Spoken { oldest, newest },
        program: program.into(),
    };
    let common = speaker(id, "0.5.0", 4, 17).common(&speaker(1, "0.7.0", 18, 18));
    let refusal = common.expect_err("no common version");
    NodeEvidence {
        answer: Err(Silence::new(SilenceCause::OtherProtocol, &refusal)),
        ..silent(id)
    }
}

/// Three healthy nodes.
pub(crate) fn healthy() -> Evidence {
    Evidence {
        logins: super::Logins::default(),
        uneven_for: std::time::Duration::ZERO,
        nodes: (1..=3).map(|id| node(id, |_| {})).collect(),
        queues: None,
        streams: None,
        connectors: Vec::new(),
        platform: super::Platform::Machine,
        tables: Ok(Comparison {
            index: 50,
            nodes: (1..=3).map(|id| (id, Ok(7))).collect(),
        }),
    }
}

/// Three healthy nodes, with `change` applied to one.
pub(crate) fn healthy_with(id: u64, change: impl FnOnce(&mut InspectReply)) -> Evidence {
    let mut evidence = healthy();
    let at = evidence.nodes.iter().position(|node| node.id == id);
    if let Some(at) = at {
        evidence.nodes[at] = node(id, change);
    }
    evidence
}

/// The findings' codes.
pub(crate) fn codes(findings: &[Finding]) -> Vec<&'static str> {
    findings.iter().map(|finding| finding.code).collect()
}
