//! Accounts, streams and connectors of released versions are whole: in their logs, their snapshots and their backups.
//!
//! `tests/released/README.md` describes the archives.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};

use raftmq_cluster_tests::{
    Archive, Client, Cluster, Filter, HookServer, Http, SOON, START, Setup, eventually,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::directories::with_backup;
use super::majority::{LATE, MAJORITY, start_late_node, start_majority, vouch_for_directories};
use super::reference::archives;
use crate::connectors::http_target;

/// The target of the recorded connector. Only one test may start its data directories.
const RECORDED_TARGET: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 18_499));
/// The process that binds this port owns [`RECORDED_TARGET`]. That test waits for it, because the tests of another
/// checkout can run on the same machine.
const GUARD: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 18_498);

const STREAM: &str = "/api/v1/streams/history";
const CONNECTOR: &str = "/api/v1/connectors/out";
const BAD_LOGIN: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

/// The archive's `expected.json`.
#[derive(Deserialize)]
struct Expected {
    token: String,
    /// Names and passwords.
    users: BTreeMap<String, String>,
    refused: BTreeMap<String, String>,
    /// The payloads in the stream.
    history: Vec<String>,
    /// The number of messages that both readers have acknowledged.
    read: usize,
    unsent: Vec<String>,
    /// The payload of the dead letter.
    dead: String,
}

/// The nodes start twice: on the released version's data while the target is down, and after SIGKILL. Of three nodes, two
/// start first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_directories_open_without_loss() {
    let guard = eventually("the recorded target's port", START * 4, async || {
        TcpListener::bind(GUARD).map_err(|error| error.to_string())
    });
    // The guard must outlast the server's task, so only the end of the process frees it.
    std::mem::forget(guard.await);
    let target = HookServer::start(RECORDED_TARGET).await;
    for (nodes, name) in [(3, "3-features"), (1, "1-features-in-snapshots")] {
        for file in archives(name) {
            println!("{}", file.display());
            let archive = Archive::open(&file);
            let expected: Expected = archive.expected();
            // The recorded clusters have users beside clients without a login.
            let setup = Setup::nodes(nodes).allow_anonymous();
            let mut cluster = setup.build();
            archive.move_into(&cluster);
            target.answer(503);
            if nodes == 1 {
                cluster.start_all();
                cluster.all_ready().await;
                expected.is_shown(&cluster, &[1]).await;
            } else {
                vouch_for_directories(&cluster);
                let http = expected.http(&cluster, 1);
                start_majority(&mut cluster, &http).await;
                expected.is_shown(&cluster, &MAJORITY).await;
                start_late_node(&mut cluster).await;
                expected.is_shown(&cluster, &[LATE]).await;
            }

            cluster.kill_all();
            let _of_the_outage = target.take_log();
            // A release can have left its dead letter for a retry.
            target.reject(&[&expected.dead]);
            target.answer(200);
            cluster.start_all();
            cluster.all_ready().await;
            expected.is_served(&cluster, &target).await;
        }
    }
}

/// The imported connector is paused, so it gets another target before it sends anything.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_is_imported_without_loss() {
    for file in archives("3-features") {
        let archive = Archive::open(&file);
        let expected: Expected = archive.expected();
        let cluster = with_backup(&archive).await;
        expected.is_shown(&cluster, &[1]).await;

        let http = expected.http(&cluster, 1);
        assert_eq!(http.json(CONNECTOR).await["state"], "paused");
        let (target, url) = http_target(&cluster).await;
        let changed = http.patch(CONNECTOR, &json!({"url": url})).await;
        assert_eq!(changed.status, 200, "{changed:?}");
        act_on_connector(&http, "resume").await;
        expected.is_served(&cluster, &target).await;
    }
}

impl Expected {
    fn http(&self, cluster: &Cluster, node: u64) -> Http {
        cluster.node(node).http().clone().with_token(&self.token)
    }

    /// Checks the API of these nodes, and consumes nothing.
    async fn is_shown(&self, cluster: &Cluster, nodes: &[u64]) {
        for &node in nodes {
            assert_eq!(cluster.node(node).http().get(STREAM).await.status, 401);
            let http = self.http(cluster, node);
            let stored = items(
                &http,
                &format!("{STREAM}/messages?from=earliest&limit=1000"),
            )
            .await;
            assert!(payloads(&stored) == self.history, "the stream differs");
            assert_eq!(stored[0]["sequence"], 1);

            let readers = items(&http, &format!("{STREAM}/readers")).await;
            let position = |reader: &Value| (reader["name"].clone(), reader["position"].clone());
            let mut positions: Vec<_> = readers.iter().map(position).collect();
            positions.sort_by_key(|(name, _)| name.to_string());
            let next = json!(self.read + 1);
            let expected = ["archiver", "g"].map(|name| (json!(name), next.clone()));
            assert_eq!(positions, expected);

            let connector = http.json(CONNECTOR).await;
            let url = format!("http://{RECORDED_TARGET}/in");
            assert_eq!(connector["definition"]["url"], url);
            assert_eq!(connector["lag"], self.unsent.len(), "{connector}");
            let letters = items(&http, &format!("{CONNECTOR}/dead-letters")).await;
            assert_eq!(payloads(&letters), [self.dead.as_str()]);
        }
    }

