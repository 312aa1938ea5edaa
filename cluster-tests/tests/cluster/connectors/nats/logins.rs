//! TLS, and the logins of NATS.

use async_nats::ConnectOptions;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use nkeys::KeyPair;
use raftmq_cluster_tests::{Authority, Cluster, Nats, NumberedStream, START};
use serde_json::{Value, json};

use super::{PORT, inbound, outbound, stream};
use crate::connectors::{add_connector, connector_when, error_with, refusal_of, runner_of};
use crate::streams::publish_numbers;

#[tokio::test]
async fn both_directions_work_with_tls_and_the_fewest_permissions() {
    let cluster = Cluster::start(1).await;
    let (address, authority) = (cluster.address().port(PORT), Authority::new("ours"));
    let server = authority.sign("server", "server", &[&address.ip().to_string()], 2);
    let own = authority.sign("client", "client", &[], 3);
    let user = |name: &str, publish: Value| {
        let permissions = json!({"publish": publish, "subscribe": "_INBOX.>"});
        json!({"user": name, "password": "s3cret@", "permissions": permissions})
    };
    let reading = json!([
        "$JS.API.CONSUMER.INFO.S.*",
        "$JS.API.CONSUMER.DURABLE.CREATE.S.*",
        "$JS.API.CONSUMER.MSG.NEXT.S.*",
        "$JS.ACK.>"
    ]);
    let users = json!([
        user("test", json!(">")),
        user("writer", json!("mqtt.t.1")),
        user("reader", reading)
    ]);
    // The server's default of 2 s for a handshake is short for a busy machine.
    let tls = json!({"cert_file": server.certificate, "key_file": server.key,
        "ca_file": authority.ca(), "verify": true, "timeout": 30});
    let options = ConnectOptions::with_user_and_password("test".into(), "s3cret@".into())
        .add_root_certificates(authority.ca())
        .add_client_certificate(own.certificate.clone(), own.key.clone());
    let configuration =
        format!("jetstream: true\ntls: {tls:#}\nauthorization: {{ users: {users:#} }}");
    let Some(nats) = Nats::start_with(address, &configuration, options).await else {
        return;
    };
    nats.add_stream(stream(json!({}))).await;

    let mut settings = json!({"tls_cert_file": own.certificate, "tls_key_file": own.key});
    let stranger = Authority::new("another");
    settings["tls_ca_file"] = json!(stranger.ca());
    let url = format!("nats://writer:s3cret%40@{address}");
    let refusal = refusal_of(&cluster, &outbound(&url, settings.clone())).await;
    assert!(refusal.contains("TLS with"), "{refusal}");
    settings["tls_ca_file"] = json!(authority.ca());
    let wrong = outbound(&format!("nats://writer:s3cret@{address}"), settings.clone());
    let refusal = refusal_of(&cluster, &wrong).await;
    assert!(
        refusal.contains("refuses the login") && !refusal.contains("s3cret"),
        "{refusal}"
    );
    add_connector(&cluster, outbound(&url, settings.clone())).await;
    settings["stream"] = json!("S");
    add_connector(
        &cluster,
        inbound(&url.replace("writer", "reader"), settings),
    )
    .await;
    runner_of(&cluster, 1, "in").await;

    let mut client = cluster.connect(1, "c").open().await;
    client.subscribed("nats/mqtt/t/1", 1).await;
    publish_numbers(&client, "t/1", 0..=99).await;
    NumberedStream::receive(&mut client, 99, START)
        .await
        .assert_exactly(100);
    publish_numbers(&client, "t/forbidden", 0..=0).await;
    let row = error_with(&cluster, 1, "out", "Permissions Violation").await;
    assert_eq!(row["dead_letters"], 0);
    assert!(!row.to_string().contains("s3cret") && !cluster.node(1).log_text().contains("s3cret"));
}

/// A token of NATS for `subject`, without limits.
fn jwt(issuer: &KeyPair, subject: &KeyPair, kind: &str) -> String {
    let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "wildcards": true});
    let nats = json!({"type": kind, "version": 2, "subs": -1, "data": -1, "payload": -1, "limits": limits});
    let claims =
        json!({"iat": 1, "iss": issuer.public_key(), "sub": subject.public_key(), "nats": nats});
    let parts = [json!({"typ": "JWT", "alg": "ed25519-nkey"}), claims];
    let signed = parts
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = issuer.sign(signed.as_bytes()).expect("a signature");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

#[tokio::test]
async fn token_nkey_and_jwt_log_in() {
    let cluster = Cluster::start(1).await;
    let (operator, account, user) = (
        KeyPair::new_operator(),
        KeyPair::new_account(),
        KeyPair::new_user(),
    );
    let (seed, user_jwt) = (user.seed().expect("a seed"), jwt(&account, &user, "user"));
    let trusting = format!(
        "operator: \"{}\"\nresolver: MEMORY\nresolver_preload: {{ {}: \"{}\" }}",
        jwt(&operator, &operator, "operator"),
        account.public_key(),
        jwt(&operator, &account, "account"),
    );
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("user.creds");
    let text = format!(
        "-----BEGIN NATS USER JWT-----\n{user_jwt}\n------END NATS USER JWT------\n\n\
         -----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n"
    );
    std::fs::write(&file, text.replace('\n', "\r\n")).expect("a file");
    let with_nkey = format!(
        "authorization: {{ users: [{{ nkey: {} }}] }}",
        user.public_key()
    );
    let logins = [
        (
            "authorization: { token: s3cret }",
            json!({"token": {"value": "s3cret"}}),
        ),
        (&with_nkey, json!({"nkey": {"value": seed}})),
        (
            &trusting,
            json!({"jwt": {"value": user_jwt}, "nkey": {"value": seed}}),
        ),
        (&trusting, json!({"credentials": {"file": file}})),
    ];
    let publisher = cluster.connect(1, "p").open().await;
    for (port, (configuration, secrets)) in (PORT..).zip(logins) {
        let address = cluster.address().port(port);
        let Some(nats) = Nats::start_with(address, configuration, ConnectOptions::new()).await
        else {
            return;
        };
        let (mut out, name) = (
            outbound(&nats.url(), json!({"jetstream": "false"})),
            format!("out-{port}"),
        );
        out["name"] = json!(name);
        assert!(
            refusal_of(&cluster, &out)
                .await
                .contains("refuses the login")
        );
        out["secrets"] = secrets;
        add_connector(&cluster, out).await;
        publish_numbers(&publisher, "t/1", 0..=0).await;
        connector_when(&cluster, 1, &name, "one message", |row| row["sent"] == 1).await;
    }
}

#[tokio::test]
async fn a_user_who_may_only_publish_is_refused_also_without_jetstream() {
    let cluster = Cluster::start(1).await;
    let permissions = json!({"publish": ">", "subscribe": {"deny": ">"}});
    let users = json!([
        {"user": "test", "password": "s3cret"},
        {"user": "writer", "password": "s3cret", "permissions": permissions}
    ]);
    let configuration = format!("authorization: {{ users: {users:#} }}");
    let options = ConnectOptions::with_user_and_password("test".into(), "s3cret".into());
    let address = cluster.address().port(PORT);
    let Some(_nats) = Nats::start_with(address, &configuration, options).await else {
        return;
    };
    let url = format!("nats://writer:s3cret@{address}");
    let refusal = refusal_of(&cluster, &outbound(&url, json!({"jetstream": "false"}))).await;
    assert!(refusal.contains("_INBOX"), "{refusal}");
}
