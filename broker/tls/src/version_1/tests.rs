//! Certificates that OpenSSL has made: `tests/openssl/version-1/make.sh`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;
use crate::verifiers::ServerVerifier;
use crate::{
    Authorities, ClientVerifier, Followed, ServerNames, Tls, TlsFiles, certificates, tls_config,
};

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/openssl/version-1")
        .join(name)
}

fn files(certificate: &str, key: &str) -> TlsFiles {
    TlsFiles {
        certificate: file(certificate),
        key: file(key),
    }
}

fn certificate(name: &str) -> CertificateDer<'static> {
    certificates(&file(name)).unwrap().remove(0)
}

/// The list is that of `ca.crt`. With another key, its signature would be the first fault.
fn client_verifier(ca: &str) -> ClientVerifier {
    let authorities = Authorities::read(&file(ca)).unwrap();
    ClientVerifier::new(match ca {
        "ca.crt" => authorities.with_revocations(&file("crl.pem")).unwrap(),
        _ => authorities,
    })
}

fn about(year: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400))
}

#[test]
fn a_client_needs_a_current_certificate_that_a_configured_ca_has_signed() {
    for (ca, leaf, year, expected) in [
        ("ca.crt", "client.crt", 2060, "Ok("),
        ("ca.crt", "client.crt", 2000, "NotValidYet"),
        ("ca.crt", "client.crt", 2200, "Expired"),
        ("ca.crt", "revoked.crt", 2060, "Revoked"),
        ("ca.crt", "sha-1.crt", 2060, "UnsupportedSignature"),
        ("ca.crt", "signed-by-client.crt", 2060, "UnknownIssuer"),
        (
            "ca-with-another-key.crt",
            "client.crt",
            2060,
            "BadSignature",
        ),
        (
            "ca-with-constraints.crt",
            "client.crt",
            2060,
            "UnknownIssuer",
        ),
    ] {
        let shown = certificate(leaf);
        assert!(Version1::read(&shown).is_some(), "{leaf} is of version 1");
        let sent_along = [certificate("client.crt"), certificate("ca.crt")];
        let verdict = client_verifier(ca).verify_client_cert(&shown, &sent_along, about(year));
        let verdict = format!("{verdict:?}");
        assert!(verdict.contains(expected), "{ca}, {leaf}: {verdict}");
    }
}

#[test]
fn a_certificate_with_any_byte_changed_is_refused() {
    let (verifier, good) = (client_verifier("ca.crt"), certificate("client.crt"));
    for place in 0..good.len() {
        let mut bytes = good.to_vec();
        bytes[place] ^= 1;
        let verdict = verifier.verify_client_cert(&CertificateDer::from(bytes), &[], about(2060));
        assert!(verdict.is_err(), "byte {place}");
    }
}

#[test]
fn a_server_needs_the_ca_and_its_host_as_common_name() {
    for (ca, host, expected) in [
        ("ca.crt", "localhost", true),
        ("ca.crt", "broker.example.org", false),
        ("ca-with-another-key.crt", "localhost", false),
    ] {
        let authorities =
            Followed::open("a test", Vec::new(), move |_| Authorities::read(&file(ca)));
        let (authorities, names) = (authorities.unwrap(), ServerNames::Checked);
        let (verifier, leaf) = (
            ServerVerifier {
                authorities,
                names,
                hints: None,
            },
            certificate("server.crt"),
        );
        let name = ServerName::try_from(host).unwrap();
        let verdict = verifier.verify_server_cert(&leaf, &[], &name, &[], about(2060));
        assert_eq!(verdict.is_ok(), expected, "{ca}, {host}: {verdict:?}");
    }
}

#[test]
fn a_common_name_is_a_host_an_address_or_a_wildcard_for_one_label() {
    for (common_name, host, expected) in [
        ("Broker", "broker", true),
        ("127.0.0.1", "127.0.0.1", true),
        ("*.example.org", "a.example.org", true),
        ("*.example.org", "a.b.example.org", false),
        ("*.example.org", "example.org", false),
        ("*.org", "example.org", false),
        ("*.0.0.1", "127.0.0.1", false),
        ("broker\0.example.org", "broker", false),
    ] {
        let name = ServerName::try_from(host).unwrap();
        assert_eq!(covers(common_name, &name), expected, "{common_name} {host}");
    }
}

#[test]
fn an_own_certificate_is_compared_with_its_key() {
    assert!(Tls::open(files("server.crt", "server.key")).is_ok());
    let error = Tls::open(files("server.crt", "client.key")).err().unwrap();
    assert!(error.why.contains("this is not the key"), "{error}");
}

/// Presents a certificate and signs with a key, whether they match or not.
fn presenting(certificate: &str, key: &str) -> Arc<SingleCertAndKey> {
    let (chain, key) = files(certificate, key).read().unwrap();
    let key = aws_lc_rs::sign::any_supported_type(&key).unwrap();
    Arc::new(CertifiedKey::new(chain, key).into())
}

async fn shakes_hands(
    version: &'static SupportedProtocolVersion,
    server_key: &str,
    client_key: &str,
) -> bool {
    let server = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_client_cert_verifier(Arc::new(client_verifier("ca.crt")))
        .with_cert_resolver(presenting("server.crt", server_key));
    let mut client = tls_config(Some(&file("ca.crt"))).unwrap();
    client.client_auth_cert_resolver = presenting("client.crt", client_key);
    let (near, far) = tokio::io::duplex(1 << 16);
    let name = ServerName::try_from("localhost").unwrap();
    let connecting = TlsConnector::from(Arc::new(client)).connect(name, near);
    let accepting = TlsAcceptor::from(Arc::new(server)).accept(far);
    let (client, server) = tokio::join!(connecting, accepting);
    client.is_ok() && server.is_ok()
}

#[tokio::test]
async fn both_sides_prove_that_they_have_their_keys_in_tls_1_2_and_1_3() {
    for version in [&TLS12, &TLS13] {
        assert!(shakes_hands(version, "server.key", "client.key").await);
        assert!(!shakes_hands(version, "server.key", "../key.pem").await);
        assert!(!shakes_hands(version, "../key.pem", "client.key").await);
    }
}
