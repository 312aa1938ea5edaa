//! The output of `raftmq ctl` against a real cluster, for people and for scripts.

mod backup;
mod changes;
mod cleanup;
mod log_filter;
mod outage;
mod rebalance;
mod recovery;
mod rolling_upgrade;
mod streams;
mod sub;
pub(crate) mod terminal;

use raftmq_cluster_tests::{Client, Cluster, Ran, SOON, Setup, eventually, run_program};
use serde_json::Value;

/// `raftmq ctl` asking node `asked`.
async fn ctl(cluster: &Cluster, asked: u64, arguments: &[&str]) -> Ran {
    let url = url(cluster, asked);
    let mut line = vec!["ctl"];
    line.extend(arguments);
    run_program(&line, &[("RAFTMQ_URL", &url)]).await
}

fn url(cluster: &Cluster, node: u64) -> String {
    format!("http://{}", cluster.node(node).http_address())
}

/// Standard output of a command that has to succeed without a warning.
async fn shown(cluster: &Cluster, asked: u64, arguments: &[&str]) -> String {
    let ran = ctl(cluster, asked, arguments).await;
    assert_eq!(
        (ran.code, &*ran.stderr),
        (Some(0), ""),
        "{arguments:?}: {ran:?}"
    );
    ran.stdout
}

