//! The task of one internal client that listens for replies. Its end fails all requests that wait.

use super::{Matching, Order, topics::Topics};
use raftmq_config::QueueLength;
use raftmq_engine::{Engine, local_client};
use raftmq_mqtt::codec::{Connect, ConnectProperties, PACKET_SIZE_MAX, Packet, Version};
use raftmq_net::mqtt_client::{Broken, SessionEnd, Wire};
use raftmq_plugin_api::LocalClient;
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    num::NonZeroU16,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

/// The listener under which operators see the client.
const LISTENER: &str = "http";
const TICK: Duration = Duration::from_secs(1);

static ENDED: LogLimit = LogLimit::new(1);

pub(super) async fn run(
    engine: Arc<Engine>,
    matching: Matching,
    mut orders: mpsc::UnboundedReceiver<Order>,
) {
    if let Err(Broken(why)) = serve(&engine, matching, &mut orders).await
        && ENDED.admit(Instant::now()).is_some()
    {
        tracing::info!(
            why,
            "the client that listens for the replies to HTTP requests has ended"
        );
    }
}

async fn serve(
    engine: &Engine,
    matching: Matching,
    orders: &mut mpsc::UnboundedReceiver<Order>,
) -> Result<(), Broken> {
    let lost = |error: std::io::Error| Broken(error.to_string());
    let client_id = &matching.client_id(engine.node_id);
    let client = LocalClient {
        client_id,
        listener: LISTENER,
        queue_length: QueueLength::Auto,
        queues_qos_0: None,
    };
    let stream = local_client::connect(engine, &client).map_err(lost)?;
    let mut wire = Wire::new(Box::new(stream), Version::V5, PACKET_SIZE_MAX);
    let mut topics = Topics::new(matching, Instant::now());
    // A client need not wait for CONNACK (§3.1.4).
    topics.put(&Packet::Connect(Connect {
        version: Version::V5,
        is_bridge: false,
        clean_start: true,
        keep_alive: 0,
        client_id,
        will: None,
        user_name: None,
        password: None,
        properties: ConnectProperties {
            receive_maximum: Some(NonZeroU16::MAX),
            ..ConnectProperties::default()
        },
    }))?;
    let mut ticks = tokio::time::interval(TICK);
    loop {
        wire.outgoing.put(&mut topics.out);
        tokio::select! {
            biased;
            sent = wire.outgoing.send(), if wire.outgoing.has_more() => sent.map_err(lost)?,
            order = orders.recv() => match order {
                Some(order) => topics.handle_order(order, Instant::now())?,
                None => break,
            },
            _ = ticks.tick() => {
                if !topics.handle_tick(Instant::now())? {
                    break;
                }
            }
            received = wire.incoming.receive() => {
                received.map_err(lost)?;
                wire.packets(&mut topics, |_| true, Topics::handle_packet)?;
            }
        }
    }
    orders.close();
    wire.disconnect(SessionEnd::AtExpiry).await;
    Ok(())
}
