//! `rmqtt-auth-file`: authenticates clients against a file of users and password hashes, as written by `raftmq passwd`
//! and mosquitto_passwd.
//!
//! ```toml
//! password_file = "/etc/raftmq/passwords"
//! superusers = ["admin"]         # exempt from access rules
//! unknown_users = "deny"         # or "ignore": the next plugin is asked
//! workers = 1                    # passwords checked at once
//! max_waiting = 100000           # clients that wait for a check
//! listeners.guests = "/etc/raftmq/guests"   # replaces password_file for this listener
//! client_ids.meter = "meter-1"   # the only client identifier of this user
//! ```
//!
//! Password hashing is slow by design, so it never runs on a shard's thread, and both running and waiting checks are
//! limited. An unknown user takes as long as a known one.
//!
//! A changed password file takes effect without a reload. The node then disconnects the users that were deleted or
//! have a new hash.
//!
//! Anonymous clients are passed on. A client whose certificate proves its user name needs no password. If its user is
//! listed in `superusers`, the correct password still makes it a superuser.

use crate::passwords::{
    checks::{Checks, Limits, Login, Outcome, Owner, WAITING_MAX},
    file::{Candidate, Passwords},
    watched::WatchedFile,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_plugin_api::{
    AccessDigest, Accounts, Authenticator, Credentials, Decision, Denial, Extensions, Grant, Host,
    LoginKind, LoginStamp, Mistake, Plugin, Prepared, Principal, file,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::runtime::Handle;

const PLUGIN: &str = "rmqtt-auth-file";
const WORKERS_MAX: usize = 64;
/// The time between two looks at the password files. A change takes effect at the second look that sees it.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct AuthFile(Arc<Lasting>);

/// The state that outlasts a reload.
struct Lasting {
    host: Arc<dyn Host>,
    checks: Arc<Checks>,
    /// The users that are in effect. Dangling while the plugin is inactive.
    active: Mutex<Weak<UserTable>>,
}

impl AuthFile {
    pub fn new(host: Arc<dyn Host>, checks: Arc<Checks>) -> AuthFile {
        AuthFile(Arc::new(Lasting {
            host,
            checks,
            active: Mutex::default(),
        }))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    password_file: PathBuf,
    listeners: BTreeMap<String, PathBuf>,
    client_ids: BTreeMap<String, String>,
    superusers: BTreeSet<String>,
    unknown_users: UnknownUsers,
    workers: usize,
    max_waiting: usize,
}

impl Default for File {
    fn default() -> Self {
        Self {
            password_file: PathBuf::new(),
            listeners: BTreeMap::new(),
            client_ids: BTreeMap::new(),
            superusers: BTreeSet::new(),
            unknown_users: UnknownUsers::Deny,
            workers: 1,
            max_waiting: WAITING_MAX,
        }
    }
}

impl File {
    fn limits(&self) -> Result<Limits, Mistake> {
        let out_of_range =
            |name, max: usize| Err(Mistake::new(name, format!("out of range: 1 to {max}")));
        if !(1..=WORKERS_MAX).contains(&self.workers) {
            return out_of_range("workers", WORKERS_MAX);
        }
        if !(1..=WAITING_MAX).contains(&self.max_waiting) {
            return out_of_range("max_waiting", WAITING_MAX);
        }
        Ok(Limits {
            workers: self.workers as u32,
            clients: self.max_waiting,
        })
    }

    /// Reads the password files. `active` has the users that they replace.
    fn users(self, active: Option<&UserTable>) -> Result<UserTable, Mistake> {
        let read = |path: &Path| {
            let before = active.and_then(|users| users.files().find(|file| file.path() == path));
            WatchedFile::read(path, before.map(WatchedFile::passwords))
        };
        let wrong = |problem: String| Mistake::new("password_file", problem);
        let file = match self.password_file.as_os_str().is_empty() {
            true if self.listeners.is_empty() => return Err(wrong("it is missing".into())),
            true => None,
            false => Some(read(&self.password_file).map_err(wrong)?),
        };
        let mut of_listeners = BTreeMap::new();
        for (name, path) in &self.listeners {
            let wrong = |problem: String| Mistake::new(name, problem).within("listeners");
            of_listeners.insert(name.clone(), read(path).map_err(wrong)?);
        }
        Ok(UserTable {
            file,
            of_listeners,
            client_ids: self.client_ids,
            superusers: self.superusers,
            unknown_users: self.unknown_users,
        })
    }
}

/// How to treat a user that is not in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum UnknownUsers {
    Deny,
    Ignore,
}

struct PreparedFile {
    verifier: Arc<Verifier>,
    config: Value,
}

impl Plugin for AuthFile {
    fn name(&self) -> &'static str {
        PLUGIN
    }

    fn description(&self) -> &'static str {
        "Authenticates clients with a file of users and hashed passwords"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse(text)?;
        let config = json!(settings);
        let limits = settings.limits().map_err(|mistake| mistake.render(text))?;
        let active = self.0.active.lock().upgrade();
        let users = settings.users(active.as_deref());
        let verifier = Verifier {
            users: Arc::new(users.map_err(|mistake| mistake.render(text))?),
            lasting: self.0.clone(),
            limits,
            // Plugins are prepared on the node's main runtime, at the start and by the HTTP API alike.
            runtime: Handle::try_current().map_err(|error| error.to_string())?,
        };
        Ok(Box::new(PreparedFile {
            verifier: Arc::new(verifier),
            config,
        }))
    }
}

