//! Finds the bookings of connections that have ended, the readers of subscriptions that have gone, and the private groups
//! of users that were removed.
//!
//! A client's node records the first two itself. These checks cover a node that has failed before it could.
//!
//! The pass over the readers also tells the streams which subscriptions the table has suspended.

use raftmq_store::{
    queues::{Claim, Queues, Record, Records, SessionId},
    streams::{ReaderKey, Standing, StreamId, StreamRecord},
    table::{Epoch, Session, Table},
};
use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, Instant},
};

/// The pause between two checks of all bookings.
const BOOKINGS_PAUSE: Duration = Duration::from_millis(500);
/// The time for which a reader must lack its subscription. The two are created in different logs.
const GRACE: Duration = Duration::from_secs(3);
/// The pause between two passes over all readers, and its increase for each reader.
const PASS_PAUSE: Duration = Duration::from_secs(1);
const PASS_PAUSE_PER_READER: Duration = Duration::from_millis(1);
/// The most readers examined under one lock, and the most that wait for the end of their grace.
const ROUND_READERS: usize = 4_096;

/// The two logs are applied independently, so this node's table may not have a claim yet.
fn has_applied(table: &Table, epoch: u64) -> bool {
    Epoch(epoch) <= Epoch::last_of(table.applied_index())
}

/// Checks the connections that hold bookings.
#[derive(Default)]
pub(crate) struct Holders {
    checked_at: Option<Instant>,
    /// The version of the accounts, and the number of groups, at the last search for groups without a user.
    searched: (u64, usize),
}

impl Holders {
    /// Returns the bookings of ended connections to their groups.
    pub fn check(&mut self, queues: &Queues, table: &Table, now: Instant, records: &mut Records) {
        if self.checked_at.is_some_and(|at| now - at < BOOKINGS_PAUSE) {
            return;
        }
        self.checked_at = Some(now);
        for (stream, reader, claim) in holders(queues) {
            if has_applied(table, claim.epoch) && !table.has_connection(Epoch(claim.epoch)) {
                records.push(&Record::Stream(StreamRecord::Returned {
                    stream,
                    reader,
                    claim,
                }));
            }
        }
        let groups = queues.streams().map(|(_, it)| it.group_count()).sum();
        let present = (table.accounts().version(), groups);
        if std::mem::replace(&mut self.searched, present) != present {
            end_groups_without_user(queues, table, records);
        }
    }
}

/// Nobody else reads below the topic prefix of a removed user, and its groups would hold up a stream that refuses.
fn end_groups_without_user(queues: &Queues, table: &Table, records: &mut Records) {
    for (id, stream) in queues.streams() {
        for (reader, group) in stream.groups() {
            let private = group.members().filter(|it| it.is_private());
            if let Some(user) = private
                .map(|it| it.user())
                .filter(|it| table.accounts().login(it).is_none())
            {
                tracing::info!(?reader, user, "a group ends, because its user was removed");
                records.push(&Record::Stream(StreamRecord::ReaderEnded {
                    stream: id,
                    reader,
                }));
            }
        }
    }
}

/// Each claim that has a booking, once for each of its groups.
fn holders(queues: &Queues) -> Vec<(StreamId, ReaderKey<'_>, Claim)> {
    let mut all = Vec::new();
    for (id, stream) in queues.streams() {
        for (key, group) in stream.groups() {
            let mut seen = BTreeSet::new();
            let claims = group.bookings().map(|booking| booking.claim);
            all.extend(
                claims
                    .filter(|it| seen.insert(it.epoch))
                    .map(|claim| (id, key, claim)),
            );
        }
    }
    all
}

/// A slow pass over the readers of sessions. A reader that it skips because others have ended is found by the next.
#[derive(Default)]
pub(crate) struct ReaderReview {
    /// The stream at which the pass continues, and the number of its readers that were examined.
    place: (StreamId, usize),
    resumes_at: Option<Instant>,
    /// [`Table::suspension_changes`] at the start of the pass. A further change ends the pause.
    suspension_changes: u64,
    /// The readers that lacked their subscription, the oldest finding first.
    suspects: VecDeque<Suspect>,
}

struct Suspect {
    stream: StreamId,
    session: SessionId,
    filter: Box<str>,
    since: Instant,
}

