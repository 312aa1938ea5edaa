//! The engine of a cluster of one node in this process, and clients whose shard a test can enter.
//!
//! The clocks of the shards stand still, and only [`Rig::pass`] moves them. Raft and its lease keep the real time.

use crate::{
    cluster_port::ClusterPort,
    node::{
        engine::Engine,
        ids::shard_of,
        mailbox::{Mail, Mailbox},
    },
    runtime::{
        event_loop::timers::TICK,
        lifecycle::{Lifecycle, open::Parts, store_config::store_config},
    },
    scheduler,
    session::{
        connection::{Connection, Next},
        entries::SessionKey,
    },
    shard::{Shard, ShardRef, Turn},
};
use raftmq_config::{self as config, Config, MqttConfig, Sources};
use raftmq_mqtt::codec::Version;
use raftmq_net::listener::{self, open};
use raftmq_plugin_api::{Extensions, ExtensionsCell, RetainLimits};
use raftmq_store::table::BroadcastSizes;
use std::{
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

pub(super) const DEADLINE: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

// The first bytes of packets.
pub(super) const CONNECT: u8 = 0x10;
pub(super) const CONNACK: u8 = 0x20;
pub(super) const PUBLISH: u8 = 0x30;
pub(super) const PUBLISH_QOS_1: u8 = 0x32;
pub(super) const PUBLISH_QOS_2: u8 = 0x34;
pub(super) const PUBACK: u8 = 0x40;
pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBREL: u8 = 0x62;
pub(super) const PUBCOMP: u8 = 0x70;
pub(super) const SUBSCRIBE: u8 = 0x82;
pub(super) const SUBACK: u8 = 0x90;
pub(super) const UNSUBSCRIBE: u8 = 0xA2;
pub(super) const UNSUBACK: u8 = 0xB0;
pub(super) const DISCONNECT: u8 = 0xE0;

pub(super) const RETAIN: u8 = 0x01;
const CLEAN_SESSION: u8 = 0x02;
pub(super) const PACKET_ID: &[u8] = &[0, 1];
pub(super) const NO_PROPERTIES: &[u8] = &[0];

pub(super) fn packet(first_byte: u8, fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    let (mut header, mut length) = (vec![first_byte], body.len());
    while length >= 128 {
        header.push(length as u8 | 128);
        length >>= 7;
    }
    [header, vec![length as u8], body].concat()
}

pub(super) fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

pub(super) fn publish(topic: &str) -> Vec<u8> {
    packet(PUBLISH, &[&string(topic), NO_PROPERTIES, b"payload"])
}

pub(super) fn publish_qos_1(topic: &str) -> Vec<u8> {
    packet(
        PUBLISH_QOS_1,
        &[&string(topic), PACKET_ID, NO_PROPERTIES, b"payload"],
    )
}

/// Asks for QoS 2.
pub(super) fn subscribe(filter: &str) -> Vec<u8> {
    packet(
        SUBSCRIBE,
        &[PACKET_ID, NO_PROPERTIES, &string(filter), &[2]],
    )
}

pub(super) fn connection(shard: &mut Shard, key: SessionKey) -> &mut Connection {
    let entry = shard.sessions.get_mut(key).expect("a session");
    entry.connection.as_deref_mut().expect("a connection")
}

/// Handles bytes as one read from the client's socket. Returns the number of bytes consumed, and the next step.
pub(super) fn feed(shard: &mut Turn<'_>, key: SessionKey, bytes: &[u8]) -> (usize, Next) {
    let id = connection(shard, key).id;
    shard.packet_handler().packets(key, id, bytes)
}

fn run_on<F>(mailbox: &Mailbox, task: impl FnOnce(ShardRef) -> F + Send + 'static) -> F::Output
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let (answer, answered) = mpsc::channel();
    mailbox.put(Mail::Run(Box::new(move |shard| {
        let task = task(shard.clone());
        scheduler::spawn(async move { _ = answer.send(task.await) });
    })));
    answered.recv_timeout(DEADLINE).expect("the task succeeds")
}

/// Runs `work` in one turn of a shard, at a moment when the node serves.
pub(super) fn turn_on<T: Send + 'static>(
    mailbox: &Mailbox,
    work: impl FnOnce(&mut Turn<'_>) -> T + Send + 'static,
) -> T {
    run_on(mailbox, |shard| async move {
        until(|| shard.lock().engine.lease.is_held()).await;
        work(&mut Shard::enter(&shard))
    })
}

/// Waits for another thread or task. [`Client::task`] has the deadline.
pub(super) async fn until(is_reached: impl Fn() -> bool) {
    while !is_reached() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The fields of a CONNECT that tests vary.
#[derive(Clone, Copy)]
pub(super) struct Connect {
    pub version: Version,
    pub keep_alive_seconds: u8,
    /// Only for MQTT 5.
    pub expiry_seconds: u8,
}

impl Connect {
    pub(super) fn packet(self, id: &str) -> Vec<u8> {
        let (level, flags, properties) = match self.version {
            Version::V5 => (5, 0, vec![5, 0x11, 0, 0, 0, self.expiry_seconds]),
            _ => (4, CLEAN_SESSION, Vec::new()),
        };
        let header = [level, flags, 0, self.keep_alive_seconds];
        packet(
            CONNECT,
            &[&string("MQTT"), &header, &properties, &string(id)],
        )
    }
}

pub(super) const ORDINARY: Connect = Connect {
    version: Version::V5,
    keep_alive_seconds: 0,
    expiry_seconds: 0,
};

/// Starts an engine that retains messages, and has no other extension. Returns it with its MQTT address.
async fn start_engine(config: &Config, sizes: BroadcastSizes) -> (Lifecycle, SocketAddr) {
    let sockets = open::tcp(config.mqtt.addr, config.mqtt.shards).expect("a port");
    let address = open::address_of(&sockets).expect("an address");
    let cluster_port = ClusterPort::new(config).expect("plain TCP");
    let extensions = Extensions {
        retain: Some(RetainLimits {
            messages_max: None,
            payload_bytes_max: None,
            age_max: None,
        }),
        ..Extensions::default()
    };
    let mut store = store_config(config, config.rpc.addr, cluster_port.dialer());
    store.limits.broadcasts = sizes;
    let parts = Parts {
        store,
        cluster_port,
        listeners: listener::all(config).expect("plain TCP"),
        extensions: Arc::new(ExtensionsCell::new(extensions)),
        password_checker: None,
        shards: config.mqtt.shards,
    };
    let mut lifecycle = Lifecycle::open(config, parts).await.expect("a store");
    let sockets = sockets.into_iter().map(|socket| vec![(0, socket)]);
    lifecycle
        .start(config, sockets.collect(), Vec::new())
        .expect("threads");
    (lifecycle, address)
}

/// Stops its node when it is dropped.
pub(super) struct Rig {
    lifecycle: Option<Lifecycle>,
    address: SocketAddr,
    runtime: Runtime,
    _data_dir: TempDir,
}

impl Rig {
    /// A node with one shard.
    pub(super) fn start() -> Rig {
        Rig::with(|_| {})
    }

    pub(super) fn with(change: impl FnOnce(&mut MqttConfig)) -> Rig {
        Rig::with_sizes(BroadcastSizes::default(), change)
    }

    pub(super) fn with_sizes(sizes: BroadcastSizes, change: impl FnOnce(&mut MqttConfig)) -> Rig {
        Rig::with_config(sizes, |config| change(&mut config.mqtt))
    }

    pub(super) fn with_config(sizes: BroadcastSizes, change: impl FnOnce(&mut Config)) -> Rig {
        let data_dir = tempfile::tempdir().expect("a directory");
        let mut loaded = config::load(&Sources::default()).expect("valid defaults");
        let (config, local) = (&mut loaded.config, SocketAddr::from(([127, 0, 0, 1], 0)));
        config.node.data_dir = data_dir.path().to_owned();
        config.mqtt.addr = local;
        config.mqtt.shards = 1;
        change(config);
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let (lifecycle, address) = runtime.block_on(start_engine(config, sizes));
        let engine = lifecycle.engine();
        let started = Instant::now();
        while !engine.store.health().state.is_current() || engine.store.queues().is_behind() {
            assert!(started.elapsed() < DEADLINE, "the node is not ready");
            std::thread::sleep(Duration::from_millis(5));
        }
        for mailbox in &engine.mailboxes {
            run_on(mailbox, |shard| async move { shard.lock().clock.stop() });
        }
        Rig {
            lifecycle: Some(lifecycle),
            address,
            runtime,
            _data_dir: data_dir,
        }
    }

    /// A node with three shards, and a client of each shard.
    pub(super) fn with_three_shards() -> (Rig, [Client; 3]) {
        let rig = Rig::with(|mqtt| mqtt.shards = 3);
        let clients = [0, 1, 2].map(|shard| {
            let mut ids = (0..1_000).map(|n| n.to_string());
            let id = ids.find(|id| shard_of(id, 3).index() == shard);
            rig.client(&id.expect("an identifier for each shard"))
        });
        (rig, clients)
    }

    pub(super) fn engine(&self) -> &Arc<Engine> {
        self.lifecycle.as_ref().expect("a running node").engine()
    }

    /// Moves the clock of each shard by whole ticks, and runs its timers on the way. No socket is read meanwhile.
    pub(super) fn pass(&self, ms: u64) {
        let tick_ms = TICK.as_millis() as u64;
        assert!(ms.is_multiple_of(tick_ms));
        for mailbox in &self.engine().mailboxes {
            turn_on(mailbox, move |shard| {
                for _ in 0..ms / tick_ms {
                    shard.clock.advance(TICK);
                    shard.timer_tick();
                }
            });
        }
    }

    /// A client whose session ends with its connection.
    pub(super) fn client(&self, id: &str) -> Client {
        self.connect(id, ORDINARY)
    }

    pub(super) fn persistent_client(&self, id: &str) -> Client {
        self.connect(
            id,
            Connect {
                expiry_seconds: 200,
                ..ORDINARY
            },
        )
    }

    pub(super) fn connect(&self, id: &str, connect: Connect) -> Client {
        let client = self.open(id);
        client.send(&connect.packet(id));
        assert_eq!(client.receive(CONNACK)[1], 0);
        client
    }

    /// A client that has sent nothing yet.
    pub(super) fn open(&self, id: &str) -> Client {
        let socket = TcpStream::connect(self.address).expect("a socket");
        socket.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        Client {
            id: id.to_owned(),
            socket,
            engine: self.engine().clone(),
        }
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        if let Some(lifecycle) = self.lifecycle.take() {
            self.runtime.block_on(async {
                lifecycle.leave(STOP_TIMEOUT).await;
                lifecycle
                    .stop(Instant::now() + STOP_TIMEOUT, Vec::new())
                    .await;
            });
        }
    }
}

pub(super) struct Client {
    pub id: String,
    socket: TcpStream,
    engine: Arc<Engine>,
}

impl Client {
    pub(super) fn send(&self, bytes: &[u8]) {
        (&self.socket).write_all(bytes).expect("an open socket");
    }

    /// Sends the last bytes while the shard is busy, so that it finds them together with the end of the stream.
    pub(super) fn send_last(&self, bytes: Vec<u8>) {
        let mut socket = self.socket.try_clone().expect("a socket");
        self.turn(move |_, _| {
            socket.write_all(&bytes).expect("an open socket");
            socket.shutdown(Shutdown::Write).expect("an open socket");
        });
    }

    /// The body of the next packet, which must begin with `first_byte`.
    #[track_caller]
    pub(super) fn receive(&self, first_byte: u8) -> Vec<u8> {
        let read = |count| {
            let mut bytes = vec![0; count];
            (&self.socket).read_exact(&mut bytes).expect("a packet");
            bytes
        };
        assert_eq!(read(1)[0], first_byte);
        let (mut length, mut shift) = (0, 0);
        loop {
            let byte = usize::from(read(1)[0]);
            length |= (byte & 127) << shift;
            if byte < 128 {
                return read(length);
            }
            shift += 7;
        }
    }

    /// The bytes up to the end of the connection.
    pub(super) fn receive_rest(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        (&self.socket)
            .read_to_end(&mut bytes)
            .expect("a closed socket");
        bytes
    }

    pub(super) fn is_connected(&self) -> bool {
        let id = self.id.clone();
        turn_on(self.engine.mailbox_of(&self.id), move |shard| {
            let entry = shard.sessions.of_client(&id);
            entry.is_some_and(|entry| entry.connection.is_some())
        })
    }

    pub(super) fn subscribe(&self, filter: &str) {
        self.send(&subscribe(filter));
        assert_eq!(self.receive(SUBACK).last(), Some(&2));
    }

    /// Publishes to `t` with QoS 2, up to PUBREC.
    pub(super) fn begin_qos_2(&self) {
        self.send(&packet(
            PUBLISH_QOS_2,
            &[&string("t"), PACKET_ID, NO_PROPERTIES],
        ));
        self.receive(PUBREC);
    }

    pub(super) fn mail(&self, mail: Mail) {
        self.engine.mailbox_of(&self.id).put(mail);
    }

    /// Runs a task on the client's shard.
    pub(super) fn task<F>(&self, task: impl FnOnce(ShardRef) -> F + Send + 'static) -> F::Output
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        run_on(self.engine.mailbox_of(&self.id), task)
    }

    /// Runs `work` in one turn of the client's shard.
    pub(super) fn turn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Turn<'_>, SessionKey) -> T + Send + 'static,
    ) -> T {
        let id = self.id.clone();
        turn_on(self.engine.mailbox_of(&self.id), move |shard| {
            let key = shard.sessions.find(&id).expect("a session");
            work(shard, key)
        })
    }
}
