//! The connector of a run, and the operator who adds, pauses, changes and rewinds it.

mod database;
mod journal;

pub use database::Database;

use crate::{
    cluster::Cluster,
    history::{ConnectorHistory, Item, Letter, Row},
    machine::now_ms,
    run::{RECOVERY_MS, Run, Stuck},
};
use raftmq_connector_api::{Definition, Direction, retry::ROUND_FAILURES};
use raftmq_connector_runner::{ConnectorError, Connectors, DeadLetter, Known};
use raftmq_engine::Engine;
use raftmq_mqtt::consent::Consent;
use raftmq_mqtt::{publication::Publication, stream_filter::Start};
use raftmq_proto::v1;
use raftmq_store::{ReadLimits, streams::MAX_BYTES_MIN};
use rand::RngExt;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

const NAME: &str = "export";
/// The stream that the connector reads in some runs.
const NAMED_STREAM: &str = "feed";
const RETRY_MS: u64 = 100;
/// The operator repeats a command that has had no answer for this long.
const PATIENCE_MS: u64 = 3000;
const READ: ReadLimits = ReadLimits {
    messages: 100,
    bytes: 16 << 10,
};

pub struct ConnectorOperator {
    definition: Definition,
    max_bytes: u64,
    rewinds: bool,
    /// Whether the latest attempt has added the connector.
    answer: Arc<OnceLock<bool>>,
    act_at_ms: u64,
}

pub fn handle(engine: Arc<Engine>, database: &Database) -> Connectors {
    Connectors::new(engine, vec![Arc::new(database.clone())])
}

impl ConnectorOperator {
    pub fn new(cluster: &mut Cluster) -> ConnectorOperator {
        let dice = &mut cluster.dice;
        let (is_small, is_filtered) = (dice.random_ratio(1, 4), dice.random_ratio(1, 3));
        let max_bytes = if is_small { MAX_BYTES_MIN } else { 4 << 20 };
        let definition = Definition {
            name: NAME.into(),
            url: "model://".into(),
            topics: vec![
                if is_filtered {
                    "fleet/value/+"
                } else {
                    "fleet/#"
                }
                .into(),
            ],
            stream: is_filtered.then(|| NAMED_STREAM.into()),
            max_bytes: (!is_filtered).then_some(max_bytes),
            batch_messages: Some(1 << dice.random_range(2..8)),
            timeout_seconds: Some(1),
            ..Definition::default()
        };
        tracing::info!(max_bytes, "{definition:?}");
        cluster.database.0.lock().refuses_some = dice.random_ratio(3, 4);
        // Not from the dice, so that they change no other choice of a seed.
        let class = definition.batch_messages.map_or(0, u32::ilog2);
        let is_plain = (5..7).contains(&class);
        let mut server = cluster.database.0.lock();
        (server.misleads, server.is_plain) = (class % 2 == 1, is_plain);
        drop(server);
        let rewinds = dice.random_ratio(1, 3) && !is_plain;
        cluster.history.connector = Some(ConnectorHistory {
            is_small,
            is_filtered,
            is_plain,
            goes_back: !rewinds && !is_small && dice.random() && !is_plain,
            ..ConnectorHistory::default()
        });
        ConnectorOperator {
            definition,
            max_bytes,
            rewinds,
            answer: Arc::default(),
            act_at_ms: 0,
        }
    }

    pub fn step(&mut self, cluster: &mut Cluster, has_faults: bool) {
        cluster.database.0.lock().has_faults = has_faults;
        cluster.database.step();
        let history = cluster.history.connector.as_mut().expect("set by `new`");
        if let Some(is_added) = self.answer.get().copied() {
            history.added_at_ms = is_added.then(now_ms);
            (self.answer, self.act_at_ms) = (Arc::default(), now_ms() + RETRY_MS);
        }
        match history.added_at_ms {
            _ if now_ms() < self.act_at_ms => {}
            None => self.add(cluster),
            Some(_) => self.operate(cluster, has_faults),
        }
    }

