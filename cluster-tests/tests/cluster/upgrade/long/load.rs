//! Persistent clients that publish and receive numbers, and go to the next node when they lose their own.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raftmq_cluster_tests::{
    Cluster, Node, RawClient, Receiver, SOON, START, Sender, eventually, number_of, packet,
};
use tokio::task::JoinSet;

const QOS_1: &str = "load/1";
pub const QOS_2: &str = "load/2";
const RETAINED: &str = "load/retained";
/// A retained message from before the upgrade.
const UNCHANGED: &str = "unchanged";

/// Messages in flight for each publisher.
const WINDOW: u16 = 4;
/// The time between two windows, and between two attempts to connect. It leaves processor time to the nodes.
const PAUSE: Duration = Duration::from_millis(25);
/// The messages of each publisher that [`Load::flows`] waits for.
const PROGRESS: usize = 40;

/// The promise to a subscriber.
#[derive(Clone, Copy)]
pub enum Promise {
    OnceInOrder,
    AtLeastOnceInOrder,
    AtLeastOnce,
}

struct Subscriber {
    id: String,
    topic: &'static str,
    promise: Promise,
    receiver: Arc<Mutex<Receiver>>,
}

pub struct Load {
    nodes: Vec<SocketAddr>,
    tasks: JoinSet<()>,
    stop: Arc<AtomicBool>,
    senders: BTreeMap<&'static str, Arc<Mutex<Sender>>>,
    connected: Vec<Subscriber>,
    /// These connect only at the end.
    offline: Vec<Subscriber>,
    /// The calls of [`Load::reconnect`] so far.
    reconnects: usize,
}

impl Load {
    /// Starts a publisher, a connected subscriber and an offline one for each topic.
    pub async fn start(cluster: &Cluster) -> Self {
        let mut load = Self {
            nodes: cluster.nodes().iter().map(Node::mqtt).collect(),
            tasks: JoinSet::new(),
            stop: Arc::default(),
            senders: BTreeMap::new(),
            connected: Vec::new(),
            offline: Vec::new(),
            reconnects: 0,
        };
        let client = cluster.connect(1, UNCHANGED).open().await;
        let retained = client.publish_retained(UNCHANGED, 1, "7").await;
        assert_matches!(retained, Ok(0 | 0x10));
        for (topic, promise, sender) in [
            (
                QOS_1,
                Promise::AtLeastOnceInOrder,
                Sender::new(QOS_1, WINDOW).qos(1),
            ),
            (QOS_2, Promise::OnceInOrder, Sender::new(QOS_2, WINDOW)),
            (
                RETAINED,
                Promise::OnceInOrder,
                Sender::new(RETAINED, WINDOW).retained(),
            ),
        ] {
            load.subscribe(cluster, topic, topic, promise).await;
            let id = format!("offline {topic}");
            let offline = Subscriber::new(cluster, id, topic, topic, promise).await;
            load.offline.push(offline);

            load.connect_publisher(topic, Arc::new(Mutex::new(sender)));
        }
        load
    }

    /// Adds a connected subscriber to `filter`, which must get all messages of `topic`.
    pub async fn subscribe(
        &mut self,
        cluster: &Cluster,
        filter: &str,
        topic: &'static str,
        promise: Promise,
    ) {
        let id = format!("connected {filter}");
        let subscriber = Subscriber::new(cluster, id, filter, topic, promise).await;
        self.connect(subscriber);
    }

    fn connect(&mut self, subscriber: Subscriber) {
        let dialer = self.dialer(subscriber.id.clone());
        self.tasks
            .spawn(receive(dialer, subscriber.receiver.clone()));
        self.connected.push(subscriber);
    }

    fn connect_publisher(&mut self, topic: &'static str, sender: Arc<Mutex<Sender>>) {
        self.senders.insert(topic, sender.clone());
        let dialer = self.dialer(publisher_id(topic));
        self.tasks.spawn(publish(dialer, sender, self.stop.clone()));
    }

