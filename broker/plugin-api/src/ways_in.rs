//! Lists the ways into a listener without a verified login.
//!
//! For each allow rule, and for the default, the search invents clients without a password and asks [`Gate::admit`]. A
//! few clients suffice: rules compare names for equality, so a name that no rule has passes the most earlier rules.

use crate::{
    Basis, ClusterUser, Decision, Extensions, Gate, LoginKind, Logins, Principal, Rule, Subject,
    basis_of,
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use raftmq_config::{
    CertificateName, ClientCertificates, Compatibility, ListenerConfig, Loaded, MQTT_LISTENER,
    Origin, ProxyProtocol,
};
use std::net::IpAddr;

/// Names that no rule has, because no client can send U+0000 [MQTT-1.5.4-2]. The second is for `wildcard_in_name`.
const UNLISTED_NAMES: [&str; 2] = ["\0", "\0+"];

/// A listener, with the node's settings that concern its logins.
#[derive(Clone, Debug)]
pub struct Entrance {
    /// The listener's name.
    pub name: String,
    /// The listener's settings. `allow_anonymous` is `None` only if the operator has not set it in `[mqtt]` either.
    own: ListenerConfig,
    requires_login: bool,
    compatibility: Compatibility,
}

/// A way into a listener without a verified login.
#[derive(Clone, Copy, Debug)]
pub struct WayIn<'a> {
    /// [`LoginKind::Anonymous`] or [`LoginKind::Named`].
    pub kind: LoginKind,
    /// The admitting rule with its number, counted from 1. `None`: the default admits the client.
    pub rule: Option<(usize, &'a Rule)>,
    /// Whether the listener has authentication, and no setting confirms this way around it.
    pub is_mistake: bool,
    /// Whether `check_logins = false` or `confirm_without_login` says that clients may choose their names here.
    pub trusts_names: bool,
    /// Whether the way exists only if a login server passes its clients on, which it has not done so far.
    pub depends_on_server: bool,
}

impl Entrance {
    /// All listeners of a node.
    pub fn all(loaded: &Loaded) -> Vec<Entrance> {
        let config = &loaded.config;
        let mqtt = &config.mqtt;
        let is_given = loaded.origin("mqtt.allow_anonymous") != Origin::Default;
        let entrance = |name: &str, own: &ListenerConfig| Entrance {
            name: name.to_owned(),
            own: ListenerConfig {
                allow_anonymous: own
                    .allow_anonymous
                    .or(is_given.then_some(mqtt.allow_anonymous)),
                proxy_protocol: own.proxy_protocol.or(Some(mqtt.proxy_protocol)),
                ..own.clone()
            },
            requires_login: mqtt.require_login,
            compatibility: config.node.compatibility,
        };
        let plain = ListenerConfig {
            addr: Some(mqtt.addr),
            ..ListenerConfig::default()
        };
        let first = mqtt.listen.then(|| entrance(MQTT_LISTENER, &plain));
        let others = config
            .listeners
            .iter()
            .map(|(name, own)| entrance(name, own));
        first.into_iter().chain(others).collect()
    }

    /// Whether only clients with a verified certificate get as far as CONNECT.
    pub fn requires_certificates(&self) -> bool {
        self.own.client_certificates == ClientCertificates::Required
    }

    /// Whether the listener has `allow_anonymous = false`.
    pub fn refuses_anonymous(&self) -> bool {
        self.own.allow_anonymous == Some(false)
    }

    /// All ways in: those of anonymous clients first, each in the order of the rules.
    pub fn ways_in<'a>(&self, extensions: &'a Extensions) -> Vec<WayIn<'a>> {
        let gate = Gate {
            anonymous: (!self.refuses_anonymous()).into(),
            requires_login: self.requires_login,
            logins: match self.own.check_logins {
                true => extensions.logins(),
                false => Logins::Absent,
            },
            follows_rmqtt: self.compatibility == Compatibility::Rmqtt,
            rules: extensions.access.as_ref(),
            user: ClusterUser::Absent,
        };
        let numbered = (1..).zip(gate.rules.iter().flat_map(|access| &access.rules));
        let (with_password, unverified): (Vec<_>, Vec<_>) = numbered
            .filter(|(_, rule)| rule.admits_clients())
            .filter(|(_, rule)| {
                rule.subject
                    .listener
                    .as_ref()
                    .is_none_or(|name| *name == self.name)
            })
            .partition(|(_, rule)| basis_of(rule) == Basis::Secret);
        let has_authentication = self.own.check_logins
            && (gate.logins != Logins::Absent
                || self.refuses_anonymous()
                || !with_password.is_empty());
        let mut ways = Vec::new();
        for kind in [LoginKind::Anonymous, LoginKind::Named] {
            for numbered in unverified.iter().copied().map(Some).chain([None]) {
                let rule = numbered.map(|(_, rule)| rule);
                let search = Search {
                    entrance: self,
                    extensions,
                    gate,
                    kind,
                    rule,
                };
                if self.can_have(kind) && search.finds_a_client() {
                    ways.push(WayIn {
                        kind,
                        rule: numbered,
                        is_mistake: has_authentication && !search.is_confirmed(),
                        trusts_names: !self.own.check_logins || search.is_rule_confirmed(),
                        depends_on_server: rule.is_none()
                            && gate.asks_plugins(kind, None)
                            && extensions.may_refuse_all_anonymous(),
                    });
                }
            }
        }
        ways
    }

    /// Whether such a client can reach the gate.
    fn can_have(&self, kind: LoginKind) -> bool {
        let is_certified =
            self.requires_certificates() && self.own.certificate_name != CertificateName::Off;
        match kind {
            LoginKind::Anonymous => !is_certified && !self.own.user_name_as_client_id,
            LoginKind::Named => !(is_certified && self.own.certificate_use.names_user()),
            LoginKind::Certified => true,
        }
    }

    /// The networks from which clients of this subject can come. A proxy can name addresses of both families.
    fn networks(&self, subject: &Subject) -> Vec<IpNet> {
        let has_only_ipv4 = self.own.addr.is_none_or(|addr| addr.is_ipv4())
            && self.own.proxy_protocol == Some(ProxyProtocol::Off)
            && self.own.http_proxy_trusted.is_empty();
        let mut networks = match subject.network {
            Some(network) => vec![network],
            None => vec![Ipv4Net::default().into(), Ipv6Net::default().into()],
        };
        networks.retain(|network| network.addr().is_ipv4() || !has_only_ipv4);
        networks
    }
}

