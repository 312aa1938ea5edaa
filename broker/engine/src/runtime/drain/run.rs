//! Executes the order to drain this node.

use crate::node::{draining::Step, engine::Engine};
use raftmq_store::table::Drain;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

/// Time between two groups of clients.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// Timeout of a leadership transfer, and the pause before a retry.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(5);

/// Runs until the node ends. Each drain gives load balancers `delay` to notice it, or they would send its clients back.
pub async fn run(engine: Arc<Engine>, delay: Duration) {
    let mut ended = engine.ended.clone();
    let mut order = engine.store.own_drain();
    let forever = async {
        while order.wait_for(Option::is_some).await.is_ok() {
            match engine
                .draining
                .order()
                .is_some_and(|drain| drain.is_automatic)
            {
                true => tracing::warn!(
                    "draining: this node keeps the others waiting, so it takes no clients until it is well (cluster.auto_drain); check its disk, CPU and network"
                ),
                false => tracing::info!("draining: new clients are sent to other nodes"),
            }
            DisconnectRate::new(delay).run(&engine).await;
            engine.draining.set_step(Step::Serving);
            engine.draining.disconnected.store(0, Relaxed);
            tracing::info!("not draining any more");
        }
    };
    tokio::select! {
        _ = futures::future::join(forever, super::rebalance::run(&engine)) => {}
        _ = ended.wait_for(|end| *end) => {}
    }
}

/// Limits the rate of disconnects.
struct DisconnectRate {
    /// Allowed disconnects, in thousandths of a client.
    credit: u64,
    at: Instant,
    /// No client is disconnected earlier.
    begins: Instant,
    hand_over_tried: Option<Instant>,
}

impl DisconnectRate {
    fn new(delay: Duration) -> DisconnectRate {
        DisconnectRate {
            credit: 0,
            at: Instant::now(),
            begins: Instant::now() + delay,
            hand_over_tried: None,
        }
    }

    async fn run(mut self, engine: &Engine) {
        let mut order = engine.store.own_drain();
        loop {
            let Some(drain) = *order.borrow_and_update() else {
                return;
            };
            if !*engine.stopping.borrow() {
                self.tick(engine, drain).await;
            }
            let _ = tokio::time::timeout(TICK, order.changed()).await;
        }
    }

    async fn tick(&mut self, engine: &Engine, drain: Drain) {
        if let Some(why) = obstacle(engine) {
            engine.draining.set_step(Step::Waiting(why));
            return self.pause();
        }
        if engine.store.leads() && self.may_hand_over() {
            engine.draining.set_step(Step::HandingOver);
            engine.store.hand_over_leadership(HAND_OVER_LIMIT).await;
            self.hand_over_tried = Some(Instant::now());
            return self.pause();
        }
        if drain.clients_per_second == 0 {
            engine.draining.set_step(Step::Holding);
            super::standby::enter(engine, drain).await;
            return self.pause();
        }
        let count = self.due(drain.clients_per_second);
        let left = disconnect_for_drain(engine, count).await;
        engine.draining.set_step(match left {
            0 if engine.store.leads() => Step::HandingOver,
            0 if super::standby::enter(engine, drain).await => Step::Drained,
            _ => Step::Disconnecting,
        });
    }

    fn may_hand_over(&self) -> bool {
        let tried = self.hand_over_tried;
        tried.is_none_or(|tried| tried.elapsed() >= HAND_OVER_LIMIT)
    }

    /// Resets the credit, so that no burst follows a pause.
    fn pause(&mut self) {
        self.credit = 0;
        self.at = Instant::now();
    }

    fn due(&mut self, clients_per_second: u32) -> usize {
        let now = Instant::now();
        let passed = now.duration_since(std::mem::replace(&mut self.at, now));
        if now < self.begins {
            return 0;
        }
        let passed_ms = passed.min(TICK * 3).as_millis() as u64;
        self.credit += u64::from(clients_per_second) * passed_ms;
        let clients = self.credit / 1_000;
        self.credit %= 1_000;
        clients as usize
    }
}

/// The reason why clients cannot be disconnected now, if any.
fn obstacle(engine: &Engine) -> Option<&'static str> {
    if !engine.lease.is_held() {
        return Some("this node has no contact with a majority of the cluster");
    }
    let view = engine.store.table().read().view();
    view.takers_beside(engine.node_id)
        .is_empty()
        .then_some("no other node takes clients")
}

/// Disconnects up to `count` clients, and returns how many are left.
async fn disconnect_for_drain(engine: &Engine, count: usize) -> usize {
    let (mut sent, mut left) = (0, 0);
    for mailbox in &engine.mailboxes {
        let more = count - sent;
        let asked = mailbox.ask(move |shard| {
            (
                shard.disconnector().disconnect_for_drain(more),
                shard.inspector().connections(),
            )
        });
        let (gone, still_there) = asked.await.unwrap_or_default();
        sent += gone;
        left += still_there;
    }
    engine.draining.disconnected.fetch_add(sent as u64, Relaxed);
    left
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_of_a_client_add_up() {
        let mut pace = DisconnectRate::new(Duration::ZERO);
        let mut sent = 0;
        for _ in 0..20 {
            pace.at -= Duration::from_millis(100);
            sent += pace.due(5);
        }
        assert!((10..=11).contains(&sent), "{sent} in two seconds");
    }

    #[test]
    fn a_long_pause_causes_no_burst() {
        let mut pace = DisconnectRate::new(Duration::ZERO);
        pace.at -= Duration::from_secs(60);
        assert!(pace.due(100) <= 30);
    }
}
