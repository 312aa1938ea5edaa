//! Judges the request of a user by the [`Policy`] that judges the packets of clients.

use super::{
    Checked, Destination, PublishError,
    checks::{encode_properties, message_of, not_retained, undelayed},
};
use crate::{
    access::{
        caller::Caller,
        questions::Occasion,
        server_access::{NO_ANSWER, PARALLEL_QUESTIONS},
    },
    connect::http_login::HttpLogin,
    node::{control_topics::is_control, engine::Engine, metrics::counters::ShardCounters},
    shard::policy::{Policy, requests::PublishDecision, retain_limits::NotRetained},
};
use raftmq_mqtt::{
    codec::{Publish, PublishProperties, QoS, ReasonCode},
    publication::Publication,
    topic,
};
use raftmq_plugin_api::{AccessRequest, Extensions, LoginError};
use raftmq_proto::v1::{AdminPublication, KeyUse};
use raftmq_telemetry::counters::Metric;
use std::{sync::Arc, time::Instant};

/// Why the request of a user has failed.
#[derive(Debug)]
pub enum UserError {
    /// The login has ended, or does not allow the request.
    Login(LoginError),
    /// The user has reached `messages_per_second`.
    Throttled,
    /// As for an operator.
    Publish(PublishError),
}

impl From<LoginError> for UserError {
    fn from(error: LoginError) -> UserError {
        UserError::Login(error)
    }
}

impl From<PublishError> for UserError {
    fn from(error: PublishError) -> UserError {
        UserError::Publish(error)
    }
}

/// The rules for one request.
struct Judge<'j> {
    engine: &'j Engine,
    extensions: Arc<Extensions>,
    caller: Arc<Caller>,
    /// The counters of a shard have only one writer.
    counters: Box<ShardCounters>,
}

impl Drop for Judge<'_> {
    fn drop(&mut self) {
        self.engine.counters.absorb(&self.counters);
    }
}

/// Publishes under the user's own identifier. A request with one denied topic publishes nothing.
///
/// # Errors
/// [`UserError`].
pub async fn publish_as_user(
    login: &HttpLogin,
    admin: AdminPublication,
) -> Result<KeyUse, UserError> {
    let engine = &*login.engine;
    let judge = Judge::new(login)?;
    let properties = encode_properties(&admin).map_err(PublishError::Refused)?;
    let mut message = message_of(engine, &admin, &properties)?;
    message.publisher = login.client_id();
    message.qos = message.qos.min(judge.policy().settings().max_qos);
    let destinations = admin.topics.iter().map(|name| judge.destination_of(name));
    let destinations = destinations.collect::<Result<Vec<_>, _>>()?;
    for some in destinations.chunks(PARALLEL_QUESTIONS) {
        let publications = Vec::from_iter(some.iter().map(|to| to.of(message)));
        judge.ask_server(&publications).await?;
        publications.iter().try_for_each(|one| judge.admit(one))?;
    }
    judge.take_rate(destinations.len())?;
    let request = Checked {
        engine,
        message,
        destinations,
        caller: Some(judge.caller.clone()),
    };
    Ok(request.publish(admin.key).await?)
}

/// The topic on which the user gets the messages for `name`, if it may subscribe to that and receive them.
///
/// # Errors
/// [`LoginError`].
pub async fn reply_topic_of(login: &HttpLogin, name: &str) -> Result<String, LoginError> {
    const QOS: QoS = QoS::AtLeastOnce;
    let judge = Judge::new(login)?;
    let now = Instant::now();
    let questions = judge
        .policy()
        .open_questions([(name, QOS)].into_iter(), now);
    if let Some(server) = judge.caller.identity.server_access() {
        let answered = server.ask(&questions, now).await;
        answered.map_err(|_| LoginError::Undecided(NO_ANSWER.to_owned()))?;
    }
    let policy = judge.policy();
    let topic = policy.rewritten_filter(name);
    let Caller {
        client_id,
        identity,
        listener,
    } = &*judge.caller;
    let receivable =
        identity.read_filter(client_id, &judge.extensions, identity.mount_point(listener));
    if !policy.may_subscribe(&topic, "", QOS) || !identity.may_receive(receivable.as_ref(), &topic)
    {
        return Err(LoginError::Denied(format!(
            "access rules do not let it subscribe to {name:?} and receive that"
        )));
    }
    Ok(topic.into_owned())
}

