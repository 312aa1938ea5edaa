//! The end of a conversation: compares the nodes' tables with the model, reconnects all clients to receive their
//! pending messages, and cleans up for the next conversation.

use std::collections::BTreeSet;

use raftmq_cluster_tests::{RawClient, START, eventually, kind, packet};

use crate::{
    conversation::Conversation,
    model::Session,
    wire::{Connect, Publish, Request},
};

impl Conversation<'_> {
    pub async fn rest(&mut self) {
        self.tables_agree().await;
        self.all_come_back().await;
        self.all_has_come().await;
        self.tables_agree().await;
        self.leave_nothing().await;
    }

    /// `/clients`, `/subscriptions` and `/routes` of all nodes, as far as they are about this conversation.
    async fn tables_agree(&mut self) {
        let own = &self.words.own;
        let model = &self.world.model;
        let is_own = |client_id: &str| client_id.starts_with(&format!("{own}-"));
        let clients: BTreeSet<_> = model
            .sessions()
            .filter(|(client_id, _)| is_own(client_id))
            .map(|(client_id, session)| (client_id.clone(), session.is_connected))
            .collect();
        let routes: BTreeSet<_> = model.sessions().flat_map(|(_, s)| routes(s)).collect();
        for node in self.cluster.ids() {
            eventually("tables agree with the model", START, async || {
                let rows = self.cluster.clients_like(node, &format!("{own}-")).await?;
                let told = rows.iter().map(|row| {
                    let client_id = row["clientid"].as_str().unwrap_or_default();
                    (client_id.to_owned(), row["connected"] == true)
                });
                equal(&clients, &told.collect())?;
                let rows = self.cluster.routes(node).await?;
                let is_own = |topic: &str| topic.split('/').next() == Some(own);
                let told = rows.into_iter().filter(|(topic, _)| is_own(topic));
                equal(&routes, &told.collect())?;
                for (client_id, session) in model.sessions() {
                    let path = format!("/api/v1/subscriptions/{client_id}");
                    let rows = self.cluster.node(node).http().try_json(&path).await?;
                    let rows = rows.as_array().ok_or("rows")?;
                    equal(
                        &subscriptions(session),
                        &rows.iter().map(subscription).collect(),
                    )?;
                }
                Ok(())
            })
            .await;
        }
    }

    /// Reconnects the clients of all offline sessions.
    async fn all_come_back(&mut self) {
        let sessions = self.world.model.sessions();
        let away = sessions.filter(|(_, session)| !session.is_connected);
        let away: Vec<_> = away.map(|(client_id, _)| client_id.clone()).collect();
        for client_id in away {
            let connect = Connect {
                level: 5,
                client_id,
                clean: false,
                outlives: true,
                receive_maximum: None,
                will: None,
                scram: None,
                keep_alive_seconds: 0,
            };
            // Retry, because `open` sometimes uses a wrong password.
            while !self.is_connected(&connect.client_id) {
                self.seats.push(None);
                self.open(self.seats.len() - 1, connect.clone()).await;
            }
        }
    }

    fn is_connected(&self, client_id: &str) -> bool {
        let session = self.world.model.session(client_id);
        session.is_some_and(|session| session.is_connected)
    }

    /// Waits for all required deliveries, and rejects unexpected ones.
    async fn all_has_come(&mut self) {
        let (world, seats) = (&mut self.world, &mut self.seats);
        eventually("all messages have come", START, async || {
            for seat in seats.iter_mut().flatten() {
                seat.answer_held(world).await;
                seat.say(world, &[]).await;
            }
            match world.model.missing() {
                missing if missing.is_empty() => Ok(()),
                missing => Err(format!("{missing:#?}")),
            }
        })
        .await;
    }

    /// Ends all sessions and deletes the retained messages.
    async fn leave_nothing(&mut self) {
        let address = self.cluster.node(self.cluster.ids()[0]).mqtt();
        let sessions = self.world.model.sessions();
        let client_ids: Vec<_> = sessions.map(|(client_id, _)| client_id.clone()).collect();
        for client_id in client_ids {
            // With a clean session, the old will is published before the CONNACK.
            let line = RawClient::open(address)
                .await
                .connected(4, &client_id)
                .await;
            drop(line);
        }
        let name = format!("{}-last", self.words.own);
        let mut line = RawClient::open(address).await.connected(4, &name).await;
        for (topic, packet_id) in self.world.model.retained_topics().into_iter().zip(1..) {
            let publish = Publish {
                topic,
                payload: String::new(),
                qos: 1,
                retain: true,
                is_repeat: false,
                packet_id,
            };
            line.send(&Request::Publish(publish).bytes(4)).await;
            let answer = line.next_frame(START).await.expect("PUBACK");
            assert_eq!(answer.kind(), kind::PUBACK);
        }
        line.send(&packet::DISCONNECT).await;
    }
}

fn equal<T: Ord + std::fmt::Debug>(model: &BTreeSet<T>, told: &BTreeSet<T>) -> Result<(), String> {
    match model == told {
        true => Ok(()),
        false => Err(format!("the model says {model:?}, the node {told:?}")),
    }
}

fn routes(session: &Session) -> impl Iterator<Item = (String, u64)> {
    let subscriptions = session.subscriptions();
    subscriptions.map(|subscription| (subscription.filter().to_owned(), session.node))
}

/// Topic filters as written in SUBSCRIBE, with QoS and subscription identifier.
fn subscriptions(session: &Session) -> BTreeSet<(String, u64, u64)> {
    let subscriptions = session.subscriptions();
    subscriptions
        .map(|s| (s.text.clone(), s.qos().into(), s.identifier.into()))
        .collect()
}

fn subscription(row: &serde_json::Value) -> (String, u64, u64) {
    let filter = row["topic"].as_str().unwrap_or_default();
    let text = match row["share"].as_str() {
        Some(group) => format!("$share/{group}/{filter}"),
        None => filter.to_owned(),
    };
    let identifier = row["opts"]["id"].as_u64().unwrap_or_default();
    (text, row["qos"].as_u64().unwrap_or(9), identifier)
}
