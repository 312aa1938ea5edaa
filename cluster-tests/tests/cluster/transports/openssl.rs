//! Certificates, revocation lists and handshakes as OpenSSL makes them.

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use raftmq_cluster_tests::{
    Authority, Certificate, Cluster, Node, RawClient, SOON, START, Setup, eventually, kind,
    needed_program, over_quic, over_tls, packet, within,
};
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, SignatureScheme};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use super::certificates::{asking, connack};
use super::{QUIC_PORT, TLS_PORT, at, listen, with_certificate};

pub(super) const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

pub(super) async fn openssl(folder: &Path, words: &str) -> String {
    let output = Command::new("openssl")
        .current_dir(folder)
        .args(words.split(' '))
        .output()
        .await;
    let output = output.expect("it runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Writes a certificate like that of `openssl req -x509`, but near the end of a long life. OpenSSL 3.0 cannot backdate.
fn write_aged(folder: &Path, name: &str, days_left: u64) {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::default();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().expect("a clock");
    params.not_after = now + Duration::from_secs(days_left * 86_400);
    let certificate = params.self_signed(&key).expect("a certificate");
    fs::create_dir(folder).expect("a folder");
    fs::write(folder.join("cert.pem"), certificate.pem()).expect("a file");
    fs::write(folder.join("key.pem"), key.serialize_pem()).expect("a file");
}

/// Waits for a finding with this code that contains `text`.
async fn finding(node: &Node, code: &str, text: &str) -> Value {
    eventually(code, START, async || {
        let doctor = node.http().try_json("/api/v1/cluster/doctor").await?;
        let mut all = doctor["findings"].as_array().into_iter().flatten();
        let found =
            all.find(|finding| finding["code"] == code && finding.to_string().contains(text));
        found.cloned().ok_or_else(|| doctor.to_string())
    })
    .await
}

/// The value of the first series with this name whose labels contain `text`.
async fn gauge(node: &Node, name: &str, text: &str) -> f64 {
    let all = node.http().get("/api/v1/metrics/prometheus/1").await.body;
    let line = all
        .lines()
        .find(|line| line.starts_with(name) && line.contains(text));
    let value = line.and_then(|line| line.rsplit(' ').next()).expect(name);
    value.parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_with_self_signed_certificates_notices_their_renewal_and_reports_their_expiry() {
    const INGRESS: &str = "rmqtt-bridge-ingress-mqtt";
    if needed_program("openssl").is_none() {
        return;
    }
    let (files, plugins) = (
        tempfile::tempdir().expect("a folder"),
        tempfile::tempdir().expect("a folder"),
    );
    let (folder, mut other) = (files.path(), Setup::nodes(1).build());
    let address = at(other.node(1), TLS_PORT);
    fs::create_dir(folder.join("server")).expect("a folder");
    let names = format!(
        "-subj /CN=server -addext subjectAltName=IP:{}",
        address.ip()
    );
    let out = "-keyout server/key.pem -out server/cert.pem";
    openssl(
        folder,
        &format!("req -x509 {NEW_KEY} -days 90 {names} {out}"),
    )
    .await;
    for (name, days) in [("old", 5), ("new", 20)] {
        write_aged(&folder.join(name), name, days);
    }
    let path = |name: &str| folder.join(name).display().to_string();
    let (server, key, new) = (
        path("server/cert.pem"),
        path("server/key.pem"),
        path("new/cert.pem"),
    );
    let settings = [
        ("tls_certificate", &*server),
        ("tls_key", &*key),
        ("client_ca", &*new),
        ("client_certificates", "required"),
    ];
    listen(other.node_mut(1), "tls", TLS_PORT, &settings);
    other.start_all();
    symlink("old", folder.join("own")).expect("a link");
    let bridge = format!(
        "[[bridges]]\nname = 'b'\nserver = 'tls://{address}'\nreconnect_interval = '400ms'\n\
         root_cert = '{server}'\nclient_cert = '{}'\nclient_key = '{}'\n\
         [[bridges.entries]]\nremote.topic = 'far'\nlocal.topic = 'near'\n",
        path("own/cert.pem"),
        path("own/key.pem")
    );
    let setup = Setup::nodes(1).plugins(plugins.path(), INGRESS, &[(INGRESS, &bridge)]);
    let cluster = setup.start().await;
    let node = cluster.node(1);
    other.all_ready().await;
    eventually("the refusal of the old certificate", START, async || {
        let log = other.node(1).log_text();
        log.contains("no CA in client_ca has signed it")
            .then_some(())
            .ok_or(log)
    })
    .await;
    assert_eq!(
        finding(node, "certificate_expires", "CN=old").await["severity"],
        "critical"
    );
    finding(
        other.node(1),
        "certificate_expires",
        "listener.tls.client_ca",
    )
    .await;

    symlink("new", folder.join("next")).expect("a link");
    fs::rename(folder.join("next"), folder.join("own")).expect("a swap");
    eventually("the bridge's connection", START, async || {
        let clients = other
            .node(1)
            .http()
            .try_json("/api/v1/clients?listener=tls")
            .await?;
        let is_there = clients.as_array().is_some_and(|all| !all.is_empty());
        is_there.then_some(()).ok_or_else(|| node.log_text())
    })
    .await;
    assert_eq!(
        finding(node, "certificate_expires", "CN=new").await["severity"],
        "warning"
    );
    let expiry = gauge(
        node,
        "raftmq_certificate_expiry_time_seconds",
        "client_cert",
    )
    .await;
    let now = SystemTime::UNIX_EPOCH
        .elapsed()
        .expect("a clock")
        .as_secs_f64();
    assert_eq!(((expiry - now) / 86_400.0).round() as i64, 20);
    let lifetime = gauge(node, "raftmq_certificate_lifetime_seconds", "root_cert").await;
    assert_eq!((lifetime / 86_400.0).round() as i64, 90);
    let printed = openssl(folder, "x509 -in new/cert.pem -noout -fingerprint -sha256").await;
    let (_, fingerprint) = printed.trim().split_once('=').expect("a fingerprint");
    let overview = node.http().json("/api/v1/cluster").await;
    assert!(
        overview["nodes"][0]["certificates"]
            .to_string()
            .contains(fingerprint),
        "{overview}"
    );
}

/// A list of version 1, which `openssl ca` writes without `crlnumber`.
async fn list_of_version_1(authority: &Authority, serials: impl Iterator<Item = u64>) -> String {
    let mut index = String::new();
    for serial in serials {
        writeln!(
            index,
            "R\t900101000000Z\t200101000000Z\t{serial:032X}\tunknown\t/CN={serial}"
        )
        .expect("text");
    }
    fs::write(authority.path("index"), index).expect("a file");
    let config = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n";
    fs::write(authority.path("config"), config).expect("a file");
    let words = "ca -config config -cert ca.pem -keyfile ca.key -gencrl -crldays 30";
    openssl(&authority.path(""), words).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_appended_list_of_version_1_disconnects_its_clients_and_a_broken_one_is_reported() {
    if needed_program("openssl").is_none() {
        return;
    }
    let authority = Authority::new("ca");
    let file = authority.revoke(66);
    let crl = file.display().to_string();
    let cluster = asking(
        &authority,
        &[("client_certificates", "required"), ("client_crl", &crl)],
    )
    .await;
    let node = cluster.node(1);
    let (good, stolen) = (
        authority.sign("good", "good", &[], 7),
        authority.sign("stolen", "stolen", &[], 8),
    );
    let (mut staying, mut leaving) = (Vec::new(), Vec::new());
    for (own, clients, name) in [
        (&good, &mut staying, "good"),
        (&stolen, &mut leaving, "stolen"),
    ] {
        let tls = over_tls(at(node, TLS_PORT), &Arc::new(authority.client(Some(own)))).await;
        let quic = over_quic(at(node, QUIC_PORT), authority.client(Some(own))).await;
        for (number, client) in [RawClient::over(tls.expect("TLS")), quic.expect("QUIC")]
            .into_iter()
            .enumerate()
        {
            clients.push(as_user(client, &format!("{name}-{number}")).await);
        }
    }

    let first = fs::read_to_string(&file).expect("a list");
    let second = list_of_version_1(&authority, (1 << 40..(1 << 40) + 36_000).chain([8])).await;
    assert!(second.len() > 1 << 20, "{}", second.len());
    fs::write(&file, first + &second).expect("a file");
    let last = leaving[0].frames_until_closed(START).await;
    assert_eq!(last.last().expect("DISCONNECT").disconnect_code(), 0x87);
    leaving[1].frames_until_closed(START).await;
    for client in &mut staying {
        client.send(&packet::PINGREQ).await;
        assert_eq!(
            client.next_frame(SOON).await.expect("still there").kind(),
            kind::PINGRESP
        );
    }

    fs::write(
        &file,
        "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n",
    )
    .expect("a file");
    assert_eq!(
        finding(node, "certificate_reload_failed", "listener tls").await["severity"],
        "critical"
    );
    assert!(gauge(node, "raftmq_certificate_reload_failed", "listener tls").await > 0.0);
    assert!(
        connack(node, authority.client(Some(&stolen)), "again")
            .await
            .is_none()
    );
    assert!(
        connack(node, authority.client(Some(&good)), "again")
            .await
            .is_some()
    );
}

/// Sends a CONNECT of MQTT 5 with a user name, because the node refuses anonymous clients.
async fn as_user(mut client: RawClient, name: &str) -> RawClient {
    let head = [packet::string("MQTT"), vec![5, 0x82, 0, 0, 0]].concat();
    let body = [head, packet::string(name), packet::string(name)].concat();
    client.send(&packet::framed(0x10, &body)).await;
    assert_eq!(
        client
            .next_frame(SOON)
            .await
            .expect("CONNACK")
            .connack_code(),
        0
    );
    client
}

/// A client's certificate that can be replaced while the client keeps its tickets.
#[derive(Debug)]
struct Renewable(Mutex<Arc<dyn ResolvesClientCert>>);

impl ResolvesClientCert for Renewable {
    fn resolve(&self, hints: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.lock().expect("a lock").resolve(hints, schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The kind of the handshake, if the node answers CONNECT after it.
async fn answered(node: &Node, config: &Arc<ClientConfig>) -> Option<HandshakeKind> {
    let stream = over_tls(at(node, TLS_PORT), config).await.ok()?;
    let kind = stream.get_ref().1.handshake_kind();
    let mut client = RawClient::over(stream);
    client
        .try_send(&packet::connect(5, "resumes", true, 30), SOON)
        .await;
    client.next_frame(SOON).await.and(kind)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_is_resumed_only_while_its_certificate_is_valid() {
    let authority = Authority::new("ca");
    let settings = [
        ("client_certificates", "required"),
        ("tls13_tickets", "true"),
    ];
    let cluster = asking(&authority, &settings).await;
    let node = cluster.node(1);
    let mut configs = Vec::new();
    for version in [&TLS12, &TLS13] {
        let config = eventually("a resumed session", START, async || {
            let own = authority.sign_for("brief", Duration::from_secs(3));
            let mut config = authority.client_of(&[version], Some(&own));
            let own = Arc::new(Renewable(Mutex::new(config.client_auth_cert_resolver)));
            config.client_auth_cert_resolver = own.clone();
            let config = Arc::new(config);
            match [answered(node, &config).await, answered(node, &config).await] {
                [Some(HandshakeKind::Full), Some(HandshakeKind::Resumed)] => Ok((config, own)),
                other => Err(format!("{other:?}")),
            }
        });
        configs.push(config.await);
    }
    let renewed = authority.client(Some(&authority.sign("renewed", "renewed", &[], 2)));
    for (config, own) in configs {
        eventually("the refusal", SOON, async || {
            match answered(node, &config).await {
                None => Ok(()),
                Some(kind) => Err(format!("{kind:?}")),
            }
        })
        .await;
        // The old ticket must not lock out a client that has a renewed certificate.
        *own.0.lock().expect("a lock") = renewed.client_auth_cert_resolver.clone();
        assert_eq!(answered(node, &config).await, Some(HandshakeKind::Full));
    }
}

/// The largest record in which `openssl s_client` gets a retained message of 3,000 bytes, without the record's header.
async fn largest_record(node: &Node, options: &str) -> usize {
    let relay = TcpListener::bind((node.mqtt().ip(), 0))
        .await
        .expect("a port");
    let address = relay.local_addr().expect("an address");
    let mut command = Command::new("openssl");
    command.args(format!("s_client -quiet -connect {address} {options}").split_whitespace());
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut client = command.kill_on_drop(true).spawn().expect("it starts");
    let packets = [
        packet::connect(4, "small", true, 30),
        packet::subscribe(4, 1, "large", 0),
    ]
    .concat();
    client
        .stdin
        .as_mut()
        .expect("a pipe")
        .write_all(&packets)
        .await
        .expect("sent");
    let (mut near, _) = within("OpenSSL", SOON, relay.accept())
        .await
        .expect("a connection");
    let mut far = TcpStream::connect(at(node, TLS_PORT)).await.expect("open");
    let ((mut from_client, mut to_client), (mut from_node, mut to_node)) =
        (near.split(), far.split());
    let (mut largest, mut received) = (0, [0; 3_000]);
    let records = async {
        let mut header = [0; 5];
        while from_node.read_exact(&mut header).await.is_ok() {
            let mut body = vec![0; usize::from(u16::from_be_bytes([header[3], header[4]]))];
            from_node.read_exact(&mut body).await.expect("a record");
            largest = largest.max(body.len());
            to_client
                .write_all(&[&header[..], &body[..]].concat())
                .await
                .expect("passed on");
        }
    };
    let output = client.stdout.as_mut().expect("a pipe");
    tokio::select! {
        () = records => panic!("the node has closed the connection"),
        _ = tokio::io::copy(&mut from_client, &mut to_node) => panic!("OpenSSL has closed the connection"),
        read = within("the message", SOON, output.read_exact(&mut received)) => read.expect("the message"),
    };
    largest
}

async fn with_large_message(own: &Certificate, more: &[(&str, &str)]) -> Cluster {
    let mut cluster = Setup::nodes(1).build();
    let files = with_certificate(own);
    let mut settings: Vec<_> = files
        .iter()
        .map(|(name, value)| (*name, &**value))
        .collect();
    settings.extend(more);
    listen(cluster.node_mut(1), "tls", TLS_PORT, &settings);
    cluster.start_all();
    cluster.all_ready().await;
    let mut publisher = RawClient::open(cluster.node(1).mqtt())
        .await
        .connected(4, "publisher")
        .await;
    let mut publish = packet::publish(4, "large", 1, 1, &[b'x'; 3_000]);
    publish[0] |= 1;
    publisher.send(&publish).await;
    assert_eq!(
        publisher.next_frame(SOON).await.expect("PUBACK").kind(),
        kind::PUBACK
    );
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_as_small_as_the_client_or_the_listener_asks() {
    /// The most that encryption adds to a record.
    const ADDED: usize = 24;
    if needed_program("openssl").is_none() {
        return;
    }
    let authority = Authority::new("ca");
    let own = authority.sign("server", "server", &["localhost"], 1);
    let cluster = with_large_message(&own, &[]).await;
    assert!(largest_record(cluster.node(1), "").await > 3_000);
    for options in ["-tls1_2 -maxfraglen 512", "-tls1_3 -maxfraglen 512"] {
        let largest = largest_record(cluster.node(1), options).await;
        assert!(
            (512..=512 + ADDED).contains(&largest),
            "{options}: {largest}"
        );
    }
    let cluster = with_large_message(&own, &[("tls_max_record_size", "1024")]).await;
    for (options, size) in [
        ("", 1_024),
        ("-maxfraglen 2048", 1_024),
        ("-maxfraglen 512", 512),
    ] {
        let largest = largest_record(cluster.node(1), options).await;
        assert!(
            (size..=size + ADDED).contains(&largest),
            "{options}: {largest}"
        );
    }
}
