//! Waits for the table's decisions on a group of commands, and passes each to the part that asked.

use crate::{
    node::{engine::Engine, mailbox::Handle},
    scheduler,
    shard::{
        Shard,
        proposals::{Command, Continuation, Decision, Group},
    },
};
use raftmq_store::{
    ProposeError,
    table::{Outcome, Subscribed},
};
use rustc_hash::FxHashSet;
use std::sync::Arc;

pub(crate) async fn propose_group(
    engine: Arc<Engine>,
    me: Handle,
    group: Group,
    order: Arc<tokio::sync::Mutex<()>>,
) {
    let mut outcomes = engine
        .proposer
        .propose_all(group.ops, &order)
        .await
        .into_iter();
    if let Some(client) = group.large_client {
        me.enter(|shard| shard.proposals.large_decided(&client));
    }
    let decided = group
        .continuations
        .into_iter()
        .map(|(continuation, command)| {
            let outcome = match command {
                Command::None => return (continuation, None),
                Command::Own => outcomes.next(),
                Command::Next => outcomes.as_slice().first().cloned(),
            };
            let outcome = outcome.map(|outcome| match (&continuation, outcome) {
                (Continuation::Subscribe(request, _), Err(ProposeError::TableFull)) => {
                    let each = vec![Subscribed::Full; request.entries.len()];
                    Ok(Outcome::Subscribed { each })
                }
                (_, outcome) => outcome,
            });
            (continuation, outcome.or(Some(Err(ProposeError::Unknown))))
        });
    // Requests go last: the others hold the group's pledges, and the group's own subscribers wait for those to end.
    let mut requests = Vec::new();
    me.enter(|shard| {
        for (continuation, decision) in decided {
            match continuation.subscriber() {
                Some(_) => requests.push((continuation, decision)),
                None => shard.decided(continuation, decision),
            }
        }
    });
    finish_subscriptions(&engine, &me, requests).await;
}

/// Answers SUBSCRIBE and UNSUBSCRIBE once the table has the retained messages that were routed without the new
/// subscriptions. A large message delays only the clients that subscribe to its topic.
async fn finish_subscriptions(
    engine: &Engine,
    me: &Handle,
    requests: Vec<(Continuation, Decision)>,
) {
    let subscribes = requests
        .iter()
        .filter_map(|(continuation, _)| match continuation {
            Continuation::Subscribe(request, pending) => Some((request, pending)),
            _ => None,
        });
    for (_, pending) in subscribes.clone() {
        engine.pending.end(engine.store.table(), pending);
    }
    let mut large = match subscribes.clone().next() {
        Some(_) => engine.store.settled().await,
        None => Vec::new(),
    };
    large.retain(|large| {
        subscribes
            .clone()
            .any(|(request, _)| request.wants(&large.topic))
    });
    if large.is_empty() {
        return finish(me, requests);
    }
    let waiting: FxHashSet<_> = subscribes
        .filter(|(request, _)| large.iter().any(|large| request.wants(&large.topic)))
        .map(|(request, _)| Some(request.key))
        .collect();
    let (later, now) = requests
        .into_iter()
        .partition(|(continuation, _)| waiting.contains(&continuation.subscriber()));
    finish(me, now);
    engine.store.large_settled(&large).await;
    finish(me, later);
}

fn finish(me: &Handle, decided: Vec<(Continuation, Decision)>) {
    if decided.is_empty() {
        return;
    }
    me.enter(|shard| {
        for (continuation, decision) in decided {
            shard.decided(continuation, decision);
        }
    });
}

impl Shard {
    /// Answers requests that have needed no command.
    #[cold]
    pub(super) fn finish_unchanged(&self, requests: Vec<(Continuation, Decision)>) {
        let engine = self.engine.clone();
        let me = self.me.clone();
        scheduler::spawn(async move { finish_subscriptions(&engine, &me, requests).await });
    }

    fn decided(&mut self, continuation: Continuation, decision: Decision) {
        match continuation {
            Continuation::Reply(reply) => {
                // The client may be gone.
                let _ = reply.send(decision.unwrap_or(Err(ProposeError::Unknown)));
            }
            Continuation::Subscribe(request, _) => {
                self.subscriptions()
                    .request_ended(request.key, request.connection);
                self.subscriptions().subscribed(request, decision);
            }
            Continuation::Unsubscribe(request) => {
                self.subscriptions()
                    .request_ended(request.key, request.connection);
                self.subscriptions().unsubscribed(request, decision);
            }
            Continuation::Delay { ack, publisher } => {
                self.publishing().delay_decided(ack, &publisher, decision)
            }
            Continuation::Retain { ack, pledge } => {
                drop(pledge);
                self.publishing().retain_decided(ack, decision);
            }
        }
    }
}
