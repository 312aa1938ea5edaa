//! Traffic in lock step: clients send the next bytes only when the node has answered the last. So each read of the node
//! holds the same packets in every run, however busy the machine is.

use std::net::SocketAddr;
use std::time::Duration;

use raftmq_cluster_tests::kind::{PINGRESP, PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL};
use raftmq_cluster_tests::{CountedNodes, Frame, RawClient, packet};

/// A deadline that is long enough for valgrind on a busy machine.
pub const SLOW: Duration = Duration::from_secs(60);
/// The most bytes in one write. TCP would split more at places that depend on timing.
const PIECE_BYTES: usize = 32 << 10;

/// Publishers and subscribers. There is a topic for each client of the smaller group.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// The name of the file with the counts.
    pub name: &'static str,
    pub publishers: usize,
    pub subscribers: usize,
    pub qos: u8,
    pub payload_bytes: usize,
    /// Messages that a publisher sends at once.
    pub burst: u16,
    pub is_persistent: bool,
    /// Counted rounds. In a round, each publisher sends one burst.
    pub rounds: usize,
    /// How often the rounds are counted. The median is the result.
    pub samples: usize,
    /// The allowed increase of instructions and of system calls.
    pub worse_max_percent: [f64; 2],
}

/// A user name and its password.
pub type Login = [String; 2];

/// The connected clients of a scenario.
pub struct Traffic {
    scenario: Scenario,
    topics: Vec<Topic>,
}

struct Topic {
    /// The packets of one burst.
    burst: Vec<u8>,
    publishers: Vec<RawClient>,
    subscribers: Vec<RawClient>,
}

impl Traffic {
    pub async fn connect(nodes: &CountedNodes, scenario: Scenario) -> Self {
        Self::connect_as(nodes, scenario, None).await
    }

    pub async fn connect_as(
        nodes: &CountedNodes,
        scenario: Scenario,
        login: Option<&Login>,
    ) -> Self {
        let count = scenario.publishers.min(scenario.subscribers);
        let payload = vec![b'x'; scenario.payload_bytes];
        let mut topics = Vec::new();
        for number in 0..count {
            let name = format!("{}/{number}", scenario.name);
            let ids = |role: &'static str, total: usize| {
                let name = &name;
                (0..total / count).map(move |number| format!("{name}/{role}-{number}"))
            };
            let (first, last) = (nodes.first().mqtt(), nodes.last().mqtt());
            let publishers = connect(
                first,
                ids("publisher", scenario.publishers),
                scenario,
                login,
            )
            .await;
            let mut subscribers = connect(
                last,
                ids("subscriber", scenario.subscribers),
                scenario,
                login,
            )
            .await;
            subscribe(&mut subscribers, &name, scenario.qos).await;
            let publish = |id| packet::publish(4, &name, scenario.qos, id, &payload);
            let burst = (1..=scenario.burst)
                .map(publish)
                .collect::<Vec<_>>()
                .concat();
            topics.push(Topic {
                burst,
                publishers,
                subscribers,
            });
        }
        Self { scenario, topics }
    }

    /// Plays some rounds, and returns the number of deliveries.
    pub async fn play(&mut self, nodes: &CountedNodes, rounds: usize) -> usize {
        let mut deliveries = 0;
        for _ in 0..rounds {
            for topic in &mut self.topics {
                topic.publish(nodes).await;
                deliveries += topic.complete(self.scenario).await;
            }
        }
        deliveries
    }
}

impl Topic {
    async fn publish(&mut self, nodes: &CountedNodes) {
        // The bursts of many publishers must arrive in the same turn of the node.
        let is_suspended = self.publishers.len() > 1;
        if is_suspended {
            nodes.first().sigstop().await;
        }
        for publisher in &mut self.publishers {
            let mut pieces = self.burst.chunks(PIECE_BYTES).peekable();
            while let Some(piece) = pieces.next() {
                publisher.send(piece).await;
                if pieces.peek().is_some() {
                    // The node reads the piece before a PINGREQ that arrives later. Without the pause, one
                    // wake-up would sometimes find both, and cost less.
                    tokio::time::sleep(Duration::from_millis(2)).await;
                    read_through(&mut self.subscribers[0], Vec::new()).await;
                }
            }
        }
        if is_suspended {
            nodes.first().sigcont();
        }
    }

