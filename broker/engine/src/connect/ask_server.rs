//! Asks the access server about the will and the stored subscriptions of a CONNECT. Without an answer the client is
//! refused, and its session stays as it is.

use super::{
    auth_exchange::ConnectStream,
    authorize::{Refusal, abandoned},
};
use crate::{
    access::{
        identity::ClientIdentity,
        questions::{Occasion, Question},
        server_access::{NO_ANSWER, PARALLEL_QUESTIONS, ServerAccess},
    },
    shard::{Shard, ShardRef},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::connect_request::ConnectRequest;
use raftmq_plugin_api::{AccessRequest, Extensions};
use raftmq_telemetry::{clock::steady_ms, log_limit::LogLimit};
use std::time::{Duration, Instant};

/// The longest time that one CONNECT asks about its session. Few clients wait longer for CONNACK.
const SESSION_TIME_MAX: Duration = Duration::from_secs(60);

static DROPPED_WILLS: LogLimit = LogLimit::new(10);

/// Withdraws the open questions when the client leaves. Packets after its CONNECT still need the answers.
pub(super) async fn unless_abandoned(
    connect_stream: ConnectStream<'_>,
    asking: impl Future<Output = Result<(), Refusal>>,
) -> Result<(), Refusal> {
    let left = async {
        let rest = &mut *connect_stream.rest;
        abandoned(ConnectStream {
            rest,
            ..connect_stream
        })
        .await;
        connect_stream.rest.is_empty()
    };
    tokio::select! {
        biased;
        result = asking => result,
        true = Box::pin(left) => Err(Refusal::hung_up()),
    }
}

/// Drops a denied will. The brokers for which such servers are written refuse no client for its will.
pub(super) async fn about_will(
    shard: &ShardRef,
    extensions: &Extensions,
    request: &mut ConnectRequest,
    identity: &ClientIdentity,
) -> Result<(), Refusal> {
    let client_id = &*request.client_id;
    let is_exempt = extensions
        .access
        .as_ref()
        .is_some_and(|rules| rules.exempts_wills);
    let message = request.will.as_ref().and_then(|will| will.message.as_ref());
    let (Some(questioner), Some(message), false) = (
        identity.questioner(client_id, extensions),
        message,
        is_exempt,
    ) else {
        return Ok(());
    };
    let will = AccessRequest::publish(&message.topic, request.will_qos, message.retain);
    let Some(question) = questioner.question(will, Occasion::Will) else {
        return Ok(());
    };
    ask(shard, questioner.server, &[question]).await?;
    if !identity.may_set_will(client_id, extensions, &will) {
        if let Some(left_out) = DROPPED_WILLS.admit(Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::info!(
                client_id,
                topic = message.topic,
                left_out,
                "a will was dropped: the access server does not allow its topic"
            );
        }
        request.will = None;
    }
    Ok(())
}

/// Asks about the subscriptions without a pin. A clean start needs them only to end the session of another user.
pub(super) async fn about_session(
    shard: &ShardRef,
    request: &ConnectRequest,
    identity: &ClientIdentity,
) -> Result<(), Refusal> {
    let Some(server) = identity.server_access() else {
        return Ok(());
    };
    let (mut questions, epoch) = {
        let shard = shard.lock();
        let table = shard.engine.store.table().read();
        let user_name = request.user_name.as_deref().unwrap_or_default();
        let session = table.session(&request.client_id).filter(|session| {
            !request.clean_start || table.is_of_other_user(session, user_name, steady_ms())
        });
        let questioner = identity.questioner(&request.client_id, shard.extensions.get());
        let (Some(session), Some(questioner)) = (session, questioner) else {
            return Ok(());
        };
        (questioner.of_session(&table), session.epoch)
    };
    let filters = questions.len();
    questions.retain(|question| !server.is_pinned(question));
    if questions.len() <= PARALLEL_QUESTIONS {
        return ask(shard, server, &questions).await;
    }
    {
        let mut shard = Shard::enter(shard);
        let now = shard.clock.now;
        let checks = &mut shard.arrivals.checks;
        if let Some(previous) = checks.begin(&request.client_id, server, epoch, filters, now) {
            questions.retain(|question| !server.adopt(question, &previous, now));
        }
    }
    let end = tokio::time::Instant::now() + SESSION_TIME_MAX;
    for some in questions.chunks(PARALLEL_QUESTIONS) {
        if tokio::time::Instant::now() >= end {
            return Err(Refusal::try_again(
                "the access server has not yet answered for all subscriptions of the session",
            ));
        }
        ask(shard, server, some).await?;
    }
    shard.lock().arrivals.checks.finish(&request.client_id);
    Ok(())
}

async fn ask(
    shard: &ShardRef,
    server: &ServerAccess,
    questions: &[Question],
) -> Result<(), Refusal> {
    let now = Shard::enter(shard).clock.now;
    Box::pin(server.ask(questions, now))
        .await
        .map_err(|_| Refusal::new(ReasonCode::ServerUnavailable, NO_ANSWER))
}
