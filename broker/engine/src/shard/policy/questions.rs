//! Finds the requests that only the access server can decide. Guards, roles and the rules of the login come before it.

use super::{
    Policy,
    access::{Asking, ClientIdentity},
    answer_cache::{AnswerCache, Kept},
    login::certificate_names,
    rights::qos_of_options,
    server_access::ServerAccess,
};
use crate::{engine::Engine, shard::sessions::SessionEntry};
use futures::future::BoxFuture;
use raftmq_mqtt::{
    codec::QoS,
    stream_filter::{PREFIX, StreamFilter},
    topic::SharedFilter,
};
use raftmq_net::listener::Listener;
use raftmq_plugin_api::{
    Access, AccessRequest, AskedClient, CertificateNames, Credentials, Doubt, Extensions,
    Judgement, LoginKind, Ruling, ServerVerdict,
};
use raftmq_store::table::Table;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a dry run waits for the server. The node that has asked for it would take a longer silence for a fault.
const DRY_RUN_TIME_MAX: Duration = Duration::from_secs(1);

/// The cause of a question.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::shard) enum Occasion {
    /// The connection's PUBLISH with this number.
    Publish(u32),
    Will,
    Subscribe,
}

/// An owned [`AccessRequest`] for the server.
pub(in crate::shard) struct Question {
    occasion: Occasion,
    topic: String,
    share: String,
    qos: Option<QoS>,
    retain: Option<bool>,
    /// The least verdict with which the request is allowed, given the node's rules.
    needed: ServerVerdict,
}

impl Question {
    pub fn request(&self) -> AccessRequest<'_> {
        AccessRequest {
            access: match self.occasion {
                Occasion::Subscribe => Access::Subscribe(&self.topic),
                Occasion::Publish(_) | Occasion::Will => Access::Publish(&self.topic),
            },
            qos: self.qos,
            retain: self.retain,
            share: &self.share,
        }
    }

    pub(super) fn packet(&self) -> Option<u32> {
        match self.occasion {
            Occasion::Publish(number) => Some(number),
            Occasion::Will | Occasion::Subscribe => None,
        }
    }

    pub(super) fn is_allowed_with(&self, verdict: ServerVerdict) -> bool {
        verdict >= self.needed
    }

    pub(super) fn store(&self, cache: &mut AnswerCache, kept: Kept, now: Instant) {
        match self.occasion {
            Occasion::Will => cache.pin_will(&self.topic, kept.verdict),
            _ => cache.insert(&self.request(), kept, now),
        }
    }
}

/// A client that has an access server.
#[derive(Clone, Copy)]
pub(in crate::shard) struct Questioner<'a> {
    pub server: &'a Arc<ServerAccess>,
    identity: &'a ClientIdentity,
    client_id: &'a str,
    extensions: &'a Extensions,
}

impl Questioner<'_> {
    /// `None` if the server has no say.
    pub fn question(&self, request: AccessRequest<'_>, occasion: Occasion) -> Option<Question> {
        self.question_of(self.identity.asking(self.client_id), request, occasion)
    }

    fn question_of(
        &self,
        client: Asking<'_>,
        request: AccessRequest<'_>,
        occasion: Occasion,
    ) -> Option<Question> {
        let with = |answer| {
            let client = Asking {
                assumed_answer: Some(answer),
                ..client
            };
            self.extensions.topic_rules().decide(&client, &request)
        };
        (with(None) == Ruling::Unknown(Doubt::Server)).then(|| Question {
            occasion,
            topic: request.access.topic().to_owned(),
            share: request.share.to_owned(),
            qos: request.qos,
            retain: request.retain,
            needed: [ServerVerdict::Declined, ServerVerdict::Ignore]
                .into_iter()
                .find(|answer| with(Some(*answer)).is_allowed())
                .unwrap_or(ServerVerdict::Allow),
        })
    }

    /// For a filter in the form of the table. A reader needs its stream's name, and its filter for the topics.
    fn of_filter(
        &self,
        table: &Table,
        filter: &str,
        share: &str,
        qos: QoS,
    ) -> [Option<Question>; 2] {
        let ask = |filter: &str| {
            self.question(
                AccessRequest::subscribe(filter, qos).in_group(share),
                Occasion::Subscribe,
            )
        };
        let Some(stream) = stream_of(table, filter) else {
            return [ask(filter), None];
        };
        let name = [PREFIX, stream.name].concat();
        let reader = Asking {
            names_stream: true,
            ..self.identity.asking(self.client_id)
        };
        let request = AccessRequest::subscribe(&name, qos).in_group(share);
        [
            self.question_of(reader, request, Occasion::Subscribe),
            ask(stream.filter.unwrap_or("#")),
        ]
    }

    /// For the active and the suspended subscriptions of the client identifier.
    pub fn of_session(&self, table: &Table) -> Vec<Question> {
        let mut questions = Vec::new();
        for active in table.subscriptions_of(self.client_id) {
            let share = active.share().map_or("", |share| &**share);
            questions.extend(self.of_filter(
                table,
                &active.filter,
                share,
                qos_of_options(active.options),
            ));
        }
        for suspended in table
            .suspension_of(self.client_id)
            .into_iter()
            .flat_map(|suspension| suspension.subscriptions())
        {
            questions.extend(self.of_filter(
                table,
                &suspended.filter,
                &suspended.share,
                qos_of_options(suspended.options as u8),
            ));
        }
        questions.into_iter().flatten().collect()
    }

    /// Keeps the pins in proportion to the session's subscriptions. No SUBSCRIBE may be in flight.
    pub fn drop_unneeded_pins(&self, engine: &Engine) {
        if self.server.cache().has_many_new_pins() {
            let questions = self.of_session(&engine.store.table().read());
            let needed = BTreeSet::from_iter(
                questions
                    .iter()
                    .map(|question| (&*question.topic, &*question.share)),
            );
            self.server
                .cache()
                .retain_pins(|filter, share| needed.contains(&(filter, share)));
        }
    }
}

