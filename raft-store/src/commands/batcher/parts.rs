//! Splits large commands into parts. A batch carries at most one part of the oldest one, after the small commands.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::encoding::{decode_key, decode_varint};
use raftmq_proto::v1::{DropParts, LastPart, Op, Part, op::Kind};

use super::order::client_of;
use super::queue::Queued;
use super::{Answer, encoding};
use crate::error::ProposeError;

/// This node's pending large commands.
#[derive(Debug, Default)]
pub(super) struct LargeCommands {
    /// The first command may be partly sent.
    waiting: VecDeque<Large>,
    /// Commands held back behind a large command of the same client.
    behind: VecDeque<Queued>,
    /// Whether a large command has finished or failed since `behind` was last released.
    may_release: bool,
    /// Whether the table may hold parts of an abandoned command.
    has_left_parts: bool,
}

#[derive(Debug)]
struct Large {
    client_id: Option<String>,
    incarnation: u64,
    rest: Bytes,
    /// Covers the parts taken so far.
    checksum: crc32fast::Hasher,
    /// Number of parts taken so far.
    parts: u32,
    answer: Answer,
}

/// The part of a large command that goes into the next batch.
#[derive(Debug)]
pub(super) struct NextPart {
    pub(super) op: Op,
    /// Set for the last part only.
    pub(super) answer: Option<Answer>,
}

impl LargeCommands {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.behind.is_empty()
    }

    /// Queues a large command, which must be alone in its group.
    pub(super) fn add(&mut self, queued: Queued) {
        let mut content = Bytes::from(queued.encoded);
        // The command is encoded as a field of a batch: skip key and length.
        let is_read = decode_key(&mut content).is_ok() && decode_varint(&mut content).is_ok();
        debug_assert!(is_read, "written by `encoding`");
        let client_id = queued.ops.first().and_then(client_of);
        self.waiting.push_back(Large {
            client_id: client_id.map(str::to_owned),
            incarnation: queued.incarnation,
            checksum: crc32fast::Hasher::new(),
            rest: content,
            parts: 0,
            answer: queued.answer,
        });
    }

    /// Holds back commands that must not overtake a large command of their client. Otherwise returns them.
    pub(super) fn hold_back(&mut self, queued: Queued) -> Option<Queued> {
        if self.is_empty() {
            return Some(queued);
        }
        let is_behind = queued.ops.iter().filter_map(client_of).any(|client| {
            let mut large = self.waiting.iter();
            let mut held = self.behind.iter().flat_map(|held| &held.ops);
            large.any(|large| large.client_id.as_deref() == Some(client))
                || held.any(|op| client_of(op) == Some(client))
        });
        match is_behind {
            true => {
                self.behind.push_back(queued);
                None
            }
            false => Some(queued),
        }
    }

    /// Returns the held-back commands once a large command has ended. They must pass `hold_back` again.
    pub(super) fn release(&mut self) -> VecDeque<Queued> {
        match std::mem::take(&mut self.may_release) {
            true => std::mem::take(&mut self.behind),
            false => VecDeque::new(),
        }
    }

    /// The next part of the oldest command of this life, with up to `bytes`. Fails commands from earlier lives.
    pub(super) fn next(&mut self, incarnation: u64, bytes: usize) -> Option<NextPart> {
        while self.begins_with(|first| first.incarnation != incarnation)
            && let Some(old) = self.waiting.pop_front()
        {
            // The table dropped the command's parts when that life ended.
            (self.has_left_parts, self.may_release) = (false, true);
            old.answer.give(Err(ProposeError::NotReady(
                "the node was declared down meanwhile".into(),
            )));
        }
        let first = self.waiting.front_mut()?;
        if std::mem::take(&mut self.has_left_parts) {
            let kind = Some(Kind::DropParts(DropParts {}));
            let (op, answer) = (Op { kind }, None);
            return Some(NextPart { op, answer });
        }
        first.parts += 1;
        let content = first.rest.split_to(bytes.min(first.rest.len()));
        first.checksum.update(&content);
        if !first.rest.is_empty() {
            let kind = Some(Kind::Part(Part { content }));
            let (op, answer) = (Op { kind }, None);
            return Some(NextPart { op, answer });
        }
        let last = self.waiting.pop_front()?;
        self.may_release = true;
        let kind = Some(Kind::LastPart(LastPart {
            content,
            checksum: last.checksum.finalize(),
            parts: last.parts,
        }));
        Some(NextPart {
            op: Op { kind },
            answer: Some(last.answer),
        })
    }

    /// Abandons the partly sent command, because it is unknown whether the table received the latest part.
    pub(super) fn failed(&mut self, error: &ProposeError) {
        (self.has_left_parts, self.may_release) = (true, true);
        if self.begins_with(|first| first.parts > 0)
            && let Some(begun) = self.waiting.pop_front()
        {
            begun.answer.give(Err(error.clone()));
        }
    }

    fn begins_with(&self, what: impl Fn(&Large) -> bool) -> bool {
        self.waiting.front().is_some_and(what)
    }
}

