//! A baseline that shows the cost of sockets and copies without a broker.
//!
//! One thread looks up the topic of a PUBLISH in a hash map and appends the message to the buffer of each subscriber. It
//! writes each buffer once a turn. It has no sessions, wildcards, access rules or storage, so no broker can be much cheaper
//! on the same machine. It speaks MQTT 3.1.1. It exchanges all packets of QoS 1 and 2, but remembers no packet identifier.
//!
//! A server that [follows](WireLimit::follow) another one shows the cost of a second hop.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

use crate::packet::{Packet, Publish, Version, acknowledge, connect, kind, packet};

const LISTENER: Token = Token(usize::MAX - 1);
const READ_BYTES: usize = 256 * 1_024;
const QOS_MAX: u8 = 2;

struct Client {
    socket: TcpStream,
    /// Distinguishes the clients that have had the same index.
    serial: u32,
    incoming: Vec<u8>,
    /// Keeps its capacity: a baseline must not pay for page faults that a broker can avoid.
    outgoing: Vec<u8>,
    next_id: u16,
    is_unsent: bool,
    awaits_writable: bool,
}

struct Subscription {
    client: usize,
    serial: u32,
    qos: u8,
}

/// The server.
pub struct WireLimit {
    poll: Poll,
    listener: TcpListener,
    clients: Vec<Option<Client>>,
    free: Vec<usize>,
    last_serial: u32,
    /// A delivery removes the subscriptions of closed connections, so that a disconnect need not search all topics.
    subscriptions: HashMap<Vec<u8>, Vec<Subscription>>,
    /// Clients with bytes to be written at the end of the turn.
    unsent: Vec<usize>,
    /// The client that is the connection to the followed server.
    followed: Option<usize>,
}

