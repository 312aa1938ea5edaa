//! The values through which plugins change the engine's behaviour.

use super::{
    Access, AccessRequest, AccessRules, Accounts, AuthenticationMethod, Authenticator,
    AutoSubscription, EventQueue, Fingerprint, FlappingDetector, Judgement, LoginStamp, Logins,
    NoticeListener, NoticeListeners, P2pMode, Principal, RewriteRules, Ruling, TopicGuard,
    TopicRules, Unmatched,
};
use parking_lot::RwLock;
use raftmq_mqtt::share::ShareStrategy;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// A snapshot of the extensions of all loaded plugins.
#[derive(Default)]
pub struct Extensions {
    /// Login plugins, in calling order.
    pub authenticators: Vec<Arc<dyn Authenticator>>,
    /// Methods of enhanced authentication, each with a name of its own.
    pub methods: Vec<Arc<dyn AuthenticationMethod>>,
    /// The users of the login plugins that can revoke a login.
    pub accounts: Vec<Arc<dyn Accounts>>,
    /// Access rules; `None` if `rmqtt-acl` is not loaded.
    pub access: Option<AccessRules>,
    /// The server that decides on topics before `access`.
    pub access_server: Option<Arc<dyn crate::AccessServer>>,
    /// Whether `access_server` is told the client's user name.
    pub server_gets_user_names: bool,
    /// Whether `access_server` is told the client identifier.
    pub server_gets_client_ids: bool,
    /// Whether a token or a server can grant some topics, and leave the others undecided.
    pub has_partial_grants: bool,
    /// Set while `rmqtt-auth-jwt` is loaded.
    pub tokens: Option<crate::TokenPolicy>,
    /// The rules of `access` for the other nodes.
    pub rule_text: Option<crate::RuleText>,
    /// The subjects whose rules are meant to admit clients without a login: `confirm_without_login` of `rmqtt-acl`.
    pub confirmed_subjects: crate::ConfirmedSubjects,
    /// Whether a rule has a password, or an inactive login plugin has settings.
    pub expects_logins: bool,
    /// Checks that can refuse a PUBLISH or SUBSCRIBE, whatever the access rules allow.
    pub guards: Vec<Arc<dyn TopicGuard>>,
    /// Topic rewrite rules.
    pub rewrite: Option<RewriteRules>,
    /// The topic names that address one client; `None` if `rmqtt-p2p-messaging` is not loaded.
    pub p2p: Option<P2pMode>,
    /// Whether Sparkplug's births are kept as retained certificates. `raftmq-sparkplug` sets it.
    pub keeps_births: bool,
    /// Subscriptions that every client gets when it connects.
    pub auto_subscriptions: Vec<AutoSubscription>,
    /// Which member of a share group gets a message.
    pub share_strategy: ShareStrategy,
    /// Limits for retained messages; `None` disables retaining.
    pub retain: Option<RetainLimits>,
    /// The settings of `rmqtt-message-storage`, if it is loaded.
    pub message_storage: Option<MessageStorage>,
    /// Detects clients that reconnect too often.
    pub flapping: Option<Arc<FlappingDetector>>,
    /// Plugins that are notified of client and message events.
    pub listeners: NoticeListeners,
    /// The queue of `rmqtt-web-hook`, if it is loaded.
    pub event_queue: Option<Arc<dyn EventQueue>>,
    /// The parts of the files that can cost data, by name. See [`Host::agreement`](super::Host::agreement).
    pub fingerprints: BTreeMap<String, Fingerprint>,
}

impl Extensions {
    /// The node's sources for the decision on a topic.
    #[inline]
    pub fn topic_rules(&self) -> TopicRules<'_> {
        TopicRules {
            guards: &self.guards,
            file: self.access.as_ref(),
        }
    }

    /// Whether grants deny other topics to some client, although no setting and no final rule says so.
    pub fn implies_denial(&self) -> bool {
        match self.access.as_ref().map(|file| &file.unmatched) {
            Some(Unmatched::Ungranted | Unmatched::UngrantedOn(_)) => true,
            Some(Unmatched::Denied | Unmatched::Chosen(_)) => false,
            Some(Unmatched::Allowed) | None => self.has_partial_grants,
        }
    }

    /// Words a ruling of the [`topic_rules`](Self::topic_rules).
    pub fn judgement(&self, ruling: Ruling, access: Access<'_>) -> Judgement {
        let server = self
            .access_server
            .as_ref()
            .map_or("", |server| server.name());
        Judgement::new(ruling, access, self.topic_rules(), server)
    }

    /// The reason of the first guard that refuses the request.
    pub fn refusal(
        &self,
        client: &Principal<'_>,
        request: &AccessRequest<'_>,
    ) -> Option<&'static str> {
        self.guards
            .iter()
            .find_map(|guard| guard.check(client, request).err())
    }

    /// Whether the plugin that gave the stamp has deleted or changed the client's account since. An unloaded plugin
    /// revokes nothing.
    pub fn revokes(&self, client: &Principal<'_>, stamp: LoginStamp) -> bool {
        let mut all = self.accounts.iter();
        all.any(|accounts| stamp.is_of(accounts.plugin()) && accounts.stamp(client) != Some(stamp))
    }

    /// Classifies the loaded login plugins.
    pub fn logins(&self) -> Logins {
        match (self.authenticators.is_empty(), self.methods.is_empty()) {
            (_, false) => Logins::NotProved,
            (false, true) => Logins::PassedOn,
            (true, true) => Logins::Absent,
        }
    }

    /// Whether the node's plugins make clients log in; see [`Door`](crate::Door).
    pub fn has_authentication(&self) -> bool {
        self.expects_logins || self.logins() != Logins::Absent
    }

    /// Whether the node has access rules or guards.
    #[inline]
    pub fn restricts_topics(&self) -> bool {
        self.access.is_some() || !self.guards.is_empty()
    }

    /// The method of enhanced authentication with this name.
    pub fn method(&self, name: &str) -> Option<Arc<dyn AuthenticationMethod>> {
        let mut methods = self.methods.iter();
        methods.find(|method| method.name() == name).cloned()
    }
}

