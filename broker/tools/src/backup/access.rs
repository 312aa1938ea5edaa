//! Compares the accounts and bans of two backups, to tell what a restore of the older one would undo.

use super::{file, name_of};
use raftmq_proto::v1::{self, account_change::Kind as Account, backup_item::Kind};
use std::{
    collections::BTreeMap,
    io::{self, BufReader, Read},
};

/// One effect of a restore. The effects that give access back come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Undone {
    /// An object was removed since the backup.
    Removal,
    /// A user was disabled.
    Disabling,
    /// A user has another password, or a token another secret.
    NewSecret,
    /// A ban was added.
    Ban,
    /// Any other field has changed.
    Change,
    /// An object was added.
    Addition,
    /// A ban has ended.
    EndOfBan,
}

impl Undone {
    /// The effect on the objects whose names follow.
    pub fn effect(self) -> &'static str {
        match self {
            Undone::Removal => "Removed, and would return",
            Undone::Disabling => "Disabled, and would be enabled again",
            Undone::NewSecret => "Would get the earlier password or secret back",
            Undone::Ban => "Banned, and would be admitted again",
            Undone::Change => "Would get the earlier settings back",
            Undone::Addition => "Added since, and would be lost",
            Undone::EndOfBan => "Would be banned again, unless that ban has expired",
        }
    }
}

/// The accounts and the bans of a backup, by their [names](name_of).
#[derive(Debug, Default)]
pub struct Access {
    /// Without the fields that change by themselves.
    accounts: BTreeMap<String, Account>,
    bans: BTreeMap<String, Option<u64>>,
}

impl Access {
    /// Checks a whole backup, and keeps only these items.
    pub fn read(input: impl Read) -> io::Result<Access> {
        let mut access = Access::default();
        file::read(BufReader::new(input), |item| access.add(item))?;
        Ok(access)
    }

    fn add(&mut self, item: Kind) {
        if !matches!(item, Kind::Account(_) | Kind::Ban(_)) {
            return;
        }
        let name = name_of(&item);
        match item {
            Kind::Ban(ban) => _ = self.bans.insert(name, ban.until_ms),
            Kind::Account(change) => self
                .accounts
                .extend(change.kind.map(|it| (name, plain(it)))),
            _ => {}
        }
    }

    /// The names of the objects for each effect of replacing `present` by this.
    pub fn undone_of<'a>(&'a self, present: &'a Access) -> BTreeMap<Undone, Vec<&'a str>> {
        let mut all: BTreeMap<Undone, Vec<&str>> = BTreeMap::new();
        let mut note = |undone, name: &'a String| all.entry(undone).or_default().push(name);
        // A cluster that has lost its data has removed nobody.
        let has_accounts = !present.accounts.is_empty();
        for (name, saved) in &self.accounts {
            match present.accounts.get(name) {
                Some(now) => differences(saved, now).for_each(|undone| note(undone, name)),
                None if has_accounts => note(Undone::Removal, name),
                None => {}
            }
        }
        for name in present.accounts.keys() {
            if !self.accounts.contains_key(name) {
                note(Undone::Addition, name);
            }
        }
        for (name, until_ms) in &present.bans {
            let end = |until_ms: &Option<u64>| until_ms.unwrap_or(u64::MAX);
            if self
                .bans
                .get(name)
                .is_none_or(|saved| end(saved) < end(until_ms))
            {
                note(Undone::Ban, name);
            }
        }
        for name in self.bans.keys() {
            if has_accounts && !present.bans.contains_key(name) {
                note(Undone::EndOfBan, name);
            }
        }
        all
    }
}

fn plain(mut object: Account) -> Account {
    match &mut object {
        Account::PutUser(user) => {
            user.version = 0;
            user.old_password = user.old_password.take().map(|old| v1::OldPassword {
                hash: old.hash,
                ..v1::OldPassword::default()
            });
        }
        Account::PutGroup(v1::Group { version, .. })
        | Account::PutRole(v1::Role { version, .. })
        | Account::PutToken(v1::ApiToken { version, .. })
        | Account::PutPolicy(v1::AccountPolicy { version, .. }) => *version = 0,
        _ => {}
    }
    object
}

fn differences(saved: &Account, now: &Account) -> impl Iterator<Item = Undone> + use<> {
    let (is_disabled, has_new_secret) = match (saved, now) {
        (Account::PutUser(saved), Account::PutUser(now)) => (
            now.disabled && !saved.disabled,
            saved.password_hash != now.password_hash,
        ),
        (Account::PutToken(saved), Account::PutToken(now)) => (false, saved.hash != now.hash),
        _ => (false, false),
    };
    let has_other_change = saved != now && !is_disabled && !has_new_secret;
    let all = [
        (is_disabled, Undone::Disabling),
        (has_new_secret, Undone::NewSecret),
        (has_other_change, Undone::Change),
    ];
    all.into_iter()
        .filter_map(|(is_so, undone)| is_so.then_some(undone))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str, change: fn(&mut v1::User)) -> Kind {
        let mut user = v1::User {
            name: name.to_owned(),
            ..v1::User::default()
        };
        change(&mut user);
        Kind::Account(v1::AccountChange {
            kind: Some(Account::PutUser(user)),
            if_version: None,
        })
    }

    fn access(items: impl IntoIterator<Item = Kind>) -> Access {
        let mut access = Access::default();
        items.into_iter().for_each(|item| access.add(item));
        access
    }

    #[test]
    fn each_lock_out_since_the_backup_is_named() {
        let names = ["same", "removed", "leaked", "demoted"];
        let saved = access(names.map(|name| user(name, |_| ())));
        let present = access([
            user("same", |it| it.version = 7),
            user("leaked", |it| {
                it.disabled = true;
                it.password_hash = "new".to_owned();
            }),
            user("demoted", |it| it.client_id = "only".to_owned()),
            user("new", |_| ()),
            Kind::Ban(v1::Ban {
                who: "stranger".to_owned(),
                ..v1::Ban::default()
            }),
        ]);
        let expected = [
            (Undone::Removal, vec!["user removed"]),
            (Undone::Disabling, vec!["user leaked"]),
            (Undone::NewSecret, vec!["user leaked"]),
            (Undone::Ban, vec!["client stranger"]),
            (Undone::Change, vec!["user demoted"]),
            (Undone::Addition, vec!["user new"]),
        ];
        assert_eq!(saved.undone_of(&present), BTreeMap::from(expected));
        assert!(saved.undone_of(&saved).is_empty());
        assert!(saved.undone_of(&Access::default()).is_empty());
    }
}
