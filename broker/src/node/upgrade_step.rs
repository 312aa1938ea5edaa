//! The upgrade from a release before 0.7.0, whose defaults were open. No other file knows those defaults, and the next
//! release can delete this one.
//!
//! A changed default is *undecided* while it matters for this node, and no setting names a value for it. Then:
//!
//! | | beside older data | with any data |
//! | --- | --- | --- |
//! | `raftmq check` | prints both lines, and objects | |
//! | a start | is closed, and log and doctor print both lines | is not ready while a node of an older release is up |
//!
//! A start exits instead if it would deny topics that were open, because MQTT 3 acknowledges a denied PUBLISH.
//!
//! Data is older until it has the marker. A new data directory gets it at once. An older one gets it when all is decided,
//! and no node can go back to its old program and settings.

use super::{api_tokens, closed_listeners, plugins::HttpControl, start_error::StartError};
use raftmq_config::{Config, Loaded, MQTT_LISTENER, Origin};
use raftmq_engine::{Engine, Lockout, LockoutCause};
use raftmq_plugin_api::{Extensions, Note};
use raftmq_proto::{
    v1::{PluginNotice, PluginNoticeKind},
    versions::Spoken,
};
use raftmq_store::table::Table;
use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// An empty file in the data directory.
const MARKER: &str = "safe-defaults";
/// Helm's hook has no data directory, and sets this variable instead.
const HELM_VARIABLE: &str = "UPGRADE_FROM_VERSION";
/// The only older release that has a protocol in common with this one.
const OLDER_RELEASE: &str = "0.6.";

/// A changed default. Both lines are valid for 0.6.0, too.
#[derive(Debug, PartialEq, Eq)]
struct Change {
    /// The new behaviour. It continues "since 0.7.0, ".
    effect: &'static str,
    /// The line that keeps the old behaviour.
    keeping: &'static str,
    /// The line that accepts the new one.
    accepting: &'static str,
    /// Where the lines go.
    place: &'static str,
}

const ANONYMOUS: Change = Change {
    effect: "a client needs a verified login, unless it is on this machine and there is no authentication",
    keeping: "mqtt.allow_anonymous = true",
    accepting: "mqtt.require_login = true",
    place: "at the top of raftmq.toml (below an existing [mqtt], without 'mqtt.'), or as RAFTMQ_MQTT_ALLOW_ANONYMOUS or RAFTMQ_MQTT_REQUIRE_LOGIN",
};
const RULES_FOR_CONNECT: Change = Change {
    effect: "beside allow_anonymous = false, a rule of rmqtt-acl admits no client without a password, unless it is confirmed",
    keeping: r#"confirm_without_login = [{ ipaddr = "10.0.0.0/8" }] with the subjects of your rules for "connect" and "all""#,
    accepting: "mqtt.require_login = true, or give those rules another action",
    place: "at the top of rmqtt-acl.toml, or of raftmq.toml for the second one",
};
const PROXIES: Change = Change {
    effect: "a PROXY header counts only from loopback",
    keeping: r#"mqtt.proxy_trusted = ["127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7"]"#,
    accepting: r#"mqtt.proxy_trusted = ["127.0.0.0/8", "::1/128"] with the addresses of your load balancers"#,
    place: "at the top of raftmq.toml (below an existing [mqtt], without 'mqtt.'), or as RAFTMQ_MQTT_PROXY_TRUSTED with commas",
};
const API: Change = Change {
    effect: "the HTTP API serves only this machine while it has no token",
    keeping: "http.allow_without_token = true",
    accepting: "http.allow_without_token = false",
    place: "at the top of raftmq.toml (below an existing [http], without 'http.'), or as RAFTMQ_HTTP_ALLOW_WITHOUT_TOKEN",
};
const TOPICS: Change = Change {
    effect: "rules, tokens and access servers that grant some topics deny the others",
    keeping: r#"no_match = "allow""#,
    accepting: r#"no_match = "deny""#,
    place: "at the top of rmqtt-acl.toml in plugins.dir; create that file if there is none. The plugin must be neither in \
            plugins.disabled_default_startups nor unloaded at run time. The second line also denies \
            every topic to a client without any grant",
};
const AUDIENCE: Change = Change {
    effect: "a JWT that names an audience is refused, unless that audience is configured",
    keeping: r#"validate_claims.aud = "AUDIENCE" with the audience of your tokens, which must then all have it"#,
    accepting: "validate_claims.aud = false",
    place: "in rmqtt-auth-jwt.toml",
};
const EXPIRY: Change = Change {
    effect: "a connection ends when its JWT expires",
    keeping: "disconnect_if_expiry = false",
    accepting: "disconnect_if_expiry = true",
    place: "at the top of rmqtt-auth-jwt.toml",
};

