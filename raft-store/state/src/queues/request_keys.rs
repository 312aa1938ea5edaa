//! The idempotency keys of HTTP requests. A request and its key are one record, so it is published once.
//!
//! The state keeps only hashes. It forgets a key at the end of its lifetime, and never to make room.

use std::collections::BTreeMap;

use super::apply::Refusal;
use super::fields::{Fields, Malformed, put_u32, put_u64};
use super::messages::Proposal;
use super::validate::{Broken, require};
use super::{Effects, Queues, Record};
use crate::collections::{Chunked, Handle, PagedMap};

/// The most memory of one key, with that of a caller that has no other.
pub const KEY_BYTES: u64 = 100;
/// All keys together may take this part of the room.
const ROOM_PARTS: u64 = 8;
/// The keys in one item of a snapshot.
const ITEM_KEYS: usize = 4_096;

/// A hash of a key and of its caller.
type KeyId = [u64; 2];

/// The key of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestKey {
    /// A hash of the key and of its caller.
    pub id: KeyId,
    /// A hash of the caller's name.
    pub caller: u64,
    /// A hash of the request.
    pub body: u64,
    /// The lifetime of the key.
    pub seconds: u32,
}

/// The fate of a request with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOutcome {
    /// The request is published, and its key is stored.
    New(Reach),
    /// Full queues have dropped the request, and nobody else has got it. Its key stays free.
    Unused,
    /// An earlier request had this key and this body.
    Repeated(Reach),
    /// An earlier request had this key, and another body.
    OtherBody,
    /// The caller has its share of the memory for keys.
    NoRoom,
}

/// How far a request has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// No topic was dropped.
    Whole,
    /// Full queues have dropped the message of some topics.
    Partial,
}

#[derive(Clone, Copy, Debug)]
struct Stored {
    caller: u64,
    body: u64,
    /// Unix seconds.
    until: u32,
    reach: Reach,
}

impl Stored {
    fn has_ended(&self, now_ms: u64) -> bool {
        u64::from(self.until) * 1_000 <= now_ms
    }
}

/// All keys.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestKeys {
    all: PagedMap<(KeyId, Stored)>,
    /// For each lifetime, the keys in the order of their arrival. So a changed setting holds up no key.
    by_lifetime: BTreeMap<u32, Chunked<Handle>>,
    /// The number of keys of each caller. None is 0.
    callers: PagedMap<(u64, u32)>,
}

impl RequestKey {
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        for hash in [self.id[0], self.id[1], self.caller, self.body] {
            put_u64(out, hash);
        }
        put_u32(out, self.seconds);
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<RequestKey, Malformed> {
        Ok(RequestKey {
            id: [from.u64()?, from.u64()?],
            caller: from.u64()?,
            body: from.u64()?,
            seconds: from.u32()?,
        })
    }
}

impl RequestKeys {
    #[inline]
    pub fn len(&self) -> usize {
        self.all.len()
    }

    fn count_of(&self, caller: u64) -> u32 {
        self.callers.get(&caller).map_or(0, |(_, count)| *count)
    }

    fn insert(&mut self, key: RequestKey, until: u32, reach: Reach) {
        let stored = Stored {
            caller: key.caller,
            body: key.body,
            until,
            reach,
        };
        let handle = self.all.insert((key.id, stored));
        let order = self.by_lifetime.entry(key.seconds).or_default();
        order.push_back(handle);
        match self.callers.find(&key.caller) {
            Some(caller) => self.callers[caller].1 += 1,
            None => _ = self.callers.insert((key.caller, 1)),
        }
    }

    pub fn forget_ended(&mut self, now_ms: u64) {
        for order in self.by_lifetime.values_mut() {
            let has_ended = |handle: &&Handle| self.all[**handle].1.has_ended(now_ms);
            let ended = order.iter().take_while(has_ended).count();
            order.drain(0..ended, |handle| {
                let (_, stored) = self.all.remove(handle);
                let caller = self.callers.find(&stored.caller);
                let caller = caller.expect("each key is counted");
                self.callers[caller].1 -= 1;
                if self.callers[caller].1 == 0 {
                    self.callers.remove(caller);
                }
            });
        }
        self.by_lifetime.retain(|_, order| !order.is_empty());
    }

    /// Passes the items of a snapshot to `write`.
    pub fn write_items<E>(&self, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let mut item = Vec::new();
        for (seconds, order) in &self.by_lifetime {
            for (position, handle) in (1..).zip(order.iter()) {
                let (id, stored) = self.all[*handle];
                let key = RequestKey {
                    id,
                    caller: stored.caller,
                    body: stored.body,
                    seconds: *seconds,
                };
                key.append_to(&mut item);
                put_u32(&mut item, stored.until);
                item.push((stored.reach == Reach::Partial).into());
                if position % ITEM_KEYS == 0 || position == order.len() {
                    write(&item)?;
                    item.clear();
                }
            }
        }
        Ok(())
    }

