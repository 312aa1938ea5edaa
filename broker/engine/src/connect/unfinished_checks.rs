//! Keeps the access server's answers about a large session from one CONNECT for the client's next attempt.
//!
//! A client may give up before the server has answered for all its filters. Each attempt would then begin anew, and none
//! would ever end. The answers serve only until the session is next claimed on any node, so closing a connection still
//! applies a changed answer.

use crate::access::server_access::ServerAccess;
use raftmq_store::table::Epoch;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// The longest time between two attempts on one node. A load balancer sends those in between to the other nodes.
const PAUSE_MAX: Duration = Duration::from_secs(120);
/// The age of the oldest answer that an attempt takes. It is the default of `acl_grace_time`.
const AGE_MAX: Duration = Duration::from_secs(300);
/// The filters of all kept checks of a shard, which take about 4 MiB. A server that needs 20 ms for each answers fewer
/// within [`AGE_MAX`].
const FILTERS_MAX: usize = 16_384;

/// The checks of a shard that have not ended with all answers, by client identifier.
#[derive(Default)]
pub(crate) struct UnfinishedChecks {
    all: BTreeMap<Box<str>, Check>,
    filters: usize,
}

struct Check {
    answers: Arc<ServerAccess>,
    /// That of the session's latest claim.
    epoch: Epoch,
    filters: usize,
    /// The start of the first attempt.
    began_at: Instant,
    /// The start of the latest one.
    resumed_at: Instant,
}

impl Check {
    fn is_recent(&self, now: Instant) -> bool {
        now < self.began_at + AGE_MAX && now < self.resumed_at + PAUSE_MAX
    }
}

impl UnfinishedChecks {
    /// Notes an attempt that collects its answers in `answers`. Returns those of the same client's previous attempt.
    pub fn begin(
        &mut self,
        client_id: &str,
        answers: &Arc<ServerAccess>,
        epoch: Epoch,
        filters: usize,
        now: Instant,
    ) -> Option<Arc<ServerAccess>> {
        let previous = self.remove(client_id).filter(|check| {
            check.epoch == epoch && check.is_recent(now) && check.answers.asks_like(answers)
        });
        if self.filters == 0 || self.filters + filters <= FILTERS_MAX {
            let check = Check {
                answers: answers.clone(),
                epoch,
                filters,
                began_at: previous.as_ref().map_or(now, |check| check.began_at),
                resumed_at: now,
            };
            self.filters += filters;
            self.all.insert(client_id.into(), check);
        }
        previous.map(|check| check.answers)
    }

    /// The client has all its answers.
    pub fn finish(&mut self, client_id: &str) {
        self.remove(client_id);
    }

    /// Frees the checks of clients that have not returned.
    pub fn expire(&mut self, now: Instant) {
        self.all.retain(|_, check| check.is_recent(now));
        self.filters = self.all.values().map(|check| check.filters).sum();
    }

    fn remove(&mut self, client_id: &str) -> Option<Check> {
        let check = self.all.remove(client_id)?;
        self.filters -= check.filters;
        Some(check)
    }
}
