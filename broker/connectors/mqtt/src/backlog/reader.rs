//! Reads the backlog of a relay beside its source's connection: probes, dead letters, and the messages behind those.

use crate::{
    mapping::{Ends, Message, Unforwarded},
    pending::Occasion,
    relay::Ahead,
    settings::Entry,
};
use raftmq_connector_api::retry::{OpenLetters, RECALLED_BYTES_MAX, TopicPlace};
use raftmq_mqtt::codec::{self, PACKET_SIZE_MAX, Packet, Version};
use raftmq_plugin_api::Backlog;
use std::{ops::Range, sync::Arc};

/// The size of the dead letters that are tried together.
const RETRIED_BYTES: usize = 1 << 20;
/// The messages of one read.
const READ_MESSAGES: usize = 256;

/// Dead letters as they were read.
#[derive(Default)]
pub(super) struct Letters {
    pub messages: Vec<Message>,
    /// The numbers of the letters that have expired, or are no longer for the target.
    pub obsolete: Vec<u64>,
    /// Those for which there was no room.
    pub unread: Vec<u64>,
    pub problem: Option<String>,
}

/// Reads messages, and maps them as the relay does.
pub(super) struct Reader {
    pub backlog: Arc<dyn Backlog>,
    pub entry: Arc<Entry>,
    pub inherited: Vec<Arc<Entry>>,
    pub ends: Ends,
}

impl Reader {
    /// `None`: the message has expired, or is not for the target.
    fn mapped(&self, packet: &[u8]) -> Option<Result<Message, Unforwarded>> {
        let frame = codec::frame(packet, PACKET_SIZE_MAX).ok()??;
        let Packet::Publish(publish) = codec::decode(Version::V5, &frame).ok()? else {
            return None;
        };
        let sender = self.entry.sender_of(&self.inherited, &publish)?;
        let mapped = sender.forwarded(&publish, &self.ends);
        (mapped != Err(Unforwarded::Loop)).then_some(mapped)
    }

    pub async fn ahead(&self, ahead: Ahead) -> Vec<Option<Message>> {
        tokio::task::yield_now().await;
        let packets = match self.entry.reads_stream() {
            true => match self
                .backlog
                .read_stream(ahead.sequence + ahead.skipped + 1, READ_MESSAGES)
                .await
            {
                Ok(read) => read.into_iter().map(|stored| stored.packet).collect(),
                // The probes pass over a damaged part, which the node reports.
                Err(_) => vec![Vec::new(); READ_MESSAGES],
            },
            false => self
                .backlog
                .peek_queue(ahead.packet_id.get(), ahead.skipped as usize),
        };
        packets
            .iter()
            .map(|packet| self.mapped(packet)?.ok())
            .collect()
    }

    /// Finds the open letters among these numbers. The target has taken each message among them that is no letter.
    pub async fn open_letters(self, sequences: Range<u64>) -> OpenLetters<()> {
        let mut open = OpenLetters::default();
        let mut from = sequences.start;
        let mut bytes = 0;
        while bytes <= RECALLED_BYTES_MAX {
            let letters = self.backlog.letters_from(from, READ_MESSAGES);
            if open.is_empty() {
                from = letters.first().copied().unwrap_or(sequences.end);
            }
            if from >= sequences.end {
                return open;
            }
            let count = (sequences.end - from).min(READ_MESSAGES as u64) as usize;
            let Ok(read) = self.backlog.read_stream(from, count).await else {
                break;
            };
            if read.is_empty() {
                return open;
            }
            for stored in read {
                let is_letter = letters.binary_search(&stored.sequence).is_ok();
                // A message that is dropped or has expired may have had any topic.
                if stored.sequence != from || (stored.packet.is_empty() && !is_letter) {
                    open.clear();
                }
                if let Some(Ok(message)) = self.mapped(&stored.packet) {
                    let place = TopicPlace::of(&message.topic, stored.sequence);
                    match is_letter {
                        true => open.add(place, ()),
                        false => open.delivered(place),
                    }
                }
                from = stored.sequence + 1;
                bytes += stored.packet.len();
            }
            tokio::task::yield_now().await;
        }
        OpenLetters::default()
    }

    /// `occasion` is set for open letters, which no later message has replaced.
    pub async fn letters(self, sequences: Vec<u64>, occasion: Option<Occasion>) -> Letters {
        let mut letters = Letters::default();
        let mut bytes = 0;
        for sequence in sequences {
            if bytes >= RETRIED_BYTES {
                letters.unread.push(sequence);
                continue;
            }
            let read = self.backlog.read_stream(sequence, 1).await;
            let stored =
                read.map(|read| read.into_iter().find(|stored| stored.sequence == sequence));
            match stored.map(|stored| stored.map(|stored| self.mapped(&stored.packet))) {
                Ok(Some(Some(Ok(message)))) => {
                    bytes += message.payload.len();
                    letters.messages.push(message);
                }
                Ok(Some(None)) => letters.obsolete.push(sequence),
                // It has no valid topic at the target, or the stream has dropped it.
                Ok(_) => {}
                Err(problem) => letters.problem = Some(problem),
            }
        }
        if occasion.is_none()
            && let Err(problem) = self.clear_outdated_retain(&mut letters.messages).await
        {
            letters.messages.retain(|message| !message.retain);
            letters.problem = Some(problem);
        }
        letters
    }

    /// Clears RETAIN of each letter for whose topic the stream has a later retained message.
    async fn clear_outdated_retain(&self, letters: &mut [Message]) -> Result<(), String> {
        let sequence_of = |message: &Message| message.stored.map_or(0, |stored| stored.sequence);
        let mut from = 0;
        while let Some(first) = letters.iter().find(|letter| letter.retain) {
            from = (sequence_of(first) + 1).max(from);
            let read = self.backlog.read_stream(from, READ_MESSAGES).await?;
            match read.last() {
                None => break,
                Some(_) if read[0].sequence != from => {
                    return Err("the stream has dropped it".to_owned());
                }
                Some(last) => from = last.sequence + 1,
            }
            let messages = read
                .iter()
                .filter_map(|stored| self.mapped(&stored.packet)?.ok());
            for later in messages.filter(|message| message.retain) {
                for letter in letters.iter_mut() {
                    letter.retain &=
                        letter.topic != later.topic || sequence_of(letter) >= sequence_of(&later);
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