impl Change {
    fn problem(&self) -> String {
        format!("since 0.7.0, {}", self.effect)
    }

    fn advice(&self) -> String {
        format!(
            "To keep the old behaviour, add {}. To accept the new one, add {}. Each node needs the line {}",
            self.keeping, self.accepting, self.place
        )
    }

    fn text(&self) -> String {
        format!("{}. {}.", self.problem(), self.advice())
    }
}

/// Whom the default of `mqtt.allow_anonymous` would turn away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Affected {
    Nobody,
    /// Only this machine reaches the listeners, so it depends on the users in the table.
    LocalClientsBesideUsers,
    SomeClients,
}

/// The changed defaults that this node's settings leave undecided.
pub(super) struct UpgradeStep {
    data_dir: PathBuf,
    affected: Affected,
    has_unconfirmed_rule: bool,
    /// Whether the API has no token, and only a proxy on this machine could bring it other callers.
    may_have_api_proxy: bool,
    /// All but the changes for clients without a login, which the table can decide, too.
    of_files: Vec<&'static Change>,
    has_older_data: AtomicBool,
    /// Whether the node has been free to serve. A later rollback of another node does not lock it.
    has_passed: AtomicBool,
}

impl UpgradeStep {
    /// `extensions` is absent if the plugins' files are wrong.
    pub fn new(loaded: &Loaded, http: &HttpControl, extensions: Option<&Extensions>) -> Self {
        let config = &loaded.config;
        let data_dir = config.node.data_dir.clone();
        let is_default = |setting| loaded.origin(setting) == Origin::Default;
        let api = http.settings();
        let tokens = extensions.and_then(|extensions| extensions.tokens.as_ref());
        let mut of_files = Vec::new();
        if is_default("mqtt.proxy_trusted") && expects_remote_proxy(config) {
            of_files.push(&PROXIES);
        }
        let is_api_by_default = is_default("http.allow_without_token")
            && api.token.is_none()
            && !api_tokens::existed(&data_dir)
            && !config.is_http_published_on_loopback();
        let has_remote_callers = is_remote(api.address) || !config.http.proxy_trusted.is_empty();
        if is_api_by_default && has_remote_callers {
            of_files.push(&API);
        }
        if extensions.is_some_and(Extensions::implies_denial) {
            of_files.push(&TOPICS);
        }
        if tokens.is_some_and(|tokens| !tokens.is_audience_given) {
            of_files.push(&AUDIENCE);
        }
        if tokens.is_some_and(|tokens| !tokens.is_expiry_given) {
            of_files.push(&EXPIRY);
        }
        let is_unmarked = data_dir.join("identity").exists() && !data_dir.join(MARKER).exists();
        let is_helm_hook = std::env::var_os(HELM_VARIABLE).is_some_and(|value| !value.is_empty());
        UpgradeStep {
            affected: affected(config, extensions),
            has_unconfirmed_rule: !config.mqtt.require_login
                && extensions.is_some_and(|extensions| {
                    closed_listeners::has_unconfirmed_rule(config, extensions)
                }),
            may_have_api_proxy: is_api_by_default && !has_remote_callers,
            of_files,
            has_older_data: (is_unmarked || is_helm_hook).into(),
            has_passed: false.into(),
            data_dir,
        }
    }

