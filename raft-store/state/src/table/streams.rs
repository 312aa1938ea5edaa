//! The definitions of the streams, with an index of their topic filters.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_mqtt::stream_filter::{PREFIX, StreamFilter};
use raftmq_mqtt::topic::FilterTree;
use raftmq_proto::v1;

use super::subscribers::Entry;
use super::{Direction, Epoch, Frozen, Refusal, Table, bytes, presence};
use crate::streams::{self, ReaderKey, STREAMS_MAX, StreamId};

#[derive(Clone, Default)]
pub(super) struct Streams {
    /// The epoch of the last change; 0: there never was a stream.
    pub version: u64,
    by_id: BTreeMap<StreamId, v1::Stream>,
    by_name: BTreeMap<Box<str>, StreamId>,
    by_filter: FilterTree<Arc<str>, Vec<StreamId>>,
    /// The streams that get presence events.
    pub presence: BTreeMap<StreamId, v1::StreamPresence>,
    pub bytes: u64,
}

fn bytes_of(stream: &v1::Stream) -> u64 {
    let filters = stream
        .filters
        .iter()
        .map(|filter| bytes::of_item(3 * filter.len()));
    bytes::of_item(2 * stream.name.len()) + filters.sum::<u64>()
}

impl Streams {
    /// Adds a stream, or replaces the one of this name, which keeps its id and its time of creation.
    pub fn set(&mut self, epoch: Epoch, op: &v1::SetStream) -> Result<StreamId, Refusal> {
        let mut stream = op.stream.clone().ok_or(Refusal::Malformed)?;
        streams::check(&stream).map_err(|_| Refusal::Malformed)?;
        let present = self
            .by_name
            .get(&*stream.name)
            .and_then(|id| self.by_id.get(id));
        if op
            .replaces
            .as_ref()
            .zip(present)
            .is_some_and(|(read, it)| read != it)
        {
            return Err(Refusal::StreamChanged);
        }
        let id = match (op.is_new, self.by_name.contains_key(&*stream.name)) {
            (true, true) => return Err(Refusal::StreamExists),
            (true, false) if self.ordinary() >= STREAMS_MAX => return Err(Refusal::TooMany),
            (true, false) => StreamId(epoch.0),
            (false, _) => {
                let (id, earlier) = self.remove(&stream.name)?;
                stream.created_at_ms = earlier.created_at_ms;
                id
            }
        };
        self.insert(id, stream);
        Ok(id)
    }

    /// The number of streams that belong to no connector.
    fn ordinary(&self) -> usize {
        let names = self.by_name.keys();
        names
            .filter(|name| streams::connector_of(name).is_none())
            .count()
    }

    /// Adds or replaces a stream of a connector.
    pub fn put(&mut self, id: StreamId, stream: v1::Stream) {
        let _ = self.remove(&stream.name);
        self.insert(id, stream);
    }

    fn insert(&mut self, id: StreamId, stream: v1::Stream) {
        for filter in &stream.filters {
            let new = || (filter.as_str().into(), Vec::new());
            if let Ok((_, ids)) = self.by_filter.get_or_insert_with(filter, new) {
                ids.push(id);
            }
        }
        self.bytes += bytes_of(&stream);
        self.by_name.insert(stream.name.as_str().into(), id);
        self.by_id.insert(id, stream);
    }

    pub fn remove(&mut self, name: &str) -> Result<(StreamId, v1::Stream), Refusal> {
        let id = self.by_name.remove(name).ok_or(Refusal::NoStream)?;
        let stream = self.by_id.remove(&id).ok_or(Refusal::NoStream)?;
        for filter in &stream.filters {
            let is_unused = self.by_filter.get_mut(filter).is_some_and(|ids| {
                ids.retain(|other| *other != id);
                ids.is_empty()
            });
            if is_unused {
                self.by_filter.remove(filter);
            }
        }
        self.bytes -= bytes_of(&stream);
        Ok((id, stream))
    }

