//! The loads of [`mixed`](super::mixed). Each uses one feature at its limits.

use std::any::Any;
use std::assert_matches;

use bytes::Bytes;
use futures::future::join_all;
use raftmq_cluster_tests::{
    Cluster, Nats, Postgres, RawClient, START, Seed, eventually, kind, packet, within,
};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::connectors::{CONNECTORS, add_connector, http_target, runner_of};
use crate::streams::{add_stream, add_stream_with, wait_for_last};

const LARGE_BYTES: usize = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Load {
    /// All streams that a cluster can have capture one topic.
    Streams,
    /// Persistent readers take a large message, and leave without PUBACK.
    Leavers,
    /// One large message wakes many persistent readers.
    Waiting,
    /// Followers over HTTP do not read.
    Followers,
    /// The server of many connectors does not answer.
    HttpConnectors,
    /// A mapping makes 10,000 rows of each message.
    Rows,
    /// NATS keeps sending while a full stream refuses.
    PlainNats,
    /// Groups with long filters are left behind.
    LongFilters,
    /// Ordinary clients have the most subscriptions to a stream.
    ManyFilters,
    /// The queues of offline sessions are full.
    OfflineQueues,
    /// Tiny packets stand for a long client identifier, user name or aliased topic.
    LongNames,
}

impl Load {
    pub const ALL: [Load; 11] = [
        Load::Streams,
        Load::Leavers,
        Load::Waiting,
        Load::Followers,
        Load::HttpConnectors,
        Load::Rows,
        Load::PlainNats,
        Load::LongFilters,
        Load::ManyFilters,
        Load::OfflineQueues,
        Load::LongNames,
    ];
}

/// The clients and servers of one run.
pub(super) struct Stage {
    seed: Seed,
    kept: Vec<Box<dyn Any>>,
    /// Published together when all loads are prepared: the topic, the payload and the number of messages.
    bursts: Vec<(&'static str, Bytes, u64)>,
    /// The last number that each of these streams must have in the end.
    streams: Vec<(String, u64)>,
}

/// Sends CONNECT and SUBSCRIBE, and waits for the SUBACK. A full node may refuse the subscription.
async fn subscriber(cluster: &Cluster, number: u64, id: &str, subscribe: &[u8]) -> RawClient {
    let node = cluster.node(1 + number % cluster.nodes().len() as u64);
    let mut client = RawClient::open(node.mqtt()).await;
    let is_clean = id.starts_with("ordinary");
    let connect = packet::connect(4, &format!("{id}-{number}"), is_clean, 0);
    client.send(&[&connect, subscribe].concat()).await;
    for expected in [kind::CONNACK, kind::SUBACK] {
        let answer = client.next_frame(START).await;
        assert_eq!(answer.map(|it| it.kind()), Some(expected), "{id}-{number}");
    }
    client
}

async fn subscribers(cluster: &Cluster, count: u64, id: &str, subscribe: &[u8]) -> Vec<RawClient> {
    let mut all = Vec::new();
    for numbers in Vec::from_iter(0..count).chunks(50) {
        let some = numbers
            .iter()
            .map(|it| subscriber(cluster, *it, id, subscribe));
        all.extend(join_all(some).await);
    }
    all
}

fn to_filter(filter: &str) -> Vec<u8> {
    packet::subscribe(4, 1, filter, 1)
}

async fn publish(cluster: &Cluster, topic: &str, payloads: impl Iterator<Item = Bytes>) {
    let publisher = cluster.connect(1, &format!("to-{topic}")).open().await;
    for payload in payloads {
        let code = within(topic, 2 * START, publisher.publish(topic, 1, payload)).await;
        assert_eq!(code, Ok(0), "{topic}");
    }
}

/// Each burst has 30 kB, and stands for 180 MB for each shard, link or log.
async fn long_names(cluster: &Cluster) {
    let long = "n".repeat(60_000);
    let _direct = subscribers(
        cluster,
        4,
        "ordinary-names",
        &packet::subscribe(4, 1, "names/#", 0),
    )
    .await;
    subscribers(cluster, 1, "names", &to_filter("names/#")).await;
    for [id, user, level] in [
        [long.as_str(), "u", "t"],
        ["user", &long, "t"],
        ["alias", "u", &long],
    ] {
        let mut client = RawClient::open(cluster.node(1).mqtt()).await;
        let connect = [
            packet::string("MQTT"),
            vec![5, 0x82, 0, 0, 0],
            packet::string(id),
            packet::string(user),
        ];
        client.send(&packet::framed(0x10, &connect.concat())).await;
        let connack = client.next_frame(START).await.expect("CONNACK");
        if connack.connack_code() != 0 {
            println!("an earlier load has left no room for a long name");
            continue;
        }
        let aliased = |first: u8, topic: &str, packet_id: &[u8]| {
            packet::framed(
                first,
                &[&packet::string(topic), packet_id, &[3, 0x23, 0, 1], b"x"].concat(),
            )
        };
        let mut burst = aliased(0x30, &format!("names/{level}"), &[]);
        burst.extend(aliased(0x30, "", &[]).repeat(3_000));
        burst.extend((1..=300_u16).flat_map(|id| aliased(0x32, "", &id.to_be_bytes())));
        client.send(&burst).await;
        for _ in 0..300 {
            let answer = client.next_frame(2 * START).await;
            assert_eq!(answer.map(|frame| frame.kind()), Some(kind::PUBACK));
        }
    }
}

/// Adds connectors until there are `count`, or as many as the cluster takes.
async fn add_connectors(cluster: &Cluster, prefix: &str, count: usize, mut definition: Value) {
    definition["name"] = json!(prefix);
    add_connector(cluster, definition.clone()).await;
    for number in 1..count {
        definition["name"] = json!(format!("{prefix}{number}"));
        let answer = cluster.node(1).http().post(CONNECTORS, &definition).await;
        assert_matches!(answer.status, 200 | 201, "{answer:?}");
    }
    runner_of(cluster, 1, &format!("{prefix}{}", count - 1)).await;
}

impl Stage {
    pub fn new(seed: Seed) -> Stage {
        Stage {
            seed,
            kept: Vec::new(),
            bursts: Vec::new(),
            streams: Vec::new(),
        }
    }

