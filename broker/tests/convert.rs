//! Converts files in a temporary folder, and loads the result as a node does.

#[path = "convert/emqx.rs"]
mod emqx;
#[path = "convert/go_auth.rs"]
mod go_auth;
#[path = "convert/outside.rs"]
mod outside;

use raftmq::node;
use raftmq_config::{self as config, Config, QueueLength, Sources};
use raftmq_tools::convert::{self, Members, Request};
use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

/// A password hash in the form of mosquitto 1.
const SALTED: &str = concat!(
    "$6$tDroSFausOi8VWsx$8Dt7uu3Riamu2ST8Yrss6tzVl+aJssx2GFvCIMEK",
    "u7MmzZsdMBE9sjXYYWFOy4ne5MXh+hKuLatkKI8MaPvKyA=="
);

/// A folder with files, of which the first is converted.
struct Case {
    folder: tempfile::TempDir,
    request: Request,
}

impl Case {
    fn new(files: &[(&str, &str)]) -> Case {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
            fs::write(path, text).expect("a file");
        }
        let request = Request {
            file: folder.path().join(files[0].0),
            out: Some(folder.path().join("out")),
            more_files: Vec::new(),
            no_match: None,
            check: false,
            force: false,
            no_delivery_checks: false,
            nodes: None,
        };
        Case { folder, request }
    }

    fn of(text: &str) -> Case {
        Case::new(&[
            ("m.conf", text),
            ("pw", &format!("ann:{SALTED}\n")),
            ("plain", "ann:s3cret\n"),
        ])
    }

    /// The output, without the folder's path.
    fn run(&self) -> Result<String, String> {
        let check = |loaded: &_| node::check_converted(loaded).map_err(|error| error.to_string());
        let outcome = convert::run(&self.request, check);
        let prefix = format!("{}/", self.folder.path().display());
        let told = |last: &str| format!("{}{last}", outcome.output).replace(prefix.as_str(), "");
        outcome
            .failure
            .as_deref()
            .map_or(Ok(told("")), |why| Err(told(why)))
    }

    fn out(&self, name: &str) -> PathBuf {
        self.folder.path().join("out").join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.out(name)).expect(name)
    }

    fn load(&self, name: &str) -> Config {
        let sources = Sources {
            file: Some(self.out(name)),
            ..Sources::default()
        };
        config::load(&sources).expect("a good configuration").config
    }

    fn config(&self) -> Config {
        self.run().expect("converted");
        self.load("raftmq.toml")
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

#[test]
fn a_bridge_gets_one_warning_about_qos_2_and_the_setting_for_qos_0() {
    let case = Case::of(
        "queue_qos0_messages true\nconnection a\naddress a:1883\ntopic x out 2\ntopic y in 2\n\
         connection b\naddress b:1883\ntopic z out 2\n",
    );
    let report = case.run().expect("converted");
    assert_eq!(report.matches("topics of QoS 2").count(), 2, "{report}");
    let file =
        fs::read_to_string(case.out("plugins/rmqtt-bridge-egress-mqtt.toml")).expect("a file");
    assert_eq!(file.matches("queue_qos0 = true").count(), 2, "{file}");
}

#[test]
fn automatic_subscriptions_of_rmqtt_get_a_remark_about_access() {
    for (plugins, is_remarked) in [("'rmqtt-auto-subscription'", true), ("", false)] {
        let main = format!("plugins.default_startups = [{plugins}]");
        let case = Case::new(&[("rmqtt.toml", &main), ("plugins/README", "")]);
        let report = case.run().expect("converted");
        assert_eq!(
            report.contains("RMQTT leaves out those that"),
            is_remarked,
            "{report}"
        );
    }
}

#[test]
fn without_a_listener_only_this_machine_is_served() {
    let config = Case::of("").config();
    assert_eq!(config.mqtt.addr.to_string(), "127.0.0.1:1883");
    assert_eq!(config.mqtt.allow_anonymous, Some(true));
    assert!(config.http.addr.ip().is_loopback() && config.http.bearer_token.is_some());
    assert_eq!(
        config.session_expiry_default().as_secs(),
        u64::from(u32::MAX)
    );
}

#[test]
fn a_listener_without_users_admits_nobody() {
    let case = Case::of("listener 1999");
    let config = case.config();
    assert_eq!(config.mqtt.allow_anonymous, Some(false));
    assert_has(&config.plugins.default_startups.concat(), "rmqtt-auth-file");
    assert_eq!(case.text("passwords"), "");
}

#[test]
fn files_are_read_as_people_save_them() {
    let case = Case::of(
        "\u{feff}port\t1999 # old\r\n  # indented\r\nallow_anonymous True\r\n\
         password_file \"C:\\Program Files\\pw\" # users\r\nstore_clean_interval 5\r\n\
         persistent_client_expiration 2m\r\nmax_queued_messages 0\r\nmessage_size_limit 9\r\npid_file /x\r\n",
    );
    let output = case.run().expect("converted");
    for part in [
        "LOOK m.conf:3:",
        "so pw is used",
        "m.conf:5: store_clean_interval: outdated",
        "note m.conf:9: pid_file",
        "users (1)",
    ] {
        assert_has(&output, part);
    }
    let mqtt = case.load("raftmq.toml").mqtt;
    assert_eq!((mqtt.addr.port(), mqtt.allow_anonymous), (1999, Some(true)));
    assert_eq!(mqtt.max_session_expiry.as_secs(), 60 * 86_400);
    assert_eq!(
        (mqtt.max_queued_messages, mqtt.max_payload_size.get()),
        (QueueLength::Fixed(10_000_000), 9)
    );
}

#[test]
fn a_file_that_would_be_misread_is_refused() {
    let case = Case::of("# users\rpassword_file pw\r");
    assert_has(&case.run().expect_err("refused"), "m.conf has CR alone");

    let case = Case::of("acl_file acl");
    fs::write(
        case.folder.path().join("acl"),
        b"# K\xfcche\ntopic #\ntopic deny k\xfcche/#\n",
    )
    .expect("a file");
    assert_has(
        &case.run().expect_err("refused"),
        "STOP acl:3: the line is not UTF-8",
    );
}

#[test]
fn a_comment_may_have_any_encoding_and_a_value_may_not() {
    let run = |name: &str, start: &str, value: &[u8]| {
        let case = Case::new(&[(name, "")]);
        let text = [b"# K\xfcche\n", start.as_bytes(), value, b" # K\xfcche\n"].concat();
        fs::write(&case.request.file, text).expect("a file");
        case.run().unwrap_or_else(|output| output)
    };
    let bridge = "connection b\naddress h:1\ntopic ";
    for (name, start, place) in [
        ("m.conf", bridge, "m.conf:4"),
        ("r.toml", "a = ", "r.toml:2"),
    ] {
        let output = run(name, start, "'küche'".as_bytes());
        assert!(!output.contains("UTF-8"), "{output}");
        let output = run(name, start, b"'k\xfcche'");
        let stop = output.lines().find(|line| line.contains("not UTF-8"));
        assert_has(stop.expect(&output), &format!("STOP {place}"));
    }
}

#[test]
fn included_files_come_in_alphabetical_order_and_begin_without_a_listener() {
    let config = Case::new(&[
        ("m.conf", "listener 1999\ninclude_dir d"),
        ("d/a.conf", "max_queued_messages 1\nmax_connections 7"),
        ("d/B.conf", "max_queued_messages 2"),
        ("d/c.conf.off", "max_queued_messages 3"),
    ])
    .config();
    assert_eq!(
        (config.mqtt.max_queued_messages, config.mqtt.addr.port()),
        (QueueLength::Fixed(2), 1999)
    );
    assert_eq!(config.listeners["tcp-1883"].max_connections, 7);
}

#[test]
fn a_stop_names_its_line_and_writes_nothing() {
    for (line, part) in [
        ("pasword_file pw", "did you mean \"password_file\""),
        ("password=s3cret", "a space"),
        ("allow_anonymous = false", "remove it"),
        ("protocol websocket", "mqtt websockets"),
        ("acl_file missing", "does not exist"),
        ("password_file plain", "line 1"),
        ("auth_plugin other.so", "cannot load"),
        ("psk_hint false", "pre-shared"),
        ("bind_interface missing0", "no address on such an interface"),
        ("plugin_use users", "no plugin_load"),
        ("plugin_opt_acl_file pw", "no plugin line"),
        (
            "global_plugin mosquitto_acl_file.so",
            "plugin_opt_acl_file is missing",
        ),
        (
            "require_certificate true\nenable_proxy_protocol 2",
            "PROXY header",
        ),
        ("password s3cret", "belongs to a bridge"),
        ("per_listener_settings true", "before all"),
        ("listener 2000 ::", "also accepts IPv4"),
        ("listener 70000", "not a port"),
        ("connection b", "needs an address"),
        ("x\u{1b}[2J 1", "x\\u{1b}"),
    ] {
        let case = Case::of(&format!("listener 1999\nallow_anonymous true\n{line}"));
        let output = case.run().expect_err(line);
        assert_has(&output, "STOP m.conf:3: ");
        assert_has(&output, part);
        assert!(
            !output.contains("s3cret") && !case.out("").exists(),
            "{output}"
        );
    }
}

#[test]
fn the_plugins_of_mosquitto_2_1_give_the_same_files_as_the_directives() {
    let files = |lines: &str| {
        let case = Case::new(&[
            ("m.conf", lines),
            ("pw", &format!("ann:{SALTED}\n")),
            ("acl", "pattern of/%u"),
        ]);
        assert_eq!(case.config().mqtt.addr.port(), 1999);
        let folder = case.folder.path().display().to_string();
        [
            "passwords",
            "plugins/rmqtt-acl.toml",
            "plugins/rmqtt-auth-file.toml",
        ]
        .map(|name| case.text(name).replace(&folder, ""))
    };
    let expected = files("listener 1999\npassword_file pw\nacl_file acl");
    let users = "/usr/lib/mosquitto_password_file.so\nplugin_opt_password_file pw";
    let rules = "/usr/lib/mosquitto_acl_file.so\nplugin_opt_acl_file acl";
    for lines in [
        format!("listener 1999\nplugin {users}\nplugin {rules}"),
        format!(
            "global_plugin {rules}\nglobal_plugin mosquitto_persist_sqlite.so\npassword_file pw\nlistener 1999"
        ),
        format!(
            "plugin_load u {users}\nplugin_load r {rules}\nlistener 1999\nplugin_use u\nplugin_use r"
        ),
    ] {
        assert_eq!(files(&lines), expected, "{lines}");
    }
    let twice = Case::of(&format!(
        "listener 1999\nplugin {users}\npassword_file other"
    ));
    assert_has(&twice.run().expect_err("two files"), "only one file");
}

#[test]
fn the_plugin_for_sparkplug_is_taken_over() {
    for directive in ["plugin", "global_plugin"] {
        let case = Case::of(&format!(
            "listener 1999\n{directive} /usr/lib/mosquitto_sparkplug_aware.so"
        ));
        let startups = format!("{:?}", case.config().plugins.default_startups);
        assert_has(&startups, "raftmq-sparkplug");
    }
}

#[test]
fn origins_and_the_certificates_of_the_system_are_taken_over() {
    let case = Case::of(
        "listener 1999\nprotocol websockets\nwebsockets_origin https://a.example\nwebsockets_origin https://b.example\n\
         connection b\naddress cloud.example:8883\ntopic a out\nbridge_tls_use_os_certs true\n\
         bridge_receive_maximum 9\nbridge_session_expiry_interval 4294967295",
    );
    let origins = format!("{:?}", case.config().listeners["ws-1999"].allowed_origins);
    assert_has(&origins, "https://a.example");
    assert_has(&origins, "https://b.example");
    let bridge = case.text("plugins/rmqtt-bridge-egress-mqtt.toml");
    assert_has(&bridge, "tls://cloud.example:8883");
    assert_has(&bridge, "v5.receive_maximum = 9");
    assert_has(&bridge, "v5.session_expiry_interval = \"4294967295s\"");
    assert!(!bridge.contains("root_cert"), "{bridge}");
}

#[test]
fn the_other_directives_of_mosquitto_2_1_are_read() {
    let case = Case::of(
        "global_max_connections 9\nglobal_max_clients -1\npersistent_client_expiration 90s\npacket_buffer_size 9\n\
         enable_control_api true\nretain_expiry_interval 5\nauto_id_prefix a-\n\
         listener 1999\nenable_proxy_protocol 2\nlistener_auto_id_prefix b-\naccept_protocol_versions 4,5\n\
         max_topic_alias_broker 3\nlistener 2000\nlistener_allow_anonymous true\nlistener 2001\nprotocol http_api\n\
         connection b\naddress 127.0.0.1:1\ntopic a out\nbridge_receive_maximum 9\nbridge_tcp_keepalive 60 10 3",
    );
    let config = case.config();
    assert_eq!(
        (
            config.mqtt.max_connections,
            config.mqtt.max_session_expiry.as_secs()
        ),
        (9, 90)
    );
    assert_eq!((config.mqtt.listen, config.listeners.len()), (false, 2));
    assert_eq!(
        config.listeners["tcp-1999"].proxy_protocol,
        Some(config::ProxyProtocol::V2)
    );
    for (name, prefix, is_open) in [("tcp-1999", "b-", false), ("tcp-2000", "a-", true)] {
        let listener = &config.listeners[name];
        assert_eq!(listener.assigned_client_id_prefix.as_deref(), Some(prefix));
        assert_eq!(
            (listener.allow_anonymous, listener.check_logins),
            (Some(is_open), !is_open)
        );
    }
}

#[test]
fn placeholders_of_dynamic_security_need_2_1_and_a_whole_level() {
    for (field, topic, stop) in [
        ("changeIndex", "meters/%u/in", None),
        ("changeIndex", "meter-%u/in", Some("a part of a level")),
        ("other", "meters/%u/in", Some("in mosquitto 2.0")),
    ] {
        let acl = format!(r#"{{"acltype": "publishClientSend", "topic": "{topic}"}}"#);
        let case = Case::new(&[
            (
                "m.conf",
                "plugin mosquitto_dynamic_security.so\nplugin_opt_config_file d.json",
            ),
            (
                "d.json",
                &format!(r#"{{"{field}": 3, "roles": [{{"rolename": "r", "acls": [{acl}]}}]}}"#),
            ),
        ]);
        match stop {
            Some(part) => assert_has(&case.run().expect_err(topic), part),
            None => assert_has(&case.run().expect(topic), "groups and roles"),
        }
    }
}

#[test]
fn the_names_of_interfaces_become_addresses() {
    let interfaces = if_addrs::get_if_addrs().expect("the interfaces");
    let with_ipv4 = interfaces.iter().filter(|found| found.ip().is_ipv4());
    let last = with_ipv4
        .max_by_key(|found| found.index)
        .expect("at least the loopback interface");
    let case = Case::of(&format!(
        "listener 1999 localhost\nlistener 2000 lo\nprotocol websockets\n\
         listener 2001\nbind_interface {0}\nlistener 2002 {0}\nprotocol websockets",
        last.name
    ));
    assert_has(
        &case.run().expect("converted"),
        "add a listener at [::1]:1999",
    );
    let listeners = case.load("raftmq.toml").listeners;
    let ip = |name: &str| listeners[name].addr.expect("an address").ip();
    assert_eq!(ip("ws-2000").to_string(), "127.0.0.1");
    for name in ["tcp-2001", "ws-2002"] {
        assert!(
            interfaces
                .iter()
                .any(|found| found.name == last.name && found.ip() == ip(name))
        );
    }
}

#[test]
fn a_mount_point_before_the_first_listener_is_a_stop() {
    let output = Case::of("mount_point a/\nlistener 1999").run();
    assert_has(&output.expect_err("refused"), "STOP m.conf:1: mount_point");
}

#[test]
fn a_result_that_would_not_start_is_a_stop() {
    let output = Case::of("listener 1999\ncertfile pw\nkeyfile pw").run();
    assert_has(&output.expect_err("no certificate"), "would not start");
}

#[test]
fn force_puts_a_denial_in_the_place_of_missing_rules() {
    for line in [
        "acl_file missing",
        "plugin other.so",
        "plugin_load own other.so\nplugin_use own",
        "plugin_use missing",
        "plugin mosquitto_dynamic_security.so",
    ] {
        let mut case = Case::of(&format!("listener 1999\nallow_anonymous true\n{line}"));
        case.request.force = true;
        assert_has(&case.run().expect(line), "STOP");
        assert_has(
            &case.text("plugins/rmqtt-acl.toml"),
            r#"["deny", "all", "pubrecv"]"#,
        );
    }
}

#[test]
fn check_writes_nothing_and_no_file_is_overwritten() {
    let mut case = Case::of("listener 1999\npassword_file pw");
    case.request.check = true;
    assert_has(&case.run().expect("checked"), "Taken over");
    assert!(!case.out("").exists());
    (case.request.check, case.request.force) = (false, true);
    case.run().expect("converted");
    let before = case.text("raftmq.toml");
    let mode = fs::metadata(case.out("passwords"))
        .expect("a file")
        .permissions()
        .mode();
    assert_eq!(mode & 0o077, 0);
    fs::remove_file(case.out("passwords")).expect("removed");
    assert_has(&case.run().expect_err("it exists"), "out/raftmq.toml");
    assert!(case.text("raftmq.toml") == before && !case.out("passwords").exists());
}

#[test]
fn names_stay_text_and_no_rule_opens_the_system_topics() {
    let name = r#"a" }], ["allow", "all"], \"#;
    let case = Case::new(&[
        ("m.conf", "acl_file acl"),
        ("acl", &format!("user {name}\ntopic write $SYS/#")),
    ]);
    case.config();
    let file: toml::Table = case.text("plugins/rmqtt-acl.toml").parse().expect("TOML");
    assert_eq!(file["rules"][0][1]["user"].as_str(), Some(name));
    assert_eq!(
        file["rules"][0][3][0].as_str(),
        Some("$SYS/broker/connection/+/state")
    );
}

#[test]
fn only_nodes_on_one_machine_get_other_ports() {
    let mut case = Case::of("listener 1999\nlistener 2000");
    case.request.nodes = Members::parse("1@a:5363,2@b:5363,7@a:5364").ok();
    case.run().expect("converted");
    for (id, port) in [(1, 1999), (2, 1999), (7, 2009)] {
        let config = case.load(&format!("node-{id}/raftmq.toml"));
        assert_eq!(
            (
                config.node.id,
                config.mqtt.addr.port(),
                config.cluster.peers.len()
            ),
            (id, port, 3)
        );
        assert_eq!(config.plugins.dir, case.out(&format!("node-{id}/plugins")));
    }
    assert!(Members::parse("1@a:5363,2@b:5363").is_err());
}

#[test]
fn the_servers_chain_is_completed_from_cafile() {
    let named = |name: &str| {
        let mut params = rcgen::CertificateParams::default();
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, name);
        (params, rcgen::KeyPair::generate().expect("a key"))
    };
    let (root, middle, own) = (named("root"), named("middle"), named("own"));
    let ca = middle
        .0
        .signed_by(&middle.1, &rcgen::Issuer::new(root.0, root.1))
        .expect("signed");
    let leaf = own
        .0
        .signed_by(&own.1, &rcgen::Issuer::new(middle.0, middle.1))
        .expect("signed");
    let case = Case::new(&[
        (
            "m.conf",
            "listener 1999\ncafile ca\ncertfile crt\nkeyfile key",
        ),
        ("ca", &ca.pem()),
        ("crt", &leaf.pem()),
        ("key", &own.1.serialize_pem()),
    ]);
    assert_has(
        &case.run().expect("converted"),
        "note m.conf:3: certfile: the cipher suites",
    );
    let file = case.load("raftmq.toml").listeners["tls-1999"]
        .tls_certificate
        .clone();
    let chain = raftmq_tls::certificates(&file.expect("a certificate")).expect("a chain");
    assert_eq!(chain, [leaf.der().clone(), ca.der().clone()]);
}

const RMQTT: &str = "node.id = 2
task.exec_workers = 4
plugins.dir = './etc/plugins'
plugins.default_startups = ['rmqtt-cluster-raft', 'rmqtt-http-api']
listener.ws.off = { enable = false, addr = '0.0.0.0:1' }
[listener.tcp.out_side]
addr = '0.0.0.0:1999'
max_packet_size = '2MB'
session_expiry_interval = '1h30m'
";

fn of_rmqtt(main: &str) -> Case {
    Case::new(&[
        ("rmqtt.toml", main),
        (
            "plugins/rmqtt-cluster-raft.toml",
            "node_grpc_addrs = ['1@a:5363', '2@b:5363', '3@c:5363']",
        ),
        (
            "plugins/rmqtt-http-api.toml",
            "http_laddr = '127.0.0.1:7000'",
        ),
        (
            "plugins/rmqtt-acl.toml",
            "# ours\nrules = [['deny', 'all']]\n",
        ),
        (
            "plugins/rmqtt-auth-http.toml",
            "\nhttp_acl_req.url = 'http://127.0.0.1:1'",
        ),
    ])
}

#[test]
fn each_listener_and_rule_that_admits_nobody_is_reported() {
    let main = "plugins.dir = 'plugins'\n\
                listener.tcp.closed = { addr = '0.0.0.0:1883', allow_anonymous = false }\n\
                listener.tcp.open = { addr = '0.0.0.0:1884', allow_anonymous = true }\n";
    let by_address = "['allow', { ipaddr = '10.0.0.1' }, 'connect']";
    let by_password = "['allow', { user = 'ann', password = 'secret' }, 'connect']";
    for (rule, is_reported) in [(by_address, true), (by_password, false)] {
        let rules = format!("rules = [{rule}, ['allow', 'all']]");
        let case = Case::new(&[("rmqtt.toml", main), ("plugins/rmqtt-acl.toml", &rules)]);
        let output = case.run().expect("converted");
        for text in ["tcp-closed admits nobody", "check no password: 1."] {
            assert_eq!(output.contains(text), is_reported, "{output}");
        }
        assert!(!output.contains("tcp-open admits nobody"), "{output}");
    }
}

#[test]
fn a_node_of_rmqtt_keeps_its_cluster_its_units_and_its_active_plugins() {
    let case = of_rmqtt(RMQTT);
    let output = case.run().expect("converted");
    assert_has(&output, "note rmqtt.toml:2: task.exec_workers");
    assert_has(&output, "out_side.addr: allow_anonymous is not set");
    assert_has(&output, "raftmq cluster-ca");
    let config = case.load("raftmq.toml");
    assert_eq!(
        (
            config.node.id,
            config.cluster.peers.len(),
            config.http.addr.port()
        ),
        (2, 3, 7000)
    );
    assert_eq!((config.mqtt.listen, config.listeners.len()), (false, 1));
    let listener = &config.listeners["tcp-out-side"];
    assert_eq!(listener.allow_anonymous, Some(false));
    assert_eq!(listener.max_packet_size, Some(config::ByteCount(2 << 20)));
    assert_eq!(config.session_expiry_default().as_secs(), 5_400);
    assert_has(&case.text("plugins/rmqtt-acl.toml"), "# ours");
    assert!(!case.out("plugins/rmqtt-auth-http.toml").exists());
}

#[test]
fn a_plugin_of_rmqtt_without_a_counterpart_is_a_stop() {
    let case = of_rmqtt(&RMQTT.replace("http-api", "bridge-egress-pulsar"));
    assert_has(&case.run().expect_err("a stop"), "STOP rmqtt.toml:4");
}

#[test]
fn the_access_server_of_rmqtt_is_kept() {
    let case = of_rmqtt(&RMQTT.replace("http-api", "auth-http"));
    case.run().expect("converted");
    assert_has(
        &case.text("plugins/rmqtt-auth-http.toml"),
        "http_acl_req.url",
    );
}

fn check(file: PathBuf) -> Result<Vec<raftmq_plugin_api::Note>, String> {
    let sources = Sources {
        file: Some(file),
        ..Sources::default()
    };
    let loaded = config::load(&sources).map_err(|problems| problems.to_string())?;
    node::check(&loaded).map_err(|error| error.to_string())
}

#[test]
fn the_converter_and_the_loader_accept_the_same_names() {
    for (name, is_accepted) in [
        ("delayed", true),
        ("flapping", true),
        ("bridge-origin", true),
        ("session-storage", true),
        ("bridge-ingress-pulsar", false),
        ("other", false),
    ] {
        let main = format!("plugins.default_startups = ['rmqtt-{name}']");
        assert_eq!(of_rmqtt(&main).run().is_ok(), is_accepted, "{name}");
        let alone = Case::new(&[("rmqtt.toml", &main)]);
        assert_eq!(check(alone.request.file).is_ok(), is_accepted, "{name}");
    }
}

#[test]
fn delayed_messages_flapping_and_the_unnamed_http_api_keep_their_settings() {
    let case = Case::new(&[
        (
            "rmqtt.toml",
            "plugins.default_startups = ['rmqtt-delayed', 'rmqtt-flapping']",
        ),
        ("plugins/rmqtt-delayed.toml", "publish_max = 7"),
        (
            "plugins/rmqtt-flapping.toml",
            "allow_clientids = ['a']\nby_clientid.max_count = 9",
        ),
        (
            "plugins/rmqtt-http-api.toml",
            "http_laddr = '0.0.0.0:7000'\nhttp_bearer_token = 'old'\nhttp_request_log = true",
        ),
    ]);
    let output = case.run().expect("converted");
    assert_has(&output, "expires after 5 minutes");
    assert_has(
        &output,
        "LOOK plugins/rmqtt-flapping.toml:1: allow_clientids",
    );
    assert_has(
        &output,
        "note rmqtt.toml: rmqtt-http-api: line 2: http_request_log",
    );
    let config = case.load("raftmq.toml");
    assert!(config.mqtt.delayed_publish && config.http.bearer_token.is_none());
    assert_eq!(config.mqtt.max_delayed_messages, 7);
    assert_eq!(config.mqtt.max_queue_time.as_secs(), 300);
    assert_eq!(config.http.addr.to_string(), "0.0.0.0:7000");
    assert_has(&case.text("plugins/rmqtt-http-api.toml"), "'old'");
    assert_has(
        &case.text("plugins/rmqtt-flapping-detect.toml"),
        "max_count = 9",
    );
}

#[test]
fn a_setting_of_the_whole_node_serves_the_clients_of_every_listener() {
    let case = of_rmqtt(
        "listener.tcp.a = { addr = '0.0.0.0:1999', max_subscriptions = 5, delayed_publish = false }\n\
         listener.tcp.b = { addr = '0.0.0.0:2000', delayed_publish = true }",
    );
    assert_has(
        &case.run().expect("converted"),
        "LOOK rmqtt.toml:1: listener.tcp.a.max_subscriptions",
    );
    let mqtt = case.load("raftmq.toml").mqtt;
    assert!(mqtt.delayed_publish && mqtt.max_subscriptions == 0);
}

#[test]
fn a_file_that_rmqtt_lays_over_another_is_reported() {
    let case = Case::new(&[
        (
            "node-2.toml",
            "listener.ws.outer.enable = false\nlistener.tcp.outer.max_inflight = 5",
        ),
        ("rmqtt.toml", ""),
        ("plugins/rmqtt-retainer.toml", ""),
    ]);
    let output = case.run().expect("converted");
    for part in [
        "LOOK node-2.toml: RMQTT lays",
        "--node-grpc-addrs",
        "tcp.outer.addr: it is missing",
    ] {
        assert_has(&output, part);
    }
    assert!(!output.contains("unknown setting"), "{output}");
}

#[test]
fn only_rules_that_can_deny_a_will_get_the_exemption() {
    for (rules, is_exempt) in [
        (
            "['deny', 'all', 'subscribe', ['#']], ['allow', 'all']",
            false,
        ),
        (
            "['deny', { user = 'a' }, 'publish', ['x']], ['allow', 'all']",
            true,
        ),
        ("['allow', 'all', 'pubsub', ['d/#']]", true),
    ] {
        let case = Case::new(&[
            ("rmqtt.toml", ""),
            ("plugins/rmqtt-acl.toml", &format!("rules = [{rules}]")),
        ]);
        for text in [
            case.run().expect(rules),
            case.text("plugins/rmqtt-acl.toml"),
        ] {
            assert_eq!(text.contains("exempt_wills"), is_exempt, "{text}");
        }
    }
}

#[test]
fn the_file_of_another_broker_is_named_once() {
    for (text, broker) in [
        ("node {\n  name = \"a@b\"\n}", "EMQX"),
        (
            "allow_anonymous = true\nzone.external.idle_timeout = 15s",
            "EMQX",
        ),
        ("allow_anonymous = off\nplugins.vmq_passwd = on", "VerneMQ"),
        ("mqtt.listeners.tcp.default = 1883", "RabbitMQ"),
        ("<?xml version=\"1.0\"?>\n<hivemq/>", "HiveMQ"),
    ] {
        let mut case = Case::of(text);
        case.request.force = true;
        let output = case.run().expect_err(text);
        assert_has(&output, broker);
        assert_eq!(output.lines().count(), 1, "{output}");
    }
}
