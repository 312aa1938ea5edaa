//! The I/O loop of a running entry, for both of its connections.
//!
//! The local connection makes this node the runner, so the loop ends when that connection is lost. The remote
//! connection is re-established as needed, while the source keeps the unacknowledged messages.

use super::{
    connecting::{self, Accepted},
    mapping::Ends,
    relay::Relay,
    runner::Order,
    settings::{Direction, Entry},
    tally::Tally,
    two_way::{CONNECTED, DISCONNECTED},
    two_way_flow::{self, Relays, Sides},
};
use futures::future::BoxFuture;
use raftmq_net::mqtt_client::{Broken, Incoming, Outgoing, Wire};
use raftmq_plugin_api::{Host, NodeStatus};
use std::{
    future::pending,
    io,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::watch,
    time::{Interval, MissedTickBehavior, interval},
};

/// Interval for checking the keep alives, and whether this node still serves.
const TICK: Duration = Duration::from_millis(100);
/// Reading from the source pauses when either socket has this many unsent bytes.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// The first reconnect delay is `reconnect_interval` divided by this number. The delay doubles with each attempt.
const FIRST_WAIT_PART: u32 = 8;

/// Why a node does not run an entry any more.
#[derive(Debug)]
pub(super) enum Ended {
    /// The service ordered the task to stop.
    Ordered,
    /// The node has stopped serving.
    NotServing,
    /// The local connection is broken.
    Lost(Broken),
}

/// The connection with the remote broker.
enum RemoteConnection {
    Waiting { until: Instant },
    Connecting(BoxFuture<'static, Result<Accepted, Broken>>),
    Up { wire: Box<Wire>, since: Instant },
}

/// One running entry.
pub(super) struct Serving {
    host: Arc<dyn Host>,
    entry: Arc<Entry>,
    tally: Arc<Tally>,
    orders: watch::Receiver<Order>,
    relay: Relay,
    /// The incoming direction of a two-way entry.
    back: Option<Relay>,
    near: Wire,
    far: RemoteConnection,
    /// The next reconnect delay.
    wait: Duration,
}

enum Event {
    Near(io::Result<()>),
    RemoteConnection(io::Result<()>),
    Connected(Result<Accepted, Broken>),
    Tick,
}

impl Serving {
    /// `near` is the accepted local connection.
    pub fn new(
        host: Arc<dyn Host>,
        entry: Arc<Entry>,
        tally: Arc<Tally>,
        orders: watch::Receiver<Order>,
        near: Accepted,
    ) -> Serving {
        let ends = Ends {
            own: host.cluster_id(),
            remote_place: entry.remote.place(),
            remote_cluster: None,
        };
        let back = entry.two_way.as_ref().map(|two_way| {
            let mut back = Relay::new(two_way.back.clone(), ends.clone(), tally.clone());
            back.target_is_up(near.target, Instant::now());
            back
        });
        let mut relay = Relay::new(entry.clone(), ends, tally.clone());
        match entry.direction {
            Direction::Egress => relay.source_is_up(near.wire.version(), near.session_present),
            Direction::Ingress => relay.target_is_up(near.target, Instant::now()),
        }
        let wait = entry.remote.reconnect_interval / FIRST_WAIT_PART;
        Serving {
            host,
            entry,
            tally,
            orders,
            relay,
            back,
            near: near.wire,
            far: RemoteConnection::Waiting {
                until: Instant::now(),
            },
            wait,
        }
    }

    /// Runs the entry, and returns the reason why it stopped.
    pub async fn serve(mut self) -> Ended {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.publish_state(DISCONNECTED);
        loop {
            let event = match self.progress() {
                Ok(()) => self.next(&mut tick).await,
                Err(broken) => return self.ended(Ended::Lost(broken)).await,
            };
            if let Err(ended) = self.handle(event) {
                return self.ended(ended).await;
            }
        }
    }

    /// Passes received packets to the relay, and the relay's output to the connections.
    fn progress(&mut self) -> Result<(), Broken> {
        match self.back {
            Some(_) => self.read_two_ways()?,
            None => self.read_one_way()?,
        }
        self.queue_output();
        let back = self.back.as_ref().map_or(0, Relay::pending);
        self.tally.set_pending(self.relay.pending() + back);
        Ok(())
    }

    fn read_two_ways(&mut self) -> Result<(), Broken> {
        let (now, space) = (Instant::now(), self.space());
        let Some(incoming) = &mut self.back else {
            return Ok(());
        };
        let mut relays = Relays {
            outgoing: &mut self.relay,
            incoming,
        };
        relays.read_near(&mut self.near, space, now)?;
        let far = match &mut self.far {
            RemoteConnection::Up { wire, .. } => relays.read_far(wire, space, now),
            _ => Ok(()),
        };
        if let Err(broken) = far {
            self.far_is_down(&broken);
        }
        Ok(())
    }