/// Bounds of retained messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetainLimits {
    /// Messages in the whole cluster.
    pub messages_max: Option<u64>,
    /// Bytes of a payload.
    pub payload_bytes_max: Option<u64>,
    /// Maximum lifetime of a retained message.
    pub age_max: Option<Duration>,
}

/// Bounds of the messages that are stored for later subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageStorage {
    /// The size of their stream.
    pub max_bytes: u64,
    /// The number of messages that a subscription can get.
    pub messages_max: u64,
    /// The lifetime of a message without a Message Expiry Interval.
    pub default_expiry_seconds: u64,
    /// The longest lifetime of any message.
    pub max_expiry_seconds: u64,
}

impl MessageStorage {
    /// The fingerprint of the limits that the stream gets.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&format!("{} {}", self.max_bytes, self.max_expiry_seconds))
    }
}

/// The current extensions, shared by all threads.
pub struct ExtensionsCell {
    current: RwLock<Arc<Extensions>>,
    version: AtomicU64,
}

impl ExtensionsCell {
    /// Starts at version 1.
    pub fn new(extensions: Extensions) -> ExtensionsCell {
        ExtensionsCell {
            current: RwLock::new(Arc::new(extensions)),
            version: AtomicU64::new(1),
        }
    }

    /// Incremented by each change.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// The latest extensions. Takes a lock, so the message path uses an [`ExtensionsView`].
    pub fn current(&self) -> Arc<Extensions> {
        self.current.read().clone()
    }

    /// Publishes new extensions to all threads.
    pub fn replace(&self, extensions: Extensions) {
        let mut current = self.current.write();
        extensions.listeners.set_guest(current.listeners.guest());
        *current = Arc::new(extensions);
        drop(current);
        self.mark_changed();
    }

    /// Sets the node's own listener for notices. Unlike new extensions, that makes no shard check its sessions.
    pub fn set_guest(&self, guest: Option<Arc<dyn NoticeListener>>) {
        self.current.read().listeners.set_guest(guest);
    }

    /// Tells all threads that a value of the current extensions answers differently now.
    pub fn mark_changed(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
    }
}

/// One thread's cached copy of the extensions.
pub struct ExtensionsView {
    cell: Arc<ExtensionsCell>,
    seen: u64,
    current: Arc<Extensions>,
}

impl ExtensionsView {
    /// Starts with the cell's current extensions.
    pub fn new(cell: Arc<ExtensionsCell>) -> ExtensionsView {
        // Read the version first: a concurrent change may then be loaded twice, but is never missed.
        let seen = cell.version();
        ExtensionsView {
            current: cell.current(),
            seen,
            cell,
        }
    }

    /// Whether something has changed since the last refresh.
    pub fn is_stale(&self) -> bool {
        self.cell.version() != self.seen
    }

    /// Loads the current extensions. Cheap if they have not changed.
    pub fn refresh(&mut self) {
        let version = self.cell.version();
        if version != self.seen {
            self.seen = version;
            self.current = self.cell.current();
        }
    }

    /// The state as of the last refresh.
    #[inline(always)]
    pub fn get(&self) -> &Arc<Extensions> {
        &self.current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_sees_a_change_when_it_is_refreshed() {
        let cell = Arc::new(ExtensionsCell::new(Extensions::default()));
        let mut view = ExtensionsView::new(cell.clone());
        cell.replace(Extensions {
            share_strategy: ShareStrategy::Random,
            ..Extensions::default()
        });
        assert_eq!(view.get().share_strategy, ShareStrategy::default());
        view.refresh();
        assert_eq!(view.get().share_strategy, ShareStrategy::Random);
    }
}