    /// `table` is absent before the store is open.
    fn undecided(&self, table: Option<&Table>) -> Vec<&'static Change> {
        let accounts = table.map(Table::accounts);
        let turns_clients_away = match self.affected {
            Affected::Nobody => false,
            Affected::LocalClientsBesideUsers => {
                accounts.is_some_and(|accounts| accounts.has_lasting_user())
            }
            Affected::SomeClients => true,
        };
        let mut undecided = Vec::new();
        if !accounts.is_some_and(|accounts| accounts.policy().requires_login) {
            undecided.extend(turns_clients_away.then_some(&ANONYMOUS));
            undecided.extend(self.has_unconfirmed_rule.then_some(&RULES_FOR_CONNECT));
        }
        undecided.extend(&self.of_files);
        undecided
    }

    /// The changes to tell the operator of. One who has begun with this release knows no other defaults.
    fn surprises(&self, table: Option<&Table>) -> Vec<&'static Change> {
        if self.has_older_data.load(Relaxed) {
            self.undecided(table)
        } else {
            Vec::new()
        }
    }

    /// Whether a closed start would lose messages in silence.
    pub fn forbids_start(&self) -> bool {
        self.surprises(None).contains(&&TOPICS)
    }

    /// All lines for a node that does not start, so that the operator needs only one more attempt.
    pub fn errors(&self) -> impl Iterator<Item = StartError> {
        let surprises = self.surprises(None).into_iter();
        surprises.map(|change| StartError::UndecidedDefault(change.text()))
    }

    /// For `raftmq check` and the log of a start.
    pub fn notes(&self) -> Vec<Note> {
        let surprises = self.surprises(None).into_iter();
        let mut notes = Vec::from_iter(surprises.map(|change| Note::critical(change.text())));
        if !self.has_older_data.load(Relaxed) {
            return notes;
        }
        if self.affected == Affected::LocalClientsBesideUsers {
            let text = ANONYMOUS.text();
            notes.push(Note::warning(format!("if the cluster has users: {text}")));
        }
        if self.may_have_api_proxy {
            let text = API.text();
            notes.push(Note::warning(format!(
                "if a proxy brings other machines to the API: {text}"
            )));
        }
        notes
    }

    /// For the doctor.
    pub fn notices(&self, table: &Table) -> Vec<PluginNotice> {
        let surprises = self.surprises(Some(table)).into_iter();
        let notice = |change: &Change| PluginNotice {
            kind: PluginNoticeKind::AccessMistake.into(),
            plugin: String::new(),
            message: format!("Since 0.7.0, {}", change.effect),
            fix: format!("{}.", change.advice()),
        };
        surprises.map(notice).collect()
    }

    /// Call it as soon as the store has opened the data directory.
    pub fn begin(&self, config: &Config) {
        if !self.has_older_data.load(Relaxed) {
            self.write_marker();
        } else if config.is_mqtt_published_on_loopback() {
            tracing::error!(
                "since 0.7.0, compose publishes MQTT only on loopback, so other machines no longer reach it. To publish \
                 it again, add MQTT_PORT=1883 to the file .env"
            );
        }
    }

    /// Locks or frees the node. Call it regularly while the node has its lease, and before it takes its first client.
    pub fn follow(&self, engine: &Engine) {
        if self.has_passed.load(Relaxed) && !self.has_older_data.load(Relaxed) {
            return;
        }
        let (undecided, has_older_peer) = {
            let table = engine.store.table().read();
            let mut nodes = table.nodes().map(|(_, node)| node);
            let has_older_peer =
                nodes.any(|node| node.is_up && node.version.starts_with(OLDER_RELEASE));
            (self.undecided(Some(&table)), has_older_peer)
        };
        let is_final = undecided.is_empty() && engine.store.uses_protocol(Spoken::OWN.newest);
        if is_final && self.has_older_data.swap(false, Relaxed) {
            self.write_marker();
        }
        if !self.has_passed.load(Relaxed) {
            let lockout = if has_older_peer {
                lockout(&undecided)
            } else {
                None
            };
            self.has_passed.store(lockout.is_none(), Relaxed);
            let lockouts = &engine.entrance.lockouts;
            lockouts.set(LockoutCause::UndecidedDefault, lockout);
        }
    }

    fn write_marker(&self) {
        if !self.data_dir.join(MARKER).exists()
            && let Err(error) = api_tokens::create(&self.data_dir, MARKER)
        {
            tracing::error!(%error, file = MARKER, "cannot record that the upgrade is done");
        }
    }
}