impl NextPart {
    pub(super) fn encoded(&self) -> Vec<u8> {
        let mut encoded = Vec::new();
        encoding::put_op(&self.op, &mut encoded);
        encoded
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use prost::Message as _;
    use raftmq_proto::v1::{Message, SetRetained};

    use super::*;
    use crate::commands::batcher::ProposalQueue;
    use crate::commands::batcher::queue::Taker;
    use crate::config::Limits;

    const PART_BYTES: usize = 64 << 10;

    fn retained(client_id: &str, bytes: usize) -> Op {
        let message = Message {
            client_id: client_id.into(),
            payload: (0..bytes).map(|at| at as u8).collect::<Vec<_>>().into(),
            ..Default::default()
        };
        Op {
            kind: Some(Kind::SetRetained(SetRetained {
                message: Some(message),
                epoch: 0,
            })),
        }
    }

    fn queue() -> (ProposalQueue, Taker) {
        ProposalQueue::new(&Limits::default(), Duration::from_secs(1))
    }

    #[test]
    fn the_parts_make_up_the_command() {
        let (queue, mut taker) = queue();
        let op = retained("a", 300_000);
        let _proposal = queue.propose(op.clone(), 1);
        let mut large = LargeCommands::default();
        large.add(taker.try_take().expect("proposed"));
        let mut whole = Vec::new();
        for number in 1.. {
            let next = large.next(1, PART_BYTES).expect("a part");
            match next.op.kind.expect("a kind") {
                Kind::Part(part) => whole.extend_from_slice(&part.content),
                Kind::LastPart(last) => {
                    whole.extend_from_slice(&last.content);
                    assert_eq!((last.parts, number), (5, 5));
                    assert_eq!(last.checksum, crc32fast::hash(&whole));
                    assert!(next.answer.is_some());
                    break;
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(Op::decode(&whole[..]), Ok(op));
        assert!(large.next(1, PART_BYTES).is_none());
    }

    #[test]
    fn later_commands_of_the_same_client_wait_and_others_do_not() {
        let (queue, mut taker) = queue();
        let mut large = LargeCommands::default();
        let mut taken = |client: &str, bytes| {
            drop(queue.propose(retained(client, bytes), 1));
            taker.try_take().expect("proposed")
        };
        assert!(large.hold_back(taken("a", 1)).is_some());
        large.add(taken("a", 300_000));
        assert!(large.hold_back(taken("a", 1)).is_none());
        assert!(large.hold_back(taken("b", 1)).is_some());
        assert!(large.release().is_empty(), "it has not ended");
        while large.next(1, PART_BYTES).is_some() {}
        let last = large.hold_back(taken("a", 1));
        assert!(last.is_none(), "it came after one that waits");
        assert_eq!(large.release().len(), 2);
        assert!(large.hold_back(taken("a", 1)).is_some());
    }

    #[tokio::test]
    async fn parts_of_a_failed_command_are_dropped_before_the_next_command() {
        let (queue, mut taker) = queue();
        let mut large = LargeCommands::default();
        let first = queue.propose(retained("a", 300_000), 1);
        let _second = queue.propose(retained("b", 300_000), 1);
        large.add(taker.try_take().expect("proposed"));
        large.add(taker.try_take().expect("proposed"));
        assert!(large.next(1, PART_BYTES).is_some());
        large.failed(&ProposeError::TimedOut);
        assert_eq!(first.await, Err(ProposeError::TimedOut));
        let kinds = [large.next(1, PART_BYTES), large.next(1, PART_BYTES)]
            .map(|next| next.and_then(|next| next.op.kind));
        assert_matches!(kinds, [Some(Kind::DropParts(_)), Some(Kind::Part(_))]);
        assert!(large.next(2, PART_BYTES).is_none(), "another life");
    }
}
