use super::*;
use clap::Parser;
use std::os::unix::fs::MetadataExt;
use tempfile::TempDir;

const THREE: &str = "10.0.0.1 10.0.0.2 10.0.0.3";

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    request: Request,
}

fn init(out: &Path, arguments: &str) -> Outcome<String> {
    let words = ["init", "--out", out.to_str().unwrap()];
    run(&Line::try_parse_from(words.into_iter().chain(arguments.split(' ')))?.request)
}

fn folder(arguments: &str) -> TempDir {
    let out = tempfile::tempdir().unwrap();
    init(out.path(), arguments).unwrap();
    out
}

fn text(out: &TempDir, path: &str) -> String {
    fs::read_to_string(out.path().join(path)).unwrap()
}

fn config(out: &TempDir, folder: &str) -> raftmq_config::Config {
    let file = Some(out.path().join(folder).join("raftmq.toml"));
    raftmq_config::read(&raftmq_config::Sources {
        file,
        ..Default::default()
    })
    .unwrap()
}

#[test]
fn mistakes_leave_no_file() {
    let out = tempfile::tempdir().unwrap();
    let taken = format!("--compose {THREE} --shared-address 10.0.0.2 --interface eth0");
    for arguments in [
        "",
        "..",
        "a/b",
        "m1:5363",
        "m1,m2",
        "m\"1",
        "::1",
        "a b",
        "a b A",
        "--update",
        "a --port-offset 1",
        "--compose --image a$b",
        "--compose 127.0.1.1 10.0.0.2 10.0.0.3",
        "--compose --shared-address 10.0.0.9 --interface eth0",
        &taken,
    ] {
        assert!(init(out.path(), arguments).is_err(), "{arguments}");
    }
    assert_eq!(fs::read_dir(out.path()).unwrap().count(), 0);
}

#[test]
fn each_layout_has_valid_settings_and_drains_by_itself_only_behind_a_load_balancer() {
    for (arguments, node, auto_drain, http_port) in [
        ("a", "a", None, 6060),
        ("a --load-balancer 10.0.0.9", "a", Some(true), 6060),
        (
            "10.0.0.1 --load-balancer 10.0.0.1",
            "10.0.0.1",
            Some(true),
            16060,
        ),
        ("--compose --port-offset 7", "site/config", Some(true), 6060),
        (
            "--compose 10.0.0.1 --port-offset 7",
            "site/config",
            Some(true),
            16067,
        ),
    ] {
        let out = folder(arguments);
        let config = config(&out, node);
        assert_eq!(config.cluster.auto_drain, auto_drain, "{arguments}");
        assert_eq!(config.http.addr.port(), http_port, "{arguments}");
        assert!(config.mqtt.require_login, "{arguments}");
        assert_eq!(config.rpc.tls_required, None, "{arguments}");
        assert_eq!(config.mqtt.session_expiry_default, None);
        assert!(!init(out.path(), "--update").unwrap().contains("updated"));
    }
}

#[test]
fn haproxy_and_prometheus_get_each_machine_and_its_ports() {
    let out = folder(&format!(
        "--compose {THREE} 10.0.0.4 10.0.0.5 --port-offset 100"
    ));
    let haproxy = text(&out, "haproxy/haproxy.cfg");
    for words in [
        "bind :8983",
        "bind 127.0.0.1:8504",
        "port 16160",
        "raftmq5 10.0.0.5:+10000\n",
        "raftmq4 10.0.0.4:16160\n",
    ] {
        assert!(haproxy.contains(words), "{words}");
    }
    assert!(
        !haproxy.contains("\n.") && !haproxy.contains("6060"),
        "{haproxy}"
    );
    let prometheus = text(&out, "monitoring/https.yml");
    assert!(prometheus.contains("10.0.0.5:16160") && prometheus.contains("127.0.0.1:8504"));
}

#[test]
fn only_a_folder_of_an_earlier_release_publishes_the_plain_port() {
    for (arguments, file, words) in [
        ("--compose", "docker-compose.yml", ":1883\""),
        ("--compose 10.0.0.1", "haproxy/haproxy.cfg", "bind :1883"),
    ] {
        let out = folder(arguments);
        assert!(!text(&out, file).contains(words), "{file}");
        let plan = text(&out, ".init/plan.json").replace("omits_plain_port", "unknown");
        fs::write(out.path().join(".init/plan.json"), plan).unwrap();
        init(out.path(), "--update").unwrap();
        assert!(text(&out, file).contains(words), "{file}");
    }
}

#[test]
fn a_folder_on_one_machine_trusts_its_haproxy_and_takes_no_caller_for_local() {
    let out = folder("--compose --require-login");
    let compose = text(&out, "docker-compose.yml");
    assert!(!compose.contains("PUBLISHED_"), "{compose}");
    assert!(compose.contains("${HTTP_PORT:-6060}:6060"), "{compose}");
    assert!(text(&out, "site/config/raftmq.toml").contains("\"172.16.0.0/12\""));
}

#[test]
fn an_update_leaves_the_decision_on_logins_to_the_operator_of_an_open_cluster() {
    let out = folder("a");
    let plan = text(&out, ".init/plan.json");
    let open = plan.replace("\"require_login\": true", "\"require_login\": false");
    fs::write(out.path().join(".init/plan.json"), open).unwrap();
    init(out.path(), "--update").unwrap();
    assert!(!config(&out, "a").mqtt.require_login);
}

