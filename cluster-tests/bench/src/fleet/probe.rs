//! Measures how long connected clients wait, and how long the machine itself pauses meanwhile.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::task::JoinSet;

use super::client::{ANSWER_MAX, Client, Dialer, Received};
use crate::Failure;
use crate::packet::{Publish, Version};
use crate::times::Times;

/// The pause between two round trips, and before a new connection.
const INTERVAL: Duration = Duration::from_millis(10);
/// The sleep of the thread that watches the machine.
const NAP: Duration = Duration::from_millis(2);
/// The pause between two flushes of the thread that watches the disk.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);

/// The figures of a probe.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Waits {
    /// The median round trip.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The longest round trip. It includes the time to connect again.
    pub max_ms: f64,
    /// Round trips in which a client lost its connection, or its message was refused.
    pub breaks: u64,
    /// The longest delay of a thread that only sleeps. No broker can answer faster than that.
    pub machine_pause_ms: f64,
    /// The longest flush of a small file in the temporary folder. A round trip waits for flushes, too.
    pub flush_ms: f64,
}

/// A client with a persistent session on each broker. It publishes to itself with QoS 1, and waits for both the PUBACK
/// and the message. The clients are tasks of the current runtime, which must not be blocked.
pub struct Probe {
    clients: JoinSet<Result<(), Failure>>,
    tally: Arc<Tally>,
}

#[derive(Default)]
struct Tally {
    is_over: AtomicBool,
    times: Mutex<Times>,
    breaks: AtomicU64,
    pause_us: AtomicU64,
    flush_us: AtomicU64,
}

impl Probe {
    /// Returns after a first round trip on each broker, which does not count.
    ///
    /// # Errors
    /// When a broker does not serve within two minutes, or the temporary folder takes no file.
    pub async fn start(dialer: &Dialer) -> Result<Self, Failure> {
        let mut echoes = Vec::new();
        for &broker in &dialer.brokers {
            let mut echo = Echo {
                dialer: Dialer {
                    brokers: vec![broker],
                    ..dialer.clone()
                },
                id: format!("probe-{broker}"),
                client: None,
            };
            echo.round_trip().await?;
            echoes.push(echo);
        }
        let (mut clients, tally) = (JoinSet::new(), Arc::<Tally>::default());
        for echo in echoes {
            clients.spawn(echo.repeat(tally.clone()));
        }
        let of_thread = tally.clone();
        std::thread::spawn(move || watch_machine(&of_thread));
        let (of_thread, file) = (tally.clone(), tempfile::tempfile()?);
        std::thread::spawn(move || watch_disk(&of_thread, &file));
        Ok(Self { clients, tally })
    }

    /// Waits for the round trips that are under way.
    ///
    /// # Errors
    /// When a broker has not served for two minutes.
    pub async fn finish(mut self) -> Result<Waits, Failure> {
        self.tally.is_over.store(true, Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        let times = self.tally.times.lock().expect("no panic");
        let ms = |us: u64| us as f64 / 1e3;
        Ok(Waits {
            p50_ms: ms(times.percentile_us(0.5)),
            p99_ms: ms(times.percentile_us(0.99)),
            max_ms: ms(times.longest_us()),
            breaks: self.tally.breaks.load(Relaxed),
            machine_pause_ms: ms(self.tally.pause_us.load(Relaxed)),
            flush_ms: ms(self.tally.flush_us.load(Relaxed)),
        })
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.tally.is_over.store(true, Relaxed);
    }
}

fn watch_machine(tally: &Tally) {
    let mut before = Instant::now();
    while !tally.is_over.load(Relaxed) {
        std::thread::sleep(NAP);
        let now = Instant::now();
        let late = (now - before).saturating_sub(NAP);
        tally.pause_us.fetch_max(late.as_micros() as u64, Relaxed);
        before = now;
    }
}

fn watch_disk(tally: &Tally, file: &File) -> io::Result<()> {
    while !tally.is_over.load(Relaxed) {
        let begun = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        let us = begun.elapsed().as_micros() as u64;
        tally.flush_us.fetch_max(us, Relaxed);
        std::thread::sleep(FLUSH_INTERVAL);
    }
    Ok(())
}

/// One client. Its identifier is also its topic.
struct Echo {
    dialer: Dialer,
    id: String,
    client: Option<Client>,
}

impl Echo {
    async fn repeat(mut self, tally: Arc<Tally>) -> Result<(), Failure> {
        loop {
            let begun = Instant::now();
            let retries = self.round_trip().await?;
            let us = begun.elapsed().as_micros() as u64;
            tally.times.lock().expect("no panic").add(us);
            tally.breaks.fetch_add(retries.min(1), Relaxed);
            if tally.is_over.load(Relaxed) {
                return Ok(());
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the number of failed attempts.
    async fn round_trip(&mut self) -> Result<u64, Failure> {
        let (begun, mut retries) = (Instant::now(), 0);
        while let Err(reason) = self.attempt().await {
            if begun.elapsed() > ANSWER_MAX {
                return Err(format!("{}: {reason}", self.id).into());
            }
            retries += 1;
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(retries)
    }

    async fn attempt(&mut self) -> Result<(), Failure> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => {
                let hello = self.dialer.hello()?;
                let mut client = self.dialer.connect(0, &self.id, hello).await?;
                client.subscribe(std::slice::from_ref(&self.id)).await?;
                client
            }
        };
        // The time tells this message from an earlier one that the session still holds.
        let stamp = jiff::Timestamp::now().as_microsecond().to_be_bytes();
        let message = Publish {
            topic: self.id.as_bytes(),
            qos: 1,
            is_retained: false,
            id: 1,
            payload: &stamp,
        };
        let mut packet = Vec::new();
        message.write(Version::V5, &mut packet);
        client.send(&packet).await?;
        let (mut is_acknowledged, mut is_delivered) = (false, false);
        while !(is_acknowledged && is_delivered) {
            let received = client.receive().await?;
            is_acknowledged |= received == Received::Puback;
            is_delivered |= received == Received::Message(Some(stamp));
        }
        self.client = Some(client);
        Ok(())
    }
}