    fn read_one_way(&mut self) -> Result<(), Broken> {
        let now = Instant::now();
        let is_egress = self.entry.direction == Direction::Egress;
        let unsent = |wire: &Wire| wire.outgoing.unsent_bytes();
        let far_unsent = match &self.far {
            RemoteConnection::Up { wire, .. } => unsent(wire),
            _ => 0,
        };
        let is_full = unsent(&self.near).max(far_unsent) >= UNSENT_BYTES_MAX;
        let more = |relay: &Relay| !is_full && relay.wants_more();
        let (near, relay) = (&mut self.near, &mut self.relay);
        // Read the target first: its acknowledgements free space in the window.
        if !is_egress {
            near.packets(
                relay,
                |_| true,
                |relay, packet| relay.handle_target_packet(packet, now),
            )?;
        }
        let far = match &mut self.far {
            RemoteConnection::Up { wire, .. } if is_egress => wire.packets(
                relay,
                |_| true,
                |relay, packet| relay.handle_target_packet(packet, now),
            ),
            RemoteConnection::Up { wire, .. } => wire.packets(relay, more, |relay, packet| {
                relay.handle_source_packet(packet, now)
            }),
            _ => Ok(()),
        };
        if let Err(broken) = far {
            self.far_is_down(&broken);
        }
        let (near, relay) = (&mut self.near, &mut self.relay);
        if is_egress {
            near.packets(relay, more, |relay, packet| {
                relay.handle_source_packet(packet, now)
            })?;
        }
        Ok(())
    }

    fn queue_output(&mut self) {
        if let Some(back) = &mut self.back {
            self.near.outgoing.put(&mut back.to_target);
            if let RemoteConnection::Up { wire, .. } = &mut self.far {
                wire.outgoing.put(&mut back.to_source);
            }
        }
        let relay = &mut self.relay;
        let (for_near, for_far) = match self.entry.direction {
            Direction::Egress => (&mut relay.to_source, &mut relay.to_target),
            Direction::Ingress => (&mut relay.to_target, &mut relay.to_source),
        };
        self.near.outgoing.put(for_near);
        if let RemoteConnection::Up { wire, .. } = &mut self.far {
            wire.outgoing.put(for_far);
        }
    }

    async fn next(&mut self, tick: &mut Interval) -> Event {
        let reads = self.readable();
        let (mut incoming, mut outgoing, mut connecting) = (None, None, None);
        match &mut self.far {
            RemoteConnection::Up { wire, .. } => {
                incoming = Some(&mut wire.incoming).filter(|_| reads.far);
                outgoing = Some(&mut wire.outgoing).filter(|outgoing| outgoing.has_more());
            }
            RemoteConnection::Connecting(future) => connecting = Some(future),
            RemoteConnection::Waiting { .. } => {}
        }
        let near_in = Some(&mut self.near.incoming).filter(|_| reads.near);
        let near_out = Some(&mut self.near.outgoing).filter(|outgoing| outgoing.has_more());
        tokio::select! {
            received = receive(near_in) => Event::Near(received),
            sent = send(near_out) => Event::Near(sent),
            received = receive(incoming) => Event::RemoteConnection(received),
            sent = send(outgoing) => Event::RemoteConnection(sent),
            connected = connected(connecting) => Event::Connected(connected),
            _ = tick.tick() => Event::Tick,
            _ = self.orders.changed() => Event::Tick,
        }
    }

    /// The connections to read now.
    fn readable(&self) -> Sides {
        let space = self.space();
        if let Some(back) = &self.back {
            return two_way_flow::readable(&self.relay, back, space);
        }
        let takes = space.near && space.far && self.relay.wants_more();
        let is_egress = self.entry.direction == Direction::Egress;
        Sides {
            near: !is_egress || takes,
            far: is_egress || takes,
        }
    }

    /// The connections that have space for more output.
    fn space(&self) -> Sides {
        let far = match &self.far {
            RemoteConnection::Up { wire, .. } => wire.outgoing.unsent_bytes(),
            _ => 0,
        };
        Sides {
            near: self.near.outgoing.unsent_bytes() < UNSENT_BYTES_MAX,
            far: far < UNSENT_BYTES_MAX,
        }
    }

    /// Publishes to the state topics of a two-way entry.
    fn publish_state(&mut self, payload: &[u8]) {
        let Some(two_way) = &self.entry.two_way else {
            return;
        };
        if let Some(state) = &two_way.local_state {
            let mut packet = state.packet(self.near.version(), payload);
            self.near.outgoing.put(&mut packet);
        }
        if let (Some(state), RemoteConnection::Up { wire, .. }) =
            (&two_way.remote_state, &mut self.far)
        {
            let mut packet = state.packet(wire.version(), payload);
            wire.outgoing.put(&mut packet);
        }
    }

