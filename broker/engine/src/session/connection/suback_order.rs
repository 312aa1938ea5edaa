//! Keeps the messages of a new subscription in the out-buffer until its SUBACK has passed them.
//!
//! A subscription gets messages as soon as its SUBSCRIBE is read, but SUBACK waits for all nodes. MQTT allows messages
//! ahead of SUBACK (§3.8.4). But Paho for Java stops reading behind ten of them, while its application waits for SUBACK.
//!
//! The writer sorts the finished packets, so no sender of messages knows of this. Messages keep their order among
//! themselves. Other answers pass them, too, so that the keep alive goes on.

use raftmq_mqtt::{
    codec::{self, Frame, PACKET_SIZE_MAX, Packet, PacketType, Version},
    topic,
    topic_alias::OutboundAliases,
};
use std::borrow::Cow;

/// The most bytes of filters that a connection keeps, and compares with each message: some hundred filters. Further
/// requests keep all messages.
const FILTER_BYTES_MAX: usize = 16 << 10;
/// A request that needs more comparisons of a filter with an alias keeps all messages. They take about a millisecond.
const COMPARISONS_MAX: usize = 16_384;

/// The messages that wait for a SUBACK.
pub(crate) enum Kept {
    All,
    /// All from the first one that matches one of the filters.
    Matching(Filters),
}

/// The granted filters of a SUBSCRIBE.
pub(crate) struct Filters {
    filters: Vec<String>,
    /// The filters begin with the client's mount point, but the topics in the out-buffer do not.
    mount_point: String,
    /// The aliases of matching topics at the time of the request, ascending. A later one first comes with its topic.
    aliases: Vec<u16>,
}

impl Filters {
    fn match_topic(&self, name: &str) -> bool {
        let name = match self.mount_point.is_empty() {
            true => Cow::Borrowed(name),
            false => Cow::Owned([&self.mount_point, name].concat()),
        };
        let mut filters = self.filters.iter();
        filters.any(|filter| topic::matches(filter, &name))
    }
}

impl Kept {
    /// `mount_bytes` is the length of the connection's mount point.
    pub fn new(filters: Vec<String>, mount_bytes: usize, set: Option<&OutboundAliases>) -> Kept {
        let mount_point = filters.first().and_then(|first| first.get(..mount_bytes));
        let comparisons = filters.len() * set.map_or(0, |set| set.iter().len());
        // The filter of a stream has the mount point further back.
        let is_plain = |filter: &String| mount_bytes == 0 || !filter.starts_with('$');
        if comparisons > COMPARISONS_MAX || !filters.iter().all(is_plain) {
            return Kept::All;
        }
        let mut new = Filters {
            mount_point: mount_point.unwrap_or_default().to_owned(),
            filters,
            aliases: Vec::new(),
        };
        let set = set.into_iter().flat_map(OutboundAliases::iter);
        let matching = set.filter(|(_, name)| new.match_topic(name));
        new.aliases = matching.map(|(alias, _)| alias).collect();
        Kept::Matching(new)
    }

    fn includes(&self, publish: &Frame<'_>) -> bool {
        let Kept::Matching(filters) = self else {
            return true;
        };
        let length = usize::from(leading_number(publish));
        match publish.body.get(2..2 + length).map(str::from_utf8) {
            Some(Ok(name)) if length > 0 => filters.match_topic(name),
            _ => {
                alias_of(publish).is_none_or(|alias| filters.aliases.binary_search(&alias).is_ok())
            }
        }
    }

    fn filter_bytes(&self) -> usize {
        match self {
            Kept::All => 0,
            Kept::Matching(matching) => matching.filters.iter().map(String::len).sum(),
        }
    }
}

fn alias_of(publish: &Frame<'_>) -> Option<u16> {
    match codec::decode(Version::V5, publish) {
        Ok(Packet::Publish(publish)) => Some(publish.properties.topic_alias()?.get()),
        _ => None,
    }
}

/// The length of a PUBLISH's topic, or the packet identifier of a SUBACK.
fn leading_number(frame: &Frame<'_>) -> u16 {
    frame
        .body
        .first_chunk()
        .map_or(0, |bytes| u16::from_be_bytes(*bytes))
}

