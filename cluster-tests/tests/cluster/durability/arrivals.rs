//! A node dies while sessions are moving to it. Their clients resume on other nodes with all pending messages.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::kills_or;
use raftmq_cluster_tests::{
    Cluster, RawClient, Receiver, SOON, START, Seed, eventually, numbered, packet,
};

/// Each session moves to the node that dies, and then to a surviving node.
const SESSIONS: usize = 40;
/// Pending messages of each session when its client connects.
const MESSAGES: u64 = 5;
const ROUNDS_DEFAULT: usize = 2;
/// The pause between connection attempts.
const RETRY: Duration = Duration::from_millis(50);

/// A client with a persistent session.
#[derive(Clone)]
struct Mover {
    id: String,
    qos: u8,
    seen: Arc<Mutex<Receiver>>,
}

impl Mover {
    /// Receives until the connection is gone; returns at once when there is none.
    async fn stay_at(&self, address: SocketAddr) {
        let connected = RawClient::try_connect(address, 4, &self.id, false).await;
        let Some((mut client, _)) = connected.filter(|(_, connack)| connack.connack_code() == 0)
        else {
            return;
        };
        while let Some(frame) = client.frame_within(START).await {
            let answer = self.seen.lock().expect("no panic").take(&frame);
            client.send(&answer).await;
        }
    }

    /// Connects to the node that dies, and afterwards to the others.
    async fn move_about(self, late: Duration, dies: SocketAddr, others: [SocketAddr; 2]) {
        tokio::time::sleep(late).await;
        self.stay_at(dies).await;
        for address in others.iter().cycle() {
            self.stay_at(*address).await;
            tokio::time::sleep(RETRY).await;
        }
    }

    fn missing(&self, count: u64) -> Vec<u64> {
        let seen = self.seen.lock().expect("no panic");
        let numbers = seen.given().numbers();
        (0..count)
            .filter(|number| !numbers.contains(number))
            .collect()
    }
}

async fn made(cluster: &Cluster, node: u64, number: usize, qos: u8) -> Mover {
    let id = format!("mover-{number}");
    let (mut client, _) = RawClient::connect(cluster.node(node).mqtt(), 4, &id, false).await;
    client.send(&packet::subscribe(4, 1, "load", qos)).await;
    client.next_frame(SOON).await.expect("a SUBACK");
    Mover {
        id,
        qos,
        seen: Arc::default(),
    }
}

/// Moves all clients to a node that is killed meanwhile, and then to other nodes.
async fn arrive_at_a_dying_node(
    cluster: &mut Cluster,
    movers: &[Mover],
    seed: &mut Seed,
    count: u64,
) {
    let mut nodes = cluster.ids();
    seed.shuffle(&mut nodes);
    let [dies, others @ ..] = [0, 1, 2].map(|place| cluster.node(nodes[place]).mqtt());
    let start = |mover: &Mover| {
        let late = Duration::from_micros(seed.below(20_000) as u64);
        tokio::spawn(mover.clone().move_about(late, dies, others))
    };
    let tasks: Vec<_> = movers.iter().map(start).collect();
    tokio::time::sleep(Duration::from_micros(seed.below(30_000) as u64)).await;
    cluster.node_mut(nodes[0]).kill9();
    eventually("all that was published", START, async || {
        let mut lacking = movers.iter().map(|mover| (&mover.id, mover.missing(count)));
        match lacking.find(|(_, missing)| !missing.is_empty()) {
            None => Ok(()),
            Some(lacking) => Err(format!("missing of {count}: {lacking:?}")),
        }
    })
    .await;
    tasks.iter().for_each(|task| task.abort());
    cluster.node_mut(nodes[0]).start();
    cluster.all_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_moving_to_a_dying_node_resume_elsewhere_with_all_messages_in_order() {
    let mut seed = Seed::new();
    let mut cluster = Cluster::start(3).await;
    let mut movers = Vec::new();
    for number in 0..SESSIONS {
        let qos = [1, 2][number % 2];
        movers.push(made(&cluster, 1 + number as u64 % 3, number, qos).await);
    }
    let mut count = 0;
    for _ in 0..kills_or(ROUNDS_DEFAULT) {
        let publisher = cluster.connect(1, "publisher").open().await;
        for _ in 0..MESSAGES {
            assert_eq!(publisher.publish("load", 2, numbered(count)).await, Ok(0));
            count += 1;
        }
        arrive_at_a_dying_node(&mut cluster, &movers, &mut seed, count).await;
    }
    for mover in &movers {
        let seen = mover.seen.lock().expect("no panic");
        let repeated = seen.given().repeated();
        assert!(
            mover.qos < 2 || repeated.is_empty(),
            "{}: {repeated:?}",
            mover.id
        );
        seen.given().first_copies().assert_exactly(count);
    }
}
