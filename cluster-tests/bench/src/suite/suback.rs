//! The time to SUBACK on an idle broker, and while another client publishes large retained messages.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::Failure;
use super::broker::Broker;
use super::client::Client;
use super::report::Part;
use super::rounds::Bench;
use crate::times::Times;

/// The scenario without other clients.
pub(super) const IDLE: &str = "idle";
/// The scenario with a publisher of large messages.
pub(super) const LARGE: &str = "large retained messages";

/// Leaves space for the header within the default `mqtt.max_packet_size`.
const PAYLOAD_BYTES: usize = (1 << 20) - 64;
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn measure(bench: &mut Bench<'_>, broker: &Broker) -> Result<(), Failure> {
    let (name, duration) = (broker.name(), bench.options.duration * 2);
    eprintln!("failover: SUBACK of {name}");
    let running = broker.start().await?;
    let nodes = running.mqtt();
    for round in 0..bench.options.rounds {
        // Both clients use one node, where they share the most. Each node has its turn, the leader and the followers.
        let node = nodes[round % nodes.len()];
        let idle = subscribe(node, duration).await?;
        bench.report.add((Part::Failover, IDLE, &name), idle);
        // On the subscriber's thread, writing a large message would count as time to SUBACK.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let publishing =
            tokio::task::spawn_blocking(move || runtime.block_on(publish(node, duration)));
        let loaded = subscribe(node, duration).await;
        let (loaded, rate) = (loaded?, ("published_per_s", publishing.await??));
        bench.report.add(
            (Part::Failover, LARGE, &name),
            loaded.into_iter().chain([rate]),
        );
    }
    Ok(())
}

/// The times to SUBACK of one client that keeps subscribing.
pub(super) async fn subscribe(
    node: SocketAddr,
    duration: Duration,
) -> Result<[(&'static str, f64); 2], Failure> {
    let mut client = Client::open(node).await?;
    client.connect("subscriber").await?;
    let (mut times, end) = (Times::default(), Instant::now() + duration);
    for (filter, qos) in changes().take_while(|_| Instant::now() < end) {
        let suback = client.subscribe_with_qos(&filter, qos).await?;
        times.add(suback.as_micros() as u64);
    }
    let ms = |share| times.percentile_us(share) as f64 / 1_000.0;
    Ok([("suback_p50_ms", ms(0.5)), ("suback_p99_ms", ms(0.99))])
}

/// Endless subscriptions to a few filters. Each filter returns with another QoS, because a SUBSCRIBE that changes nothing
/// is answered without a commit.
fn changes() -> impl Iterator<Item = (String, u8)> {
    let round = |qos| (0..100).map(move |number| (format!("suback/{number}"), qos));
    [1, 0].into_iter().cycle().flat_map(round)
}

/// Returns the messages per second. Waits for each PUBACK, so a broker that takes longer than the interval gets the
/// messages back to back.
async fn publish(node: SocketAddr, duration: Duration) -> Result<f64, Failure> {
    let mut client = Client::open(node).await?;
    client.connect("camera").await?;
    let packet = Client::retained("picture", &vec![b'x'; PAYLOAD_BYTES]);
    let (mut ticks, begun) = (tokio::time::interval(PUBLISH_INTERVAL), Instant::now());
    let mut published = 0;
    ticks.tick().await;
    while begun.elapsed() < duration {
        client.publish(&packet).await?;
        published += 1;
        ticks.tick().await;
    }
    Ok(f64::from(published) / begun.elapsed().as_secs_f64())
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn each_subscribe_changes_the_session_and_the_session_stays_small() {
        let mut session = HashMap::new();
        for (filter, qos) in changes().take(1_000) {
            assert_ne!(session.insert(filter, qos), Some(qos));
        }
        assert_eq!(session.len(), 100);
    }
}
