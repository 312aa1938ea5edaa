//! Writes the history of clients to its [files](super::client_files), and answers from them. While the files are off or
//! fail, the answers come from the engine's memory.

use super::client_files::{ClientFiles, EVENTS, LOSSES};
use raftmq_engine::{Engine, stored_name};
use raftmq_proto::v1::{
    ClientEvent, ClientEventKind as Kind, ClientHistoryReply, StoredClientEvents, StoredTraffic,
};
use raftmq_telemetry::clock::wall_clock_ms;
use std::{cmp::Reverse, io, path::Path, sync::Arc, time::Duration};
use tokio::{sync::Mutex, task::spawn_blocking};

/// Old rows leave the disk within this part of their lifetime.
const TIDY_PARTS: u32 = 24;
const TIDY_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The least time between two batches.
const WRITE_PAUSE: Duration = Duration::from_millis(500);
/// The time between two writes of the largest publishers.
const TRAFFIC_INTERVAL: Duration = Duration::from_secs(60);
/// The most logins in one answer. The newest stay.
const LOGINS_MAX: usize = 10_000;
/// The longest wait of a question for a slow disk.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct ClientHistory {
    engine: Arc<Engine>,
    files: Arc<ClientFiles>,
    /// `node.client_history`.
    lifetime: Duration,
    /// Held during each use of the files.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Whether the folder exists, and its files end with whole frames.
    is_open: bool,
    /// The time of the last failed write, unless the files have been told of that gap.
    failed_at_ms: Option<u64>,
    /// The content of the file of the largest publishers. `None`: it is not read yet.
    traffic: Option<StoredTraffic>,
}

impl ClientHistory {
    pub fn new(engine: Arc<Engine>, data_dir: &Path, lifetime: Duration) -> ClientHistory {
        ClientHistory {
            engine,
            files: Arc::new(ClientFiles::new(data_dir)),
            lifetime,
            state: Mutex::default(),
        }
    }

    /// Runs until the node has ended.
    pub async fn keep(&self) {
        let saving = async {
            loop {
                self.save().await;
                tokio::time::sleep(WRITE_PAUSE).await;
                self.engine.events.history_changed.notified().await;
            }
        };
        let tidying = async {
            while !self.lifetime.is_zero() {
                tokio::time::sleep((self.lifetime / TIDY_PARTS).max(TIDY_INTERVAL_MIN)).await;
                // A failure shows at the next write.
                let _ = self.tidy(&mut *self.state.lock().await).await;
            }
        };
        let ranking = async {
            loop {
                self.save_traffic().await;
                tokio::time::sleep(TRAFFIC_INTERVAL).await;
            }
        };
        let mut ended = self.engine.ended.clone();
        tokio::select! {
            _ = futures::future::join3(saving, tidying, ranking) => {}
            _ = ended.wait_for(|end| *end) => {}
        }
    }

    /// Writes all that is not on disk yet, before the node ends.
    pub async fn finish(&self) {
        self.save().await;
        self.save_traffic().await;
    }

    /// Writes the largest publishers if they have changed. The first call restores those of the previous process.
    async fn save_traffic(&self) {
        let mut state = self.state.lock().await;
        let traffic = &self.engine.events.traffic;
        if self.lifetime.is_zero() {
            return;
        }
        if state.traffic.is_none() {
            let stored = self
                .with_files(ClientFiles::traffic)
                .await
                .unwrap_or_default();
            traffic.restore(&stored, wall_clock_ms());
            state.traffic = Some(stored);
        }
        let present = traffic.stored();
        if state.traffic.as_ref() != Some(&present) {
            let written = self.with_files(|files| files.write_traffic(&present).map(|()| present));
            // A failure shows in the writes of the events, too.
            if let Ok(written) = written.await {
                state.traffic = Some(written);
            }
        }
    }

    /// Writes all events so far. Returns whether the files have them.
    async fn save(&self) -> bool {
        let mut state = self.state.lock().await;
        let batch = self.engine.take_unsaved_history().await;
        match self.write(&mut state, batch).await {
            Ok(()) => state.failed_at_ms = None,
            Err(error) => {
                if state.failed_at_ms.replace(wall_clock_ms()).is_none() {
                    let folder = self.files.folder().display();
                    tracing::warn!(%folder, %error, "cannot write the history of clients; it will have a gap");
                }
            }
        }
        state.failed_at_ms.is_none() && !self.lifetime.is_zero()
    }

    async fn write(&self, state: &mut State, mut batch: StoredClientEvents) -> io::Result<()> {
        if self.lifetime.is_zero() {
            if !std::mem::replace(&mut state.is_open, true) {
                self.with_files(ClientFiles::delete).await?;
            }
            return Ok(());
        }
        if !state.is_open {
            if self.with_files(ClientFiles::gap_ms).await? == 0 {
                let first_ms = batch.events.iter().map(|event| event.first_at_ms).min();
                batch.forgotten_ms = batch
                    .forgotten_ms
                    .max(first_ms.unwrap_or_else(wall_clock_ms));
            }
            self.tidy(state).await?;
        }
        batch.forgotten_ms = batch.forgotten_ms.max(state.failed_at_ms.unwrap_or(0));
        if batch == StoredClientEvents::default() {
            return Ok(());
        }
        let since_ms = self.since_ms();
        self.with_files(move |files| files.append(batch, since_ms))
            .await
    }

