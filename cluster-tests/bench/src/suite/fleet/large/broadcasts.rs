//! Messages for all sessions of a fleet.

use serde_json::Value;

use super::super::watch::{Figures, largest_bytes};
use super::Fleet;
use crate::Failure;
use crate::fleet::TOPIC_OF_ALL;
use crate::suite::broker::Running;
use crate::suite::http;
use crate::suite::rounds::{CLUSTER_NODES, list};

/// The queues of this size take two or three broadcasts.
const SHORT_BYTES_PER_DEVICE: u64 = 200;
const SHORT_BROADCASTS: u64 = 5;

impl Fleet<'_, '_, '_> {
    pub(super) async fn broadcast(&self, running: &Running) -> Result<Figures, Failure> {
        let watch = self.watch(running).await?;
        self.publish_to_all(running, 1).await?;
        self.call_witnesses(running, 1).await?;
        let mut figures = watch.finish("broadcast").await?;
        figures.push(("broadcast_mb".into(), largest_bytes(running)? / 1e6));
        let watch = self.watch(running).await?;
        self.publish_to_all(running, 0).await?;
        figures.extend(watch.finish("broadcast_qos_0").await?);
        Ok(figures)
    }

    /// The sessions subscribe with QoS 0, and their queues keep such messages.
    pub(super) async fn sweep(&self) -> Result<Figures, Failure> {
        let mut running = self.import("mqtt.queue_qos0=true", 0).await?;
        let watch = self.watch(&running).await?;
        self.publish_to_all(&running, 1).await?;
        self.publish_to_all(&running, 0).await?;
        let (api, expected) = (running.http()[0], 2 * self.table.devices);
        let all_queued = async || {
            let sums: Value = serde_json::from_str(&http::get(api, "/api/v1/stats/sum").await?)?;
            match sums["stats"]["message_queues.count"].as_u64() {
                Some(queued) if queued == expected => Ok(()),
                queued => Err(format!("{queued:?} of {expected} messages are queued").into()),
            }
        };
        running.until(all_queued).await?;
        let figures = watch.finish("sweep").await?;
        self.call_witnesses(&running, 2).await?;
        Ok(figures)
    }

    /// The broadcasts exceed the memory of the queues.
    pub(super) async fn shortage(&self) -> Result<Figures, Failure> {
        let bytes = SHORT_BYTES_PER_DEVICE * self.table.devices;
        let running = (self.import(&format!("mqtt.max_queued_bytes={bytes}"), 1)).await?;
        let watch = self.watch(&running).await?;
        for _ in 0..SHORT_BROADCASTS {
            self.publish_to_all(&running, 1).await?;
        }
        let figures = watch.finish("shortage").await?;
        let sums = http::get(running.http()[0], "/api/v1/metrics/sum").await?;
        match serde_json::from_str::<Value>(&sums)?["messages.dropped.no_room"].as_u64() {
            Some(1..) => Ok(figures),
            _ => Err("the queues had room for all broadcasts".into()),
        }
    }

    /// Another cluster with this setting, and with sessions that subscribe with `qos`.
    async fn import(&self, setting: &str, qos: u8) -> Result<Running, Failure> {
        let mut running = Running::new()?;
        let settings = |_: &Running, _| vec![setting.to_owned()];
        (self.who.start_with(&mut running, CLUSTER_NODES, settings)).await?;
        let (apis, devices) = (list(&running.http()), self.table.devices);
        let import = format!("import {apis} {devices} --qos {qos}");
        self.run.generate(&import).await?;
        self.run.rest().await;
        Ok(running)
    }

    async fn publish_to_all(&self, running: &Running, qos: u8) -> Result<(), Failure> {
        let broker = running.first_mqtt();
        let publish = format!("publish {broker} {TOPIC_OF_ALL} 1 64 --qos {qos}");
        self.run.generate(&publish).await.map(drop)
    }
}
