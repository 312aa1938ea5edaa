//! The cost of a quiet node, of a device's visit, of a connection, and of a retained message.

use tokio::process::Child;

use super::nodes::{Contender, Secure, tls_address};
use super::watch::{busy_cores, counted_bytes, largest_bytes, usage};
use super::{Run, Table, number};
use crate::Failure;
use crate::fleet::{Certificate, KeyExchange, topic_of};
use crate::suite::broker::Running;
use crate::suite::machine::slab_bytes;
use crate::suite::numbers::exact;
use crate::suite::rounds::list;

/// Handshakes that are under way at once, when devices come as fast as the broker admits them.
pub(super) const HANDSHAKES_AT_ONCE: usize = 64;
const PAYLOAD_BYTES: usize = 64;
/// A retained message is so much cheaper than a connection that more are needed for the resolution of `/proc`.
const RETAINED_PER_CLIENT: u64 = 10;

pub(super) async fn quiet(run: &mut Run<'_, '_>, who: &Contender) -> Result<(), Failure> {
    let table = Table {
        title: "A quiet node".into(),
        devices: 0,
    };
    let mut brokers = Vec::new();
    for &nodes in who.sizes() {
        brokers.push((nodes, who.start(nodes, None).await?));
    }
    run.rest().await;
    for (nodes, running) in &brokers {
        let figures = [(format!("quiet_{nodes}_mb"), largest_bytes(running)? / 1e6)];
        run.record(&table, who, &figures)?;
    }
    Ok(())
}

/// The processor time of all nodes for each of `count` things that the generator does, microseconds.
async fn cost_us(
    run: &Run<'_, '_>,
    running: &Running,
    arguments: &str,
    count: u64,
) -> Result<f64, Failure> {
    let before = usage(running)?;
    run.generate(arguments).await?;
    // Followers finish their part later than the leader answers.
    let aftermath = run.time(0.2);
    let until_answer_s = usage(running)?.cpu_s - before.cpu_s;
    let later_s = busy_cores(&running.processes(), aftermath).await? * aftermath.as_secs_f64();
    Ok((until_answer_s + later_s) * 1e6 / count as f64)
}

pub(super) async fn visits(run: &mut Run<'_, '_>, who: &Contender) -> Result<(), Failure> {
    let devices = run.bench.options.clients as u64;
    let table = Table {
        title: format!(
            "{} devices with persistent sessions come and go, without TLS",
            exact(devices)
        ),
        devices,
    };
    for &nodes in who.sizes() {
        let running = who.start(nodes, None).await?;
        let (brokers, topic) = (list(&running.mqtt()), topic_of('%'));
        let create_us = cost_us(
            run,
            &running,
            &format!("create {brokers} {devices}"),
            devices,
        )
        .await?;
        let publish = format!("publish {brokers} {topic} {devices} {PAYLOAD_BYTES}");
        let queue_us = cost_us(run, &running, &publish, devices).await?;
        let return_us = cost_us(
            run,
            &running,
            &format!("collect {brokers} {devices} 1"),
            devices,
        )
        .await?;
        let figures = [
            (format!("create_{nodes}_us"), create_us),
            (format!("queue_{nodes}_us"), queue_us),
            (format!("return_{nodes}_us"), return_us),
        ];
        run.record(&table, who, &figures)?;
    }
    Ok(())
}

pub(super) async fn retained(run: &mut Run<'_, '_>, who: &Contender) -> Result<(), Failure> {
    let count = run.bench.options.clients as u64 * RETAINED_PER_CLIENT;
    let table = Table {
        title: format!(
            "{} retained messages of {PAYLOAD_BYTES} bytes, QoS 1",
            exact(count)
        ),
        devices: count,
    };
    for &nodes in who.sizes() {
        let running = who.start(nodes, None).await?;
        let broker = running.first_mqtt();
        let publish = format!("publish {broker} fleet/%/state {count} {PAYLOAD_BYTES} --retain");
        let retain_us = cost_us(run, &running, &publish, count).await?;
        run.record(&table, who, &[(format!("retain_{nodes}_us"), retain_us)])?;
    }
    Ok(())
}

pub(super) async fn connections(run: &mut Run<'_, '_>, who: &Contender) -> Result<(), Failure> {
    let (devices, key_exchange) = (
        run.bench.options.clients as u64,
        run.options.key_exchange.name(),
    );
    let table = Table {
        title: format!(
            "{} idle connections to one node; TLS 1.3 with {key_exchange} and a P-256 certificate",
            exact(devices)
        ),
        devices,
    };
    let few = devices.div_ceil(10);
    for kind in ["tcp", "tls"] {
        let secure = Secure {
            files: &run.files,
            certificate: Certificate::P256,
            has_logins: false,
        };
        let running = who.start(1, Some(secure)).await?;
        let target = match kind {
            "tls" => format!("{} --key-exchange {key_exchange}", tls_address(&running)),
            _ => running.first_mqtt().to_string(),
        };
        // The first connections also pay for buffers and threads that all share.
        let _first = connect(run, &running, &target, devices, few).await?;
        let before = Memory::read(run, who, &running).await?;
        let (connect_us, _held) = connect(run, &running, &target, 0, devices).await?;
        let after = Memory::read(run, who, &running).await?;
        let each = |before: f64, after: f64| (after - before) / devices as f64;
        let mut figures = vec![(format!("{kind}_us"), connect_us)];
        if kind == "tls" {
            figures.push((
                "tls_bytes".into(),
                each(before.resident_bytes, after.resident_bytes),
            ));
            // Both ends of each connection are on this machine.
            figures.push((
                "socket_bytes".into(),
                each(before.slab_bytes, after.slab_bytes) / 2.0,
            ));
            let counted = before.counted_bytes.zip(after.counted_bytes);
            figures.extend(
                counted.map(|(before, after)| ("tls_counted_bytes".into(), each(before, after))),
            );
            let target = format!(
                "{} --key-exchange {}",
                tls_address(&running),
                KeyExchange::P384.name()
            );
            figures.push((
                "p384_us".into(),
                connect(run, &running, &target, devices + few, few).await?.0,
            ));
        }
        run.record(&table, who, &figures)?;
    }
    Ok(())
}

/// Returns the processor time for each connection in microseconds, and the process that holds the connections.
async fn connect(
    run: &Run<'_, '_>,
    running: &Running,
    target: &str,
    first: u64,
    count: u64,
) -> Result<(f64, Child), Failure> {
    let before = usage(running)?;
    let options = format!("--first {first} --clean --window {HANDSHAKES_AT_ONCE} --hold 3600");
    let (figures, held) = run
        .generate(&format!("storm {target} {count} {options}"))
        .await?;
    if number(&figures, "connected")? < count as f64 {
        return Err(format!("some clients are not connected: {figures}").into());
    }
    Ok((
        (usage(running)?.cpu_s - before.cpu_s) * 1e6 / count as f64,
        held,
    ))
}

/// The memory of a single node at rest.
struct Memory {
    resident_bytes: f64,
    /// Objects of the kernel, on the whole machine.
    slab_bytes: f64,
    /// The account of its connections.
    counted_bytes: Option<f64>,
}

impl Memory {
    async fn read(run: &Run<'_, '_>, who: &Contender, running: &Running) -> Result<Self, Failure> {
        run.rest().await;
        Ok(Self {
            resident_bytes: largest_bytes(running)?,
            slab_bytes: slab_bytes()? as f64,
            counted_bytes: match who.is_raftmq() {
                true => counted_bytes(running, "connections").await?,
                false => None,
            },
        })
    }
}
