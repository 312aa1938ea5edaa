//! The rights that the table's accounts give one client: those of a user's roles, or of the anonymous group.
//!
//! The first of these decides a request: the topic prefix, the rule for the [control topics](is_control), the right of a
//! superuser, the first matching rule of a role, a default of "deny". A default of "allow" leaves it to the plugins' rules.

use super::members::MemberRules;
use crate::node::{
    common_settings::CommonSettings,
    control_topics::{CONTROL_TOPIC, RESPONSE_TOPIC, is_control},
    engine::Engine,
};
use raftmq_mqtt::topic;
use raftmq_net::connect_request::is_reserved;
use raftmq_plugin_api::{Access, Extensions, Judgement, Ruling, Source, TopicRules};
use raftmq_proto::v1;
use raftmq_store::table::{
    Session, Table,
    accounts::{Accounts, Decision, Login, Names, Permissions, Request},
};

/// Whether the request can reach a [control topic](is_control).
#[inline]
pub(crate) fn concerns_control(request: Request<'_>) -> bool {
    match request {
        Request::Publish(name) | Request::Receive(name) => is_control(name),
        Request::Subscribe(filter) => {
            topic::matches(filter, CONTROL_TOPIC) || topic::matches(filter, RESPONSE_TOPIC)
        }
        Request::Unsubscribe(_) => false,
    }
}

/// The same request in the terms of the table.
#[inline]
pub(crate) fn request_of(access: Access<'_>) -> Request<'_> {
    match access {
        Access::Publish(name) => Request::Publish(name),
        Access::Subscribe(filter) => Request::Subscribe(filter),
    }
}

/// The client for which an [`Account`] is looked up.
#[derive(Clone, Copy)]
pub struct AccountHolder<'a> {
    /// The client identifier.
    pub client_id: &'a str,
    /// Empty: none.
    pub user_name: &'a str,
    /// The mount point of the client's listener.
    pub mount_point: &'a str,
    /// Whether a plugin has made it a superuser. For a user of the table, the table decides.
    pub is_superuser: bool,
}

/// The rights of one client. All topics in requests include the [mount point](Account::mount_point).
#[derive(PartialEq)]
pub struct Account {
    pub(super) permissions: Permissions,
    limits: v1::RoleLimits,
    client_id: Box<str>,
    user_name: Box<str>,
    mount_point: Box<str>,
    /// The prefix needs the user name, which does not fit into it.
    is_unfit: bool,
    is_superuser: bool,
    /// `None` for a client of the anonymous group.
    login_version: Option<u64>,
}

/// The step that decides a request.
enum Step<'a> {
    OutsideMountPoint,
    Control,
    Superuser,
    Roles(Decision<'a>),
}

impl Step<'_> {
    fn verdict(&self) -> Option<bool> {
        match self {
            Step::OutsideMountPoint | Step::Control => Some(false),
            Step::Superuser => Some(true),
            Step::Roles(Decision::Default { allows: true }) => None,
            Step::Roles(decision) => Some(decision.allows()),
        }
    }
}

/// The prefix for one user, with a final slash. `None` if the name could lead into another user's topics, or the broker's.
fn filled_prefix(template: &str, user_name: &str) -> Option<String> {
    if template.is_empty() {
        return Some(String::new());
    }
    let is_one_level = !user_name.is_empty() && !user_name.contains(['/', '+', '#']);
    if template.contains("%u") && !is_one_level {
        return None;
    }
    let mut prefix = template.replace("%u", user_name);
    if !prefix.is_empty() && !prefix.ends_with('/') {
        prefix.push('/');
    }
    (template.starts_with('$') || !prefix.starts_with('$')).then_some(prefix)
}

/// The permissions of a session's latest client.
pub(crate) fn permissions_of(table: &Table, session: &Session) -> Option<Permissions> {
    match session.user_name() {
        name if session.is_of_table_user() => table.accounts().permissions(name),
        "" if !is_reserved(&session.client_id) => table.accounts().anonymous_permissions(),
        _ => None,
    }
}

