//! Many logins at once, with right and with wrong passwords. All clients have the same address.

use super::*;
use futures::future::join_all;
use raftmq_cluster_tests::START;
use rustix::process::{Resource, getrlimit, setrlimit};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// Opens all connections, then sends all CONNECTs. Returns the number of admitted clients.
async fn admitted(cluster: &Cluster, connects: Vec<Vec<u8>>) -> usize {
    let mut clients = Vec::new();
    for _ in &connects {
        clients.push(RawClient::open(cluster.node(1).mqtt()).await);
    }
    for (client, connect) in clients.iter_mut().zip(&connects) {
        client.send(connect).await;
    }
    let connacks = clients.iter_mut().map(|client| client.next_frame(START));
    let connacks = join_all(connacks).await.into_iter().flatten();
    connacks.filter(|frame| frame.connack_code() == 0).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fleet_with_one_login_costs_one_argon2_run_also_after_a_reload() {
    let folder = folder("");
    set(&folder.path().join("passwords"), "fleet", "secret").await;
    let cluster = setup(1, &folder, PLUGIN).start().await;
    let reload = format!("/api/v1/plugins/1/{PLUGIN}/config/reload");
    for _ in 0..2 {
        let connects = (0..400).map(|at| connect(&format!("device-{at}"), "fleet", "secret"));
        assert_eq!(admitted(&cluster, connects.collect()).await, 400);
        assert_eq!(cluster.node(1).http().put(&reload).await.status, 200);
    }
    assert_eq!(attribute(&cluster, "hashed").await, 1);
}

/// Each login must succeed within the time limits of the node.
mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn five_thousand_clients_with_mosquittos_hashes_are_admitted_at_once() {
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files).expect("the hard limit of open files");
        let folder = folder("");
        let passwords = folder.path().join("passwords");
        let users: Vec<_> = (0..5_000).map(|at| format!("device-{at}")).collect();
        // Hashing is slow in this build, so the users share one hash. The node still checks each of them.
        let hash = line("", "secret");
        let lines = users.iter().map(|user| format!("{user}{hash}"));
        fs::write(&passwords, lines.collect::<Vec<_>>().concat()).expect("the file");
        let cluster = setup(1, &folder, PLUGIN).start().await;
        let connects = users.iter().map(|user| connect(user, user, "secret"));
        assert_eq!(admitted(&cluster, connects.collect()).await, 5_000);
        assert_eq!(attribute(&cluster, "hashed").await, 5_000);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn wrong_passwords_of_known_and_unknown_users_lock_out_nobody() {
        let folder = folder("");
        let passwords = folder.path().join("passwords");
        set(&passwords, "eve", "secret").await;
        let eve = fs::read_to_string(&passwords).expect("the file");
        let users = ["eve", "ann", "bob", "joe"];
        let lines = users.map(|user| eve.replacen("eve", user, 1));
        fs::write(&passwords, lines.concat()).expect("the file");
        let cluster = setup(1, &folder, PLUGIN).start().await;
        let (address, tries) = (cluster.node(1).mqtt(), Arc::new(AtomicU64::new(0)));
        let mut devices = tokio::task::JoinSet::new();
        for device in 0..600 {
            let tries = tries.clone();
            // Each device waits for its answer, and soon tries again under another identifier and password.
            devices.spawn(async move {
                loop {
                    let fresh = format!("try-{}", tries.fetch_add(1, Relaxed));
                    let user = if device % 2 == 0 { "eve" } else { &*fresh };
                    let mut client = RawClient::open(address).await;
                    client.send(&connect(&fresh, user, &fresh)).await;
                    client.frame_within(SOON).await;
                    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
                }
            });
        }
        eventually("the known user's checks pile up", SOON, async || {
            let waiting = attribute(&cluster, "waiting").await;
            let is_flooded = tries.load(Relaxed) > 600 && waiting.as_u64() > Some(200);
            is_flooded.then_some(()).ok_or(waiting.to_string())
        })
        .await;
        for user in &users[1..] {
            by(&cluster, 1, user, "secret").open().await;
        }
        assert!(attribute(&cluster, "waiting").await.as_u64() > Some(100));
    }
}
