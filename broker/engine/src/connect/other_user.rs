//! Refuses a CONNECT whose client identifier has a session of another user, unless the rules let the new user receive
//! all that the session holds and has subscribed. The session of a user of the table is never given to another user.
//! Before that, the accounts say whether the client may have the identifier at all.
//!
//! The shard judges before it touches the session or its connection. The claim then carries a guard, and the table
//! refuses it if another user has a session that is not the judged one. So no claim or SUBSCRIBE can slip in between.

use super::{authorize::Refusal, old_connection};
use crate::{
    access::{identity::ClientIdentity, rights::Rights},
    node::engine::Engine,
    revoke::withhold::has_denied,
    shard::{Shard, ShardRef},
};
use raftmq_config::CertificateName;
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::listener::Listener;
use raftmq_plugin_api::{Extensions, Logins, ReadFilter, Receiver};
use raftmq_proto::v1::UserGuard;
use raftmq_store::table::{Session, Subscription, Table, accounts::Claimer};
use raftmq_telemetry::clock::steady_ms;
use std::{sync::Arc, time::Duration};

/// How long a CONNECT waits for the state of another user's session. An election takes less.
const JUDGEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The client that wants the identifier.
struct Newcomer<'a> {
    client_id: &'a str,
    identity: &'a ClientIdentity,
    listener: &'a Listener,
    engine: Arc<Engine>,
    extensions: Arc<Extensions>,
}

/// The present holder of the identifier.
#[derive(PartialEq)]
enum Holder {
    /// A user that may no longer have it. The claim ends its session.
    Squatter,
    /// Nobody, or a client that may have it.
    Rightful,
}

/// Returns the guard for the claim, or `None` if the client may have any session.
pub(super) async fn guard_for_claim(
    shard: &ShardRef,
    client_id: &str,
    identity: &ClientIdentity,
    listener: &Listener,
) -> Result<Option<UserGuard>, Refusal> {
    let newcomer = {
        let shard = Shard::enter(shard);
        Newcomer {
            client_id,
            identity,
            listener,
            engine: shard.engine.clone(),
            extensions: shard.extensions.get().clone(),
        }
    };
    if identity.is_revoked(client_id, listener, &newcomer.extensions) {
        let why = "the login of the client has been revoked";
        return Err(Refusal::new(ReasonCode::NotAuthorized, why));
    }
    if newcomer.check_client_id()? == Holder::Squatter {
        // The table judges again. If the session no longer squats then, this guard refuses the claim.
        return Ok(Some(UserGuard::default()));
    }
    let is_bound = newcomer.engine.settings.bind_sessions_to_users
        || newcomer.with_session(|_, session| session.is_of_table_user()) == Some(true);
    let is_limited =
        identity.is_restricted(&newcomer.extensions) || !listener.settings.mount_point.is_empty();
    if listener.is_internal || !(is_bound || is_limited) {
        return Ok(None);
    }
    if newcomer.with_session(|_, _| ()).is_none() {
        return Ok(Some(UserGuard::default()));
    }
    if !is_bound && !newcomer.are_logins_checked() {
        return Ok(None);
    }
    let judging = Box::pin(newcomer.judge_patiently(shard));
    let judged = tokio::time::timeout(JUDGEMENT_TIMEOUT, judging).await;
    judged.unwrap_or_else(|_| Err(unknown_session())).map(Some)
}

fn unknown_session() -> Refusal {
    Refusal::try_again(
        "the session of another user with this client identifier cannot be examined now",
    )
}

