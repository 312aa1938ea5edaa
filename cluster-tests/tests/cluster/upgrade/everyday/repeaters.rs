//! Publishers with QoS 2 that repeat PUBLISH until they have PUBCOMP, as paho.mqtt.golang does.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use raftmq_cluster_tests::{RawClient, START, kind, packet};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::consumer::connect;
use super::messages::{Batch, payload};
use super::table::Step;

const DUP: u8 = 0x08;

/// Each publishes without a pause until its node disconnects it, and completes its last message on the spare node.
pub(super) struct Repeaters {
    tasks: JoinSet<Result<(), String>>,
    batch: Arc<Mutex<Batch>>,
}

impl Repeaters {
    pub async fn start(home: SocketAddr, spare: SocketAddr, step: &Step) -> Result<Self, String> {
        step.assert_options(4, "node");
        let mut tasks = JoinSet::new();
        let batch = Arc::<Mutex<Batch>>::default();
        for number in 0..step.argument::<usize>(2) {
            let opening = packet::connect(4, &format!("repeater-{number}"), false, 0);
            let mut client = connect(home, &opening).await?;
            let batch = batch.clone();
            let step = step.clone();
            tasks.spawn(async move {
                let mut publish = next_publish(&batch, &step);
                while exchange(&mut client, &publish).await.is_some() {
                    publish = next_publish(&batch, &step);
                }
                publish[0] |= DUP;
                client = connect(spare, &opening).await?;
                let completed = exchange(&mut client, &publish).await;
                completed.ok_or_else(|| "the repeat has no answer".to_owned())
            });
        }
        Ok(Self { tasks, batch })
    }

    pub async fn moved(self) -> Result<Batch, String> {
        let results = timeout(START, self.tasks.join_all()).await;
        for result in results.map_err(|_| "a publisher has not moved")? {
            result?;
        }
        let mut batch = self.batch.lock().expect("no panic under the lock");
        Ok(std::mem::take(&mut *batch))
    }
}

fn next_publish(batch: &Mutex<Batch>, step: &Step) -> Vec<u8> {
    let mut batch = batch.lock().expect("no panic under the lock");
    let payload = payload(step.word(1), batch.sent_at.len(), 0);
    batch.sent_at.push(Instant::now());
    packet::publish(4, step.word(3), 2, 1, payload.as_bytes())
}

/// `None`: the connection has ended before PUBCOMP.
async fn exchange(client: &mut RawClient, publish: &[u8]) -> Option<()> {
    client.send(publish).await;
    assert_eq!(client.frame_within(START).await?.kind(), kind::PUBREC);
    client.send(&packet::acknowledgement(0x62, 1)).await;
    assert_eq!(client.frame_within(START).await?.kind(), kind::PUBCOMP);
    Some(())
}
