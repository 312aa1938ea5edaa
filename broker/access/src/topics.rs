//! Decides on a client's topics. This is the only place that has the order of the sources.
//!
//! | request | the first of these decides |
//! | --- | --- |
//! | PUBLISH, will, SUBSCRIBE | a guard, the roles, the right of a superuser, the rules of the login, the access server, the file, `no_match` |
//! | a delivery | the roles, the file's rules for `"receive"` |
//!
//! Without `no_match` or a final rule, grants deny the rest: those of the file, those of the login, and those of the
//! access server. A topic is open only to a client for which nothing grants.
//!
//! A source that cannot be asked makes the result [`Ruling::Unknown`]. Each caller has its own policy for that.

use crate::{
    Access, AccessRequest, AccessRules, Permission, Principal, ReadFilter, TopicGuard, Unmatched,
};
use raftmq_mqtt::codec::QoS;
use raftmq_proto::v1::ClientAttributes;
use std::sync::Arc;

/// A server's decision on a request, in ascending order of permissiveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerVerdict {
    /// The request is denied.
    Deny,
    /// The server has refused the question, as with 404. A rule of the node can allow the request, but no default.
    Declined,
    /// The server has no opinion. A rule of the node can allow the request, and so can `no_match = "allow"`.
    Ignore,
    /// No server has a say. The node's rules and their default decide.
    Unasked,
    /// The request is allowed.
    Allow,
}

/// The decision on a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ruling {
    /// This source allows it.
    Allowed(Source),
    /// This source denies it.
    Denied(Source),
    /// The decision depends on a fact that is missing.
    Unknown(Doubt),
}

/// The source of a decision. Rules are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A [`TopicGuard`], with its reason.
    Guard(&'static str),
    /// The cluster's accounts.
    Roles,
    /// The client is exempt from all later sources.
    Superuser,
    /// This rule of the client's login.
    Login(usize),
    /// The client's login grants other topics, and no later source decides.
    GrantsOfLogin,
    /// The access server, with this answer.
    Server(ServerVerdict),
    /// This rule of the file.
    Rule(usize),
    /// The file's rules for `"receive"`, or the mount point.
    Reading,
    /// No source has an opinion, so `no_match` applies.
    NoMatch,
    /// No rule names the topic, and it is reserved for the broker (§4.7.2).
    Reserved,
}

/// The fact that a decision lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The rules of the client's login.
    Login,
    /// The answer of the access server.
    Server,
    /// A password, listener or protocol version that a rule of the file names.
    Connection,
}

impl Ruling {
    /// A certain decision.
    #[inline]
    pub fn new(is_allowed: bool, source: Source) -> Ruling {
        match is_allowed {
            true => Ruling::Allowed(source),
            false => Ruling::Denied(source),
        }
    }

    /// Whether the request is certainly allowed. A client gets nothing else.
    #[inline]
    pub fn is_allowed(self) -> bool {
        matches!(self, Ruling::Allowed(_))
    }

    /// Whether the request is certainly denied. Nothing else may cost an absent client data.
    pub fn is_denied(self) -> bool {
        matches!(self, Ruling::Denied(_))
    }

    /// `None` if the decision is unknown.
    pub fn source(self) -> Option<Source> {
        match self {
            Ruling::Allowed(source) | Ruling::Denied(source) => Some(source),
            Ruling::Unknown(_) => None,
        }
    }
}

/// The sources that belong to one client. Each is asked only if the earlier ones have not decided.
pub trait Client {
    /// Whether the client has no connection. Its password is unknown then, as is an empty listener or a missing version.
    const IS_STORED: bool;

    /// The client's names and address.
    fn who(&self) -> Principal<'_>;

