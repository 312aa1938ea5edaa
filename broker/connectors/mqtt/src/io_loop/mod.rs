//! The I/O loop of a running entry, for both of its connections.
//!
//! The local connection makes this node the runner, so the loop ends when that connection is lost. The remote
//! connection is re-established as needed, while the source keeps the unacknowledged messages.

use super::{
    backlog::BacklogWork,
    connecting::{self, Accepted},
    mapping::Ends,
    marker::Marker,
    mirror::{Flows, Mirror},
    reach::Distress,
    relay::Relay,
    runner::{Order, Runner},
    settings::{Direction, Entry},
    tally::Tally,
    two_way::DISCONNECTED,
};
use futures::future::BoxFuture;
use raftmq_mqtt::codec::QoS;
use raftmq_net::mqtt_client::{Broken, Incoming, Outgoing, SessionEnd, Wire};
use raftmq_plugin_api::{Host, NodeStatus};
use std::{
    future::{pending, poll_fn},
    io,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep_until};

mod leaving;
mod packets;
mod state_topics;
mod stream;
mod successor;

use leaving::Leaving;

/// Interval for checking the time limits, and whether this node still serves.
const TICK: Duration = Duration::from_millis(100);
/// A local connection that lasts this long counts as working.
const LOCAL_STABLE_AFTER: Duration = Duration::from_secs(10);
/// The first reconnect delay is `reconnect_interval` divided by this number. The delay doubles with each attempt.
const FIRST_WAIT_PART: u32 = 8;

/// Why a node does not run an entry any more.
#[derive(Debug)]
pub(super) enum Ended {
    /// The service ordered the task to stop.
    Ordered,
    /// The node has stopped serving.
    NotServing,
    /// The entry is leaving, or a stream replaces its queue. Nothing waits any more, so its session can end.
    Emptied,
    /// The session that the stream replaces exists again, and goes first.
    FormerReturned,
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
    runner: Runner,
    /// Unused unless the entry is leaving.
    leaving: Leaving,
    subscribed: Marker,
    relay: Relay,
    /// The incoming direction of a two-way entry.
    back: Option<Relay>,
    mirror: Mirror,
    /// Only for outgoing messages.
    work: Option<BacklogWork>,
    distress: Distress,
    /// The attempts to connect that have failed.
    failures: usize,
    near: Wire,
    far: RemoteConnection,
    /// The next reconnect delay.
    wait: Duration,
    started_at: Instant,
    /// Whether the state topics and the log say that the remote broker is connected.
    is_announced: bool,
    /// Whether the entry has a stream that does not exist. It cannot subscribe to that, and keeps a former queue.
    lacks_stream: bool,
}

enum Event {
    Near(io::Result<()>),
    RemoteConnection(io::Result<()>),
    Connected(Result<Box<Accepted>, Broken>),
    /// A relay may send its next message.
    Due,
    Tick,
}