struct Request {
    packet_id: u16,
    kept: Kept,
    /// The offset of its first message, counted from [`SubackOrder::start`].
    first: Option<usize>,
}

/// The unanswered SUBSCRIBE packets of one connection, and their messages.
pub(crate) struct SubackOrder {
    requests: Vec<Request>,
    /// The offset of the kept messages in the out-buffer. The packets behind them are not sorted yet.
    start: usize,
    kept_bytes: usize,
}

impl SubackOrder {
    /// `start` is the present length of the out-buffer.
    pub fn new(start: usize) -> SubackOrder {
        SubackOrder {
            requests: Vec::with_capacity(1),
            start,
            kept_bytes: 0,
        }
    }

    pub fn add(&mut self, packet_id: u16, mut kept: Kept) {
        let all = self
            .requests
            .iter()
            .map(|request| &request.kept)
            .chain([&kept]);
        if all.map(Kept::filter_bytes).sum::<usize>() > FILTER_BYTES_MAX {
            kept = Kept::All;
        }
        self.requests.push(Request {
            packet_id,
            kept,
            first: None,
        });
    }

    /// Whether all SUBACKs are in place.
    pub fn is_done(&self) -> bool {
        self.requests.is_empty()
    }

    /// The bytes before this offset may be written.
    pub fn start(&self) -> usize {
        self.start
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    /// The out-buffer has lost its first bytes.
    pub fn forget(&mut self, bytes: usize) {
        self.start -= bytes;
    }

    /// Lets the kept messages go ahead of their SUBACK.
    pub fn give_way(&mut self) {
        self.start += std::mem::take(&mut self.kept_bytes);
        self.requests
            .iter_mut()
            .for_each(|request| request.first = None);
    }

    /// Moves the new answers ahead of the kept messages, and frees the messages whose SUBACKs are among them.
    pub fn sort(&mut self, out: &mut [u8]) {
        let mut answers = Vec::new();
        while !self.is_done() {
            let kept_end = self.start + self.kept_bytes;
            let at = kept_end + answers.len();
            let Ok(Some(frame)) = codec::frame(out.get(at..).unwrap_or_default(), PACKET_SIZE_MAX)
            else {
                break;
            };
            let packet = at..at + frame.total_len;
            self.note(&frame);
            match PacketType::of(frame.first_byte) {
                // No message of a subscription may follow its UNSUBACK (G2).
                Some(kind)
                    if kind == PacketType::Publish
                        || (kind == PacketType::UnsubAck && self.kept_bytes > 0) =>
                {
                    self.kept_bytes += packet.len();
                    out.copy_within(packet, kept_end);
                }
                _ => answers.extend_from_slice(&out[packet]),
            }
        }
        if !answers.is_empty() {
            let answers_end = self.start + answers.len();
            out.copy_within(self.start..self.start + self.kept_bytes, answers_end);
            out[self.start..answers_end].copy_from_slice(&answers);
            self.start = answers_end;
        }
        self.free_front();
    }

    fn note(&mut self, frame: &Frame<'_>) {
        match PacketType::of(frame.first_byte) {
            Some(PacketType::Publish) => {
                for request in &mut self.requests {
                    if request.first.is_none() && request.kept.includes(frame) {
                        request.first = Some(self.kept_bytes);
                    }
                }
            }
            Some(PacketType::SubAck) => {
                let is_answered = |request: &Request| request.packet_id == leading_number(frame);
                if let Some(at) = self.requests.iter().position(is_answered) {
                    self.requests.remove(at);
                }
            }
            _ => {}
        }
    }

    /// Frees the packets before the first message that a request keeps.
    fn free_front(&mut self) {
        let firsts = self.requests.iter().filter_map(|request| request.first);
        let free_bytes = firsts.min().unwrap_or(self.kept_bytes);
        self.start += free_bytes;
        self.kept_bytes -= free_bytes;
        for request in &mut self.requests {
            request.first = request.first.map(|first| first - free_bytes);
        }
    }
}

#[cfg(test)]
mod tests;
