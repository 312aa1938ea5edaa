//! TCP between the hosts. Like TCP, it loses and reorders no bytes: a fault holds them back, or resets the connection.
//!
//! Host 0 has all clients. Each other host is the node with that number.

use crate::distance::Distance;
use crate::machine::now_ms;
use parking_lot::Mutex;
use raftmq_platform::net::{self, Connecting, MemoryStream};
use rand::{RngExt, rngs::StdRng};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
    future::poll_fn,
    io::{self, ErrorKind, Read},
    sync::Arc,
    task::{Context, Poll, Waker},
};

pub const CLIENTS: usize = 0;
/// The port for other nodes. Port 1 is the first MQTT listener, and so on.
pub const PEER_PORT: usize = 0;
/// The bytes that a sender can be ahead of the reader.
const WINDOW_BYTES: usize = 128 << 10;
const MTU_BYTES: usize = 1400;

/// A fault between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Nothing gets from the first to the second.
    Cut(usize, usize),
    /// A firewall stops the connections that the first opens to the second, in both directions.
    Firewall(usize, usize),
    /// Full packets from the first to the second are lost, and hold up all behind them.
    Mtu(usize, usize),
    /// Packets from the first to the second take this many milliseconds longer.
    Delay(usize, usize, u64),
    /// This percentage of the packets between this node and the others is lost.
    Loss(usize, u32),
}

enum Segment {
    Open(usize),
    Opened,
    /// With the time of the write.
    Bytes(Vec<u8>, u64),
    Close,
    Reset,
}

/// One end of a connection, with the segments on their way to it.
#[derive(Default)]
struct End {
    host: usize,
    coming: VecDeque<(u64, Segment)>,
    arrived: VecDeque<u8>,
    /// The time of the write that has brought the oldest bytes since `arrived` was last empty.
    written_at_ms: u64,
    unread_bytes: usize,
    is_open: bool,
    is_at_end: bool,
    is_reset: bool,
    is_dropped: bool,
    is_stalled: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl End {
    fn wake(&mut self) {
        self.reader
            .take()
            .into_iter()
            .chain(self.writer.take())
            .for_each(Waker::wake);
    }
}

#[derive(Default)]
struct Host {
    is_off: bool,
    is_listening: bool,
    /// The connections that wait for the process, by port.
    backlog: BTreeMap<usize, (VecDeque<usize>, Option<Waker>)>,
}

struct State {
    distance: Distance,
    dice: StdRng,
    latency_ms: u64,
    hosts: Vec<Host>,
    /// By id. The first end has opened the connection.
    connections: Vec<[End; 2]>,
    /// For each end with segments on their way: the time of the first one, the connection and the side.
    arrivals: BinaryHeap<Reverse<(u64, usize, usize)>>,
    obstacles: Vec<Obstacle>,
    trace: crc32fast::Hasher,
}

#[derive(Clone)]
pub struct Network(Arc<Mutex<State>>);

impl Network {
    pub fn new(nodes: usize, mut dice: StdRng) -> Network {
        Network(Arc::new(Mutex::new(State {
            latency_ms: [1, 1, 2, 5, 15][dice.random_range(0..5)],
            distance: Distance::default(),
            dice,
            hosts: (0..=nodes).map(|_| Host::default()).collect(),
            connections: Vec::new(),
            arrivals: BinaryHeap::new(),
            obstacles: Vec::new(),
            trace: crc32fast::Hasher::new(),
        })))
    }

    /// Whether a commit takes tens of milliseconds even without a fault.
    pub fn is_slow(&self) -> bool {
        let state = self.0.lock();
        state.latency_ms > 5 || state.distance.round_trip_ms > 0
    }

    pub fn distance(&self) -> Distance {
        self.0.lock().distance
    }

    /// Gives all lines the latency of a LAN.
    pub fn make_local(&self) {
        self.0.lock().latency_ms = 1;
    }

    /// A distance replaces the latency that the dice have chosen.
    pub fn set_distance(&self, distance: Distance) {
        if distance.round_trip_ms > 0 {
            let mut state = self.0.lock();
            (state.distance, state.latency_ms) = (distance, 1);
        }
    }

    /// A checksum of all delivered bytes and their times.
    pub fn trace(&self) -> u32 {
        self.0.lock().trace.clone().finalize()
    }

    pub fn set_obstacles(&self, obstacles: Vec<Obstacle>) {
        self.0.lock().obstacles = obstacles;
    }

    pub fn open(&self, from: usize, to: usize, port: usize) -> Socket {
        let mut state = self.0.lock();
        let id = state.connections.len();
        state.connections.push([from, to].map(|host| End {
            host,
            ..End::default()
        }));
        state.send(id, 0, Segment::Open(port));
        Socket {
            network: self.clone(),
            id,
            side: 0,
        }
    }

