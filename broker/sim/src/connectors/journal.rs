//! The source of an inbound connector: a log that can be made anew, on a server that can lose the connector's position.
//!
//! G12: once the cluster has a bookmark, no source skips a record, or returns one from before its start.

use super::Database;
use futures::future::BoxFuture;
use raftmq_connector_api::{
    Bookmark, Bookmarks, Failure, Incoming, Place, QoS, Resume, Setup, Sighting, Source,
};
use rand::{RngExt, rngs::StdRng};
use std::time::Duration;

pub const JOURNAL: &str = "journal";
const READ_WAIT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Journal {
    identity: u64,
    end: i64,
    /// The server's position for the connector.
    stored: Option<i64>,
    /// The first position that was committed, and the end of the records that the cluster has stored since.
    taken: Option<(i64, i64)>,
    /// The end of the records that any source has returned.
    returned: i64,
    pub violations: Vec<String>,
}

impl Journal {
    /// Appends records, and may lose the position or the whole log.
    pub fn disturb(&mut self, dice: &mut StdRng) {
        match dice.random_range(0..8) {
            _ if self.taken.is_none() => {}
            0 => {
                self.identity += 1;
                self.stored = None;
                self.taken = Some((0, 0));
                self.returned = 0;
                self.end = 0;
            }
            1..4 => self.stored = None,
            _ => {}
        }
        self.end += dice.random_range(1..8);
    }

    /// Whether a connector that has begun has committed all records.
    pub fn is_read(&self) -> bool {
        self.taken.is_none_or(|(_, end)| end == self.end)
    }
}

pub struct Reader {
    database: Database,
    identity: u64,
    next: i64,
}

impl Reader {
    pub fn open(database: &Database, setup: &Setup) -> Reader {
        let journal = &mut database.0.lock().journal;
        let identity = journal.identity.to_string();
        let sighting = Sighting {
            log: JOURNAL,
            keeper: "the position",
            identity: Some(&identity),
            partition: 0,
            stored: journal.stored,
        };
        let next = match sighting.resume(setup.bookmarks.get(JOURNAL)).0 {
            Resume::Start => journal.end,
            Resume::First => 0,
            Resume::At(next) | Resume::AtMost(Place { next, .. }) => next,
        };
        tracing::info!("a source begins at {next} after {sighting:?}");
        Reader {
            database: database.clone(),
            identity: journal.identity,
            next,
        }
    }

    fn check(&self, journal: &Journal) -> Result<(), Failure> {
        let gone = || Failure::Unavailable("the log was deleted".to_owned());
        (self.identity == journal.identity)
            .then_some(())
            .ok_or_else(gone)
    }
}

impl Source for Reader {
    fn read(&mut self, _: usize) -> BoxFuture<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async {
            tokio::time::sleep(READ_WAIT).await;
            let journal = &mut self.database.0.lock().journal;
            self.check(journal)?;
            journal
                .stored
                .ok_or_else(|| Failure::Unavailable("the position was deleted".to_owned()))?;
            journal.returned = journal.end;
            let numbers = std::mem::replace(&mut self.next, journal.end)..journal.end;
            Ok(Vec::from_iter(numbers.map(|number| Incoming {
                id: number.to_string(),
                topic: JOURNAL.to_owned(),
                fault: None,
                payload: number.to_string().into(),
                qos: QoS::AtLeastOnce,
                retain: false,
                expiry_seconds: None,
                user_properties: Vec::new(),
            })))
        })
    }

    fn commit(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let journal = &mut self.database.0.lock().journal;
            self.check(journal)?;
            let next = self.next;
            let (start, end) = journal.taken.unwrap_or((next, next));
            let read = start..=journal.returned.max(start);
            if !read.contains(&next) {
                journal.violations.push(format!(
                    "G12: a source has read {read:?}, and goes on at {next}"
                ));
            }
            journal.taken = Some((start, end.max(next)));
            journal.stored = Some(next);
            Ok(())
        })
    }

    fn bookmarks(&self) -> Bookmarks {
        let identity = Some(self.identity.to_string());
        let places = [(
            0,
            Place {
                next: self.next,
                stamp: None,
            },
        )]
        .into();
        let bookmark = Bookmark {
            identity,
            places,
            ..Bookmark::default()
        };
        [(JOURNAL.to_owned(), bookmark)].into()
    }
}