    /// Moves the clients until messages flow with a publisher at each node. Restarts would gather them at one.
    pub async fn spread(&mut self, cluster: &Cluster) {
        eventually("a publisher at each node", START * 2, async || {
            self.reconnect(cluster).await;
            self.flows().await;
            let mut nodes = BTreeSet::new();
            for topic in self.senders.keys() {
                let path = format!(
                    "/api/v1/clients/{}",
                    publisher_id(topic).replace('/', "%2F")
                );
                let client = cluster.node(1).http().try_json(&path).await?;
                nodes.extend(client["node_id"].as_u64());
            }
            let is_spread = nodes.len() == cluster.nodes().len();
            is_spread.then_some(()).ok_or(format!("at {nodes:?}"))
        })
        .await;
    }

    /// Cuts all connections. Each client begins one node further than at the last call.
    async fn reconnect(&mut self, cluster: &Cluster) {
        self.tasks.abort_all();
        while let Some(ended) = self.tasks.join_next().await {
            assert_matches!(ended, Err(error) if error.is_cancelled(), "a client has failed");
        }
        self.reconnects += 1;
        self.nodes = cluster.nodes().iter().map(Node::mqtt).collect();
        self.nodes
            .rotate_left(self.reconnects % cluster.nodes().len());
        for (topic, sender) in std::mem::take(&mut self.senders) {
            self.connect_publisher(topic, sender);
        }
        for subscriber in std::mem::take(&mut self.connected) {
            self.connect(subscriber);
        }
    }

    /// The clients begin at different nodes.
    fn dialer(&mut self, id: String) -> Dialer {
        self.nodes.rotate_left(1);
        let nodes = self.nodes.clone();
        Dialer { id, nodes }
    }

    /// Waits until new messages of each publisher are acknowledged, and the connected subscribers have them. Returns the
    /// number of acknowledged messages of [`QOS_2`].
    pub async fn flows(&mut self) -> u64 {
        let acknowledged = |sender: &Mutex<Sender>| sender.lock().unwrap().acknowledged().len();
        let mut goals = BTreeMap::new();
        for (topic, sender) in &self.senders {
            goals.insert(*topic, acknowledged(sender) + PROGRESS);
        }
        eventually("messages flow", START, async || {
            self.check_tasks();
            for (topic, sender) in &self.senders {
                if acknowledged(sender) < goals[topic] {
                    return Err(format!("{topic} is not acknowledged"));
                }
            }
            self.have_arrived(&goals)
        })
        .await;
        goals[QOS_2] as u64
    }

    /// Stops the publishers, and checks each promise with the `running` nodes. Returns the number of messages of [`QOS_2`].
    pub async fn finish(mut self, cluster: &Cluster, running: &[u64]) -> u64 {
        self.stop.store(true, SeqCst);
        for subscriber in std::mem::take(&mut self.offline) {
            self.connect(subscriber);
        }
        let mut counts = BTreeMap::new();
        eventually("all messages arrive", START * 2, async || {
            self.check_tasks();
            for (topic, sender) in &self.senders {
                let sender = sender.lock().unwrap();
                if !sender.is_done() {
                    return Err(format!("{topic} is not acknowledged"));
                }
                counts.insert(*topic, sender.acknowledged().len());
            }
            self.have_arrived(&counts)
        })
        .await;
        println!("acknowledged: {counts:?}");
        for subscriber in &self.connected {
            subscriber.judge(counts[subscriber.topic] as u64);
        }
        for &node in running {
            let mut reader = cluster.connect(node, "reader").open().await;
            for (topic, number) in [(UNCHANGED, 7), (RETAINED, counts[RETAINED] as u64 - 1)] {
                reader.subscribed(topic, 1).await;
                let retained = reader.next_message(SOON).await;
                assert_eq!(number_of(&retained), number, "{topic} on node {node}");
            }
        }
        counts[QOS_2] as u64
    }

