//! A property test over random settings, rules and answers of a login server. It holds each admission of a real client
//! without a secret against the promises of `docs/reference/security.md`.

mod certificates;
mod site;

use raftmq_cluster_tests::{Http, RawClient, SOON, Seed, Setup, is_long, packet};
use site::{ADDRESSES, Condition, HTTP, LOGIN_PLUGINS, Plugins, Settings, Stranger};
use std::net::SocketAddr;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[derive(Clone, Copy, Debug)]
enum Meaning {
    Ignore,
    Deny,
    /// A refusal by the status alone.
    Refusal,
    Failure,
    /// An error for RMQTT, and `ignore` for EMQX.
    Unclear,
}

/// The server's answers in JSON. The first leaves the most to the node.
const ANSWERS: [(u16, &str, Meaning); 9] = [
    (200, r#"{"result":"ignore"}"#, Meaning::Ignore),
    (200, r#"{"result":"deny"}"#, Meaning::Deny),
    (200, r#"{"result":"denied"}"#, Meaning::Unclear),
    (200, "false", Meaning::Failure),
    (200, "", Meaning::Failure),
    (401, r#"{"result":"deny"}"#, Meaning::Refusal),
    (404, "", Meaning::Refusal),
    (429, "", Meaning::Failure),
    (502, "", Meaning::Failure),
];
/// A client chooses the server's answer by the port in its PROXY header, counted from this one.
const FIRST_PORT: usize = 2_000;

async fn answer_logins(stream: TcpStream) -> Option<()> {
    let (reading, mut writing) = stream.into_split();
    let mut lines = BufReader::new(reading).lines();
    loop {
        let request = lines.next_line().await.ok()??;
        while !lines.next_line().await.ok()??.is_empty() {}
        let port: usize = request.split(['=', ' ']).nth(2)?.parse().ok()?;
        let (status, body, _) = ANSWERS[port - FIRST_PORT];
        let length = body.len();
        let answer = format!(
            "HTTP/1.1 {status} X\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        writing.write_all(answer.as_bytes()).await.ok()?;
    }
}

async fn start_login_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer_logins(stream));
        }
    });
    address
}

fn connect_packet(client: Stranger, password: Option<&str>) -> Vec<u8> {
    let flags = 0x02 | client.user.map_or(0, |_| 0x80) | password.map_or(0, |_| 0x40);
    let mut body = [packet::string("MQTT"), vec![4, flags, 0, 60]].concat();
    body.extend(
        [Some(client.id), client.user, password]
            .into_iter()
            .flatten()
            .flat_map(packet::string),
    );
    packet::framed(0x10, &body)
}

async fn open_through_proxy(listener: SocketAddr, client: Stranger, answer: usize) -> TcpStream {
    let header = format!(
        "PROXY TCP4 {} 127.0.0.1 {} 1883\r\n",
        ADDRESSES[client.address],
        FIRST_PORT + answer
    );
    let mut socket = TcpStream::connect(listener).await.expect("a connection");
    socket.set_nodelay(true).expect("an open socket");
    socket
        .write_all(header.as_bytes())
        .await
        .expect("an open socket");
    socket
}

async fn gets_in(mut connection: RawClient, client: Stranger, password: Option<&str>) -> bool {
    connection.send(&connect_packet(client, password)).await;
    let connack = connection.next_frame(SOON).await.expect("CONNACK");
    connack.connack_code() == 0
}

/// One listener in one configuration.
#[derive(Debug)]
struct Case<'a> {
    settings: &'a Settings,
    plugins: &'a Plugins,
    listener: usize,
}

