//! Streams over HTTP: changes, pages, events, readers, metrics, and the rights of tokens and users.

use raftmq_cluster_tests::{Cluster, START, Setup, eventually, within};
use reqwest::{RequestBuilder, Response};
use serde_json::{Value, json};

use super::{STREAMS, add_stream, add_stream_with, publish_numbers, read_all, wait_for_last};
use crate::accounts::{add_user, change, create, remove};

const S: &str = "/api/v1/streams/s";

fn get(cluster: &Cluster, node: u64, path: &str) -> RequestBuilder {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .build();
    let address = cluster.node(node).http_address();
    client
        .expect("a client")
        .get(format!("http://{address}{path}"))
}

async fn send(request: RequestBuilder) -> Response {
    within("an answer", START, request.send())
        .await
        .expect("an answer")
}

/// The topics of a page, or the status of its refusal.
async fn topics(request: RequestBuilder) -> Result<Vec<String>, u16> {
    let response = send(request).await;
    if response.status() != 200 {
        return Err(response.status().as_u16());
    }
    let page: Value = serde_json::from_str(&response.text().await.expect("a body")).expect("JSON");
    let items = page["items"].as_array().expect("a list").iter();
    Ok(items
        .map(|it| it["topic"].as_str().expect("a topic").to_owned())
        .collect())
}

struct Events {
    response: Response,
    unread: String,
}

impl Events {
    async fn open(request: RequestBuilder) -> Events {
        let response = send(request).await;
        assert_eq!(response.status(), 200);
        Events {
            response,
            unread: String::new(),
        }
    }

    /// The name and the data of the next event.
    async fn next(&mut self) -> (String, Value) {
        loop {
            while let Some(end) = self.unread.find("\n\n") {
                let block: String = self.unread.drain(..end + 2).collect();
                let field = |name| block.lines().find_map(|line| line.strip_prefix(name));
                if let (Some(name), Some(data)) = (field("event: "), field("data: ")) {
                    return (name.to_owned(), serde_json::from_str(data).expect("JSON"));
                }
            }
            let chunk = within("an event", START, self.response.chunk()).await;
            self.unread +=
                &String::from_utf8_lossy(&chunk.expect("a connection").expect("more events"));
        }
    }

    async fn expect_numbers(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            let (name, data) = self.next().await;
            assert_eq!((&*name, &data["sequence"]), ("message", &json!(number)));
        }
    }

    async fn expect_end(&mut self, code: &str) {
        let (name, data) = self.next().await;
        assert_eq!((&*name, &data["code"]), ("ended", &json!(code)), "{data}");
    }
}

