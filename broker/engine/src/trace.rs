//! An operator's trace on this node. `events/trace` makes its steps.

use crate::{
    engine::Engine,
    events::{EventStream, ROUTED, Stepper, Terms, TooManyListeners},
    router::{DryRun, explain},
};
use futures::future::join_all;
use raftmq_store::streams::connector_of;
use raftmq_telemetry::event::{Event, EventKind, Told};
use std::sync::Arc;

/// The step `routed` names this many receivers of each kind.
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

    /// Waits for the next events. `None`: the trace has ended.
    pub async fn next(&mut self) -> Option<Told> {
        let mut told = self.events.as_mut()?.next().await?;
        if let Told::Event(event) = &mut told
            && matches!(&event.kind, EventKind::Traced(it) if it.step == ROUTED)
            && let Event {
                kind: EventKind::Traced(step),
                client,
                ..
            } = Arc::make_mut(event)
        {
            step.detail = self.receivers(step.topic.as_deref()?, &client.client_id);
        }
        Some(told)
    }

    /// The receivers of a topic as the table has them now, a moment after the message.
    fn receivers(&self, topic: &str, publisher: &str) -> String {
        let run = DryRun {
            node: self.engine.node_id.into(),
            topic,
            publisher,
            turn: 0,
            strategy: self.engine.extensions.current().share_strategy,
            limit: NAMED_MAX,
        };
        let table = self.engine.store.table().read();
        let found = explain(&table, &run);
        let (mut streams, mut connectors) = (Vec::new(), Vec::new());
        for id in table.streams_matching(topic) {
            let name = table.stream_by_id(id).map(|it| &*it.name);
            streams.extend(name.filter(|name| connector_of(name).is_none()));
            connectors.extend(
                table
                    .connectors_reading(id)
                    .chain(name.and_then(connector_of)),
            );
        }
        connectors.dedup();
        let sessions = Vec::from_iter(found.subscribers.iter().map(|it| &*it.subscriber.client_id));
        let groups = Vec::from_iter(found.groups.iter().map(|it| &*it.share));
        let lists = [
            ("sessions", sessions),
            ("groups", groups),
            ("streams", streams),
            ("connectors", connectors),
        ];
        let lists = lists.iter().filter(|(_, names)| !names.is_empty());
        let mut parts =
            Vec::from_iter(lists.map(|(kind, names)| format!("{kind} {}", names.join(", "))));
        parts.extend(found.more.then(|| "further subscribers".to_owned()));
        match parts.is_empty() {
            true => "no subscriber, stream or connector has this topic".to_owned(),
            false => format!("to {}", parts.join("; ")),
        }
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.events = None;
        Stepper::renew(&self.engine.events, &self.engine.extensions);
    }
}
