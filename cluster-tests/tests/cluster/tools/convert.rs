//! Nodes that run with the files of `raftmq convert` treat clients as the other broker does.

mod access;
mod bridges;
mod emqx;
mod go_auth;
mod listeners;
mod rmqtt;
mod share_groups;

use std::net::SocketAddr;

use raftmq_cluster_tests::{Client, Cluster, Connect, Http, Ran, SOON, Setup, run_program};
use tempfile::TempDir;

/// The hash of "secret", from `mosquitto_passwd -H sha512`.
const HASH: &str = "$6$tDroSFausOi8VWsx$8Dt7uu3Riamu2ST8Yrss6tzVl+aJssx2GFvCIMEKu7MmzZsdMBE9sjXYYWFOy4ne5MXh+hKuLatkKI8MaPvKyA==";
const TOKEN: &str = "token";
/// Warnings that the samples deserve: for [`HASH`], and for listeners without users.
const TRUE_OF_SAMPLES: [&str; 2] = ["hashes of mosquitto 1.x", "it has no user"];
/// Parts of the doctor's codes for a configuration. Its other findings depend on the load of the machine.
const ABOUT_FILES: [&str; 4] = ["differ", "mistake", "inactive", "feature"];

/// The files of another broker, and the nodes for them. The files use ports from 25000 on, in steps of 10.
struct Converted {
    cluster: Cluster,
    folder: TempDir,
}

impl Converted {
    fn new(nodes: u64) -> Self {
        Self {
            cluster: Setup::nodes(nodes).build(),
            folder: tempfile::tempdir().expect("a folder"),
        }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// `@IP@` stands for the address of this test.
    fn write(&self, name: &str, text: &str) {
        let path = self.folder.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        std::fs::write(path, text.replace("@IP@", &self.at(0).ip().to_string())).expect("a file");
    }

    fn at(&self, port: u16) -> SocketAddr {
        self.cluster.address().port(port)
    }

    /// The second node has each port plus 1, the third plus 2.
    fn connect(&self, port: u16, id: &str) -> Connect {
        Connect::new(self.at(port), id)
    }

    async fn convert(&self, main: &str, options: &[&str]) -> Ran {
        let (main, out) = (self.path(main), self.path("out"));
        let mut arguments = vec!["convert", main.as_str(), "--out", out.as_str()];
        arguments.extend_from_slice(options);
        if self.cluster.ids().len() > 1 {
            arguments.extend(["--nodes", self.cluster.node(1).peers()]);
        }
        run_program(&arguments, &[]).await
    }

    async fn run(&mut self, main: &str, text: &str) {
        self.write(main, text);
        let ran = self.convert(main, &[]).await;
        assert_eq!(ran.code, Some(0), "{ran:?}");
        self.start().await;
        self.assert_no_findings().await;
    }

    /// Neither `raftmq check` nor the doctor may find fault with the files.
    async fn assert_no_findings(&self) {
        let checked = run_program(&["check", "-f", &self.main_file(1)], &[]).await;
        assert_eq!(checked.code, Some(0), "{checked:?}");
        for line in checked
            .stderr
            .lines()
            .filter(|line| !line.starts_with("note: "))
        {
            assert!(
                TRUE_OF_SAMPLES.iter().any(|part| line.contains(part)),
                "{line}"
            );
        }
        let doctor = self.http().json("/api/v1/cluster/doctor").await;
        for finding in doctor["findings"].as_array().expect("a list") {
            let code = finding["code"].as_str().expect("a code");
            assert!(
                !ABOUT_FILES.iter().any(|part| code.contains(part)),
                "{finding}"
            );
        }
    }

    fn http(&self) -> Http {
        self.cluster.node(1).http().clone().with_token(TOKEN)
    }

    fn main_file(&self, node: u64) -> String {
        match self.cluster.ids().len() {
            1 => self.path("out/raftmq.toml"),
            _ => self.path(&format!("out/node-{node}/raftmq.toml")),
        }
    }

    async fn start(&mut self) {
        for id in self.cluster.ids() {
            let file = self.main_file(id);
            let node = self.cluster.node_mut(id);
            let (http, rpc) = (node.http_address().to_string(), node.rpc().to_string());
            node.set("RAFTMQ_HTTP_BEARER_TOKEN", TOKEN);
            node.start_with(&["run", "-f", &file, "--http-addr", &http, "--rpc-addr", &rpc]);
        }
        self.cluster.all_ready().await;
    }
}

async fn subscribed(connect: Connect, filter: &str) -> Client {
    let client = connect.open().await;
    client.subscribed(filter, 1).await;
    client
}

async fn publish(client: &Client, topics: &[&str]) {
    for topic in topics {
        client.publish(topic, 1, "x").await.expect("PUBACK");
    }
}

async fn next_topic(client: &mut Client) -> String {
    client.next_message(SOON).await.topic
}

async fn is_refused(connect: Connect) -> bool {
    connect.try_open().await.is_err()
}

#[tokio::test]
async fn a_stop_has_exit_status_1_unless_it_is_forced() {
    let set = Converted::new(1);
    set.write("m.conf", "listener 25000 @IP@\nplugin other.so\n");
    let ran = set.convert("m.conf", &[]).await;
    assert!(
        ran.code == Some(1) && ran.stdout.contains("m.conf:2: plugin"),
        "{ran:?}"
    );
    assert_eq!(set.convert("m.conf", &["--force"]).await.code, Some(0));
    assert_eq!(set.convert("m.conf", &["--nodes", "1"]).await.code, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_rmqtt_become_a_cluster() {
    let mut set = Converted::new(3);
    set.write(
        "plugins/rmqtt-acl.toml",
        "rules = [['allow', 'all', 'pubsub', ['open/#']]]",
    );
    let main = "listener.tcp.inner = { addr = '@IP@:25000', allow_anonymous = true }\n\
                listener.tcp.outer.addr = '@IP@:25010'";
    set.run("rmqtt.toml", main).await;
    assert!(is_refused(set.connect(25_011, "outside")).await);
    let mut reader = subscribed(set.connect(25_002, "reader"), "open/#").await;
    let writer = set.connect(25_000, "writer").open().await;
    publish(&writer, &["open/a"]).await;
    assert_eq!(next_topic(&mut reader).await, "open/a");
    assert!(writer.publish("other", 1, "x").await.is_err());
}
