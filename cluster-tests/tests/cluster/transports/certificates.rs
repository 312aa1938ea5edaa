//! Client certificates, and reloading of the server's certificate.

use std::sync::Arc;
use std::time::Duration;

use raftmq_cluster_tests::{
    Authority, Certificate, Cluster, Frame, Node, RawClient, SOON, Setup, eventually, kind,
    over_quic, over_tls, over_websocket, packet, stream_of,
};
use rustls::{ClientConfig, HandshakeKind};
use tokio::io::AsyncReadExt;

use super::{QUIC_PORT, TLS_PORT, WSS_PORT, at, listen, listen_encrypted, with_certificate};

/// The deadline for changed files to take effect. The node checks them every 5 seconds.
const RELOAD: Duration = Duration::from_secs(30);

/// One node whose clients are asked for certificates of `authority`.
pub(super) async fn asking(authority: &Authority, settings: &[(&str, &str)]) -> Cluster {
    asking_with(Setup::nodes(1), authority, settings).await
}

async fn asking_with(setup: Setup, authority: &Authority, settings: &[(&str, &str)]) -> Cluster {
    let server = authority.sign("server", "server", &["localhost"], 1);
    let ca = authority.ca().display().to_string();
    let own = with_certificate(&server);
    let mut all = vec![("client_ca", &*ca)];
    all.extend(own.iter().map(|(name, value)| (*name, &**value)));
    all.extend(settings);
    let mut cluster = setup.set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "false").build();
    listen(cluster.node_mut(1), "tls", TLS_PORT, &all);
    listen(cluster.node_mut(1), "quic", QUIC_PORT, &all);
    cluster.start_all();
    cluster.all_ready().await;
    cluster
}

/// The response to CONNECT, or `None` if TLS refused the client.
pub(super) async fn connack(
    node: &Node,
    config: ClientConfig,
    id: &str,
) -> Option<(RawClient, Frame)> {
    let stream = over_tls(at(node, TLS_PORT), &Arc::new(config)).await.ok()?;
    let mut client = RawClient::over(stream);
    client.send(&packet::connect(5, id, true, 30)).await;
    let connack = client.next_frame(SOON).await?;
    Some((client, connack))
}