impl Prepared for PreparedFile {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn attributes(&self) -> Value {
        let sum = |count: fn(&Passwords) -> usize| {
            let files = self.verifier.users.files();
            files.map(|file| count(&file.passwords())).sum::<usize>()
        };
        let counts = self.verifier.lasting.checks.counts();
        json!({
            "users": sum(Passwords::len),
            "users_with_sha512": sum(Passwords::quick_hashes),
            "waiting": counts.waiting,
            "hashed": counts.hashed,
            "remembered": counts.remembered,
            "turned_away": counts.turned_away,
        })
    }

    fn remarks(&self) -> Vec<String> {
        let files = self.verifier.users.files();
        files.flat_map(WatchedFile::remarks).collect()
    }

    fn trouble(&self) -> Option<String> {
        let files = self.verifier.users.files();
        let mut troubles: Vec<_> = files.filter_map(WatchedFile::trouble).collect();
        troubles.extend(self.verifier.lasting.checks.trouble());
        (!troubles.is_empty()).then(|| troubles.join("; "))
    }

    fn access_digest(&self) -> Option<AccessDigest> {
        let users = &self.verifier.users;
        let listeners: Vec<_> = users.of_listeners.keys().collect();
        let rights = json!([
            listeners,
            users.client_ids,
            users.superusers,
            users.unknown_users
        ]);
        let files = users
            .files()
            .map(|file| file.passwords().digest().as_bytes().to_vec());
        Some(AccessDigest::of(
            files.chain([rights.to_string().into_bytes()]),
        ))
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.authenticators.push(self.verifier.clone());
        extensions.accounts.push(self.verifier.users.clone());
    }

    fn begin(&self) {
        let (lasting, users) = (&self.verifier.lasting, Arc::downgrade(&self.verifier.users));
        *lasting.active.lock() = users.clone();
        lasting.checks.set_limits(self.verifier.limits);
        self.verifier.runtime.spawn(watch(lasting.clone(), users));
    }

    fn end(&self) {
        *self.verifier.lasting.active.lock() = Weak::new();
        self.verifier.lasting.checks.set_limits(Limits::default());
    }
}

/// Applies changes of the password files, for as long as `users` are in effect.
async fn watch(lasting: Arc<Lasting>, users: Weak<UserTable>) {
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let is_active = lasting.active.lock().ptr_eq(&users);
        let Some(users) = users.upgrade().filter(|_| is_active) else {
            return;
        };
        let look = move || users.files().filter(|file| file.look()).count();
        let changed = tokio::task::spawn_blocking(look).await;
        if changed.is_ok_and(|files| files > 0) {
            lasting.host.access_changed();
        }
    }
}

/// The users of the password files.
struct UserTable {
    file: Option<WatchedFile>,
    /// Replaces `file` for these listeners.
    of_listeners: BTreeMap<String, WatchedFile>,
    client_ids: BTreeMap<String, String>,
    superusers: BTreeSet<String>,
    unknown_users: UnknownUsers,
}

impl UserTable {
    fn files(&self) -> impl Iterator<Item = &WatchedFile> {
        self.of_listeners.values().chain(&self.file)
    }

    fn passwords(&self, listener: &str) -> Arc<Passwords> {
        let file = self.of_listeners.get(listener).or(self.file.as_ref());
        file.map(WatchedFile::passwords).unwrap_or_default()
    }

