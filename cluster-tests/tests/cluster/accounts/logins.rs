//! The order of logins: the table's users, plugins, rules for CONNECT, and the default.

use super::{ACCOUNTS, add_role, add_user, change, create, refusal, remove};
use raftmq_cluster_tests::{Authority, Certificate, RawClient, SOON, Setup, over_tls, packet};
use serde_json::json;
use std::{net::SocketAddr, sync::Arc};

const BAD_PASSWORD: Option<u8> = Some(0x86);
const NOT_AUTHORIZED: Option<u8> = Some(0x87);
const ADMINISTRATIVE_ACTION: Option<u8> = Some(0x98);
const TLS_PORT: u16 = 25_011;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_of_the_table_decides_its_login_and_keeps_its_sessions() {
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
    add_role(&cluster, "all", "#").await;
    let ann = add_user(&cluster, "ann", &["all"]).await;
    for node in 1..=3 {
        ann.connect(&cluster, node, "a")
            .open()
            .await
            .disconnect()
            .await;
        let named = || cluster.connect(node, "a").username("ann");
        assert_eq!(refusal(named().password("wrong")).await, BAD_PASSWORD);
        assert_eq!(refusal(named()).await, BAD_PASSWORD);
    }

    let chosen = json!({"name": "bob", "password": "a chosen password", "client_id": "bob-1"});
    create(&cluster, "users", chosen).await;
    let bob = |id, password| cluster.connect(2, id).username("bob").password(password);
    assert_eq!(
        refusal(bob("bob-1", "another password")).await,
        BAD_PASSWORD
    );
    assert_eq!(
        refusal(bob("bob-2", "a chosen password")).await,
        NOT_AUTHORIZED
    );
    bob("bob-1", "a chosen password").open().await;

    // No other client gets the session, even if it may read everything.
    let own = ann.connect(&cluster, 2, "kept").persistent().open().await;
    let cleo = add_user(&cluster, "cleo", &["all"]).await;
    assert_eq!(
        refusal(cleo.connect(&cluster, 3, "kept")).await,
        NOT_AUTHORIZED
    );
    assert_eq!(refusal(cluster.connect(1, "kept")).await, NOT_AUTHORIZED);
    own.disconnect().await;
    assert_eq!(refusal(cluster.connect(3, "kept")).await, NOT_AUTHORIZED);
    assert!(
        ann.connect(&cluster, 3, "kept")
            .persistent()
            .open()
            .await
            .session_present()
    );

    create(
        &cluster,
        "roles",
        json!({"name": "two", "limits": {"connections": 2}}),
    )
    .await;
    let dan = add_user(&cluster, "dan", &["two"]).await;
    let _first = dan.connect(&cluster, 1, "d1").open().await;
    let _second = dan.connect(&cluster, 2, "d2").open().await;
    assert_eq!(refusal(dan.connect(&cluster, 3, "d3")).await, Some(0x97));
    dan.connect(&cluster, 3, "d2").open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requiring_logins_ends_exactly_the_clients_of_the_forecast() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let rules = "rules = [
        ['allow', { user = 'old', password = 'from the file' }, 'connect'],
        ['allow', { user = 'trusted' }, 'connect'],
    ]";
    let setup = Setup::nodes(3).allow_anonymous().plugins(
        folder.path(),
        "rmqtt-acl",
        &[("rmqtt-acl", rules)],
    );
    let cluster = setup.start().await;
    let mut early = cluster.connect(3, "early").username("ann").open().await;
    add_role(&cluster, "all", "#").await;
    let ann = add_user(&cluster, "ann", &["all"]).await;
    assert_eq!(
        early.publish("t", 1, "x").await,
        Ok(0x10),
        "adding a user cuts nobody off"
    );

    let old = || {
        cluster
            .connect(2, "old")
            .username("old")
            .password("from the file")
    };
    let trusted = || cluster.connect(2, "trusted").username("trusted");
    let checked = [
        ann.connect(&cluster, 1, "ann").open().await,
        old().open().await,
    ];
    let mut anonymous = cluster.connect(1, "anonymous").open().await;
    let mut by_name = trusted().open().await;
    let forecast = cluster
        .node(2)
        .http()
        .json(&format!("{ACCOUNTS}/forecast"))
        .await;
    let clients = forecast["clients"].as_array().expect("a list");
    let mut named = Vec::from_iter(clients.iter().filter_map(|it| it["clientid"].as_str()));
    named.sort_unstable();
    assert_eq!(
        (named, &forecast["count"]),
        (vec!["anonymous", "early", "trusted"], &json!(3))
    );

    change(&cluster, "", json!({"require_login": true})).await;
    for client in [&mut early, &mut anonymous, &mut by_name] {
        assert_eq!(client.wait_closed(SOON).await.code, ADMINISTRATIVE_ACTION);
    }
    for client in &checked {
        assert_eq!(
            client.publish("t", 1, "x").await,
            Ok(0x10),
            "{}",
            client.id()
        );
    }
    for node in 1..=3 {
        assert_eq!(refusal(cluster.connect(node, "x")).await, NOT_AUTHORIZED);
        let stranger = cluster
            .connect(node, "x")
            .username("stranger")
            .password("any");
        assert_eq!(refusal(stranger).await, NOT_AUTHORIZED);
    }
    assert_eq!(refusal(trusted()).await, NOT_AUTHORIZED);
    old().open().await;

    // The table comes before the rule.
    add_user(&cluster, "old", &[]).await;
    assert_eq!(refusal(old()).await, BAD_PASSWORD);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_admits_its_user_until_that_is_disabled_or_removed() {
    let authority = Authority::new("ca");
    let server = authority.sign("server", "server", &["localhost"], 1);
    let mut cluster = Setup::nodes(1).build();
    let address = SocketAddr::new(cluster.node(1).mqtt().ip(), TLS_PORT);
    for (setting, value) in [
        ("TRANSPORT", "tls".to_owned()),
        ("ADDR", address.to_string()),
        ("TLS_CERTIFICATE", server.certificate.display().to_string()),
        ("TLS_KEY", server.key.display().to_string()),
        ("CLIENT_CA", authority.ca().display().to_string()),
        ("CLIENT_CERTIFICATES", "required".to_owned()),
        ("CERTIFICATE_NAME", "cn".to_owned()),
    ] {
        cluster
            .node_mut(1)
            .set(&format!("RAFTMQ_LISTENER_TLS_{setting}"), &value);
    }
    cluster.start_all();
    cluster.all_ready().await;
    let code_for = async |own: &Certificate| {
        let config = Arc::new(authority.client(Some(own)));
        let mut client = RawClient::over(over_tls(address, &config).await.expect("a handshake"));
        client.send(&packet::connect(5, "", true, 30)).await;
        client
            .next_frame(SOON)
            .await
            .expect("CONNACK")
            .connack_code()
    };
    let [meter, ann, unknown] =
        ["meter", "ann", "unknown"].map(|name| authority.sign(name, name, &[], 7));
    create(
        &cluster,
        "users",
        json!({"name": "meter", "by_certificate": true}),
    )
    .await;
    add_user(&cluster, "ann", &[]).await;
    change(&cluster, "", json!({"require_login": true})).await;
    assert_eq!(code_for(&meter).await, 0);
    assert_eq!(
        code_for(&unknown).await,
        0,
        "a verified certificate is a login"
    );
    assert_eq!(code_for(&ann).await, 0x86, "this user needs its password");
    assert_eq!(
        refusal(cluster.connect(1, "x").username("meter")).await,
        BAD_PASSWORD
    );
    change(&cluster, "/users/meter", json!({"disabled": true})).await;
    assert_eq!(code_for(&meter).await, 0x87);
    remove(&cluster, "/users/meter").await;
    assert_eq!(code_for(&meter).await, 0x87);
}