    async fn tidy(&self, state: &mut State) -> io::Result<()> {
        let since_ms = self.since_ms();
        let tidy_all = move |files: &ClientFiles| {
            let mut names = EVENTS.all_files().chain(LOSSES.all_files());
            names.try_for_each(|name| files.tidy(&name, since_ms, wall_clock_ms()))
        };
        let tidied = self.with_files(tidy_all).await;
        state.is_open = tidied.is_ok();
        tidied
    }

    /// The time of the oldest rows that still last.
    fn since_ms(&self) -> u64 {
        wall_clock_ms().saturating_sub(self.lifetime.as_millis() as u64)
    }

    async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ClientFiles) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let files = self.files.clone();
        spawn_blocking(move || work(&files)).await?
    }

    /// The wanted rows of these files. `None`: the files are off, fail or are slow.
    async fn read(
        self: &Arc<Self>,
        names: Vec<String>,
        is_wanted: impl Fn(&ClientEvent) -> bool + Send + 'static,
    ) -> Option<ClientHistoryReply> {
        let since_ms = self.since_ms();
        let read_all = move |files: &ClientFiles| {
            let mut all = ClientHistoryReply {
                events: Vec::new(),
                complete_since_ms: since_ms.max(files.gap_ms()?),
            };
            for name in names {
                let rows = files.read(&name, since_ms, &is_wanted)?;
                all.complete_since_ms = all.complete_since_ms.max(rows.forgotten_ms);
                all.events.extend(rows.events);
                keep_newest(&mut all);
            }
            Ok(all)
        };
        // A write must not end with its question, so it has a task of its own. A reader needs no lock, because each file
        // is replaced at once, and a frame counts only when it is whole.
        let own = self.clone();
        let reading = tokio::spawn(async move {
            own.save().await.then_some(())?;
            own.with_files(read_all).await.ok()
        });
        tokio::time::timeout(READ_TIMEOUT, reading)
            .await
            .ok()?
            .ok()?
    }

    /// `None`: the node stops.
    pub async fn of_client(self: &Arc<Self>, client_id: String) -> Option<ClientHistoryReply> {
        let own = stored_name(&client_id);
        let mut names = vec![EVENTS.file_of(&own), LOSSES.file_of(&own)];
        if !names.contains(&LOSSES.file_of("")) {
            names.push(LOSSES.file_of(""));
        }
        let is_wanted = move |row: &ClientEvent| row.client_id == own || is_of_many(row);
        let stored = self.read(names, is_wanted).await;
        let in_memory = self.engine.client_history(client_id.clone()).await?;
        let Some(mut stored) = stored else {
            return Some(in_memory);
        };
        let concerns_client = |row: &ClientEvent| {
            let mut topics = row.topics.iter();
            !is_of_many(row) || topics.any(|topic| self.engine.subscribes_to(&client_id, topic))
        };
        stored.events.retain(concerns_client);
        for row in &mut stored.events {
            if row.kind() == Kind::Unspecified {
                stored.complete_since_ms = stored.complete_since_ms.max(row.last_at_ms);
            }
            complete_from_memory(row, &in_memory.events);
        }
        Some(stored)
    }

    /// The logins and refusals with a user name. `None`: the node stops.
    pub async fn of_user(self: &Arc<Self>, user: String) -> Option<ClientHistoryReply> {
        let name = stored_name(&user);
        let is_wanted = move |row: &ClientEvent| row.username == name && is_attempt(row);
        if let Some(stored) = self.read(EVENTS.all_files().collect(), is_wanted).await {
            return Some(stored);
        }
        let mut in_memory = self.engine.user_history(user.into()).await?;
        in_memory.events.retain(is_attempt);
        keep_newest(&mut in_memory);
        Some(in_memory)
    }
}

fn is_attempt(row: &ClientEvent) -> bool {
    matches!(row.kind(), Kind::Connected | Kind::Refused)
}

/// Whether the row has the losses of many subscribers of its topic.
fn is_of_many(row: &ClientEvent) -> bool {
    row.kind() == Kind::MessagesLost && row.client_id.is_empty()
}

fn keep_newest(all: &mut ClientHistoryReply) {
    if all.events.len() > LOGINS_MAX {
        all.events.sort_by_key(|row| Reverse(row.last_at_ms));
        all.complete_since_ms = all.complete_since_ms.max(all.events[LOGINS_MAX].last_at_ms);
        all.events.truncate(LOGINS_MAX);
    }
}

/// Restores an unknown user name, which the files may not have.
fn complete_from_memory(row: &mut ClientEvent, in_memory: &[ClientEvent]) {
    let is_same =
        |event: &&ClientEvent| (event.kind, event.last_at_ms) == (row.kind, row.last_at_ms);
    if row.kind() == Kind::Refused
        && row.username.is_empty()
        && let Some(event) = in_memory.iter().find(is_same)
    {
        row.username.clone_from(&event.username);
        row.reason.clone_from(&event.reason);
    }
}