    /// Users log in, both readers continue, and the target gets the waiting messages.
    async fn is_served(&self, cluster: &Cluster, target: &HookServer) {
        let last = cluster.ids().len() as u64;
        self.users_have_their_rights(cluster).await;
        self.readers_continue(cluster, last).await;

        let has_all = |taken: &[Value]| payloads(taken).last() == self.unsent.last();
        let taken = target.taken_when("the unsent", START, has_all).await;
        assert_eq!(first_copies(payloads(&taken)), self.unsent);
        target.reject(&[]);
        act_on_connector(&self.http(cluster, last), "dead-letters/resend").await;
        let has_letter = |taken: &[Value]| payloads(taken).contains(&self.dead);
        target
            .taken_when("the dead letter", START, has_letter)
            .await;
    }

    async fn users_have_their_rights(&self, cluster: &Cluster) {
        let mut nodes = cluster.ids().into_iter().cycle();
        let mut login = |name: &str, password: &str| {
            let connect = cluster.connect(nodes.next().expect("a node"), name);
            connect.username(name).password(password)
        };
        for (name, password) in &self.users {
            let mut client = login(name, password).open().await;
            let (own, keys) = (format!("dev/{name}/state"), format!("dev/{name}/keys"));
            client.subscribed(&format!("dev/{name}/#"), 1).await;
            for denied in [keys.as_str(), "dev/another/state"] {
                let subscribed = client.subscribe(&[Filter::new(denied, 1)]).await;
                assert_eq!(subscribed, Ok(vec![NOT_AUTHORIZED]), "{name}: {denied}");
                let published = client.publish(denied, 1, "denied").await;
                assert_eq!(published, Ok(NOT_AUTHORIZED), "{name}: {denied}");
            }
            assert_eq!(client.publish(&own, 1, "allowed").await, Ok(0), "{name}");
            assert_eq!(client.next_message(SOON).await.topic, own);
        }
        let wrong = self.users.keys().map(|name| (name.as_str(), "wrong"));
        let refused = self.refused.iter();
        let refused = refused.map(|(name, password)| (name.as_str(), password.as_str()));
        for (name, password) in refused.chain(wrong) {
            let refusal = login(name, password).try_open().await.err();
            let code = refusal.and_then(|refusal| refusal.code);
            let is_refused = matches!(code, Some(BAD_LOGIN | NOT_AUTHORIZED));
            assert!(is_refused, "{name}: {code:?}");
        }
    }

    /// Each reader gets the unread history, and then a new message.
    async fn readers_continue(&self, cluster: &Cluster, node: u64) {
        let publisher = cluster.connect(1, "publisher").open().await;
        assert_eq!(publisher.publish("h/new", 1, "new").await, Ok(0));
        let unread = [&self.history[self.read..], &["new".to_owned()]].concat();

        let mut archiver = cluster.connect(node, "archiver").persistent().open().await;
        assert!(archiver.session_present());
        let received = receive(&mut archiver, unread.len()).await;
        assert!(received == unread, "the archiver gets other messages");

        let mut worker = cluster.connect(node, "worker").open().await;
        worker
            .subscribed("$share/g/$stream/history@earliest", 1)
            .await;
        let received = receive(&mut worker, unread.len()).await;
        let is_same = BTreeSet::from_iter(received) == BTreeSet::from_iter(unread);
        assert!(is_same, "the group gets other messages");
    }
}

async fn act_on_connector(http: &Http, action: &str) {
    let answer = http.post_text(&format!("{CONNECTOR}/{action}"), "").await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

/// The items of a list that fits on one page. Repeats a request that fails.
async fn items(http: &Http, path: &str) -> Vec<Value> {
    let mut page = eventually(path, START, async || http.try_json(path).await).await;
    std::mem::take(page["items"].as_array_mut().expect("a list"))
}

fn payloads(messages: &[Value]) -> Vec<String> {
    let payload = |message: &Value| message["payload"].as_str().expect("text").to_owned();
    messages.iter().map(payload).collect()
}

fn first_copies(mut payloads: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    payloads.retain(|payload| seen.insert(payload.clone()));
    payloads
}

async fn receive(client: &mut Client, count: usize) -> Vec<String> {
    let mut payloads = Vec::new();
    for _ in 0..count {
        let message = client.next_message(START).await;
        payloads.push(String::from_utf8_lossy(&message.payload).into_owned());
    }
    payloads
}
