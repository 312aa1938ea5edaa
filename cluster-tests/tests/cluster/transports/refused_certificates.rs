//! Certificates of devices as OpenSSL makes them by mistake. Each refusal has its reason in words, over TCP and QUIC.

use std::process::Stdio;

use raftmq_cluster_tests::{
    Authority, Certificate, Cluster, SOON, START, eventually, needed_program, over_quic,
};
use tempfile::TempDir;
use tokio::process::Command;

use super::certificates::{asking, connack};
use super::openssl::{NEW_KEY, openssl};
use super::{QUIC_PORT, TLS_PORT, at};

const LEAF: &str = "-addext basicConstraints=critical,CA:FALSE";

/// A node that requires certificates of a CA with an RSA key.
struct Site {
    folder: TempDir,
    authority: Authority,
    cluster: Cluster,
}

impl Site {
    async fn start() -> Option<Site> {
        needed_program("openssl")?;
        let folder = tempfile::tempdir().expect("a folder");
        let ca = "req -x509 -newkey rsa:2048 -nodes -subj /CN=devices -keyout ca.key -out ca.crt";
        openssl(folder.path(), ca).await;
        let authority = Authority::new("servers");
        let client_ca = folder.path().join("ca.crt").display().to_string();
        let settings = [
            ("client_ca", &*client_ca),
            ("client_certificates", "required"),
            ("certificate_name", "cn"),
            ("certificate_use", "both"),
        ];
        let cluster = asking(&authority, &settings).await;
        Some(Site {
            folder,
            authority,
            cluster,
        })
    }

    async fn issue(&self, options: &str) -> Certificate {
        let fixed = "-CA ca.crt -CAkey ca.key -subj /CN=pump -keyout pump.key -out pump.crt";
        openssl(self.folder.path(), &format!("req -x509 {fixed} {options}")).await;
        Certificate {
            certificate: self.folder.path().join("pump.crt"),
            key: self.folder.path().join("pump.key"),
        }
    }

    async fn wait_for_log(&self, words: &str) {
        eventually(words, START, async || {
            let log = self.cluster.node(1).log_text();
            log.contains(words).then_some(()).ok_or(log)
        })
        .await;
    }
}

/// A listener logs one refusal in a minute, so each case has its own node.
async fn is_refused_with(options: &str, words: &str) {
    let Some(site) = Site::start().await else {
        return;
    };
    let own = site.issue(options).await;
    let address = at(site.cluster.node(1), TLS_PORT).to_string();
    let mut device = Command::new("openssl");
    device.args(["s_client", "-quiet", "-connect", &address]);
    device.arg("-cert").arg(own.certificate);
    device.arg("-key").arg(own.key);
    device.stdin(Stdio::null()).output().await.expect("it runs");
    site.wait_for_log(words).await;
}

#[tokio::test]
async fn a_device_that_is_marked_as_a_ca_stays_refused() {
    let options = format!("{NEW_KEY} -addext basicConstraints=critical,CA:TRUE");
    is_refused_with(&options, "basicConstraints=critical,CA:FALSE").await;
}

#[tokio::test]
async fn a_critical_policy_is_named() {
    let options = format!("{NEW_KEY} {LEAF} -addext certificatePolicies=critical,1.2.3.4");
    is_refused_with(&options, "such as certificatePolicies").await;
}

#[tokio::test]
async fn a_long_salt_is_named() {
    let options =
        format!("{NEW_KEY} {LEAF} -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max");
    is_refused_with(&options, "rsa_pss_saltlen:digest").await;
}

#[tokio::test]
async fn a_key_that_the_client_keeps_back_is_named() {
    is_refused_with(&format!("-newkey rsa-pss -nodes {LEAF}"), "such as RSA-PSS").await;
}

#[tokio::test]
async fn quic_has_the_same_words() {
    let Some(site) = Site::start().await else {
        return;
    };
    let options = format!("{NEW_KEY} -addext basicConstraints=critical,CA:TRUE");
    let config = site.authority.client(Some(&site.issue(&options).await));
    if let Ok(mut client) = over_quic(at(site.cluster.node(1), QUIC_PORT), config).await {
        assert!(client.next_frame(SOON).await.is_none());
    }
    site.wait_for_log("marked as a CA").await;
}

#[tokio::test]
async fn a_serial_number_of_23_bytes_hides_no_name() {
    let Some(site) = Site::start().await else {
        return;
    };
    let options = format!("{NEW_KEY} {LEAF} -set_serial 0x{}", "12".repeat(23));
    let config = site.authority.client(Some(&site.issue(&options).await));
    let answer = connack(site.cluster.node(1), config, "pump").await;
    assert_eq!(answer.expect("a CONNACK").1.connack_code(), 0);
}