    /// The permissions of a client with the right password. `None`: no password admits it.
    fn grant(&self, passwords: &Passwords, user_name: &str, client_id: &str) -> Option<Grant> {
        let hash = passwords.hash_of(user_name)?;
        let own_id = self.client_ids.get(user_name);
        let superuser = self.superusers.contains(user_name);
        own_id.is_none_or(|own| own == client_id).then(|| Grant {
            superuser,
            stamp: Some(LoginStamp::new(PLUGIN, (hash.to_string(), superuser))),
            ..Grant::default()
        })
    }

    /// Whether the user is left to the next plugin.
    fn ignores(&self, passwords: &Passwords, user_name: &str) -> bool {
        let is_known = passwords.hash_of(user_name).is_some() || passwords.is_unreadable(user_name);
        self.unknown_users == UnknownUsers::Ignore && !is_known
    }

    /// The decision on a client that no password has admitted.
    fn refusal(&self, passwords: &Passwords, client: &Credentials) -> Decision {
        let user_name = client.user_name.as_deref().unwrap_or_default();
        match self.ignores(passwords, user_name) || client.login_kind == LoginKind::Certified {
            true => Decision::Pass,
            false => Decision::Deny(Denial::BadCredentials),
        }
    }
}

impl Accounts for UserTable {
    fn plugin(&self) -> &'static str {
        PLUGIN
    }

    fn stamp(&self, client: &Principal<'_>) -> Option<LoginStamp> {
        let passwords = self.passwords(client.listener);
        let grant = self.grant(&passwords, client.user_name?, client.client_id);
        grant?.stamp
    }
}

/// The authenticator that shards call.
struct Verifier {
    users: Arc<UserTable>,
    lasting: Arc<Lasting>,
    limits: Limits,
    runtime: Handle,
}

impl Authenticator for Verifier {
    fn may_grant_rules(&self) -> bool {
        false
    }

    fn decide(&self, client: Arc<Credentials>) -> BoxFuture<'static, Decision> {
        let user_name = client.user_name.as_deref().unwrap_or_default();
        let has_no_password = client.password.as_deref().is_none_or(<[u8]>::is_empty);
        if user_name.is_empty() || client.login_kind == LoginKind::Certified && has_no_password {
            return Box::pin(std::future::ready(Decision::Pass));
        }
        let passwords = self.users.passwords(&client.listener);
        let refusal = self.users.refusal(&passwords, &client);
        let (hash, owner) = match passwords.candidate(user_name) {
            Candidate::Own(hash) => (hash.clone(), Owner::User),
            Candidate::Decoy(hash) => (hash.clone(), Owner::Decoy),
            Candidate::Nobody => return Box::pin(std::future::ready(refusal)),
        };
        let grant = self.users.grant(&passwords, user_name, &client.client_id);
        let login = Login {
            client,
            hash,
            owner,
        };
        let outcome = self.lasting.checks.check(login, self.limits);
        Box::pin(async move {
            match (outcome.await, grant) {
                (Outcome::Right, Some(grant)) => Decision::Admit(grant),
                (Outcome::Busy, _) => Decision::Deny(Denial::Busy),
                (Outcome::Right | Outcome::Wrong, _) => refusal,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::hash::tests::cheap;

    fn plugin() -> AuthFile {
        AuthFile::new(raftmq_plugin_api::TestHost::new(), Arc::default())
    }

    struct Fixture {
        _folder: tempfile::TempDir,
        verifier: Arc<dyn Authenticator>,
        prepared: Box<dyn Prepared>,
    }

    fn prepare(passwords: &str, settings: &str) -> Result<Fixture, String> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("passwords");
        std::fs::write(&path, passwords).expect("a file");
        let text = format!("password_file = {path:?}\n{settings}");
        let prepared = plugin().prepare(&text)?;
        let mut extensions = Extensions::default();
        prepared.extend(&mut extensions);
        Ok(Fixture {
            _folder: folder,
            verifier: extensions.authenticators.remove(0),
            prepared,
        })
    }

    fn credentials(user_name: Option<&str>, password: Option<&str>) -> Arc<Credentials> {
        Arc::new(Credentials {
            listener: "mqtt".into(),
            client_id: "c".into(),
            user_name: user_name.map(str::to_owned),
            password: password.map(|password| password.as_bytes().to_vec()),
            login_kind: LoginKind::new(false, user_name),
            peer: ([10, 0, 0, 1], 5).into(),
            protocol_version: 5,
            certificate: Default::default(),
        })
    }

    fn outcome(decision: Decision) -> &'static str {
        match decision {
            Decision::Pass
            | Decision::Unanswered
            | Decision::Declined(_)
            | Decision::NeedsSecret(_) => "pass",
            Decision::Admit(grant) if grant.superuser => "superuser",
            Decision::Admit(_) => "admit",
            Decision::Deny(Denial::BadCredentials) => "bad credentials",
            Decision::Deny(Denial::Busy) => "busy",
            Decision::Deny(_) => "deny",
        }
    }

    impl Fixture {
        async fn outcome(&self, user_name: Option<&str>, password: Option<&str>) -> &'static str {
            outcome(self.verifier.decide(credentials(user_name, password)).await)
        }
    }

