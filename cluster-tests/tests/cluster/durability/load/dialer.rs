//! Connects a client to any node that serves, as a client behind a load balancer does.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, Frame, Node, RawClient, START, Seed};

/// The pause between connection attempts.
const RETRY: Duration = Duration::from_millis(50);

/// The kind of a client's session, and the reason why its connections end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Habit {
    /// A new session for each connection.
    Ordinary,
    /// A persistent session. Only the broker ends a connection, so no reconnect hides a delivery that hangs.
    Stays,
    /// A persistent session. The client also drops its connections at random moments.
    Roams,
}

pub struct Dialer {
    pub id: String,
    pub habit: Habit,
    addresses: Vec<SocketAddr>,
    seed: Seed,
}

impl Dialer {
    pub fn new(cluster: &Cluster, id: &str, habit: Habit, seed: &mut Seed) -> Self {
        Self {
            id: id.to_owned(),
            habit,
            addresses: cluster.nodes().iter().map(Node::mqtt).collect(),
            seed: seed.fork(),
        }
    }

    /// Tries the nodes in a random order until one accepts.
    pub async fn connect(&mut self) -> Connection {
        self.seed.shuffle(&mut self.addresses);
        loop {
            self.addresses.rotate_left(1);
            let address = self.addresses[0];
            let is_clean = self.habit == Habit::Ordinary;
            if let Some((client, connack)) =
                RawClient::try_connect(address, 4, &self.id, is_clean).await
                && connack.connack_code() == 0
            {
                let stay = Duration::from_millis(self.seed.below(2_000) as u64);
                return Connection {
                    client,
                    session_present: connack.body[0] == 1,
                    until: (self.habit == Habit::Roams).then(|| Instant::now() + stay),
                };
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}

pub struct Connection {
    pub client: RawClient,
    pub session_present: bool,
    until: Option<Instant>,
}

impl Connection {
    /// The next packet, or `None` when either side ends the connection. Cancelling the call loses nothing.
    pub async fn next(&mut self) -> Option<Frame> {
        let patience = match self.until {
            Some(until) => until.checked_duration_since(Instant::now())?,
            None => START * 2,
        };
        self.client.frame_within(patience).await
    }
}
