//! `raftmq dev`: three members on this machine with one command.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use raftmq_cluster_tests::{Authority, Cluster, Connect, Http, SOON, START, Setup, eventually};

/// `dev` uses the standard ports, so it cannot be tested while another program holds them.
fn standard_ports_are_free() -> bool {
    [1883, 1884, 1885, 6060, 6061, 6062]
        .into_iter()
        .all(|port| TcpListener::bind(("0.0.0.0", port)).is_ok())
}

/// Waits until the output of `dev` contains these words, and returns it.
async fn shows(cluster: &Cluster, words: &str) -> String {
    eventually(words, START, async || {
        let log = cluster.node(1).log_text();
        match log.contains(words) {
            true => Ok(log),
            false => Err(log),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_starts_three_members_and_ctrl_c_stops_them() {
    assert!(
        standard_ports_are_free(),
        "ports 1883-1885 and 6060-6062 must be free for this test"
    );
    let mut cluster = Setup::nodes(1).build();
    let folder = cluster.node(1).data_dir().display().to_string();
    cluster
        .node_mut(1)
        .start_with(&["dev", "--nodes", "3", "--data-dir", &folder]);
    for port in 6060..=6062 {
        let http = Http::new(([127, 0, 0, 1], port).into());
        eventually(&format!("port {port} ready"), START, async || {
            let answer = http.try_get("/ready").await?;
            if answer.status == 200 {
                Ok(())
            } else {
                Err(answer.body)
            }
        })
        .await;
    }
    let log = shows(&cluster, "All 3 nodes are ready.").await;
    let lines = [
        "1     http://127.0.0.1:6060/dashboard/  127.0.0.1:1883  ",
        "  mosquitto_sub -h 127.0.0.1 -p 1883 -t 'hello/#' -v\n",
        "  mosquitto_pub -h 127.0.0.1 -p 1885 -t hello/world -m hi\n",
        "  curl http://127.0.0.1:6062/api/v1/routes\n",
    ];
    for line in lines {
        assert!(log.contains(line), "no {line:?} in {log}");
    }
    let before = log.split("All 3 nodes").next().unwrap_or_default();
    assert!(!before.contains(" INFO "), "only the summary: {log}");
    let mut subscriber = Connect::new(([127, 0, 0, 1], 1885).into(), "subscriber")
        .open()
        .await;
    subscriber.subscribed("dev", 1).await;
    let publisher = Connect::new(([127, 0, 0, 1], 1883).into(), "publisher")
        .open()
        .await;
    publisher.publish("dev", 1, "x").await.unwrap();
    assert_eq!(subscriber.next_message(SOON).await.topic, "dev");

    let row = log
        .lines()
        .find(|line| line.starts_with("2 "))
        .expect("the row of node 2");
    let process = row.split_whitespace().last().expect("its process");
    let killed = std::process::Command::new("sh")
        .args(["-c", "kill -9 $0", process])
        .status();
    assert!(killed.expect("sh runs").success());
    shows(&cluster, "--restart 2").await;
    let mut again = Setup::nodes(1).build();
    again
        .node_mut(1)
        .start_with(&["dev", "--data-dir", &folder, "--restart", "2"]);
    eventually("node 2 serves again", START, async || {
        let answer = Http::new(([127, 0, 0, 1], 6061).into())
            .try_get("/ready")
            .await?;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    again.node_mut(1).kill9();

    cluster.node(1).sigint();
    let exit = cluster.node_mut(1).wait_exit(Duration::from_secs(20)).await;
    assert_eq!(exit.code, Some(0), "{}", exit.log);
    eventually("all ports are free again", SOON, async || {
        if standard_ports_are_free() {
            Ok(())
        } else {
            Err("a member still listens".into())
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_ends_if_a_port_is_in_use() {
    let _taken = TcpListener::bind("127.0.0.1:20912").expect("a free port");
    let mut cluster = Setup::nodes(1).build();
    let folder = cluster.node(1).data_dir().display().to_string();
    let ports = [
        "--mqtt-port",
        "20911",
        "--http-port",
        "20921",
        "--rpc-port",
        "20931",
    ];
    cluster
        .node_mut(1)
        .start_with(&[&["dev", "--data-dir", &folder][..], &ports].concat());
    let exit = cluster.node_mut(1).wait_exit(START).await;
    assert_eq!(exit.code, Some(1), "{}", exit.log);
    assert!(
        exit.log.contains("20912") && exit.log.contains("node 2 did not start"),
        "{}",
        exit.log
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_chooses_free_ports_for_a_test_and_writes_them_into_a_file() {
    let mut cluster = Setup::nodes(1).build();
    let folder = cluster.node(1).data_dir().to_owned();
    let line = format!(
        "dev --data-dir {} --mqtt-port 0 --http-port 0 --rpc-port 0 --set listener.plant.addr=127.0.0.1:0",
        folder.display()
    );
    cluster
        .node_mut(1)
        .start_with(&Vec::from_iter(line.split(' ')));
    let log = shows(&cluster, "All 3 nodes are ready.").await;
    let text = std::fs::read_to_string(folder.join("ports.json")).expect("a file");
    let ports: BTreeMap<String, [u16; 3]> = serde_json::from_str(&text).expect("JSON");
    let address = |key: &str, node: usize| SocketAddr::from(([127, 0, 0, 1], ports[key][node]));
    let added = address("listener.plant", 2);
    assert!(log.contains(&format!("  {added}  ")), "{log}");
    let mut subscriber = Connect::new(added, "subscriber").open().await;
    subscriber.subscribed("dev", 1).await;
    let publisher = Connect::new(address("mqtt", 0), "publisher").open().await;
    publisher.publish("dev", 1, "x").await.unwrap();
    assert_eq!(subscriber.next_message(SOON).await.topic, "dev");
    cluster.node(1).sigint();
    let exit = cluster.node_mut(1).wait_exit(Duration::from_secs(20)).await;
    assert_eq!(exit.code, Some(0), "{}", exit.log);
}

/// `dev` must use TLS if the members' HTTP API is configured for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_asks_its_members_over_tls() {
    let authority = Authority::new("ca");
    let files = authority.sign("server", "server", &["elsewhere.example"], 1);
    let mut cluster = Setup::nodes(1).build();
    let folder = cluster.node(1).data_dir().display().to_string();
    let certificate = format!("http.tls_certificate={}", files.certificate.display());
    let key = format!("http.tls_key={}", files.key.display());
    let ports = [
        "--mqtt-port",
        "20881",
        "--http-port",
        "20891",
        "--rpc-port",
        "20901",
    ];
    let mut line = vec!["dev", "--nodes", "1", "--data-dir", &folder];
    line.extend(ports);
    line.extend(["--set", &certificate, "--set", &key]);
    cluster.node_mut(1).start_with(&line);
    let log = shows(&cluster, "The node is ready.").await;
    assert!(
        log.contains("curl -k https://127.0.0.1:20891/api/v1/routes"),
        "{log}"
    );
    cluster.node(1).sigint();
    let exit = cluster.node_mut(1).wait_exit(Duration::from_secs(20)).await;
    assert_eq!(exit.code, Some(0), "{}", exit.log);
}