impl Account {
    /// `None` if the table has no such user, or no anonymous group for a client without a user name.
    pub fn find(accounts: &Accounts, holder: AccountHolder<'_>) -> Option<Account> {
        if holder.user_name.is_empty() {
            let permissions = accounts.anonymous_permissions()?;
            return Some(Account::new(holder, None, permissions));
        }
        let (login, permissions) = accounts.login_and_permissions(holder.user_name)?;
        Some(Account::new(holder, Some(login), permissions))
    }

    /// `login` is `None` for a client of the anonymous group.
    pub(crate) fn new(
        holder: AccountHolder<'_>,
        login: Option<Login<'_>>,
        permissions: Permissions,
    ) -> Account {
        let limits = permissions.limits();
        let prefix = filled_prefix(&limits.topic_prefix, holder.user_name);
        Account {
            permissions,
            limits,
            client_id: holder.client_id.into(),
            user_name: holder.user_name.into(),
            is_unfit: prefix.is_none(),
            mount_point: [holder.mount_point, &prefix.unwrap_or_default()]
                .concat()
                .into(),
            is_superuser: login.map_or(holder.is_superuser, |login| login.superuser),
            login_version: login.map(|login| login.version),
        }
    }

    /// The present rights of a session's latest client, on any node. `None` also if its listener has no mount point on which
    /// a majority agrees.
    pub fn of_session(engine: &Engine, table: &Table, session: &Session) -> Option<Account> {
        Account::under(engine.common_settings(table), table, session)
    }

    pub(super) fn under(
        common: CommonSettings<'_>,
        table: &Table,
        session: &Session,
    ) -> Option<Account> {
        permissions_of(table, session)?;
        let attributes = session.attributes();
        let holder = AccountHolder {
            client_id: &session.client_id,
            user_name: &attributes.username,
            mount_point: common.mount_point(session.listener())?,
            is_superuser: attributes.superuser,
        };
        Account::find(table.accounts(), holder)
    }

    /// Whether the roles of a session's latest client deny any deliveries.
    pub(crate) fn restricts_session(table: &Table, client_id: &str) -> bool {
        let permissions = table
            .session(client_id)
            .and_then(|it| permissions_of(table, it));
        permissions.is_some_and(|permissions| permissions.restricts_receiving())
    }

    /// Whether a member of a share group with this filter may get its jobs, and one on the topic `name` if there is one.
    pub fn admits_member(
        engine: &Engine,
        table: &Table,
        (client_id, filter): (&str, &str),
        name: Option<&str>,
    ) -> bool {
        MemberRules::new(engine, table).is_routed_to(table, client_id, filter, name)
    }

    /// The listener's mount point, followed by the role's topic prefix.
    pub fn mount_point(&self) -> &str {
        &self.mount_point
    }

    pub(crate) fn has_prefix(&self) -> bool {
        !self.limits.topic_prefix.is_empty()
    }

    /// Whether the client must be refused, because its name does not fit into the topic prefix.
    pub(crate) fn is_unfit(&self) -> bool {
        self.is_unfit
    }

    pub(crate) fn is_superuser(&self) -> bool {
        self.is_superuser
    }

    pub(crate) fn permissions(&self) -> &Permissions {
        &self.permissions
    }

    pub(crate) fn limits(&self) -> &v1::RoleLimits {
        &self.limits
    }

    pub(crate) fn login_version(&self) -> Option<u64> {
        self.login_version
    }

    /// For a client of the user's old password.
    pub(crate) fn set_login_version(&mut self, version: u64) {
        self.login_version = Some(version);
    }

    /// Whether the request is allowed. `None` leaves it to the plugins' rules.
    pub fn verdict(&self, request: Request<'_>) -> Option<bool> {
        self.step(request).verdict()
    }

    /// Like [`Account::verdict`], for a subscription to `$stream/<name>`, which has no mount point.
    pub fn verdict_on_stream(&self, filter: &str) -> Option<bool> {
        self.verdict(Request::Subscribe(&[&self.mount_point, filter].concat()))
    }

    /// Like [`Account::verdict`]. A client without an account is only kept from the control topics.
    #[inline]
    pub fn verdict_of(account: Option<&Account>, request: Request<'_>) -> Option<bool> {
        match account {
            Some(account) => account.verdict(request),
            None => concerns_control(request).then_some(false),
        }
    }

