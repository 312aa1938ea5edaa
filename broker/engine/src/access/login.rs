//! Keeps a connection's login and roles in step with the table's accounts and the login plugins.

use super::{
    account::{Account, AccountHolder},
    identity::ClientIdentity,
    reading::LastLogin,
    streams::{StreamAccess, TopicCheck},
};
use crate::node::engine::Engine;
use raftmq_config::{CertificateName, Compatibility};
use raftmq_mqtt::codec::QoS;
use raftmq_net::{
    listener::Listener,
    transport::{Transport, tls::Named},
};
use raftmq_plugin_api::{
    AccessRequest, Admission, Basis, CertificateNames, ClusterUser, Decision, Door, Extensions,
    Gate, LoginKind, Logins, Welcome,
};
use raftmq_proto::v1;
use raftmq_store::table::accounts::Accounts;
use std::sync::Arc;

/// The check that has admitted a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoginCheck {
    /// None: the default, or a rule for CONNECT without a password.
    Unchecked,
    /// The client runs inside the node.
    Internal,
    /// It is a user of the table.
    Table,
    /// A login plugin, or a rule for CONNECT with a password.
    Plugin,
    /// A certificate or enhanced authentication has proved a name that the table does not have.
    ProvedName,
}

impl LoginCheck {
    /// Whether a change of the accounts has ended the login of a client that is no user of the table.
    fn is_withdrawn(self, accounts: &Accounts, user_name: &str) -> bool {
        let needs_known_name = matches!(self, LoginCheck::Unchecked | LoginCheck::ProvedName);
        let has_lost_name = || {
            (needs_known_name && accounts.was_removed(user_name))
                || accounts
                    .login(user_name)
                    .is_some_and(|login| login.disabled)
        };
        (self == LoginCheck::Unchecked && accounts.policy().requires_login)
            || (!user_name.is_empty() && has_lost_name())
    }
}

/// The names in the certificate of a connection's client.
pub(crate) fn certificate_names(stream: &Transport) -> CertificateNames {
    let name = |from| match stream.certificate_name(from) {
        Named::Name(name) => name,
        Named::Nobody | Named::Unfit => String::new(),
    };
    CertificateNames {
        common_name: name(CertificateName::CommonName),
        subject: name(CertificateName::Subject),
    }
}

/// The gate of a listener, without the cluster's accounts.
pub(crate) fn gate_of<'a>(listener: &Listener, extensions: &'a Extensions) -> Gate<'a> {
    Gate {
        door: Door {
            allow_anonymous: listener.settings.allow_anonymous,
            trusts_clients: listener.trusts_clients,
            has_authentication: extensions.has_authentication(),
            ..Door::default()
        },
        requires_login: listener.settings.requires_login,
        logins: match listener.checks_logins {
            true => extensions.logins(),
            false => Logins::Absent,
        },
        follows_rmqtt: listener.settings.compatibility == Compatibility::Rmqtt,
        rules: extensions.access.as_ref(),
        confirmed: &extensions.confirmed_subjects,
        user: ClusterUser::Absent,
    }
}

/// Adds the cluster's users and its anonymous group.
pub(crate) fn door_with(door: Door, accounts: &Accounts) -> Door {
    Door {
        has_authentication: door.has_authentication || accounts.has_lasting_user(),
        has_anonymous_group: !accounts.policy().anonymous_group.is_empty(),
        ..door
    }
}

impl Engine {
    /// Why a client of this machine that has no user name may use the listener now, if it may. Rules are left aside.
    pub fn local_welcome(&self, listener: &Listener) -> Option<Welcome> {
        let extensions = self.extensions.current();
        let gate = gate_of(listener, &extensions);
        let table = self.store.table().read();
        let accounts = table.accounts();
        if gate.requires_login || accounts.policy().requires_login {
            return None;
        }
        let door = Door {
            is_local: true,
            ..door_with(gate.door, accounts)
        };
        door.welcome(LoginKind::Anonymous).ok()
    }
}

impl ClientIdentity {
    /// Takes over the result of the gate.
    pub fn admit(&mut self, admission: Admission<'_>, listener: &Listener) {
        self.grant(admission.grant, listener);
        self.undecided_as = admission.undecided;
        self.check = match admission.basis {
            Basis::Secret => LoginCheck::Plugin,
            Basis::Certificate => LoginCheck::ProvedName,
            Basis::Address | Basis::Nothing => LoginCheck::Unchecked,
        };
    }

    /// The facts that the session keeps beyond the connection.
    pub fn last_login(&self) -> LastLogin {
        LastLogin {
            stamp: self.stamp,
            has_own_rules: self.rules.is_some() || self.mount_point_of_login().is_some(),
            is_will_denied: false,
        }
    }

