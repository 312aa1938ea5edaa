//! An HTTP server decides on topics. It is slow, fails and changes its mind.

mod fleet;

use super::mistakes::found;
use raftmq_cluster_tests::{
    Client, Cluster, Filter, HookReply, HookRequest, HookServer, SOON, Setup, Will, eventually,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const GO_AUTH: &str = "dialect = 'go-auth'\nhttp_acl_req.url = 'SERVER/access'";
/// Without the server's answer, every topic is denied.
const RULES: &str = "rules = [['deny', 'all', 'pubsub']]";
const NOT_AUTHORIZED: u8 = 0x87;

struct Site {
    cluster: Cluster,
    server: HookServer,
    _folder: TempDir,
}

impl Site {
    async fn start(setup: Setup, file: &str) -> Site {
        let folder = tempfile::tempdir().expect("a folder");
        let mut cluster = setup
            .allow_anonymous()
            .plugins(
                folder.path(),
                "rmqtt-retainer,rmqtt-auth-http",
                &[("rmqtt-acl", RULES)],
            )
            .build();
        let address = cluster.address().port(25_000);
        let file = file.replace("SERVER", &format!("http://{address}"));
        std::fs::write(folder.path().join("rmqtt-auth-http.toml"), file).expect("a file");
        let server = HookServer::start(address).await;
        cluster.start_all();
        cluster.all_ready().await;
        Site {
            cluster,
            server,
            _folder: folder,
        }
    }

    /// Allows all topics that do not begin with this text.
    fn deny(&self, beginning: &'static str) {
        self.server.reply_by(move |request| {
            HookReply::Status(if field(request, "topic").starts_with(beginning) {
                403
            } else {
                200
            })
        });
    }

    async fn explain(&self, topic: &str) -> Value {
        self.cluster
            .node(1)
            .http()
            .json(&format!(
                "/api/v1/routes/explain?topic={topic}&clientid=writer"
            ))
            .await
    }
}

fn field(request: &HookRequest, name: &str) -> String {
    request.events()[0][name]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

async fn next_topic(client: &mut Client) -> String {
    client.next_message(SOON).await.topic
}

#[tokio::test]
async fn the_server_decides_on_messages_filters_wills_and_streams() {
    let site = Site::start(Setup::nodes(1), GO_AUTH).await;
    let http = site.cluster.node(1).http();
    let created = http
        .post(
            "/api/v1/streams",
            &json!({"name": "all", "topics": ["open", "secret"]}),
        )
        .await;
    assert!(created.status < 300, "{created:?}");
    site.deny("secret");
    let mut observer = site.cluster.connect(1, "observer").open().await;
    let filters = ["secret", "$share/g/secret", "$stream/all/secret", "+"]
        .map(|filter| Filter::new(filter, 1));
    assert_eq!(
        observer.subscribe(&filters).await,
        Ok(vec![NOT_AUTHORIZED, NOT_AUTHORIZED, NOT_AUTHORIZED, 1])
    );
    let mut reader = site.cluster.connect(1, "reader").open().await;
    reader.subscribed("$stream/all", 1).await;
    let by_api = http
        .post(
            "/api/v1/mqtt/subscribe",
            &json!({"clientid": "reader", "topics": "secret,more"}),
        )
        .await;
    assert_eq!(by_api.json(), json!({"secret": false, "more": true}));

    let writer = site.cluster.connect(1, "writer").open().await;
    assert_eq!(writer.publish("secret", 1, "x").await, Ok(NOT_AUTHORIZED));
    assert_eq!(writer.publish("open", 2, "x").await, Ok(0));
    assert_eq!(next_topic(&mut observer).await, "open");
    assert_eq!(next_topic(&mut reader).await, "open");
    for (topic, verdict) in [("secret/new", "denied"), ("new", "allowed")] {
        let explained = site.explain(topic).await;
        assert_eq!(
            [&explained["acl"], &explained["acl_source"]],
            [verdict, "rmqtt-auth-http"],
            "{explained}"
        );
    }

    let wild = site.cluster.connect(1, "+").open().await;
    assert_eq!(wild.publish("open", 1, "x").await, Ok(NOT_AUTHORIZED));
    let many = Vec::from_iter((0..5_000).map(|number| Filter::new(&number.to_string(), 0)));
    assert_eq!(
        writer.subscribe(&many).await.map_err(|closed| closed.code),
        Err(Some(0x97))
    );

    let mut mortals = Vec::new();
    for topic in ["secret", "gone"] {
        mortals.push(
            site.cluster
                .connect(1, topic)
                .will(Will::new(topic, "x"))
                .open()
                .await,
        );
    }
    assert_eq!(
        http.json("/api/v1/clients/secret").await["last_will"],
        Value::Null
    );
    site.server.reply_by(|_| HookReply::Close);
    mortals.into_iter().for_each(Client::abort);
    assert_eq!(next_topic(&mut observer).await, "gone");
}

#[tokio::test]
async fn an_outage_neither_allows_nor_loses() {
    let site = Site::start(Setup::nodes(1), GO_AUTH).await;
    let http = site.cluster.node(1).http();
    let sleeper = site.cluster.connect(1, "sleeper").persistent();
    let awake = sleeper.clone().open().await;
    awake.subscribed("a/#", 1).await;
    awake.subscribed("b/#", 1).await;
    awake.disconnect().await;
    assert_eq!(
        http.put("/api/v1/plugins/1/rmqtt-acl/config/reload")
            .await
            .status,
        200
    );
    let writer = site.cluster.connect(1, "writer").v4().open().await;
    for topic in ["a/before", "b/before"] {
        assert_eq!(writer.publish(topic, 1, "x").await, Ok(0));
    }

    site.server.answer(503);
    assert_eq!(site.explain("b/during").await["acl"], "not_checked");
    writer
        .submit("b/during", 0, false, "x")
        .await
        .expect("a connection");
    assert!(
        writer.publish("b/before", 1, "x").await.is_err(),
        "no PUBACK"
    );
    let late = site.cluster.connect(1, "late").open().await;
    assert_eq!(
        late.subscribe(&[Filter::new("#", 0)])
            .await
            .map_err(|closed| closed.code),
        Err(Some(0x89))
    );
    assert_eq!(
        sleeper
            .clone()
            .try_open()
            .await
            .err()
            .and_then(|refused| refused.code),
        Some(0x88)
    );
    assert_eq!(
        http.json("/api/v1/metrics/sum").await["messages.dropped.unchecked"],
        1
    );
    let words = format!(
        "the access server http://{} has given no valid answer",
        site.cluster.address().port(25_000)
    );
    let until_named = async |count: usize| {
        eventually("the doctor follows the server", SOON, async || {
            let warnings = found(http, "warning").await;
            (warnings.matches(&words).count() == count)
                .then_some(())
                .ok_or(warnings)
        })
        .await;
    };
    until_named(1).await;

    // The server returns with a wrong denial, and then corrects it.
    site.deny("a/");
    let mut awake = sleeper.clone().open().await;
    assert_eq!(next_topic(&mut awake).await, "b/before");
    let writer = site.cluster.connect(1, "writer").open().await;
    awake.expect_no_more(&writer, "b/fence").await;
    awake.disconnect().await;
    until_named(0).await;
    site.deny("nothing");
    let mut awake = sleeper.open().await;
    while next_topic(&mut awake).await != "a/before" {}
}

#[tokio::test]
async fn a_login_gives_the_topic_prefix_and_the_server_sees_topics_without_it() {
    let file = "dialect = 'emqx5'\ntopic_prefix = '${client_attrs.site}/'
        http_auth_req = { url = 'SERVER/login', params = { user = '${username}' } }
        http_acl_req = { url = 'SERVER/access', params = { topic = '${topic}', site = '${client_attrs.site}' } }";
    let site = Site::start(Setup::nodes(1), file).await;
    site.server.reply_by(|request| {
        HookReply::Text(match &*field(request, "user") {
            "ann" => r#"{"result":"allow","client_attrs":{"site":"north"}}"#,
            "bob" => r#"{"result":"allow","client_attrs":{"site":"south"}}"#,
            _ => r#"{"result":"allow"}"#,
        })
    });
    let connect = |id, user| site.cluster.connect(1, id).username(user);
    assert!(connect("eve", "eve").try_open().await.is_err());
    let mut ann = connect("ann", "ann").open().await;
    let mut bob = connect("bob", "bob").open().await;
    let pump = connect("pump", "ann")
        .will(Will::new("gone", "x"))
        .open()
        .await;
    ann.subscribed("#", 1).await;
    bob.subscribed("#", 1).await;
    let earlier = site.server.requests();
    for _ in 0..3 {
        assert_eq!(pump.publish("state", 1, "x").await, Ok(0));
        assert_eq!(next_topic(&mut ann).await, "state");
    }
    assert_eq!(
        site.server.taken()[earlier..],
        [json!({"topic": "state", "site": "north"})]
    );
    pump.abort();
    assert_eq!(next_topic(&mut ann).await, "gone");
    let posted = site
        .cluster
        .node(1)
        .http()
        .post(
            "/api/v1/mqtt/publish",
            &json!({"topic": "south/first", "payload": "x"}),
        )
        .await;
    assert_eq!(posted.status, 200, "{posted:?}");
    assert_eq!(next_topic(&mut bob).await, "first");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_address_of_the_login_server_is_named_with_its_status() {
    let site = Site::start(Setup::nodes(1), "http_auth_req.url = 'SERVER/typo'").await;
    site.server.answer(404);
    for client_id in ["a", "b", "c"] {
        let connect = site
            .cluster
            .connect(1, client_id)
            .username("ann")
            .password("right");
        assert_eq!(crate::accounts::refusal(connect).await, Some(0x86));
    }
    crate::diagnostics::prints(
        &site.cluster,
        "clients a --history",
        &["rmqtt-auth-http", "status 404", "check the url"],
    )
    .await;
    crate::diagnostics::prints(&site.cluster, "doctor", &["admits nobody", "404 Not Found"]).await;
    assert!(site.cluster.node(1).log_text().contains("status 404"));
}
