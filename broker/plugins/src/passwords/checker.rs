//! Checks the passwords of the table's users, on the queue that also serves `rmqtt-auth-file`.

use super::{
    checks::{Checks, Login, Outcome, Owner},
    hash::PasswordHash,
};
use futures::future::BoxFuture;
use raftmq_plugin_api::{Credentials, Denial, PasswordChecker, secret};
use std::{future::ready, sync::Arc};

/// A checker for every hash that [`check_hash`] accepts. It starts no thread before its first slow check.
pub fn checker() -> Arc<dyn PasswordChecker> {
    Arc::new(Checker {
        checks: Checks::shared(),
    })
}

/// Hashes a password that a person chose, with Argon2id. It takes about 40 ms and 19 MiB.
///
/// # Errors
/// The system's random number generator failed.
pub fn hash_password(password: &[u8]) -> Result<String, String> {
    PasswordHash::of(password).map(|hash| hash.to_string())
}

/// Checks that a user of the table can have this hash: its format is known, and its cost is within the limits.
///
/// # Errors
/// A description of the problem, which never contains the hash.
pub fn check_hash(hash: &str) -> Result<(), String> {
    match secret::verify(hash, b"") {
        Some(_) => Ok(()),
        None => super::room::check(PasswordHash::parse_any(hash)?.memory_kib()),
    }
}

/// Verifies a password on this thread, which can take a second.
pub fn is_hash_of(hash: &str, password: &[u8]) -> bool {
    let slowly = || PasswordHash::parse_any(hash).is_ok_and(|hash| hash.is_of(password));
    secret::verify(hash, password).unwrap_or_else(slowly)
}

struct Checker {
    checks: Arc<Checks>,
}

impl PasswordChecker for Checker {
    fn check(
        &self,
        hash: &str,
        client: Arc<Credentials>,
    ) -> BoxFuture<'static, Result<bool, Denial>> {
        let Some(password) = client.password.as_deref() else {
            return Box::pin(ready(Ok(false)));
        };
        if let Some(is_right) = secret::verify(hash, password) {
            return Box::pin(ready(Ok(is_right)));
        }
        // A user without a password has an empty hash.
        let Ok(hash) = PasswordHash::parse_any(hash) else {
            return Box::pin(ready(Ok(false)));
        };
        let login = Login {
            client,
            hash,
            owner: Owner::User,
        };
        let outcome = self.checks.check(login, self.checks.limits());
        Box::pin(async move {
            match outcome.await {
                Outcome::Right => Ok(true),
                Outcome::Wrong => Ok(false),
                Outcome::Busy => Err(Denial::Busy),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::{
        checks::{Limits, tests::client},
        hash::tests::{SALTED, cheap},
    };

    fn own_checker() -> Checker {
        Checker {
            checks: Arc::default(),
        }
    }

    #[tokio::test]
    async fn only_slow_hashes_use_the_queue_and_their_verdicts_are_remembered() {
        let checker = own_checker();
        let check = |hash: &str, password| checker.check(hash, Arc::new(client("ann", password)));
        let hashes = [secret::hash("secret"), cheap("secret"), SALTED.to_owned()];
        for hash in hashes.iter().chain(&hashes) {
            assert_eq!(check_hash(hash), Ok(()));
            assert_eq!(check(hash, "secret").await, Ok(true));
            assert_eq!(check(hash, "Secret").await, Ok(false));
        }
        let counts = checker.checks.counts();
        assert_eq!((counts.hashed, counts.remembered), (4, 4));
        for unusable in ["", "secret", "$g$"] {
            assert!(check_hash(unusable).is_err());
            assert_eq!(check(unusable, unusable).await, Ok(false));
        }
    }

    #[tokio::test]
    async fn a_missing_password_is_not_an_empty_one() {
        let mut ann = client("ann", "");
        ann.password = None;
        let answer = own_checker().check(&cheap(""), Arc::new(ann));
        assert_eq!(answer.await, Ok(false));
    }

    #[tokio::test]
    async fn a_full_queue_is_no_wrong_password() {
        let checker = own_checker();
        checker.checks.set_limits(Limits {
            workers: 1,
            clients: 0,
        });
        let answer = checker.check(&cheap("secret"), Arc::new(client("ann", "secret")));
        assert_eq!(answer.await, Err(Denial::Busy));
        assert!(Arc::ptr_eq(&Checks::shared(), &Checks::shared()));
    }
}