impl Newcomer<'_> {
    fn check_client_id(&self) -> Result<Holder, Refusal> {
        let claimer = Claimer {
            client_id: self.client_id,
            user_name: self.identity.user_name.as_deref().unwrap_or_default(),
            is_table_user: self.identity.is_table_user(),
        };
        let table = self.engine.store.table().read();
        let checked = table.accounts().check_client_id(claimer);
        checked.map_err(|why| Refusal::new(ReasonCode::NotAuthorized, why.to_string()))?;
        if table.evicts_squatter(claimer) {
            Ok(Holder::Squatter)
        } else {
            Ok(Holder::Rightful)
        }
    }

    /// Looks at the session, if another user has it.
    fn with_session<T>(&self, look: impl FnOnce(&Table, &Session) -> T) -> Option<T> {
        let user_name = self.identity.user_name.as_deref().unwrap_or_default();
        let table = self.engine.store.table().read();
        let session = table.session(self.client_id)?;
        table
            .is_of_other_user(session, user_name, steady_ms())
            .then(|| look(&table, session))
    }

    /// Whether any client of this node has to prove its user name. The newcomer itself may be anonymous.
    fn are_logins_checked(&self) -> bool {
        let mut listeners = self.engine.listeners.iter();
        self.identity.is_table_user()
            || self.extensions.logins() != Logins::Absent
            || listeners.any(|listener| listener.certificate_name != CertificateName::Off)
            || self
                .extensions
                .access
                .as_ref()
                .is_some_and(|rules| rules.checks_logins())
    }

    /// The other user may just have ended the session, so a refusal waits for the last packets of its connection.
    async fn judge_patiently(&self, shard: &ShardRef) -> Result<UserGuard, Refusal> {
        if let Ok(guard) = self.judge().await {
            return Ok(guard);
        }
        old_connection::until_released(shard, self.client_id).await;
        self.engine
            .store
            .read_barrier()
            .await
            .map_err(|_| unknown_session())?;
        self.judge().await
    }

    async fn judge(&self) -> Result<UserGuard, Refusal> {
        let refused = |why: &str| Refusal::new(ReasonCode::NotAuthorized, why);
        if self.engine.settings.bind_sessions_to_users {
            let why = "another user has the session of this client identifier (mqtt.bind_sessions_to_users)";
            return self
                .with_session(|_, _| Err(refused(why)))
                .unwrap_or(Ok(UserGuard::default()));
        }
        let mount_point = self.identity.mount_point(self.listener);
        let own = self
            .identity
            .read_filter(self.client_id, &self.extensions, mount_point);
        let mut rights = Rights::new(
            self.client_id.into(),
            self.identity.clone(),
            self.extensions.clone(),
        );
        let found = self.with_session(|table, session| {
            let owners = self.filter_of_owner(session);
            let mut subscriptions = session.subscriptions().iter();
            // A reader moves past the messages that its client may not read, so the owner would lose them.
            let reads_stream = |it: &Subscription| table.stream_read_by(&it.filter).is_some();
            let gets_all = rights.judge(table, session).denied.is_empty()
                && !session.subscriptions().iter().any(reads_stream)
                && own.as_ref().is_none_or(|own| {
                    subscriptions.all(|it| own.includes(owners.as_ref(), &it.filter))
                });
            (
                session.is_of_table_user(),
                gets_all,
                owners,
                session.is_persistent.then_some(session.id),
                session.as_judged(),
            )
        });
        let Some((is_of_table_user, mut gets_all, owners, queue, guard)) = found else {
            return Ok(UserGuard::default());
        };
        if is_of_table_user {
            return Err(refused(
                "the session of this client identifier belongs to another user",
            ));
        }
        if let (true, Some(session)) = (gets_all, queue) {
            let is_denied = |name: &str| {
                owners.as_ref().is_none_or(|filter| filter.allows(name))
                    && rights.denies_message(Receiver::Connected(own.as_ref()), name)
            };
            let has_denied = has_denied(&self.engine, session, is_denied).await;
            gets_all = !has_denied.map_err(|_| unknown_session())?;
            // Nobody searches the messages on disk, so any of them can have a denied topic.
            let is_restricted = own.is_some() || self.identity.is_restricted(&self.extensions);
            let queues = self.engine.store.queues().read();
            gets_all &=
                !(is_restricted && queues.queue(session).is_some_and(|queue| queue.has_spill()));
        }
        let why = "another user has the session of this client identifier, and access rules deny some of its topics";
        gets_all.then_some(guard).ok_or_else(|| refused(why))
    }

    /// The topics that the session's user may receive. `None` stands for all, and for unknown ones.
    fn filter_of_owner(&self, session: &Session) -> Option<ReadFilter> {
        let attributes = session.attributes();
        let owner = ClientIdentity::of_absent(&attributes)?;
        let rules = self.extensions.access.as_ref();
        if rules.is_some_and(|rules| !rules.can_judge_absent(&owner.who(self.client_id))) {
            return None;
        }
        let mut listeners = self.engine.listeners.iter();
        let listener = listeners.find(|listener| *listener.name == *attributes.listener);
        let mount_point = listener.map_or("", |listener| listener.settings.mount_point.as_str());
        owner.read_filter(self.client_id, &self.extensions, mount_point)
    }
}
