//! Asks the access server about the will and the stored subscriptions of a CONNECT. Without an answer the client is
//! refused, and its session stays as it is.

use super::{
    auth_exchange::ConnectStream,
    authorize::{Refusal, abandoned},
};
use crate::shard::{
    Shard, ShardRef,
    policy::{
        access::ClientIdentity,
        questions::{Occasion, Question},
        server_access::{NO_ANSWER, ServerAccess},
    },
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::connect_request::ConnectRequest;
use raftmq_plugin_api::{AccessRequest, Extensions};
use raftmq_telemetry::{clock::steady_ms, log_limit::LogLimit};
use std::time::Instant;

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
    ask(shard, questioner.server, vec![question]).await?;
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
    let mut questions = {
        let shard = shard.lock();
        let table = shard.engine.store.table().read();
        let user_name = request.user_name.as_deref().unwrap_or_default();
        let is_judged = table.session(&request.client_id).is_some_and(|session| {
            !request.clean_start || session.is_of_other_user(user_name, steady_ms())
        });
        let questioner = identity
            .questioner(&request.client_id, shard.extensions.get())
            .filter(|_| is_judged);
        questioner
            .map(|questioner| questioner.of_session(&table))
            .unwrap_or_default()
    };
    questions.retain(|question| !server.is_pinned(question));
    ask(shard, server, questions).await
}

async fn ask(
    shard: &ShardRef,
    server: &ServerAccess,
    questions: Vec<Question>,
) -> Result<(), Refusal> {
    let now = Shard::enter(shard).clock.now;
    Box::pin(server.ask(&questions, now))
        .await
        .map_err(|_| Refusal::new(ReasonCode::ServerUnavailable, NO_ANSWER))
}
