//! A subscriber or an HTTP server that checks that every message arrives. A payload is the number of its message.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::TOPIC;
use crate::Failure;
use crate::suite::client::Client;

pub(super) const PAYLOAD_BYTES: usize = 64;
/// A message or an acknowledgement counts as lost after this time. nats-server repeats a delivery after 30 s.
pub(super) const LATE_MAX: Duration = Duration::from_secs(40);

pub(super) fn payload(number: u64) -> String {
    format!("{number:0PAYLOAD_BYTES$}")
}

/// The numbers that have arrived. QoS 1 allows repeats, and different devices have no order.
#[derive(Default)]
struct Tally {
    first_missing: u64,
    later: BTreeSet<u64>,
}

impl Tally {
    fn add(&mut self, payload: &[u8]) {
        let number = str::from_utf8(payload)
            .ok()
            .and_then(|text| text.parse::<u64>().ok());
        self.later
            .extend(number.filter(|&number| number >= self.first_missing));
        while self.later.remove(&self.first_missing) {
            self.first_missing += 1;
        }
    }
}

/// A receiver, which ends when it is dropped.
pub(super) struct Arrivals {
    tally: watch::Receiver<Tally>,
    _task: JoinSet<Option<()>>,
}

impl Arrivals {
    pub(super) async fn at_subscriber(node: SocketAddr) -> Result<Self, Failure> {
        let mut client = Client::open(node).await?;
        client.connect_persistent("subscriber").await?;
        client.subscribe(TOPIC).await?;
        let (noted, tally) = watch::channel(Tally::default());
        let mut task = JoinSet::new();
        task.spawn(client.receive(move |payload| noted.send_modify(|tally| tally.add(payload))));
        Ok(Self { tally, _task: task })
    }

    pub(super) async fn at_http_server(address: SocketAddr) -> Result<Self, Failure> {
        let listener = TcpListener::bind(address).await?;
        let (noted, tally) = watch::channel(Tally::default());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.ok()?;
                connections.spawn(take_batches(stream, noted.clone()));
            }
        });
        Ok(Self { tally, _task: task })
    }

    /// Waits for all messages with a number below `count`.
    pub(super) async fn await_all(&mut self, count: u64) -> Result<(), Failure> {
        let all = self.tally.wait_for(|tally| tally.first_missing >= count);
        if matches!(tokio::time::timeout(LATE_MAX, all).await, Ok(Ok(_))) {
            return Ok(());
        }
        let tally = self.tally.borrow();
        let arrived = tally.first_missing + tally.later.len() as u64;
        Err(format!("only {arrived} of {count} messages arrived").into())
    }
}

/// Answers the requests of an HTTP connector.
async fn take_batches(stream: TcpStream, noted: watch::Sender<Tally>) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Message<'a> {
        payload: &'a str,
    }
    let (mut stream, mut line, mut body) = (BufReader::new(stream), String::new(), Vec::new());
    while stream.read_line(&mut line).await? > 0 {
        if let Some(length) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            body.resize(length.trim().parse()?, 0);
        } else if line == "\r\n" {
            stream.read_exact(&mut body).await?;
            for message in serde_json::from_slice::<Vec<Message<'_>>>(&body)? {
                noted.send_modify(|tally| tally.add(message.payload.as_bytes()));
            }
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
        }
        line.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_or_a_damaged_message_does_not_replace_a_lost_one() {
        let mut tally = Tally::default();
        for number in [2, 0, 0, 2] {
            tally.add(payload(number).as_bytes());
        }
        tally.add(b"damaged");
        assert_eq!((tally.first_missing, tally.later.len()), (1, 1));
        tally.add(payload(1).as_bytes());
        assert_eq!((tally.first_missing, tally.later.len()), (3, 0));
    }
}