    pub(crate) fn denies(&self, request: Request<'_>) -> bool {
        self.verdict(request) == Some(false)
    }

    /// `false` if the roles let the client subscribe to none of the topics that the filter matches.
    pub(crate) fn may_subscribe_within(&self, filter: &str) -> bool {
        let names = Names {
            client_id: &self.client_id,
            user_name: &self.user_name,
        };
        let own = filter.trim_prefix(&*self.mount_point);
        self.is_superuser || self.permissions.may_subscribe_within(names, own)
    }

    /// Like [`Account::verdict`], with the reason. A client without an account is only kept from the control topics.
    pub fn judgement(account: Option<&Account>, request: Request<'_>) -> Option<Judgement> {
        let step = match account {
            Some(account) => account.step(request),
            None => concerns_control(request).then_some(Step::Control)?,
        };
        let allows = step.verdict()?;
        let (role, why) = match step {
            Step::Superuser => {
                let ruling = Ruling::Allowed(Source::Superuser);
                return Some(Judgement::new(
                    ruling,
                    Access::Publish(""),
                    TopicRules::default(),
                    "",
                ));
            }
            Step::OutsideMountPoint => (
                None,
                "the topic is outside the client's topic prefix".to_owned(),
            ),
            Step::Control => {
                let why = "only a rule of a role opens $CONTROL/dynamic-security, and only without a topic prefix";
                (None, why.to_owned())
            }
            Step::Roles(decision) => match &decision {
                Decision::Rule { role, .. }
                | Decision::NoWildcards { role }
                | Decision::Narrowed { role, .. } => {
                    (Some((*role).to_owned()), decision.to_string())
                }
                Decision::Default { .. } => (None, decision.to_string()),
            },
        };
        Some(Judgement {
            ruling: Ruling::new(allows, Source::Roles),
            role,
            why,
        })
    }

    /// Words a ruling on a client with this account.
    pub fn explain(
        account: Option<&Account>,
        extensions: &Extensions,
        ruling: Ruling,
        access: Access<'_>,
    ) -> Judgement {
        Account::judgement(account, request_of(access))
            .filter(|_| ruling.source() == Some(Source::Roles))
            .unwrap_or_else(|| extensions.judgement(ruling, access))
    }

    fn step(&self, request: Request<'_>) -> Step<'_> {
        let (Request::Publish(full)
        | Request::Receive(full)
        | Request::Subscribe(full)
        | Request::Unsubscribe(full)) = request;
        let own = match full.strip_prefix(&*self.mount_point) {
            _ if self.is_unfit => return Step::OutsideMountPoint,
            Some(own) if !own.is_empty() => own,
            _ if self.has_prefix() || matches!(request, Request::Receive(_)) => {
                return Step::OutsideMountPoint;
            }
            // A rewrite rule may lead out of a listener's mount point.
            _ => full,
        };
        let request = match request {
            Request::Publish(_) => Request::Publish(own),
            Request::Receive(_) => Request::Receive(own),
            Request::Subscribe(_) => Request::Subscribe(own),
            Request::Unsubscribe(_) => Request::Unsubscribe(own),
        };
        let is_control = concerns_control(request);
        if self.is_superuser && !is_control {
            return Step::Superuser;
        }
        let names = Names {
            client_id: &self.client_id,
            user_name: &self.user_name,
        };
        match self.permissions.decide(names, request) {
            _ if is_control && !self.mount_point.is_empty() => Step::Control,
            Decision::Default { .. } if is_control => Step::Control,
            decision => Step::Roles(decision),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leads_a_prefix_into_the_topics_of_another_user_or_the_broker() {
        for (template, name, expected) in [
            ("", "a/b", Some("")),
            ("t/%u/", "ann", Some("t/ann/")),
            ("t/%u", "ann", Some("t/ann/")),
            ("shop/", "a/#", Some("shop/")),
            ("t/%u/", "ann/x", None),
            ("t/%u/", "+", None),
            ("t/%u/", "", None),
            ("%u/", "$SYS", None),
        ] {
            assert_eq!(
                filled_prefix(template, name).as_deref(),
                expected,
                "{template} {name}"
            );
        }
    }
}
