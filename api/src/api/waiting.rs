//! Limits the requests that wait for the reply of a device, because each holds one of the node's connections.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use raftmq_api_types::Code;

use super::Api;
use crate::error::ApiError;

/// All callers together may hold this part of `http.max_connections`.
const CONNECTION_PARTS: usize = 2;

/// The waiting requests of this node.
#[derive(Default)]
pub(super) struct WaitingRequests(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    all: usize,
    /// None is 0.
    by_caller: HashMap<String, usize>,
}

/// The place of one request.
pub(crate) struct WaitingPlace<'w> {
    requests: &'w WaitingRequests,
    caller: &'w str,
}

impl WaitingRequests {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A caller may have as many places as remain free. So one takes at most half, and leaves a share to the next.
    fn enter<'w>(
        &'w self,
        caller: &'w str,
        places: usize,
        own_max: usize,
    ) -> Result<WaitingPlace<'w>, usize> {
        let mut counts = self.counts();
        let own = counts.by_caller.get(caller).copied().unwrap_or(0);
        if own >= own_max.min(places.saturating_sub(counts.all)) {
            return Err(own);
        }
        counts.all += 1;
        counts.by_caller.insert(caller.to_owned(), own + 1);
        Ok(WaitingPlace {
            requests: self,
            caller,
        })
    }
}

impl Drop for WaitingPlace<'_> {
    fn drop(&mut self) {
        let mut counts = self.requests.counts();
        counts.all -= 1;
        match counts.by_caller.get_mut(self.caller) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.by_caller.remove(self.caller),
        }
    }
}

impl Api {
    /// `connections_max` is the limit of a user's roles; 0: none.
    pub(crate) fn waiting_place<'w>(
        &'w self,
        caller: &'w str,
        connections_max: u32,
    ) -> Result<WaitingPlace<'w>, ApiError> {
        let config = self.config();
        let connections = config.max_connections.min(config.sockets_max());
        let places = connections.div_ceil(CONNECTION_PARTS);
        let own_max = match connections_max {
            0 => usize::MAX,
            most => most as usize,
        };
        let place = self.inner.waiting.enter(caller, places, own_max);
        place.map_err(|own| {
            let message = format!(
                "The caller has {own} waiting requests on this node, and may have no more. The limits are a share of \
                 http.max_connections, and the connections of a user's role. Nothing was published."
            );
            ApiError::new(Code::TooManyWaiting, message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_caller_leaves_places_to_the_next_and_gets_its_own_back() {
        let requests = WaitingRequests::default();
        let take_all = |caller, own_max| {
            let enter = || requests.enter(caller, 16, own_max).ok();
            Vec::from_iter(std::iter::from_fn(enter))
        };
        let first = take_all("a", usize::MAX);
        let second = take_all("b", usize::MAX);
        let third = take_all("c", 1);
        assert_eq!([first.len(), second.len(), third.len()], [8, 4, 1]);
        drop((first, second, third));
        assert_eq!(take_all("c", usize::MAX).len(), 8);
    }
}
