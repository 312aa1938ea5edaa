//! The users of EMQX's built-in database: their hashes, and the JSON form of their file.

use super::{
    Import, JsonLines,
    catalog::{Catalog, Origin, Secret, User},
    cells,
    columns::{Mistake, flag, is_disabled_by, is_enabled_by, unapplied},
    headings::{Column, column, simplified},
    restrictions::{Table, restricts},
};
use crate::{ctl::output::name, json_text};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use raftmq_plugins::passwords::{EmqxHash, check_hash};
use serde_json::value::RawValue;

/// The settings of EMQX's `password_hash_algorithm`, which its files do not contain.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Hashing {
    /// EMQX: the algorithm of the column password_hash. bcrypt is detected
    #[arg(long, value_parser = ["plain", "md5", "sha", "sha256", "sha512", "bcrypt", "pbkdf2"])]
    #[arg(requires_ifs = [("pbkdf2", "mac_fun"), ("pbkdf2", "iterations")])]
    algorithm: Option<String>,
    /// EMQX: where the salt joins the password
    #[arg(long, value_name = "POSITION", value_parser = ["prefix", "suffix", "disable"])]
    salt_position: Option<String>,
    /// EMQX: the function of pbkdf2
    #[arg(long, value_name = "FUNCTION")]
    #[arg(value_parser = ["md4", "md5", "ripemd160", "sha", "sha224", "sha256", "sha384", "sha512"])]
    mac_fun: Option<String>,
    /// EMQX: the iterations of pbkdf2
    #[arg(long, value_name = "NUMBER")]
    iterations: Option<u32>,
    /// go-auth: its hasher_salt_encoding [default: base64]
    #[arg(long, value_name = "ENCODING", value_parser = ["base64", "utf-8"], conflicts_with = "algorithm")]
    salt_encoding: Option<String>,
}

/// The shortest digest in Base64. With `--algorithm`, such a text is no password.
const ENCODED_CHARS_MIN: usize = 22;

impl Hashing {
    pub fn is_given(&self) -> bool {
        *self != Hashing::default()
    }

    /// The secret in the cells of a user. Tables often have the hash under the heading `password`, and a hash that
    /// became the password would let in everybody who has seen the table.
    pub fn secret(
        &self,
        [password, hash, salt]: [&str; 3],
        catalog: &mut Catalog,
    ) -> Result<Secret, Mistake> {
        let is_encoded = password.len() >= ENCODED_CHARS_MIN
            && password
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"+/=-_".contains(&it));
        let is_marked = cells::is_marked_hash(password.trim());
        let is_hash = is_marked || cells::has_digest(password.trim());
        let hash = match (password, hash) {
            ("", hash) => hash,
            (_, "") if !salt.is_empty() => password,
            (_, "") if is_hash && !is_marked && self.algorithm.is_none() => {
                // Random passwords look like digests, too.
                let why = "some passwords look like hashes, and are imported as passwords. If they are hashes, give \
                           --algorithm and --salt-position. --algorithm plain ends this warning";
                catalog
                    .findings
                    .warning_once(Origin::default(), why.to_owned());
                return Ok(Secret::Plain(password.to_owned()));
            }
            (_, "") if is_hash || is_encoded && self.is_given() => password,
            (_, "") => return Ok(Secret::Plain(password.to_owned())),
            _ => return Err("there is both a password and a hash".to_owned().into()),
        };
        catalog.has_hashes = true;
        self.of_hash(hash, salt)
    }

    /// A wrong guess of algorithm or position would lock out all users, so there are no defaults.
    fn of_hash(&self, hash: &str, salt: &str) -> Result<Secret, Mistake> {
        let missing = |option: &str| {
            let why = format!(
                "the file does not say how its hashes were made: give {option}, as in EMQX's password_hash_algorithm"
            );
            Err(Mistake::Options(why))
        };
        let algorithm = match self.algorithm.as_deref() {
            Some(algorithm) => algorithm,
            None if hash.starts_with('$') || cells::is_marked_hash(hash) => {
                let hash = of_go_auth(hash, self.salt_encoding.as_deref())
                    .unwrap_or_else(|| hash.to_owned());
                check_hash(&hash)?;
                return Ok(Secret::Hash(hash));
            }
            None => return missing("--algorithm and --salt-position"),
        };
        if self.salt_position.is_none()
            && !salt.is_empty()
            && !matches!(algorithm, "bcrypt" | "pbkdf2")
        {
            return missing("--salt-position");
        }
        let hash = EmqxHash {
            algorithm,
            salt_position: self.salt_position.as_deref().unwrap_or_default(),
            salt,
            hash,
            mac_fun: self.mac_fun.as_deref().unwrap_or_default(),
            iterations: self.iterations.unwrap_or_default(),
        };
        Ok(match algorithm {
            "plain" => Secret::Plain(hash.plain_password()?.to_owned()),
            _ => Secret::Hash(hash.encode()?),
        })
    }
}