impl<'j> Judge<'j> {
    fn new(login: &'j HttpLogin) -> Result<Judge<'j>, LoginError> {
        Ok(Judge {
            caller: Arc::new(login.caller()?),
            engine: &login.engine,
            extensions: login.engine.extensions.current(),
            counters: Box::default(),
        })
    }

    fn policy(&self) -> Policy<'_> {
        Policy {
            entry: None,
            caller: Some(&self.caller),
            engine: self.engine,
            extensions: &self.extensions,
            counters: &self.counters,
            listeners_differ: true,
        }
    }

    /// The steps of `publish_packet` from the written name to the topic.
    fn destination_of<'n>(&self, written: &'n str) -> Result<Destination<'n>, PublishError> {
        let (name, delay_seconds) =
            undelayed(self.engine, written).map_err(PublishError::Refused)?;
        let address = self.extensions.p2p.and_then(|p2p| p2p.split(name));
        let name = address.map_or(name, |(_, name)| name);
        let receiver = address.map(|(receiver, _)| receiver);
        let topic = self.policy().rewritten_name(name);
        let is_invalid = |name: &str| topic::validate_name(name).is_err() || is_control(name);
        if [name, &topic].into_iter().chain(receiver).any(is_invalid)
            || !self.policy().settings().allows_levels(&topic)
            || (receiver.is_some() && delay_seconds > 0)
        {
            let why = format!("a client could not publish on {written:?} either");
            return Err(PublishError::Refused(why));
        }
        Ok(Destination {
            topic,
            delay_seconds,
            receiver,
        })
    }

    /// Gets the answers of the access server, if it has a say.
    async fn ask_server(&self, publications: &[Publication<'_>]) -> Result<(), LoginError> {
        let Some(questioner) = self.policy().questioner() else {
            return Ok(());
        };
        let questions = Vec::from_iter(publications.iter().filter_map(|one| {
            let request = AccessRequest::publish(one.topic, one.qos, one.retain);
            questioner.question(request, Occasion::Publish(0))
        }));
        let answered = questioner.server.ask(&questions, Instant::now()).await;
        answered.map_err(|_| LoginError::Undecided(NO_ANSWER.to_owned()))
    }

    fn admit(&self, publication: &Publication<'_>) -> Result<(), UserError> {
        let properties = PublishProperties::parse(publication.properties);
        let publish = Publish {
            dup: false,
            qos: publication.qos,
            retain: publication.retain,
            topic: publication.topic,
            packet_id: None,
            properties: properties.map_err(|error| PublishError::Refused(error.to_string()))?,
            payload: publication.payload,
        };
        let policy = self.policy();
        match policy.admit_publish(&publish) {
            PublishDecision::Accepted => Ok(()),
            PublishDecision::Refused(ReasonCode::NotAuthorized) => {
                // A tenant does not learn its prefix.
                let prefix = self.caller.identity.mount_point(&self.caller.listener);
                let topic = publish.topic.trim_prefix(prefix);
                let why = format!("access rules do not let it publish on {topic:?}");
                Err(LoginError::Denied(why).into())
            }
            // The API has checked the payload's format.
            PublishDecision::Refused(_) => {
                let most = self.engine.settings.payload_bytes_max;
                let why = format!("the payload may have at most {most} bytes");
                Err(PublishError::TooLarge(why).into())
            }
            PublishDecision::WithoutRetaining | PublishDecision::NotKept => {
                let why = policy.may_client_retain(&publish).err();
                Err(not_retained(publication, why.unwrap_or(NotRetained::UserFull)).into())
            }
        }
    }

    /// The requests of a user count as one further connection, whose part all nodes share.
    fn take_rate(&self, messages: usize) -> Result<(), UserError> {
        let identity = &self.caller.identity;
        let per_second = identity
            .limits()
            .map_or(0, |limits| limits.messages_per_second);
        let Some(user) = identity.user_name.as_ref().filter(|_| per_second > 0) else {
            return Ok(());
        };
        let table = self.engine.store.table().read();
        let nodes = table.nodes().filter(|(node, _)| table.is_node_up(*node));
        let here = table.connections_of_on(user, self.engine.node_id.into()) as f64;
        let part =
            (here + 1.0 / nodes.count().max(1) as f64) / (table.connections_of(user) + 1) as f64;
        drop(table);
        let now = Instant::now();
        let rates = &self.engine.entrance.user_rates;
        if rates
            .join(user, f64::from(per_second) * part, now)
            .take_at_once(messages, now)
        {
            return Ok(());
        }
        self.counters.add(Metric::ClientThrottled, 1);
        Err(UserError::Throttled)
    }
}
