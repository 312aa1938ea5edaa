//! Tests of every class of mistake and its reported location, of precedence, and that no output shows a secret.

use std::ffi::OsString;
use std::io::Write;
use std::time::Duration;

use super::*;

mod contradictions;
mod credentials;
mod environment;
mod habits;
mod listeners;
mod mistakes;
mod secrets;

struct Given {
    file: Option<tempfile::NamedTempFile>,
    sources: Sources,
}

/// Layers from the text of a file, variables and flags.
fn given(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> Given {
    let file = (!file.is_empty()).then(|| {
        let mut written = tempfile::NamedTempFile::new().expect("a file");
        written.write_all(file.as_bytes()).expect("written");
        written
    });
    let variable = |(name, value): &(&str, &str)| (OsString::from(name), OsString::from(value));
    let flag = |(key, value): &(&str, &str)| FlagValue {
        flag: format!("--set {key}"),
        key: (*key).to_owned(),
        value: (*value).to_owned(),
    };
    let sources = Sources {
        file: file.as_ref().map(|file| file.path().to_owned()),
        environment: variables.iter().map(variable).collect(),
        flags: flags.iter().map(flag).collect(),
    };
    Given { file, sources }
}

fn accepted(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> Loaded {
    load(&given(file, variables, flags).sources).unwrap_or_else(|problems| panic!("{problems}"))
}

/// The report's lines, with `FILE` for the path.
fn refused(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> Vec<String> {
    let given = given(file, variables, flags);
    let problems = load(&given.sources).expect_err("refused");
    let path = given.file.map(|file| file.path().display().to_string());
    let line = |problem: &Problem| match &path {
        Some(path) => problem.to_string().replace(path, "FILE"),
        None => problem.to_string(),
    };
    problems.iter().map(line).collect()
}

#[test]
fn empty_sources_give_the_defaults() {
    let loaded = accepted("", &[], &[]);
    assert_eq!(loaded.config, Config::default());
    assert_eq!(loaded.origin("mqtt.addr"), Origin::Default);
}

#[test]
fn every_default_is_within_its_own_range_and_reads_back() {
    let mut defaults = Config::default();
    for setting in SETTINGS {
        let Some(value) = (setting.slot)(&mut defaults).show() else {
            continue;
        };
        let file = format!("[{}]\n{} = {value}\n", setting.group(), setting.name());
        // A member list constrains other settings, but the empty default does not.
        assert_eq!(
            accepted(&file, &[], &[]).config,
            Config::default(),
            "{file}"
        );
    }
}

#[test]
fn later_layers_win() {
    let file = "[mqtt]\nmax_inflight = 2\nmax_qos = 1\nshards = 3\n";
    let variables = [
        ("RAFTMQ_MQTT_MAX_INFLIGHT", "5"),
        ("RAFTMQ_MQTT_MAX_QOS", "0"),
    ];
    let loaded = accepted(file, &variables, &[("mqtt.max_inflight", "7")]);
    let mqtt = &loaded.config.mqtt;
    assert_eq!((mqtt.max_inflight, mqtt.max_qos, mqtt.shards), (7, 0, 3));
    let origin = |key| loaded.origin(key).to_string();
    assert_eq!(origin("mqtt.max_inflight"), "--set mqtt.max_inflight");
    assert_eq!(origin("mqtt.max_qos"), "RAFTMQ_MQTT_MAX_QOS");
    assert!(origin("mqtt.shards").ends_with(":4:10"));
}

#[test]
fn every_setting_has_a_variable_of_its_own() {
    let mut names: Vec<_> = SETTINGS.iter().map(Setting::variable).collect();
    names.push(FILE_VARIABLE.to_owned());
    names.sort();
    let all = names.len();
    names.dedup();
    assert_eq!(names.len(), all);
    assert!(names.contains(&"RAFTMQ_NODE_DATA_DIR".to_owned()));
}

#[test]
fn every_kind_of_value_can_be_given_in_the_file_and_as_untyped_text() {
    let file = r#"
        [node]
        name = "a"
        [mqtt]
        max_packet_size = "64KiB"
        connect_timeout = "1500ms"
        keep_alive_multiplier = 2
        proxy_protocol = "v2"
        proxy_trusted = ["10.1.0.0/16", "192.0.2.1"]
        allow_anonymous = false
        [http]
        bearer_token = "t0ken"
    "#;
    let words = [
        ("RAFTMQ_NODE_NAME", "a"),
        ("RAFTMQ_MQTT_MAX_PACKET_SIZE", "65536"),
        ("RAFTMQ_MQTT_CONNECT_TIMEOUT", "1500ms"),
        ("RAFTMQ_MQTT_KEEP_ALIVE_MULTIPLIER", "2.0"),
        ("RAFTMQ_MQTT_PROXY_PROTOCOL", "v2"),
        ("RAFTMQ_MQTT_PROXY_TRUSTED", "10.1.0.0/16, 192.0.2.1/32"),
        ("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "false"),
        ("RAFTMQ_HTTP_BEARER_TOKEN", "t0ken"),
    ];
    let config = accepted(file, &[], &[]).config;
    assert_eq!(config, accepted("", &words, &[]).config);
    assert_eq!(config.max_packet_size(), ByteCount(65_536));
    assert_eq!(config.mqtt.connect_timeout, Duration::from_millis(1_500));
    assert_eq!(
        config.http.bearer_token.map(|t| t.expose().to_owned()),
        Some("t0ken".to_owned())
    );
}

#[test]
fn words_and_units_are_read_in_any_case() {
    let file = r#"
        [mqtt]
        max_packet_size = "512KB"
        out_buffer = "3mib"
        connect_timeout = "10S"
        proxy_protocol = "V2"
        [listener.a]
        transport = "TLS"
        addr = "0.0.0.0:8883"
        tls_certificate = "c"
        tls_key = "k"
    "#;
    let variables = [("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "False")];
    let config = accepted(file, &variables, &[]).config;
    assert_eq!(config.max_packet_size(), ByteCount(512_000));
    assert_eq!(config.mqtt.out_buffer, ByteCount(3 << 20));
    assert_eq!(config.mqtt.connect_timeout, Duration::from_secs(10));
    assert_eq!(config.mqtt.proxy_protocol, ProxyProtocol::V2);
    assert_eq!(config.listeners["a"].transport, TransportKind::Tls);
    assert_eq!(config.mqtt.allow_anonymous, Some(false));
}

#[test]
fn the_default_packet_size_follows_the_budget_and_raises_no_buffer() {
    for (budget, mib) in [
        ("64MiB", 1),
        ("200MiB", 2),
        ("256MiB", 4),
        ("512MiB", 8),
        ("64GiB", 8),
    ] {
        let file = format!("[node]\nmax_memory = \"{budget}\"");
        let config = accepted(&file, &[], &[]).config;
        assert_eq!(config.max_packet_size(), ByteCount(mib << 20), "{budget}");
        assert_eq!(config.mqtt.out_buffer, ByteCount(1 << 20));
    }
}

#[test]
fn a_buffer_that_is_not_set_holds_the_largest_packet() {
    let sizes = |file: &str| {
        let config = accepted(file, &[], &[]).config;
        (config.mqtt.out_buffer, config.cluster.link_window)
    };
    let mib = |number: usize| ByteCount(number << 20);
    assert_eq!(
        sizes("[mqtt]\nmax_packet_size = \"2MiB\""),
        (mib(2), mib(8))
    );
    let listener = "[listener.a]\naddr = \"0.0.0.0:1\"\nmax_packet_size = \"20MiB\"";
    assert_eq!(sizes(listener), (mib(20), mib(20)));
    // A small buffer is accepted because `max_packet_size` is not set explicitly.
    assert_eq!(
        sizes("[mqtt]\nout_buffer = \"64KiB\"").0,
        ByteCount(64 << 10)
    );
}

#[test]
fn an_origin_is_normalized_to_the_form_that_browsers_send() {
    let origins = |text: &str| format!("[http]\nallowed_origins = [\"{text}\"]");
    for (text, expected) in [
        (
            "https://Grafana.Example.org/",
            "https://grafana.example.org",
        ),
        ("http://[::1]:3000", "http://[::1]:3000"),
        ("https://a:443", "https://a"),
    ] {
        let config = accepted(&origins(text), &[], &[]).config;
        assert_eq!(config.http.allowed_origins.0, [expected]);
    }
    for text in [
        "*",
        "null",
        "a.example.org",
        "https://a/b",
        "ftp://a",
        "https://*.a",
    ] {
        let lines = refused(&origins(text), &[], &[]);
        assert!(lines[0].contains("expected an origin such as"), "{lines:?}");
    }
}

#[test]
fn members_are_read_in_every_form() {
    let strings =
        "[node]\nid = 2\n[cluster]\npeers = [\"1@a:1\", \"2@[::1]:2\", \"3@10.0.0.3:3\"]\n";
    let tables = "[node]\nid = 2\n[[cluster.peers]]\nid = 1\naddress = \"a:1\"\n\
                  [[cluster.peers]]\nid = 2\naddress = \"[::1]:2\"\n\
                  [[cluster.peers]]\nid = 3\naddress = \"10.0.0.3:3\"\n";
    let words = [
        ("node.id", "2"),
        ("cluster.peers", "1@a:1,2@[::1]:2,3@10.0.0.3:3"),
    ];
    let config = accepted(strings, &[], &[]).config;
    assert_eq!(config, accepted(tables, &[], &[]).config);
    assert_eq!(config, accepted("", &[], &words).config);
    assert_eq!(config.cluster.peers[1].host_and_port(), Some(("::1", 2)));
    assert_eq!(config.node_name(), "2@[::1]:2");
}

#[test]
fn a_member_listens_on_all_addresses_at_the_port_of_its_own_entry() {
    let peers = ("cluster.peers", "1@a:7001,2@b:7002,3@c:7003");
    let alone = accepted("", &[], &[]).config.rpc.addr;
    assert_eq!(alone.to_string(), "127.0.0.1:5363");
    let member = accepted("", &[], &[("node.id", "2"), peers])
        .config
        .rpc
        .addr;
    assert_eq!(member.to_string(), "0.0.0.0:7002");
    let explicit = [("node.id", "2"), peers, ("rpc.addr", "0.0.0.0:9")];
    let explicit = accepted("", &[], &explicit).config.rpc.addr;
    assert_eq!(explicit.to_string(), "0.0.0.0:9");
}

/// The port for other nodes has no authentication.
#[test]
fn a_member_whose_own_entry_is_a_loopback_address_listens_there_only() {
    let listens = |own: &str| {
        let peers = format!("1@{own}:7001,2@{own}:7002,3@{own}:7003");
        let given = [("node.id", "2"), ("cluster.peers", &*peers)];
        accepted("", &[], &given).config.rpc.addr.to_string()
    };
    assert_eq!(listens("127.0.0.1"), "127.0.0.1:7002");
    assert_eq!(listens("127.3.0.1"), "127.3.0.1:7002");
    assert_eq!(listens("localhost"), "127.0.0.1:7002");
    assert_eq!(listens("[::1]"), "[::1]:7002");
    assert_eq!(listens("10.0.0.2"), "0.0.0.0:7002");
}

#[test]
fn columns_count_characters_and_lines_count_from_one() {
    let file = "# ü\n[mqtt]\n\"max_qos\" = 9 # ü\nshards = \"é\"";
    let lines = refused(file, &[], &[]);
    assert!(lines[0].starts_with("FILE:3:13: "), "{lines:?}");
    assert!(lines[1].starts_with("FILE:4:10: "), "{lines:?}");
}

#[test]
fn syntax_errors_are_reported_and_hide_no_other_errors() {
    let file = "[mqtt]\naddr = \"0.0.0.0:1883\nmax_qos = 9\n[http\n[node]\nid = 0\n";
    let lines = refused(file, &[], &[]);
    for place in [
        "FILE:2:",
        "FILE:3:11: mqtt.max_qos: 9",
        "FILE:4:",
        "FILE:6:6: node.id: 0",
    ] {
        assert!(
            lines.iter().any(|line| line.starts_with(place)),
            "{place}: {lines:#?}"
        );
    }
}

#[test]
fn a_file_that_cannot_be_read_is_reported_with_everything_else() {
    let mut sources = given("", &[("RAFTMQ_MQTT_MAX_QOS", "x")], &[]).sources;
    sources.file = Some("/nonexistent/raftmq.toml".into());
    let problems = load(&sources).expect_err("refused").to_string();
    assert!(
        problems.starts_with("2 problems in the configuration:\n"),
        "{problems}"
    );
    assert!(
        problems.contains("/nonexistent/raftmq.toml: cannot be read"),
        "{problems}"
    );
    sources.file = Some("/".into());
    let problems = load(&sources).expect_err("refused").to_string();
    assert!(problems.contains("/: cannot be read"), "{problems}");
}

#[test]
fn a_file_that_is_not_utf8_or_too_large_is_reported() {
    let given = given("x", &[], &[]);
    let path = given.file.as_ref().expect("a file").path();
    std::fs::write(path, b"[mqtt]\n\xff\xfe").expect("written");
    let problems = load(&given.sources).expect_err("refused").to_string();
    assert!(problems.contains("is not UTF-8 (in line 2)"), "{problems}");
    std::fs::write(path, vec![b'#'; 2 << 20]).expect("written");
    let problems = load(&given.sources).expect_err("refused").to_string();
    assert!(problems.contains("more than 1048576 bytes"), "{problems}");
}

#[test]
fn the_environment_may_name_the_file_and_the_command_line_wins() {
    let given = given("[mqtt]\nmax_qos = 1\n", &[], &[]);
    let path = given.file.as_ref().expect("a file").path();
    let mut sources = Sources {
        environment: vec![(FILE_VARIABLE.into(), path.into())],
        ..Sources::default()
    };
    assert_eq!(load(&sources).expect("good").config.mqtt.max_qos, 1);
    sources.file = Some("/nonexistent".into());
    load(&sources).expect_err("the flag's file is read instead");
}

#[test]
fn problems_of_all_layers_come_in_one_report() {
    let lines = refused(
        "[mqtt]\nmax_qos = 3\nshards = -1\n",
        &[("RAFTMQ_X", "1"), ("RAFTMQ_LOG_FORMAT", "xml")],
        &[("cluster.lease", "1ms"), ("what", "1")],
    );
    let places: Vec<_> = lines
        .iter()
        .map(|line| line.split(": ").next().unwrap_or(""))
        .collect();
    let expected = [
        "FILE:2:11",
        "FILE:3:10",
        "RAFTMQ_LOG_FORMAT",
        "RAFTMQ_X",
        "--set cluster.lease",
        "--set what",
    ];
    assert_eq!(places, expected);
}

#[test]
fn the_effective_configuration_reads_back() {
    let flags = [
        ("node.id", "2"),
        ("cluster.peers", "1@a:1,2@b:2,3@c:3"),
        ("node.name", "q\"\\"),
    ];
    let loaded = accepted("", &[], &flags);
    let again = accepted(&effective_toml(&loaded), &[], &[]);
    assert_eq!(again.config, loaded.config);
}

#[test]
fn the_default_file_sets_nothing_and_shows_the_defaults() {
    let text = default_toml();
    assert_eq!(accepted(&text, &[], &[]).config, Config::default());
    let uncommented: String = text
        .lines()
        .filter(|line| !line.ends_with("= \"\""))
        .map(|line| match line.strip_prefix('#') {
            Some(setting) if !setting.starts_with(' ') => format!("{setting}\n"),
            _ => format!("{line}\n"),
        })
        .collect();
    assert_eq!(accepted(&uncommented, &[], &[]).config, Config::default());
}

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

#[test]
fn the_example_file_is_the_default_file() {
    let path = format!("{WORKSPACE}/deploy/raftmq.toml");
    let example = std::fs::read_to_string(&path).expect("deploy/raftmq.toml");
    let hint = "write it again: cargo run -- config --print-default > deploy/raftmq.toml";
    assert!(example == default_toml(), "{hint}");
}

#[test]
fn the_reference_in_the_documentation_is_the_generated_one() {
    let path = format!("{WORKSPACE}/docs/reference/configuration.md");
    let page = std::fs::read_to_string(&path).expect("docs/reference/configuration.md");
    let (_, rest) = page
        .split_once("<!-- config:begin -->\n")
        .expect("the marker before the reference");
    let (section, _) = rest
        .split_once("<!-- config:end -->")
        .expect("the marker after the reference");
    let hint = "write it again: cargo run -- config --print-reference";
    assert!(section.trim() == markdown().trim(), "{hint}");
}

#[test]
fn rmqtt_compatibility_changes_the_default_of_queue_drop_to_oldest() {
    let rmqtt = ("node.compatibility", "rmqtt");
    let dropped = |given: &[_]| accepted("", &[], given).config.mqtt.queue_drop;
    assert_eq!(dropped(&[]), QueueDrop::Newest);
    assert_eq!(dropped(&[rmqtt]), QueueDrop::Oldest);
    let given = dropped(&[rmqtt, ("mqtt.queue_drop", "newest")]);
    assert_eq!(given, QueueDrop::Newest);
}
