//! Finds the requests that only the access server can decide. Guards, roles and the rules of the login come before it.

use super::{
    answer_cache::{AnswerCache, Kept},
    identity::{Asking, ClientIdentity},
    rights::qos_of_options,
    server_access::ServerAccess,
};
use crate::node::engine::Engine;
use raftmq_mqtt::{
    codec::QoS,
    stream_filter::{PREFIX, StreamFilter},
};
use raftmq_net::listener::Listener;
use raftmq_plugin_api::{
    Access, AccessRequest, AskedClient, CertificateNames, Credentials, Doubt, Extensions,
    LoginKind, Ruling, ServerVerdict,
};
use raftmq_store::table::Table;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a dry run waits for the server. The node that has asked for it would take a longer silence for a fault.
pub(crate) const DRY_RUN_TIME_MAX: Duration = Duration::from_secs(1);

/// The cause of a question.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The connection's PUBLISH with this number.
    Publish(u32),
    Will,
    Subscribe,
}

/// An owned [`AccessRequest`] for the server.
pub(crate) struct Question {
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
pub(crate) struct Questioner<'a> {
    pub server: &'a Arc<ServerAccess>,
    pub(crate) identity: &'a ClientIdentity,
    pub(crate) client_id: &'a str,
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
            needed: [
                ServerVerdict::Declined,
                ServerVerdict::Ignore,
                ServerVerdict::Unasked,
            ]
            .into_iter()
            .find(|answer| with(Some(*answer)).is_allowed())
            .unwrap_or(ServerVerdict::Allow),
        })
    }

    /// For a filter in the form of the table. A reader needs its stream's name, and its filter for the topics.
    pub(crate) fn of_filter(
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

pub(crate) fn stream_of<'f>(table: &Table, filter: &'f str) -> Option<StreamFilter<'f>> {
    StreamFilter::parse(filter)?
        .ok()
        .filter(|_| table.has_streams_for_clients())
}

impl ClientIdentity {
    #[inline]
    pub(crate) fn questioner<'a>(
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
    pub(crate) fn follow_server(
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