/// Publishes one message to each topic. All of them enter the stream `s`, which is empty.
async fn fill(cluster: &Cluster, topics: &[&str]) {
    for topic in topics {
        let message = json!({"topic": topic, "payload": "x", "qos": 1});
        let answer = cluster
            .node(1)
            .http()
            .post("/api/v1/mqtt/publish", &message)
            .await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    wait_for_last(cluster, 1, "s", topics.len() as u64).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_changes_a_stream_and_the_audit_trail_has_each_change() {
    let cluster = Cluster::start(3).await;
    let added = add_stream(&cluster, "s", "t/#").await;
    assert_eq!(
        (&added["max_bytes"], &added["max_age_seconds"]),
        (&json!(1 << 30), &json!(604_800))
    );
    let (two, three) = (cluster.node(2).http(), cluster.node(3).http());
    for (definition, code) in [
        (json!({"name": "s", "topics": ["a"]}), "stream_exists"),
        (json!({"name": "a/b", "topics": ["a"]}), "invalid_stream"),
        (json!({"name": "x", "topics": ["a#"]}), "invalid_stream"),
        (
            json!({"name": "x", "topics": ["a"], "max_size": 1}),
            "invalid_json",
        ),
    ] {
        assert_eq!(two.post(STREAMS, &definition).await.json()["code"], code);
    }
    let message = json!({
        "topic": "t/a", "payload": "/wA=", "encoding": "base64", "qos": 1, "clientid": "me",
        "properties": {"content_type": "x/y", "user_properties": [["a", "b"]]},
    });
    assert_eq!(two.post("/api/v1/mqtt/publish", &message).await.status, 200);
    let page = three
        .json(&format!("{S}/messages?_consistency=leader"))
        .await;
    for (field, value) in message.as_object().expect("an object") {
        assert_eq!(&page["items"][0][field], value, "{page}");
    }
    let changed = two
        .put_json(S, &json!({"max_bytes": 1_u64 << 60}))
        .await
        .json();
    assert_eq!(changed["topics"], json!(["t/#"]));
    assert!(
        changed["warnings"].to_string().contains("disk"),
        "{changed}"
    );
    assert_eq!(three.delete(&format!("{S}/messages")).await.status, 200);
    let emptied = two.json(&format!("{S}?_consistency=leader")).await;
    assert_eq!(
        (&emptied["messages"], &emptied["last_sequence"]),
        (&json!(0), &json!(1))
    );
    assert_eq!(three.delete(S).await.status, 200);
    assert_eq!(two.get(S).await.json()["code"], "unknown_stream");
    let audit = two.get("/api/v1/accounts/audit").await.body;
    for verb in ["created", "changed", "emptied", "deleted"] {
        assert_eq!(
            audit.matches(&format!("{verb} stream")).count(),
            1,
            "{audit}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listener_goes_from_history_into_live_messages_and_resumes_on_another_node() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "t/#").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_numbers(&publisher, "t/a", 1..=600).await;
    let follow = format!("{S}/follow?from=earliest");
    let mut first = Events::open(get(&cluster, 2, &follow)).await;
    publish_numbers(&publisher, "t/b", 601..=620).await;
    first.expect_numbers(1..=620).await;
    let resume = |last: &str| get(&cluster, 3, &follow).header("last-event-id", last);
    let mut second = Events::open(resume("610")).await;
    second.expect_numbers(611..=620).await;
    assert_eq!(send(resume("621")).await.status(), 400);

    let all = read_all(&cluster, 3, "s").await;
    let time = all[600]["time"].as_str().expect("a time");
    let of_that_time = all
        .iter()
        .filter(|it| it["time"] == time && it["topic"] == "t/b");
    let by_time = get(
        &cluster,
        3,
        &format!("{S}/messages?from={time}&until={time}&topic=t/b"),
    );
    assert_eq!(
        topics(by_time).await.expect("a page").len(),
        of_that_time.count()
    );

    let http = cluster.node(3).http();
    assert_eq!(http.delete(&format!("{S}/messages")).await.status, 200);
    let mut late = Events::open(resume("600")).await;
    assert_eq!(late.next().await, ("gap".to_owned(), json!({"count": 20})));
    assert_eq!(http.delete(S).await.status, 200);
    first.expect_end("unknown_stream").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_is_reported_before_it_loses_messages_and_can_be_moved() {
    let cluster = Cluster::start(1).await;
    add_stream_with(
        &cluster,
        json!({"name": "s", "topics": ["t"], "max_bytes": 65_536}),
    )
    .await;
    let (http, readers) = (cluster.node(1).http(), format!("{S}/readers"));
    let seek = async |kind: &str, name: &str, from: &str| {
        let wish = json!({"kind": kind, "name": name, "from": from});
        http.put_json(&readers, &wish).await.status
    };
    assert_eq!(seek("group", "g\"", "earliest").await, 200);
    assert_eq!(seek("group", "a/b", "earliest").await, 400);
    assert_eq!(seek("session", "nobody", "earliest").await, 404);
    let publisher = cluster.connect(1, "publisher").open().await;
    let publish = async |count| {
        for _ in 0_u32..count {
            assert_eq!(publisher.publish("t", 1, vec![b'x'; 1_000]).await, Ok(0));
        }
    };
    publish(55).await;
    wait_for_last(&cluster, 1, "s", 55).await;
    let slow = &http.json(&readers).await["items"][0];
    assert_eq!(
        json!([
            slow["lag"],
            slow["missed"],
            slow["at_risk"],
            slow["connected"]
        ]),
        json!([55, 0, true, false])
    );
    let metrics = http.get("/metrics").await.body;
    let lag = r#"raftmq_stream_reader_lag_messages{node="1",stream="s",kind="group",reader="g\"",filter=""} 55"#;
    assert!(metrics.contains(lag), "{metrics}");
    let ratio = metrics
        .lines()
        .find_map(|line| line.strip_prefix(r#"raftmq_stream_backlog_ratio{node="1",stream="s"} "#));
    assert!((0.8..1.0).contains(&ratio.expect("a ratio").parse::<f64>().expect("a number")));
    assert!(
        http.get("/api/v1/cluster/doctor")
            .await
            .body
            .contains("stream_reader_at_risk")
    );

    publish(20).await;
    let lost = &wait_for_last(&cluster, 1, "s", 75).await["lost_unread"];
    assert_ne!(lost, 0);
    assert_eq!(&http.json(&readers).await["items"][0]["missed"], lost);
    assert_eq!(seek("group", "g\"", "74").await, 200);
    let moved = &http.json(&readers).await["items"][0];
    assert_eq!(
        json!([moved["position"], moved["lag"], moved["at_risk"]]),
        json!([74, 2, false])
    );

    for (id, filter) in [
        ("archive", "$stream/s"),
        ("member", "$share/live/$stream/s@latest/t"),
    ] {
        let client = cluster.connect(1, id).persistent().open().await;
        client.subscribed(filter, 1).await;
        eventually("a connected reader", START, async || {
            let list = http.json(&readers).await;
            let mut items = list["items"].as_array().expect("a list").iter();
            items
                .any(|it| it["connected"] == true && (it["name"] == "live") == (id == "member"))
                .then_some(())
                .ok_or(list.to_string())
        })
        .await;
        client.disconnect().await;
    }
    assert_eq!(seek("session", "archive", "70").await, 200);
    let slowest = http.json(&format!("{readers}?limit=1")).await;
    assert_eq!(
        json!([
            slowest["items"][0]["name"],
            slowest["count"],
            slowest["has_more"]
        ]),
        json!(["archive", 3, true])
    );
    for status in [200, 404] {
        assert_eq!(
            http.delete(&format!("{readers}?kind=group&name=g%22"))
                .await
                .status,
            status
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_refuses_publishers_says_so() {
    let cluster = Cluster::start(1).await;
    add_stream_with(
        &cluster,
        json!({"name": "s", "topics": ["t"], "max_bytes": 65_536, "when_full": "refuse"}),
    )
    .await;
    let publisher = cluster.connect(1, "publisher").open().await;
    within("a refusal", START, async {
        while publisher.publish("t", 1, vec![b'x'; 3_000]).await != Ok(0x97) {}
    })
    .await;
    let http = cluster.node(1).http();
    let metrics = http.get("/metrics").await.body;
    for name in ["refusing", "refused_total"] {
        let line = format!("raftmq_stream_{name}{{node=\"1\",stream=\"s\"}} 1\n");
        assert!(metrics.contains(&line), "{metrics}");
    }
    assert!(http.get(S).await.body.contains("refuses publishers"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_gets_only_the_messages_that_its_roles_allow() {
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    add_stream(&cluster, "s", "#").await;
    fill(&cluster, &["a/1", "a/secret", "b/1", "tenants/tom/x"]).await;
    let may = |topic: &str| json!({"action": "subscribe", "topic": topic});
    let secret = json!({"action": "receive", "topic": "a/secret", "allow": false});
    create(
        &cluster,
        "roles",
        json!({"name": "a", "rules": [may("$stream/s"), may("a/#"), secret]}),
    )
    .await;
    create(
        &cluster,
        "roles",
        json!({"name": "all", "rules": [may("#")]}),
    )
    .await;
    let limits = json!({"topic_prefix": "tenants/%u/"});
    let tenant = json!({"name": "tenant", "rules": [may("$stream/s"), may("#")], "limits": limits});
    create(&cluster, "roles", tenant).await;
    let ann = add_user(&cluster, "ann", &["a"]).await;
    let bob = add_user(&cluster, "bob", &["all"]).await;
    let tom = add_user(&cluster, "tom", &["tenant"]).await;
    let (messages, follow) = (format!("{S}/messages"), format!("{S}/follow"));
    let of = |name: &str, password: &str, path: &str| {
        get(&cluster, 1, path).basic_auth(name, Some(password))
    };
    assert_eq!(
        topics(of("ann", &ann.password, &messages)).await,
        Ok(vec!["a/1".into()])
    );
    assert_eq!(
        topics(of("tom", &tom.password, &format!("{messages}?topic=x"))).await,
        Ok(vec!["x".into()])
    );
    assert_eq!(topics(of("bob", &bob.password, &messages)).await, Err(403));
    assert_eq!(topics(of("ann", "wrong", &messages)).await, Err(401));
    // MQTT would admit this name, because nothing checks it.
    assert_eq!(topics(of("stranger", "any", &messages)).await, Err(401));

    let mut of_ann = Events::open(of("ann", &ann.password, &follow)).await;
    let mut of_tom = Events::open(of("tom", &tom.password, &follow)).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for topic in ["b/2", "a/secret", "a/2"] {
        assert_eq!(publisher.publish(topic, 1, "x").await, Ok(0));
    }
    of_ann.expect_numbers([7]).await;
    change(&cluster, "/users/ann", json!({"roles": ["all"]})).await;
    of_ann.expect_end("forbidden").await;
    remove(&cluster, "/users/tom").await;
    of_tom.expect_end("unauthorized").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_opens_only_messages_and_a_read_only_token_all_but_messages() {
    let folder = tempfile::tempdir().expect("a folder");
    let rules = "rules = [['allow', { user = 'ann', password = 'pw' }, 'connect'], ['allow', 'all', 'connect'], \
        ['allow', { user = 'ann' }, 'subscribe', ['$stream/s', 'a/#']], ['deny', 'all']]";
    let setup = Setup::nodes(1).plugins(folder.path(), "rmqtt-acl", &[("rmqtt-acl", rules)]);
    let cluster = setup.start().await;
    add_stream(&cluster, "s", "#").await;
    fill(&cluster, &["a/1", "b/1"]).await;
    let token = |created: Value| created["token"].as_str().expect("a token").to_owned();
    let full = token(create(&cluster, "tokens", json!({"name": "admin"})).await);
    let admin = cluster.node(1).http().clone().with_token(&full);
    let viewer = json!({"name": "viewer", "scope": "read_only"});
    let viewer = token(admin.post("/api/v1/accounts/tokens", &viewer).await.json());
    let viewer = cluster.node(1).http().clone().with_token(&viewer);
    let messages = format!("{S}/messages");
    let of_ann =
        |password: &str, path: &str| get(&cluster, 1, path).basic_auth("ann", Some(password));
    assert_eq!(
        topics(of_ann("pw", &messages)).await,
        Ok(vec!["a/1".into()])
    );
    assert_eq!(topics(of_ann("other", &messages)).await, Err(401));
    assert_eq!(topics(get(&cluster, 1, &messages)).await, Err(401));
    for path in [STREAMS, S, &format!("{S}/readers")] {
        assert_eq!(send(of_ann("pw", path)).await.status(), 401, "{path}");
        assert_eq!(viewer.get(path).await.status, 200, "{path}");
    }
    let (client, request) = of_ann("pw", &messages).build_split();
    let mut emptying = request.expect("a request");
    *emptying.method_mut() = reqwest::Method::DELETE;
    assert_eq!(
        client.execute(emptying).await.expect("an answer").status(),
        401
    );
    assert_eq!(viewer.get(&messages).await.status, 403);
    assert_eq!(viewer.get(&format!("{S}/follow")).await.status, 403);
    assert_eq!(viewer.delete(S).await.status, 403);
    assert_eq!(admin.json(&messages).await["items"][1]["topic"], "b/1");
}