impl ReaderReview {
    /// Ends the readers whose sessions are not subscribed to their filters, and sets the [`Standing`] of the others.
    pub fn advance(&mut self, queues: &Queues, table: &Table, now: Instant, records: &mut Records) {
        self.suspects.retain(|it| {
            let (stream, session, filter) = (it.stream, it.session, &*it.filter);
            let reader = ReaderKey::Session { session, filter };
            let exists = queues
                .stream(stream)
                .is_some_and(|it| it.reader(reader).is_some());
            let is_left = exists && lacks_subscription(queues, table, session, filter);
            let is_due = now - it.since >= GRACE;
            if is_left && is_due {
                records.push(&Record::Stream(StreamRecord::ReaderEnded {
                    stream,
                    reader,
                }));
            }
            is_left && !is_due
        });
        if self.place == Default::default() && self.suspension_changes != table.suspension_changes()
        {
            self.suspension_changes = table.suspension_changes();
            self.resumes_at = None;
        }
        if self.suspects.len() < ROUND_READERS && self.resumes_at.is_none_or(|at| now >= at) {
            self.examine_some(queues, table, now, records);
        }
    }

    fn examine_some(
        &mut self,
        queues: &Queues,
        table: &Table,
        now: Instant,
        records: &mut Records,
    ) {
        let ((from, examined), mut left) = (self.place, ROUND_READERS);
        for (id, stream) in queues.streams().filter(|(id, _)| *id >= from) {
            let skipped = if id == from { examined } else { 0 };
            for (at, (key, reader)) in stream.readers().enumerate().skip(skipped) {
                if left == 0 {
                    self.place = (id, at);
                    return;
                }
                left -= 1;
                let ReaderKey::Session { session, filter } = key else {
                    continue;
                };
                let Some(known) = session_of(queues, table, session) else {
                    continue;
                };
                match standing_of(table, known, filter) {
                    None => self.suspects.push_back(Suspect {
                        stream: id,
                        session,
                        filter: filter.into(),
                        since: now,
                    }),
                    Some(standing) if standing != reader.standing() && queues.is_live_first() => {
                        records.push(&Record::Stream(StreamRecord::StandingSet {
                            stream: id,
                            reader: key,
                            standing,
                        }));
                    }
                    Some(_) => {}
                }
            }
        }
        let count: usize = queues.streams().map(|(_, it)| it.reader_count()).sum();
        let pause = PASS_PAUSE + PASS_PAUSE_PER_READER * u32::try_from(count).unwrap_or(u32::MAX);
        (self.place, self.resumes_at) = (Default::default(), Some(now + pause));
    }
}

/// `false` for a session that has ended, because the end of its queue removes its readers.
fn lacks_subscription(queues: &Queues, table: &Table, session: SessionId, filter: &str) -> bool {
    session_of(queues, table, session)
        .is_some_and(|known| standing_of(table, known, filter).is_none())
}

/// `None` if the session has ended, or the table lacks its latest claim.
fn session_of<'t>(queues: &Queues, table: &'t Table, session: SessionId) -> Option<&'t Session> {
    let queue = queues
        .queue(session)
        .filter(|queue| has_applied(table, queue.epoch()))?;
    table
        .session(queue.client_id())
        .filter(|known| known.id == session)
}

