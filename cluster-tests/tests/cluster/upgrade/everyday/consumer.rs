//! The kinds of subscribers. They differ in when they acknowledge. All reconnect and subscribe again by themselves.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Buf;
use raftmq_cluster_tests::{Frame, RawClient, START, kind, packet};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, sleep, sleep_until};

use super::messages::Inbox;
use super::run::Machine;
use super::table::Step;

const RECONNECT_PAUSE: Duration = Duration::from_millis(200);
/// A time that no row reaches.
const NEVER: Duration = Duration::from_secs(86_400);
/// A batching client flushes early when it has this many messages, as Telegraf does.
const BATCH_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Works on one message at a time. The time can be zero.
    Serial,
    /// Works on all messages at once. Each takes from half the time to one and a half times as long.
    Parallel,
    /// Acknowledges all its messages at a fixed interval.
    Batching,
    /// Sends only PINGREQ.
    Hung,
}

/// A subscriber that runs in a task of its own.
pub(super) struct Consumer {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The step `subscribe`, with the values that it refers to.
#[derive(Clone)]
pub(super) struct Subscription {
    pub step: Step,
    pub address: SocketAddr,
    pub password: Option<String>,
    pub inbox: Inbox,
    pub machine: Machine,
}

impl Consumer {
    /// Returns after the SUBACK.
    pub async fn start(subscription: Subscription) -> Result<Self, String> {
        let known = "kind seconds mqtt qos node user clean keep-alive receive-maximum";
        subscription.step.assert_options(3, known);
        let mut connection = Connection::open(subscription.clone()).await?;
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = &mut stopped => return connection.close().await,
                    () = connection.serve() => sleep(RECONNECT_PAUSE).await,
                }
                if let Ok(next) = Connection::open(subscription.clone()).await {
                    connection = next;
                }
            }
        });
        Ok(Self { stop, task })
    }

    /// Disconnects without finishing the present work.
    pub async fn stop(self) {
        drop(self.stop);
        self.task.await.expect("no panic in the consumer");
    }
}

/// Sends this CONNECT until the broker accepts it.
pub(super) async fn connect(address: SocketAddr, packet: &[u8]) -> Result<RawClient, String> {
    let deadline = Instant::now() + START;
    let mut code = None;
    while Instant::now() < deadline {
        if let Ok(stream) = TcpStream::connect(address).await {
            stream.set_nodelay(true).expect("TCP_NODELAY");
            let mut client = RawClient::over(stream);
            client.send(packet).await;
            code = client
                .frame_within(START)
                .await
                .map(|frame| frame.connack_code());
            if code == Some(0) {
                return Ok(client);
            }
        }
        sleep(RECONNECT_PAUSE).await;
    }
    Err(format!("no connection; the last CONNACK had {code:x?}"))
}

impl Subscription {
    fn kind(&self) -> Kind {
        match self.step.option::<String>("kind").as_deref() {
            Some("serial") | None => Kind::Serial,
            Some("parallel") => Kind::Parallel,
            Some("batching") => Kind::Batching,
            Some("hung") => Kind::Hung,
            Some(other) => panic!("{other} is no kind of client"),
        }
    }

    fn keep_alive_seconds(&self) -> u16 {
        self.step.option("keep-alive").unwrap_or(60)
    }

    fn connect_packet(&self) -> Vec<u8> {
        const CLEAN_START: u8 = 0x02;
        const USER_AND_PASSWORD: u8 = 0xC0;
        const SESSION_EXPIRY_OF_AN_HOUR: [u8; 5] = [0x11, 0, 0, 0x0E, 0x10];
        const RECEIVE_MAXIMUM: u8 = 0x21;

        let mut flags = 0;
        let mut properties = Vec::new();
        let mut payload = packet::string(self.step.word(1));
        match self.step.has_flag("clean") {
            true => flags |= CLEAN_START,
            false => properties.extend(SESSION_EXPIRY_OF_AN_HOUR),
        }
        if let Some(maximum) = self.step.option::<u16>("receive-maximum") {
            properties.push(RECEIVE_MAXIMUM);
            properties.extend(maximum.to_be_bytes());
        }
        if let Some(user) = self.step.option::<String>("user") {
            flags |= USER_AND_PASSWORD;
            payload.extend(packet::string(&user));
            payload.extend(packet::string(
                self.password.as_ref().expect("a step `user`"),
            ));
        }
        let mut body = packet::string("MQTT");
        body.extend([self.step.mqtt_level(), flags]);
        body.extend(self.keep_alive_seconds().to_be_bytes());
        if self.step.mqtt_level() == 5 {
            body.extend(packet::remaining_length(properties.len()));
            body.extend(properties);
        }
        body.extend(payload);
        packet::framed(kind::CONNECT << 4, &body)
    }
}

struct Connection {
    subscription: Subscription,
    client: RawClient,
    opened_at: Instant,
    /// The number of messages so far.
    received: u32,
    /// The pending acknowledgements, by their time and then in the order of arrival.
    pending: BTreeMap<(Instant, u32), Vec<u8>>,
}