impl Serving {
    /// `near` is the accepted local connection.
    pub fn new(runner: &Runner, entry: Arc<Entry>, near: Accepted) -> Serving {
        let (host, tally) = (runner.host.clone(), runner.tally.clone());
        let lacks_stream = entry.stream().is_some() && !entry.is_leaving;
        let ends = Ends {
            own: host.cluster_id(),
            remote_place: entry.remote.place(),
            remote_cluster: None,
        };
        let mut back = entry.two_way.as_ref().map(|two_way| {
            let mut back = Relay::new(two_way.back.clone(), ends.clone(), tally.clone());
            back.target_is_up(near.target, Instant::now());
            back
        });
        let mut relay = Relay::new(entry.clone(), ends, tally.clone());
        relay.inherit(runner.handover.inherited_outgoing(&entry));
        match entry.direction {
            // The first tick looks for the stream.
            Direction::Egress if lacks_stream => {}
            Direction::Egress => relay.source_is_up(near.wire.version(), near.session_present),
            Direction::Ingress => relay.target_is_up(near.target, Instant::now()),
        }
        let flows = Flows::of(&mut relay, back.as_mut());
        let mirror = Mirror::new(
            host.clone(),
            runner.loop_check.clone(),
            entry.clone(),
            flows,
        );
        let wait = entry.remote.reconnect_interval / FIRST_WAIT_PART;
        let backlog = host.backlog(&entry.local_client_id(), entry.stream());
        let backlog = backlog.filter(|_| entry.direction == Direction::Egress);
        Serving {
            work: backlog.map(|backlog| {
                BacklogWork::new(backlog, tally.clone(), &mut relay, Instant::now())
            }),
            distress: Distress::default(),
            failures: 0,
            host,
            entry,
            tally,
            runner: runner.clone(),
            leaving: Leaving::default(),
            subscribed: Marker::default(),
            mirror,
            relay,
            back,
            near: near.wire,
            far: RemoteConnection::Waiting {
                until: Instant::now(),
            },
            wait,
            started_at: Instant::now(),
            is_announced: false,
            lacks_stream,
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

    async fn next(&mut self, tick: &mut Interval) -> Event {
        let reads = self.readable();
        let due = self.relays().filter_map(Relay::wake_at).min();
        let (mut incoming, mut outgoing, mut connecting) = (None, None, None);
        match &mut self.far {
            RemoteConnection::Up { wire, .. } => {
                incoming = reads.far.then_some(&mut wire.incoming);
                outgoing = Some(&mut wire.outgoing).filter(|outgoing| outgoing.has_more());
            }
            RemoteConnection::Connecting(future) => connecting = Some(future),
            RemoteConnection::Waiting { .. } => {}
        }
        let near_in = reads.near.then_some(&mut self.near.incoming);
        let near_out = Some(&mut self.near.outgoing).filter(|outgoing| outgoing.has_more());
        let working = poll_fn(|context| match &mut self.work {
            Some(work) => work.poll(&mut self.relay, Instant::now(), context),
            None => Poll::Pending,
        });
        tokio::select! {
            () = working => Event::Due,
            received = receive(near_in) => Event::Near(received),
            sent = send(near_out) => Event::Near(sent),
            received = receive(incoming) => Event::RemoteConnection(received),
            sent = send(outgoing) => Event::RemoteConnection(sent),
            connected = connected(connecting) => Event::Connected(connected.map(Box::new)),
            () = wake(due) => Event::Due,
            _ = tick.tick() => Event::Tick,
            _ = self.runner.orders.changed() => Event::Tick,
        }
    }

    fn relays(&self) -> impl Iterator<Item = &Relay> {
        std::iter::once(&self.relay).chain(&self.back)
    }

    /// The messages that wait in this cluster or in the relays.
    fn backlog(&self) -> usize {
        let queued = match self.entry.direction {
            Direction::Egress => self.host.queued_messages(&self.entry.local_client_id()),
            Direction::Ingress => 0,
        };
        queued.max(self.relay.pending()) + self.back.as_ref().map_or(0, Relay::pending)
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
                self.far_is_up(*accepted);
                Ok(())
            }
            Event::Connected(Err(broken)) => {
                self.failures += 1;
                self.leaving.failed_to_connect();
                self.far_is_down(&broken);
                Ok(())
            }
            Event::Due => {
                let now = Instant::now();
                self.relay.pump(now);
                self.back.iter_mut().for_each(|back| back.pump(now));
                Ok(())
            }
            Event::Tick => self.tick(Instant::now()),
        }
    }

