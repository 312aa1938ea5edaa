//! A node that is set up for production: TLS, client certificates, passwords, access rules and low limits.

use raftmq_cluster_tests::{Authority, Setup, run_program};

use super::verify;

const RULES: &str = r#"rules = [
    ["allow", { user = "probe", password = "s3cr3t" }, "connect"],
    ["allow", { user = "probe" }, "pubsub", ["probes/#"]],
    ["deny", "all"],
]"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_checks_pass_with_the_right_login_and_a_wrong_part_is_named() {
    let (authority, stranger) = (Authority::new("own"), Authority::new("other"));
    let folder = tempfile::tempdir().expect("a folder");
    let mut cluster = Setup::nodes(1)
        .plugins(folder.path(), "rmqtt-acl", &[("rmqtt-acl", RULES)])
        .set("RAFTMQ_MQTT_MAX_QOS", "1")
        .set("RAFTMQ_MQTT_MAX_INFLIGHT", "2")
        .build();
    let address = cluster.address().port(25_000);
    let server = authority.sign("node", "node", &[&address.ip().to_string()], 1);
    let client = authority.sign("client", "probe", &[], 2);
    for (setting, value) in [
        ("TRANSPORT", "tls".to_owned()),
        ("ADDR", address.to_string()),
        ("TLS_CERTIFICATE", server.certificate.display().to_string()),
        ("TLS_KEY", server.key.display().to_string()),
        ("CLIENT_CERTIFICATES", "required".to_owned()),
        ("CLIENT_CA", authority.ca().display().to_string()),
    ] {
        cluster
            .node_mut(1)
            .set(&format!("RAFTMQ_LISTENER_SECURE_{setting}"), &value);
    }
    cluster.start_all();
    cluster.all_ready().await;
    let password = authority.path("password");
    std::fs::write(&password, "\u{feff}s3cr3t\r\n").expect("a file");
    let node = format!("tls://{address}");
    let options = [
        format!("--password-file={}", password.display()),
        "--username=probe".to_owned(),
        "--topic-prefix=probes/".to_owned(),
        format!("--ca={}", authority.ca().display()),
        format!("--cert={}", client.certificate.display()),
        format!("--key={}", client.key.display()),
    ];
    let right = options.each_ref().map(String::as_str);
    let run = verify(&node, &right).await;
    assert_eq!(run.0.code, Some(0), "{run:?}");
    assert_eq!(run.check("access", "pass")["figures"]["qos_max"], 1);

    let line = [&["verify", node.as_str(), "--only=order"][..], &right[1..]].concat();
    let ran = run_program(&line, &[("RAFTMQ_VERIFY_PASSWORD", "s3cr3t")]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    verify(&node, &right[1..])
        .await
        .fails_with("access", "--password-file");
    let other_ca = format!("--ca={}", stranger.ca().display());
    for (place, option, told) in [
        (2, "--topic-prefix=plant", "--topic-prefix"),
        (3, other_ca.as_str(), "TLS"),
    ] {
        let mut wrong = right;
        wrong[place] = option;
        let run = verify(&node, &wrong).await;
        run.fails_with("access", told);
        assert!(!format!("{run:?}").contains("s3cr3t"), "{run:?}");
    }
}