    fn two_users() -> String {
        format!("ann:{}\nroot:{}\n", cheap("a"), cheap("r"))
    }

    #[tokio::test]
    async fn users_are_admitted_only_with_their_own_passwords() {
        let f = prepare(&two_users(), "superusers = ['root']").expect("good files");
        for (user_name, password, expected) in [
            (Some("ann"), Some("a"), "admit"),
            (Some("root"), Some("r"), "superuser"),
            (Some("ann"), Some("r"), "bad credentials"),
            (Some("ann"), Some(""), "bad credentials"),
            (Some("ann"), None, "bad credentials"),
            // An unknown user is refused even with the password of the decoy hash.
            (Some("eve"), Some("a"), "bad credentials"),
            (Some("eve"), Some("r"), "bad credentials"),
            (None, Some("a"), "pass"),
            (Some(""), Some("a"), "pass"),
            (None, None, "pass"),
        ] {
            let outcome = f.outcome(user_name, password).await;
            assert_eq!(outcome, expected, "{user_name:?} {password:?}");
        }
        let attributes = f.prepared.attributes();
        assert_eq!(
            (&attributes["users"], &attributes["waiting"]),
            (&json!(2), &json!(0))
        );
    }

    #[tokio::test]
    async fn a_client_with_a_certificate_needs_no_password() {
        let f = prepare(&two_users(), "superusers = ['root']").expect("good files");
        for (user_name, password, expected) in [
            ("boiler", None, "pass"),
            ("boiler", Some("x"), "pass"),
            ("ann", None, "pass"),
            ("root", None, "pass"),
            ("root", Some("wrong"), "pass"),
            ("root", Some("r"), "superuser"),
        ] {
            let certified = Credentials {
                login_kind: LoginKind::Certified,
                ..(*credentials(Some(user_name), password)).clone()
            };
            let outcome = outcome(f.verifier.decide(Arc::new(certified)).await);
            assert_eq!(outcome, expected, "{user_name} {password:?}");
        }
    }

    #[tokio::test]
    async fn an_unknown_user_can_be_passed_to_the_next_plugin() {
        let f = prepare(&two_users(), "unknown_users = 'ignore'").expect("good files");
        assert_eq!(f.outcome(Some("eve"), Some("a")).await, "pass");
        assert_eq!(f.outcome(Some("ann"), Some("r")).await, "bad credentials");
        let empty = prepare("", "").expect("good files");
        assert_eq!(
            empty.outcome(Some("eve"), Some("a")).await,
            "bad credentials"
        );
    }

    #[tokio::test]
    async fn a_client_beyond_max_waiting_gets_server_busy() {
        let slow = format!("slow:{}\n", cheap("s").replace("$7$10$", "$7$500000$"));
        let f = prepare(&(two_users() + &slow), "max_waiting = 2").expect("good files");
        let waiting = [(); 2].map(|()| f.verifier.decide(credentials(Some("slow"), Some("s"))));
        assert_eq!(f.outcome(Some("slow"), Some("s")).await, "busy");
        // Anonymous clients do not wait.
        assert_eq!(f.outcome(None, None).await, "pass");
        assert_eq!(f.prepared.attributes()["turned_away"], 1);
        drop(waiting);
        assert_eq!(f.outcome(Some("ann"), Some("a")).await, "admit");
    }

    #[tokio::test]
    async fn an_error_in_either_file_is_reported() {
        for (passwords, settings, word) in [
            ("ann", "", "line 1: it is not user:hash"),
            ("", "workers = 0", "workers"),
            ("", "max_waiting = 0", "max_waiting"),
            ("", "unknown_users = 'admit'", "expected"),
            ("", "superuser = ['x']", "superuser"),
        ] {
            let problem = prepare(passwords, settings).err().expect(settings);
            assert!(problem.contains(word), "{settings}: {problem}");
        }
        let problem = plugin().prepare("").err().expect("no file");
        assert!(problem.contains("password_file"), "{problem}");
        let absent = plugin().prepare("password_file = '/nowhere/at/all'");
        assert!(absent.is_err());
    }
}
