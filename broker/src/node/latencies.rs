//! Collects this node's histograms, and keeps earlier readings for the figures of the last minutes.

use parking_lot::Mutex;
use raftmq_engine::Engine;
use raftmq_proto::v1::Latency;
use raftmq_telemetry::counters::FINE_MS;
use raftmq_telemetry::latency::{Histogram, Timed};
use std::collections::VecDeque;

/// So many readings span five minutes.
const READINGS_MAX: usize = (300_000 / FINE_MS) as usize + 1;

/// The histograms at one time, by operation and peer.
type Reading = Vec<((Timed, Option<u64>), Histogram)>;

fn read(engine: &Engine) -> Reading {
    let mut all = vec![
        (
            (Timed::DurablePublish, None),
            engine.counters.durable_publish_times(),
        ),
        ((Timed::Connect, None), engine.counters.connect_times()),
        ((Timed::Commit, None), engine.store.commit_times()),
        (
            (Timed::DiskFlush, None),
            engine.store.flush_times().histogram,
        ),
    ];
    let peers = engine.store.round_trips().into_iter();
    all.extend(peers.map(|(peer, times)| ((Timed::PeerRoundTrip, Some(peer)), times)));
    all
}

/// The recent readings, the oldest first.
#[derive(Default)]
pub(super) struct Latencies(Mutex<VecDeque<Reading>>);

impl Latencies {
    /// Call this with each sample of the counters.
    pub fn take_reading(&self, engine: &Engine) {
        let reading = read(engine);
        let mut readings = self.0.lock();
        if readings.len() == READINGS_MAX {
            readings.pop_front();
        }
        readings.push_back(reading);
    }

    pub fn report(&self, engine: &Engine) -> Vec<Latency> {
        let oldest = self.0.lock().front().cloned().unwrap_or_default();
        let report = read(engine).into_iter().map(|((timed, peer), total)| {
            let earlier = oldest.iter().find(|(key, _)| *key == (timed, peer));
            let recent = earlier.map_or(total, |(_, earlier)| total.since(earlier));
            Latency {
                operation: timed.name().to_owned(),
                peer,
                total: Some(total.encode()),
                recent: Some(recent.encode()),
            }
        });
        report.collect()
    }
}
