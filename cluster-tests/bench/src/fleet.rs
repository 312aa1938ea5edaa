//! The generator of fleets: many devices with TLS, logins and persistent sessions, most of them offline.
//!
//! Device `n` has the client identifier `device-n`, and subscribes to `fleet/n/cmd` and `fleet/all` with QoS 1. All
//! clients speak MQTT 5. [`USAGE`] lists the commands.

mod client;
mod files;
mod import;
mod options;
mod probe;
mod publish;
mod storm;
mod tls;
mod visits;

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

pub use client::Dialer;
pub use files::{Certificate, Files};
pub use options::{FLAGS, Options, USAGE};
pub use probe::{Probe, Waits};
pub use tls::KeyExchange;

use crate::Failure;
use options::Command;

/// The topic to which all devices subscribe.
pub const TOPIC_OF_ALL: &str = "fleet/all";

/// The client identifier of a device, which is also its user name.
fn client_id(device: u64) -> String {
    format!("device-{device}")
}

fn password(user: &str) -> String {
    format!("secret-of-{user}")
}

/// The topic of one device.
#[must_use]
pub fn topic_of(device: impl std::fmt::Display) -> String {
    format!("fleet/{device}/cmd")
}

fn filters(device: u64) -> [String; 2] {
    [topic_of(device), TOPIC_OF_ALL.to_owned()]
}

/// Runs a command, and prints its figures as one line of JSON.
///
/// # Errors
/// When a broker refuses or loses something, or some devices of a storm stay outside.
pub async fn run(options: &Options) -> Result<(), Failure> {
    let (dialer, begun) = (&options.dialer, Instant::now());
    let mut figures = match &options.command {
        Command::Files(folder, devices) => {
            Files::write(folder, devices.clone())?;
            json!({"users": devices.end - devices.start})
        }
        Command::Import(devices, qos, expiry_ms) => {
            import::run(&dialer.brokers, devices.clone(), *qos, *expiry_ms).await?
        }
        Command::Visit(visits) => visits.run(dialer).await?,
        Command::Publish(messages) => messages.publish(dialer).await?,
        Command::Storm(storm) => return storm.run(dialer).await,
        Command::Probe(duration) => probe_for(dialer, *duration).await?,
    };
    figures["seconds"] = begun.elapsed().as_secs_f64().into();
    println!("{figures}");
    Ok(())
}

/// Probes until the time is over, or until SIGTERM.
async fn probe_for(dialer: &Dialer, duration: Duration) -> Result<Value, Failure> {
    let mut terminated = signal(SignalKind::terminate())?;
    let probe = Probe::start(dialer).await?;
    tokio::select! {
        () = tokio::time::sleep(duration) => {}
        _ = terminated.recv() => {}
    }
    Ok(serde_json::to_value(probe.finish().await?)?)
}
