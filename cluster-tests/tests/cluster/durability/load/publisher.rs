//! The streams of numbered messages, and the clients that publish them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raftmq_cluster_tests::Sender;
use tokio::time::MissedTickBehavior;

use super::Shared;
use super::dialer::{Dialer, Habit};

/// Messages in flight. With so few packet identifiers, each is soon reused.
const WINDOW: u16 = 3;

pub const QOS_1: &str = "load/persistent/1";
pub const QOS_2: &str = "load/persistent/2";
pub const RETAINED: &str = "load/retained";
pub const DELAYED: &str = "load/delayed";
pub const WILLS: &str = "load/wills";

/// The messages of one publisher.
#[derive(Clone, Copy)]
pub struct Stream {
    pub topic: &'static str,
    pub qos: u8,
    pub habit: Habit,
    /// The time between two windows of messages, which leaves processor time for other tests.
    interval_ms: u64,
}

const fn stream(topic: &'static str, qos: u8, habit: Habit, interval_ms: u64) -> Stream {
    Stream {
        topic,
        qos,
        habit,
        interval_ms,
    }
}

pub const STREAMS: [Stream; 6] = [
    stream(QOS_1, 1, Habit::Roams, 11),
    stream(QOS_2, 2, Habit::Roams, 7),
    stream(RETAINED, 2, Habit::Stays, 29),
    stream(DELAYED, 2, Habit::Ordinary, 53),
    stream("load/ordinary/1", 1, Habit::Ordinary, 23),
    stream("load/ordinary/2", 2, Habit::Ordinary, 31),
];

#[derive(Clone)]
pub struct Publisher {
    pub stream: Stream,
    pub sender: Shared<Sender>,
}

impl Publisher {
    pub fn new(stream: Stream) -> Self {
        let sender = match stream.topic {
            RETAINED => Sender::new(RETAINED, WINDOW).retained(),
            DELAYED => Sender::new("$delayed/1/load/delayed", WINDOW),
            topic => Sender::new(topic, WINDOW),
        };
        Self {
            stream,
            sender: Shared::new(sender.qos(stream.qos)),
        }
    }

    /// Never returns. After `stop` the client only completes its exchanges.
    pub async fn run(self, mut dialer: Dialer, stop: Arc<AtomicBool>) {
        let mut pace = tokio::time::interval(Duration::from_millis(self.stream.interval_ms));
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            let mut connection = dialer.connect().await;
            let mut packets = self.sender.lock().resume();
            loop {
                connection.client.send(&packets).await;
                packets = tokio::select! {
                    _ = pace.tick() => self.begin(&stop),
                    frame = connection.next() => match frame {
                        Some(frame) => self.sender.lock().take(&frame),
                        None => break,
                    },
                };
            }
            if dialer.habit == Habit::Ordinary {
                self.sender.lock().discard();
            }
        }
    }

    /// Reads `stop` under the lock, so that a sender that is done after the stop stays so.
    fn begin(&self, stop: &AtomicBool) -> Vec<u8> {
        let mut sender = self.sender.lock();
        match stop.load(Ordering::SeqCst) {
            true => Vec::new(),
            false => sender.begin(),
        }
    }
}
