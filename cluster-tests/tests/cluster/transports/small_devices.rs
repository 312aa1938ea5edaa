//! The TLS libraries of microcontrollers connect with the certificates of `raftmq init`.

use std::path::Path;

use raftmq_cluster_tests::{Setup, compile_c, leave_out, needed_program, run_program};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio::process::Command;

use super::{TLS_PORT, at, listen};

const DEVICE: &str = include_str!("small_devices/device.c");

/// `options` choose and link the library.
async fn connects_by_name_and_by_address(header: &str, options: &[&str]) {
    let Some(compiler) = needed_program("cc") else {
        return;
    };
    if !Path::new("/usr/include").join(header).exists() {
        return leave_out(&format!("{header} is not installed"));
    }
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    compile_c(&compiler, DEVICE, options, Path::new(&path("device")));
    let names = ["--name", "mqtt.example.org", "--name", "192.0.2.20"];
    let out = path("plant");
    let init = [&["init", "--compose", "--out", &out], &names[..]].concat();
    assert_eq!(run_program(&init, &[]).await.code, Some(0));
    let ca = CertificateDer::from_pem_file(path("plant/site/ca.crt")).expect("a CA");
    std::fs::write(path("ca.der"), ca).expect("written");

    let mut cluster = Setup::nodes(1).build();
    let certificate = path("plant/site/config/server.crt");
    let key = path("plant/site/config/server.key");
    let files = [("tls_certificate", &*certificate), ("tls_key", &*key)];
    listen(cluster.node_mut(1), "tls", TLS_PORT, &files);
    cluster.start_all();
    cluster.all_ready().await;

    let server = at(cluster.node(1), TLS_PORT);
    for (name, status) in [
        ("mqtt.example.org", 0),
        ("192.0.2.20", 0),
        ("192.0.2.21", 1),
    ] {
        let mut device = Command::new(path("device"));
        device.args([server.ip().to_string(), server.port().to_string()]);
        let ran = device.arg(name).arg(path("ca.der")).output().await;
        let ran = ran.expect("it runs");
        let said = String::from_utf8_lossy(&ran.stdout);
        assert_eq!(ran.status.code(), Some(status), "{name}: {said}");
    }
}

#[tokio::test]
async fn mbedtls_with_only_p256_connects() {
    let options = ["-DMBEDTLS", "-lmbedtls", "-lmbedx509", "-lmbedcrypto"];
    connects_by_name_and_by_address("mbedtls/ssl.h", &options).await;
}

#[tokio::test]
async fn bearssl_with_only_p256_connects() {
    connects_by_name_and_by_address("bearssl.h", &["-DBEARSSL", "-lbearssl"]).await;
}

#[tokio::test]
async fn wolfssl_connects() {
    connects_by_name_and_by_address("wolfssl/ssl.h", &["-lwolfssl"]).await;
}
