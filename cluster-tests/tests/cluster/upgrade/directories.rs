//! Data directories of released versions: every session with its subscriptions and messages, the retained messages
//! and the ban are there, at each start, and after the import of their backups.

use std::collections::BTreeMap;

use raftmq_cluster_tests::{
    Archive, Client, Cluster, Message, Released, ReleasedSession, SOON, START, Setup, eventually,
    run_program,
};

use super::majority::{LATE, MAJORITY, start_late_node, start_majority, vouch_for_directories};
use super::reference::{archives, versions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_a_stopped_node_opens_without_loss() {
    open_whole(1, "sigterm").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_a_killed_node_opens_without_loss() {
    open_whole(1, "sigkill").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_three_stopped_nodes_opens_without_loss() {
    open_whole(3, "sigterm").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_three_killed_nodes_opens_without_loss() {
    open_whole(3, "sigkill").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_stopped_and_killed_nodes_opens_without_loss() {
    open_whole(3, "mixed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backups_are_imported_without_loss() {
    let files = ["1-sigkill", "3-sigkill", "3-mixed"].map(archives).concat();
    let mut unpacked: Vec<_> = files.iter().map(|file| Archive::open(file)).collect();
    unpacked.retain(|archive| archive.backup().exists());
    assert!(
        unpacked.len() >= 10,
        "each release since 127ce49f has two backups"
    );
    for archive in unpacked {
        let released: Released = archive.expected();
        let cluster = with_backup(&archive).await;
        has_table(&cluster, &[1], &released).await;
        for (id, session) in &released.sessions {
            take_all(&cluster, 1, id, session, &session.messages).await;
        }
    }
}

/// Starts a new node, and imports the archive's backup.
pub async fn with_backup(archive: &Archive) -> Cluster {
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let url = format!("http://{}", cluster.node(1).http_address());
    let backup = archive.backup().display().to_string();
    let checked = run_program(&["check-backup", &backup], &[]).await;
    assert_eq!(checked.code, Some(0), "{checked:?}");
    let ran = run_program(&["ctl", "--url", &url, "import", &backup], &[]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    cluster
}

/// Node 1 is left, and has only its own journal. The refusals name the steps.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_directories_of_the_first_version_is_recovered() {
    let mut cluster = Setup::nodes(3).production_timing().build();
    let released = Released::unpack(&versions()[0].join("3-sigkill.tar.gz"), &cluster);
    let dir = cluster.node(1).data_dir().display().to_string();
    let recover = ["recover", "--data-dir", &dir, "--yes"];
    let refused = run_program(&recover, &[]).await;
    assert!(
        refused.stderr.contains("start its node once"),
        "{refused:?}"
    );
    cluster.node_mut(1).start();
    cluster.not_ready(1, START).await;
    cluster.node_mut(1).sigterm_and_wait(START).await;
    let refused = run_program(&["export", "--data-dir", &dir, "-"], &[]).await;
    assert!(refused.stderr.contains("raftmq recover"), "{refused:?}");
    let recovered = run_program(&recover, &[]).await;
    assert_eq!(recovered.code, Some(0), "{recovered:?}");

    cluster.node_mut(1).start();
    cluster.ready(&[1]).await;
    let kept = retained(&cluster, 1, released.retained.len()).await;
    assert_eq!(kept, released.retained);
    for (id, session) in &released.sessions {
        let own = if session.node == 0 {
            &session.messages[..]
        } else {
            &[]
        };
        take_all(&cluster, 1, id, session, own).await;
    }
}

/// Starts the nodes three times: on the released version's data, after SIGTERM, and after SIGKILL. Half of the clients
/// reconnect after the first start, half after the last.
async fn open_whole(nodes: u64, signal: &str) {
    for archive in archives(&format!("{nodes}-{signal}")) {
        println!("{}", archive.display());
        let mut cluster = Setup::nodes(nodes).production_timing().build();
        let released = Released::unpack(&archive, &cluster);
        let early = Vec::from_iter(released.sessions.iter().step_by(2));
        let late = released.sessions.iter().skip(1).step_by(2);

        let waiting = if nodes == 1 {
            start(&mut cluster, &released).await;
            early.clone()
        } else {
            start_two_first(&mut cluster, &released, &early).await
        };
        for (id, session) in waiting {
            take_all(&cluster, session.node + 1, id, session, &session.messages).await;
        }
        for node in cluster.nodes() {
            node.sigterm();
        }
        for id in cluster.ids() {
            let exit = cluster.node_mut(id).wait_exit(START).await;
            assert_eq!(exit.code, Some(0), "node {id}");
            let identity = std::fs::read(cluster.node(id).data_dir().join("identity"));
            let identity: serde_json::Value =
                serde_json::from_slice(&identity.expect("an identity")).expect("JSON");
            assert_eq!(identity["format_version"], 3, "0.1.0 refuses it");
        }

        start(&mut cluster, &released).await;
        for id in cluster.ids() {
            cluster.node_mut(id).kill9();
        }

        start(&mut cluster, &released).await;
        for (id, session) in late {
            // Use another node than the one that had the journal, if there is one.
            let node = (session.node + 1) % nodes + 1;
            take_all(&cluster, node, id, session, &session.messages).await;
        }
        for (id, session) in early {
            take_all(&cluster, session.node + 1, id, session, &[]).await;
        }
    }
}

/// Two nodes show the table, and serve the `clients`. Then the third joins. Returns the clients that must wait for it:
/// 0.1.0 kept the messages of a session only in the journal of its node.
async fn start_two_first<'a>(
    cluster: &mut Cluster,
    released: &Released,
    clients: &[(&'a String, &'a ReleasedSession)],
) -> Vec<(&'a String, &'a ReleasedSession)> {
    let has_journals = cluster.node(LATE).data_dir().join("sessions").exists();
    vouch_for_directories(cluster);
    let http = cluster.node(1).http().clone();
    start_majority(cluster, &http).await;
    has_table(cluster, &MAJORITY, released).await;
    let mut waiting = Vec::new();
    for &(id, session) in clients {
        let own_node = session.node + 1;
        if own_node != LATE {
            take_all(cluster, own_node, id, session, &session.messages).await;
        } else if has_journals {
            waiting.push((id, session));
        } else {
            take_all(cluster, 1, id, session, &session.messages).await;
        }
    }
    start_late_node(cluster).await;
    has_table(cluster, &[LATE], released).await;
    waiting
}

/// Starts all nodes and checks the table of each.
async fn start(cluster: &mut Cluster, released: &Released) {
    cluster.start_all();
    cluster.all_ready().await;
    has_table(cluster, &cluster.ids(), released).await;
}

async fn has_table(cluster: &Cluster, nodes: &[u64], released: &Released) {
    let mut missing = Vec::new();
    for &id in nodes {
        let subscriptions = subscriptions(cluster, id).await;
        for (client, session) in &released.sessions {
            if subscriptions.get(client) != Some(&session.filters) {
                let found = subscriptions.get(client);
                missing.push(format!(
                    "node {id}: subscriptions of {client}: {found:?} in place of {:?}",
                    session.filters
                ));
            }
        }
        let retained = retained(cluster, id, released.retained.len()).await;
        for (topic, payload) in &released.retained {
            if retained.get(topic) != Some(payload) {
                missing.push(format!("node {id}: the retained message of {topic}"));
            }
        }
        for topic in retained
            .keys()
            .filter(|topic| !released.retained.contains_key(*topic))
        {
            missing.push(format!("node {id}: {topic} has a retained message again"));
        }
        if cluster
            .connect(id, &released.banned)
            .try_open()
            .await
            .is_ok()
        {
            missing.push(format!("node {id}: the ban of {}", released.banned));
        }
    }
    assert!(missing.is_empty(), "missing:\n{}", missing.join("\n"));
}

/// The topic filters of each client, with their QoS.
async fn subscriptions(cluster: &Cluster, node: u64) -> BTreeMap<String, BTreeMap<String, u8>> {
    let rows = cluster.node(node).http();
    let rows = rows.json("/api/v1/subscriptions?_limit=10000").await;
    let mut found = BTreeMap::<String, BTreeMap<String, u8>>::new();
    for row in rows.as_array().expect("rows") {
        let text = |name: &str| row[name].as_str().expect("text").to_owned();
        let qos = row["qos"].as_u64().expect("a QoS") as u8;
        found
            .entry(text("clientid"))
            .or_default()
            .insert(text("topic"), qos);
    }
    found
}

/// The retained messages that a new subscriber gets, at least `count`.
async fn retained(cluster: &Cluster, node: u64, count: usize) -> BTreeMap<String, String> {
    let mut reader = cluster.connect(node, "reader").open().await;
    reader.subscribed("kept/#", 1).await;
    let mut found = BTreeMap::new();
    for _ in 0..count {
        match reader.message_within(SOON).await {
            Some(message) => found.insert(message.topic.clone(), text(&message)),
            None => break,
        };
    }
    reader.subscribed("fence", 1).await;
    let fence = reader.publish("fence", 1, "fence").await;
    fence.expect("the fence is taken");
    loop {
        let message = reader.next_message(SOON).await;
        if message.topic == "fence" {
            return found;
        }
        found.insert(message.topic.clone(), text(&message));
    }
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(&message.payload).into_owned()
}

/// The client comes back to its session and gets exactly these messages in their order; QoS 1 may repeat some.
async fn take_all(
    cluster: &Cluster,
    node: u64,
    id: &str,
    session: &ReleasedSession,
    messages: &[(String, String)],
) {
    let mut client = cluster.connect(node, id).persistent().open().await;
    assert!(client.session_present(), "the session of {id}");
    let own = session
        .filters
        .keys()
        .find_map(|filter| filter.strip_suffix('#'));
    let fence = format!("{}fence", own.expect("a filter with #"));
    let publisher = cluster.connect(node, "publisher").open().await;
    let sent = publisher.publish(&fence, 1, "fence").await;
    sent.expect("the fence is taken");
    let arrived = until(&mut client, &fence).await;

    let mut once: Vec<(String, String)> = Vec::new();
    for message in &arrived {
        let pair = (message.topic.clone(), text(message));
        if !once.contains(&pair) {
            once.push(pair);
        } else {
            assert_eq!(message.qos, 1, "{id} gets twice: {message:?}");
        }
    }
    let brief = |messages: &[(String, String)]| -> Vec<String> {
        let line = |(topic, payload): &(String, String)| {
            format!("{topic} {}", payload.chars().take(16).collect::<String>())
        };
        messages.iter().map(line).collect()
    };
    assert_eq!(brief(&once), brief(messages), "messages of {id}");
    assert!(once == messages, "a payload of {id} has changed");
    all_acknowledged(cluster, node, id).await;
    client.disconnect().await;
}

async fn until(client: &mut Client, fence: &str) -> Vec<Message> {
    let mut arrived = Vec::new();
    loop {
        let message = client.next_message(SOON).await;
        if message.topic == fence {
            return arrived;
        }
        arrived.push(message);
    }
}

/// Waits until the node has processed all of the client's acknowledgements.
async fn all_acknowledged(cluster: &Cluster, node: u64, id: &str) {
    let path = format!("/api/v1/clients/{id}");
    eventually("nothing is owed", SOON, async || {
        let row = cluster.node(node).http().try_json(&path).await?;
        match (row["inflight"].as_u64(), row["mqueue_len"].as_u64()) {
            (Some(0), Some(0)) => Ok(()),
            other => Err(format!("{id}: {other:?}")),
        }
    })
    .await;
}