    pub fn read_item(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        while !from.is_empty() {
            let key = RequestKey::read(from)?;
            let until = from.u32()?;
            let reach = match from.u8()? {
                0 => Reach::Whole,
                1 => Reach::Partial,
                _ => return Err(Malformed),
            };
            if self.all.find(&key.id).is_some() {
                return Err(Malformed);
            }
            self.insert(key, until, reach);
        }
        Ok(())
    }

    pub fn validate(&self) -> Result<(), Broken> {
        let mut counts = BTreeMap::<u64, u32>::new();
        for handle in self.by_lifetime.values().flat_map(Chunked::iter) {
            *counts.entry(self.all[*handle].1.caller).or_default() += 1;
        }
        let is_complete = counts.values().sum::<u32>() as usize == self.len();
        let stated = BTreeMap::from_iter(self.callers.values().iter().copied());
        require(is_complete && stated == counts, "the keys of each caller")
    }
}

impl Queues {
    /// The number of idempotency keys.
    pub fn key_count(&self) -> u64 {
        self.request_keys.len() as u64
    }

    /// The most keys of all callers together.
    pub fn keys_max(&self) -> u64 {
        self.room()
            .map_or(u64::MAX, |room| room.bytes / ROOM_PARTS / KEY_BYTES)
    }

    /// Whether [`Record::KeysEnded`] would free memory.
    pub fn has_ended_keys(&self, now_ms: u64) -> bool {
        let keys = &self.request_keys;
        let mut oldest = keys.by_lifetime.values().filter_map(Chunked::front);
        oldest.any(|handle| keys.all[*handle].1.has_ended(now_ms))
    }

    /// Why a request with this key would not be published. `None` also if only its record can tell.
    pub fn key_obstacle(&self, key: RequestKey, now_ms: u64) -> Option<KeyOutcome> {
        let keys = &self.request_keys;
        let stored = keys.all.get(&key.id).map(|(_, stored)| stored);
        let has_ended = stored.map_or_else(
            || self.has_ended_keys(now_ms),
            |stored| stored.has_ended(now_ms),
        );
        self.obstacle_to(key).filter(|_| !has_ended)
    }

    fn obstacle_to(&self, key: RequestKey) -> Option<KeyOutcome> {
        let keys = &self.request_keys;
        if let Some((_, stored)) = keys.all.get(&key.id) {
            return Some(if stored.body == key.body {
                KeyOutcome::Repeated(stored.reach)
            } else {
                KeyOutcome::OtherBody
            });
        }
        // A caller may have as many keys as remain free. So one takes at most half, and leaves a share to the next.
        let free = self.keys_max().saturating_sub(self.key_count());
        (u64::from(keys.count_of(key.caller)) >= free).then_some(KeyOutcome::NoRoom)
    }

    /// Applies [`Record::Requested`].
    #[cold]
    pub(super) fn publish_once(
        &mut self,
        request: Request<'_>,
        proposal: &mut Proposal<'_>,
        effects: &mut dyn Effects,
    ) -> Result<KeyOutcome, Malformed> {
        self.request_keys.forget_ended(request.at_ms);
        if let Some(obstacle) = self.obstacle_to(request.key) {
            return Ok(obstacle);
        }
        let mut has_reached = false;
        let mut has_dropped = false;
        let mut messages = Fields(request.messages);
        while !messages.is_empty() {
            let record = Record::read(&mut messages)?;
            let Record::Published { targets, .. } = record else {
                return Err(Malformed);
            };
            match self.apply_nested(record, proposal, effects) {
                Err(Refusal::Malformed) => return Err(Malformed),
                Err(Refusal::Full) if !request.is_retained => has_dropped = true,
                _ => has_reached |= !targets.is_empty(),
            }
        }
        let reach = match (has_dropped, has_reached) {
            (true, false) => return Ok(KeyOutcome::Unused),
            (true, true) => Reach::Partial,
            (false, _) => Reach::Whole,
        };
        let until = request.at_ms.div_ceil(1_000) + u64::from(request.key.seconds);
        let until = u32::try_from(until).unwrap_or(u32::MAX);
        self.request_keys.insert(request.key, until, reach);
        Ok(KeyOutcome::New(reach))
    }
}

/// The content of [`Record::Requested`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// Its key.
    pub key: RequestKey,
    /// When it arrived, in Unix milliseconds.
    pub at_ms: u64,
    /// Whether the table has its messages as retained ones, so that they reach somebody in any case.
    pub is_retained: bool,
    /// One encoded [`Record::Published`] for each topic.
    pub messages: &'a [u8],
}
