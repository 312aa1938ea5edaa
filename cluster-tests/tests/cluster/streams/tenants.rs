//! No reader of a stream harms another tenant.

use futures::future::join_all;
use raftmq_cluster_tests::{
    Client, Cluster, Filter, NumberedStream, RawClient, SOON, START, Setup, eventually, kind,
    numbered, packet,
};
use serde_json::{Value, json};

use super::{STREAMS, add_stream, publish_numbers};
use crate::accounts::{User, add_role, add_user, allowing, change, create, remove};

const DENIED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;

async fn small_cluster() -> Cluster {
    let setup = Setup::nodes(3).set("RAFTMQ_NODE_MAX_MEMORY", "256MB");
    setup.start().await
}

async fn suback(client: &Client, filter: &str) -> u8 {
    let codes = client.subscribe(&[Filter::new(filter, 1)]).await;
    codes.expect("SUBACK")[0]
}

/// The stream `all`, and the users north and south. Each has a topic prefix, and these further limits.
async fn two_tenants(cluster: &Cluster, mut limits: Value) -> [User; 2] {
    add_stream(cluster, "all", "t/#").await;
    limits["topic_prefix"] = json!("t/%u/");
    let mut rules = allowing("#");
    let reading = json!({"action": "subscribe", "topic": "$stream/all"});
    rules.as_array_mut().expect("a list").push(reading);
    let role = json!({"name": "tenant", "rules": rules, "limits": limits});
    create(cluster, "roles", role).await;
    [
        add_user(cluster, "north", &["tenant"]).await,
        add_user(cluster, "south", &["tenant"]).await,
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_never_uses_up_the_jobs_of_a_user_with_other_rights() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "all", "dev/#").await;
    let rules = ["dev/%u/#", "$stream/all"].map(|it| json!({"action": "subscribe", "topic": it}));
    create(&cluster, "roles", json!({"name": "own", "rules": rules})).await;
    add_role(&cluster, "every", "dev/#").await;
    let east = add_user(&cluster, "east", &["own"]).await;
    let west = add_user(&cluster, "west", &["own"]).await;
    let ann = add_user(&cluster, "ann", &["every", "own"]).await;
    let stranger = west.connect(&cluster, 3, "west").open().await;
    let writer = ann.connect(&cluster, 1, "writer").open().await;

    let groups = ["$share/a/$stream/all/dev/east/#", "$share/b/$stream/all"];
    assert_eq!(suback(&stranger, groups[0]).await, DENIED);
    for group in groups {
        let worker = east.connect(&cluster, 2, "east").open().await;
        assert_eq!(suback(&worker, group).await, 1);
        worker.disconnect().await;
        assert_eq!(suback(&stranger, group).await, DENIED, "{group}");
    }
    publish_numbers(&writer, "dev/east/1", 0..=49).await;
    for (node, group) in (1..).zip(groups) {
        let mut worker = east
            .connect(&cluster, node, &format!("east-{node}"))
            .open()
            .await;
        assert_eq!(suback(&worker, group).await, 1);
        let jobs = NumberedStream::receive(&mut worker, 49, START).await;
        jobs.assert_exactly(50);
    }

    // Both may read all of this group, until one loses a right.
    let (shared, mut first) = ("$share/c/$stream/all/dev/east/#", writer);
    let mut second = east.connect(&cluster, 3, "east").open().await;
    assert_eq!(
        [suback(&first, shared).await, suback(&second, shared).await],
        [1; 2]
    );
    first.unsubscribe(shared).await.expect("UNSUBACK");
    let blind = json!([{"action": "receive", "topic": "dev/east/secret", "allow": false}]);
    create(&cluster, "roles", json!({"name": "blind", "rules": blind})).await;
    change(&cluster, "/users/east", json!({"add_roles": ["blind"]})).await;
    publish_numbers(&first, "dev/east/secret", 0..=0).await;
    assert_eq!(second.wait_closed(START).await.code, Some(DENIED));
    assert_eq!(suback(&first, shared).await, 1);
    assert_eq!(first.next_message(START).await.topic, "dev/east/secret");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_unlike_workers_that_join_together_one_gets_a_refusal_and_no_subscription() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "all", "dev/#").await;
    let rules = ["dev/%u/#", "$stream/all"].map(|it| json!({"action": "subscribe", "topic": it}));
    create(&cluster, "roles", json!({"name": "own", "rules": rules})).await;
    let mut workers = Vec::new();
    for (node, name) in [(2, "east"), (3, "west")] {
        let user = add_user(&cluster, name, &["own"]).await;
        workers.push(user.connect(&cluster, node, name).open().await);
    }
    for number in 0..10 {
        let group = format!("$share/{number}/$stream/all");
        let codes = join_all(workers.iter().map(|it| suback(it, &group))).await;
        assert!(codes == [1, DENIED] || codes == [DENIED, 1], "{codes:?}");
    }
    let listed = cluster.node(1).http().json("/api/v1/subscriptions").await;
    assert_eq!(listed.as_array().expect("a list").len(), 10, "{listed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_with_equal_rules_for_the_topics_of_a_group_share_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = r##"rules = [
        ["allow", { user = "c" }, "subscribe", ["$stream/all", "dev/open/#", "inbox/c"]],
        ["allow", { user = "d" }, "pubsub", ["dev/open/#", "$stream/all"]],
        ["allow", { user = "e" }, "pubsub", ["dev/closed/#", "$stream/all"]],
        ["allow", "all", "publish"],
        ["deny", "all", "subscribe"],
    ]"##;
    std::fs::write(folder.path().join("rmqtt-acl.toml"), file).expect("a file");
    let cluster = Setup::nodes(3)
        .allow_anonymous()
        .set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string())
        .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", "rmqtt-acl")
        .start()
        .await;
    add_stream(&cluster, "all", "dev/#").await;
    let of_file = |node, name| cluster.connect(node, name).username(name);
    let stranger = of_file(1, "e").open().await;
    let mut logins = vec![of_file(2, "c"), of_file(3, "d")];
    for (node, name) in [(2, "a"), (3, "b")] {
        let rules = ["dev/open/#", "inbox/%u", "$stream/all"]
            .map(|topic| json!({"action": "subscribe", "topic": topic}));
        create(&cluster, "roles", json!({"name": name, "rules": rules})).await;
        logins.push(
            add_user(&cluster, name, &[name])
                .await
                .connect(&cluster, node, name),
        );
    }
    for (number, login) in (0..).zip(logins.clone()) {
        let group = format!("$share/{}/$stream/all", number / 2);
        let mut worker = login.open().await;
        assert_eq!(suback(&worker, &group).await, 1, "{number}");
        assert_eq!(suback(&stranger, &group).await, DENIED);
        let open = format!("dev/open/{number}");
        for topic in ["dev/closed/1", &open] {
            publish_numbers(&stranger, topic, 0..=0).await;
        }
        // The job of the previous worker can come again.
        while worker.next_message(START).await.topic != open {}
        worker.disconnect().await;
    }

    // A working member that loses a right leaves those jobs to the other one.
    let group = "$share/1/$stream/all";
    let mut first = logins[2].clone().open().await;
    assert_eq!(suback(&first, group).await, 1);
    publish_numbers(&stranger, "dev/open/last", 0..=0).await;
    while first.next_message(START).await.topic != "dev/open/last" {}
    let blind = json!([{"action": "receive", "topic": "dev/open/secret", "allow": false}]);
    create(&cluster, "roles", json!({"name": "blind", "rules": blind})).await;
    change(&cluster, "/users/a", json!({"add_roles": ["blind"]})).await;
    publish_numbers(&stranger, "dev/open/secret", 0..=0).await;
    eventually("the member stops", START, async || {
        let log = cluster.node(2).log_text();
        log.contains("a reader gets no messages")
            .then_some(())
            .ok_or(log)
    })
    .await;
    let mut second = logins[3].clone().open().await;
    assert_eq!(suback(&second, group).await, 1);
    while second.next_message(START).await.topic != "dev/open/secret" {}

    // With the same change for the other member, the group goes on.
    change(&cluster, "/users/b", json!({"add_roles": ["blind"]})).await;
    second.disconnect().await;
    let second = logins[3].clone().open().await;
    assert_eq!(suback(&second, group).await, 1);
    second.disconnect().await;
    publish_numbers(&stranger, "dev/open/after", 0..=0).await;
    assert_eq!(first.next_message(START).await.topic, "dev/open/after");
    assert_eq!(suback(&stranger, group).await, DENIED);
}

