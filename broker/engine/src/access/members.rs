//! Predicts from the table whether a member of a share group would be sent a job: by its roles, and by the rules of
//! its own node. Routes and the search for another member both ask here.

use super::{
    account::Account,
    other_rules::OtherRules,
    receivers::{may_be_promoted, withholds},
};
use crate::node::common_settings::CommonSettings;
use crate::node::engine::Engine;
use raftmq_mqtt::topic::sparkplug;
use raftmq_plugin_api::{
    Access, AccessRequest, AccessRules, Extensions, Principal, ReadFilter, Ruling, StoredClient,
    TopicRules,
};
use raftmq_proto::v1::NodeSettings;
use raftmq_store::table::{Session, ShareMember, Table, accounts::Request};
use std::sync::Arc;

/// Whether a member may get a job, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Admission {
    Allowed,
    /// It depends on a password, or on rules that this node does not have.
    Unknown,
    Denied,
}

/// The rules of all nodes, at one moment.
#[derive(Default)]
pub(crate) struct MemberRules<'e> {
    settings: Option<&'e NodeSettings>,
    own: Arc<Extensions>,
    others: OtherRules,
}

impl<'e> MemberRules<'e> {
    pub fn new(engine: &'e Engine, table: &Table) -> MemberRules<'e> {
        let own = engine.extensions.current();
        MemberRules {
            settings: Some(&engine.settings_report),
            others: engine.other_rules(table, &own),
            own,
        }
    }

    /// Whether any role or any rule for `"receive"` exists. Otherwise routes need not ask.
    pub fn can_restrict(&self, table: &Table) -> bool {
        let all = self.others.each().chain([&self.own]);
        !table.accounts().is_empty()
            || all
                .filter_map(|rules| rules.access.as_ref())
                .any(AccessRules::restricts_reading)
    }

    /// Whether the member may be denied some topics of its filter.
    pub fn depend_on_topic(&self, table: &Table, client_id: &str, filter: &str) -> bool {
        let readable = || self.read_filter(table.session(client_id)?);
        Account::restricts_session(table, client_id)
            || readable().is_some_and(|readable| !readable.includes(None, filter))
    }

    /// Whether new jobs go to the member, and those on the topic `name` if there is one. A persistent member gets them
    /// until a denial is confirmed, because they can wait in its queue.
    pub fn is_routed_to(
        &self,
        table: &Table,
        client_id: &str,
        filter: &str,
        name: Option<&str>,
    ) -> bool {
        let Some(session) = table.session(client_id) else {
            return true;
        };
        let account = self.account_of(table, session);
        if self.roles_on_subscribing(account.as_ref(), filter) == Some(false) {
            return false;
        }
        let Some(name) = name else {
            return true;
        };
        roles_on_receiving(account.as_ref(), name).unwrap_or_else(|| {
            let denies =
                |rules: &Extensions| withholds(rules, client_id, &session.attributes(), name);
            self.file_on_receiving(session, name) != Admission::Denied
                || (session.is_persistent && !self.others.is_majority_for(&self.own, denies))
        })
    }

    /// Whether the member's node would send it a job on the topic `name` now.
    pub fn admit(
        &self,
        table: &Table,
        share: &str,
        member: &ShareMember<'_>,
        name: &str,
    ) -> Admission {
        let Some(session) = table.session(member.client_id) else {
            return Admission::Unknown;
        };
        let account = self.account_of(table, session);
        let roles = self.roles_on_subscribing(account.as_ref(), member.filter);
        let request = AccessRequest::from(Access::Subscribe(member.filter)).in_group(share);
        let may_subscribe = !self.on_subscribing(session, roles, request).is_denied();
        match roles_on_receiving(account.as_ref(), name) {
            _ if !may_subscribe => Admission::Denied,
            Some(false) => Admission::Denied,
            // A certificate needs the rights to its birth, too.
            _ if sparkplug::birth_of(name).is_some() => Admission::Unknown,
            Some(true) => Admission::Allowed,
            None => self.file_on_receiving(session, name),
        }
    }

    fn account_of(&self, table: &Table, session: &Session) -> Option<Account> {
        let common = CommonSettings::new(self.settings?, table.node_settings());
        Account::under(common, table, session)
    }

    fn roles_on_subscribing(&self, account: Option<&Account>, filter: &str) -> Option<bool> {
        // The rules do not restrict automatic subscriptions.
        match self.own.auto_subscriptions.is_empty() {
            true => account?.verdict(Request::Subscribe(filter)),
            false => Some(true),
        }
    }

    /// The rules of the session's node, if they are known.
    fn rules_of(&self, session: &Session) -> Option<&Extensions> {
        self.others.of_node(session.node, &self.own)
    }

    /// The topics that the file leaves to the client if it has no password. `None`: all.
    fn read_filter(&self, session: &Session) -> Option<ReadFilter> {
        let access = self.rules_of(session)?.access.as_ref();
        let access = access.filter(|access| access.restricts_reading())?;
        let client = session.attributes();
        let is_restricted = !client.superuser && !client.peer_address.is_empty();
        let access = is_restricted.then_some(access);
        ReadFilter::of(access, &Principal::stored(&session.client_id, &client), "")
    }

    fn file_on_receiving(&self, session: &Session, name: &str) -> Admission {
        let Some(rules) = self.rules_of(session) else {
            return Admission::Unknown;
        };
        if self
            .read_filter(session)
            .is_none_or(|readable| readable.allows(name))
        {
            return Admission::Allowed;
        }
        let client = session.attributes();
        match withholds(rules, &session.client_id, &client, name)
            && !may_be_promoted(&self.own, &client)
        {
            true => Admission::Denied,
            false => Admission::Unknown,
        }
    }

    /// The decision of the member's node on its subscription. That node asks the guards itself.
    fn on_subscribing(
        &self,
        session: &Session,
        roles: Option<bool>,
        request: AccessRequest<'_>,
    ) -> Ruling {
        let file = self
            .rules_of(session)
            .and_then(|rules| rules.access.as_ref());
        let client = session.attributes();
        let mut plugins = self.own.authenticators.iter();
        let stored = StoredClient {
            who: Principal::stored(&session.client_id, &client),
            roles,
            is_superuser: client.superuser,
            may_have_rules: client.peer_address.is_empty()
                || may_be_promoted(&self.own, &client)
                || !session.is_of_table_user() && plugins.any(|plugin| plugin.may_grant_rules()),
            has_server: self.own.access_server.is_some(),
        };
        TopicRules { guards: &[], file }.decide_for_any_qos(&stored, request)
    }
}

/// `None` leaves it to the file. Only a role that restricts deliveries can deny one here.
fn roles_on_receiving(account: Option<&Account>, name: &str) -> Option<bool> {
    let account = account?;
    let is_allowed = account.verdict(Request::Receive(name))?;
    Some(is_allowed || !account.permissions.restricts_receiving())
}
