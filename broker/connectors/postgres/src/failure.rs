//! Sorts errors into the kinds of [`Failure`], by their SQLSTATE.

use raftmq_mqtt::text::{Keep, shortened};
use std::error::Error as _;
use std::io::{self, ErrorKind};

use raftmq_connector_api::Failure;
use tokio_postgres::Error;

/// The server quotes refused values in full.
const PART_CHARS_MAX: usize = 300;

const PASSWORD_MISSING: &str = "the server asks for a password: give it with --password-stdin or --secret-file \
    password=FILE (the secret \"password\" of the definition)";

/// For an error that no message can have caused. `action` completes "cannot".
pub(crate) fn cannot(action: &str, error: &Error) -> Failure {
    let text = format!("cannot {action}: {}", describe(error));
    if is_temporary(error) {
        Failure::Unavailable(text)
    } else {
        Failure::Misconfigured(text)
    }
}

/// For an error of a login. PgBouncer has one code for all its refusals, so only their words tell the lasting ones.
pub(crate) fn of_login(action: &str, error: &Error) -> Failure {
    let is_lasting = error.as_db_error().is_some_and(|error| {
        let text = error.message().to_ascii_lowercase();
        let signs = [
            "auth",
            "password",
            "no such",
            "ssl required",
            "unsupported startup",
        ];
        error.code().code() == "08P01" && signs.iter().any(|sign| text.contains(sign))
    });
    match cannot(action, error) {
        Failure::Unavailable(text) if is_lasting => Failure::Misconfigured(text),
        failure => failure,
    }
}

/// For an error of a statement that writes rows, or of its commit.
pub(crate) fn of_rows(error: &Error) -> Failure {
    let is_content = error
        .as_db_error()
        .is_some_and(|error| match error.code().code() {
            // A trigger can raise any code.
            _ if error.routine() == Some("exec_stmt_raise") => true,
            // A sequence is used up.
            "2200H" => false,
            // A policy of row-level security refuses single rows, with the code of a missing permission.
            "42501" => error.routine() == Some("ExecWithCheckOptions"),
            // Types such as ltree and geometry report wrong input as a syntax error or an internal error.
            "42601" | "XX000" => true,
            // Wrong data, a constraint, a view's check option, a value that is too large, an exception of a trigger.
            code => ["22", "23", "44", "54", "P0"]
                .iter()
                .any(|class| code.starts_with(class)),
        });
    if is_content {
        return Failure::BadMessage {
            index: None,
            reason: describe(error),
        };
    }
    // A lock, a deadlock or a full disk can concern one row and spare the others.
    let code = error.code().map_or("", |code| code.code());
    match cannot("write the rows", error) {
        Failure::Unavailable(text) if ["55P03", "40P01", "40001", "53100"].contains(&code) => {
            Failure::busy(text)
        }
        failure => failure,
    }
}

/// Whether a reason of [`of_rows`] is that of a unique key or an exclusion constraint. [`describe`] puts the code last,
/// behind all that a publisher can choose.
pub(crate) fn is_duplicate(reason: &str) -> bool {
    reason.ends_with("(SQLSTATE 23505)") || reason.ends_with("(SQLSTATE 23P01)")
}

fn is_temporary(error: &Error) -> bool {
    if let Some(code) = error.code() {
        // The connection, a time limit, a deadlock, resources, a lock, a shutdown, the server's disk.
        let classes = ["08", "25P03", "25P04", "40", "53", "55P03", "57", "58"];
        return classes.iter().any(|class| code.code().starts_with(class));
    }
    // rustls reports a refused certificate as invalid data. A cause that is not I/O concerns TLS or the login.
    error.source().is_none_or(|cause| {
        let kind = cause.downcast_ref::<io::Error>().map(io::Error::kind);
        kind.is_some_and(|kind| !matches!(kind, ErrorKind::InvalidData | ErrorKind::InvalidInput))
    })
}

/// The error with its causes, in one line.
pub(crate) fn describe(error: &Error) -> String {
    let Some(error) = error.as_db_error() else {
        return match error.source() {
            Some(cause) if cause.to_string() == "password missing" => PASSWORD_MISSING.to_owned(),
            Some(cause) => format!("{error}: {cause}"),
            None => error.to_string(),
        };
    };
    let parts = [
        Some(error.message()),
        error.detail(),
        error.hint(),
        error.where_(),
    ];
    let quoted = |text: &str| {
        let start = shortened(
            text.trim_end_matches('.'),
            Keep::Chars(PART_CHARS_MAX),
            "...",
        );
        start.replace(char::is_control, " ")
    };
    let parts: Vec<String> = parts.into_iter().flatten().map(quoted).collect();
    format!("{} (SQLSTATE {})", parts.join("; "), error.code().code())
}