    pub fn poll_accept(
        &self,
        host: usize,
        port: usize,
        cx: &mut Context<'_>,
    ) -> Poll<MemoryStream> {
        let mut state = self.0.lock();
        let (waiting, acceptor) = state.hosts[host].backlog.entry(port).or_default();
        let Some(id) = waiting.pop_front() else {
            *acceptor = Some(cx.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(MemoryStream(Box::new(Socket {
            network: self.clone(),
            id,
            side: 1,
        })))
    }

    pub fn listen(&self, host: usize) {
        self.0.lock().hosts[host] = Host {
            is_listening: true,
            ..Host::default()
        };
    }

    /// The kernel closes all sockets of the process, and refuses new connections.
    pub fn end_process(&self, host: usize) {
        let mut state = self.0.lock();
        state.hosts[host].is_listening = false;
        state.hosts[host].backlog.clear();
        for (id, side) in state.ends_of(host) {
            state.drop_end(id, side);
        }
    }

    /// The host falls silent at once. Its packets that have not arrived are lost.
    pub fn cut_power(&self, host: usize) {
        let mut state = self.0.lock();
        state.hosts[host].is_off = true;
        for (id, side) in state.ends_of(host) {
            state.ends(id)[1 - side].coming.clear();
        }
    }

    /// A router or a load balancer forgets the connections of this host.
    pub fn reset(&self, host: usize) {
        let mut state = self.0.lock();
        for (id, _) in state.ends_of(host) {
            for side in 0..2 {
                state.ends(id)[side].coming.clear();
                state.send(id, 1 - side, Segment::Reset);
            }
        }
    }

    /// Delivers the segments that are due.
    pub fn deliver(&self) {
        let mut state = self.0.lock();
        while let Some(&Reverse((due, id, side))) = state.arrivals.peek()
            && due <= now_ms()
        {
            state.arrivals.pop();
            while let Some(segment) = state.next_due(id, side) {
                state.arrive(id, side, segment);
            }
            if let Some(&(due, _)) = state.ends(id)[side].coming.front() {
                state.arrivals.push(Reverse((due, id, side)));
            }
        }
    }
}

impl State {
    fn ends(&mut self, id: usize) -> &mut [End; 2] {
        &mut self.connections[id]
    }

    fn ends_of(&self, host: usize) -> Vec<(usize, usize)> {
        let sides = self
            .connections
            .iter()
            .enumerate()
            .flat_map(|(id, ends)| [(id, 0, &ends[0]), (id, 1, &ends[1])]);
        let is_there =
            |side, end: &End| end.host == host && !end.is_dropped && (side == 0 || end.is_open);
        sides
            .filter(|(_, side, end)| is_there(*side, end))
            .map(|(id, side, _)| (id, side))
            .collect()
    }

    fn send(&mut self, id: usize, side: usize, segment: Segment) {
        let (from, to) = (self.ends(id)[side].host, self.ends(id)[1 - side].host);
        if self.hosts[from].is_off {
            return;
        }
        let delays = self.obstacles.iter().map(|obstacle| match *obstacle {
            Obstacle::Delay(first, second, ms) if (first, second) == (from, to) => ms,
            _ => 0,
        });
        let due = now_ms()
            + self.distance.one_way_ms([from, to])
            + delays.sum::<u64>()
            + self
                .dice
                .random_range(self.latency_ms / 2..=self.latency_ms);
        let coming = &mut self.connections[id][1 - side].coming;
        if coming.is_empty() {
            self.arrivals.push(Reverse((due, id, 1 - side)));
        }
        coming.push_back((due, segment));
    }

    fn next_due(&mut self, id: usize, side: usize) -> Option<Segment> {
        let ends = &mut self.connections[id];
        let (route, opened) = (
            (ends[1 - side].host, ends[side].host),
            (ends[0].host, ends[1].host),
        );
        let end = &mut ends[side];
        let (due, segment) = end.coming.front_mut().filter(|(due, _)| *due <= now_ms())?;
        let is_large = matches!(segment, Segment::Bytes(bytes, _) if bytes.len() >= MTU_BYTES);
        let is_stopped = self.obstacles.iter().any(|obstacle| match *obstacle {
            Obstacle::Cut(from, to) => (from, to) == route,
            Obstacle::Firewall(from, to) => (from, to) == opened,
            Obstacle::Mtu(from, to) => (from, to) == route && is_large,
            Obstacle::Delay(..) => false,
            Obstacle::Loss(node, percent) => {
                let hosts = [route.0, route.1];
                hosts.contains(&node)
                    && !hosts.contains(&CLIENTS)
                    && self.dice.random_ratio(percent, 100)
            }
        });
        if is_stopped || self.hosts[end.host].is_off {
            // The time until TCP sends the segment again.
            let pause_ms = if end.is_stalled { 400 } else { 200 };
            (*due, end.is_stalled) = (
                now_ms() + self.dice.random_range(pause_ms / 2..pause_ms),
                true,
            );
            return None;
        }
        end.is_stalled = false;
        end.coming.pop_front().map(|(_, segment)| segment)
    }

    fn arrive(&mut self, id: usize, side: usize, segment: Segment) {
        self.trace
            .update([id as u64, now_ms()].map(u64::to_le_bytes).as_flattened());
        if let Segment::Bytes(bytes, _) = &segment {
            self.trace.update(bytes);
        }
        let end = &mut self.connections[id][side];
        let host = &mut self.hosts[end.host];
        end.wake();
        let answer = match segment {
            Segment::Open(port) if host.is_listening => {
                let (waiting, acceptor) = host.backlog.entry(port).or_default();
                waiting.push_back(id);
                acceptor.take().into_iter().for_each(Waker::wake);
                end.is_open = true;
                Segment::Opened
            }
            Segment::Open(_) => Segment::Reset,
            Segment::Bytes(..) if end.is_dropped => Segment::Reset,
            // The reset has destroyed earlier bytes, and a stream has no gaps.
            Segment::Bytes(..) if end.is_reset => return,
            Segment::Bytes(bytes, written_at_ms) => {
                if end.arrived.is_empty() {
                    end.written_at_ms = written_at_ms;
                }
                return end.arrived.extend(&bytes);
            }
            Segment::Opened => return end.is_open = true,
            Segment::Close => return end.is_at_end = true,
            Segment::Reset => return end.is_reset = true,
        };
        self.send(id, side, answer);
    }

    fn drop_end(&mut self, id: usize, side: usize) {
        let end = &mut self.ends(id)[side];
        if !std::mem::replace(&mut end.is_dropped, true) {
            let has_unread = !std::mem::take(&mut end.arrived).is_empty();
            self.send(
                id,
                side,
                if has_unread {
                    Segment::Reset
                } else {
                    Segment::Close
                },
            );
        }
    }
}

pub struct Socket {
    network: Network,
    id: usize,
    side: usize,
}

impl Socket {
    /// The other end has written the bytes of the last read at this time or later.
    pub fn written_at_ms(&self) -> u64 {
        self.network.0.lock().ends(self.id)[self.side].written_at_ms
    }

    /// Ready when the handshake has ended.
    pub fn poll_open(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.network.0.lock();
        let own = &mut state.ends(self.id)[self.side];
        match (own.is_open, own.is_reset) {
            (true, _) => Poll::Ready(Ok(())),
            (false, true) => Poll::Ready(Err(ErrorKind::ConnectionRefused.into())),
            (false, false) => wait(&mut own.writer, cx),
        }
    }
}

fn wait<T>(waiter: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    *waiter = Some(cx.waker().clone());
    Poll::Pending
}

impl net::Socket for Socket {
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.network.0.lock();
        let own = &mut state.ends(self.id)[self.side];
        match own.arrived.is_empty() && !own.is_at_end && !own.is_reset {
            true => wait(&mut own.reader, cx),
            false => Poll::Ready(()),
        }
    }

    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.network.0.lock();
        let ends = state.ends(self.id);
        match ends[1 - self.side].unread_bytes >= WINDOW_BYTES && !ends[self.side].is_reset {
            true => wait(&mut ends[self.side].writer, cx),
            false => Poll::Ready(()),
        }
    }