    /// The verdict of its roles. `None` leaves the request to the later sources.
    fn roles(&self, access: Access<'_>) -> Option<bool>;

    /// Whether it is exempt from the sources after the roles.
    fn is_superuser(&self) -> bool;

    /// The rules that came with its login.
    ///
    /// # Errors
    /// They are unknown.
    fn login_rules(&self) -> Result<Option<&AccessRules>, Doubt>;

    /// The answer of its access server, or `None` if that is missing. Without a server it is [`ServerVerdict::Unasked`].
    fn server(&self, request: &AccessRequest<'_>) -> Option<ServerVerdict>;
}

/// A client without a connection, for one request.
#[derive(Clone, Copy)]
pub struct StoredClient<'a> {
    /// Without a password.
    pub who: Principal<'a>,
    /// The verdict of its roles on the request.
    pub roles: Option<bool>,
    /// Whether it was admitted as a superuser.
    pub is_superuser: bool,
    /// Whether its login may bring rules.
    pub may_have_rules: bool,
    /// Whether the node has an access server.
    pub has_server: bool,
}

impl Client for StoredClient<'_> {
    const IS_STORED: bool = true;

    fn who(&self) -> Principal<'_> {
        self.who
    }

    fn roles(&self, _: Access<'_>) -> Option<bool> {
        self.roles
    }

    fn is_superuser(&self) -> bool {
        self.is_superuser
    }

    fn login_rules(&self) -> Result<Option<&AccessRules>, Doubt> {
        match self.may_have_rules {
            true => Err(Doubt::Login),
            false => Ok(None),
        }
    }

    fn server(&self, _: &AccessRequest<'_>) -> Option<ServerVerdict> {
        (!self.has_server).then_some(ServerVerdict::Unasked)
    }
}

/// The sources that belong to a node.
#[derive(Clone, Copy, Default)]
pub struct TopicRules<'a> {
    /// The guards of the plugins.
    pub guards: &'a [Arc<dyn TopicGuard>],
    /// The rules of `rmqtt-acl`.
    pub file: Option<&'a AccessRules>,
}