/// `None` if the session has no such subscription.
fn standing_of(table: &Table, session: &Session, filter: &str) -> Option<Standing> {
    if session.is_subscribed(filter, None) {
        return Some(Standing::Live);
    }
    table
        .is_suspended(&session.client_id, filter, None)
        .then_some(Standing::Suspended)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::router::testing::Cluster;
    use raftmq_proto::v1;
    use raftmq_store::streams::When;

    const GROUP: ReaderKey<'static> = ReaderKey::Group {
        name: "g",
        filter: "",
    };

    fn add_reader(cluster: &mut Cluster, stream: StreamId, reader: ReaderKey<'_>) {
        cluster.record(Record::Stream(StreamRecord::ReaderSet {
            stream,
            reader,
            next: 1,
            start: "",
            when: When::New,
        }));
    }

    #[test]
    fn a_booking_returns_when_its_connection_is_replaced_or_its_node_is_down() {
        let mut cluster = Cluster::up().formed();
        let stream = cluster.add_stream("s", |_| {});
        add_reader(&mut cluster, stream, GROUP);
        let workers = [
            (1, "a", 0),
            (1, "b", 60),
            (2, "c", 0),
            (2, "d", 60),
            (1, "a", 0),
        ];
        let claims = workers.map(|(node, id, expiry)| cluster.connect(node, id, expiry));
        // The table of the leader can lack a claim that the queues have.
        let epoch = Epoch::last_of(cluster.table.applied_index() + 100).0;
        let future = Claim {
            session: SessionId(epoch),
            epoch,
        };
        for claim in claims.into_iter().chain([future]) {
            cluster.capture(stream, 0);
            let (reader, count) = (GROUP, 1);
            cluster.record(Record::Stream(StreamRecord::Taken {
                stream,
                reader,
                claim,
                count,
            }));
        }
        let (mut checker, mut now) = (Holders::default(), Instant::now());
        let mut left = |cluster: &mut Cluster| {
            for _ in 0..2 {
                let mut records = Records::default();
                now += BOOKINGS_PAUSE;
                checker.check(&cluster.queues, &cluster.table, now, &mut records);
                cluster.apply(&records);
            }
            let all = holders(&cluster.queues).into_iter();
            all.map(|(_, _, claim)| claim).collect::<Vec<_>>()
        };
        let [_, b, c, d, a] = claims;
        assert_eq!(left(&mut cluster), [b, c, d, a, future]);
        cluster.lose_node_2();
        assert_eq!(left(&mut cluster), [b, a, future]);
    }

    #[test]
    fn a_reader_follows_the_suspension_of_its_subscription_without_a_pause() {
        let mut cluster = Cluster::up().formed();
        let stream = cluster.add_stream("s", |_| {});
        let Claim { session, epoch } = cluster.connect(1, "a", 60);
        let key = ReaderKey::Session {
            session,
            filter: "f",
        };
        add_reader(&mut cluster, stream, key);
        cluster.subscribe("a", "f", 1, 0);
        let mut review = ReaderReview::default();
        let now = Instant::now();
        let mut records_after = |cluster: &mut Cluster, standing| {
            let mut op = v1::Suspend {
                client_id: "a".into(),
                epoch,
                ..Default::default()
            };
            let named = v1::Subscription {
                filter: "f".into(),
                ..Default::default()
            };
            match standing {
                Standing::Live => op.allowed.push(named),
                Standing::Suspended => op.denied.push(named),
            }
            cluster.run(1, v1::op::Kind::Suspend(op));
            let mut records = Records::default();
            review.advance(&cluster.queues, &cluster.table, now, &mut records);
            records
        };
        let early = records_after(&mut cluster, Standing::Suspended);
        assert!(early.is_empty(), "the queues have the rules of old logs");
        cluster.record(Record::LiveFirst);
        for standing in [Standing::Suspended, Standing::Live] {
            let records = records_after(&mut cluster, standing);
            cluster.apply(&records);
            let reader = cluster
                .queues
                .stream(stream)
                .and_then(|stream| stream.reader(key));
            assert_eq!(reader.expect("a reader").standing(), standing);
        }
    }

    #[test]
    fn a_reader_ends_if_its_subscription_is_still_missing_after_the_grace() {
        let mut cluster = Cluster::up().formed();
        let stream = cluster.add_stream("s", |_| {});
        let session = cluster.connect(1, "a", 60).session;
        let many: Vec<_> = (0..ROUND_READERS + 10).map(|it| it.to_string()).collect();
        for filter in many.iter().map(String::as_str).chain(["held", "late"]) {
            add_reader(&mut cluster, stream, ReaderKey::Session { session, filter });
        }
        add_reader(&mut cluster, stream, GROUP);
        cluster.subscribe("a", "held", 1, 0);
        let (mut review, start) = (ReaderReview::default(), Instant::now());
        let mut count_after = |cluster: &mut Cluster, waited: Duration| {
            let mut records = Records::default();
            review.advance(
                &cluster.queues,
                &cluster.table,
                start + waited,
                &mut records,
            );
            cluster.apply(&records);
            cluster
                .queues
                .stream(stream)
                .expect("a stream")
                .reader_count()
        };
        assert_eq!(count_after(&mut cluster, Duration::ZERO), many.len() + 3);
        assert_eq!(count_after(&mut cluster, GRACE), 13);
        cluster.subscribe("a", "late", 1, 0);
        assert_eq!(count_after(&mut cluster, 2 * GRACE), 3);
    }
}
