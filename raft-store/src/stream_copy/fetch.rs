//! Fetches one segment into the staging folder.
//!
//! The sources take turns: the staged file of an earlier process, this node's own file, and each peer. Each supplies
//! entries until it has a damaged one. So copies that are damaged at different places give one intact segment.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::blocking;
use super::copier::{Copier, Halt};
use super::peers::{PART_BYTES_MAX, Peer, peers};
use super::staging::{Position, Rest};
use crate::stream_files::{SegmentKey, is_damage};

/// At a low rate the parts shrink, so that there are this many in a second.
const PARTS_PER_SECOND_MIN: u64 = 8;

/// How fast a segment is fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchRate {
    Limited,
    /// For the messages that arrive during a copy, so that the copy gains on the publishers.
    Unlimited,
}

/// The first `bytes` of a segment. They end with a whole entry.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) key: SegmentKey,
    pub(super) bytes: u64,
    pub(super) pace: FetchRate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Complete,
    /// A peer has applied the record that drops the segment.
    Dropped,
    /// No source that answers has the next entry.
    Lacking,
}

/// The peers of one pass over the missing segments.
pub(super) struct Pass {
    pub(super) peers: Vec<Peer>,
    /// The node ids of the peers that have failed to answer, by Raft id. The pass does not ask them again.
    pub(super) silent: BTreeMap<u64, u64>,
}

impl Pass {
    /// The nodes that may still have an entry. A lost directory stays a member until its successor votes, and never
    /// answers. So a node is silent only if all its directories are.
    pub(super) fn silent_nodes(&self) -> BTreeSet<u64> {
        let mut nodes: BTreeSet<u64> = self.silent.values().copied().collect();
        for peer in &self.peers {
            if !self.silent.contains_key(&peer.raft_id) {
                nodes.remove(&peer.member.node_id);
            }
        }
        nodes
    }
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Staged,
    Own,
    Peer(&'a Peer),
}

/// Why a source supplies no more.
enum End {
    Exhausted,
    Dropped,
    Silent,
}

impl Copier {
    pub(super) fn begin_pass(&self) -> Pass {
        Pass {
            peers: peers(&self.table),
            silent: BTreeMap::new(),
        }
    }

    pub(super) fn staged_bytes(&self, key: SegmentKey) -> u64 {
        self.staged.get(&key).map_or(0, |position| position.bytes)
    }

    pub(super) async fn fetch(&mut self, wanted: Wanted, pass: &mut Pass) -> Result<Outcome, Halt> {
        self.is_tidy = false;
        self.pull(wanted, Source::Staged).await?;
        loop {
            let before = self.staged_bytes(wanted.key);
            self.pull(wanted, Source::Own).await?;
            for peer in &pass.peers {
                if pass.silent.contains_key(&peer.raft_id) {
                    continue;
                }
                match self.pull(wanted, Source::Peer(peer)).await? {
                    End::Exhausted => {}
                    End::Dropped => return Ok(Outcome::Dropped),
                    End::Silent => drop(pass.silent.insert(peer.raft_id, peer.member.node_id)),
                }
            }
            match self.staged_bytes(wanted.key) {
                bytes if bytes >= wanted.bytes => return Ok(Outcome::Complete),
                bytes if bytes == before => return Ok(Outcome::Lacking),
                _ => {}
            }
        }
    }

    /// Takes entries from one source for as long as they are intact.
    async fn pull(&mut self, wanted: Wanted, source: Source<'_>) -> Result<End, Halt> {
        let (key, is_staged) = (wanted.key, matches!(source, Source::Staged));
        let mut unverified = Vec::new();
        loop {
            let start = self.staged.get(&key).copied();
            let start = start.unwrap_or(Position::start_of(key));
            let offset = start.bytes + unverified.len() as u64;
            if offset >= wanted.bytes {
                return Ok(End::Exhausted);
            }
            self.yield_to_order()?;
            match self.read(wanted, source, offset).await? {
                Ok(part) => unverified.extend_from_slice(&part),
                Err(end) => return Ok(end),
            }
            let staging = self.staging.clone();
            let stage = move || {
                let (end, rest) = start.after(key, &unverified);
                let intact = (end.bytes - start.bytes) as usize;
                if !is_staged && intact > 0 {
                    if staging.files.disk_space().usable_bytes < wanted.bytes - start.bytes {
                        return Err(io::ErrorKind::StorageFull.into());
                    }
                    staging.write(key, start.bytes, &unverified[..intact])?;
                }
                unverified.drain(..intact);
                Ok((end, rest, unverified))
            };
            // After an error the file is unknown, so the next attempt verifies it from its start.
            self.staged.remove(&key);
            let (end, rest, left) = blocking(stage).await?;
            self.staged.insert(key, end);
            if let Some((done_bytes, _)) = &mut self.copy.findings.lock().snapshot {
                *done_bytes += end.bytes - start.bytes;
            }
            if rest == Rest::Damaged {
                return Ok(End::Exhausted);
            }
            unverified = left;
        }
    }

    /// The next bytes of a source, at least one.
    async fn read(
        &self,
        wanted: Wanted,
        source: Source<'_>,
        offset: u64,
    ) -> io::Result<Result<Bytes, End>> {
        let (key, staging) = (wanted.key, self.staging.clone());
        let bytes_max = (wanted.bytes - offset).min(PART_BYTES_MAX);
        let read = match source {
            Source::Staged => blocking(move || staging.read(key, offset, bytes_max)).await,
            Source::Own => blocking(move || staging.files.read_raw(key, offset, bytes_max)).await,
            Source::Peer(peer) => return Ok(self.ask(wanted, peer, offset, bytes_max).await),
        };
        match read {
            Ok(bytes) if !bytes.is_empty() => Ok(Ok(bytes.into())),
            Err(error) if !is_damage(&error) => Err(error),
            _ => Ok(Err(End::Exhausted)),
        }
    }

    async fn ask(
        &self,
        wanted: Wanted,
        peer: &Peer,
        offset: u64,
        bytes_max: u64,
    ) -> Result<Bytes, End> {
        let bytes_per_second = match wanted.pace {
            FetchRate::Unlimited => u64::MAX,
            FetchRate::Limited => self.bytes_per_second,
        };
        let bytes_max = bytes_max.min(bytes_per_second.div_ceil(PARTS_PER_SECOND_MIN));
        let asked = Instant::now();
        let reply = peer.fetch(&self.table, wanted.key, offset, bytes_max).await;
        let mut reply = reply.map_err(|status| {
            let (node, reason) = (peer.member.node_id, status.message());
            tracing::debug!(node, reason, "a segment was not fetched");
            End::Silent
        })?;
        reply.bytes.truncate(bytes_max as usize);
        let bytes = reply.bytes.len() as u64;
        self.copy.findings.lock().fetched_bytes += bytes;
        let time = Duration::from_nanos(bytes * 1_000_000_000 / bytes_per_second);
        tokio::time::sleep_until(asked + time).await;
        match reply.is_dropped {
            true => Err(End::Dropped),
            false if bytes == 0 => Err(End::Exhausted),
            false => Ok(reply.bytes),
        }
    }
}