impl Case<'_> {
    async fn compare(&self, address: SocketAddr, seed: &mut Seed) {
        for client in Stranger::all(self.listener) {
            let wrong = client.user.and(seed.pick(&[None, Some("wrong")]));
            for (password, answer) in [(None, 0), (wrong, seed.below(ANSWERS.len()))] {
                let connection = RawClient::over(open_through_proxy(address, client, answer).await);
                if gets_in(connection, client, password).await {
                    let answer = ANSWERS[answer];
                    assert_eq!(
                        self.broken_promise(&client, answer.2),
                        None,
                        "{client:?} {answer:?} {self:?}"
                    );
                } else if seed.percent(80) {
                    // A worse answer rarely helps a refused client, so a sample of those attempts saves time.
                    break;
                }
            }
        }
    }

    /// The promise that the admission of this client breaks.
    fn broken_promise(&self, client: &Stranger, answer: Meaning) -> Option<&'static str> {
        let Case {
            settings, plugins, ..
        } = self;
        let rules = Vec::from_iter(plugins.rules.iter().filter(|rule| {
            rule.permission == "allow" && rule.action != "'pubsub'" && rule.matches(client)
        }));
        let mut conditions = rules.iter().flat_map(|rule| &rule.conditions);
        let has_trusted_address =
            conditions.any(|condition| matches!(condition, Condition::Network(_)));
        let as_in_rmqtt = settings.compatibility == "rmqtt";
        let allow_anonymous = settings.allow_anonymous[self.listener];
        let is_welcome = client.user.is_none() && allow_anonymous == Some(true);
        let is_checked = settings.check_logins[self.listener]
            && !plugins.active.is_empty()
            && !(as_in_rmqtt && is_welcome);
        if settings.check_logins[self.listener] && allow_anonymous != Some(true) {
            Some("only a setting admits strangers")
        } else if settings.require_login {
            Some("required logins are verified")
        } else if is_checked && plugins.active.contains(&HTTP) && !self.tolerates(answer) {
            Some("a server that refuses, fails or is not understood admits nobody")
        } else if is_checked && client.user.is_some() && !as_in_rmqtt && !has_trusted_address {
            Some("beside a login plugin, a name is not enough")
        } else if client.user.is_none() && allow_anonymous == Some(false) && rules.is_empty() {
            Some("only a rule overrides allow_anonymous = false")
        } else {
            None
        }
    }

    /// Whether the operator leaves a client with this answer to the rules and the default.
    fn tolerates(&self, answer: Meaning) -> bool {
        let plugins = self.plugins;
        match (plugins.dialect, answer) {
            (_, Meaning::Deny) => false,
            ("emqx5", Meaning::Failure) => plugins.fall_through && !plugins.deny_if_error,
            ("emqx5", _) | (_, Meaning::Refusal) => plugins.fall_through,
            (_, Meaning::Ignore) => true,
            (_, Meaning::Failure | Meaning::Unclear) => !plugins.deny_if_error,
        }
    }
}

async fn activate(http: &Http, plugins: &Plugins) {
    let command = async |plugin: &str, action: &str| {
        let answer = http
            .put(&format!("/api/v1/plugins/1/{plugin}/{action}"))
            .await;
        assert_eq!(answer.status, 200, "{plugin} {action}: {answer:?}");
    };
    command("rmqtt-acl", "config/reload").await;
    for (plugin, _) in LOGIN_PLUGINS {
        command(plugin, "unload").await;
    }
    for plugin in &plugins.active {
        command(plugin, "load").await;
    }
}

/// Starts a node, and gives it this many random sets of plugins.
async fn try_node(settings: Settings, rounds: usize, mut seed: Seed) {
    let folder = tempfile::tempdir().expect("a folder");
    let server = start_login_server().await;
    let mut cluster = Setup::nodes(1).build();
    let addresses = [25_000, 25_001].map(|port| cluster.address().port(port));
    let mut variables = settings.variables(folder.path(), addresses);
    let tls = certificates::TlsListener::new(cluster.address().port(25_002));
    variables.extend(tls.variables());
    for (name, value) in &variables {
        cluster.node_mut(1).set(name, value);
    }
    Plugins::random(&mut seed).write(folder.path(), server);
    cluster.start_all();
    cluster.all_ready().await;
    for _ in 0..rounds {
        let plugins = Plugins::random(&mut seed);
        plugins.write(folder.path(), server);
        activate(cluster.node(1).http(), &plugins).await;
        tls.compare(&settings, &plugins, &mut seed).await;
        for (listener, address) in addresses.into_iter().enumerate() {
            let case = Case {
                settings: &settings,
                plugins: &plugins,
                listener,
            };
            case.compare(address, &mut seed).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_client_that_gets_in_without_a_secret_keeps_the_promises() {
    let mut seed = match is_long() {
        true => Seed::new(),
        false => Seed::numbered(1),
    };
    let either = seed.pick(&["off", "rmqtt"]);
    for _ in 0..if is_long() { 10 } else { 1 } {
        let nodes = [("off", false, 10), ("rmqtt", false, 10), (either, true, 4)];
        let trials = nodes.map(|(compatibility, require_login, rounds)| {
            let settings = Settings {
                compatibility,
                require_login,
                allow_anonymous: seed.pick(&[
                    [Some(true), Some(false)],
                    [Some(false), Some(true)],
                    [Some(true), None],
                    [None, Some(true)],
                ]),
                check_logins: [true, seed.percent(70)],
            };
            try_node(settings, rounds, seed.fork())
        });
        futures::future::join_all(trials).await;
    }
}
