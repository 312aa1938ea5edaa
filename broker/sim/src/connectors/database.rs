//! A target with transactions, as the contract describes it. It lives outside the nodes, so a request can outlive its
//! sender.

use crate::{
    history::{Item, Row},
    machine::now_ms,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_connector_api::{
    Batch, Definition, Direction, Failure, Message, Opened, Position, Setting, Setup, Sink, Target,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::oneshot;

/// One message in this many is bad, until the operator mends the table.
const BAD_EVERY: u32 = 17;
/// The longest delay of a late request, and the longest outage. Both exceed a takeover.
const LATE_MS_MAX: u64 = 5000;

type Answer = Result<Option<Position>, Failure>;

/// Clones are the same database.
#[derive(Clone)]
pub struct Database(pub Arc<Mutex<Server>>);

pub struct Server {
    /// Requests fail, hang and come late.
    pub has_faults: bool,
    pub refuses_some: bool,
    /// In the order of their commits.
    pub rows: Vec<Row>,
    /// The sequence numbers of the messages that it has ever refused.
    pub refused: BTreeSet<u64>,
    epoch: u64,
    position: Option<Position>,
    down_until_ms: u64,
    /// By the time of their arrival.
    requests: BTreeMap<(u64, u64), Request>,
    requests_sent: u64,
    dice: StdRng,
}

struct Request {
    epoch: u64,
    /// `None` opens a connection.
    transaction: Option<Transaction>,
    /// `None`: the answer gets lost.
    reply: Option<oneshot::Sender<Answer>>,
}

struct Transaction {
    expected: Option<Position>,
    position: Position,
    rows: Result<Vec<Row>, Failure>,
}

fn unavailable(why: &str) -> Failure {
    Failure::Unavailable(why.to_owned())
}

impl Database {
    pub fn new(seed: u64) -> Database {
        Database(Arc::new(Mutex::new(Server {
            has_faults: false,
            refuses_some: false,
            rows: Vec::new(),
            refused: BTreeSet::new(),
            epoch: 0,
            position: None,
            down_until_ms: 0,
            requests: BTreeMap::new(),
            requests_sent: 0,
            dice: StdRng::seed_from_u64(seed),
        })))
    }

    /// Executes the requests that have arrived.
    pub fn step(&self) {
        let mut server = self.0.lock();
        while let Some(due) = server
            .requests
            .first_entry()
            .filter(|it| it.key().0 <= now_ms())
        {
            let Request {
                epoch,
                transaction,
                reply,
            } = due.remove();
            let answer = server.execute(epoch, transaction);
            tracing::debug!("the database answers epoch {epoch} with {answer:?}");
            if let Some(reply) = reply {
                let _ = reply.send(answer);
            }
        }
    }

    pub fn is_idle(&self) -> bool {
        self.0.lock().requests.is_empty()
    }

    async fn ask(&self, epoch: u64, transaction: Option<Transaction>) -> Answer {
        let answer = self.0.lock().send(epoch, transaction)?;
        match answer.await {
            Ok(answer) => answer,
            Err(_) => std::future::pending().await,
        }
    }
}

impl Server {
    /// The receiver of a request that hangs has no sender.
    fn send(
        &mut self,
        epoch: u64,
        transaction: Option<Transaction>,
    ) -> Result<oneshot::Receiver<Answer>, Failure> {
        let (reply, answer) = oneshot::channel();
        let (soon_ms, late_ms) = (
            self.dice.random_range(1..20),
            self.dice.random_range(20..LATE_MS_MAX),
        );
        let roll = self.has_faults.then(|| self.dice.random_range(0..100));
        let (delay_ms, reply, result) = match roll {
            Some(_) if now_ms() < self.down_until_ms => {
                return Err(unavailable("the connection was refused"));
            }
            Some(0) => {
                self.down_until_ms = now_ms() + late_ms;
                return Ok(answer);
            }
            Some(1) => (soon_ms, None, Ok(answer)),
            Some(2..4) => (late_ms, Some(reply), Ok(answer)),
            Some(4..10) => (
                late_ms / 10,
                None,
                Err(unavailable("the connection was reset")),
            ),
            _ => (soon_ms, Some(reply), Ok(answer)),
        };
        self.requests_sent += 1;
        let request = Request {
            epoch,
            transaction,
            reply,
        };
        self.requests
            .insert((now_ms() + delay_ms, self.requests_sent), request);
        result
    }

    fn execute(&mut self, epoch: u64, transaction: Option<Transaction>) -> Answer {
        if epoch < self.epoch {
            return Err(Failure::Fenced);
        }
        self.epoch = epoch;
        if let Some(transaction) = transaction {
            if transaction.expected != self.position {
                return Err(unavailable("another connection has changed the position"));
            }
            self.rows.extend(transaction.rows?);
            self.position = Some(transaction.position);
        }
        Ok(self.position)
    }

    /// The statements run at once. Only the commit can be late.
    fn rows_of(&mut self, batch: Batch<'_>) -> Result<Vec<Row>, Failure> {
        let mut rows = Vec::new();
        for (index, message) in batch.messages.iter().enumerate() {
            let publication = message.publication;
            let item = Item::of(publication.topic.as_bytes(), publication.payload)
                .expect("a message of the fleet");
            if self.refuses_some
                && matches!(item, Item::Message(_, number) if number % BAD_EVERY == 5)
            {
                self.refused.insert(message.sequence);
                let index = self.dice.random::<bool>().then_some(index);
                return Err(Failure::BadMessage {
                    index,
                    reason: "a constraint".to_owned(),
                });
            }
            let (generation, sequence) = (batch.position.generation, message.sequence);
            rows.push(Row {
                generation,
                sequence,
                item,
            });
        }
        Ok(rows)
    }
}

impl Target for Database {
    fn schemes(&self) -> &'static [&'static str] {
        &["model"]
    }

    fn settings(&self, direction: Direction) -> Option<&'static [Setting]> {
        (direction == Direction::Out).then_some(&[])
    }

    fn check(&self, _: &Definition) -> Result<(), String> {
        Ok(())
    }

    fn preview(&self, _: &Definition, _: &Message<'_>) -> Result<Vec<serde_json::Value>, String> {
        Ok(Vec::new())
    }

    fn probe<'a>(&'a self, _: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn open_sink<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Opened, Failure>> {
        Box::pin(async {
            let position = self.ask(setup.epoch, None).await?;
            let sink = Box::new(Connection {
                database: self.clone(),
                epoch: setup.epoch,
                position,
            });
            Ok(Opened { sink, position })
        })
    }
}

struct Connection {
    database: Database,
    epoch: u64,
    position: Option<Position>,
}

impl Sink for Connection {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let transaction = Transaction {
                expected: self.position,
                position: batch.position,
                rows: self.database.0.lock().rows_of(batch),
            };
            self.position = self.database.ask(self.epoch, Some(transaction)).await?;
            Ok(())
        })
    }
}