/// The search for a client of one kind that one rule admits, or the default.
struct Search<'a> {
    entrance: &'a Entrance,
    extensions: &'a Extensions,
    gate: Gate<'a>,
    kind: LoginKind,
    rule: Option<&'a Rule>,
}

impl Search<'_> {
    /// `allow_anonymous = true` and certificates do not confirm a way around a login plugin under a user's name.
    fn is_confirmed(&self) -> bool {
        let needs_no_login = self.entrance.own.allow_anonymous == Some(true)
            || self.entrance.requires_certificates();
        let evades_plugin = self.kind == LoginKind::Named && self.gate.logins != Logins::Absent;
        (needs_no_login && !evades_plugin) || self.is_rule_confirmed()
    }

    fn is_rule_confirmed(&self) -> bool {
        let confirmed = &self.extensions.confirmed_subjects;
        self.rule
            .is_some_and(|rule| confirmed.contains(&rule.subject))
    }

    fn finds_a_client(&self) -> bool {
        let everyone = Subject::default();
        let subject = self.rule.map_or(&everyone, |rule| &rule.subject);
        let networks = self.entrance.networks(subject);
        self.names(subject)
            .into_iter()
            .any(|(user_name, client_id)| {
                (3..=5).any(|version| {
                    networks.iter().any(|network| {
                        let who = Principal {
                            client_id,
                            user_name,
                            password: None,
                            ip: network.network(),
                            listener: &self.entrance.name,
                            protocol_version: Some(version),
                        };
                        self.passes_plugins(&who) && self.finds_an_address(who, network)
                    })
                })
            })
    }

    /// The pairs of user name and client identifier to try.
    fn names<'s>(&self, subject: &'s Subject) -> Vec<(Option<&'s str>, &'s str)> {
        let own = &self.entrance.own;
        let client_id = subject.client_id.as_deref();
        let user_name = subject.user_name.as_deref();
        let mut user_names = match user_name.or(client_id.filter(|_| own.user_name_as_client_id)) {
            Some(name) => vec![Some(name)],
            None => UNLISTED_NAMES.into_iter().map(Some).chain([None]).collect(),
        };
        user_names.retain(|name| LoginKind::new(false, *name) == self.kind);
        let prefix = own.client_id_prefix.as_deref().unwrap_or_default();
        let pairs = user_names.into_iter().flat_map(|user_name| {
            let client_ids = match client_id {
                _ if own.user_name_as_client_id => Vec::from_iter(user_name),
                Some(id) if id.starts_with(prefix) => vec![id],
                Some(_) => Vec::new(),
                None => UNLISTED_NAMES.to_vec(),
            };
            client_ids.into_iter().map(move |id| (user_name, id))
        });
        pairs.collect()
    }

    fn passes_plugins(&self, who: &Principal<'_>) -> bool {
        let mut plugins = self.extensions.authenticators.iter();
        !self.gate.asks_plugins(self.kind, None) || plugins.all(|plugin| plugin.may_pass_on(who))
    }

    /// Walks through the network, and skips each part of it on which another rule decides.
    fn finds_an_address(&self, mut who: Principal<'_>, network: &IpNet) -> bool {
        loop {
            if let Ok(admission) = self.gate.admit(&who, self.kind, Decision::Pass)
                && admission.rule.map(std::ptr::from_ref) == self.rule.map(std::ptr::from_ref)
            {
                return true;
            }
            let other = self.gate.deciding_rule(&who, self.kind);
            match other.and_then(|rule| address_after(rule.subject.network?)) {
                Some(next) if next > who.ip && network.contains(&next) => who.ip = next,
                _ => return false,
            }
        }
    }
}

fn address_after(network: IpNet) -> Option<IpAddr> {
    Some(match network.broadcast() {
        IpAddr::V4(last) => IpAddr::V4(last.to_bits().checked_add(1)?.into()),
        IpAddr::V6(last) => IpAddr::V6(last.to_bits().checked_add(1)?.into()),
    })
}
