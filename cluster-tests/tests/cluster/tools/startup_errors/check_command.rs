//! `raftmq check` reports the same startup errors as `raftmq run`, without side effects.

use super::refused;
use raftmq_cluster_tests::{Setup, program, run_program};
use std::{fs, net::TcpListener, path::Path};

const IDENTITY: &str = r#"{"format_version":1,"cluster_id":null,"node_id":1,"raft_id":1,"node_name":"","disk_id":"d","incarnation":1}"#;

/// One set-up that cannot work.
struct Broken {
    /// Files to write to the test's folder.
    files: &'static [(&'static str, &'static str)],
    /// Environment variables. `FOLDER` in a value stands for the test's folder.
    variables: &'static [(&'static str, &'static str)],
    /// Words that the error message must contain.
    words: &'static [&'static str],
}

const STARTUPS: &str = "RAFTMQ_PLUGINS_DEFAULT_STARTUPS";

const BROKEN: [Broken; 14] = [
    Broken {
        files: &[("plugins/rmqtt-acl.toml", "rules = [\n['permit', 'all']]")],
        variables: &[],
        words: &["rmqtt-acl.toml: line 2: "],
    },
    Broken {
        files: &[],
        variables: &[(STARTUPS, "rmqtt-auth-ldap")],
        words: &["rmqtt-auth-ldap", "remove the name from the list"],
    },
    Broken {
        files: &[(
            "plugins/rmqtt-auth-file.toml",
            "password_file = '/nowhere/passwords'",
        )],
        variables: &[(STARTUPS, "rmqtt-auth-file")],
        words: &["rmqtt-auth-file.toml: line 1: ", "/nowhere/passwords"],
    },
    Broken {
        files: &[("cert.pem", "no certificate"), ("key.pem", "no key")],
        variables: &[
            ("RAFTMQ_HTTP_TLS_CERTIFICATE", "FOLDER/cert.pem"),
            ("RAFTMQ_HTTP_TLS_KEY", "FOLDER/key.pem"),
        ],
        words: &["cert.pem", "http.tls_certificate"],
    },
    Broken {
        files: &[],
        variables: &[
            ("RAFTMQ_LISTENER_ONE_TRANSPORT", "tls"),
            ("RAFTMQ_LISTENER_ONE_ADDR", "127.0.0.1:1"),
            ("RAFTMQ_LISTENER_ONE_TLS_CERTIFICATE", "FOLDER/one.pem"),
            ("RAFTMQ_LISTENER_ONE_TLS_KEY", "FOLDER/one.pem"),
            ("RAFTMQ_LISTENER_TWO_TRANSPORT", "tls"),
            ("RAFTMQ_LISTENER_TWO_ADDR", "127.0.0.1:2"),
            ("RAFTMQ_LISTENER_TWO_TLS_CERTIFICATE", "FOLDER/two.pem"),
            ("RAFTMQ_LISTENER_TWO_TLS_KEY", "FOLDER/two.pem"),
        ],
        words: &["one.pem: cannot be read", "two.pem: cannot be read"],
    },
    Broken {
        files: &[],
        variables: &[
            ("RAFTMQ_LISTENER_LOCAL_TRANSPORT", "unix"),
            ("RAFTMQ_LISTENER_LOCAL_SOCKET", "FOLDER/absent/mqtt.sock"),
        ],
        words: &["absent/mqtt.sock", "listener.local"],
    },
    Broken {
        files: &[("data", "a file")],
        variables: &[],
        words: &["/data is a file", "node.data_dir"],
    },
    Broken {
        files: &[("data/letter.txt", "somebody's")],
        variables: &[],
        words: &["is not a data directory of raftmq"],
    },
    Broken {
        files: &[("data/identity", IDENTITY)],
        variables: &[("RAFTMQ_NODE_ID", "2")],
        words: &["belongs to node 1"],
    },
    Broken {
        files: &[("data/identity", "{")],
        variables: &[],
        words: &["identity is damaged"],
    },
    Broken {
        files: &[
            ("data/identity", IDENTITY),
            ("data/plugin-commands.json", "{"),
        ],
        variables: &[],
        words: &["plugin-commands.json: is damaged", "delete it"],
    },
    Broken {
        files: &[],
        variables: &[("RMQTT_PLUGIN_RMQTT_HTTP_API_MAX_ROW_LIMIT", "many")],
        words: &["RMQTT_PLUGIN_RMQTT_HTTP_API_MAX_ROW_LIMIT: "],
    },
    Broken {
        files: &[("plugins", "a file")],
        variables: &[],
        words: &["plugins/rmqtt-acl.toml: cannot be read"],
    },
    Broken {
        files: &[
            ("plugins/rmqtt-acl.toml", "rules = 1"),
            ("plugins/rmqtt-retainer.toml", "nonsense = 1"),
            ("data", "a file"),
        ],
        variables: &[],
        words: &["rmqtt-acl.toml", "rmqtt-retainer.toml", "node.data_dir"],
    },
];