impl TopicRules<'_> {
    /// Decides on a PUBLISH, a will or a filter.
    #[inline(always)]
    pub fn decide<C: Client>(&self, client: &C, request: &AccessRequest<'_>) -> Ruling {
        for guard in self.guards {
            if let Err(reason) = guard.check(&client.who(), request) {
                return Ruling::Denied(Source::Guard(reason));
            }
        }
        if let Some(is_allowed) = client.roles(request.access) {
            return Ruling::new(is_allowed, Source::Roles);
        }
        if client.is_superuser() {
            return Ruling::Allowed(Source::Superuser);
        }
        let who = client.who();
        let login = match client.login_rules() {
            Ok(login) => login,
            Err(doubt) => return Ruling::Unknown(doubt),
        };
        if let Some((at, rule)) = login.and_then(|login| login.deciding(&who, request)) {
            return Ruling::new(rule.permission == Permission::Allow, Source::Login(at));
        }
        let answer = match client.server(request) {
            Some(ServerVerdict::Allow) => {
                return Ruling::Allowed(Source::Server(ServerVerdict::Allow));
            }
            Some(ServerVerdict::Deny) => {
                return Ruling::Denied(Source::Server(ServerVerdict::Deny));
            }
            Some(answer) => answer,
            None => return Ruling::Unknown(Doubt::Server),
        };
        let rule = self.file.and_then(|file| file.deciding(&who, request));
        let ruling = match rule {
            Some((at, rule)) => Ruling::new(rule.permission == Permission::Allow, Source::Rule(at)),
            None if C::IS_STORED && self.needs_listener(&who) => {
                return Ruling::Unknown(Doubt::Connection);
            }
            None => self.undecided(&who, login, answer, request.access),
        };
        let is_in_doubt = |file: &AccessRules| {
            let first = file.first_possible(&who, request, |rule| {
                (rule.permission == Permission::Allow) != ruling.is_allowed()
            });
            first.is_some_and(|first| rule.is_none_or(|(at, _)| first < at))
        };
        match C::IS_STORED && self.file.is_some_and(is_in_doubt) {
            true => Ruling::Unknown(Doubt::Connection),
            false => ruling,
        }
    }

    /// The ruling on a request that no rule matches, and that the server has neither allowed nor denied.
    fn undecided(
        &self,
        who: &Principal<'_>,
        login: Option<&AccessRules>,
        answer: ServerVerdict,
        access: Access<'_>,
    ) -> Ruling {
        if self.file.is_some_and(|file| file.unmatched.denies()) {
            Ruling::Denied(Source::NoMatch)
        } else if answer == ServerVerdict::Declined {
            Ruling::Denied(Source::Server(answer))
        } else if let Some(source) = self.denial_by_own_grants(who, login) {
            Ruling::Denied(source)
        } else if answer == ServerVerdict::Ignore && self.yields_to_grants() {
            Ruling::Denied(Source::Server(answer))
        } else if access.is_to_system() {
            Ruling::Denied(Source::Reserved)
        } else {
            Ruling::Allowed(Source::NoMatch)
        }
    }

    /// The source that denies undecided topics to this client, although the file leaves them to others: the grants for
    /// its listener, or those of its login.
    pub fn denial_by_own_grants(
        &self,
        who: &Principal<'_>,
        login: Option<&AccessRules>,
    ) -> Option<Source> {
        if !self.yields_to_grants() {
            return None;
        }
        if self
            .file
            .is_some_and(|file| file.unmatched.denies_on(who.listener))
        {
            return Some(Source::NoMatch);
        }
        login
            .is_some_and(AccessRules::denies_ungranted)
            .then_some(Source::GrantsOfLogin)
    }

    /// Whether a login or an access server that grants some topics thereby denies the undecided ones.
    pub fn yields_to_grants(&self) -> bool {
        self.file
            .is_none_or(|file| file.unmatched.yields_to_grants())
    }

    /// Whether undecided topics depend on the listener, and that of the client is unknown.
    fn needs_listener(&self, who: &Principal<'_>) -> bool {
        let depends = |file: &AccessRules| matches!(file.unmatched, Unmatched::UngrantedOn(_));
        who.listener.is_empty() && self.file.is_some_and(depends)
    }

    /// Like [`decide`](Self::decide). A request without a QoS gets the best result of any QoS, without RETAIN.
    pub fn decide_for_any_qos(&self, client: &impl Client, request: AccessRequest<'_>) -> Ruling {
        if request.qos.is_some() {
            return self.decide(client, &request);
        }
        let retain = matches!(request.access, Access::Publish(_)).then_some(false);
        let mut best = Ruling::Denied(Source::NoMatch);
        for qos in [QoS::AtLeastOnce, QoS::AtMostOnce, QoS::ExactlyOnce] {
            let ruling = self.decide(
                client,
                &AccessRequest {
                    qos: Some(qos),
                    retain,
                    ..request
                },
            );
            if ruling.is_allowed() {
                return ruling;
            }
            if qos == QoS::AtLeastOnce || !ruling.is_denied() {
                best = ruling;
            }
        }
        best
    }
}

/// A client that is to get a message, with the file's rules for `"receive"`.
#[derive(Clone, Copy)]
pub enum Receiver<'a> {
    /// The rules as they are resolved for a connection. `None` allows all.
    Connected(Option<&'a ReadFilter>),
    /// The node's file, a client identifier, and the table's attributes of that client.
    Stored(Option<&'a AccessRules>, &'a str, &'a ClientAttributes),
}

impl Receiver<'_> {
    /// Decides on the delivery of a topic name. `roles` is the verdict of the client's roles.
    #[inline(always)]
    pub fn decide(self, roles: Option<bool>, name: &str) -> Ruling {
        if let Some(is_allowed) = roles {
            return Ruling::new(is_allowed, Source::Roles);
        }
        match self {
            Receiver::Connected(Some(filter)) => Ruling::new(filter.allows(name), Source::Reading),
            Receiver::Stored(Some(file), client_id, client) if file.restricts_reading() => {
                let is_allowed = file.lets_stored_read(client_id, client, name);
                is_allowed.map_or(Ruling::Unknown(Doubt::Connection), |is_allowed| {
                    Ruling::new(is_allowed, Source::Reading)
                })
            }
            Receiver::Connected(None) | Receiver::Stored(..) => Ruling::Allowed(Source::NoMatch),
        }
    }
}
