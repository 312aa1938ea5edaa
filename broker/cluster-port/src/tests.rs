//! Real ports and channels, with certificates from an operator's own CA.

use super::*;
use raftmq_proto::v1::{HelloRequest, raft_client::RaftClient};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use std::fs;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tonic::{Code, service::Routes, transport::Server};

struct Authority {
    folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let (folder, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(
            folder.path().join("ca"),
            params.self_signed(&key).unwrap().pem(),
        )
        .unwrap();
        let issuer = Issuer::new(params, key);
        Authority { folder, issuer }
    }

    /// The configuration of a node whose certificate has this name.
    fn sign(&self, name: &str, change: fn(&mut CertificateParams)) -> Config {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let pem = params.signed_by(&key, &self.issuer).unwrap().pem();
        let file = self.folder.path().join(name);
        fs::write(&file, [pem, key.serialize_pem()].concat()).unwrap();
        let mut config = Config::default();
        config.rpc.tls_certificate = Some(file.clone());
        config.rpc.tls_key = Some(file);
        config.rpc.tls_ca = Some(self.folder.path().join("ca"));
        config
    }
}

fn optional(config: &Config) -> Config {
    let mut config = config.clone();
    config.rpc.tls_required = Some(false);
    config
}

/// Starts a port that has no services and echoes links, and returns its address.
async fn serve(config: &Config) -> String {
    let port = ClusterPort::new(config).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router = Server::builder().add_routes(Routes::default());
    let echo = |mut link: LinkStream| {
        tokio::spawn(async move { tokio::io::copy(&mut link.reader, &mut link.writer).await });
    };
    tokio::spawn(async move { port.serve(router, echo, listener).await });
    address
}

const REACHED: &str = "reached";

/// [`REACHED`] if the server answers a request and a link, or else the cause. Both kinds must have the same result.
async fn call(config: &Config, address: &str) -> String {
    let (request, link) = (request(config, address).await, link(config, address).await);
    let has_own_words =
        |cause: &str| cause.starts_with("TLS: ") || cause == raftmq_store::NAME_UNRESOLVED;
    assert_eq!(request == REACHED, link == REACHED, "{request}; {link}");
    assert!(
        !has_own_words(&request) || has_own_words(&link),
        "{request}; {link}"
    );
    request
}

async fn link(config: &Config, address: &str) -> String {
    let port = ClusterPort::new(config).unwrap();
    let mut link = match port.dial_link(address).await {
        Ok(link) => link,
        Err(error) => return raftmq_store::cause(&tonic::Status::from_error(error)),
    };
    let mut echo = [0; LINK_PREFACE.len()];
    let _ = link.writer.write_all(LINK_PREFACE).await;
    match link.reader.read_exact(&mut echo).await {
        Ok(_) if echo == *LINK_PREFACE => REACHED.to_owned(),
        Ok(_) => format!("{echo:?}"),
        Err(error) => port.explain(&error),
    }
}

async fn request(config: &Config, address: &str) -> String {
    let dialer = ClusterPort::new(config).unwrap().dialer();
    let mut client = RaftClient::new(dialer.channel(crate::endpoint(address).unwrap()));
    let status = client.hello(HelloRequest::default()).await.unwrap_err();
    assert_eq!(
        raftmq_store::TlsFailure::has_caused(&status),
        status.message().starts_with("TLS: "),
        "{status:?}"
    );
    match status.code() {
        Code::Unimplemented => REACHED.to_owned(),
        _ => raftmq_store::cause(&status),
    }
}

#[tokio::test]
async fn neighbouring_steps_from_plain_to_tls_talk_to_each_other() {
    let authority = Authority::new();
    let required = authority.sign(NODE_NAME, |_| {});
    let steps = [Config::default(), optional(&required), required];
    for (to, server) in steps.iter().enumerate() {
        let address = serve(server).await;
        for (from, client) in steps.iter().enumerate() {
            let answer = call(client, &address).await;
            assert_eq!(
                answer == REACHED,
                from.abs_diff(to) < 2,
                "{from} to {to}: {answer}"
            );
        }
    }
}