impl Connection {
    /// Connects and subscribes. Like Spring's adapters, it acknowledges no message before the SUBACK.
    async fn open(subscription: Subscription) -> Result<Self, String> {
        let step = &subscription.step;
        let qos = step.option("qos").unwrap_or(1);
        let mut subscribe = packet::subscribe(step.mqtt_level(), 1, step.word(2), qos);
        let mut opening = subscription.connect_packet();
        // On a busy machine, a SUBSCRIBE that waits for CONNACK can leave much later than a real client's.
        if subscription.machine == Machine::Busy {
            opening.append(&mut subscribe);
        }
        let mut client = connect(subscription.address, &opening).await?;
        client.send(&subscribe).await;
        let mut connection = Self {
            subscription,
            client,
            opened_at: Instant::now(),
            received: 0,
            pending: BTreeMap::new(),
        };
        loop {
            let frame = connection
                .client
                .frame_within(START)
                .await
                .ok_or("no SUBACK")?;
            if frame.kind() != kind::SUBACK {
                connection.handle(frame).await;
            } else if frame.body.last() == Some(&qos) {
                connection.subscription.inbox.lock().ahead_of_suback = connection.pending.len();
                return Ok(connection);
            } else {
                return Err(format!("SUBACK has {:x?}", frame.body.last()));
            }
        }
    }

    /// Returns when the broker has closed the connection.
    async fn serve(&mut self) {
        let keep_alive = Duration::from_secs(self.subscription.keep_alive_seconds().into());
        let mut pings = interval(keep_alive / 2);
        pings.reset();
        loop {
            let next = self.pending.keys().next();
            let due = next.map_or(self.opened_at + NEVER, |(due, _)| *due);
            tokio::select! {
                frame = self.client.frame_within(NEVER) => match frame {
                    Some(frame) => self.handle(frame).await,
                    None => return,
                },
                () = sleep_until(due) => self.acknowledge_until(due).await,
                _ = pings.tick() => self.client.send(&packet::PINGREQ).await,
            }
        }
    }

    async fn close(mut self) {
        self.acknowledge_until(Instant::now()).await;
        self.client.send(&packet::DISCONNECT).await;
        self.client.frames_until_closed(START).await;
    }

    async fn handle(&mut self, frame: Frame) {
        match frame.kind() {
            kind::PUBLISH => self.receive(frame),
            kind::PUBREL => {
                let pubcomp = packet::framed(kind::PUBCOMP << 4, &frame.body[..2]);
                self.client.send(&pubcomp).await;
            }
            _ => {}
        }
        if self.pending.len() >= BATCH_MAX && self.subscription.kind() == Kind::Batching {
            self.acknowledge_until(Instant::now() + NEVER).await;
        }
    }

    fn receive(&mut self, publish: Frame) {
        let mut rest = publish.body.slice(2 + publish.topic().len()..);
        let qos = (publish.first >> 1) & 0b11;
        self.received += 1;
        if qos > 0 {
            let answer = if qos == 1 { kind::PUBACK } else { kind::PUBREC };
            let packet = packet::acknowledgement(answer << 4, rest.get_u16());
            self.pending
                .insert((self.end_of_work(), self.received), packet);
        }
        if self.subscription.step.mqtt_level() == 5 {
            skip_properties(&mut rest);
        }
        let inbox = &self.subscription.inbox;
        inbox.record(&String::from_utf8_lossy(&rest));
        let mut received = inbox.lock();
        received.unacknowledged_max = received.unacknowledged_max.max(self.pending.len());
    }

    /// When the client will acknowledge the message that has just arrived.
    fn end_of_work(&self) -> Instant {
        let now = Instant::now();
        let paced = self.subscription.inbox.lock().job_time;
        let time = paced.or(self.subscription.step.seconds("seconds"));
        let time = time.unwrap_or_default();
        match self.subscription.kind() {
            Kind::Serial => {
                let last = self.pending.keys().next_back();
                last.map_or(now, |(due, _)| now.max(*due)) + time
            }
            // Two primes scatter the times, in the same way for each program.
            Kind::Parallel => now + time / 2 + time * (self.received * 37 % 101) / 100,
            Kind::Batching => {
                let flushes = (now - self.opened_at).div_duration_f64(time) as u32;
                self.opened_at + time * (flushes + 1)
            }
            Kind::Hung => now + NEVER,
        }
    }

    async fn acknowledge_until(&mut self, time: Instant) {
        let later = self.pending.split_off(&(time, u32::MAX));
        let due = std::mem::replace(&mut self.pending, later);
        let packets = Vec::from_iter(due.into_values().flatten());
        self.client.send(&packets).await;
    }
}

pub(super) fn skip_properties(packet: &mut impl Buf) {
    let mut length = 0;
    for shift in [0, 7, 14, 21] {
        let byte = packet.get_u8();
        length |= usize::from(byte & 0x7F) << shift;
        if byte & 0x80 == 0 {
            break;
        }
    }
    packet.advance(length);
}
