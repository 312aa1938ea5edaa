//! One connection of a client, as packets of MQTT 5 or 3.1.1. The codec is rumqttc's, so it shares no code with the broker.

use crate::network::Socket;
use bytes::{Buf, BytesMut};
use raftmq_platform::net::Socket as _;
use rumqttc::{
    mqttbytes::{self, v4},
    v5::mqttbytes::{Error, v5::Packet},
};
use std::{
    io::ErrorKind,
    task::{Context, Poll, Waker},
};

const DISCONNECT: u8 = 0xE0;

/// The connection has ended.
pub struct Closed;

pub struct Wire {
    socket: Socket,
    input: BytesMut,
    output: BytesMut,
}

impl Wire {
    pub fn new(socket: Socket) -> Wire {
        Wire {
            socket,
            input: BytesMut::new(),
            output: BytesMut::new(),
        }
    }

    /// The node has written the end of the last packet at this time or later.
    pub fn written_at_ms(&self) -> u64 {
        self.socket.written_at_ms()
    }

    pub fn send(&mut self, packet: &Packet) {
        packet
            .write(&mut self.output, None)
            .expect("a valid packet");
    }

    pub fn send_v3(&mut self, packet: &v4::Packet) {
        packet
            .write(&mut self.output, usize::MAX)
            .expect("a valid packet");
    }

    pub fn say_goodbye(&mut self) {
        self.output.extend_from_slice(&[DISCONNECT, 0]);
        self.flush();
    }

    /// A failed write shows at the next read.
    pub fn flush(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        if !self.output.is_empty() && matches!(self.socket.poll_open(&mut cx), Poll::Ready(Ok(())))
        {
            let count = self.socket.try_write(&self.output).unwrap_or(0);
            self.output.advance(count);
        }
    }

    pub fn receive(&mut self) -> Result<Option<Packet>, Closed> {
        loop {
            if self.input.first() == Some(&DISCONNECT) {
                return Err(Closed);
            }
            if !self.input.is_empty() {
                match Packet::read(&mut self.input, None) {
                    Err(Error::InsufficientBytes(_)) => {}
                    packet => return Ok(Some(packet.expect("the node sends valid packets"))),
                }
            }
            if !self.read_more()? {
                return Ok(None);
            }
        }
    }

    pub fn receive_v3(&mut self) -> Result<Option<v4::Packet>, Closed> {
        loop {
            match v4::Packet::read(&mut self.input, usize::MAX) {
                Err(mqttbytes::Error::InsufficientBytes(_)) => {}
                packet => return Ok(Some(packet.expect("the node sends valid packets"))),
            }
            if !self.read_more()? {
                return Ok(None);
            }
        }
    }

    /// Returns whether bytes have arrived.
    fn read_more(&mut self) -> Result<bool, Closed> {
        let mut buffer = [0; 1024];
        match self.socket.try_read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            Ok(0) | Err(_) => Err(Closed),
            Ok(count) => {
                self.input.extend_from_slice(&buffer[..count]);
                Ok(true)
            }
        }
    }
}