async fn user_name(node: &Node, id: &str) -> String {
    let row = node.http().json(&format!("/api/v1/clients/{id}")).await;
    row["username"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_a_valid_certificate_is_refused_where_one_is_required() {
    let authority = Authority::new("ca");
    let crl = authority.revoke(66).display().to_string();
    let settings = [("client_certificates", "required"), ("client_crl", &*crl)];
    let cluster = asking(&authority, &settings).await;
    let node = cluster.node(1);
    let good = authority.sign("good", "meter 7", &[], 7);
    let revoked = authority.sign("revoked", "meter 66", &[], 66);
    let other = Authority::new("stranger");
    let stranger = other.sign("stranger", "meter 7", &[], 7);
    let named = |own: Option<&Certificate>| authority.client(own);
    // This listener does not take the user name from the certificate, so the client is anonymous.
    let (_, frame) = connack(node, named(Some(&good)), "good")
        .await
        .expect("an answer");
    assert_eq!(frame.connack_code(), 0x87);
    for (who, own) in [
        ("none", None),
        ("revoked", Some(&revoked)),
        ("stranger", Some(&stranger)),
    ] {
        assert!(connack(node, named(own), who).await.is_none(), "{who}");
    }
    eventually("three handshakes that failed", SOON, async || {
        let metrics = node.http().try_json("/api/v1/metrics/sum").await?;
        match metrics["listener.handshake.error"].as_u64() {
            Some(3) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_common_name_is_the_user_name() {
    let authority = Authority::new("ca");
    let settings = [
        ("client_certificates", "optional"),
        ("certificate_name", "cn"),
    ];
    let cluster = asking(&authority, &settings).await;
    let node = cluster.node(1);
    let own = authority.sign("own", "meter 7", &[], 7);
    let (_client, frame) = connack(node, authority.client(Some(&own)), "with")
        .await
        .expect("an answer");
    assert_eq!(frame.connack_code(), 0);
    assert_eq!(user_name(node, "with").await, "meter 7");
    // Without a certificate the client is anonymous, and this node refuses anonymous clients.
    let (_, frame) = connack(node, authority.client(None), "without")
        .await
        .expect("an answer");
    assert_eq!(frame.connack_code(), 0x87);
    let over_quic = over_quic(at(node, QUIC_PORT), authority.client(Some(&own))).await;
    let _client = over_quic.expect("QUIC").connected(5, "quick").await;
    assert_eq!(user_name(node, "quick").await, "meter 7");
}

/// `ann` is also a user of the file of passwords. A certificate that only names the client proves no user name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_whose_certificate_names_its_user_is_not_asked_for_a_password() {
    let folder = tempfile::tempdir().expect("a folder");
    let passwords = folder.path().join("passwords");
    let ann = "ann:$7$101$AQIDBAUGBwgJCgsM$leyf5YjiHPmXd3UqOcOn91VQesnr8GZDLX1bCisTgv1NPj3LdxWFV4a9OC8S08HOJELpnZcbzD714Wr010RUDg==\n";
    std::fs::write(&passwords, ann).expect("a file");
    let file = format!("password_file = {passwords:?}");
    for (certificate_use, as_admin) in [("user_name", 0), ("client_id", 0x86)] {
        let plugin = "rmqtt-auth-file";
        let setup = Setup::nodes(1).plugins(folder.path(), plugin, &[(plugin, &file)]);
        let authority = Authority::new("ca");
        let settings = [
            ("client_certificates", "required"),
            ("certificate_name", "cn"),
            ("certificate_use", certificate_use),
        ];
        let cluster = asking_with(setup, &authority, &settings).await;
        let node = cluster.node(1);
        for name in ["boiler", "ann"] {
            let own = authority.sign(name, name, &[], 7);
            let (_client, frame) = connack(node, authority.client(Some(&own)), name)
                .await
                .expect("an answer");
            assert_eq!(frame.connack_code(), 0, "{certificate_use} {name}");
        }
        let own = authority.sign("boiler", "boiler", &[], 8);
        let config = Arc::new(authority.client(Some(&own)));
        let stream = over_tls(at(node, TLS_PORT), &config).await.expect("TLS");
        let mut client = RawClient::over(stream);
        client.send(&connect_as("boiler", "admin")).await;
        let frame = client.next_frame(SOON).await.expect("an answer");
        assert_eq!(frame.connack_code(), as_admin, "{certificate_use}");
    }
}

/// CONNECT of MQTT 5 with a user name and no password.
fn connect_as(client_id: &str, user_name: &str) -> Vec<u8> {
    let text = |text: &str| {
        let length = u16::try_from(text.len()).expect("short").to_be_bytes();
        [&length[..], text.as_bytes()].concat()
    };
    let head = [&text("MQTT")[..], &[5, 0x82, 0, 30, 0]].concat();
    let body = [head, text(client_id), text(user_name)].concat();
    let length = u8::try_from(body.len()).expect("short");
    [&[0x10, length][..], &body].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alternative_name_is_the_client_identifier_and_no_other_is_accepted() {
    let authority = Authority::new("ca");
    let settings = [
        ("client_certificates", "required"),
        ("certificate_name", "san"),
        ("certificate_use", "both"),
    ];
    let cluster = asking(&authority, &settings).await;
    let node = cluster.node(1);
    let own = authority.sign("own", "x", &["meter-7"], 7);
    let (_client, frame) = connack(node, authority.client(Some(&own)), "")
        .await
        .expect("an answer");
    assert_eq!(frame.connack_code(), 0);
    // Assigned Client Identifier.
    let told = [&[0x12, 0, 7][..], b"meter-7"].concat();
    assert!(
        frame.body.windows(told.len()).any(|part| part == told),
        "{frame:?}"
    );
    assert_eq!(user_name(node, "meter-7").await, "meter-7");
    let (_, frame) = connack(node, authority.client(Some(&own)), "meter-8")
        .await
        .expect("an answer");
    assert_eq!(frame.connack_code(), 0x85);
    let nameless = authority.sign("nameless", "meter-7", &[], 8);
    let (_, frame) = connack(node, authority.client(Some(&nameless)), "")
        .await
        .expect("an answer");
    assert_eq!(frame.connack_code(), 0x87);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_certificate_takes_effect_and_open_connections_stay() {
    let authority = Authority::new("ca");
    let server = authority.sign("server", "server", &["localhost"], 1);
    let mut cluster = Setup::nodes(1).build();
    let settings = with_certificate(&server);
    let settings = settings.each_ref().map(|(name, value)| (*name, &**value));
    listen(cluster.node_mut(1), "tls", TLS_PORT, &settings);
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(1);
    let config = || Arc::new(authority.client(None));
    let stream = over_tls(at(node, TLS_PORT), &config()).await.expect("TLS");
    let shown = |stream: &tokio_rustls::client::TlsStream<_>| {
        let chain = stream.get_ref().1.peer_certificates();
        chain.expect("a certificate")[0].clone()
    };
    let old = shown(&stream);
    let mut client = RawClient::over(stream).connected(5, "stays").await;
    authority.sign("server", "server", &["localhost"], 2);
    eventually("the new certificate", RELOAD, async || {
        let stream = over_tls(at(node, TLS_PORT), &config()).await;
        let stream = stream.map_err(|error| error.to_string())?;
        (shown(&stream) != old)
            .then_some(())
            .ok_or_else(|| "the old one".to_owned())
    })
    .await;
    client.send(&packet::PINGREQ).await;
    let pong = client.next_frame(SOON).await.expect("still there");
    assert_eq!(pong.kind(), kind::PINGRESP);
}

/// Connects over secure WebSocket or QUIC, trusting only certificates of `authority`.
async fn believing(
    authority: &Authority,
    node: &Node,
    transport: &str,
) -> Result<RawClient, String> {
    let config = authority.client(None);
    if transport == "quic" {
        let client = over_quic(at(node, QUIC_PORT), config).await;
        return client.map_err(|error| error.to_string());
    }
    let stream = over_tls(at(node, WSS_PORT), &Arc::new(config)).await;
    let stream = stream.map_err(|error| error.to_string())?;
    let websocket = over_websocket(stream, "/mqtt", "mqtt").await;
    websocket.map(stream_of).map_err(|error| error.to_string())
}

/// Another CA signs the new certificate, so the CA that a client must trust shows which certificate is served.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_certificate_takes_effect_on_secure_websocket_and_quic() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let server = old.sign("server", "server", &["localhost"], 1);
    let mut cluster = Setup::nodes(1).build();
    listen_encrypted(cluster.node_mut(1), "wss", WSS_PORT, &server);
    listen_encrypted(cluster.node_mut(1), "quic", QUIC_PORT, &server);
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(1);
    let mut staying = Vec::new();
    for transport in ["wss", "quic"] {
        let client = believing(&old, node, transport).await.expect(transport);
        staying.push(client.connected(5, &format!("{transport}-stays")).await);
        assert!(believing(&new, node, transport).await.is_err());
    }
    let renewed = new.sign("server", "server", &["localhost"], 2);
    std::fs::copy(&renewed.certificate, &server.certificate).expect("written");
    std::fs::copy(&renewed.key, &server.key).expect("written");
    for transport in ["wss", "quic"] {
        let client = eventually("the new certificate", RELOAD, async || {
            believing(&new, node, transport).await
        })
        .await;
        client.connected(5, &format!("{transport}-comes")).await;
        assert!(believing(&old, node, transport).await.is_err());
    }
    for client in &mut staying {
        client.send(&packet::PINGREQ).await;
        let pong = client.next_frame(SOON).await.expect("still there");
        assert_eq!(pong.kind(), kind::PINGRESP);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_comes_back_resumes_its_tls_session() {
    let authority = Authority::new("ca");
    let settings = [
        ("client_certificates", "optional"),
        ("tls13_tickets", "true"),
    ];
    let cluster = asking(&authority, &settings).await;
    let node = cluster.node(1);
    let config = Arc::new(authority.client(None));
    let mut kinds = Vec::new();
    for _ in 0..2 {
        let mut stream = over_tls(at(node, TLS_PORT), &config).await.expect("TLS");
        kinds.push(stream.get_ref().1.handshake_kind());
        // Session tickets follow the handshake. A packet other than CONNECT makes the server close after sending them.
        tokio::io::AsyncWriteExt::write_all(&mut stream, &packet::PINGREQ)
            .await
            .expect("sent");
        let _end = stream.read(&mut [0; 1]).await;
    }
    let resumed = [Some(HandshakeKind::Full), Some(HandshakeKind::Resumed)];
    assert_eq!(kinds, resumed);
}
