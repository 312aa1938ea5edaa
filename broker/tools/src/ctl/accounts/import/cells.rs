//! Recognises cells and headings that are not what an import would take them for.

use crate::ctl::output::name;

/// The lengths of the digests from MD5 to SHA-512, in bytes.
const DIGEST_BYTES: [usize; 6] = [16, 20, 28, 32, 48, 64];

/// The beginning and the length of the hashes of phpass (two forms), Drupal, PostgreSQL and ASP.NET Identity.
const FIXED_FORMS: [(&str, usize); 5] = [
    ("$P$", 34),
    ("$H$", 34),
    ("$S$", 55),
    ("md5", 35),
    ("AQAAAA", 84),
];

/// Whether a text names the method of a hash, as `$2b$`, `{SSHA}` and `pbkdf2_sha256$` do.
pub fn is_marked_hash(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    let method = lower.trim_start_matches(['$', '{']);
    let method = &method[..method.find(['$', '}', ':']).unwrap_or(0)];
    let is_named = [
        "pbkdf2", "argon2", "scrypt", "bcrypt", "sha", "ssha", "md5", "smd5", "crypt", "scram-",
        "pkcs5",
    ]
    .iter()
    .any(|it| method.starts_with(it));
    let is_crypt =
        text.starts_with('$') && (1..=6).contains(&method.len()) && text.matches('$').count() >= 3;
    let is_of_mysql = text.strip_prefix('*').is_some_and(is_digest);
    let has_form =
        |(start, length): &(&str, usize)| text.starts_with(*start) && text.len() == *length;
    let is_fixed = FIXED_FORMS.iter().any(has_form);
    text.len() >= 20 && (is_named || is_crypt || is_of_mysql || is_fixed)
}

/// Whether a text is a bare digest: hexadecimal, or Base64 with its padding.
pub fn is_digest(text: &str) -> bool {
    let hex = text
        .strip_prefix("\\x")
        .or(text.strip_prefix("0x"))
        .unwrap_or(text);
    let is_hex = hex.bytes().all(|it| it.is_ascii_hexdigit());
    let letters = text.trim_end_matches('=');
    let is_base64 = letters.len() < text.len()
        && letters
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"+/".contains(&it));
    DIGEST_BYTES.iter().any(|bytes| {
        is_hex && hex.len() == 2 * bytes || is_base64 && letters.len() == (4 * bytes).div_ceil(3)
    })
}

/// Refuses the values that a spreadsheet writes in the place of a long number or a failed formula.
pub fn intact(cell: &str) -> Result<&str, String> {
    let is_error = cell.starts_with('#') && cell.ends_with(['!', '?', '#']);
    match is_error || is_destroyed(cell) {
        true => Err(format!(
            "a spreadsheet has replaced the value with {}. Format the column as text",
            name(cell)
        )),
        false => Ok(cell),
    }
}

/// The same for a password, hash or salt. All users with such a cell would share one password that anybody can guess.
pub fn intact_secret(cell: &str) -> Result<&str, String> {
    let text = cell.trim();
    let is_absent = [
        "null",
        "\\n",
        "none",
        "nan",
        "n/a",
        "(null)",
        "<null>",
        "(hidden)",
        "undefined",
    ];
    let is_masked = text.chars().count() > 2 && text.chars().all(|it| "*•●".contains(it));
    if is_destroyed(text) {
        Err("a spreadsheet has replaced a password, hash or salt with an error or a rounded number. Format the \
             column as text"
            .to_owned())
    } else if is_masked || is_absent.contains(&&*text.to_lowercase()) {
        Err("a password, hash or salt is only the mark of a missing or hidden value, such as NULL or ***".to_owned())
    } else {
        Ok(cell)
    }
}

/// Errors are in upper case in every language: `#NAME?`, `#WERT!`, `#¡VALOR!`.
fn is_destroyed(cell: &str) -> bool {
    let is_number = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|it| it.is_ascii_digit() || b".,".contains(&it))
    };
    let is_rounded = cell
        .split_once("E+")
        .is_some_and(|(digits, power)| is_number(digits) && is_number(power));
    let word = cell
        .strip_prefix('#')
        .and_then(|rest| rest.strip_suffix(['!', '?', '#']));
    let is_error = word.is_some_and(|word| {
        word.chars()
            .all(|it| it.is_uppercase() || "#/0¡¿_".contains(it))
    });
    let is_code = cell.strip_prefix("Err:").is_some_and(is_number);
    is_rounded || is_error || is_code || matches!(cell, "#N/A" | "#NV" | "#N/D")
}

/// Whether a heading, in lower case and without punctuation, names a limit on a login that no import can take over.
pub fn restricts(heading: &str) -> bool {
    let beginnings = [
        "validuntil",
        "validto",
        "validfrom",
        "notafter",
        "notbefore",
        "acl",
        "permission",
        "allow",
        "deny",
        "denied",
        "whitelist",
        "blacklist",
        "mountpoint",
    ];
    let states = [
        "expir",
        "disabled",
        "deactivated",
        "inactive",
        "locked",
        "lockout",
        "blocked",
        "banned",
        "suspended",
        "revoked",
        "deleted",
        "gesperrt",
        "deaktiviert",
        "gültig",
        "ablauf",
    ];
    let is_state = |rest: &str| {
        matches!(rest, "status" | "state" | "enabled" | "active" | "aktiv")
            || states.iter().any(|it| rest.starts_with(it))
    };
    let subjects = ["", "is", "account", "password", "login", "user"];
    let has_state = subjects
        .iter()
        .filter_map(|it| heading.strip_prefix(it))
        .any(is_state);
    has_state || heading.ends_with("acl") || beginnings.iter().any(|it| heading.starts_with(it))
}

/// Whether such a heading may be that of the passwords or their hashes.
pub fn may_be_secret(heading: &str) -> bool {
    matches!(heading, "secret" | "token" | "accesstoken" | "credentials")
        || ["passw", "kennwort", "hash"]
            .iter()
            .any(|it| heading.contains(it))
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
        _ => Err("the status or state does not say whether the user may log in. Write active or disabled, or give \
                  --ignore-column"
            .to_owned()),
    }
}

/// Whether the first of these names is so unlike the others that it may be their heading.
pub fn is_odd_one(first: &str, others: &[&str]) -> bool {
    let traits: [fn(&str) -> bool; 3] = [
        |it| !it.contains(|c: char| c.is_ascii_digit()),
        |it| it.starts_with(char::is_uppercase),
        |it| !it.is_ascii(),
    ];
    let is_rare =
        |has: fn(&str) -> bool| others.iter().filter(|it| has(it)).count() * 5 < others.len();
    traits[0](first) && traits.into_iter().any(|has| has(first) && is_rare(has))
}

/// Whether a line belongs to XML, YAML, SQL or a file of settings.
pub fn is_of_other_format(line: &str) -> bool {
    let line = line.trim();
    line.contains(['<', '{', '}'])
        || line.starts_with("- ")
        || [" = ", ": ", "INSERT INTO"]
            .iter()
            .any(|it| line.contains(it))
}