    fn peek(&self) -> Option<u8> {
        self.network.0.lock().ends(self.id)[self.side]
            .arrived
            .front()
            .copied()
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.network.0.lock();
        let ends = state.ends(self.id);
        let own = &mut ends[self.side];
        match own.arrived.is_empty() {
            true if own.is_at_end => return Ok(0),
            true if own.is_reset => return Err(ErrorKind::ConnectionReset.into()),
            true => return Err(ErrorKind::WouldBlock.into()),
            false => {}
        }
        let count = own.arrived.read(buffer)?;
        own.unread_bytes -= count;
        ends[1 - self.side]
            .writer
            .take()
            .into_iter()
            .for_each(Waker::wake);
        Ok(count)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.network.0.lock();
        let ends = state.ends(self.id);
        if ends[self.side].is_reset {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let other = &mut ends[1 - self.side];
        let count = bytes.len().min(WINDOW_BYTES - other.unread_bytes);
        match count {
            0 if bytes.is_empty() => {}
            0 => return Err(ErrorKind::WouldBlock.into()),
            _ => {
                other.unread_bytes += count;
                let segment = Segment::Bytes(bytes[..count].to_vec(), now_ms());
                state.send(self.id, self.side, segment);
            }
        }
        Ok(count)
    }

    fn close_writing(&self) {
        self.network
            .0
            .lock()
            .send(self.id, self.side, Segment::Close);
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.network.0.lock().drop_end(self.id, self.side);
    }
}

pub fn address(node: usize) -> String {
    format!("10.0.0.{node}:5363")
}

/// The port of one node for the others.
pub struct PeerPort(pub Network, pub usize);

impl net::Network for PeerPort {
    fn connect(&self, to: &str) -> Connecting {
        let to = (1..=9)
            .find(|node| address(*node) == to)
            .expect("the address of a node");
        let socket = self.0.open(self.1, to, PEER_PORT);
        Box::pin(async {
            poll_fn(|cx| socket.poll_open(cx)).await?;
            Ok(MemoryStream(Box::new(socket)))
        })
    }

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<MemoryStream> {
        self.0.poll_accept(self.1, PEER_PORT, cx)
    }
}
