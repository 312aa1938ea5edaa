//! Invalid configuration files, reloads, and the reserved client identifier of a bridge.

use raftmq_cluster_tests::{Connect, Mosquitto, SOON, eventually};

use super::{Bridged, EGRESS, INGRESS, subscribed};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_is_atomic_and_applies_only_the_differences() {
    let mut bridged = Bridged::build(1, EGRESS);
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    let server = mosquitto.address();
    bridged.write(EGRESS, server, "", &[("a", "x"), ("b", "y")]);
    bridged.run().await;
    bridged.runner(EGRESS, &[1]).await;
    bridged.write(EGRESS, server, "keepalive = 'soon'", &[("a", "x")]);
    let (status, body) = bridged.command(1, EGRESS, "config/reload").await;
    assert_eq!(status, 400, "{body}");
    assert!(
        body.contains("line 1") && body.contains("keepalive"),
        "{body}"
    );
    let mut far = subscribed(Connect::new(server, "far"), "#").await;
    let publisher = bridged.cluster.connect(1, "publisher").open().await;
    assert!(publisher.publish("b", 1, "0").await.is_ok());
    assert_eq!(
        far.next_message(SOON).await.topic,
        "y",
        "the old settings hold"
    );
    bridged.write(EGRESS, server, "", &[("a", "x"), ("c", "z")]);
    let (status, body) = bridged.command(1, EGRESS, "config/reload").await;
    assert_eq!(status, 200, "{body}");
    eventually(
        "the new entry is at work, and the old one gone",
        SOON,
        async || {
            let path = "/api/v1/subscriptions";
            let rows = bridged.cluster.node(1).http().try_json(path).await?;
            let topics: Vec<_> = rows.as_array().into_iter().flatten().collect();
            let has = |topic: &str| topics.iter().any(|row| row["topic"] == topic);
            (has("a") && has("c") && !has("b"))
                .then_some(())
                .ok_or(rows.to_string())
        },
    )
    .await;
    assert!(publisher.publish("c", 1, "0").await.is_ok());
    assert_eq!(far.next_message(SOON).await.topic, "z");
    let (status, body) = bridged.command(1, EGRESS, "unload").await;
    assert_eq!(status, 200, "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_would_loop_messages_is_refused_with_the_line() {
    let mut bridged = Bridged::build(1, EGRESS);
    let server = bridged.remote();
    let v4 = "mqtt_ver = 'v4'";
    bridged.write(EGRESS, server, v4, &[("#", "${local.topic}")]);
    bridged.write(INGRESS, server, v4, &[("#", "${remote.topic}")]);
    bridged.run().await;
    let (status, body) = bridged.command(1, INGRESS, "load").await;
    assert_eq!(status, 400, "{body}");
    assert!(
        body.contains("line 6") && body.contains("come back"),
        "{body}"
    );
    bridged.write(INGRESS, server, v4, &[("#", "far/${remote.topic}")]);
    bridged.write(EGRESS, server, v4, &[("near/#", "${local.topic}")]);
    let (status, body) = bridged.command(1, EGRESS, "config/reload").await;
    assert_eq!(status, 200, "{body}");
    let (status, body) = bridged.command(1, INGRESS, "load").await;
    assert_eq!(status, 200, "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_client_can_use_the_identifier_of_a_bridge() {
    let mut bridged = Bridged::build(1, EGRESS);
    bridged.write(EGRESS, bridged.remote(), "", &[("#", "${local.topic}")]);
    bridged.run().await;
    let id = eventually("it runs", SOON, async || {
        let entry = bridged.entry(1, EGRESS).await?;
        let id = entry["clientid"].as_str().map(str::to_owned);
        id.filter(|_| entry["role"] == "running")
            .ok_or(entry.to_string())
    })
    .await;
    let refused = bridged
        .cluster
        .connect(1, &id)
        .persistent()
        .try_open()
        .await;
    let refused = refused.err().expect("refused");
    assert_eq!(refused.code, Some(0x85), "{refused:?}");
    let entry = bridged.entry(1, EGRESS).await.expect("it");
    assert_eq!(entry["role"], "running", "{entry}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_words_of_a_refusing_broker_reach_only_the_log() {
    use raftmq_cluster_tests::{RawClient, START, packet};

    const WORDS: &str = "no user zq7";
    let mut bridged = Bridged::build(1, EGRESS);
    let listener = tokio::net::TcpListener::bind(bridged.remote())
        .await
        .expect("our own port");
    bridged.write(EGRESS, bridged.remote(), "mqtt_ver = 'v5'", &[("a", "x")]);
    bridged.run().await;
    tokio::spawn(async move {
        let reason = [&[0x1F][..], &packet::string(WORDS)].concat();
        let connack = packet::framed(
            0x20,
            &[&[0, 0x87, reason.len() as u8], &reason[..]].concat(),
        );
        while let Ok((stream, _)) = listener.accept().await {
            let mut bridge = RawClient::over(stream);
            bridge.next_frame(START).await;
            bridge.send(&connack).await;
        }
    });
    let entry = eventually("the refusal", START, async || {
        let entry = bridged.entry(1, EGRESS).await?.to_string();
        entry
            .contains("NotAuthorized")
            .then(|| entry.clone())
            .ok_or(entry)
    })
    .await;
    let node = bridged.cluster.node(1);
    let (doctor, metrics) = tokio::join!(
        node.http().get("/api/v1/cluster/doctor"),
        node.http().get("/metrics")
    );
    for text in [entry, doctor.body, metrics.body] {
        assert!(!text.contains("zq7"), "{text}");
    }
    assert!(node.log_text().contains(WORDS));
}
