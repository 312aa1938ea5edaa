//! Hashes the passwords that people choose.

use raftmq_plugins::passwords::{hash_password, is_hash_of};
use tokio::sync::Semaphore;

/// The longest password that a CONNECT can carry.
const PASSWORD_BYTES_MAX: usize = u16::MAX as usize;

/// Each hash takes 19 MiB, and a processor for about 40 ms. Two at a time leave room for the clients.
static HASHING: Semaphore = Semaphore::const_new(2);

/// Hashes a password with Argon2id, on a thread for blocking work.
///
/// # Errors
/// A sentence for the user, which never contains the password.
pub async fn hash_chosen(password: &str) -> Result<String, String> {
    if password.is_empty() {
        return Err("the password is empty".to_owned());
    }
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(format!("a password has at most {PASSWORD_BYTES_MAX} bytes"));
    }
    let password = password.to_owned();
    in_turn(move || hash_password(password.as_bytes())).await?
}

/// Whether `hash` is one of this password. It shares the limit of [`hash_chosen`].
///
/// # Errors
/// The node stops.
pub async fn verify_chosen(password: &str, hash: &str) -> Result<bool, String> {
    let (password, hash) = (password.to_owned(), hash.to_owned());
    in_turn(move || is_hash_of(&hash, password.as_bytes())).await
}

async fn in_turn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let permit = HASHING.acquire().await.map_err(|error| error.to_string())?;
    let working = tokio::task::spawn_blocking(move || {
        // The work keeps the permit, because it goes on if the caller gives up.
        let _permit = permit;
        work()
    });
    working.await.map_err(|error| error.to_string())
}