    fn tick(&mut self, now: Instant) -> Result<(), Ended> {
        let own_order = if self.entry.is_leaving {
            Order::Retire
        } else {
            Order::Work
        };
        if self.runner.order() != own_order {
            return Err(Ended::Ordered);
        }
        if self.host.status() != NodeStatus::Serving || self.runner.is_outvoted(&self.entry) {
            return Err(Ended::NotServing);
        }
        let reads = self.readable();
        self.near.tick(now, reads.near).map_err(Ended::Lost)?;
        if now.saturating_duration_since(self.started_at) > LOCAL_STABLE_AFTER {
            self.tally.local_recovered();
        }
        let stall = self.relays().filter_map(|relay| relay.stall(now)).max();
        self.tally.set_stall(stall);
        self.tally.set_held(self.relay.is_held());
        self.show_subscriptions();
        let may_connect = self.go_on_leaving(now)? && self.has_turn(now);
        if !may_connect {
            self.distress = Distress::default();
        } else if !matches!(self.far, RemoteConnection::Up { .. }) {
            self.distress.tick(&self.host, &self.entry, now);
        }
        let lag = self.follow_stream()?;
        self.tally.set_backlog(self.backlog().saturating_add(lag));
        self.mirror
            .tick(Flows::of(&mut self.relay, self.back.as_mut()), now);
        if self.entry.direction == Direction::Egress {
            if !reads.near {
                self.relay.subscriptions.excuse();
            }
            self.relay.watch_source(now).map_err(Ended::Lost)?;
        }
        let far = match &mut self.far {
            RemoteConnection::Up { wire, since } => {
                if now.saturating_duration_since(*since) > self.entry.remote.reconnect_interval {
                    self.wait = self.entry.remote.reconnect_interval / FIRST_WAIT_PART;
                }
                let is_moving = wire.take_progress();
                if is_moving {
                    self.relay.excuse_target();
                    self.leaving.bytes_have_moved();
                }
                wire.tick(
                    now,
                    reads.far && !is_moving && !self.relay.is_transferring(now),
                )
            }
            RemoteConnection::Waiting { until } if *until <= now && may_connect => {
                let connecting = connecting::remote(
                    self.entry.clone(),
                    self.relay.ends.own.clone(),
                    self.failures,
                );
                self.far = RemoteConnection::Connecting(Box::pin(connecting));
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(broken) = far.and_then(|()| self.watch_far(now)) {
            self.far_is_down(&broken);
        }
        Ok(())
    }

    /// Checks the time limits for the remote broker's answers. They do not run while its connection is not read.
    fn watch_far(&mut self, now: Instant) -> Result<(), Broken> {
        let is_read = self.readable().far;
        let (outgoing, incoming) = match self.entry.direction {
            Direction::Egress => (Some(&mut self.relay), self.back.as_mut()),
            Direction::Ingress => (None, Some(&mut self.relay)),
        };
        match (outgoing, is_read) {
            (Some(relay), true) => relay.watch_target(now)?,
            (Some(relay), false) => relay.excuse_target(),
            (None, _) => {}
        }
        match (incoming, is_read) {
            (Some(relay), true) => relay.watch_source(now)?,
            (Some(relay), false) => relay.subscriptions.excuse(),
            (None, _) => {}
        }
        Ok(())
    }

    fn far_is_up(&mut self, accepted: Accepted) {
        let now = Instant::now();
        self.distress = Distress::default();
        self.relay.ends.remote_cluster = accepted.cluster_id;
        let version = accepted.wire.version();
        if self.entry.reads_stream() && accepted.target.qos_max == QoS::AtMostOnce {
            let problem =
                "the other broker takes only QoS 0, so a broken connection loses messages";
            self.tally.failed(&self.entry, problem);
        }
        self.leaving.connected(accepted.session_present);
        self.inherit_remote_session();
        if let Some(back) = &mut self.back {
            back.ends = self.relay.ends.clone();
            back.source_is_up(version, accepted.session_present);
        }
        match self.entry.direction {
            Direction::Egress => self.relay.target_is_up(accepted.target, now),
            Direction::Ingress => self.relay.source_is_up(version, accepted.session_present),
        }
        let flows = Flows::of(&mut self.relay, self.back.as_mut());
        self.mirror.connected(accepted.session_present, flows, now);
        self.far = RemoteConnection::Up {
            wire: Box::new(accepted.wire),
            since: now,
        };
    }

    fn far_is_down(&mut self, broken: &Broken) {
        self.tally
            .failed(&self.entry, &format!("remote broker: {}", broken.0));
        self.take_far();
    }

    /// Gives up the remote connection, and schedules the next one.
    fn take_far(&mut self) -> RemoteConnection {
        let now = Instant::now();
        if let RemoteConnection::Up { wire, .. } = &self.far {
            // After a short silence the connection has worked until now.
            let remote = &self.entry.remote;
            let keep_alive = Duration::from_secs(remote.keep_alive_seconds.into());
            let silence = Some(wire.silence(now));
            let silence = silence.filter(|time| *time > keep_alive.min(remote.limits.ack_timeout));
            self.mirror.disconnected(silence.unwrap_or_default(), now);
        }
        if let Some(back) = &mut self.back {
            back.source_is_down(now);
        }
        if std::mem::take(&mut self.is_announced) {
            self.publish_state(DISCONNECTED);
        }
        match self.entry.direction {
            Direction::Egress => self.relay.target_is_down(now),
            Direction::Ingress => self.relay.source_is_down(now),
        }
        if std::mem::take(&mut self.relay.is_advancing) {
            self.wait = self.entry.remote.reconnect_interval / FIRST_WAIT_PART;
        }
        self.tally.set_remote(false);
        let until = now + self.wait;
        self.wait = (self.wait * 2).min(self.entry.remote.reconnect_interval);
        std::mem::replace(&mut self.far, RemoteConnection::Waiting { until })
    }

    /// Sends DISCONNECT to the remote broker if it is connected, and to the local node after an order to stop.
    async fn ended(mut self, ended: Ended) -> Ended {
        self.publish_state(DISCONNECTED);
        let session = match ended {
            Ended::Emptied if self.may_end_remote_session() => SessionEnd::Now,
            _ => SessionEnd::AtExpiry,
        };
        let far = async {
            if let RemoteConnection::Up { wire, .. } = self.far {
                wire.disconnect(session).await;
            }
            if session == SessionEnd::Now {
                connecting::end_old_session(&self.entry, &self.relay.ends.own).await;
            }
        };
        let near = async {
            match ended {
                Ended::Ordered | Ended::FormerReturned => {
                    self.near.disconnect(SessionEnd::AtExpiry).await
                }
                Ended::Emptied => self.near.disconnect(SessionEnd::Now).await,
                Ended::NotServing | Ended::Lost(_) => {}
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

async fn wake(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at.into()).await,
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
