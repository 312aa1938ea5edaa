//! The addresses of the nodes: name servers that fail, a cluster that moves, and IPv6.

use std::process::Command;

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, eventually, leave_out, needed_program};
use tempfile::TempDir;

use super::changes::{join, members_become};

/// A preloaded resolver. For each name in the domain `test`, the file `ZONE` has the seconds of a lookup and its result.
/// glibc's own resolver takes its servers only from /etc/resolv.conf, which a test cannot change.
const RESOLVER: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    char ip[64];
    if (name && strstr(name, ".test")) {
        unsigned seconds = 0;
        FILE *zone = fopen(getenv("ZONE"), "r");
        int fields = fscanf(zone, "%u %63s", &seconds, ip);
        fclose(zone);
        sleep(seconds);
        if (fields < 2) return EAI_AGAIN;
        name = ip;
    }
    return ((typeof(getaddrinfo) *)dlsym(RTLD_NEXT, "getaddrinfo"))(name, port, hints, found);
}
"#;

struct Zone(TempDir);

impl Zone {
    /// Gives the nodes names, and the resolver. Nodes with names listen on all addresses, so each test needs its own ports.
    fn of(cluster: &mut Cluster, ports: u16) -> Option<Zone> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name).display().to_string();
        std::fs::write(path("zone.c"), RESOLVER).expect("a file");
        let mut compile = Command::new(needed_program("cc")?);
        compile.args([
            "-shared",
            "-fPIC",
            "-o",
            &path("zone.so"),
            &path("zone.c"),
            "-ldl",
        ]);
        assert!(compile.status().expect("cc runs").success());
        let peers = [1, 2, 3].map(|id| format!("{id}@node{id}.test:{}", ports + id));
        for id in 1..=3 {
            let node = cluster.node_mut(id);
            node.set_rpc(([0, 0, 0, 0], ports + id as u16).into());
            node.set_peers(&peers.join(","));
            node.set("RAFTMQ_RPC_TLS_REQUIRED", "false");
            node.set("LD_PRELOAD", &path("zone.so"));
            node.set("ZONE", &path("zone"));
        }
        Some(Zone(folder))
    }

    fn answer(&self, seconds: u32, ip: &str) {
        std::fs::write(self.0.path().join("zone"), format!("{seconds} {ip}")).expect("a file");
    }
}

/// Needs both Raft groups, and the link between the two nodes.
async fn pass_a_message(cluster: &Cluster, from: u64, to: u64) {
    let mut reader = cluster.connect(to, &format!("reader-{to}")).open().await;
    reader.subscribed("a", 1).await;
    let writer = cluster.connect(from, "writer").persistent().open().await;
    writer.publish("a", 1, "m").await.expect("PUBACK");
    reader.next_message(SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_needs_no_name_server_and_a_restart_bears_a_slow_one() {
    let mut cluster = Setup::nodes(3).build();
    let Some(zone) = Zone::of(&mut cluster, 19_350) else {
        return;
    };
    let ip = cluster.node(1).mqtt().ip().to_string();
    zone.answer(0, &ip);
    cluster.start_all();
    cluster.all_ready().await;
    cluster.links_up().await;
    let roles = cluster.roles().await;

    zone.answer(0, "");
    cluster.node_mut(roles.leader).kill9();
    cluster.declared_down(roles.leader).await;
    cluster.ready(&roles.followers).await;
    pass_a_message(&cluster, roles.followers[0], roles.followers[1]).await;

    zone.answer(4, &ip);
    cluster.node_mut(roles.leader).start();
    cluster.all_ready().await;
    pass_a_message(&cluster, roles.leader, roles.followers[0]).await;
    eventually("the doctor names DNS", START, async || {
        let report = cluster
            .node(1)
            .http()
            .try_get("/api/v1/cluster/doctor")
            .await?
            .body;
        report
            .contains("name_lookup_fails")
            .then_some(())
            .ok_or(report)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_whose_names_have_only_ipv6_addresses_form_a_cluster() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return leave_out("this machine has no IPv6");
    }
    let mut cluster = Setup::nodes(3).build();
    let Some(zone) = Zone::of(&mut cluster, 19_360) else {
        return;
    };
    zone.answer(0, "::1");
    cluster.start_all();
    cluster.all_ready().await;
    pass_a_message(&cluster, 1, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_moves_as_a_whole_after_two_replaced_disks() {
    let mut cluster = Cluster::start(3).await;
    for id in [2, 3] {
        cluster.node_mut(id).kill9();
        cluster.node_mut(id).wipe();
        cluster.node_mut(id).start();
        join(&cluster, 1, id).await;
        members_become(&cluster, &[1, 2, 3], &[1, 2, 3]).await;
    }
    cluster.kill_all();
    let addresses = [1, 2, 3].map(|id| (u64::from(id), cluster.address().port(25_360 + id)));
    let peers = addresses.map(|(id, address)| format!("{id}@{address}"));
    for (id, address) in addresses {
        cluster.node_mut(id).set_rpc(address);
        cluster.node_mut(id).set_peers(&peers.join(","));
    }
    cluster.start_all();
    members_become(&cluster, &[1, 2, 3], &[1, 2, 3]).await;
    pass_a_message(&cluster, 2, 3).await;
}