fn lockout(undecided: &[&Change]) -> Option<Lockout> {
    if undecided.is_empty() {
        return None;
    }
    let texts = Vec::from_iter(undecided.iter().map(|change| change.text()));
    Some(Lockout {
        problem: "it would refuse what the nodes of 0.6.0 still allow".to_owned(),
        advice: format!("Add these lines, and restart it: {}", texts.join(" Also, "))
            .trim_suffix('.')
            .to_owned(),
    })
}

fn is_remote(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

fn expects_remote_proxy(config: &Config) -> bool {
    let mut listeners = config.all_listeners().into_iter();
    config.expects_proxy_headers() && listeners.any(|(_, own)| own.addr.is_some_and(is_remote))
}

fn affected(config: &Config, extensions: Option<&Extensions>) -> Affected {
    let by_default = config.listeners_by_default();
    if by_default.is_empty() {
        return Affected::Nobody;
    }
    let has_remote_clients = config.all_listeners().iter().any(|(name, own)| {
        let is_published_locally = *name == MQTT_LISTENER && config.is_mqtt_published_on_loopback();
        let takes_headers = own.proxy_protocol.unwrap_or(config.mqtt.proxy_protocol)
            != raftmq_config::ProxyProtocol::Off;
        let is_reached_remotely =
            own.addr.is_some_and(is_remote) || takes_headers || !own.http_proxy_trusted.is_empty();
        by_default.contains(name) && is_reached_remotely && !is_published_locally
    });
    if has_remote_clients || extensions.is_some_and(Extensions::has_authentication) {
        Affected::SomeClients
    } else {
        Affected::LocalClientsBesideUsers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::check;
    use raftmq_config::Sources;
    use std::{fs, path::Path};

    const ALL: [&Change; 7] = [
        &ANONYMOUS,
        &RULES_FOR_CONNECT,
        &PROXIES,
        &API,
        &TOPICS,
        &AUDIENCE,
        &EXPIRY,
    ];
    const LOCAL: &str = "mqtt.addr = '127.0.0.1:1883'\nhttp.addr = '127.0.0.1:6060'\n";
    const REMOTE: &str = "mqtt.addr = '0.0.0.0:1883'\nhttp.addr = '0.0.0.0:6060'\n";
    const GRANTS: &str = "rules = [['allow', 'all', 'pubsub', ['of/%c/#']]]\n";
    const JWT: &str = "hmac_secret = 'a secret that is long enough for the check'\n";
    const WITH_JWT: &str = "plugins.default_startups = ['rmqtt-retainer', 'rmqtt-auth-jwt']\n";

    /// A folder with the data directory of a node that has not run this release.
    fn older_node() -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("a folder");
        let identity = serde_json::json!({
            "format_version": 3, "cluster_id": "c", "node_id": 1, "raft_id": 1, "node_name": "1@n", "disk_id": "d",
            "incarnation": 1,
        });
        for name in ["data", "plugins"] {
            fs::create_dir(folder.path().join(name)).expect("a folder");
        }
        fs::write(folder.path().join("data/identity"), identity.to_string()).expect("a file");
        folder
    }

    /// The changes to which `check` objects, and whether the node would start.
    fn objections(
        folder: &Path,
        settings: &str,
        plugins: &[(&str, &str)],
    ) -> (Vec<&'static Change>, bool) {
        for (name, text) in plugins {
            fs::write(folder.join(format!("plugins/{name}.toml")), text).expect("a file");
        }
        let file = folder.join("raftmq.toml");
        let folders = format!(
            "node.data_dir = {:?}\nplugins.dir = {:?}\n",
            folder.join("data"),
            folder.join("plugins")
        );
        fs::write(&file, folders + settings).expect("a file");
        let sources = Sources {
            file: Some(file),
            ..Sources::default()
        };
        let checked = check(&raftmq_config::load(&sources).expect("valid settings"));
        let said = match &checked {
            Ok(notes) => {
                let critical = notes.iter().filter(|note| note.is_critical());
                critical.map(ToString::to_string).collect()
            }
            Err(error) => error.to_string(),
        };
        let named = ALL.into_iter();
        let named = named.filter(|change| said.contains(&change.text()));
        (named.collect(), checked.is_ok())
    }

    #[test]
    fn check_objects_to_each_open_default_until_one_of_its_lines_is_added() {
        let folder = older_node();
        let settings = format!("{REMOTE}mqtt.proxy_protocol = 'any'\n");
        let open = vec![&ANONYMOUS, &PROXIES, &API];
        assert_eq!(
            objections(folder.path(), &settings, &[]),
            (open.clone(), true)
        );
        for change in &open {
            for line in [change.keeping, change.accepting] {
                let line = line.split(" with ").next().expect("a line");
                let mut left = open.clone();
                left.retain(|other| other != change);
                let found = objections(folder.path(), &format!("{settings}{line}\n"), &[]);
                assert_eq!(found, (left, true), "{line}");
            }
        }
    }

    #[test]
    fn a_node_that_only_its_machine_reaches_needs_no_line() {
        assert_eq!(objections(older_node().path(), LOCAL, &[]), (vec![], true));
    }

    #[test]
    fn an_api_behind_a_listed_local_proxy_needs_its_line() {
        let settings = format!("{LOCAL}http.proxy_trusted = ['127.0.0.1/32']\n");
        assert_eq!(
            objections(older_node().path(), &settings, &[]),
            (vec![&API], true)
        );
    }

    #[test]
    fn a_rule_that_has_admitted_clients_by_their_address_needs_a_confirmation() {
        let folder = older_node();
        let settings = format!("{LOCAL}mqtt.allow_anonymous = false\n");
        let rules = "rules = [['allow', { ipaddr = '10.0.0.0/8' }, 'connect']]\n";
        let found = objections(folder.path(), &settings, &[("rmqtt-acl", rules)]);
        assert_eq!(found, (vec![&RULES_FOR_CONNECT], true));
        let line = RULES_FOR_CONNECT
            .keeping
            .split(" with ")
            .next()
            .expect("a line");
        let confirmed = format!("{line}\n{rules}");
        let found = objections(folder.path(), &settings, &[("rmqtt-acl", &confirmed)]);
        assert_eq!(found, (vec![], true));
    }

    #[test]
    fn a_new_node_and_an_upgraded_one_know_no_older_defaults() {
        let folder = older_node();
        let rules = [("rmqtt-acl", GRANTS)];
        fs::write(folder.path().join("data").join(MARKER), "").expect("a file");
        assert_eq!(objections(folder.path(), REMOTE, &rules), (vec![], true));
        fs::remove_dir_all(folder.path().join("data")).expect("a folder");
        assert_eq!(objections(folder.path(), REMOTE, &rules), (vec![], true));
    }

    #[test]
    fn topics_that_were_open_forbid_the_start_which_names_all_lines() {
        let folder = older_node();
        let found = objections(folder.path(), REMOTE, &[("rmqtt-acl", GRANTS)]);
        assert_eq!(found, (vec![&ANONYMOUS, &API, &TOPICS], false));
        for line in [TOPICS.keeping, TOPICS.accepting] {
            let rules = format!("{line}\n{GRANTS}");
            let found = objections(folder.path(), LOCAL, &[("rmqtt-acl", &rules)]);
            assert_eq!(found, (vec![], true), "{line}");
        }
    }

    #[test]
    fn jwt_needs_a_line_for_the_audience_and_one_for_the_expiry() {
        let folder = older_node();
        let settings = format!("{LOCAL}{WITH_JWT}");
        let found = objections(folder.path(), &settings, &[("rmqtt-auth-jwt", JWT)]);
        assert_eq!(
            found,
            (vec![&ANONYMOUS, &TOPICS, &AUDIENCE, &EXPIRY], false)
        );
        let settings = format!("{settings}{}\n", ANONYMOUS.accepting);
        let jwt = format!("{JWT}{}\n{}\n", EXPIRY.keeping, AUDIENCE.accepting);
        let files = [("rmqtt-auth-jwt", &*jwt), ("rmqtt-acl", TOPICS.keeping)];
        assert_eq!(objections(folder.path(), &settings, &files), (vec![], true));
    }
}
