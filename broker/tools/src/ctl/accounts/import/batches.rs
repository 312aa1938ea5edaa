//! The requests of an import: objects as JSON, in pieces that the HTTP API accepts.

use super::{
    catalog::{Link, Object, Origin, Secret, User},
    passwords::Passwords,
};
use crate::ctl::{
    Failure,
    request::{Server, json, typed},
};
use raftmq_api_types::AccountImportReport;
use raftmq_plugins::passwords::hash_password;
use serde::Serialize;
use std::{num::NonZeroUsize, thread};

/// The API takes 5,000 objects and 2 MiB. One request is one entry of the Raft log, which delays others.
const OBJECTS_MAX: usize = 4_000;
const BYTES_MAX: usize = 900_000;
/// Argon2id takes about 40 ms, so these show progress every few seconds.
const PLAIN_PASSWORDS_MAX: usize = 100;

#[derive(Clone, Copy, PartialEq)]
pub enum Mode {
    Check,
    Keep,
    Replace,
    /// Changes only the given fields of existing users.
    Amend,
    CheckAmend,
}

/// An object as the API takes it.
pub struct Piece {
    pub origin: Origin,
    json: String,
}

#[derive(Serialize)]
struct UserJson<'a> {
    name: &'a str,
    /// Without it, a replaced user keeps its password.
    #[serde(skip_serializing_if = "Option::is_none")]
    password_hash: Option<&'a str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    client_id: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disabled: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    by_certificate: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    superuser: bool,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    roles: &'a [Link],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    groups: &'a [Link],
    #[serde(skip_serializing_if = "str::is_empty")]
    text_name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    text_description: &'a str,
}

impl Piece {
    pub fn new(origin: Origin, fields: &serde_json::Value) -> Piece {
        let json = fields.to_string();
        Piece { origin, json }
    }

    pub fn of_user(
        user: &User,
        password_hash: Option<&str>,
        roles: &[Link],
        groups: &[Link],
    ) -> Result<Piece, Failure> {
        let json = serde_json::to_string(&UserJson {
            name: &user.name,
            password_hash,
            client_id: &user.client_id,
            disabled: user.disabled,
            by_certificate: user.by_certificate,
            superuser: user.superuser,
            roles,
            groups,
            text_name: &user.text_name,
            text_description: &user.text_description,
        });
        Ok(Piece {
            origin: user.origin,
            json: json.map_err(std::io::Error::from)?,
        })
    }

    pub fn of_object(object: &Object, roles: &[Link]) -> Piece {
        let mut fields = object.fields.clone();
        fields["name"] = object.name.as_str().into();
        if !roles.is_empty() {
            fields["roles"] = serde_json::json!(roles);
        }
        Piece::new(object.origin, &fields)
    }
}

/// The sum of some answers.
#[derive(Default)]
pub struct Outcome {
    pub refused: Vec<(Origin, String)>,
    /// The names of the objects that the cluster had before.
    pub existing: Vec<String>,
    /// The growth of the table.
    pub bytes: u64,
    pub free_bytes: Option<u64>,
}

/// Sends the pieces as the request's `list`: `users`, `groups` or `roles`.
pub async fn send(
    server: &Server,
    list: &str,
    mut pieces: &[Piece],
    mode: Mode,
) -> Result<Outcome, Failure> {
    let mut outcome = Outcome::default();
    let existing = match mode {
        Mode::Check | Mode::Keep => "keep",
        Mode::Replace => "replace",
        Mode::Amend | Mode::CheckAmend => "amend",
    };
    while let Some(first) = pieces.first() {
        let mut objects = String::new();
        let mut count = 0;
        for piece in pieces.iter().take(OBJECTS_MAX) {
            if objects.len() + piece.json.len() > BYTES_MAX {
                break;
            }
            objects += if count == 0 { "" } else { "," };
            objects += &piece.json;
            count += 1;
        }
        let (batch, rest) = pieces.split_at(count.max(1));
        pieces = rest;
        if count == 0 {
            outcome.refused.push((
                first.origin,
                format!("the object has more than {BYTES_MAX} bytes"),
            ));
            continue;
        }
        let dry_run = matches!(mode, Mode::Check | Mode::CheckAmend);
        let body =
            format!(r#"{{"dry_run":{dry_run},"existing":"{existing}","{list}":[{objects}]}}"#);
        let reply = server
            .post_text_patiently("/accounts/import", &body)
            .await?;
        let answer = json(&reply)?;
        let mut answer: AccountImportReport<'_> = typed(&answer)?;
        let origin = |index: u64| batch.get(index as usize).unwrap_or(first).origin;
        outcome.refused.extend(
            answer
                .refused
                .into_iter()
                .map(|refused| (origin(refused.index), refused.message)),
        );
        outcome
            .existing
            .append(answer.existing.of(list.trim_end_matches('s')));
        outcome.bytes += answer.bytes;
        outcome.free_bytes = Some(answer.free_bytes);
    }
    Ok(outcome)
}

/// Splits users into the steps of an import.
pub fn steps<'a>(mut users: &'a [&'a User], mode: Mode) -> impl Iterator<Item = &'a [&'a User]> {
    std::iter::from_fn(move || {
        let mut plain = 0;
        let fits = |user: &&&User| {
            plain += usize::from(mode != Mode::Check && matches!(user.secret, Secret::Plain(_)));
            plain <= PLAIN_PASSWORDS_MAX
        };
        let (step, rest) = users.split_at(users.iter().take(OBJECTS_MAX).take_while(fits).count());
        users = rest;
        (!step.is_empty()).then_some(step)
    })
}

/// The hash of each user; `None`: it keeps its password. Only a user that `is_new` gets a generated or an empty one.
pub fn hashes(
    users: &[&User],
    passwords: &mut Passwords,
    is_new: impl Fn(&User) -> bool,
) -> Result<Vec<Option<String>>, Failure> {
    let (mut generating, mut plain) = (Vec::new(), Vec::new());
    for user in users {
        match &user.secret {
            Secret::Generated if is_new(user) => generating.push(user.name.as_str()),
            Secret::Plain(password) => plain.push(password.as_str()),
            _ => {}
        }
    }
    let mut slow = hash_all(&plain)?.into_iter();
    let mut fast = passwords.generate(&generating)?.into_iter();
    let hash = |user: &&User| match &user.secret {
        Secret::Hash(hash) => Some(hash.clone()),
        Secret::Plain(_) => slow.next(),
        _ if !is_new(user) => None,
        Secret::Generated => fast.next(),
        Secret::None => Some(String::new()),
    };
    Ok(users.iter().map(hash).collect())
}

/// Hashes chosen passwords on all processors, and keeps their order.
pub fn hash_all(passwords: &[&str]) -> Result<Vec<String>, Failure> {
    let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    thread::scope(|scope| {
        let mut workers = Vec::new();
        for part in passwords.chunks(passwords.len().div_ceil(threads).max(1)) {
            let work = move || {
                part.iter()
                    .map(|password| hash_password(password.as_bytes()))
                    .collect::<Vec<_>>()
            };
            workers.push(thread::Builder::new().spawn_scoped(scope, work)?);
        }
        let hashes = workers.into_iter().flat_map(|worker| {
            worker
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        hashes.map(|hash| hash.map_err(Failure::Refused)).collect()
    })
}