#[test]
fn a_folder_has_each_part_of_its_script() {
    let out = folder("--compose");
    let script = text(&out, "cluster.sh");
    for part in script.lines().filter_map(|line| line.strip_prefix(". ")) {
        assert!(out.path().join(part).exists(), "{part}");
    }
}

#[test]
fn folders_of_one_name_are_different_projects_and_need_no_checkout() {
    let [first, second] = [(); 2].map(|()| {
        let parent = tempfile::tempdir().unwrap();
        init(&parent.path().join("My Plant"), "--compose").unwrap();
        assert!(!text(&parent, "My Plant/docker-compose.yml").contains("Dockerfile"));
        text(&parent, "My Plant/.env")
            .lines()
            .next()
            .unwrap()
            .to_owned()
    });
    assert!(
        first.starts_with("COMPOSE_PROJECT_NAME=my-plant-"),
        "{first}"
    );
    assert_ne!(first, second);
}

#[test]
fn secrets_are_private() {
    for (arguments, secrets) in [
        ("b", ["ca.key", "ctl.env", "b"]),
        ("--compose", ["site/ca.key", ".env", "site"]),
    ] {
        let out = folder(arguments);
        for secret in secrets {
            assert_eq!(
                out.path().join(secret).metadata().unwrap().mode() & 0o077,
                0,
                "{secret}"
            );
        }
    }
}

#[test]
fn a_renewal_changes_only_our_certificates_and_keeps_their_lifetime() {
    let out = folder("a b c --days 825");
    fs::write(
        out.path().join("a/server.crt"),
        text(&folder("a --days 6"), "a/server.crt"),
    )
    .unwrap();
    let kept = || {
        [
            "ca.crt",
            "ctl.env",
            "b/node.env",
            "a/server.crt",
            "a/server.key",
        ]
        .map(|path| text(&out, path))
    };
    let renewed = || ["a/node.crt", "b/server.crt", "b/server.key"].map(|path| text(&out, path));
    let before = (kept(), renewed());
    assert!(
        init(out.path(), "a b c")
            .unwrap_err()
            .to_string()
            .contains("--renew")
    );
    assert_eq!((kept(), renewed()), before);
    init(out.path(), "a b c --renew").unwrap();
    assert_eq!(kept(), before.0);
    assert!(renewed().iter().zip(&before.1).all(|(new, old)| new != old));
    let unset = crate::cluster_ca::Lifetime::default();
    // With the backdated day, these are 825.
    assert_eq!(unset.days_for(&out.path().join("b/server.crt")), 824);
}

#[test]
fn a_renewal_keeps_a_ca_of_p384_and_says_so() {
    let out = folder("a");
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let ca = crate::cluster_ca::ca_params(&key)
        .self_signed(&key)
        .unwrap();
    let line = [
        "init",
        "a",
        "--renew",
        "--out",
        out.path().to_str().unwrap(),
    ];
    let request = Line::parse_from(line).request;
    let renew = || secrets::renew(&request, &Plan::of(&request).unwrap()).unwrap();
    assert!(!renew().contains("P-256"));

    fs::write(out.path().join("ca.key"), key.serialize_pem()).unwrap();
    fs::write(out.path().join("ca.crt"), ca.pem()).unwrap();
    fs::remove_file(out.path().join("a/server.crt")).unwrap();
    assert!(renew().contains("P-256"));
    assert_eq!(text(&out, "ca.crt"), ca.pem());
    let server = out.path().join("a/server.crt");
    let is_signed = raftmq_tls::is_issued_by(&server, &out.path().join("ca.crt"));
    assert_eq!(is_signed, Some(true));
    let renewed = rcgen::KeyPair::from_pem(&text(&out, "a/server.key")).unwrap();
    assert_eq!(renewed.algorithm(), key.algorithm());
}

#[test]
fn a_load_balancer_under_systemd_gets_more_ports_but_not_those_of_its_node() {
    let out = folder("10.0.0.1 --load-balancer 10.0.0.1");
    let settings = text(&out, "60-haproxy.conf");
    assert!(settings.contains("ip_local_port_range = 10000 65535\n"));
    assert!(settings.contains("ip_local_reserved_ports = 16060,18883\n"));
    let out = folder("a --load-balancer 10.0.0.9");
    assert!(!text(&out, "60-haproxy.conf").contains("reserved"));
}

#[test]
fn an_update_keeps_the_session_expiry_that_0_6_0_wrote() {
    let out = folder("a");
    let former = text(&out, "a/raftmq.toml").replace(
        "\nlisten = false\n",
        "\nlisten = false\n# Offline clients of MQTT 3.1 and 3.1.1 keep their sessions for as long as those of MQTT 5 can.\n\
         session_expiry_default = \"7d\"\n",
    );
    for path in ["a/raftmq.toml", ".init/originals/a/raftmq.toml"] {
        fs::write(out.path().join(path), &former).unwrap();
    }
    init(out.path(), "--update").unwrap();
    assert!(config(&out, "a").mqtt.session_expiry_default.is_some());
}
