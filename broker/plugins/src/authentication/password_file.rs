//! `rmqtt-auth-file`: authenticates clients against a file of users and password hashes, as written by `raftmq passwd`
//! and mosquitto_passwd.
//!
//! ```toml
//! password_file = "/etc/raftmq/passwords"
//! superusers = ["admin"]         # exempt from access rules
//! unknown_users = "deny"         # or "ignore": the next plugin is asked
//! workers = 1                    # passwords checked at once
//! max_waiting = 256              # clients that wait for a check; further ones get "Server busy"
//! listeners.guests = "/etc/raftmq/guests"   # replaces password_file for this listener
//! client_ids.meter = "meter-1"   # the only client identifier of this user
//! ```
//!
//! Password hashing is slow by design, so it never runs on a shard's thread, and both running and waiting checks are
//! limited. An unknown user takes as long as a known one.
//!
//! Anonymous clients are passed on. A client whose certificate proves its user name needs no password. If its user is
//! listed in `superusers`, the correct password still makes it a superuser.

use crate::passwords::file::{Candidate, Passwords};
use futures::future::BoxFuture;
use raftmq_plugin_api::{
    Authenticator, Credentials, Decision, Denial, Extensions, Grant, LoginKind, Mistake, Plugin,
    Prepared, file,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::{runtime::Handle, sync::Semaphore};

const WORKERS_MAX: usize = 64;
const WAITING_MAX: usize = 100_000;

pub(crate) struct AuthFile;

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
            max_waiting: 256,
        }
    }
}

impl File {
    fn passwords(&self) -> Result<Passwords, Mistake> {
        let out_of_range =
            |name, max: usize| Err(Mistake::new(name, format!("out of range: 1 to {max}")));
        if !(1..=WORKERS_MAX).contains(&self.workers) {
            return out_of_range("workers", WORKERS_MAX);
        }
        if !(1..=WAITING_MAX).contains(&self.max_waiting) {
            return out_of_range("max_waiting", WAITING_MAX);
        }
        if self.password_file.as_os_str().is_empty() {
            return match self.listeners.is_empty() {
                true => Err(Mistake::new("password_file", "it is missing")),
                false => Ok(Passwords::default()),
            };
        }
        Passwords::read(&self.password_file)
            .map_err(|problem| Mistake::new("password_file", problem))
    }

    fn passwords_of_listeners(&self) -> Result<BTreeMap<String, Passwords>, Mistake> {
        let mut all = BTreeMap::new();
        for (name, path) in &self.listeners {
            let passwords = Passwords::read(path)
                .map_err(|problem| Mistake::new(name, problem).within("listeners"))?;
            all.insert(name.clone(), passwords);
        }
        Ok(all)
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
        "rmqtt-auth-file"
    }

    fn description(&self) -> &'static str {
        "Authenticates clients with a file of users and hashed passwords"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse(text)?;
        let passwords = settings.passwords();
        let passwords = passwords.map_err(|mistake| mistake.render(text))?;
        let of_listeners = settings.passwords_of_listeners();
        let of_listeners = of_listeners.map_err(|mistake| mistake.render(text))?;
        let config = json!(settings);
        // Plugins are prepared on the node's main runtime, at the start and by the HTTP API alike.
        let runtime = Handle::try_current().map_err(|error| error.to_string())?;
        let verifier = Verifier {
            book: Arc::new(UserTable {
                passwords,
                of_listeners,
                client_ids: settings.client_ids,
                superusers: settings.superusers,
                unknown_users: settings.unknown_users,
            }),
            runtime,
            turns: Arc::new(Semaphore::new(settings.workers)),
            waiting: Arc::default(),
            waiting_max: settings.max_waiting,
            turned_away: AtomicU64::new(0),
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
        json!({
            "users": self.verifier.book.files().map(Passwords::len).sum::<usize>(),
            "users_with_sha512": self.verifier.book.files().map(Passwords::quick_hashes).sum::<usize>(),
            "waiting": self.verifier.waiting.load(Relaxed),
            "turned_away": self.verifier.turned_away.load(Relaxed),
        })
    }

    fn remarks(&self) -> Vec<String> {
        self.verifier
            .book
            .files()
            .flat_map(Passwords::remarks)
            .cloned()
            .collect()
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.authenticators.push(self.verifier.clone());
    }
}

/// The users of the password file.
struct UserTable {
    passwords: Passwords,
    /// Replaces `passwords` for these listeners.
    of_listeners: BTreeMap<String, Passwords>,
    client_ids: BTreeMap<String, String>,
    superusers: BTreeSet<String>,
    unknown_users: UnknownUsers,
}