    /// Begins presence anew for each stream whose filters for it have changed. Returns whether there is a change.
    pub fn follow_presence_filters(&mut self, epoch: Epoch) -> bool {
        let earlier = std::mem::take(&mut self.presence);
        for (id, stream) in &self.by_id {
            let filters = stream
                .filters
                .iter()
                .filter(|filter| filter.starts_with(presence::PREFIX));
            let mut filters: Vec<_> = filters.cloned().collect();
            if filters.is_empty() {
                continue;
            }
            filters.sort_unstable();
            let kept = earlier.get(id).filter(|state| state.filters == filters);
            let new = v1::StreamPresence {
                filters,
                since: epoch.0,
                next: 0,
            };
            self.presence.insert(*id, kept.cloned().unwrap_or(new));
        }
        self.presence != earlier
    }

    /// The streams that get the presence events of a client, each once, by ascending id.
    pub fn with_presence_of(&self, client_id: &str) -> Vec<StreamId> {
        let mut found: Vec<StreamId> = Vec::new();
        self.by_filter
            .for_each_match(&presence::topic_of(client_id), |filter, ids| {
                if filter.starts_with(presence::PREFIX) {
                    found.extend(ids);
                }
            });
        found.sort_unstable();
        found.dedup();
        found
    }

    fn iter(&self) -> impl ExactSizeIterator<Item = (StreamId, &v1::Stream)> {
        self.by_id.iter().map(|(id, stream)| (*id, stream))
    }

    /// The records of a snapshot.
    pub fn stored(&self) -> impl Iterator<Item = v1::TableStream> {
        self.iter().map(|(id, stream)| v1::TableStream {
            id: id.0,
            stream: Some(stream.clone()),
            presence: self.presence.get(&id).cloned(),
        })
    }

    pub fn restore(&mut self, stored: v1::TableStream) -> Result<(), String> {
        let (id, stream) = (StreamId(stored.id), stored.stream.unwrap_or_default());
        if streams::connector_of(&stream.name).is_none() {
            streams::check(&stream)?;
        }
        if self.by_id.contains_key(&id) || self.by_name.contains_key(&*stream.name) {
            return Err(format!("{} is defined twice", stream.name));
        }
        self.insert(id, stream);
        self.presence
            .extend(stored.presence.map(|state| (id, state)));
        Ok(())
    }
}

impl Table {
    /// All streams, with those of connectors, by ascending id.
    pub fn streams(&self) -> impl ExactSizeIterator<Item = (StreamId, &v1::Stream)> {
        self.streams.iter()
    }

    /// The stream of this name, unless it belongs to a connector.
    pub fn stream(&self, name: &str) -> Option<(StreamId, &v1::Stream)> {
        self.any_stream(name)
            .filter(|_| streams::connector_of(name).is_none())
    }

    /// The stream of this name, which may belong to a connector.
    pub fn any_stream(&self, name: &str) -> Option<(StreamId, &v1::Stream)> {
        let id = *self.streams.by_name.get(name)?;
        Some((id, self.stream_by_id(id)?))
    }

    /// The stream that a subscription with this filter reads.
    pub fn stream_read_by(&self, filter: &str) -> Option<StreamId> {
        let name = StreamFilter::parse(filter)?.ok()?.name;
        self.streams.by_name.get(name).copied()
    }