    fn add(&mut self, cluster: &mut Cluster) {
        let (definition, database) = (self.definition.clone(), cluster.database.clone());
        let stream = v1::Stream {
            name: NAMED_STREAM.into(),
            filters: vec!["fleet/#".into()],
            max_bytes: self.max_bytes,
            refuses: true,
            ..v1::Stream::default()
        };
        let Some(process) = cluster.any_ready() else {
            self.act_at_ms = now_ms() + RETRY_MS;
            return;
        };
        self.act_at_ms = now_ms() + PATIENCE_MS;
        self.answer = process.begin(|engine| async move {
            if definition.stream.is_some() {
                let _ = engine.streams().add(stream).await;
            }
            let connectors = handle(engine, &database);
            let inbound = Definition {
                name: journal::JOURNAL.into(),
                direction: Direction::In,
                url: definition.url.clone(),
                ..Definition::default()
            };
            let _ = connectors.add(inbound, Start::Latest, "").await;
            let answer = match connectors.add(definition, Start::Earliest, "").await {
                // The answer to an earlier attempt was lost.
                Err(ConnectorError::Exists(_)) => connectors.resume(NAME).await,
                answer => answer,
            };
            tracing::info!("the addition of the connector: {answer:?}");
            answer.is_ok()
        });
    }

    /// After the faults, the operator only ends a pause, and a hold for full dead letters.
    fn operate(&mut self, cluster: &mut Cluster, has_faults: bool) {
        let (dice, database) = (&mut cluster.dice, cluster.database.clone());
        let roll = if has_faults {
            dice.random_range(0..24)
        } else {
            u32::MAX
        };
        let (length, back) = (1 << dice.random_range(2..8), dice.random_range(1..40));
        self.act_at_ms = now_ms() + dice.random_range(1..1500);
        if has_faults {
            database.0.lock().journal.disturb(dice);
        }
        if roll == 0 {
            database.0.lock().refuses_some = false;
        }
        if (9..15).contains(&roll) && cluster.history.database_goes_back() {
            database.0.lock().go_back(back as usize);
        }
        let (Some(process), rewinds) = (cluster.any_ready(), self.rewinds) else {
            return;
        };
        // Most runs without transactions leave the letters to the retries, whose order the checker can then judge.
        let resends = !database.0.lock().is_plain || self.definition.stream.is_some();
        database.0.lock().was_resent |= resends && roll < 5;
        process.begin(|engine| async move {
            let connectors = handle(engine, &database);
            let known = connectors.named(NAME).unwrap_or_default();
            let answer = match roll {
                _ if known.connector.is_paused => connectors.resume(NAME).await,
                _ if known.dead_letters_are_full && !has_faults => {
                    database.0.lock().was_resent = true;
                    database.0.lock().refuses_some = false;
                    connectors.resend(NAME, &[]).await.map(drop)
                }
                0..3 if resends => connectors.resend(NAME, &[]).await.map(drop),
                3..5 if resends => {
                    let number = known.progress.next_dead_letter + back % 4;
                    connectors.resend(NAME, &[number]).await.map(drop)
                }
                5..7 => connectors.pause(NAME).await,
                7..9 => {
                    connectors
                        .change(NAME, "", Consent::Withheld, |it| {
                            it.batch_messages = Some(length)
                        })
                        .await
                }
                9..13 if rewinds => {
                    let start = Start::Sequence(known.progress.next.saturating_sub(back));
                    connectors.rewind(NAME, start).await.map(drop)
                }
                _ => return,
            };
            tracing::info!("command {roll} for the connector: {answer:?}");
        });
    }
}

/// Waits until the connector has nothing left to send, and takes its rows and dead letters into the history.
pub fn await_rest(run: &mut Run) -> Result<(), Stuck> {
    if run.cluster.history.connector.is_none() {
        return Ok(());
    }
    let database = run.cluster.database.clone();
    run.until("the late requests", RECOVERY_MS, |_| database.is_idle())?;
    run.until("the last record of the journal", RECOVERY_MS, |_| {
        database.0.lock().journal.is_read()
    })?;
    run.cluster
        .history
        .violations
        .append(&mut database.0.lock().journal.violations);
    let reading = |engine: Arc<Engine>| {
        let connectors = handle(engine.clone(), &database);
        let database = database.clone();
        async move {
            loop {
                mend_last_messages(&engine, &connectors, &database).await;
                match settled(&connectors, &database).await {
                    Some(found) => return found,
                    None => tokio::time::sleep(Duration::from_millis(RETRY_MS)).await,
                }
            }
        }
    };
    let result = run
        .cluster
        .process(1)
        .map(|it| it.begin(reading))
        .unwrap_or_default();
    run.until("the last batch of the connector", 2 * RECOVERY_MS, |_| {
        result.get().is_some()
    })?;
    let Some((known, letters, rows)) = result.get().cloned() else {
        return Err(Stuck);
    };
    let history = run.cluster.history.connector.as_mut().ok_or(Stuck)?;
    let server = database.0.lock();
    (history.rows, history.refused, history.letters) = (rows, server.refused.clone(), letters);
    if server.is_plain && !server.was_resent {
        history.confirmed = server.confirmed.values().flatten().cloned().collect();
    }
    // A database gets its probes in transactions that are rolled back, so only a dead letter can come late. After a
    // probe of the newest message, one false refusal makes such a letter.
    let failures_min = if server.is_plain || server.misleads {
        1
    } else {
        2
    };
    let retried = server
        .unconfirmed
        .iter()
        .filter(|(_, count)| **count >= failures_min);
    history.retried = retried.map(|(sequence, _)| *sequence).collect();
    (history.progress, history.start) = (known.progress, known.connector.start);
    Ok(())
}

