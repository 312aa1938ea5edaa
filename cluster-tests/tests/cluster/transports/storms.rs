//! Many devices that begin TLS at the same moment. The node signs with RSA 2048, which takes about a millisecond.

mod timed {
    use super::super::*;
    use base64::{Engine, engine::general_purpose::STANDARD};
    use futures::{StreamExt, stream::FuturesUnordered};
    use raftmq_cluster_tests::{START, eventually};
    use rustix::process::{Resource, getrlimit, setrlimit};
    use std::time::{Duration, Instant};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        sync::oneshot,
        time::timeout,
    };

    const DEVICES: usize = 3_000;
    /// The test computes the handshakes of these devices in one thread, and must not be the one that falls behind.
    const REAL_DEVICES: usize = 1_500;

    /// One node with two shards, and so with one thread for handshakes.
    async fn started(setup: Setup, authority: &Authority) -> Cluster {
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files).expect("the hard limit of open files");
        let mut cluster = setup.set("RAFTMQ_MQTT_SHARDS", "2").build();
        listen_everything(
            cluster.node_mut(1),
            &authority.sign_rsa("server", &["localhost"]),
        );
        cluster.start_all();
        cluster.all_ready().await;
        cluster
    }

    /// The value of `raftmq_tls_handshakes_NAME`.
    async fn handshakes(node: &Node, name: &str) -> usize {
        let metrics = node.http().get("/metrics").await.body;
        let series = format!("raftmq_tls_handshakes_{name}{{node=\"1\"}} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&series));
        value
            .and_then(|value| value.parse().ok())
            .expect("the series")
    }

    /// Connections that have sent a ClientHello, and will send nothing more.
    async fn hellos(node: &Node, authority: &Authority) -> Vec<TcpStream> {
        let name = "localhost".try_into().expect("a name");
        let client = rustls::ClientConnection::new(Arc::new(authority.client(None)), name);
        let (mut hello, mut sockets) = (Vec::new(), Vec::new());
        client
            .expect("a client")
            .write_tls(&mut hello)
            .expect("written");
        for _ in 0..DEVICES {
            let mut socket = TcpStream::connect(at(node, TLS_PORT)).await.expect("open");
            socket.write_all(&hello).await.expect("sent");
            sockets.push(socket);
        }
        sockets
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_backlog_does_not_count_against_a_client_and_silent_clients_block_nobody() {
        let authority = Authority::new("ca");
        let setup = Setup::nodes(1).set("RAFTMQ_MQTT_CONNECT_TIMEOUT", "500ms");
        let cluster = started(setup, &authority).await;
        let sockets = hellos(cluster.node(1), &authority).await;
        let answers = sockets.into_iter().map(async |mut socket| {
            let mut answer = Vec::new();
            let _ = socket.read_to_end(&mut answer).await;
            answer
        });
        // The node chooses the order, and the machine the rate. So only a pause fails.
        let mut answers = FuturesUnordered::from_iter(answers);
        for closed in 0..DEVICES {
            let answer = timeout(START, answers.next()).await.ok().flatten();
            let answer = answer.expect("the client's own silence counts");
            assert_eq!(answer.first(), Some(&22), "no ServerHello after {closed}");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_doctor_shows_a_storm_and_clients_that_have_hung_up_get_no_handshake() {
        let authority = Authority::new("ca");
        let cluster = started(Setup::nodes(1), &authority).await;
        let node = cluster.node(1);
        let shows_storm = async || {
            let doctor = node.http().json("/api/v1/cluster/doctor").await;
            doctor["findings"].to_string().contains("connect_storm")
        };
        let sockets = hellos(node, &authority).await;
        assert!(shows_storm().await);
        drop(sockets);
        eventually("no client waits", SOON, async || {
            let served =
                handshakes(node, "begun_total").await + handshakes(node, "abandoned_total").await;
            let counts = (served, handshakes(node, "waiting").await);
            (counts == (DEVICES, 0))
                .then_some(())
                .ok_or(format!("{counts:?}"))
        })
        .await;
        assert!(handshakes(node, "abandoned_total").await > DEVICES / 10);
        assert!(!shows_storm().await);
    }

    mod long {
        use super::*;

        /// Writes a password file with mosquitto's hashes, and the settings of its plugin.
        fn write_passwords(authority: &Authority) {
            let (salt, mut hash) = ([7; 12], [0; 64]);
            pbkdf2::pbkdf2_hmac::<sha2::Sha512>(b"secret", &salt, 1_000, &mut hash);
            let (salt, hash) = (STANDARD.encode(salt), STANDARD.encode(hash));
            let lines =
                (0..=REAL_DEVICES).map(|number| format!("device-{number}:$7$1000${salt}${hash}\n"));
            let path = authority.path("passwords");
            std::fs::write(&path, lines.collect::<Vec<_>>().concat()).expect("the file");
            std::fs::create_dir(authority.path("plugins")).expect("a folder");
            let settings = authority.path("plugins/rmqtt-auth-file.toml");
            std::fs::write(settings, format!("password_file = {path:?}")).expect("the file");
        }

        async fn logged_in(mut client: RawClient, number: usize) -> RawClient {
            let name = format!("device-{number}");
            let fields = ["MQTT", &name, &name, "secret"].map(packet::string);
            let body = [&fields[0][..], &[4, 0xC2, 0, 0], &fields[1..].concat()].concat();
            client.send(&packet::framed(0x10, &body)).await;
            let connack = client.next_frame(START).await.expect("a CONNACK");
            assert_eq!(connack.connack_code(), 0, "{name}");
            client
        }

        /// The longest time from a PUBLISH to its PUBACK, until the sender of `end` is dropped.
        async fn longest_round_trip(
            mut client: RawClient,
            mut end: oneshot::Receiver<()>,
        ) -> Duration {
            let mut longest = Duration::ZERO;
            while timeout(Duration::from_millis(5), &mut end).await.is_err() {
                let sent = Instant::now();
                client.send(&packet::publish(4, "probe", 1, 1, b"x")).await;
                client.next_frame(START).await.expect("a PUBACK");
                longest = longest.max(sent.elapsed());
            }
            longest
        }

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "long: scripts/test --long runs it"]
        async fn impatient_devices_with_passwords_get_in_and_delay_no_connected_client() {
            let authority = Authority::new("ca");
            write_passwords(&authority);
            let setup = Setup::nodes(1)
                .set(
                    "RAFTMQ_PLUGINS_DIR",
                    &authority.path("plugins").display().to_string(),
                )
                .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", "rmqtt-auth-file")
                .set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "false");
            let cluster = started(setup, &authority).await;
            let (node, config) = (cluster.node(1), Arc::new(authority.client(None)));
            let probe = logged_in(tls(node, &authority).await, REAL_DEVICES).await;
            let (storm, end) = oneshot::channel();
            let probing = tokio::spawn(longest_round_trip(probe, end));
            let attempt = async |number: usize| {
                let client = match number % 50 {
                    0 => wss(node, &authority).await,
                    1 => quic(node, &authority).await,
                    _ => RawClient::over(over_tls(at(node, TLS_PORT), &config).await.expect("TLS")),
                };
                logged_in(client, number).await
            };
            let device = async |number: usize| loop {
                if let Ok(client) = timeout(Duration::from_secs(5), Box::pin(attempt(number))).await
                {
                    return client;
                }
            };
            let devices: FuturesUnordered<_> = (0..REAL_DEVICES).map(&device).collect();
            let admitted = timeout(START, devices.collect::<Vec<_>>()).await;
            drop(storm);
            let (longest, begun) = (
                probing.await.expect("no panic"),
                handshakes(node, "begun_total").await,
            );
            println!("longest round trip: {longest:?}; handshakes: {begun}");
            assert!(admitted.is_ok(), "the storm does not end");
            assert!(begun < 2 * REAL_DEVICES, "{begun} handshakes");
            // With handshakes on the shards it takes seconds. The bound leaves room for the pauses of a shared machine.
            assert!(longest < Duration::from_millis(250), "{longest:?}");
        }
    }
}
