//! An operator's trace on this node. `node/events/trace` makes its steps.

use crate::node::{
    engine::Engine,
    events::{EventStream, ROUTED, Stepper, Terms, TooManyListeners, Watch},
    router::DryRun,
};
use futures::future::join_all;
use raftmq_telemetry::event::{Event, EventKind, Told};
use std::sync::Arc;

/// The step `routed` names this many sessions.
const NAMED_MAX: usize = 10;

/// One trace on this node. Dropping it ends the trace.
pub struct Trace {
    engine: Arc<Engine>,
    /// `None` only while it is dropped.
    events: Option<EventStream>,
}

impl Trace {
    /// Returns when all shards report to it.
    ///
    /// # Errors
    /// There are too many listeners.
    pub async fn begin(engine: &Arc<Engine>, terms: Terms) -> Result<Trace, TooManyListeners> {
        let client_id = terms.filter.client_id.clone();
        let events = Some(engine.events.subscribe(terms)?);
        let trace = Trace {
            engine: engine.clone(),
            events,
        };
        Stepper::renew(&engine.events, &engine.extensions);
        let begun = engine.mailboxes.iter().map(|mailbox| {
            let client_id = client_id.clone();
            mailbox.ask(move |shard| shard.begin_trace(client_id.as_deref()))
        });
        join_all(begun).await;
        Ok(trace)
    }

    /// Waits for the next events. `None`: the trace has ended. `receivers` describes the route of a message.
    pub async fn next(&mut self, receivers: fn(&Engine, &DryRun<'_>) -> String) -> Option<Told> {
        let mut told = self.events.as_mut()?.next().await?;
        if let Told::Event(event) = &mut told
            && matches!(&event.kind, EventKind::Traced(it) if it.step == ROUTED)
            && let Event {
                kind: EventKind::Traced(step),
                client,
                ..
            } = Arc::make_mut(event)
        {
            let run = DryRun {
                node: self.engine.node_id.into(),
                topic: step.topic.as_deref()?,
                publisher: &client.client_id,
                addressee: Some(&*step.detail).filter(|addressee| !addressee.is_empty()),
                turn: 0,
                strategy: self.engine.extensions.current().share_strategy,
                limit: NAMED_MAX,
            };
            step.detail = receivers(&self.engine, &run);
        }
        Some(told)
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.events = None;
        Stepper::renew(&self.engine.events, &self.engine.extensions);
    }
}

impl Engine {
    /// Watches a valid topic filter. Every message that is published after this returns is copied or counted.
    pub async fn watch(&self, filter: String) -> Watch {
        let watch = Watch::new(filter, self.mailboxes.len());
        let shards = self.mailboxes.iter().zip(watch.taps.clone());
        let added =
            shards.map(|(mailbox, tap)| mailbox.ask(move |shard| shard.reporter().add_tap(tap)));
        futures::future::join_all(added).await;
        watch
    }
}
