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

/// MD5 in hexadecimal digits.
const HEX_DIGEST_CHARS_MIN: usize = 32;
/// SHA-256 in Base64. Shorter runs of letters and digits are usual passwords.
const BASE64_DIGEST_CHARS_MIN: usize = 43;

/// Whether a text names the method of a hash, as `$2b$`, `{SSHA}` and `pbkdf2_sha256$` do. The hash may stand behind the
/// `b'` of Python, or behind the `!` or `*` that locks an account.
pub fn is_marked_hash(text: &str) -> bool {
    let inner = text.trim_prefix("b'");
    begins_with_method(text) || begins_with_method(inner.trim_start_matches(['!', '*', '\'', '"']))
}

fn begins_with_method(text: &str) -> bool {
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

/// Whether a digest stands anywhere in a text. Tables join it with a salt, or wrap it, in too many ways for a list.
pub fn has_digest(text: &str) -> bool {
    let is_hex = |run: &str| run.len() >= HEX_DIGEST_CHARS_MIN;
    let is_base64 = |run: &str| {
        let is_exact = DIGEST_BYTES
            .map(|it| (4 * it).div_ceil(3))
            .contains(&run.len());
        let is_mixed = run.contains(char::is_uppercase) && run.contains(char::is_lowercase);
        // A passphrase has more separators than Base64, where they are one character in 32.
        let has_words = run.matches(['-', '_']).count() * 8 > run.len();
        let is_long = run.len() >= BASE64_DIGEST_CHARS_MIN && !has_words;
        is_mixed && (is_long || is_exact && run.contains(['+', '/']))
    };
    let is_of_base64 = |it: char| it.is_ascii_alphanumeric() || "+/-_".contains(it);
    text.split([':', '$', '.', '\'']).any(is_digest)
        || text.split(|it: char| !it.is_ascii_hexdigit()).any(is_hex)
        || text.split(|it| !is_of_base64(it)).any(is_base64)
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
    let is_absent = ["null", "\\n", "none", "nan", "n/a", "undefined", "redacted"];
    let word = text.trim_matches(['(', ')', '[', ']', '<', '>', '*']);
    let is_remark = word.len() + 2 <= text.len() && word.chars().all(char::is_alphabetic);
    let word = word.to_lowercase();
    let is_hidden = is_remark && ["hidden", "masked", "removed", "empty"].contains(&&*word);
    let is_masked = !text.is_empty() && text.chars().all(|it| "*•●!-–—?".contains(it));
    if is_destroyed(text) {
        Err("a spreadsheet has replaced a password, hash or salt with an error or a rounded number. Format the \
             column as text"
            .to_owned())
    } else if is_masked || is_hidden || is_absent.contains(&&*word) {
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
    let is_rounded = (cell.split_once("E+").or(cell.split_once("e+")))
        .is_some_and(|(digits, power)| is_number(digits) && is_number(power));
    let word = cell.strip_circumfix('#', ['!', '?', '#']);
    let is_error = word.is_some_and(|word| {
        word.chars()
            .all(|it| it.is_uppercase() || "#/0¡¿_".contains(it))
    });
    let is_code = cell.strip_prefix("Err:").is_some_and(is_number);
    let is_missing = cell == "#NV" || cell.len() == 4 && cell.starts_with("#N/");
    is_rounded || is_error || is_code || is_missing
}

/// Whether a heading, in lower case and without punctuation, may be that of the passwords or their hashes.
pub fn may_be_secret(heading: &str) -> bool {
    matches!(heading, "secret" | "token" | "accesstoken" | "credentials")
        || ["passw", "kennwort", "hash"]
            .iter()
            .any(|it| heading.contains(it))
}

/// Whether the first of these names may be the heading of the others: a usual noun, or unlike them.
pub fn is_odd_one(first: &str, others: &[&str]) -> bool {
    let traits: [fn(&str) -> bool; 3] = [
        |it| !it.contains(|c: char| c.is_ascii_digit()),
        |it| it.starts_with(char::is_uppercase),
        |it| !it.is_ascii(),
    ];
    let is_rare =
        |has: fn(&str) -> bool| others.iter().filter(|it| has(it)).count() * 5 < others.len();
    let lower = first.to_lowercase();
    let nouns =
        "gerät geräte sensor sensoren sensors benutzer benutzername seriennummer mac deveui";
    nouns.split(' ').any(|it| it == lower)
        || traits[0](first) && traits.into_iter().any(|has| has(first) && is_rare(has))
}

/// Whether a line belongs to XML, YAML, SQL or a file of settings.
pub fn is_of_other_format(line: &str) -> bool {
    let line = line.trim();
    // Names can be the subjects of certificates, or end with the padding of Base64.
    let is_setting = line.split_once('=').is_some_and(|(key, value)| {
        !["", "CN"].contains(&key) && !value.trim_matches('=').is_empty()
    });
    is_setting
        || is_section(line)
        || line.contains(['<', '{', '}'])
        || line.starts_with("- ")
        || [": ", "INSERT INTO"].iter().any(|it| line.contains(it))
}

/// Whether a line is the heading of a section, as in an INI file.
pub fn is_section(line: &str) -> bool {
    let name = line.strip_circumfix('[', ']');
    name.is_some_and(|it| it.starts_with(char::is_alphabetic))
}