fn write(folder: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(path, text).expect("a file");
    }
}

#[tokio::test]
async fn a_data_dir_that_the_environment_overrides_gets_a_warning() {
    let folder = tempfile::tempdir().expect("a folder");
    let here = folder.path().display().to_string();
    write(
        folder.path(),
        &[("r.toml", &format!("node.data_dir = '{here}/a'"))],
    );
    for (used, warns) in [("a", false), ("b", true)] {
        let (file, used) = (format!("{here}/r.toml"), format!("{here}/{used}"));
        let ran = run_program(&["check", "-f", &file], &[("RAFTMQ_NODE_DATA_DIR", &used)]).await;
        let output = format!("{}{}", ran.stdout, ran.stderr);
        assert_eq!(
            (ran.code, output.contains("overrides it")),
            (Some(0), warns),
            "{ran:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_and_run_report_the_same_errors() {
    for broken in &BROKEN {
        let folder = tempfile::tempdir().expect("a folder");
        write(folder.path(), broken.files);
        let here = folder.path().display().to_string();
        let (data, plugins) = (format!("{here}/data"), format!("{here}/plugins"));
        let given = broken.variables.iter();
        let mut variables: Vec<_> = given
            .map(|(name, value)| (*name, value.replace("FOLDER", &here)))
            .collect();
        variables.push(("RAFTMQ_NODE_DATA_DIR", data.clone()));
        variables.push(("RAFTMQ_PLUGINS_DIR", plugins));
        let environment: Vec<_> = variables.iter().map(|(n, v)| (*n, &**v)).collect();
        let had_data = Path::new(&data).exists();

        let checked = run_program(&["check"], &environment).await;
        assert_eq!(checked.code, Some(2), "{:?}: {checked:?}", broken.words);
        for word in broken.words {
            assert!(checked.stderr.contains(word), "{word}: {checked:?}");
        }
        assert_eq!(Path::new(&data).exists(), had_data, "{checked:?}");

        let mut cluster = Setup::nodes(1).build();
        let node = cluster.node_mut(1);
        variables
            .iter()
            .for_each(|(name, value)| node.set(name, value));
        node.start_with(&["run"]);
        let exit = refused(node).await;
        assert!(
            exit.log.contains(&checked.stderr),
            "{}\n{checked:?}",
            exit.log
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_accepts_a_valid_configuration_without_side_effects() {
    let folder = tempfile::tempdir().expect("a folder");
    let other = TcpListener::bind("127.0.0.1:0").expect("a port");
    other.set_nonblocking(true).expect("a socket");
    let address = other.local_addr().expect("an address");
    let hook =
        format!("http_urls = ['http://{address}/']\nrule.client_connect = [{{ action = 'a' }}]");
    let login = format!("http_auth_req.url = 'http://{address}/'\nhttp_auth_req.method = 'get'");
    let bridge = format!(
        "[[bridges]]\nenable = true\nname = 'b'\nserver = '{address}'\n[[bridges.entries]]\n\
         local.topic_filter = 'a'\nremote.topic = 'b'"
    );
    let own = "mqtt.allow_anonymous = false\n[node]\ndata_dir = 'data'\n[plugins]\ndir = 'plugins'\ndefault_startups = ['rmqtt-web-hook', \
               'rmqtt-auth-http', 'rmqtt-bridge-egress-mqtt']";
    let files = [
        ("raftmq.toml", own),
        ("plugins/rmqtt-web-hook.toml", &*hook),
        ("plugins/rmqtt-auth-http.toml", &*login),
        ("plugins/rmqtt-bridge-egress-mqtt.toml", &*bridge),
        ("plugins/rmqtt-sys-topic.toml", ""),
    ];
    write(folder.path(), &files);
    let mut command = program(&["check", "-f", "raftmq.toml"], &[]);
    command.current_dir(folder.path());
    let checked = command.output().expect("raftmq starts");
    let warnings = String::from_utf8_lossy(&checked.stderr);
    assert_eq!(checked.status.code(), Some(0), "{warnings}");
    assert_eq!(checked.stdout, b"the configuration is good\n");
    let inactive = "warning: rmqtt-sys-topic is inactive, so its file plugins/rmqtt-sys-topic.toml";
    assert!(warnings.contains(inactive), "{warnings}");
    assert!(!folder.path().join("data").exists());
    assert!(other.accept().is_err(), "nobody connects");
}