/// Rewrites `PBKDF2$<function>$<iterations>$<salt>$<hash>` of mosquitto-go-auth, whose salt is Base64 by default.
fn of_go_auth(hash: &str, salt_encoding: Option<&str>) -> Option<String> {
    let (start, digest) = hash.strip_prefix("PBKDF2$")?.rsplit_once('$')?;
    let (parameters, salt) = start.rsplit_once('$')?;
    let salt = match salt_encoding {
        Some("utf-8") => BASE64_STANDARD.encode(salt),
        _ => salt.to_owned(),
    };
    Some(format!("$pbkdf2${parameters}${salt}${digest}").replace('=', ""))
}

pub fn read(text: &str, file: Origin, import: &Import, catalog: &mut Catalog) {
    let parts = json_text::parse(text).and_then(|whole| {
        let why = |_| (0, "EMQX's file is a list of users".to_owned());
        serde_json::from_str::<Vec<&RawValue>>(whole.get()).map_err(why)
    });
    let parts = match parts {
        Ok(parts) => parts,
        Err((line, why)) => return catalog.findings.error(file.at(line), why),
    };
    let mut lines = JsonLines::new(text, file);
    for part in parts {
        let origin = lines.origin_of(part);
        match user(part, origin, import, catalog) {
            Ok(user) => catalog.users.push(user),
            Err(Mistake::Row(why)) => catalog.findings.error(origin, why),
            Err(Mistake::Options(why)) => return catalog.findings.error(file, why),
        }
    }
}

/// The keys mean the same as the headings of a CSV file.
fn user(
    part: &RawValue,
    origin: Origin,
    import: &Import,
    catalog: &mut Catalog,
) -> Result<User, Mistake> {
    let expected =
        || "expected an object with the strings user_id, and password_hash or password".to_owned();
    let mut user = User {
        origin,
        ..User::default()
    };
    let (mut secrets, mut seen) = ([const { String::new() }; 3], Vec::new());
    for member in json_text::members(part).ok_or_else(expected)? {
        let (key, value) = (simplified(&member.name), member.value.get());
        if seen.contains(&key) {
            return Err(format!("the key {} is given twice", name(&member.name)).into());
        }
        seen.push(key.clone());
        let text = || serde_json::from_str::<String>(value).map_err(|_| expected());
        let secret = || text().and_then(|text| Ok(cells::intact_secret(&text)?.to_owned()));
        let flag = || {
            flag(value.trim_matches('"'), 0)
                .map_err(|_| format!("{} is neither true nor false", name(&member.name)))
        };
        match column(&member.name, Some("user_id")).map(|(column, _)| column) {
            _ if import.ignores(&member.name) => {}
            Some(Column::Enabled) => {
                user.disabled |= !is_enabled_by(value.trim_matches('"'), origin, catalog)
            }
            _ if ["null", "\"\"", "[]"].contains(&value) => {}
            Some(Column::Name) => user.name = text()?,
            Some(Column::Password) => secrets[0] = secret()?,
            Some(Column::Hash) => secrets[1] = secret()?,
            Some(Column::Salt) => secrets[2] = secret()?,
            Some(Column::Superuser) => user.superuser = flag()?,
            Some(Column::Disabled) => user.disabled |= flag()?,
            Some(Column::Status) => {
                user.disabled |= is_disabled_by(value.trim_matches('"'), origin, catalog)
            }
            Some(Column::ClientId) => user.client_id = text()?,
            _ if restricts(&key, value.trim_matches('"'), Table::OfLogins) => {
                unapplied(
                    "key",
                    &member.name,
                    value.trim_matches('"'),
                    origin,
                    catalog,
                )?;
            }
            _ => catalog
                .findings
                .warning_once(origin.at(0), format!("unused key: {}", name(&member.name))),
        }
    }
    if user.name.is_empty() || secrets[0].is_empty() && secrets[1].is_empty() {
        return Err(expected().into());
    }
    user.secret = import
        .hashing
        .secret(secrets.each_ref().map(String::as_str), catalog)?;
    Ok(user)
}