    /// Receives the published messages and exchanges all acknowledgements. Returns the number of deliveries.
    async fn complete(&mut self, scenario: Scenario) -> usize {
        let burst = usize::from(scenario.burst);
        let count = burst * self.publishers.len();
        let mut received = Vec::new();
        for subscriber in &mut self.subscribers {
            received.push(take(subscriber, PUBLISH, count).await);
        }
        for publisher in &mut self.publishers {
            if scenario.qos == 1 {
                take(publisher, PUBACK, burst).await;
            } else if scenario.qos == 2 {
                let accepted = take(publisher, PUBREC, burst).await;
                publisher.send(&answers(0x62, &accepted)).await;
                take(publisher, PUBCOMP, burst).await;
            }
        }
        for (subscriber, messages) in self.subscribers.iter_mut().zip(&received) {
            if scenario.qos == 1 {
                read_through(subscriber, answers(0x40, messages)).await;
            } else if scenario.qos == 2 {
                subscriber.send(&answers(0x50, messages)).await;
                let released = take(subscriber, PUBREL, count).await;
                read_through(subscriber, answers(0x70, &released)).await;
            }
        }
        received.iter().map(Vec::len).sum()
    }
}

/// A CONNECT of MQTT 3.1.1 without keep alive.
pub fn connect_packet(id: &str, is_clean: bool, login: Option<&Login>) -> Vec<u8> {
    let Some([user, password]) = login else {
        return packet::connect(4, id, is_clean, 0);
    };
    let mut body = packet::string("MQTT");
    body.extend([4, 0b1100_0000 | u8::from(is_clean) << 1, 0, 0]);
    body.extend(
        [id, user.as_str(), password.as_str()]
            .map(packet::string)
            .concat(),
    );
    packet::framed(0x10, &body)
}

/// All clients send before any waits, so that they share the node's commits.
async fn connect(
    node: SocketAddr,
    ids: impl Iterator<Item = String>,
    scenario: Scenario,
    login: Option<&Login>,
) -> Vec<RawClient> {
    let mut clients = Vec::new();
    for id in ids {
        let mut client = RawClient::open(node).await;
        client
            .send(&connect_packet(&id, !scenario.is_persistent, login))
            .await;
        clients.push(client);
    }
    for client in &mut clients {
        let connack = client.next_frame(SLOW).await.expect("a CONNACK");
        assert_eq!(connack.connack_code(), 0, "{connack:?}");
    }
    clients
}

async fn subscribe(clients: &mut [RawClient], filter: &str, qos: u8) {
    for client in &mut *clients {
        client.send(&packet::subscribe(4, 1, filter, qos)).await;
    }
    for client in clients {
        let suback = client.next_frame(SLOW).await.expect("a SUBACK");
        assert_eq!(suback.body.last(), Some(&qos), "{suback:?}");
    }
}

/// The next `count` packets, which are of this type.
async fn take(client: &mut RawClient, kind: u8, count: usize) -> Vec<Frame> {
    let mut frames = Vec::new();
    for _ in 0..count {
        let frame = client.next_frame(SLOW).await.expect("a packet");
        assert_eq!(frame.kind(), kind, "{frame:?}");
        frames.push(frame);
    }
    frames
}

/// An acknowledgement with this first byte for each packet.
fn answers(first: u8, frames: &[Frame]) -> Vec<u8> {
    let answer = |frame: &Frame| {
        // In a PUBLISH the packet identifier follows the topic.
        let topic = match frame.kind() {
            PUBLISH => 2 + usize::from(u16::from_be_bytes([frame.body[0], frame.body[1]])),
            _ => 0,
        };
        let id = u16::from_be_bytes([frame.body[topic], frame.body[topic + 1]]);
        packet::acknowledgement(first, id)
    };
    frames.iter().flat_map(answer).collect()
}

/// Sends bytes that have no answer, and waits until the node has read them.
async fn read_through(client: &mut RawClient, mut bytes: Vec<u8>) {
    bytes.extend(packet::PINGREQ);
    client.send(&bytes).await;
    let frame = client.next_frame(SLOW).await.expect("a packet");
    assert_eq!(frame.kind(), PINGRESP, "{frame:?}");
}
