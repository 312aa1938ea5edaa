//! Devices arrive and stay connected. A device that is refused, or has waited too long, tries again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::client::{Client, Dialer, Tls};
use super::client_id;
use crate::Failure;
use crate::times::Times;
use crate::usage::Usage;

/// The shortest time between the beginnings of two attempts, so that a closed port causes no busy loop.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(100);
/// Open files of the process beside its connections.
const OTHER_FILES: u64 = 50;

/// The arrival of some devices.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Storm {
    pub(super) devices: Range<u64>,
    /// Devices that try to connect at the same time.
    pub(super) window: usize,
    /// The time between the first attempts of two devices.
    pub(super) interval: Duration,
    /// The time after which a device gives up an attempt.
    pub(super) patience: Duration,
    /// The time after which all devices stop trying.
    pub(super) limit: Duration,
    /// How long the connections stay open after the figures are printed.
    pub(super) hold: Duration,
}

/// The data that all devices share.
struct Crowd {
    dialer: Dialer,
    patience: Duration,
    window: Semaphore,
    /// Failed attempts by their reason.
    failures: Mutex<BTreeMap<String, u64>>,
}

impl Storm {
    pub(super) async fn run(&self, dialer: &Dialer) -> Result<(), Failure> {
        let count = self.devices.end - self.devices.start;
        if let Some(limit) = getrlimit(Resource::Nofile).current
            && limit < count + OTHER_FILES
        {
            return Err(format!(
                "{count} devices need more than {limit} open files: raise ulimit -Hn"
            )
            .into());
        }
        let crowd = Arc::new(Crowd {
            dialer: dialer.clone(),
            patience: self.patience,
            window: Semaphore::new(self.window),
            failures: Mutex::default(),
        });
        // Real devices compute their keys in parallel, so that work precedes the start.
        let hellos = self.devices.clone().map(|_| dialer.hello());
        let hellos = hellos.collect::<Result<Vec<_>, _>>()?;
        let (begun, mut arrivals) = (Instant::now(), JoinSet::new());
        for ((device, hello), place) in self.devices.clone().zip(hellos).zip(0_u32..) {
            let arrival = crowd
                .clone()
                .arrive(device, hello, begun + self.interval * place);
            arrivals.spawn(timeout_at(begun + self.limit, arrival));
        }
        let (mut clients, mut times, mut at_first_attempt) = (Vec::new(), Times::default(), 0);
        while let Some(arrival) = arrivals.join_next().await {
            if let Ok(arrival) = arrival? {
                let (client, retries) = arrival?;
                times.add(begun.elapsed().as_micros() as u64);
                at_first_attempt += u64::from(retries == 0);
                clients.push(client);
            }
        }
        let seconds = begun.elapsed().as_secs_f64();
        clients.retain_mut(|client| match client.end() {
            Some(reason) => {
                crowd.count_failure(format!("after CONNACK: {reason}"));
                false
            }
            None => true,
        });
        let figures = json!({
            "devices": count,
            "connected": clients.len(),
            "at_first_attempt": at_first_attempt,
            "failures": *crowd.failures.lock().expect("no panic"),
            "median_seconds": times.percentile_us(0.5) as f64 / 1e6,
            "seconds": seconds,
            "own_cpu_seconds": Usage::of(&[std::process::id()])?.cpu_s,
        });
        println!("{figures}");
        tokio::time::sleep(self.hold).await;
        match count - clients.len() as u64 {
            0 => Ok(()),
            outside => Err(format!("{outside} of {count} devices are not connected").into()),
        }
    }
}

impl Crowd {
    fn count_failure(&self, reason: String) {
        let mut failures = self.failures.lock().expect("no panic");
        *failures.entry(reason).or_default() += 1;
    }

    /// Returns the connection, and the number of failed attempts.
    async fn arrive(
        self: Arc<Self>,
        device: u64,
        mut hello: Tls,
        due: Instant,
    ) -> Result<(Client, u64), Failure> {
        sleep_until(due).await;
        let _place = self.window.acquire().await?;
        let (id, mut retries) = (client_id(device), 0);
        loop {
            let begun = Instant::now();
            let attempt = self.dialer.connect(device + retries, &id, hello);
            let reason = match timeout(self.patience, attempt).await {
                Ok(Ok(client)) => return Ok((client, retries)),
                Ok(Err(reason)) => reason.to_string(),
                Err(_) => "gave up".to_owned(),
            };
            self.count_failure(reason);
            retries += 1;
            sleep_until(begun + ATTEMPT_INTERVAL).await;
            hello = self.dialer.hello()?;
        }
    }
}
