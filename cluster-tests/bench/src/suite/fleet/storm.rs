//! Devices with TLS and passwords arrive at one node: first evenly, then all at once.

use serde_json::Value;

use super::costs::HANDSHAKES_AT_ONCE;
use super::nodes::{Contender, Secure, tls_address};
use super::watch::{Figures, figures_of, usage};
use super::{Run, Table, number};
use crate::Failure;
use crate::fleet::{Certificate, Dialer, Probe};
use crate::suite::numbers::exact;

/// A storm is ended after this multiple of the time of the even arrival, but no earlier than after `LIMIT_SECONDS_MIN`.
const LIMIT_FACTOR: f64 = 3.0;
const LIMIT_SECONDS_MIN: f64 = 20.0;

pub(super) async fn measure(
    run: &mut Run<'_, '_>,
    who: &Contender,
    nodes: u16,
) -> Result<(), Failure> {
    let (devices, key_exchange) = (run.options.storm, run.options.key_exchange.name());
    let place = if nodes == 1 {
        "a single node"
    } else {
        "one of three nodes"
    };
    let table = Table {
        title: format!(
            "{} devices arrive at {place}; TLS 1.3 with {key_exchange} and RSA 2048, and passwords",
            exact(devices)
        ),
        devices,
    };
    let (even, figures) = arrive(
        run,
        who,
        nodes,
        "even",
        &format!("--window {HANDSHAKES_AT_ONCE}"),
    )
    .await?;
    if number(&even, "connected")? < devices as f64 {
        return Err(
            format!("some devices are not connected, although they came evenly: {even}").into(),
        );
    }
    run.record(&table, who, &figures)?;
    let even_s = number(&even, "seconds")?;
    let limit = format!("--limit {}", (LIMIT_FACTOR * even_s).max(LIMIT_SECONDS_MIN));
    let (storm, mut figures) = arrive(run, who, nodes, "storm", &limit).await?;
    eprintln!("{}: failed attempts: {}", who.name, storm["failures"]);
    figures.extend([
        ("storm_factor".into(), number(&storm, "seconds")? / even_s),
        ("storm_connected_count".into(), number(&storm, "connected")?),
        (
            "storm_first_count".into(),
            number(&storm, "at_first_attempt")?,
        ),
    ]);
    run.record(&table, who, &figures)
}

/// Uses a new broker, which remembers no password. Returns the output of the generator, and the figures of the row.
async fn arrive(
    run: &Run<'_, '_>,
    who: &Contender,
    nodes: u16,
    row: &str,
    pace: &str,
) -> Result<(Value, Figures), Failure> {
    let secure = Secure {
        files: &run.files,
        certificate: Certificate::Rsa2048,
        has_logins: true,
    };
    let running = who.start(nodes, Some(secure)).await?;
    let dialer = Dialer::plain(vec![running.first_mqtt()]);
    if !dialer.refuses_strangers().await? {
        return Err("the broker does not check passwords".into());
    }
    let (devices, key_exchange) = (run.options.storm, run.options.key_exchange.name());
    let target = tls_address(&running);
    let arguments = format!(
        "storm {target} {devices} --key-exchange {key_exchange} --logins --hold 3600 {pace}"
    );
    let probe = Probe::start(&dialer).await?;
    let before = usage(&running)?;
    let (output, _held) = run.generate(&arguments).await?;
    let cpu_us = (usage(&running)?.cpu_s - before.cpu_s) * 1e6 / devices as f64;
    let mut figures = figures_of(row, &probe.finish().await?);
    figures.push((format!("{row}_s"), number(&output, "seconds")?));
    figures.push((format!("{row}_{nodes}_us"), cpu_us));
    Ok((output, figures))
}