impl WireLimit {
    /// Listens on an address.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let mut listener = TcpListener::bind(address)?;
        let poll = Poll::new()?;
        poll.registry()
            .register(&mut listener, LISTENER, Interest::READABLE)?;
        Ok(Self {
            poll,
            listener,
            clients: Vec::new(),
            free: Vec::new(),
            last_serial: 0,
            subscriptions: HashMap::new(),
            unsent: Vec::new(),
            followed: None,
        })
    }

    /// Repeats each SUBSCRIBE at another server, and so passes on the messages of that one.
    ///
    /// # Errors
    /// When that server cannot be reached.
    pub fn follow(&mut self, server: SocketAddr) -> io::Result<()> {
        let mut socket = std::net::TcpStream::connect(server)?;
        socket.write_all(&connect(Version::V3, "wirelimit", false))?;
        socket.set_nonblocking(true)?;
        self.followed = Some(self.add(TcpStream::from_std(socket))?);
        Ok(())
    }

    /// The address on which the server listens.
    ///
    /// # Errors
    /// When the kernel does not tell it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves until the process ends.
    ///
    /// # Errors
    /// When polling the sockets fails.
    pub fn run(mut self) -> io::Result<Infallible> {
        let mut events = Events::with_capacity(1_024);
        let mut buffer = vec![0; READ_BYTES];
        loop {
            match self.poll.poll(&mut events, None) {
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
            for event in &events {
                match event.token() {
                    LISTENER => self.accept()?,
                    Token(index) => {
                        if event.is_writable() {
                            self.mark_unsent(index);
                        }
                        if event.is_readable() && self.read(index, &mut buffer).is_none() {
                            self.disconnect(index);
                        }
                    }
                }
            }
            let mut unsent = std::mem::take(&mut self.unsent);
            for index in unsent.drain(..) {
                self.write(index)?;
            }
            self.unsent = unsent;
        }
    }

    fn accept(&mut self) -> io::Result<()> {
        // A client may disconnect before it is accepted, so an accept error is not fatal.
        while let Ok((socket, _)) = self.listener.accept() {
            self.add(socket)?;
        }
        Ok(())
    }

    fn add(&mut self, mut socket: TcpStream) -> io::Result<usize> {
        socket.set_nodelay(true)?;
        let index = self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() - 1
        });
        self.poll
            .registry()
            .register(&mut socket, Token(index), Interest::READABLE)?;
        self.last_serial = self.last_serial.wrapping_add(1);
        self.clients[index] = Some(Client {
            socket,
            serial: self.last_serial,
            incoming: Vec::new(),
            outgoing: Vec::new(),
            next_id: 0,
            is_unsent: false,
            awaits_writable: false,
        });
        Ok(index)
    }

    fn disconnect(&mut self, index: usize) {
        if self.clients[index].take().is_some() {
            self.free.push(index);
        }
    }

    fn mark_unsent(&mut self, index: usize) {
        if let Some(client) = &mut self.clients[index] {
            client.mark_unsent(index, &mut self.unsent);
        }
    }

    /// Handles all packets that have arrived. Returns `None` if the client must be disconnected.
    fn read(&mut self, index: usize, buffer: &mut [u8]) -> Option<()> {
        loop {
            let client = self.clients[index].as_mut()?;
            let count = match client.socket.read(buffer) {
                Ok(0) => return None,
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Some(()),
                Err(_) => return None,
            };
            let mut pending = std::mem::take(&mut client.incoming);
            if pending.is_empty() {
                let used = self.handle_all(index, &buffer[..count])?;
                pending.extend_from_slice(&buffer[used..count]);
            } else {
                pending.extend_from_slice(&buffer[..count]);
                let used = self.handle_all(index, &pending)?;
                pending.drain(..used);
            }
            self.clients[index].as_mut()?.incoming = pending;
            if count < buffer.len() {
                return Some(());
            }
        }
    }

    /// Handles the complete packets in `bytes`, and returns the number of bytes consumed.
    fn handle_all(&mut self, index: usize, bytes: &[u8]) -> Option<usize> {
        let mut used = 0;
        while let Some((packet, length)) = Packet::split(&bytes[used..]).ok()? {
            used += length;
            self.handle(index, packet)?;
        }
        Some(used)
    }

    fn handle(&mut self, index: usize, packet: Packet<'_>) -> Option<()> {
        match packet.kind() {
            kind::CONNECT => {
                // The protocol level follows the protocol name.
                let is_v3 = packet.body.get(6) == Some(&4);
                is_v3.then_some(())?;
                self.answer(index, &[kind::CONNACK << 4, 2, 0, 0]);
            }
            kind::SUBSCRIBE => self.subscribe(index, packet)?,
            kind::PUBLISH => {
                let message = packet.publish(Version::V3)?;
                match message.qos {
                    0 => {}
                    1 => self.acknowledge(index, kind::PUBACK, message.id.to_be_bytes()),
                    2 => self.acknowledge(index, kind::PUBREC, message.id.to_be_bytes()),
                    _ => return None,
                }
                self.deliver(message);
            }
            kind::PUBREC => self.acknowledge(index, kind::PUBREL, packet.id()?),
            kind::PUBREL => self.acknowledge(index, kind::PUBCOMP, packet.id()?),
            kind::PINGREQ => self.answer(index, &[0xD0, 0]),
            _ => {}
        }
        Some(())
    }

    fn acknowledge(&mut self, index: usize, kind: u8, id: [u8; 2]) {
        if let Some(client) = &mut self.clients[index] {
            acknowledge(kind, id, &mut client.outgoing);
            client.mark_unsent(index, &mut self.unsent);
        }
    }

    fn answer(&mut self, index: usize, bytes: &[u8]) {
        if let Some(client) = &mut self.clients[index] {
            client.outgoing.extend_from_slice(bytes);
            client.mark_unsent(index, &mut self.unsent);
        }
    }

    fn subscribe(&mut self, index: usize, subscribe: Packet<'_>) -> Option<()> {
        if let Some(followed) = self.followed {
            self.answer(followed, &packet(kind::SUBSCRIBE << 4 | 2, subscribe.body));
        }
        let mut suback = subscribe.id()?.to_vec();
        let mut rest = &subscribe.body[2..];
        let serial = self.clients[index].as_ref()?.serial;
        while let Some((length, after)) = rest.split_first_chunk() {
            let (filter, after) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
            let (&options, after) = after.split_first()?;
            let qos = (options & 3).min(QOS_MAX);
            suback.push(qos);
            let subscription = Subscription {
                client: index,
                serial,
                qos,
            };
            self.subscriptions
                .entry(filter.to_vec())
                .or_default()
                .push(subscription);
            rest = after;
        }
        self.answer(index, &packet(kind::SUBACK << 4, &suback));
        Some(())
    }

    fn deliver(&mut self, message: Publish<'_>) {
        let Some(subscriptions) = self.subscriptions.get_mut(message.topic) else {
            return;
        };
        subscriptions.retain(|subscription| {
            let client = self.clients[subscription.client].as_mut();
            let Some(client) = client.filter(|client| client.serial == subscription.serial) else {
                return false;
            };
            client.next_id = client.next_id.checked_add(1).unwrap_or(1);
            let message = Publish {
                qos: message.qos.min(subscription.qos),
                is_retained: false,
                id: client.next_id,
                ..message
            };
            message.write(Version::V3, &mut client.outgoing);
            client.mark_unsent(subscription.client, &mut self.unsent);
            true
        });
    }

    fn write(&mut self, index: usize) -> io::Result<()> {
        let Some(client) = &mut self.clients[index] else {
            return Ok(());
        };
        client.is_unsent = false;
        let mut written = 0;
        while written < client.outgoing.len() {
            match client.socket.write(&client.outgoing[written..]) {
                Ok(count) => written += count,
                // A broken connection is noticed when it is read.
                Err(_) => break,
            }
        }
        client.outgoing.drain(..written);
        let awaits_writable = !client.outgoing.is_empty();
        if awaits_writable != client.awaits_writable {
            client.awaits_writable = awaits_writable;
            let interest = match awaits_writable {
                true => Interest::READABLE | Interest::WRITABLE,
                false => Interest::READABLE,
            };
            let registry = self.poll.registry();
            registry.reregister(&mut client.socket, Token(index), interest)?;
        }
        Ok(())
    }
}