/// Resumes or begins a persistent session that acknowledges nothing by itself.
async fn raw_session(cluster: &Cluster, user: &User, number: u64) -> RawClient {
    let mut client = RawClient::open(cluster.node(1 + number % 3).mqtt()).await;
    let texts = [&format!("reader-{number}"), &user.name, &user.password];
    let head = [packet::string("MQTT"), vec![4, 0xC0, 0, 0]];
    let body = [head.concat(), texts.map(|it| packet::string(it)).concat()].concat();
    client.send(&packet::framed(0x10, &body)).await;
    assert_eq!(
        client
            .next_frame(START)
            .await
            .expect("CONNACK")
            .connack_code(),
        0
    );
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_leave_stay_within_their_users_limit_and_lose_nothing() {
    const COUNT: u64 = 300;
    let cluster = small_cluster().await;
    let [north, south] = two_tenants(&cluster, json!({"queue_bytes": 1 << 20})).await;
    let away = north.connect(&cluster, 2, "away").persistent().open().await;
    away.subscribed("orders", 1).await;
    away.disconnect().await;
    let office = north.connect(&cluster, 1, "office").open().await;
    publish_numbers(&office, "orders", 0..=499).await;
    let camera = south.connect(&cluster, 1, "camera").open().await;
    let picture = |number| [&[b' '; 4_000][..], b"#", &numbered(number)].concat();
    for number in 0..COUNT {
        assert_eq!(camera.publish("pictures", 1, picture(number)).await, Ok(0));
    }

    for number in 0..80 {
        let mut reader = raw_session(&cluster, &south, number).await;
        reader
            .send(&packet::subscribe(4, 1, "$stream/all@earliest", 1))
            .await;
        for expected in [kind::SUBACK, kind::PUBLISH] {
            let frame = reader.next_frame(START).await.expect("a packet");
            assert_eq!(frame.kind(), expected);
        }
    }
    let sessions = cluster
        .node(1)
        .http()
        .json("/api/v1/clients?username=south")
        .await;
    let queued = |row: &Value| {
        row["mqueue_len"].as_u64().unwrap_or(0) + row["inflight"].as_u64().unwrap_or(0)
    };
    let sessions = sessions.as_array().expect("a list");
    assert_eq!(sessions.len(), 81);
    let held: u64 = sessions.iter().map(queued).sum();
    assert!(held * 4_000 <= 2 << 20, "south holds {held} messages");

    publish_numbers(&office, "orders", 500..=500).await;
    let mut away = north.connect(&cluster, 3, "away").persistent().open().await;
    NumberedStream::receive(&mut away, 500, START)
        .await
        .assert_exactly(501);
    for id in ["reader-0", "reader-79"] {
        let mut reader = south
            .connect(&cluster, 2, id)
            .v4()
            .persistent()
            .open()
            .await;
        for number in 0..COUNT {
            assert!(
                reader.next_message(START).await.payload == picture(number),
                "{id}: {number}"
            );
        }
    }
}

async fn wait_for_groups(cluster: &Cluster, expected: &[&str]) {
    eventually("the groups", START, async || {
        let path = format!("{STREAMS}/all/readers");
        let page = cluster.node(2).http().try_json(&path).await?;
        let rows = page["items"].as_array().into_iter().flatten();
        let users = rows.filter_map(|it| it["username"].as_str());
        let mut users = Vec::from_iter(users);
        users.sort_unstable();
        (users == expected).then_some(()).ok_or(page.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_and_followers_count_for_their_user_and_end_with_it() {
    let cluster = Cluster::start(3).await;
    let [north, south] = two_tenants(&cluster, json!({"stream_groups": 2, "connections": 2})).await;
    let group = |name: &str| format!("$share/{name}/$stream/all");
    let trying = south.connect(&cluster, 1, "trying").open().await;
    let again = south.connect(&cluster, 2, "again").open().await;
    for (client, name, code) in [
        (&trying, "a", 1),
        (&again, "b", 1),
        (&trying, "c", QUOTA_EXCEEDED),
        (&again, "a", 1),
    ] {
        assert_eq!(suback(client, &group(name)).await, code, "{name}");
    }
    let worker = north.connect(&cluster, 3, "worker").open().await;
    assert_eq!(suback(&worker, &group("c")).await, 1);
    wait_for_groups(&cluster, &["north", "south", "south"]).await;

    let url = format!(
        "http://{}{STREAMS}/all/follow",
        cluster.node(1).http_address()
    );
    let mut followers = Vec::new();
    for (user, status) in [(&south, 200), (&south, 200), (&south, 503), (&north, 200)] {
        let request = reqwest::Client::new().get(&url);
        let answer = request
            .basic_auth(&user.name, Some(&user.password))
            .send()
            .await;
        followers.push(answer.expect("an answer"));
        assert_eq!(
            followers.last().map(|it| it.status().as_u16()),
            Some(status)
        );
    }

    change(
        &cluster,
        "/roles/tenant",
        json!({"limits": {"adds_no_groups": true}}),
    )
    .await;
    let second = north.connect(&cluster, 2, "second").open().await;
    assert_eq!(suback(&second, &group("d")).await, QUOTA_EXCEEDED);
    for filter in [&group("c"), "$stream/all"] {
        assert_eq!(suback(&second, filter).await, 1, "{filter}");
    }
    remove(&cluster, "/users/south").await;
    wait_for_groups(&cluster, &["north"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_does_not_fit_is_refused_and_the_granted_ones_are_served() {
    let cluster = small_cluster().await;
    add_stream(&cluster, "all", "t/#").await;
    let filters = Vec::from_iter((0..100).map(|it| Filter::new(&format!("$stream/all/t/{it}"), 1)));
    let subscribed = async |number: u64| {
        let client = cluster.connect(2, &format!("reader-{number}")).open().await;
        let codes = client.subscribe(&filters).await.expect("SUBACK");
        (client, codes)
    };
    let mut all = Vec::new();
    for numbers in Vec::from_iter(0..120).chunks(10) {
        all.extend(join_all(numbers.iter().map(|it| subscribed(*it))).await);
    }
    assert_eq!(all[0].1, [1; 100]);
    assert_eq!(all[119].1, [QUOTA_EXCEEDED; 100]);
    let writer = cluster.connect(1, "writer").open().await;
    publish_numbers(&writer, "t/0", 0..=0).await;
    for (client, codes) in &mut all {
        if codes[0] == 1 {
            assert_eq!(client.next_message(SOON).await.topic, "t/0");
        }
        assert!(client.closed().is_none(), "{}", client.id());
    }
}