/// The position holds at bad messages that no new good one follows. The operator lets the database take those.
async fn mend_last_messages(
    engine: &Engine,
    connectors: &Connectors,
    database: &Database,
) -> Option<()> {
    let known = connectors.named(NAME)?;
    let next = known.progress.next;
    let read = engine
        .store
        .queues()
        .streams()
        .read(known.connector.stream?, next, READ)
        .await
        .ok()?;
    let mut server = database.0.lock();
    for entry in &read.entries {
        let message = Publication::parse(&entry.frame).ok()?.0;
        let item = Item::of(message.topic.as_bytes(), message.payload)?;
        let is_filtered =
            known.connector.definition.stream.is_some() && matches!(item, Item::Will(..));
        let is_kept =
            server.is_plain && server.rows.iter().any(|row| row.sequence == entry.sequence);
        (database::is_bad(item) || is_filtered || is_kept).then_some(())?;
    }
    read.at_end
        .then(|| server.mended_from = server.mended_from.min(next))
}

/// The connector, its letters and the rows, once the retries have brought all good messages, and none is under way.
async fn settled(
    connectors: &Connectors,
    database: &Database,
) -> Option<(Known, Vec<Letter>, Vec<Row>)> {
    let before = at_rest(connectors).await?.0;
    let rows = database.0.lock().rows.clone();
    tokio::time::sleep(Duration::from_millis(5 * RETRY_MS)).await;
    let after = at_rest(connectors).await?;
    let server = database.0.lock();
    let is_final = |letter: &Letter| {
        server.refused.contains(&letter.sequence)
            || before.progress.generation > 0
            || (server.is_plain && waits_for_operator(letter, &rows, &after.1))
    };
    let is_still = server.rows.len() == rows.len() && before == after.0;
    (is_still && after.1.iter().all(is_final)).then_some((before, after.1, rows))
}

/// Whether a target without transactions gets no retry of this letter: it is overtaken, or behind too many others.
pub fn waits_for_operator(letter: &Letter, rows: &[Row], letters: &[Letter]) -> bool {
    let topic = letter.item.topic();
    let newest = rows
        .iter()
        .filter(|row| row.item.topic() == topic)
        .map(|row| row.sequence)
        .max()
        .unwrap_or(0);
    let earlier = letters.iter().filter(|other| {
        other.item.topic() == topic && (newest..letter.sequence).contains(&other.sequence)
    });
    letter.sequence < newest || earlier.count() >= ROUND_FAILURES as usize
}

/// The connector, and the dead letters that wait.
async fn at_rest(connectors: &Connectors) -> Option<(Known, Vec<Letter>)> {
    connectors.caught_up().await.ok()?;
    let known = connectors.named(NAME)?;
    if known.lag > 0 || known.dead_letters_to_resend > 0 {
        tracing::debug!("the connector is not at rest: {known:?}");
        return None;
    }
    let (mut letters, mut next) = (Vec::new(), 1);
    loop {
        let batch = connectors.dead_letters(NAME, next, READ).await.ok()?;
        for entry in &batch.entries {
            let letter = DeadLetter::parse(entry).expect("a letter");
            let (topic, payload) = (letter.publication.topic, letter.publication.payload);
            let item = Item::of(topic.as_bytes(), payload).expect("a message of the fleet");
            letters.push(Letter {
                sequence: letter.sequence,
                item,
            });
        }
        if batch.at_end {
            return Some((known, letters));
        }
        next = batch.next;
    }
}
