//! mosquitto's `password_file`: one `user:hash` in each line.

use super::{
    catalog::{Catalog, Origin, Secret, User},
    cells,
};
use crate::{convert::mosquitto::syntax, ctl::output::name};
use raftmq_plugins::passwords::check_hash;
use std::collections::HashMap;

/// Such a file has hashes in other lines, which `mosquitto_passwd -U` would hash again.
const NOT_HASHED: &str = "the password is not hashed, or the name has a colon. Remove this line, and add its user \
    with: raftmq ctl user add NAME --password-stdin";

pub fn read(text: &str, file: Origin, catalog: &mut Catalog) {
    let mut positions = HashMap::new();
    for (number, line) in syntax::lines(text) {
        let origin = file.at(number);
        let (user_name, hash) = match parts(line) {
            Ok(parts) => parts,
            Err(why) => {
                catalog.findings.error(origin, why);
                continue;
            }
        };
        let user = User {
            origin,
            name: user_name.to_owned(),
            secret: Secret::Hash(hash.to_owned()),
            ..User::default()
        };
        let at = *positions.entry(user_name).or_insert(catalog.users.len());
        match catalog.users.get_mut(at) {
            None => catalog.users.push(user),
            Some(earlier) => {
                let text = format!(
                    "user {} is in line {}, too. This line counts",
                    name(user_name),
                    earlier.origin.line
                );
                catalog.findings.warning(origin, text);
                *earlier = user;
            }
        }
    }
}

pub fn is_hash(text: &str) -> bool {
    cells::is_marked_hash(text) || cells::is_digest(text)
}

fn parts(line: &str) -> Result<(&str, &str), String> {
    // Files that were joined have a byte order mark in the middle.
    let parts = line.trim_start_matches('\u{feff}').split_once(':');
    match parts.map(|(name, hash)| (name.trim_ascii(), hash.trim_ascii())) {
        None | Some(("", _)) => Err("the line is not user:hash".to_owned()),
        Some((_, hash)) if !hash.starts_with('$') && is_hash(hash) => {
            Err("this kind of hash is not supported, so the user needs a new password".to_owned())
        }
        Some((_, hash)) if !hash.starts_with('$') => Err(NOT_HASHED.to_owned()),
        Some((name, hash)) => check_hash(hash).map(|()| (name, hash)),
    }
}