async fn json(cluster: &Cluster, asked: u64, arguments: &[&str]) -> Value {
    let mut line = arguments.to_vec();
    line.push("--json");
    let text = shown(cluster, asked, &line).await;
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// The words of each line below the heading.
fn rows(table: &str) -> Vec<Vec<&str>> {
    let words = |line| str::split_whitespace(line).collect();
    table.lines().skip(1).map(words).collect()
}

/// A cluster with a subscriber on node 2.
async fn with_subscriber() -> (Cluster, Client) {
    let cluster = Cluster::start(3).await;
    let client = cluster.connect(2, "reader").username("ann").open().await;
    client.subscribed("a/+", 1).await;
    (cluster, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_list_is_a_table_or_the_servers_json() {
    let (cluster, mut client) = with_subscriber().await;
    let nodes = shown(&cluster, 1, &["nodes"]).await;
    let ids: Vec<_> = rows(&nodes).iter().map(|row| row[0].to_owned()).collect();
    assert_eq!(ids, ["1", "2", "3"], "{nodes}");
    assert_eq!(
        json(&cluster, 1, &["nodes"]).await.as_array().map(Vec::len),
        Some(3)
    );

    let clients = shown(&cluster, 3, &["clients", "--like", "read"]).await;
    assert_eq!(
        rows(&clients)[0][..3],
        ["reader", "2", "connected"],
        "{clients}"
    );
    assert!(clients.contains("ann"), "{clients}");
    assert_eq!(
        json(&cluster, 3, &["clients"]).await[0]["clientid"],
        "reader"
    );
    assert_eq!(
        rows(&shown(&cluster, 3, &["clients", "--connected", "false"]).await).len(),
        0
    );

    let subs = shown(&cluster, 1, &["subs", "--match", "a/b"]).await;
    assert_eq!(rows(&subs)[0][..3], ["reader", "2", "a/+"], "{subs}");
    assert_eq!(
        json(&cluster, 1, &["subs", "--client", "reader"]).await[0]["topic"],
        "a/+"
    );
    assert_eq!(
        rows(&shown(&cluster, 1, &["subs", "--match", "b"]).await).len(),
        0
    );

    let routes = shown(&cluster, 3, &["routes"]).await;
    assert_eq!(rows(&routes), [["a/+", "2"]], "{routes}");
    assert_eq!(json(&cluster, 3, &["routes", "a/x"]).await[0]["node_id"], 2);
    assert_eq!(rows(&shown(&cluster, 3, &["routes", "b/x"]).await).len(), 0);

    let published = shown(&cluster, 3, &["publish", "a/b", "hi", "--qos", "1"]).await;
    assert_eq!(published, "ok\n");
    let message = client.next_message(SOON).await;
    assert_eq!((&*message.topic, &message.payload[..]), ("a/b", &b"hi"[..]));
}

/// Lines of text for people fit into a terminal.
fn assert_narrow(text: &str) {
    let is_narrow = text.lines().all(|line| line.chars().count() <= 80);
    assert!(is_narrow, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_plugins_and_explain_print_text_or_the_servers_json() {
    let (cluster, _client) = with_subscriber().await;
    cluster.links_up().await;
    let leader = json(&cluster, 3, &["cluster"]).await["leader_id"].to_string();
    let text = shown(&cluster, 1, &["cluster"]).await;
    let state = format!("In service: 3 of 3 nodes serve, node {leader} leads.");
    assert_eq!(text.lines().next(), Some(&*state), "{text}");
    assert_narrow(&text);
    // Lag, flush time and free disk space can change between two commands.
    eventually("the same text with more details", SOON, async || {
        let brief = shown(&cluster, 1, &["cluster"]).await;
        let full = shown(&cluster, 1, &["cluster", "--verbose"]).await;
        match full.starts_with(&brief) && full.contains("APPLIED_INDEX") {
            true => Ok(()),
            false => Err(format!("{brief}\n{full}")),
        }
    })
    .await;
    let healthy = shown(&cluster, 2, &["doctor"]).await;
    let state = format!("Nothing is wrong: 3 of 3 nodes serve, node {leader} leads.");
    assert_eq!(healthy.lines().next(), Some(&*state), "{healthy}");

    let plugins = shown(&cluster, 2, &["plugins"]).await;
    let mut raft = rows(&plugins).into_iter();
    let raft = raft.find(|row| row[0] == "rmqtt-cluster-raft");
    assert_eq!(raft.expect("a row")[1], "yes", "{plugins}");
    let plugins = json(&cluster, 2, &["plugins"]).await;
    assert_eq!(plugins[2]["node"], 3, "{plugins}");

    let why = json(&cluster, 3, &["explain", "a/b", "--from-node", "1"]).await;
    assert_eq!(
        (&why["from_node"], &why["subscribers"][0]["clientid"]),
        (&1.into(), &"reader".into()),
        "{why}"
    );
    let text = shown(&cluster, 1, &["explain", "a/b"]).await;
    assert!(text.contains("\nyes      reader on node 2\n"), "{text}");
    assert_narrow(&text);
    let nobody = shown(&cluster, 1, &["explain", "b"]).await;
    assert_eq!(nobody, "No client subscribes to b.\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_several_pages_is_complete_or_says_that_it_is_not() {
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_HTTP_MAX_ROW_LIMIT", "3")
        .start()
        .await;
    let mut clients = Vec::new();
    for number in 0..8 {
        let id = format!("page-{number}");
        clients.push(cluster.connect(number % 3 + 1, &id).open().await);
    }
    let all = json(&cluster, 1, &["clients", "--all"]).await;
    let ids: Vec<_> = all
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row["clientid"].clone())
        .collect();
    assert_eq!(ids, (0..8).map(|n| format!("page-{n}")).collect::<Vec<_>>());
    let first = ctl(&cluster, 1, &["clients"]).await;
    assert_eq!((first.code, rows(&first.stdout).len()), (Some(0), 3));
    assert!(
        first.stderr.contains("there are more than these 3 rows"),
        "{first:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_right_token_nothing_is_shown() {
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_HTTP_BEARER_TOKEN", "s3cret")
        .start()
        .await;
    for (arguments, remedy) in [
        (&["nodes"][..], "A token is needed: set RAFTMQ_TOKEN"),
        (&["nodes", "--token", "wrong"], "The token was refused."),
        (&["tail"], "A token is needed"),
        (&["top", "--once"], "A token is needed"),
    ] {
        let ran = ctl(&cluster, 1, arguments).await;
        assert_eq!(
            (ran.code, &*ran.stdout),
            (Some(1), ""),
            "{arguments:?}: {ran:?}"
        );
        assert!(ran.stderr.contains(remedy), "{ran:?}");
        assert!(ran.stderr.contains("http.bearer_token"), "{ran:?}");
    }
    let url = url(&cluster, 1);
    let environment = [("RAFTMQ_URL", &*url), ("RAFTMQ_TOKEN", "s3cret")];
    let ran = run_program(&["ctl", "nodes"], &environment).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_node_is_a_failure_and_invalid_arguments_are_a_usage_error() {
    // Nothing listens on the other ports of a reserved address.
    let address = raftmq_cluster_tests::Loopback::reserve();
    let url = format!("http://{}", address.port(22_001));
    let ran = run_program(&["ctl", "nodes", "--url", &url], &[]).await;
    assert_eq!((ran.code, &*ran.stdout), (Some(1), ""), "{ran:?}");
    assert!(
        ran.stderr.contains(&url) && ran.stderr.contains("refused"),
        "{ran:?}"
    );
    assert!(ran.stderr.contains("RAFTMQ_URL"), "{ran:?}");
    for arguments in [
        &["ctl"][..],
        &["ctl", "explode"],
        &["ctl", "nodes", "--url", "ftp://x"],
        &["ctl", "publish", "t", "x", "--qos", "7"],
    ] {
        let ran = run_program(arguments, &[]).await;
        assert_eq!(
            (ran.code, &*ran.stdout),
            (Some(2), ""),
            "{arguments:?}: {ran:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_is_reported_with_the_servers_message() {
    let cluster = Cluster::start(1).await;
    for (arguments, word) in [
        (&["publish", "a/#", "x"][..], "a/#"),
        (&["tail", "--event", "exploded"], "exploded"),
        (&["tail", "--node", "9"], "no node 9"),
        (&["routes", "a/#"], "a/#"),
    ] {
        let ran = ctl(&cluster, 1, arguments).await;
        assert_eq!(
            (ran.code, &*ran.stdout),
            (Some(1), ""),
            "{arguments:?}: {ran:?}"
        );
        assert!(ran.stderr.contains(word), "{arguments:?}: {ran:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn common_address_forms_are_accepted_and_a_wrong_scheme_gets_a_hint() {
    let cluster = Cluster::start(1).await;
    let address = cluster.node(1).http_address().to_string();
    for url in [
        address.clone(),
        format!(" http://{address}/ "),
        format!("http://{address}/api/v1"),
        format!("http://{address}/dashboard/#/clients"),
    ] {
        let ran = run_program(&["ctl", "nodes", "--url", &url], &[]).await;
        assert_eq!(ran.code, Some(0), "{url}: {ran:?}");
    }
    let encrypted = format!("https://{address}");
    let ran = run_program(&["ctl", "nodes", "--url", &encrypted], &[]).await;
    let remedy = format!("this port does not speak TLS: use http://{address}");
    assert!(ran.stderr.contains(&remedy), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identifiers_of_clients_do_not_control_the_terminal() {
    let cluster = Cluster::start(1).await;
    let evil = "a\x1b[2J\u{9b}2J\u{7f}b";
    let client = cluster.connect(1, evil).open().await;
    client.subscribed("x\x1b[1m", 0).await;
    for arguments in [
        &["clients"][..],
        &["clients", evil],
        &["clients", "--json"],
        &["subs"],
        &["routes"],
        &["explain", "x\x1b[1m"],
        &["explain", "x\x1b[1m", "--verbose"],
        &["ban", "username", evil],
        &["bans"],
        &["kick", evil],
        &["kick", evil],
    ] {
        let ran = ctl(&cluster, 1, arguments).await;
        let controls = |c: char| c.is_control() && c != '\n';
        assert!(
            !(ran.stdout + &ran.stderr).contains(controls),
            "{arguments:?}"
        );
    }
}
