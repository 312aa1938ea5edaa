//! The connections of the load generator, and the packets that arrive on them.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

use super::Options;
use crate::packet::{FIRST_ERROR, Packet, Version, acknowledge, connect, kind};
use crate::times::Times;

const READ_BYTES: usize = 256 * 1_024;
/// A larger buffer is freed when it is empty.
const BUFFER_KEPT_BYTES: usize = 64 * 1_024;
/// Connections that are being opened at the same time.
const OPENING_MAX: usize = 200;
/// Maximum number of connections from one source address. Linux's search for a free port takes milliseconds once half of
/// its 28,232 ephemeral ports are in use.
const CONNECTIONS_PER_SOURCE: usize = 5_000;
/// The longest wait for the network before the clock is checked.
pub(super) const TURN: Duration = Duration::from_millis(20);

/// One client.
struct Client {
    socket: TcpStream,
    incoming: Vec<u8>,
    outgoing: Vec<u8>,
    written: usize,
    inflight: usize,
    /// When the timed messages without PUBACK or PUBREC were sent. These packets come in the order of the messages.
    unanswered_ns: VecDeque<u64>,
    last_id: u16,
    is_connected: bool,
    is_open: bool,
    awaits_writable: bool,
}

/// Counts of the broker's responses to all clients.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) connected: usize,
    pub(super) subscribed: usize,
    /// Messages whose last acknowledgement has arrived.
    pub(super) acknowledged: u64,
    pub(super) received: Deliveries,
    /// Refused connections, subscriptions and messages.
    pub(super) refused: usize,
    /// Connections that the broker has closed.
    pub(super) closed: usize,
}

/// The number of deliveries, and the sum of the timestamps in their payloads. A lost message and a duplicate cancel out
/// in the count, but not in the sum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Deliveries {
    pub(super) count: u64,
    pub(super) sum: u64,
}

impl Deliveries {
    pub(super) fn add(&mut self, count: u64, sent_ns: u64) {
        self.count += count;
        self.sum = self.sum.wrapping_add(sent_ns.wrapping_mul(count));
    }
}

/// All clients of a run.
pub(super) struct Clients {
    poll: Poll,
    events: Events,
    buffer: Vec<u8>,
    list: Vec<Client>,
    version: Version,
    clock: Instant,
    pub(super) counts: Counts,
    /// The latency of each message, from sending to arrival.
    pub(super) times: Times,
    /// The time from sending to PUBACK or PUBREC.
    pub(super) puback_times: Times,
}

impl Clients {
    pub(super) fn new(version: Version) -> io::Result<Self> {
        Ok(Self {
            poll: Poll::new()?,
            events: Events::with_capacity(4_096),
            buffer: vec![0; READ_BYTES],
            list: Vec::new(),
            version,
            clock: Instant::now(),
            counts: Counts::default(),
            times: Times::default(),
            puback_times: Times::default(),
        })
    }

    /// Adds clients with these numbers in their ids, connects them to the brokers round-robin, and waits for the CONNACKs.
    pub(super) fn connect_all(
        &mut self,
        role: &str,
        numbers: Range<usize>,
        brokers: &[SocketAddr],
        options: &Options,
    ) -> io::Result<()> {
        let count = numbers.len();
        let (first, refused) = (self.list.len(), self.counts.refused);
        let (connected, begun) = (self.counts.connected, Instant::now());
        loop {
            let answered = self.counts.connected - connected + self.counts.refused - refused;
            if answered >= count {
                return Ok(());
            }
            for offset in self.list.len() - first..count.min(answered + OPENING_MAX) {
                let number = numbers.start + offset;
                let id = format!("{}-{role}-{number}", options.prefix);
                let is_durable = options.is_durable && role == "subscriber";
                let hello = connect(options.version, &id, is_durable);
                self.open(brokers[number % brokers.len()], hello)?;
            }
            self.turn(TURN)?;
            if begun.elapsed() > options.timeout {
                return Err(late(&format!(
                    "{answered} of {count} clients were answered"
                )));
            }
        }
    }

    /// Waits until this many subscriptions are answered.
    pub(super) fn all_subscribed(&mut self, count: usize, timeout: Duration) -> io::Result<()> {
        let begun = Instant::now();
        while self.counts.subscribed < count && self.counts.closed == 0 {
            self.turn(TURN)?;
            if begun.elapsed() > timeout {
                let subscribed = self.counts.subscribed;
                return Err(late(&format!(
                    "{subscribed} of {count} subscriptions were answered"
                )));
            }
        }
        Ok(())
    }

