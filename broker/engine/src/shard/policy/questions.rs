//! Finds the open questions to the access server for a packet, and for the subscriptions of a session.

use super::Policy;
use crate::{
    access::{
        identity::Asking,
        login::certificate_names,
        questions::{DRY_RUN_TIME_MAX, Occasion, Question, Questioner, stream_of},
    },
    node::engine::Engine,
    session::entries::SessionEntry,
};
use futures::future::BoxFuture;
use raftmq_mqtt::{codec::QoS, topic::SharedFilter};
use raftmq_plugin_api::{AccessRequest, Extensions, Judgement, ServerVerdict};
use std::time::Instant;

impl SessionEntry {
    /// Applies a load, reload or unload of the access server. A server that is new to the connection leaves its present
    /// subscriptions and its will to the node's rules, until the next CONNECT.
    pub(crate) fn follow_server(&mut self, engine: &Engine, extensions: &Extensions, now: Instant) {
        let Some(connection) = self.connection.as_deref_mut() else {
            return;
        };
        let identity = &mut connection.identity;
        let had_server = identity.server_access().is_some();
        identity.follow_server(
            &self.client_id,
            &connection.listener,
            extensions,
            || certificate_names(&connection.stream),
            now,
        );
        let Some(questioner) = identity
            .questioner(&self.client_id, extensions)
            .filter(|_| !had_server)
        else {
            return;
        };
        let table = engine.store.table().read();
        for question in questioner.of_session(&table) {
            questioner
                .server
                .keep(&question, ServerVerdict::Unasked, now);
        }
        if let Some(will) = table
            .session(&self.client_id)
            .and_then(|session| session.will()?.message.as_ref())
        {
            questioner
                .server
                .cache()
                .pin_will(&will.topic, ServerVerdict::Unasked);
        }
    }
}

impl<'s> Policy<'s> {
    #[inline]
    pub(crate) fn questioner(&self) -> Option<Questioner<'s>> {
        let subject = self.subject()?;
        subject
            .identity
            .questioner(subject.client_id, self.extensions)
    }

    /// The questions without a fresh answer for the filters of a SUBSCRIBE, as the client writes them.
    pub(crate) fn open_questions<'f>(
        &self,
        filters: impl Iterator<Item = (&'f str, QoS)>,
        now: Instant,
    ) -> Vec<Question> {
        let Some(questioner) = self.questioner() else {
            return Vec::new();
        };
        let table = self.engine.store.table().read();
        let valid =
            filters.filter_map(|(filter, qos)| Some((SharedFilter::parse(filter).ok()?, qos)));
        let questions = valid.flat_map(|(parsed, qos)| {
            let filter = match stream_of(&table, parsed.filter) {
                Some(stream) => self.mounted_stream_filter(stream).into(),
                None => self.rewritten_filter(parsed.filter),
            };
            questioner.of_filter(&table, &filter, parsed.share.unwrap_or_default(), qos)
        });
        questions
            .flatten()
            .filter(|question| !questioner.server.has_answer(&question.request(), None, now))
            .collect()
    }

    /// Asks the server about a PUBLISH with QoS 0, and leaves the connection's cache as it is. `None` if it has no say.
    pub(crate) fn dry_run(&self, topic: &str) -> Option<BoxFuture<'static, Judgement>> {
        let questioner = self.questioner()?;
        let request = AccessRequest::publish(topic, QoS::AtMostOnce, false);
        let questions = [questioner.question(request, Occasion::Publish(0))?];
        let identity = questioner.identity.clone();
        let client_id = questioner.client_id.to_owned();
        let extensions = self.engine.extensions.current();
        let server = questioner.server.detached();
        Some(Box::pin(async move {
            // The judgement names an outage.
            _ = tokio::time::timeout(DRY_RUN_TIME_MAX, server.ask(&questions, Instant::now()))
                .await;
            let request = questions[0].request();
            let answer = server.cache().verdict(&request);
            let client = Asking {
                assumed_answer: Some(answer),
                ..identity.asking(&client_id)
            };
            client.judgement(&extensions, request)
        }))
    }
}
