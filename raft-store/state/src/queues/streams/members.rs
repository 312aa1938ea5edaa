//! Which clients may work in a group, and how many groups and positions the streams take.
//!
//! A worker finishes the jobs that it may not read. So a group takes only members whose rights are alike. A member
//! whose rules change waits until they return, or until all members have come with the same new ones.

use std::collections::BTreeMap;

use super::super::Queues;
use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::{GROUPS_MAX, READERS_BYTES_MAX, ReaderKey, Stream};

/// The positions of all streams together may take this part of the room of the queues, and at least so many bytes.
const POSITIONS_PARTS: u64 = 4;
const POSITIONS_BYTES_MIN: u64 = 1 << 20;
/// The last quarter of that memory is for readers whose texts have at most this size.
const MODEST_TEXT_BYTES: usize = 1 << 10;
/// A user with fewer groups gets another one also in that quarter, and in a stream that has [`GROUPS_MAX`].
const MODEST_GROUPS: u32 = 16;
/// The most groups of a stream, with those of such users.
const ALL_GROUPS_MAX: usize = 4 * GROUPS_MAX;
/// The most users that a group lists. Further ones have no say in a change of its rules.
const LISTED_MAX: usize = 256;
/// The memory of [`Members`], and of each listed user. They decide on refusals, so they are equal in all versions.
const MEMBERS_BYTES: usize = 48;
const LISTED_BYTES: usize = 32;

/// Three reasons for which two clients may read the same messages. Each is a number that both have; 0: it does not apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Likeness {
    /// They are the same user.
    pub user: u64,
    /// They have the same roles, and these do not depend on their names.
    pub roles: u64,
    /// 1: each may read all messages of the group. A larger number: they have the same rules for its topics.
    pub whole: u64,
}

impl Likeness {
    fn shared_with(self, other: Likeness) -> Likeness {
        let shared = |one: u64, other: u64| if one == other { one } else { 0 };
        Likeness {
            user: shared(self.user, other.user),
            roles: shared(self.roles, other.roles),
            whole: shared(self.whole, other.whole),
        }
    }

    fn append_to(self, out: &mut Vec<u8>) {
        for number in [self.user, self.roles, self.whole] {
            put_u64(out, number);
        }
    }

    fn read(from: &mut Fields<'_>) -> Result<Likeness, Malformed> {
        let (user, roles, whole) = (from.u64()?, from.u64()?, from.u64()?);
        Ok(Likeness { user, roles, whole })
    }
}

/// A client that wants to work in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applicant<'a> {
    /// Its user name; empty: none.
    pub user: &'a str,
    /// Its rights.
    pub likeness: Likeness,
    /// Whether the group's filter lies below a topic prefix that only this user has.
    pub is_private: bool,
    /// The user adds a group only while it has fewer than this many.
    pub groups_max: u32,
}

impl<'a> Applicant<'a> {
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        put_bytes(out, self.user.as_bytes());
        self.likeness.append_to(out);
        out.push(self.is_private.into());
        out.extend_from_slice(&self.groups_max.to_le_bytes());
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(Applicant {
            user: from.text()?,
            likeness: Likeness::read(from)?,
            is_private: from.u8()? != 0,
            groups_max: from.u32()?,
        })
    }
}

/// All that a group knows of the members that it has ever had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    user: Box<str>,
    is_private: bool,
    likeness: Likeness,
    /// By [`Likeness::user`]: the [`Likeness::whole`] with which that user waits, or 0 while it may work.
    new_rules: BTreeMap<u64, u64>,
}

impl Members {
    /// The user of the first member, for whom the group counts; empty: none.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Whether the group lies below that user's own topic prefix, and no other user has worked in it.
    pub fn is_private(&self) -> bool {
        self.is_private && self.likeness.user != 0
    }

    /// Whether a message that one member may not read is denied to all of them.
    pub fn have_equal_rights(&self) -> bool {
        self.likeness.user != 0 || self.likeness.roles != 0 || self.likeness.whole > 1
    }

    /// Whether such a client has joined before, so that it needs no record.
    pub fn include(&self, likeness: Likeness) -> bool {
        self.likeness.shared_with(likeness) == self.likeness
    }

    /// Whether such a client may work in the group.
    pub fn are_like(&self, likeness: Likeness) -> bool {
        self.likeness.shared_with(likeness) != Likeness::default()
    }

    /// Whether the list of users needs no record from such a client.
    pub fn have_listed(&self, likeness: Likeness) -> bool {
        match self.new_rules.get(&likeness.user) {
            Some(rules) => *rules == self.new_rules_of(likeness),
            None => self.new_rules.len() >= LISTED_MAX,
        }
    }

    fn new_rules_of(&self, likeness: Likeness) -> u64 {
        if self.are_like(likeness) {
            0
        } else {
            likeness.whole
        }
    }