    /// Handles packets for this long.
    pub(super) fn rest(&mut self, duration: Duration) -> io::Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < duration {
            self.turn(TURN)?;
        }
        Ok(())
    }

    /// Nanoseconds since this set of clients was created, never 0.
    pub(super) fn now_ns(&self) -> u64 {
        self.clock.elapsed().as_nanos() as u64 + 1
    }

    /// The output buffer of a client, which the next [`Clients::flush`] sends.
    pub(super) fn outgoing(&mut self, index: usize) -> &mut Vec<u8> {
        &mut self.list[index].outgoing
    }

    /// The identifier for a client's next packet.
    pub(super) fn next_id(&mut self, index: usize) -> u16 {
        let client = &mut self.list[index];
        client.last_id = client.last_id.checked_add(1).unwrap_or(1);
        client.last_id
    }

    /// Reserves a slot in a client's inflight window, if one is free. QoS 0 only needs space in the output buffer.
    pub(super) fn take_place(&mut self, index: usize, qos: u8, inflight_max: usize) -> bool {
        let client = &mut self.list[index];
        let is_free = match qos {
            0 => client.outgoing.len() - client.written < BUFFER_KEPT_BYTES,
            _ => client.inflight < inflight_max,
        };
        if is_free && qos > 0 {
            client.inflight += 1;
        }
        is_free && client.is_open
    }

    /// Measures the time until the client's latest message is acknowledged.
    pub(super) fn time_puback(&mut self, index: usize, sent_ns: u64) {
        self.list[index].unanswered_ns.push_back(sent_ns);
    }

    fn open(&mut self, broker: SocketAddr, hello: Vec<u8>) -> io::Result<()> {
        let socket = Socket::new(Domain::for_address(broker), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        if let Some(source) = source(broker, self.list.len()) {
            socket.bind(&SocketAddr::from((source, 0)).into())?;
        }
        match socket.connect(&broker.into()) {
            Err(error) if error.raw_os_error() != Some(Errno::INPROGRESS.raw_os_error()) => {
                return Err(error);
            }
            _ => {}
        }
        let mut socket = TcpStream::from_std(socket.into());
        let interest = Interest::READABLE | Interest::WRITABLE;
        let token = Token(self.list.len());
        self.poll
            .registry()
            .register(&mut socket, token, interest)?;
        self.list.push(Client {
            socket,
            incoming: Vec::new(),
            outgoing: hello,
            written: 0,
            inflight: 0,
            unanswered_ns: VecDeque::new(),
            last_id: 0,
            is_connected: false,
            is_open: true,
            awaits_writable: true,
        });
        Ok(())
    }

    /// Waits for the network for at most `wait`, and handles the packets that have arrived.
    pub(super) fn turn(&mut self, wait: Duration) -> io::Result<()> {
        match self.poll.poll(&mut self.events, Some(wait)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            result => result?,
        }
        let events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        let mut buffer = std::mem::take(&mut self.buffer);
        for event in &events {
            let Token(index) = event.token();
            if event.is_writable() {
                self.flush(index);
            }
            if event.is_readable() {
                self.read(index, &mut buffer);
            }
        }
        (self.events, self.buffer) = (events, buffer);
        Ok(())
    }

    /// Writes as much of a client's output buffer as the socket accepts.
    pub(super) fn flush(&mut self, index: usize) {
        let client = &mut self.list[index];
        while client.is_open && client.written < client.outgoing.len() {
            match client.socket.write(&client.outgoing[client.written..]) {
                Ok(count) => client.written += count,
                Err(error) if is_for_later(&error) => return self.await_writable(index, true),
                Err(_) => return self.end(index),
            }
        }
        client.outgoing.clear();
        client.written = 0;
        if client.outgoing.capacity() > BUFFER_KEPT_BYTES {
            client.outgoing = Vec::new();
        }
        self.await_writable(index, false);
    }

    fn await_writable(&mut self, index: usize, awaits: bool) {
        let client = &mut self.list[index];
        if !client.is_open || client.awaits_writable == awaits {
            return;
        }
        client.awaits_writable = awaits;
        let interest = match awaits {
            true => Interest::READABLE | Interest::WRITABLE,
            false => Interest::READABLE,
        };
        let registry = self.poll.registry();
        let registered = registry.reregister(&mut client.socket, Token(index), interest);
        if registered.is_err() {
            self.end(index);
        }
    }

    fn read(&mut self, index: usize, buffer: &mut [u8]) {
        while self.list[index].is_open {
            let count = match self.list[index].socket.read(buffer) {
                Ok(0) => return self.end(index),
                Ok(count) => count,
                Err(error) if is_for_later(&error) => return,
                Err(_) => return self.end(index),
            };
            let mut pending = std::mem::take(&mut self.list[index].incoming);
            if pending.is_empty() {
                let used = self.handle_all(index, &buffer[..count]);
                pending.extend_from_slice(&buffer[used..count]);
            } else {
                pending.extend_from_slice(&buffer[..count]);
                let used = self.handle_all(index, &pending);
                pending.drain(..used);
            }
            self.list[index].incoming = pending;
            if count < buffer.len() {
                return;
            }
        }
    }

    /// Handles the complete packets in `bytes`, sends the answers, and returns the number of bytes consumed.
    fn handle_all(&mut self, index: usize, bytes: &[u8]) -> usize {
        let mut used = 0;
        loop {
            match Packet::split(&bytes[used..]) {
                Ok(None) => break,
                Ok(Some((packet, length))) if self.handle(index, packet).is_some() => {
                    used += length;
                }
                _ => {
                    self.end(index);
                    return bytes.len();
                }
            }
        }
        if !self.list[index].outgoing.is_empty() {
            self.flush(index);
        }
        used
    }

    /// Returns `None` if the packet is malformed, or refuses the connection.
    fn handle(&mut self, index: usize, packet: Packet<'_>) -> Option<()> {
        if matches!(packet.kind(), kind::PUBACK | kind::PUBREC)
            && let Some(sent_ns) = self.list[index].unanswered_ns.pop_front()
        {
            let took_ns = self.now_ns().saturating_sub(sent_ns);
            self.puback_times.add(took_ns.div_ceil(1_000));
        }
        let client = &mut self.list[index];
        match packet.kind() {
            kind::CONNACK => {
                let is_accepted = packet.body.get(1) == Some(&0);
                is_accepted.then_some(())?;
                client.is_connected = true;
                self.counts.connected += 1;
            }
            kind::PUBLISH => {
                let message = packet.publish(self.version)?;
                let id = message.id.to_be_bytes();
                match message.qos {
                    0 => {}
                    1 => acknowledge(kind::PUBACK, id, &mut client.outgoing),
                    _ => acknowledge(kind::PUBREC, id, &mut client.outgoing),
                }
                let timestamp = message.payload.first_chunk().copied();
                let sent_ns = timestamp.map(u64::from_le_bytes);
                self.counts.received.add(1, sent_ns.unwrap_or(0));
                if let Some(sent_ns) = sent_ns {
                    let took_ns = self.now_ns().saturating_sub(sent_ns);
                    self.times.add(took_ns.div_ceil(1_000));
                }
            }
            kind::PUBREC if packet.reason() < FIRST_ERROR => {
                acknowledge(kind::PUBREL, packet.id()?, &mut client.outgoing);
            }
            kind::PUBREL => acknowledge(kind::PUBCOMP, packet.id()?, &mut client.outgoing),
            kind::PUBACK | kind::PUBREC | kind::PUBCOMP => {
                client.inflight = client.inflight.saturating_sub(1);
                match packet.reason() {
                    FIRST_ERROR.. => self.counts.refused += 1,
                    _ => self.counts.acknowledged += 1,
                }
            }
            kind::SUBACK => {
                let granted = packet.granted(self.version)?;
                let refused = granted.iter().filter(|&&code| code >= FIRST_ERROR).count();
                self.counts.refused += refused;
                self.counts.subscribed += granted.len();
            }
            _ => {}
        }
        Some(())
    }

    fn end(&mut self, index: usize) {
        let client = &mut self.list[index];
        if !client.is_open {
            return;
        }
        client.is_open = false;
        // The kernel deregisters a closed socket anyway, so a failure is harmless.
        let _ = self.poll.registry().deregister(&mut client.socket);
        match client.is_connected {
            true => self.counts.closed += 1,
            false => self.counts.refused += 1,
        }
    }
}

/// Whether the connection is busy or not yet established.
fn is_for_later(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::WouldBlock | ErrorKind::NotConnected | ErrorKind::Interrupted
    )
}

fn late(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::TimedOut, format!("{reason} before the timeout"))
}

/// The source address for a connection to a local broker. One address has too few ports for very many clients. Each run
/// uses its own addresses, because the ports of the previous run stay in TIME_WAIT for a minute.
fn source(broker: SocketAddr, number: usize) -> Option<Ipv4Addr> {
    match broker.ip() {
        IpAddr::V4(address) if address.is_loopback() => {
            let run = std::process::id();
            let part = |value: u32| (value % 254 + 1) as u8;
            let last = u8::try_from(number / CONNECTIONS_PER_SOURCE + 1).ok()?;
            Some(Ipv4Addr::new(127, part(run), part(run / 254), last))
        }
        _ => None,
    }
}