    fn have_arrived(&self, counts: &BTreeMap<&str, usize>) -> Result<(), String> {
        for subscriber in &self.connected {
            let distinct = subscriber.receiver.lock().unwrap().given().first_copies();
            let (has, needs) = (distinct.numbers().len(), counts[subscriber.topic]);
            if has < needs {
                return Err(format!("{} has {has} of {needs}", subscriber.id));
            }
        }
        Ok(())
    }

    fn check_tasks(&mut self) {
        if let Some(ended) = self.tasks.try_join_next() {
            panic!("a client has failed: {ended:?}");
        }
    }
}

impl Subscriber {
    /// Creates the session, and leaves it offline.
    async fn new(
        cluster: &Cluster,
        id: String,
        filter: &str,
        topic: &'static str,
        promise: Promise,
    ) -> Self {
        let qos = match promise {
            Promise::OnceInOrder => 2,
            Promise::AtLeastOnceInOrder | Promise::AtLeastOnce => 1,
        };
        // A client that acknowledged a message here would hide it from the receiver.
        let (mut client, _) = RawClient::connect(cluster.node(1).mqtt(), 4, &id, false).await;
        client.send(&packet::subscribe(4, 1, filter, qos)).await;
        let suback = client.next_frame(SOON).await.expect("a SUBACK");
        assert_eq!(suback.body[..], [0, 1, qos], "{id}");
        Self {
            id,
            topic,
            promise,
            receiver: Arc::default(),
        }
    }

    fn judge(&self, count: u64) {
        println!("the messages of {}", self.id);
        let receiver = self.receiver.lock().unwrap();
        let given = receiver.given();
        match self.promise {
            Promise::OnceInOrder => given.assert_exactly(count),
            Promise::AtLeastOnceInOrder => given.first_copies().assert_exactly(count),
            Promise::AtLeastOnce => given.assert_contains(&Vec::from_iter(0..count)),
        }
    }
}

struct Dialer {
    id: String,
    nodes: Vec<SocketAddr>,
}

impl Dialer {
    /// Tries the nodes in turn until one accepts. Returns the connection and Session Present.
    async fn connect(&mut self) -> (RawClient, bool) {
        loop {
            self.nodes.rotate_left(1);
            let answer = RawClient::try_connect(self.nodes[0], 4, &self.id, false).await;
            if let Some((client, connack)) = answer
                && connack.connack_code() == 0
            {
                return (client, connack.body[0] == 1);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn publisher_id(topic: &str) -> String {
    format!("publisher {topic}")
}

/// Never returns. After `stop`, the client only completes its exchanges.
async fn publish(mut dialer: Dialer, sender: Arc<Mutex<Sender>>, stop: Arc<AtomicBool>) {
    let mut pace = tokio::time::interval(PAUSE);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    // `stop` is read under the lock, so that a sender that is done stays so.
    let begin = |sender: &mut Sender| match stop.load(SeqCst) {
        true => Vec::new(),
        false => sender.begin(),
    };
    loop {
        let (mut client, has_session) = dialer.connect().await;
        let is_new = sender.lock().unwrap().begun() == 0;
        assert!(has_session || is_new, "{} lost its session", dialer.id);
        let mut packets = sender.lock().unwrap().resume();
        loop {
            client.send(&packets).await;
            packets = tokio::select! {
                _ = pace.tick() => begin(&mut sender.lock().unwrap()),
                frame = client.frame_within(START) => match frame {
                    Some(frame) => sender.lock().unwrap().take(&frame),
                    None => break,
                },
            };
        }
    }
}

/// Never returns. The client outwaits the test's deadlines, so that no reconnect hides a delivery that hangs.
async fn receive(mut dialer: Dialer, receiver: Arc<Mutex<Receiver>>) {
    loop {
        let (mut client, has_session) = dialer.connect().await;
        assert!(has_session, "{} lost its session", dialer.id);
        while let Some(frame) = client.frame_within(START * 2).await {
            let reply = receiver.lock().unwrap().take(&frame);
            client.send(&reply).await;
        }
    }
}