#[tokio::test]
async fn a_node_sends_nothing_to_a_server_that_is_no_node_and_says_why() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let node = ours.sign(NODE_NAME, |_| {});
    let foreign = serve(&optional(&theirs.sign(NODE_NAME, |_| {}))).await;
    for client in [node.clone(), optional(&node)] {
        let answer = call(&client, &foreign).await;
        assert!(answer.starts_with("TLS: no CA in rpc.tls_ca"), "{answer}");
    }
    let mut device = ours.sign("device", |_| {});
    device.rpc.tls_names = vec!["device".to_owned(), NODE_NAME.to_owned()];
    let answer = call(&node, &serve(&device).await).await;
    assert!(answer.contains("none of the alternative names"), "{answer}");
    let answer = call(&device, &serve(&node).await).await;
    assert!(answer.contains("the peer refuses this node"), "{answer}");
}

#[tokio::test]
async fn the_hosts_of_the_peers_are_names_of_nodes_unless_names_are_given() {
    let authority = Authority::new();
    for name in ["mq-0.mq.svc", "*.mq.svc"] {
        let mut config = authority.sign(name, |_| {});
        let address = "mq-0.mq.svc:5363".to_owned();
        config.cluster.peers = vec![Peer { id: 1, address }];
        assert_eq!(call(&config, &serve(&config).await).await, REACHED);
        config.rpc.tls_names = vec!["other".to_owned()];
        assert!(ClusterPort::new(&config).is_err());
    }
}

#[tokio::test]
async fn nodes_may_share_a_self_signed_certificate_or_have_an_expired_ca() {
    let authority = Authority::new();
    let mut config = authority.sign(NODE_NAME, |_| {});
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "ca");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(2001, 1, 1);
    let expired = params.self_signed(authority.issuer.key()).unwrap();
    fs::write(authority.folder.path().join("ca"), expired.pem()).unwrap();
    assert_eq!(call(&config, &serve(&config).await).await, REACHED);

    let mut params = CertificateParams::new([NODE_NAME.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let both = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
    fs::write(authority.folder.path().join(NODE_NAME), both).unwrap();
    config.rpc.tls_ca = config.rpc.tls_certificate.clone();
    assert_eq!(call(&config, &serve(&config).await).await, REACHED);
}

#[tokio::test]
async fn an_unresolved_name_is_reported_as_without_tls() {
    let authority = Authority::new();
    // A label has at most 63 characters, so no server is asked for this name.
    let address = format!("{}:5363", "n".repeat(64));
    let answer = call(&authority.sign(NODE_NAME, |_| {}), &address).await;
    assert_eq!(answer, raftmq_store::NAME_UNRESOLVED);
}

#[tokio::test]
async fn idle_connections_lock_no_node_out() {
    let authority = Authority::new();
    let node = authority.sign(NODE_NAME, |_| {});
    let address = serve(&node).await;
    let mut idle = Vec::new();
    for _ in 0..2 * accept::HANDSHAKES_MAX + 1 {
        idle.push(TcpStream::connect(&address).await.unwrap());
    }
    assert_eq!(call(&node, &address).await, REACHED);
}

#[test]
fn a_certificate_that_other_nodes_would_refuse_is_refused_at_the_start() {
    let authority = Authority::new();
    let refused = |name: &str, change: fn(&mut CertificateParams), expected: &str| {
        let error = ClusterPort::new(&authority.sign(name, change))
            .err()
            .expect(expected);
        assert!(error.why.contains(expected), "{error}");
    };
    refused("device", |_| {}, "raftmq-node (rpc.tls_names)");
    refused(
        NODE_NAME,
        |own| own.not_after = date_time_ymd(2001, 1, 1),
        "has expired",
    );
    refused(
        NODE_NAME,
        |own| own.not_before = date_time_ymd(3001, 1, 1),
        "not valid yet",
    );
    refused(
        NODE_NAME,
        |own| own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
        "both extended",
    );
    refused(
        NODE_NAME,
        |own| own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
        "both extended",
    );
    refused(
        NODE_NAME,
        |own| own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
        "that of a CA",
    );
}
