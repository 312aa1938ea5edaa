//! The waits of a run: for healthy nodes, for an acknowledgement, and for the last delivery.

use super::{RECOVERY_MS, Run, Stuck};
use crate::{
    client::Client, connectors, crowd::Crowd, inspection, machine::now_ms,
    node::SMALL_QUEUE_MESSAGES, streams,
};

/// The time without a delivery after which no more can come.
const SILENCE_MS: u64 = 2500;
/// The workers of a stream can still have all its messages before them. With the narrowest window, the two book at most six
/// jobs at a time, and wait up to five round trips between the nodes for them.
const ROUND_TRIPS_PER_JOB: u64 = 1;
/// The head of a queue can have as little as one message of its spill at a time. The next is loaded when the
/// client's acknowledgement is committed, which is in no hurry.
const LOAD_MS: u64 = 50;
const ROUND_TRIPS_PER_LOAD: u64 = 4;
/// Each of these round trips is a commit, which under load waits for about four flushes.
const FLUSHES_PER_ROUND_TRIP: u64 = 4;
/// After this wait for an acknowledgement the clients stay, and choose a ready node. By chance they could otherwise leave
/// before each answer, or keep a refusing queue full.
const RESTLESS_MS: u64 = 5000;

impl Run {
    /// Every node has served for a second, and none is drained.
    pub(super) fn await_health(&mut self) -> Result<(), Stuck> {
        let mut since_ms = now_ms();
        self.until("the recovery of all nodes", RECOVERY_MS, |run| {
            let cluster = &mut run.cluster;
            let drained = cluster.ids().find(|id| cluster.is_draining(*id));
            if let Some(id) = drained.filter(|_| now_ms().is_multiple_of(200)) {
                cluster.drain(id, None);
            }
            if drained.is_some() || !cluster.is_healthy() {
                since_ms = now_ms();
            }
            now_ms() > since_ms + 1000
        })
    }

    /// Waits until a node other than `except` acknowledges a message that is sent from now on.
    pub fn await_acknowledgement(
        &mut self,
        what: &str,
        limit_ms: u64,
        except: Option<usize>,
    ) -> Result<(), Stuck> {
        let since_ms = now_ms();
        let is_acknowledged = |run: &mut Run| {
            if now_ms() > since_ms + RESTLESS_MS {
                let mut ids = run.cluster.ids();
                let ready = ids.find(|id| Some(*id) != except && run.cluster.is_ready(*id));
                (run.fleet.clients.iter_mut()).for_each(|client| client.stay(ready));
            }
            if let Some(node) = except {
                run.fleet
                    .clients
                    .iter_mut()
                    .for_each(|client| client.avoid(node));
            }
            let mut latest = run.cluster.history.stored_from_ms.iter();
            latest.any(|(node, at_ms)| Some(*node) != except && *at_ms > since_ms)
        };
        // A full queue that refuses messages must first shrink. On slow disks, each of its messages can need a commit.
        let mut longest = 0;
        self.until(what, limit_ms, |run| {
            let length = inspection::refusing_queue_length(run);
            longest = longest.max(length);
            let is_shrinking = (SMALL_QUEUE_MESSAGES..longest).contains(&length);
            is_acknowledged(run) || (is_shrinking && now_ms() > since_ms + limit_ms)
        })?;
        while !is_acknowledged(self) {
            let shortest = inspection::refusing_queue_length(self);
            self.until(what, limit_ms, |run| {
                let length = inspection::refusing_queue_length(run);
                is_acknowledged(run) || (1..shortest).contains(&length)
            })?;
        }
        Ok(())
    }

    pub(super) fn come_to_rest(&mut self) -> Result<(), Stuck> {
        self.fleet.is_calm = true;
        // A reader waits while its node repairs a file.
        streams::await_equal_files(self)?;
        if let Some(crowd) = &mut self.crowd {
            crowd.call_back();
            self.await_crowd("the backlogs of the crowd")?;
        }
        self.await_silence(SILENCE_MS)?;
        inspection::await_spills(self)?;
        self.fleet.add_late_readers(&mut self.cluster.dice);
        self.await_silence(500)?;
        connectors::await_rest(self)?;
        streams::await_equal_files(self)
    }

    /// Waits as long as the crowd makes progress.
    pub(super) fn await_crowd(&mut self, what: &str) -> Result<(), Stuck> {
        let progress = |run: &Run| run.crowd.as_ref().and_then(Crowd::progress);
        while let Some(before) = progress(self) {
            self.until(what, RECOVERY_MS, |run| progress(run) != Some(before))?;
        }
        Ok(())
    }

    pub(super) fn await_silence(&mut self, silence_ms: u64) -> Result<(), Stuck> {
        let mut since_ms = now_ms();
        let stream = self.cluster.history.stream.as_ref();
        let round_trips = ROUND_TRIPS_PER_JOB * stream.map_or(0, |it| it.next() - 1);
        let round_trip_ms = self.cluster.network.distance().round_trip_ms
            + FLUSHES_PER_ROUND_TRIP * self.cluster.setup.slowest_flush_ms();
        let loads_ms =
            inspection::longest_spill(self) * (LOAD_MS + ROUND_TRIPS_PER_LOAD * round_trip_ms);
        let limit_ms = RECOVERY_MS / 3 + round_trips * round_trip_ms + loads_ms;
        self.until("the last answers and deliveries", limit_ms, |run| {
            let accounts = &run.cluster.history.accounts;
            let is_expected = |client: &&Client| {
                accounts
                    .0
                    .last()
                    .is_none_or(|last| last.welcomes(client.role.user()))
            };
            let mut expected = run.fleet.clients.iter().filter(is_expected);
            if accounts.is_changing() || expected.any(|client| client.settled_at().is_none()) {
                since_ms = now_ms();
            }
            now_ms() > since_ms.max(run.cluster.history.delivered_at_ms) + silence_ms
        })
    }
}