    /// Visits the durable readers that the subscriptions to a stream of this name stand for, each with the start that its
    /// filter names.
    pub fn for_each_durable_reader(&self, name: &str, mut visit: impl FnMut(ReaderKey<'_>, &str)) {
        let prefix = [PREFIX, name].concat();
        let entries = self
            .subscribers
            .entries_from(Direction::Ascending, Some(&prefix));
        for entry in entries.take_while(|it| it.filter.starts_with(&prefix)) {
            let parsed = StreamFilter::parse(entry.filter).and_then(Result::ok);
            let Some(parsed) = parsed.filter(|it| it.name == name) else {
                continue;
            };
            let start = parsed.start.unwrap_or_default();
            for group in entry.groups() {
                let (name, filter) = (&*group.share, parsed.filter.unwrap_or_default());
                visit(ReaderKey::Group { name, filter }, start);
            }
            for (_, clients) in entry.nodes() {
                clients.for_each(|client_id, _| {
                    if let Some(known) = self.session(client_id).filter(|it| it.is_persistent) {
                        let (session, filter) = (known.id, &**entry.filter);
                        visit(ReaderKey::Session { session, filter }, start);
                    }
                });
            }
        }
    }

    /// The first `count` subscriptions that get a message with this topic from the stream: each client, with the share
    /// name or an empty one.
    pub fn stream_subscribers(
        &self,
        name: &str,
        topic: &str,
        publisher: &str,
        count: usize,
    ) -> Vec<(String, String)> {
        let (prefix, mut found) = ([PREFIX, name].concat(), Vec::new());
        let entries = self
            .subscribers
            .entries_from(Direction::Ascending, Some(&prefix));
        for entry in entries.take_while(|it| it.filter.starts_with(&prefix)) {
            let parsed = StreamFilter::parse(entry.filter).and_then(Result::ok);
            let matches = |filter| raftmq_mqtt::topic::matches(filter, topic);
            if !parsed.is_some_and(|it| it.name == name && it.filter.is_none_or(matches)) {
                continue;
            }
            let mut add = |client_id: &str, share: &str| {
                if found.len() < count {
                    found.push((client_id.to_owned(), share.to_owned()));
                }
            };
            for group in entry.groups() {
                let members = self.share_members(entry.filter, &group.share);
                members
                    .take(count)
                    .for_each(|it| add(it.client_id, &group.share));
            }
            for (_, clients) in entry.nodes() {
                clients.for_each(|client_id, granted| {
                    if granted.options & super::targets::NO_LOCAL == 0 || **client_id != *publisher
                    {
                        add(client_id, "");
                    }
                });
            }
        }
        found
    }

    /// Visits the filters that match a topic name, except those that read a stream.
    pub(super) fn for_each_routed<'a>(&'a self, topic: &str, mut visit: impl FnMut(Entry<'a>)) {
        let may_name_stream = StreamFilter::is_one(topic);
        self.subscribers.for_each_match(topic, |entry| {
            if !may_name_stream || self.stream_read_by(entry.filter).is_none() {
                visit(entry);
            }
        });
    }

    /// The stream with this id.
    pub fn stream_by_id(&self, id: StreamId) -> Option<&v1::Stream> {
        self.streams.by_id.get(&id)
    }

    /// The streams that capture a published topic, each once, by ascending id. No publisher can add a presence event.
    pub fn streams_matching(&self, topic: &str) -> impl ExactSizeIterator<Item = StreamId> + use<> {
        let mut found: Vec<StreamId> = Vec::new();
        if self.has_streams() {
            self.streams
                .by_filter
                .for_each_match(topic, |_, ids| found.extend(ids));
            found.sort_unstable();
            found.dedup();
            if !self.streams.presence.is_empty()
                && topic.starts_with(presence::PREFIX.trim_end_matches('/'))
            {
                found.retain(|id| !self.streams.presence.contains_key(id));
            }
        }
        found.into_iter()
    }

    /// Whether there is a stream.
    #[inline]
    pub fn has_streams(&self) -> bool {
        !self.streams.by_id.is_empty()
    }

    /// Whether there is a stream that belongs to no connector. Until then, `$stream/` begins ordinary filters.
    pub fn has_streams_for_clients(&self) -> bool {
        self.streams.ordinary() > 0
    }

    /// The epoch of the last change of the streams; 0: there never was one.
    pub fn streams_version(&self) -> u64 {
        self.streams.version
    }
}

impl Frozen {
    /// All streams, with those of connectors, by ascending id.
    pub fn streams(&self) -> impl ExactSizeIterator<Item = (StreamId, &v1::Stream)> {
        self.streams.iter()
    }
}
