//! Shares the places for listeners between the users that follow streams and the holders of tokens.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raftmq_api_types::Code;
use tokio::sync::OwnedSemaphorePermit;

use crate::api::Api;
use crate::error::ApiError;

/// A user leaves one in so many places to others.
const SPARED_PARTS: usize = 4;
/// Its first follower leaves only this part, which remains for the holders of tokens.
const OPERATORS_PARTS: usize = 8;

/// The number of followers of each user on this node. None is 0.
#[derive(Default)]
pub(crate) struct Followers(Mutex<HashMap<String, u32>>);

impl Followers {
    fn counts(&self) -> MutexGuard<'_, HashMap<String, u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The place of one follower.
pub(crate) struct Follower {
    of_user: Option<(Arc<Followers>, String)>,
    _place: OwnedSemaphorePermit,
}

impl Follower {
    /// `user` has the name, and the limit of its roles on connections; 0: none.
    pub(crate) fn admit(api: &Api, user: Option<(&str, u32)>) -> Result<Follower, ApiError> {
        let place = api.listener_place()?;
        if let Some((name, connections_max)) = user {
            let mut counts = api.followers().counts();
            let count = counts.get(name).copied().unwrap_or(0);
            let parts = if count == 0 {
                OPERATORS_PARTS
            } else {
                SPARED_PARTS
            };
            let refusal = |message: &str| Err(ApiError::new(Code::TooManyListeners, message));
            if connections_max > 0 && count >= connections_max {
                return refusal(
                    "The user has as many followers on this node as its role allows connections.",
                );
            }
            if place.semaphore().available_permits() < api.config().max_listeners / parts {
                return refusal(
                    "This node has as many users that follow a stream as it may have; ask another one.",
                );
            }
            counts.insert(name.to_owned(), count + 1);
        }
        Ok(Follower {
            of_user: user.map(|(name, _)| (api.followers().clone(), name.to_owned())),
            _place: place,
        })
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        if let Some((followers, name)) = &self.of_user {
            let mut counts = followers.counts();
            match counts.get_mut(name) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = counts.remove(name),
            }
        }
    }
}