    /// Whether the account or the rule that admitted the client no longer does, or no longer as a superuser. Tokens and
    /// login servers are not asked again.
    pub fn is_revoked(
        &self,
        client_id: &str,
        listener: &Listener,
        extensions: &Extensions,
    ) -> bool {
        if self.is_withdrawn {
            return true;
        }
        let who = self.who(client_id);
        let Some(undecided) = self.undecided_as else {
            return self
                .stamp
                .is_some_and(|stamp| extensions.revokes(&who, stamp));
        };
        let gate = Gate {
            logins: undecided.logins,
            door: undecided.door,
            ..gate_of(listener, extensions)
        };
        match gate.admit(&who, undecided.kind, Decision::Pass) {
            Ok(admission) => self.superuser && !admission.grant.superuser,
            Err(_) => true,
        }
    }

    /// The check that each message needs; `None` if the client may not read the stream.
    pub(crate) fn stream_check(
        &self,
        client_id: &str,
        extensions: &Extensions,
        access: StreamAccess<'_>,
    ) -> Option<TopicCheck> {
        access.check(client_id, self, extensions)
    }

    /// Whether the client may subscribe to this topic name with QoS 0.
    pub(crate) fn may_subscribe_to(
        &self,
        client_id: &str,
        extensions: &Extensions,
        topic: &str,
    ) -> bool {
        self.allows(
            client_id,
            extensions,
            &AccessRequest::subscribe(topic, QoS::AtMostOnce),
        )
    }

    /// The rights from the table: of a user, or of the anonymous group.
    #[inline]
    pub fn account(&self) -> Option<&Arc<Account>> {
        self.account.as_ref()
    }

    /// The limits of the client's roles.
    pub fn limits(&self) -> Option<&v1::RoleLimits> {
        Some(self.account.as_ref()?.limits())
    }

    pub fn is_table_user(&self) -> bool {
        self.check == LoginCheck::Table
    }

    /// The version of the login with which a user of the table was admitted.
    pub fn login_version(&self) -> Option<u64> {
        self.account.as_ref()?.login_version()
    }

    /// The mount point of the listener, followed by the topic prefixes of the client's login and role.
    pub fn mount_point<'a>(&'a self, listener: &'a Listener) -> &'a str {
        let account = self.account.as_deref();
        account.map_or_else(
            || self.mount_point_before_roles(listener),
            Account::mount_point,
        )
    }

    fn mount_point_before_roles<'a>(&'a self, listener: &'a Listener) -> &'a str {
        self.mount_point_of_login()
            .unwrap_or(&listener.settings.mount_point)
    }

    /// The mount point, if it includes a topic prefix.
    pub fn prefixed_mount_point(&self) -> Option<&str> {
        let account = self.account.as_deref().filter(|it| it.has_prefix());
        account
            .map(Account::mount_point)
            .or(self.mount_point_of_login())
    }

    pub fn set_account(&mut self, account: Option<Account>) {
        self.superuser = account
            .as_ref()
            .map_or(self.superuser, Account::is_superuser);
        self.account = account.map(Arc::new);
    }

    /// The client's account as the table has it now.
    pub fn find_account(
        &self,
        accounts: &Accounts,
        client_id: &str,
        listener: &Listener,
    ) -> Option<Account> {
        let holder = self.account_holder(client_id, listener);
        let has_account = self.is_table_user() || holder.user_name.is_empty();
        has_account.then(|| Account::find(accounts, holder))?
    }

    pub fn account_holder<'a>(
        &'a self,
        client_id: &'a str,
        listener: &'a Listener,
    ) -> AccountHolder<'a> {
        AccountHolder {
            client_id,
            user_name: self.user_name.as_deref().unwrap_or_default(),
            mount_point: self.mount_point_before_roles(listener),
            is_superuser: self.superuser,
        }
    }

    /// Whether the anonymous group has admitted the client, and is no longer set. The client would be free of all roles.
    fn has_lost_group(&self, accounts: &Accounts) -> bool {
        let welcome = (self.undecided_as).map(|undecided| undecided.door.welcome(undecided.kind));
        welcome == Some(Ok(Welcome::ByGroup)) && accounts.policy().anonymous_group.is_empty()
    }

    /// Takes over the present roles, or marks the login as [withdrawn](ClientIdentity::is_withdrawn). Returns whether
    /// the roles have changed.
    pub fn follow(&mut self, accounts: &Accounts, client_id: &str, listener: &Listener) -> bool {
        if self.check == LoginCheck::Internal {
            return false;
        }
        let mut account = self.find_account(accounts, client_id, listener);
        let user_name = self.user_name.as_deref().unwrap_or_default();
        if let (Some(account), Some(own)) = (&mut account, self.login_version())
            && account.login_version() != Some(own)
            && accounts.login(user_name).is_some_and(|it| it.accepts(own))
        {
            account.set_login_version(own);
        }
        let new = account.as_ref();
        let mount_point = new.map_or(
            self.mount_point_before_roles(listener),
            Account::mount_point,
        );
        self.is_withdrawn |= new.and_then(Account::login_version) != self.login_version()
            || mount_point != self.mount_point(listener)
            || new.is_some_and(Account::is_unfit)
            || self.has_lost_group(accounts)
            || (!self.is_table_user() && self.check.is_withdrawn(accounts, user_name));
        let has_changed = !self.is_withdrawn && new != self.account.as_deref();
        if has_changed {
            self.set_account(account);
        }
        has_changed
    }
}
