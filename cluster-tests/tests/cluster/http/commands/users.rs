//! A user publishes over HTTP with the rights of its roles.

use raftmq_cluster_tests::{Client, Cluster, Http, Setup};
use serde_json::json;

use super::{expect, publish, request, verdict};
use crate::diagnostics::{printed, prints};

const PASSWORD: &str = "correct horse";

/// A cluster with the user `shop`, whose role has these options, and a client that gets all messages.
async fn cluster_with_shop(options: &str) -> (Cluster, Http, Client) {
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let line = format!("role add shop --publishes-over-http true {options}");
    prints(&cluster, &line, &["Added role shop"]).await;
    add_user(&cluster, "shop", "shop").await;
    let observer = cluster.connect(1, "observer").open().await;
    observer.subscribed("#", 1).await;
    let http = cluster.node(1).http().with_login("shop", PASSWORD);
    (cluster, http, observer)
}

async fn add_user(cluster: &Cluster, name: &str, role: &str) {
    let user = json!({"name": name, "password": PASSWORD, "roles": [{"name": role}]});
    let added = cluster
        .node(1)
        .http()
        .post("/api/v1/accounts/users", &user)
        .await;
    assert_eq!(added.status, 200, "{added:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_publishes_under_its_name_prefix_and_rules_and_nothing_else() {
    let (cluster, shop, mut observer) =
        cluster_with_shop("--topic-prefix north/ --allow-publish lock/#").await;
    printed(&cluster, "stream add all --topic north/#").await;
    for (body, expected) in [
        (
            json!({"topics": "lock/1,alarm", "payload": "a"}),
            "403 forbidden",
        ),
        (
            json!({"topic": "$delayed/1/alarm", "payload": "b"}),
            "403 forbidden",
        ),
        (
            json!({"topic": "lock/1", "payload": "c", "clientid": "pump"}),
            "403 forbidden",
        ),
        (
            json!({"topic": "lock/1", "payload": "d", "clientid": "shop", "qos": 1}),
            "200 -",
        ),
    ] {
        assert_eq!(verdict(&publish(&shop, &body).await), expected, "{body}");
    }
    expect(&mut observer, &["north/lock/1 d"]).await;
    prints(
        &cluster,
        "stream read all",
        &[r#""clientid":"shop","username":"shop""#],
    )
    .await;

    let body = json!({"topic": "lock/1", "payload": "e", "qos": 1});
    assert_eq!(
        verdict(&publish(&shop.with_key("k"), &body).await),
        "200 new"
    );
    let of_token = publish(&cluster.node(1).http().with_key("k"), &body).await;
    assert_eq!(verdict(&of_token), "200 new", "keys belong to their caller");
    expect(&mut observer, &["north/lock/1 e", "lock/1 e"]).await;

    let guess = shop.with_login("shop", "wrong");
    assert_eq!(verdict(&publish(&guess, &body).await), "401 unauthorized");
    let of_proxy = shop.with_login("proxy", "any");
    assert_eq!(
        verdict(&publish(&of_proxy, &body).await),
        "200 -",
        "this API is open"
    );
    let from_afar = shop.as_other_machine();
    assert_eq!(verdict(&publish(&from_afar, &body).await), "200 -");
    assert_eq!(
        verdict(&from_afar.get("/api/v1/clients").await),
        "403 not_local"
    );
    printed(&cluster, "role add device --allow #").await;
    add_user(&cluster, "pump", "device").await;
    let pump = shop.with_login("pump", PASSWORD);
    assert!(
        publish(&pump, &body)
            .await
            .body
            .contains("publishes_over_http")
    );
    printed(&cluster, "ban username shop").await;
    assert_eq!(verdict(&publish(&shop, &body).await), "403 forbidden");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_quotas_of_a_role_count_for_its_requests() {
    let (cluster, shop, _observer) =
        cluster_with_shop("--allow-publish # --retained-bytes 2KiB --delayed-messages 1").await;
    let retained =
        |topic| json!({"topic": topic, "payload": "x".repeat(1_200), "retain": true, "qos": 1});
    assert_eq!(verdict(&publish(&shop, &retained("a")).await), "200 -");
    assert!(
        publish(&shop, &retained("b"))
            .await
            .body
            .contains("retained_bytes")
    );
    let delayed = json!({"topic": "$delayed/600/a", "payload": "x"});
    assert_eq!(verdict(&publish(&shop, &delayed).await), "200 -");
    assert_eq!(verdict(&publish(&shop, &delayed).await), "503 not_kept");

    printed(&cluster, "role set shop --messages-per-second 1").await;
    let topics = Vec::from_iter((0..100).map(|number| number.to_string())).join(",");
    let many = json!({"topics": topics, "payload": "x"});
    assert_eq!(verdict(&publish(&shop, &many).await), "200 -");
    assert_eq!(
        verdict(&publish(&shop, &many).await),
        "429 too_many_requests"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_gets_only_a_reply_that_it_may_receive_at_that_time() {
    let options = "--topic-prefix north/ --allow-publish lock/do --allow-subscribe lock/reply --connections 1";
    let (cluster, shop, mut device) = cluster_with_shop(options).await;
    let body = |reply_topic| {
        json!({"topic": "lock/do", "reply_topic": reply_topic, "payload": reply_topic, "correlate": false,
            "timeout_seconds": 30})
    };
    assert_eq!(
        verdict(&request(&shop, &body("secret")).await),
        "403 forbidden"
    );
    let allowed = body("lock/reply");
    for (line, expected) in [
        ("role list", "200 -"),
        ("role set shop --remove-rule lock/reply", "403 forbidden"),
    ] {
        let answering = async {
            expect(&mut device, &["north/lock/do lock/reply"]).await;
            assert_eq!(
                verdict(&request(&shop, &allowed).await),
                "429 too_many_waiting"
            );
            printed(&cluster, line).await;
            device
                .publish("north/lock/reply", 1, "open")
                .await
                .expect("a PUBACK");
            expect(&mut device, &["north/lock/reply open"]).await;
        };
        let (answer, ()) = tokio::join!(request(&shop, &allowed), answering);
        assert_eq!(verdict(&answer), expected, "{answer:?}");
    }
}
