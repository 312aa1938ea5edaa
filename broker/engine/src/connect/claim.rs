//! Builds the command that claims the client identifier of an admitted CONNECT, and releases claims whose outcome never
//! arrived.

use super::Claimant;
use crate::{
    access::{identity::ClientIdentity, login::LoginCheck},
    node::common_settings::SessionExpiry,
    scheduler,
    shard::ShardRef,
};
use raftmq_config::Durability;
use raftmq_net::{connect_request::ConnectRequest, listener::Listener, transport::Transport};
use raftmq_proto::v1;
use raftmq_store::ProposeError;
use raftmq_telemetry::clock::steady_ms;
use std::{net::SocketAddr, time::Duration};

/// The shard looks for an unanswered claim in the table after pauses of 1, 2, 4 ... s, up to this value.
const UNANSWERED_MAX: Duration = Duration::from_secs(64);
const UNANSWERED_FIRST: Duration = Duration::from_secs(1);

/// The `ClaimSession` command for a CONNECT.
pub(super) fn claim_op(
    request: &ConnectRequest,
    listener: &Listener,
    node_id: u64,
    expiry: SessionExpiry,
    stream: &Transport,
    peer: SocketAddr,
) -> v1::Op {
    let now_ms = steady_ms();
    let settings = &listener.settings;
    let local_address = stream
        .local_addr()
        .map_or_else(|| listener.address.clone(), |addr| addr.to_string());
    let attributes = v1::ClientAttributes {
        username: request.user_name.clone().unwrap_or_default(),
        protocol_version: u32::from(request.version.level()),
        peer_address: peer.to_string(),
        local_address,
        keep_alive_seconds: u32::from(settings.keep_alive_seconds(request)),
        connected_at_ms: now_ms,
        superuser: false,
        listener: listener.name.to_string(),
        is_table_user: false,
        by_old_password: false,
        asked_expiry_seconds: expiry.asked_seconds,
        mount_point: request
            .will
            .as_ref()
            .map(|_| settings.mount_point.to_string()),
    };
    let claim = v1::ClaimSession {
        client_id: request.client_id.clone(),
        node_id,
        clean_start: request.clean_start,
        expiry_seconds: expiry.seconds,
        will: request.will.clone(),
        attributes: Some(attributes),
        now_ms,
        in_memory: settings.durability == Durability::Memory,
        user_guard: None,
        login_version: 0,
        is_login_checked: false,
        has_built_in_expiry: expiry.is_built_in,
    };
    v1::Op {
        kind: Some(v1::op::Kind::ClaimSession(claim)),
    }
}

/// Records in the claim the login, whether the client is exempt from access rules, and which session of another user it
/// may have.
pub(super) fn set_rights(
    op: &mut v1::Op,
    identity: &ClientIdentity,
    user_guard: Option<v1::UserGuard>,
) {
    if let Some(v1::op::Kind::ClaimSession(claim)) = &mut op.kind
        && let Some(attributes) = &mut claim.attributes
    {
        attributes.superuser = identity.superuser;
        claim.user_guard = user_guard;
        attributes
            .mount_point
            .take_if(|_| identity.limits().is_none());
        attributes.is_table_user = identity.is_table_user();
        let will = claim.will.as_mut().and_then(|will| will.message.as_mut());
        if let Some(will) = will.filter(|will| will.retain && attributes.is_table_user) {
            will.owner.clone_from(&attributes.username);
        }
        claim.login_version = identity.login_version().unwrap_or(0);
        claim.is_login_checked = identity.check != LoginCheck::Unchecked;
    }
}

/// Whether the table may have applied the claim, or may still apply it.
pub(super) fn may_be_applied(error: &ProposeError) -> bool {
    matches!(error, ProposeError::TimedOut | ProposeError::Unknown)
}

/// Releases the session if the table applies an unanswered claim after all. Such a claim has no connection. Without a
/// release, the session would never expire and its will would not be published.
pub(super) fn release_unanswered(shard: &ShardRef, client_id: &str) {
    let (shard, client_id) = (shard.clone(), client_id.to_owned());
    let engine = shard.lock().engine.clone();
    let life = engine.life();
    scheduler::spawn(async move {
        let mut next = Some(UNANSWERED_FIRST);
        while let Some(pause) = next {
            tokio::time::sleep(pause).await;
            // The end of a life releases all its sessions.
            if engine.life() != life || shard.lock().claimant().release_if_unanswered(&client_id) {
                return;
            }
            next = next_pause(pause, engine.lease.is_held());
        }
    });
}

/// `None`: the claim will not be applied any more. A claim can wait in the leader's log through an outage of any length,
/// so the pauses begin anew while the node has no lease.
fn next_pause(pause: Duration, has_lease: bool) -> Option<Duration> {
    match has_lease {
        true => Some(pause * 2).filter(|next| *next <= UNANSWERED_MAX),
        false => Some(UNANSWERED_FIRST),
    }
}

impl Claimant<'_> {
    /// Returns `true` if it has found a session that is connected only in the table.
    fn release_if_unanswered(&mut self, client_id: &str) -> bool {
        let entry = self.deliverer.sessions.of_client(client_id);
        // Another claim or release of this client is undecided, and the table does not show its outcome yet.
        if entry.is_some_and(|entry| entry.ownership.is_claiming())
            || self.releases.awaited(client_id).is_some()
        {
            return false;
        }
        let connected = entry.filter(|entry| entry.connection.is_some());
        let connected_epoch = connected.map(|entry| entry.ownership.epoch());
        let unanswered = {
            let table = self.engine.store.table().read();
            let session = table.session(client_id);
            let session =
                session.filter(|s| s.connected && u64::from(s.node) == self.engine.node_id);
            let session = session.filter(|s| Some(s.epoch.into()) != connected_epoch);
            session.map(|s| (s.client_id.clone(), s.epoch.into()))
        };
        let Some((client_id, epoch)) = unanswered else {
            return false;
        };
        let release = v1::ReleaseSession {
            client_id: client_id.to_string(),
            epoch,
            discard_will: false,
            expiry_seconds: None,
            reason: "its CONNECT was not answered in time".to_owned(),
            now_ms: self.clock.steady_ms(),
            broken: false,
            asked_expiry_seconds: 0,
        };
        self.disconnector().release(&client_id, release);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second of the last look, if the node has no lease until `outage_seconds`.
    fn last_look(outage_seconds: u64) -> u64 {
        let (mut next, mut seconds) = (Some(UNANSWERED_FIRST), 0);
        while let Some(pause) = next {
            seconds += pause.as_secs();
            next = next_pause(pause, seconds >= outage_seconds);
        }
        seconds
    }

    #[test]
    fn an_unanswered_claim_is_looked_for_until_two_minutes_after_any_outage() {
        assert_eq!(
            [0, 145, 86_400].map(last_look),
            [127, 145 + 126, 86_400 + 126]
        );
    }
}
