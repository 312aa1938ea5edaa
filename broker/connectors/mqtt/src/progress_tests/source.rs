//! The queue or the stream of a relay in simulated time, with its dead letters.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_connector_api::Message;
use raftmq_mqtt::{
    codec::{OutgoingPublish, PacketId, QoS, Version},
    stream_filter::{BridgeStamp, Stamps},
};
use raftmq_plugin_api::{Backlog, LetterChange, LetterState, StoredPublish};
use std::collections::BTreeSet;

/// Message `n` has the sequence number and the packet identifier `n + 1`.
#[derive(Default)]
pub(super) struct Source {
    pub packets: Vec<Vec<u8>>,
    /// The number of packets that are published so far.
    pub published: Mutex<usize>,
    pub letters: Mutex<BTreeSet<u64>>,
}

impl Source {
    pub fn new(sizes: &[usize], topic_of: impl Fn(usize) -> String, retain: bool) -> Source {
        let mut source = Source::default();
        let mut stamps = Stamps::default();
        for (number, bytes) in sizes.iter().enumerate() {
            let mut payload = (number as u64).to_be_bytes().to_vec();
            payload.resize(*bytes.max(&8), 0);
            let topic = topic_of(number);
            let stamp = BridgeStamp {
                sequence: number as u64 + 1,
                ..BridgeStamp::default()
            };
            let mut packet = OutgoingPublish::new(&topic, &payload);
            packet.qos = QoS::AtLeastOnce;
            packet.packet_id = PacketId::new(number as u16 + 1);
            packet.retain = retain;
            packet.forwardable =
                stamps.add_for_bridge(&Message::sample(&topic, &payload).publication, stamp);
            let mut encoded = Vec::new();
            packet
                .encode(Version::V5, u32::MAX, &mut encoded)
                .expect("valid");
            source.packets.push(encoded);
        }
        source
    }

    /// The numbers of the messages that are dead letters.
    pub fn skipped(&self) -> Vec<usize> {
        self.letters
            .lock()
            .iter()
            .map(|sequence| *sequence as usize - 1)
            .collect()
    }
}

impl Backlog for Source {
    fn peek_queue(&self, packet_id: u16, skipped: usize) -> Vec<Vec<u8>> {
        self.packets[..*self.published.lock()]
            .iter()
            .skip(usize::from(packet_id) + skipped)
            .take(256)
            .cloned()
            .collect()
    }

    fn read_stream(
        &self,
        from: u64,
        count: usize,
    ) -> BoxFuture<'_, Result<Vec<StoredPublish>, String>> {
        let packets = self.packets[..*self.published.lock()]
            .iter()
            .skip(from as usize - 1)
            .take(count)
            .cloned();
        let read = (from..)
            .zip(packets)
            .map(|(sequence, packet)| StoredPublish { sequence, packet });
        Box::pin(std::future::ready(Ok(read.collect())))
    }

    fn letters(&self) -> LetterState {
        let letters = self.letters.lock();
        LetterState {
            stream_id: 1,
            count: letters.len() as u64,
            end: letters.last().map_or(0, |last| last + 1),
            ..LetterState::default()
        }
    }

    fn letters_from(&self, from: u64, count: usize) -> Vec<u64> {
        self.letters
            .lock()
            .range(from..)
            .take(count)
            .copied()
            .collect()
    }

    fn change_letters<'a>(&'a self, change: &'a LetterChange) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async {
            // A commit takes a step.
            tokio::task::yield_now().await;
            let mut letters = self.letters.lock();
            letters.retain(|sequence| !change.removed.contains(sequence));
            letters.extend(&change.added);
            Ok(())
        })
    }
}
