//! The old password of a user: how a request keeps, extends or ends it, and how an answer shows it.

use raftmq_api_types::OldPasswordRow;
use raftmq_proto::v1::{OldPassword, User};
use raftmq_telemetry::clock::{on_calendar, steady_ms};

use crate::api::Api;
use crate::resources::streams::precise_time;

/// Ten years.
pub(super) const SECONDS_MAX: u64 = 3_650 * 86_400;

pub(super) fn old_password_row(user: &User, api: &Api) -> Option<OldPasswordRow> {
    let old = user.old_password.as_ref()?;
    Some(OldPasswordRow {
        valid_until: precise_time(on_calendar(old.until_ms)),
        connections: api.replicated().connections_with_old_password(&user.name) as u64,
        is_new_one_used: old.is_new_one_used,
        last_login_at: (old.last_login_ms > 0)
            .then(|| precise_time(on_calendar(old.last_login_ms))),
        has_clients: !old.clients.is_empty()
            || api.replicated().offline_with_old_password(&user.name) > 0,
    })
}

/// Gives the user the hash, if there is one, and keeps its old password for `kept_seconds`.
pub(super) fn change(
    user: &mut User,
    hash: Option<String>,
    kept_seconds: Option<u64>,
) -> Result<(), String> {
    if kept_seconds > Some(SECONDS_MAX) {
        return Err("an old password can stay for at most ten years".to_owned());
    }
    let until_ms = kept_seconds.filter(|seconds| *seconds > 0);
    let until_ms = until_ms.map(|seconds| steady_ms() + seconds * 1_000);
    let Some(hash) = hash else {
        match (&mut user.old_password, until_ms) {
            (Some(old), Some(until_ms)) => old.until_ms = until_ms,
            (old, None) if kept_seconds.is_some() => *old = None,
            (None, Some(_)) => return Err("the user has no old password to keep".to_owned()),
            _ => {}
        }
        return Ok(());
    };
    // A repeated request must not extend the time.
    if hash == user.password_hash && kept_seconds != Some(0) {
        return Ok(());
    }
    let before = std::mem::replace(&mut user.password_hash, hash);
    let (Some(until_ms), earlier) = (until_ms, user.old_password.take()) else {
        return Ok(());
    };
    let hash = match earlier {
        // A rollback: the two passwords swap.
        Some(earlier) if earlier.hash == user.password_hash => before,
        // Nobody has the password that is replaced, for example because its file was lost.
        Some(earlier) if !earlier.is_new_one_used => earlier.hash,
        Some(_) => {
            return Err("the user has two valid passwords already, and a third would lock out the clients of the \
                        first. End that one with: raftmq ctl user set NAME --keep-old 0"
                .to_owned());
        }
        None => before,
    };
    user.old_password = (!hash.is_empty()).then(|| OldPassword {
        hash,
        until_ms,
        ..OldPassword::default()
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_rotation_locks_nobody_out() {
        let mut user = User {
            password_hash: "A".into(),
            ..User::default()
        };
        let mut rotate = |hash: &str, is_new_one_used| {
            (user.old_password.iter_mut()).for_each(|old| old.is_new_one_used = is_new_one_used);
            let changed = change(&mut user, Some(hash.into()), Some(60));
            changed.map(|()| user.old_password.clone().map(|old| old.hash))
        };
        assert_eq!(rotate("B", false), Ok(Some("A".into())));
        assert_eq!(rotate("C", false), Ok(Some("A".into())));
        assert_eq!(rotate("C", true), Ok(Some("A".into())));
        assert_eq!(rotate("A", true), Ok(Some("C".into())));
        assert!(rotate("D", true).is_err());
    }
}
