//! The streams of a run, and the operator who creates and changes them.
//!
//! [`NAME`] keeps its definition, so that the checker knows which messages it must have. [`SCRATCH`] is added, changed,
//! emptied and deleted at any moment. Its files only have to be equal on all nodes.

mod bridge_letters;
mod copies;
mod presence;
mod watch;

pub use copies::check_copies;
pub use presence::{PresenceOperator, read_presence};
pub use watch::{StreamWatch, await_equal_files};

use crate::{cluster::Cluster, history::StreamHistory, machine::now_ms};
use raftmq_engine::streams::StreamError;
use raftmq_mqtt::consent::Consent;
use raftmq_proto::v1;
use raftmq_store::streams::{DELIVERIES_MIN, LetterOrder, MAX_BYTES_MIN, ReaderKey, StreamId};
use rand::{RngExt, rngs::StdRng};
use std::sync::{Arc, OnceLock};

/// The stream that the clients read.
pub const NAME: &str = "history";
const SCRATCH: &str = "scratch";
const RETRY_MS: u64 = 100;
/// The operator repeats a command that has had no answer for this long.
const PATIENCE_MS: u64 = 3000;

/// `max_bytes` and `max_age_seconds`. A segment ends at a sixteenth of either. A run captures about 200 KiB.
const LIMITS: [(u64, u64); 5] = [
    (1 << 20, 0),
    (4 << 20, 64),
    (MAX_BYTES_MIN, 0),
    (2 * MAX_BYTES_MIN, 16),
    (1 << 20, 2),
];

fn definition(name: &str, dice: &mut StdRng) -> v1::Stream {
    let (max_bytes, max_age_seconds) = LIMITS[dice.random_range(0..LIMITS.len())];
    v1::Stream {
        name: name.into(),
        // A message that matches two filters is captured once.
        filters: vec!["fleet/#".into(), "fleet/value/+".into()],
        max_bytes,
        max_age_seconds,
        ..v1::Stream::default()
    }
}

pub struct StreamOperator {
    pub letters: bridge_letters::BridgeLetters,
    has_scratch: bool,
    /// The result of the latest attempt to create [`NAME`].
    answer: Arc<OnceLock<Option<StreamId>>>,
    act_at_ms: u64,
    /// The next command for the limit of the workers' group, if the run has one.
    limit_at_ms: Option<u64>,
}

impl StreamOperator {
    pub fn new(cluster: &mut Cluster) -> StreamOperator {
        let mut definition = definition(NAME, &mut cluster.dice);
        if cluster.dice.random_ratio(1, 6) {
            (definition.max_bytes, definition.max_age_seconds) = (MAX_BYTES_MIN, 0);
            definition.refuses = true;
        }
        tracing::info!("{definition:?}");
        cluster.history.stream = Some(StreamHistory {
            definition,
            ..StreamHistory::default()
        });
        StreamOperator {
            letters: Default::default(),
            has_scratch: cluster.dice.random(),
            answer: Arc::default(),
            act_at_ms: 0,
            limit_at_ms: cluster.dice.random::<bool>().then_some(0),
        }
    }

    /// Returns `true` once, when the command that creates [`NAME`] has returned.
    pub fn step(&mut self, cluster: &mut Cluster, is_calm: bool) -> bool {
        if !is_calm {
            self.letters.step(cluster);
        }
        if self.limit_at_ms.is_some_and(|at_ms| now_ms() >= at_ms) {
            self.limit_workers(cluster, is_calm);
        }
        let stream = cluster.history.stream.as_mut().expect("set by `new`");
        match self.answer.get().copied() {
            Some(id) => {
                stream.created = id.map(|id| (id, now_ms()));
                (self.answer, self.act_at_ms) = (Arc::default(), now_ms() + RETRY_MS);
                return id.is_some();
            }
            None if now_ms() < self.act_at_ms => {}
            None if stream.created.is_none() => {
                let definition = stream.definition.clone();
                self.create(cluster, definition);
            }
            None if self.has_scratch && !is_calm => self.change_scratch(cluster),
            None => {}
        }
        false
    }

    /// Makes dead letters of the jobs whose connections end twice, and has them sent again. So the workers must still
    /// get every message.
    fn limit_workers(&mut self, cluster: &mut Cluster, is_calm: bool) {
        let pause_ms = if is_calm {
            300
        } else {
            cluster.dice.random_range(1..5000)
        };
        self.limit_at_ms = Some(now_ms() + pause_ms);
        let Some(process) = cluster.any_ready() else {
            return;
        };
        process.begin(|engine| async move {
            let (streams, group) = (
                engine.streams(),
                ReaderKey::Group {
                    name: "clerks",
                    filter: "",
                },
            );
            let id = engine.store.table().read().stream(NAME)?.0;
            let (limit, letters) = {
                let queues = engine.store.queues().read();
                let (stream, known) = queues
                    .stream(id)
                    .and_then(|it| Some((it, it.reader(group)?)))?;
                (known.deliveries_max(), known.dead_letters(stream).len())
            };
            if limit == 0 {
                streams.limit(NAME, group, DELIVERIES_MIN, &[]).await.ok()?;
            }
            if letters > 0 {
                tracing::info!("the workers have {letters} dead letters");
                streams
                    .order_letters(NAME, group, LetterOrder::Resend)
                    .await
                    .ok()?;
            }
            Some(())
        });
    }

    fn create(&mut self, cluster: &mut Cluster, definition: v1::Stream) {
        let Some(process) = cluster.any_ready() else {
            self.act_at_ms = now_ms() + RETRY_MS;
            return;
        };
        self.act_at_ms = now_ms() + PATIENCE_MS;
        self.answer = process.begin(|engine| async move {
            let answer = match engine.streams().add(definition).await {
                // The answer to an earlier attempt was lost.
                Err(StreamError::Exists(_)) => {
                    engine
                        .streams()
                        .change(NAME, Consent::Withheld, |_| {})
                        .await
                }
                answer => answer,
            };
            tracing::info!("the creation of the stream: {answer:?}");
            answer.ok()
        });
    }

    fn change_scratch(&mut self, cluster: &mut Cluster) {
        self.act_at_ms = now_ms() + cluster.dice.random_range(1..3000);
        let (roll, new) = (
            cluster.dice.random_range(0..6),
            definition(SCRATCH, &mut cluster.dice),
        );
        let Some(process) = cluster.any_ready() else {
            return;
        };
        process.begin(|engine| async move {
            let streams = engine.streams();
            let answer = match roll {
                0 => streams.delete(SCRATCH).await,
                1 => streams.empty(SCRATCH).await,
                2 => streams
                    .change(SCRATCH, Consent::Given, |old| *old = new.clone())
                    .await
                    .map(drop),
                _ => streams.add(new).await.map(drop),
            };
            tracing::info!("command {roll} for the second stream: {answer:?}");
        });
    }
}