fn stream_of<'f>(table: &Table, filter: &'f str) -> Option<StreamFilter<'f>> {
    StreamFilter::parse(filter)?
        .ok()
        .filter(|_| table.has_streams_for_clients())
}

impl ClientIdentity {
    #[inline]
    pub(in crate::shard) fn questioner<'a>(
        &'a self,
        client_id: &'a str,
        extensions: &'a Extensions,
    ) -> Option<Questioner<'a>> {
        Some(Questioner {
            server: self.server_access()?,
            identity: self,
            client_id,
            extensions,
        })
    }

    /// Puts the client under the node's present access server, or under none.
    pub(in crate::shard) fn follow_server(
        &mut self,
        client_id: &str,
        listener: &Listener,
        extensions: &Extensions,
        certificate: impl FnOnce() -> CertificateNames,
        now: Instant,
    ) {
        let Some(server) = extensions
            .access_server
            .as_ref()
            .filter(|_| !listener.is_internal)
        else {
            if let Some(extras) = &mut self.extras {
                extras.server_access = None;
            }
            return;
        };
        if let Some(access) = self.server_access() {
            return access.set_server(server);
        }
        let who = self.who(client_id);
        let credentials = Credentials {
            client_id: client_id.to_owned(),
            user_name: who.user_name.map(str::to_owned),
            password: None,
            login_kind: LoginKind::new(false, who.user_name),
            peer: self.peer,
            listener: listener.name.clone(),
            protocol_version: who.protocol_version.unwrap_or_default(),
            certificate: certificate(),
        };
        let mount_point = self.mount_point(listener).to_owned();
        let extras = self.extras.get_or_insert_default();
        let client = AskedClient {
            credentials,
            mount_point,
            attributes: std::mem::take(&mut extras.attributes),
        };
        extras.server_access = Some(Arc::new(ServerAccess::new(
            server.clone(),
            Arc::new(client),
            now,
        )));
    }
}

impl SessionEntry {
    /// Applies a load, reload or unload of the access server. A server that is new to the connection leaves its present
    /// subscriptions and its will to the node's rules, until the next CONNECT.
    pub(in crate::shard) fn follow_server(
        &mut self,
        engine: &Engine,
        extensions: &Extensions,
        now: Instant,
    ) {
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
                .keep(&question, ServerVerdict::Ignore, now);
        }
        if let Some(will) = table
            .session(&self.client_id)
            .and_then(|session| session.will()?.message.as_ref())
        {
            questioner
                .server
                .cache()
                .pin_will(&will.topic, ServerVerdict::Ignore);
        }
    }
}

impl<'s> Policy<'s> {
    #[inline]
    pub(in crate::shard) fn questioner(&self) -> Option<Questioner<'s>> {
        let entry = self.entry?;
        entry
            .connection
            .as_ref()?
            .identity
            .questioner(&entry.client_id, self.extensions)
    }

    /// The questions without a fresh answer for the filters of a SUBSCRIBE, as the client writes them.
    pub(in crate::shard) fn open_questions<'f>(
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
    pub(in crate::shard) fn dry_run(&self, topic: &str) -> Option<BoxFuture<'static, Judgement>> {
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