    pub async fn play(&mut self, cluster: &Cluster, loads: &[Load]) {
        // These two leave no subscription and no stream for the others.
        let mut loads = loads.to_vec();
        loads.sort_by_key(|it| (*it == Load::Streams, *it == Load::ManyFilters));
        for load in loads {
            let began = std::time::Instant::now();
            Box::pin(self.prepare(cluster, load)).await;
            println!("{load:?} is prepared after {:.1?}", began.elapsed());
        }
        let bursts = self.bursts.iter().map(|(topic, payload, count)| {
            publish(cluster, topic, (0..*count).map(|_| payload.clone()))
        });
        join_all(bursts).await;
        self.check_streams(cluster).await;
    }

    pub async fn check_streams(&self, cluster: &Cluster) {
        for (name, last) in &self.streams {
            for node in cluster.ids() {
                wait_for_last(cluster, node, name, *last).await;
            }
        }
    }

    /// Plain text, bytes that JSON must escape, or JSON with many small objects.
    fn payload(&mut self) -> Bytes {
        let objects = format!("[{}1]", r#"{"v":{"w":1}},"#.repeat(LARGE_BYTES / 14));
        let shapes = [
            vec![b'x'; LARGE_BYTES],
            vec![0; LARGE_BYTES],
            objects.into(),
        ];
        self.seed.pick(&shapes).into()
    }

    /// Adds a stream, and a burst of large messages for it.
    async fn stream_with_burst(&mut self, cluster: &Cluster, name: &'static str, count: u64) {
        add_stream(cluster, name, name).await;
        let payload = self.payload();
        self.bursts.push((name, payload, count));
        self.streams.push((name.into(), count));
    }

    async fn prepare(&mut self, cluster: &Cluster, load: Load) {
        match load {
            Load::Streams => self.streams(cluster).await,
            Load::Leavers => self.leavers(cluster).await,
            Load::Waiting => {
                self.stream_with_burst(cluster, "wait", 1).await;
                let readers =
                    subscribers(cluster, 300, "waiting", &to_filter("$stream/wait")).await;
                self.kept.push(Box::new(readers));
            }
            Load::Followers => self.followers(cluster).await,
            Load::HttpConnectors => {
                let (server, url) = http_target(cluster).await;
                self.stream_with_burst(cluster, "http", 3).await;
                let settings = json!({"payload": self.seed.pick(&["plain", "json"])});
                let definition = json!({"url": url, "stream": "http", "settings": settings});
                add_connectors(cluster, "http", 36, definition).await;
                server.be_silent();
                self.kept.push(Box::new(server));
            }
            Load::Rows => self.rows(cluster).await,
            Load::PlainNats => self.plain_nats(cluster).await,
            Load::LongFilters => {
                add_stream(cluster, "long", "long/#").await;
                for number in 0..250 {
                    let filter = format!("$share/{number}/$stream/long/{}", "x".repeat(60_000));
                    subscriber(cluster, number, "ordinary-long", &to_filter(&filter)).await;
                }
            }
            Load::ManyFilters => {
                add_stream(cluster, "many", "many/#").await;
                let filters = (0..100).map(|it| packet::string(&format!("$stream/many/many/{it}")));
                let body = [0, 1]
                    .into_iter()
                    .chain(filters.flat_map(|it| [it, vec![1]].concat()));
                let subscribe = packet::framed(0x82, &Vec::from_iter(body));
                let readers = subscribers(cluster, 300, "ordinary-many", &subscribe).await;
                self.kept.push(Box::new(readers));
                self.bursts.push(("many/7", vec![b'x'; 100_000].into(), 3));
            }
            Load::LongNames => long_names(cluster).await,
            Load::OfflineQueues => {
                subscribers(cluster, 20, "offline", &to_filter("queued")).await;
                let payload = self.payload();
                self.bursts.push(("queued", payload, 70));
            }
        }
    }

    async fn streams(&mut self, cluster: &Cluster) {
        self.stream_with_burst(cluster, "cam", 1).await;
        for number in 0.. {
            let stream = json!({"name": format!("cam{number}"), "topics": ["cam"]});
            let answer = cluster
                .node(1)
                .http()
                .post("/api/v1/streams", &stream)
                .await;
            if !matches!(answer.status, 200 | 201) {
                assert!(answer.body.contains("256"), "{answer:?}");
                return self.streams.push((format!("cam{}", number - 1), 1));
            }
        }
    }

    /// Each must get its message, although the earlier ones have left with theirs.
    async fn leavers(&mut self, cluster: &Cluster) {
        const MESSAGES: u64 = 30;
        add_stream(cluster, "fw", "fw").await;
        let payloads = (0..MESSAGES).map(|it| vec![it as u8; 900_000].into());
        publish(cluster, "fw", payloads).await;
        self.streams.push(("fw".into(), MESSAGES));
        let leave = async |number: u64| {
            let filter = to_filter(&format!("$stream/fw@{}", 1 + number % MESSAGES));
            let mut reader = subscriber(cluster, number, "leaver", &filter).await;
            let message = reader.next_frame(START).await;
            assert_eq!(message.map(|it| it.kind()), Some(kind::PUBLISH), "{number}");
        };
        for numbers in Vec::from_iter(0..240).chunks(4) {
            join_all(numbers.iter().map(|it| leave(*it))).await;
        }
    }

    async fn followers(&mut self, cluster: &Cluster) {
        self.stream_with_burst(cluster, "followed", 4).await;
        let request =
            "GET /api/v1/streams/followed/follow?from=1 HTTP/1.1\r\nHost: localhost\r\n\r\n";
        for _ in 0..64 {
            let follower = TcpStream::connect(cluster.node(1).http_address()).await;
            let mut follower = follower.expect("a connection");
            follower.write_all(request.as_bytes()).await.expect("sent");
            self.kept.push(Box::new(follower));
        }
    }

    async fn rows(&mut self, cluster: &Cluster) {
        let Some(server) = Postgres::start(cluster.address().port(25_432)).await else {
            return;
        };
        // The trigger keeps the table empty, and the rows in the node for a moment.
        let table = "CREATE TABLE rows (v integer, note text);
            CREATE FUNCTION nix() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NULL; END$$;
            CREATE TRIGGER nix BEFORE INSERT ON rows FOR EACH ROW EXECUTE FUNCTION nix()";
        server.execute(table).await;
        add_stream(cluster, "rows", "rows").await;
        let columns = json!({"v": {"element": "/v"}, "note": {"field": "/note"}});
        let mapping = json!({"each": "/all", "columns": columns});
        let settings = json!({"table": "rows", "on_conflict": "skip"});
        let definition = json!({"url": server.url(), "stream": "rows", "settings": settings, "mapping": mapping});
        add_connectors(cluster, "rows", 20, definition).await;
        let payload = json!({"note": "x".repeat(400), "all": vec![json!({"v": 1}); 10_000]});
        publish(cluster, "rows", [payload.to_string().into()].into_iter()).await;
        self.streams.push(("rows".into(), 1));
        eventually("all rows are sent", 4 * START, async || {
            let all = cluster.node(1).http().try_json(CONNECTORS).await?;
            let items = all["items"].as_array().into_iter().flatten();
            let done = items
                .filter(|it| it["definition"]["stream"] == "rows" && it["lag"] == 0)
                .count();
            (done == 20).then_some(()).ok_or(all.to_string())
        })
        .await;
        self.kept.push(Box::new(server));
    }

    async fn plain_nats(&mut self, cluster: &Cluster) {
        let Some(server) = Nats::start(cluster.address().port(25_222)).await else {
            return;
        };
        let stream = json!({"name": "full", "topics": ["nats/#"], "max_bytes": 65_536, "when_full": "refuse"});
        add_stream_with(cluster, stream).await;
        let settings = json!({"subject": "n", "jetstream": "false", "qos": "1"});
        let definition = json!({"direction": "in", "url": server.url(), "settings": settings});
        add_connectors(cluster, "nats", 8, definition).await;
        let (client, payload) = (server.client().await, Bytes::from(vec![b'x'; 50_000]));
        for _ in 0..700 {
            client.publish("n", payload.clone()).await.expect("sent");
            client.flush().await.expect("sent");
        }
        self.kept.push(Box::new(server));
    }
}