    fn handle(&mut self, event: Event) -> Result<(), Ended> {
        match event {
            Event::Near(Ok(())) | Event::RemoteConnection(Ok(())) => Ok(()),
            Event::Near(Err(error)) => Err(Ended::Lost(Broken(error.to_string()))),
            Event::RemoteConnection(Err(error)) => {
                self.far_is_down(&Broken(error.to_string()));
                Ok(())
            }
            Event::Connected(Ok(accepted)) => {
                self.far_is_up(accepted);
                Ok(())
            }
            Event::Connected(Err(broken)) => {
                self.far_is_down(&broken);
                Ok(())
            }
            Event::Tick => self.tick(Instant::now()),
        }
    }

    fn tick(&mut self, now: Instant) -> Result<(), Ended> {
        if self.order() != Order::Work {
            return Err(Ended::Ordered);
        }
        if self.host.status() != NodeStatus::Serving {
            return Err(Ended::NotServing);
        }
        let reads = self.readable();
        self.near.tick(now, reads.near).map_err(Ended::Lost)?;
        let far = match &mut self.far {
            RemoteConnection::Up { wire, since } => {
                if now.saturating_duration_since(*since) > self.entry.remote.reconnect_interval {
                    self.wait = self.entry.remote.reconnect_interval / FIRST_WAIT_PART;
                }
                wire.tick(now, reads.far)
            }
            RemoteConnection::Waiting { until } if *until <= now => {
                let connecting =
                    connecting::remote(self.entry.clone(), self.relay.ends.own.clone());
                self.far = RemoteConnection::Connecting(Box::pin(connecting));
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(broken) = far {
            self.far_is_down(&broken);
        }
        Ok(())
    }

    /// The current order. A closed channel turns `Work` into `StepDown`.
    fn order(&self) -> Order {
        let order = *self.orders.borrow();
        match self.orders.has_changed() {
            Err(_) if order == Order::Work => Order::StepDown,
            _ => order,
        }
    }

    fn far_is_up(&mut self, accepted: Accepted) {
        let now = Instant::now();
        self.relay.ends.remote_cluster = accepted.cluster_id;
        let version = accepted.wire.version();
        if let Some(back) = &mut self.back {
            back.ends = self.relay.ends.clone();
            back.source_is_up(version, accepted.session_present);
        }
        match self.entry.direction {
            Direction::Egress => self.relay.target_is_up(accepted.target, now),
            Direction::Ingress => self.relay.source_is_up(version, accepted.session_present),
        }
        self.far = RemoteConnection::Up {
            wire: Box::new(accepted.wire),
            since: now,
        };
        // The subscriptions go first, so that the state means that messages are forwarded.
        self.queue_output();
        self.publish_state(CONNECTED);
        self.tally.set_remote(true);
        tracing::info!(
            entry = self.entry.id,
            "bridge: the remote broker is connected"
        );
    }

    fn far_is_down(&mut self, broken: &Broken) {
        if let Some(back) = &mut self.back {
            back.source_is_down();
        }
        if matches!(self.far, RemoteConnection::Up { .. }) {
            self.publish_state(DISCONNECTED);
        }
        match self.entry.direction {
            Direction::Egress => self.relay.target_is_down(),
            Direction::Ingress => self.relay.source_is_down(),
        }
        self.tally.set_remote(false);
        self.tally
            .failed(&self.entry, &format!("remote broker: {}", broken.0));
        self.far = RemoteConnection::Waiting {
            until: Instant::now() + self.wait,
        };
        self.wait = (self.wait * 2).min(self.entry.remote.reconnect_interval);
    }

    /// Sends DISCONNECT to the remote broker if it is connected, and to the local node after an order to stop.
    async fn ended(mut self, ended: Ended) -> Ended {
        self.publish_state(DISCONNECTED);
        let forgets = self.order() == Order::Retire;
        let far = async {
            if let RemoteConnection::Up { wire, .. } = self.far {
                wire.goodbye(forgets).await;
            }
        };
        let near = async {
            if matches!(ended, Ended::Ordered) {
                self.near.goodbye(forgets).await;
            }
        };
        futures::future::join(far, near).await;
        ended
    }
}

async fn receive(incoming: Option<&mut Incoming>) -> io::Result<()> {
    match incoming {
        Some(incoming) => incoming.receive().await,
        None => pending().await,
    }
}

async fn send(outgoing: Option<&mut Outgoing>) -> io::Result<()> {
    match outgoing {
        Some(outgoing) => outgoing.send().await,
        None => pending().await,
    }
}

async fn connected(
    connecting: Option<&mut BoxFuture<'static, Result<Accepted, Broken>>>,
) -> Result<Accepted, Broken> {
    match connecting {
        Some(connecting) => connecting.await,
        None => pending().await,
    }
}