    /// Lists a member, and adopts its new rules if all users have them.
    pub(super) fn list(&mut self, likeness: Likeness) {
        if self.have_listed(likeness) {
            return;
        }
        let whole = self.new_rules_of(likeness);
        self.new_rules.insert(likeness.user, whole);
        // A lone user is like itself. If it is not, the group had other users before the list began.
        let is_unanimous =
            self.new_rules.len() > 1 && self.new_rules.values().all(|rules| *rules == whole);
        if whole != 0 && is_unanimous {
            self.likeness = Likeness {
                whole,
                ..Likeness::default()
            };
            self.new_rules.values_mut().for_each(|rules| *rules = 0);
        }
    }

    /// The members after the applicant has joined.
    pub(super) fn with(members: Option<&Members>, applicant: Applicant<'_>) -> Members {
        match members {
            Some(members) if !members.are_like(applicant.likeness) => members.clone(),
            Some(members) => Members {
                likeness: members.likeness.shared_with(applicant.likeness),
                ..members.clone()
            },
            None => Members {
                user: applicant.user.into(),
                is_private: applicant.is_private,
                likeness: applicant.likeness,
                new_rules: BTreeMap::new(),
            },
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        (MEMBERS_BYTES + self.user.len() + LISTED_BYTES * self.new_rules.len()) as u64
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.user.as_bytes());
        out.push(self.is_private.into());
        self.likeness.append_to(out);
        for (user, rules) in &self.new_rules {
            put_u64(out, *user);
            put_u64(out, *rules);
        }
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Members, Malformed> {
        let mut members = Members {
            user: from.text()?.into(),
            is_private: from.u8()? != 0,
            likeness: Likeness::read(from)?,
            new_rules: BTreeMap::new(),
        };
        while !from.is_empty() {
            members.new_rules.insert(from.u64()?, from.u64()?);
        }
        Ok(members)
    }
}

/// Why a client gets no position in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReaderRefusal {
    /// The stream has its most groups, or all streams have their most memory for positions.
    NoRoom,
    /// The user has as many groups as its role allows.
    TooManyGroups,
    /// The members of the group have other rights.
    OtherRights,
}

impl Queues {
    /// Whether [`StreamRecord::Budgeted`](super::StreamRecord::Budgeted) is applied.
    pub fn are_readers_budgeted(&self) -> bool {
        self.streams.rules.is_budgeted
    }

    /// Checks that the reader exists or can be created, and that a group takes the applicant.
    ///
    /// # Errors
    /// The reason for refusing the subscription.
    pub fn check_reader(
        &self,
        stream: &Stream,
        key: ReaderKey<'_>,
        applicant: Option<Applicant<'_>>,
    ) -> Result<(), ReaderRefusal> {
        let applicant = applicant.filter(|_| self.streams.rules.checks_applicants());
        if let Some(reader) = stream.reader(key) {
            let is_unlike = |(members, applicant): (&Members, Applicant<'_>)| {
                !members.are_like(applicant.likeness)
                    && !members.new_rules.contains_key(&applicant.likeness.user)
            };
            return match reader.members().zip(applicant).is_some_and(is_unlike) {
                true => Err(ReaderRefusal::OtherRights),
                false => Ok(()),
            };
        }
        let groups = applicant.map(|it| (self.groups_of(it.user), it.groups_max));
        if groups.is_some_and(|(count, most)| count >= most) {
            return Err(ReaderRefusal::TooManyGroups);
        }
        let (text_bytes, is_group) = match key {
            ReaderKey::Session { filter, .. } => (filter.len(), false),
            ReaderKey::Group { name, filter } => (name.len() + filter.len(), true),
        };
        let is_modest = text_bytes <= MODEST_TEXT_BYTES
            && groups.is_none_or(|(count, _)| count < MODEST_GROUPS);
        let (most, groups_max) = match (self.positions_bytes_max(), is_modest) {
            (most, true) if applicant.is_some() => (most, ALL_GROUPS_MAX),
            (most, true) => (most, GROUPS_MAX),
            (most, false) => (most - most / 4, GROUPS_MAX),
        };
        let has_room = self.streams.readers_bytes < most
            && stream.readers_bytes() < READERS_BYTES_MAX
            && (!is_group || stream.group_count() < groups_max);
        has_room.then_some(()).ok_or(ReaderRefusal::NoRoom)
    }

    /// Whether the groups of this stream must keep few bookings.
    pub(super) fn are_positions_short(&self, stream: &Stream) -> bool {
        stream.readers_bytes() >= READERS_BYTES_MAX
            || self.streams.readers_bytes >= self.positions_bytes_max()
    }

    fn groups_of(&self, user: &str) -> u32 {
        self.streams
            .all
            .values()
            .map(|it| it.readers.groups_of(user))
            .sum()
    }

    fn positions_bytes_max(&self) -> u64 {
        if !self.streams.rules.limits_all_positions() {
            return u64::MAX;
        }
        self.room().map_or(u64::MAX, |room| {
            (room.bytes / POSITIONS_PARTS).max(POSITIONS_BYTES_MIN)
        })
    }
}
