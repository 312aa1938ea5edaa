//! Random settings, rules and login plugins of one node, and the clients that cover them.

use super::super::mistakes::ANN;
use raftmq_cluster_tests::Seed;
use std::{fs, net::SocketAddr, path::Path};

pub const LISTENERS: [&str; 2] = ["front", "back"];
/// Nested networks. Each address of [`ADDRESSES`] is in the network at its position, and in all later ones.
const NETWORKS: [&str; 2] = ["10.0.0.0/24", "10.0.0.0/8"];
/// The clients claim these in a PROXY header.
pub const ADDRESSES: [&str; 3] = ["10.0.0.7", "10.9.0.7", "192.0.2.7"];

/// A client that knows no secret.
#[derive(Clone, Copy, Debug)]
pub struct Stranger {
    pub listener: usize,
    pub user: Option<&'static str>,
    pub id: &'static str,
    pub address: usize,
}

impl Stranger {
    /// One client of each sort that the rules can tell apart. Only `ann` is in the password file.
    pub fn all(listener: usize) -> Vec<Stranger> {
        let mut all = Vec::new();
        for user in [None, Some("ann"), Some("eve")] {
            for id in ["pump", "other"] {
                all.extend((0..ADDRESSES.len()).map(|address| Stranger {
                    listener,
                    user,
                    id,
                    address,
                }));
            }
        }
        all
    }
}

/// A part of a rule's subject.
#[derive(Clone, Copy, Debug)]
pub enum Condition {
    Ann,
    AnnWithPassword,
    Anonymous,
    Pump,
    Network(usize),
    Front,
}

#[derive(Debug)]
pub struct Rule {
    pub permission: &'static str,
    pub conditions: Vec<Condition>,
    pub action: &'static str,
}

impl Rule {
    fn random(seed: &mut Seed) -> Rule {
        let user = seed.pick(&[
            Condition::Ann,
            Condition::AnnWithPassword,
            Condition::Anonymous,
        ]);
        let mut conditions = vec![
            user,
            Condition::Pump,
            Condition::Network(seed.below(2)),
            Condition::Front,
        ];
        conditions.retain(|_| seed.percent(30));
        Rule {
            permission: seed.pick(&["allow", "allow", "deny"]),
            conditions,
            action: seed.pick(&["'connect'", "'all'", "'all', ['plant/#']", "'pubsub'"]),
        }
    }

    pub fn matches(&self, client: &Stranger) -> bool {
        self.conditions.iter().all(|condition| match condition {
            Condition::Ann => client.user == Some("ann"),
            Condition::AnnWithPassword => false,
            Condition::Anonymous => client.user.is_none(),
            Condition::Pump => client.id == "pump",
            Condition::Network(network) => client.address <= *network,
            Condition::Front => client.listener == 0,
        })
    }

    fn text(&self) -> String {
        let fields = self.conditions.iter().map(|condition| match condition {
            Condition::Ann => "user = 'ann'".to_owned(),
            Condition::AnnWithPassword => "user = 'ann', password = 'right'".to_owned(),
            Condition::Anonymous => "anonymous = true".to_owned(),
            Condition::Pump => "clientid = 'pump'".to_owned(),
            Condition::Network(network) => format!("ipaddr = '{}'", NETWORKS[*network]),
            Condition::Front => "listener = 'front'".to_owned(),
        });
        let subject = match Vec::from_iter(fields).join(", ").as_str() {
            "" => "'all'".to_owned(),
            fields => format!("{{ {fields} }}"),
        };
        format!("['{}', {subject}, {}]", self.permission, self.action)
    }
}

/// The settings that need a restart.
#[derive(Debug)]
pub struct Settings {
    pub compatibility: &'static str,
    pub require_login: bool,
    /// For each listener.
    pub allow_anonymous: [Option<bool>; 2],
    pub check_logins: [bool; 2],
}

impl Settings {
    /// The environment of the node.
    pub fn variables(&self, folder: &Path, addresses: [SocketAddr; 2]) -> Vec<(String, String)> {
        let mut variables = Vec::new();
        let mut set = |name: &str, value: &dyn ToString| {
            variables.push((format!("RAFTMQ_{}", name.to_uppercase()), value.to_string()))
        };
        set("node_compatibility", &self.compatibility);
        set("mqtt_require_login", &self.require_login);
        set("plugins_dir", &folder.display());
        for (at, name) in LISTENERS.iter().enumerate() {
            set(&format!("listener_{name}_addr"), &addresses[at]);
            set(&format!("listener_{name}_proxy_protocol"), &"v1");
            if let Some(allows) = self.allow_anonymous[at] {
                set(&format!("listener_{name}_allow_anonymous"), &allows);
            }
            set(
                &format!("listener_{name}_check_logins"),
                &self.check_logins[at],
            );
        }
        variables
    }
}

pub const HTTP: &str = "rmqtt-auth-http";
/// Each login plugin, with its chance in percent to be active.
pub const LOGIN_PLUGINS: [(&str, usize); 4] = [
    ("rmqtt-auth-file", 25),
    (HTTP, 70),
    ("rmqtt-auth-jwt", 20),
    ("raftmq-auth-scram", 10),
];

/// The active login plugins, and the files of all plugins.
#[derive(Debug)]
pub struct Plugins {
    pub active: Vec<&'static str>,
    pub rules: Vec<Rule>,
    pub dialect: &'static str,
    pub deny_if_error: bool,
    pub fall_through: bool,
    unknown_users: &'static str,
    token_from: &'static str,
}

impl Plugins {
    pub fn random(seed: &mut Seed) -> Plugins {
        let active = LOGIN_PLUGINS
            .iter()
            .filter(|(_, chance)| seed.percent(*chance));
        Plugins {
            active: active.map(|(name, _)| *name).collect(),
            rules: (0..=seed.below(5)).map(|_| Rule::random(seed)).collect(),
            dialect: seed.pick(&["rmqtt", "rmqtt", "emqx5"]),
            deny_if_error: seed.percent(70),
            fall_through: seed.percent(20),
            unknown_users: seed.pick(&["deny", "ignore"]),
            token_from: seed.pick(&["password", "username"]),
        }
    }

    pub fn write(&self, folder: &Path, server: SocketAddr) {
        let Plugins {
            dialect,
            deny_if_error,
            fall_through,
            unknown_users,
            token_from,
            ..
        } = self;
        let write = |name: &str, text: &str| fs::write(folder.join(name), text).expect("a file");
        let rules = Vec::from_iter(self.rules.iter().map(Rule::text)).join(", ");
        let passwords = folder.join("passwords");
        write("passwords", ANN);
        write(
            "rmqtt-acl.toml",
            &format!("no_match = 'allow'\nrules = [{rules}]"),
        );
        write(
            "rmqtt-auth-file.toml",
            &format!("password_file = {passwords:?}\nunknown_users = '{unknown_users}'"),
        );
        write(
            "rmqtt-auth-jwt.toml",
            &format!(
                "hmac_secret = 'of the test'\nfrom = '{token_from}'\nvalidate_claims.sub = '%u/%c'"
            ),
        );
        let http = format!(
            "dialect = '{dialect}'\ndeny_if_error = {deny_if_error}\nfall_through = {fall_through}\n\
             http_auth_req = {{ url = 'http://{server}/', method = 'get', params = {{ port = '%p' }} }}"
        );
        write("rmqtt-auth-http.toml", &http);
    }
}
