//! The part of a queue that an offline session without messages lacks. Most sessions of a fleet are such.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use super::Delivery;
use super::fed::FedPart;
use super::withheld::WithheldPart;
use crate::collections::{Chunked, unshared};

/// The deliveries of a queue, and the QoS 2 packet identifiers of its client.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// By ascending number. While the client is offline, those with `Stage::Waiting` come last.
    pub deliveries: Chunked<Delivery>,
    pub qos_0_count: usize,
    pub bytes: u64,
    pub unreleased: BTreeSet<u16>,
    /// `None` until the first delivery from a stream.
    pub fed: Option<Box<FedPart>>,
    /// Never an empty list. `bytes` includes these.
    pub withheld: Option<Box<WithheldPart>>,
}

static NOTHING: Content = Content {
    deliveries: Chunked::new(),
    qos_0_count: 0,
    bytes: 0,
    unreleased: BTreeSet::new(),
    fed: None,
    withheld: None,
};

/// [`Content`] that is allocated by its first change. A clone shares it until it changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Held(Option<Arc<Content>>);

impl Deref for Held {
    type Target = Content;

    #[inline]
    fn deref(&self) -> &Content {
        self.0.as_deref().unwrap_or(&NOTHING)
    }
}

impl Held {
    #[inline(always)]
    pub fn change(&mut self) -> &mut Content {
        let content = self.0.get_or_insert_with(new_content);
        unshared(content, |content| Arc::new(content.clone()))
    }

    /// Frees all memory that the content does not need.
    pub fn trim(&mut self) {
        let head = self.deliveries.head();
        if head.is_empty()
            && self.unreleased.is_empty()
            && self.fed.is_none()
            && self.withheld.is_none()
        {
            self.0 = None;
        } else if head.capacity() > head.len() {
            self.change().deliveries.shrink_head_to(0);
        }
    }
}

#[inline(never)]
fn new_content() -> Arc<Content> {
    Arc::default()
}