impl UserTable {
    fn files(&self) -> impl Iterator<Item = &Passwords> {
        self.of_listeners.values().chain([&self.passwords])
    }

    /// Slow: hashes the password.
    fn look_up(&self, credentials: &Credentials) -> Decision {
        let user_name = credentials.user_name.as_deref().unwrap_or_default();
        let password = credentials.password.as_deref().unwrap_or_default();
        let passwords = self
            .of_listeners
            .get(&*credentials.listener)
            .unwrap_or(&self.passwords);
        let is_own_id = self
            .client_ids
            .get(user_name)
            .is_none_or(|own| *own == credentials.client_id);
        match passwords.candidate(user_name) {
            Candidate::Own(hash) if hash.is_of(password) && is_own_id => Decision::Admit(Grant {
                superuser: self.superusers.contains(user_name),
                ..Grant::default()
            }),
            Candidate::Own(_) => Decision::Deny(Denial::BadCredentials),
            Candidate::Decoy(hash) => {
                // Check against another user's hash only to take the same time. The result is ignored.
                std::hint::black_box(hash.is_of(password));
                self.without_user(passwords, user_name)
            }
            Candidate::Nobody => self.without_user(passwords, user_name),
        }
    }

    fn without_user(&self, passwords: &Passwords, user_name: &str) -> Decision {
        match self.unknown_users {
            UnknownUsers::Ignore if !passwords.is_unreadable(user_name) => Decision::Pass,
            _ => Decision::Deny(Denial::BadCredentials),
        }
    }
}

/// The authenticator that shards call. It runs each check outside the shard's thread.
struct Verifier {
    book: Arc<UserTable>,
    runtime: Handle,
    /// One permit per worker. An abandoned check holds its permit until it finishes.
    turns: Arc<Semaphore>,
    /// Clients that wait, those whose passwords are being checked included.
    waiting: Arc<AtomicUsize>,
    waiting_max: usize,
    turned_away: AtomicU64,
}

/// Counts one client as waiting until it is dropped.
struct Place(Arc<AtomicUsize>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Verifier {
    fn place(&self) -> Option<Place> {
        let waiting = self.waiting.fetch_add(1, Relaxed);
        let place = Place(self.waiting.clone());
        if waiting < self.waiting_max {
            return Some(place);
        }
        self.turned_away.fetch_add(1, Relaxed);
        None
    }
}

impl Authenticator for Verifier {
    fn decide(&self, credentials: Arc<Credentials>) -> BoxFuture<'static, Decision> {
        let is_certified = credentials.login_kind == LoginKind::Certified;
        let has_nothing_to_check = credentials.user_name.as_deref().is_none_or(str::is_empty)
            || is_certified && credentials.password.as_deref().is_none_or(<[u8]>::is_empty);
        if has_nothing_to_check {
            return Box::pin(std::future::ready(Decision::Pass));
        }
        let Some(place) = self.place() else {
            return Box::pin(std::future::ready(Decision::Deny(Denial::Busy)));
        };
        let (book, turns, runtime) = (self.book.clone(), self.turns.clone(), self.runtime.clone());
        Box::pin(async move {
            let _place = place;
            let Ok(turn) = turns.acquire_owned().await else {
                return Decision::Deny(Denial::Unavailable);
            };
            let checked = runtime.spawn_blocking(move || {
                let _turn = turn;
                book.look_up(&credentials)
            });
            // The task fails only when the node stops.
            let decision = checked.await.unwrap_or(Decision::Deny(Denial::Unavailable));
            match decision {
                Decision::Deny(Denial::BadCredentials) if is_certified => Decision::Pass,
                decision => decision,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::hash::tests::cheap;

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
        let prepared = AuthFile.prepare(&text)?;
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
        })
    }

    fn outcome(decision: Decision) -> &'static str {
        match decision {
            Decision::Pass | Decision::Unanswered => "pass",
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
        let f = prepare(&two_users(), "max_waiting = 2").expect("good files");
        let waiting = [(); 2].map(|()| f.verifier.decide(credentials(Some("ann"), Some("a"))));
        assert_eq!(f.outcome(Some("ann"), Some("a")).await, "busy");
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
        let problem = AuthFile.prepare("").err().expect("no file");
        assert!(problem.contains("password_file"), "{problem}");
        let absent = AuthFile.prepare("password_file = '/nowhere/at/all'");
        assert!(absent.is_err());
    }
}
