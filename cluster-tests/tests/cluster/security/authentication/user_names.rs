//! A client is either anonymous or has a user name that must be authenticated.

use super::{
    BAD_CREDENTIALS, HTTP, JWT, JWT_FILE, NOT_AUTHORIZED, SERVER_PORT, auth_server, good_token,
    plugins_folder, refused, setup, startups,
};
use raftmq_cluster_tests::{Cluster, RawClient, SOON, Setup, packet};
use serde_json::json;
use tokio::net::TcpListener;

/// The return code for an MQTT 3.1.1 client whose user name is there and empty.
async fn connack_for_an_empty_name(cluster: &Cluster) -> u8 {
    let header = [&packet::string("MQTT")[..], &[4, 0b1000_0010, 0, 30]].concat();
    let body = [header, packet::string("c"), packet::string("")].concat();
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    client.send(&packet::framed(0x10, &body)).await;
    let connack = client.next_frame(SOON).await.expect("CONNACK");
    connack.connack_code()
}

fn open(setup: Setup) -> Setup {
    setup.allow_anonymous()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claiming_the_name_admin_does_not_authenticate_a_client() {
    let folder = plugins_folder(JWT, &format!("{JWT_FILE}validate_claims.sub = '%u'"));
    let rules = r#"rules = [
        ["allow", { user = "admin" }, "pubsub", ["secret/#"]],
        ["deny", "all", "pubsub", ["secret/#"]],
        ["allow", "all", "connect"],
        ["allow", "all"],
    ]"#;
    std::fs::write(folder.path().join("rmqtt-acl.toml"), rules).expect("a file");
    let plugins = format!("{},rmqtt-acl", startups(JWT));
    let cluster = open(setup(1, folder.path(), &plugins)).start().await;
    let admin = || cluster.connect(1, "c").username("admin");
    assert_eq!(refused(admin().password("")).await, NOT_AUTHORIZED);
    assert_eq!(refused(admin().password("x")).await, BAD_CREDENTIALS);
    let [of_eve, of_admin] = ["eve", "admin"].map(|user| good_token("c", &json!({"sub": user})));
    assert_eq!(refused(admin().password(&of_eve)).await, BAD_CREDENTIALS);
    admin().password(&of_admin).open().await;
    // Anonymous clients are admitted, also with an empty user name.
    cluster.connect(1, "c").open().await;
    assert_eq!(connack_for_an_empty_name(&cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_only_enhanced_authentication_can_prove_is_refused_without_it() {
    let folder = plugins_folder("raftmq-auth-scram", "");
    let plugins = startups("raftmq-auth-scram");
    let cluster = open(setup(1, folder.path(), &plugins)).start().await;
    let alice = cluster.connect(1, "c").username("alice").password("x");
    assert_eq!(refused(alice).await, NOT_AUTHORIZED);
    cluster.connect(1, "c").open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_anonymous_access_neither_a_made_up_nor_an_empty_name_is_enough() {
    let cluster: Cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "false")
        .start()
        .await;
    let eve = cluster.connect(1, "c").username("eve").password("x");
    assert_eq!(refused(eve).await, NOT_AUTHORIZED);
    assert_eq!(refused(cluster.connect(1, "c")).await, NOT_AUTHORIZED);
    assert_eq!(connack_for_an_empty_name(&cluster).await, 5);
}

/// The mock server refuses every client without a password.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_rmqtt_compatibility_mode_no_server_is_asked_about_anonymous_clients() {
    for (compatibility, is_admitted) in [("off", false), ("rmqtt", true)] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let setup = open(setup(1, folder.path(), &startups(HTTP)));
        let mut cluster = setup
            .set("RAFTMQ_NODE_COMPATIBILITY", compatibility)
            .build();
        let address = cluster.address().port(SERVER_PORT);
        let text = format!(
            "http_auth_req.url = 'http://{address}/auth'
             http_auth_req.params = {{ password = '%P', username = '%u', z = 'end' }}"
        );
        std::fs::write(folder.path().join(format!("{HTTP}.toml")), text).expect("a file");
        let listener = TcpListener::bind(address).await.expect("our own port");
        let server = tokio::spawn(auth_server(listener));
        cluster.start_all();
        cluster.all_ready().await;
        match is_admitted {
            true => drop(cluster.connect(1, "c").open().await),
            false => assert_eq!(refused(cluster.connect(1, "c")).await, BAD_CREDENTIALS),
        }
        let ann = cluster.connect(1, "c").username("ann");
        assert_eq!(refused(ann).await, BAD_CREDENTIALS, "{compatibility}");
        server.abort();
    }
}