impl Client {
    fn mark_unsent(&mut self, index: usize, unsent: &mut Vec<usize>) {
        if !self.is_unsent {
            self.is_unsent = true;
            unsent.push(index);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::net::{Shutdown, TcpStream};
    use std::time::Duration;

    use super::*;
    use crate::packet::{connect, subscribe};

    /// Starts a server that runs until the process ends.
    pub(crate) fn server() -> SocketAddr {
        let server = WireLimit::bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let address = server.address().expect("an address");
        std::thread::spawn(|| server.run());
        address
    }

    fn exchange(mut client: &TcpStream, request: &[u8], expected: &[u8]) {
        client.write_all(request).expect("sent");
        let mut answer = vec![0; expected.len()];
        client.read_exact(&mut answer).expect("an answer");
        assert_eq!(answer, expected);
    }

    fn client(server: SocketAddr) -> TcpStream {
        let client = TcpStream::connect(server).expect("a connection");
        let deadline = Some(Duration::from_secs(20));
        client.set_read_timeout(deadline).expect("a deadline");
        exchange(&client, &connect(Version::V3, "c", false), b"\x20\x02\0\0");
        client
    }

    fn subscriber(server: SocketAddr) -> TcpStream {
        let client = client(server);
        let request = subscribe(Version::V3, 1, &["t".into()], 2);
        exchange(&client, &request, b"\x90\x03\0\x01\x02");
        client
    }

    #[test]
    fn qos_2_takes_four_packets_on_each_side() {
        let server = server();
        let (subscriber, publisher) = (subscriber(server), client(server));
        exchange(&publisher, b"\x34\x06\0\x01t\0\x07x", b"\x50\x02\0\x07");
        exchange(&publisher, b"\x62\x02\0\x07", b"\x70\x02\0\x07");
        exchange(&subscriber, b"", b"\x34\x06\0\x01t\0\x01x");
        exchange(&subscriber, b"\x50\x02\0\x01", b"\x62\x02\0\x01");
        // PUBCOMP has no answer, so PINGRESP is next.
        exchange(&subscriber, b"\x70\x02\0\x01\xC0\0", b"\xD0\0");
    }

    #[test]
    fn a_follower_passes_on_the_messages_of_the_followed_server() {
        let first = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut follower = WireLimit::bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let followed = follower.follow(first.local_addr().expect("an address"));
        followed.expect("a connection");
        let address = follower.address().expect("an address");
        std::thread::spawn(|| follower.run());
        let (link, subscriber) = (first.accept().expect("the follower").0, subscriber(address));
        exchange(&link, b"", &connect(Version::V3, "wirelimit", false));
        exchange(&link, b"", &subscribe(Version::V3, 1, &["t".into()], 2));
        exchange(&link, b"\x32\x06\0\x01t\0\x07x", b"\x40\x02\0\x07");
        exchange(&subscriber, b"", b"\x32\x06\0\x01t\0\x01x");
    }

    #[test]
    fn a_new_client_does_not_inherit_subscriptions() {
        let server = server();
        let mut closed = subscriber(server);
        closed.shutdown(Shutdown::Write).expect("closed");
        assert_eq!(closed.read(&mut [0]).expect("the end"), 0);
        exchange(&client(server), b"\x30\x04\0\x01tx\xC0\0", b"\xD0\0");
    }
}
