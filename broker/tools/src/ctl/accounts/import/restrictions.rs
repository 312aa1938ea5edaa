//! Recognises the cells that limit a login in the source of an import.
//!
//! Lists of devices have many harmless columns, so an unknown heading alone stops nothing. The heading and the cell
//! decide together.

use super::columns::flag;

/// Parts of headings under which `false` refuses a login.
const PERMITS: &str =
    "canlog canconnect enable activ aktiv approv valid verif confirm allow permit access authori";

/// Parts of headings under which everything but `false` limits a login.
const LIMITS: &str = "expir disabled deactivated inactive locked lockout blocked banned suspended revoked deleted \
    gesperrt deaktiviert gültig ablauf readonly validuntil validtill validthr validto validfrom notafter notbefore \
    blacklist denylist";

/// Parts of headings that name a user's rights. Every value limits a login, also `0`.
const RIGHTS: &str = "permission whitelist allowlist mountpoint";

/// The same for parts that also occur inside harmless words, so they count only at the start or the end.
const SHORT_LIMITS: &str = "allow deny denied";

/// Ends of headings that limit a login in a table of logins. In a list without passwords they only describe a device.
const LIMITS_OF_LOGINS: &str = "topic topics ipaddr peerhost cidr clientid enddate roles groups";

/// The words of headings that can only mean the login itself. `tls_enabled` and `sim_status` have another subject.
const LOGIN_WORDS: &str = "is has can may rol user account login logon connect mqtt device client password topic \
    status state flag enable enabled active activated aktiv approved valid allow allowed permitted access authorized \
    authorised expired disabled deactivated inactive locked lockout out blocked banned suspended revoked deleted \
    gesperrt deaktiviert readonly deny denied blacklisted permission permissions acl acls";

/// Whether the heading consists of [`LOGIN_WORDS`]. It is in lower case, without punctuation.
pub fn names_login(heading: &str) -> bool {
    /// Bounds the recursion.
    const HEADING_BYTES_MAX: usize = 64;
    let mut rests = LOGIN_WORDS
        .split_whitespace()
        .filter_map(|word| heading.strip_prefix(word));
    heading.len() <= HEADING_BYTES_MAX && rests.any(|rest| rest.is_empty() || names_login(rest))
}

/// Whether the source has passwords or hashes.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Table {
    OfLogins,
    #[default]
    OfNames,
}

/// Whether a filled cell under an unknown heading seems to limit a login. The heading is in lower case, without punctuation.
pub fn restricts(heading: &str, cell: &str, table: Table) -> bool {
    let any = |parts: &str, is_there: &dyn Fn(&str) -> bool| parts.split_whitespace().any(is_there);
    let has = |parts| any(parts, &|part| heading.contains(part));
    let is_status = ["user", "account", "login", "password"]
        .iter()
        .any(|subject| matches!(heading.strip_prefix(subject), Some("status" | "state")));
    let is_acl = heading.starts_with("acl") || heading.trim_end_matches('s').ends_with("acl");
    match (flag(cell, 0), is_out_of_use(cell)) {
        _ if is_acl || has(RIGHTS) => true,
        (Ok(false), _) => is_status || has(PERMITS) && !has(LIMITS),
        (Err(_), Ok(true)) => true,
        (Ok(true), _) => has(LIMITS) || heading.starts_with("deny") || heading.ends_with("denied"),
        (_, Err(_)) if is_status => true,
        _ => {
            has(LIMITS)
                || any(SHORT_LIMITS, &|it| {
                    heading.starts_with(it) || heading.ends_with(it)
                })
                || table == Table::OfLogins && any(LIMITS_OF_LOGINS, &|it| heading.ends_with(it))
        }
    }
}

/// Whether the value of a column `status` says that the user must not log in. An unknown word may mean either.
pub fn is_out_of_use(status: &str) -> Result<bool, String> {
    let admitting = [
        "active",
        "activated",
        "enabled",
        "ok",
        "online",
        "offline",
        "connected",
        "disconnected",
        "aktiv",
        "1",
        "true",
        "yes",
    ];
    let refusing = [
        "disabled",
        "inactive",
        "deactivated",
        "locked",
        "blocked",
        "banned",
        "deleted",
        "revoked",
        "suspended",
        "expired",
        "retired",
        "decommissioned",
        "stolen",
        "0",
        "false",
        "no",
        "inaktiv",
        "gesperrt",
    ];
    match status.to_lowercase().as_str() {
        word if admitting.contains(&word) => Ok(false),
        word if refusing.contains(&word) => Ok(true),
        _ => Err(
            "users with an unknown status or state are enabled. Write active or disabled, or give \
                  --ignore-column"
                .to_owned(),
        ),
    }
}
