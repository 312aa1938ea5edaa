//! An operator who changes the accounts at any moment, through any node, and the record of these changes.

use crate::{cluster::Cluster, machine::now_ms};
use raftmq_plugin_api::secret;
use raftmq_proto::v1::{self, account_change::Kind};
use raftmq_store::table::{Outcome, Refusal, accounts::AccountRefusal};
use rand::{RngExt, rngs::StdRng};
use std::{
    ops::RangeInclusive,
    sync::{Arc, OnceLock},
};

/// Each has a role of the same name. All clients without a user of their own are the first one, which never changes.
pub const USERS: [&str; 3] = ["fleet", "ann", "bob"];
const RETRY_MS: u64 = 100;
/// The operator repeats a change that has had no answer for this long.
const PATIENCE_MS: u64 = 3000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Active,
    Disabled,
    Removed,
}

/// Whether the client of a user may have its identifier, which is the user's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identifier {
    Free,
    /// The role requires a prefix that it lacks.
    OutsidePrefix,
    /// Another user, who never connects, is bound to it.
    Reserved,
}

#[derive(Clone, Debug)]
pub struct User {
    pub status: Status,
    pub password: String,
    /// It is valid until a later change ends it.
    pub old_password: Option<String>,
    /// The role denies the messages of all publishers, and leaves their wills.
    pub is_restricted: bool,
    pub identifier: Identifier,
}

/// The accounts after one change.
#[derive(Clone, Debug)]
pub struct Edition {
    pub users: [User; USERS.len()],
    pub requires_login: bool,
    pub begun_at_ms: u64,
    pub returned_at_ms: Option<u64>,
}

/// A place in [`USERS`], and a password.
pub type Login = (usize, String);

impl Edition {
    /// Whether this user, or a client without a name, can open a connection at all.
    pub fn welcomes(&self, user: Option<usize>) -> bool {
        self.is_active(user)
            && user.is_none_or(|user| self.users[user].identifier == Identifier::Free)
    }

    fn is_active(&self, user: Option<usize>) -> bool {
        user.map_or(!self.requires_login, |user| {
            self.users[user].status == Status::Active
        })
    }

    /// Whether a CONNECT with this login is accepted.
    pub fn accepts(&self, login: Option<&Login>) -> bool {
        self.admits(login) && self.welcomes(login.map(|(user, _)| *user))
    }

    /// Whether the login is valid. An open connection outlasts the right to its identifier.
    pub fn admits(&self, login: Option<&Login>) -> bool {
        self.is_active(login.map(|(user, _)| *user))
            && login.is_none_or(|(user, password)| {
                let user = &self.users[*user];
                user.password == *password || user.old_password.as_ref() == Some(password)
            })
    }

    fn put_user(&self, user: usize) -> Kind {
        Kind::PutUser(v1::User {
            name: USERS[user].into(),
            password_hash: secret::hash(&self.users[user].password),
            old_password: (self.users[user].old_password.as_ref()).map(|old| v1::OldPassword {
                hash: secret::hash(old),
                until_ms: u64::MAX,
                ..v1::OldPassword::default()
            }),
            disabled: self.users[user].status == Status::Disabled,
            roles: vec![v1::AccountLink {
                name: USERS[user].into(),
                priority: -1,
            }],
            ..v1::User::default()
        })
    }

    fn put_role(&self, user: usize) -> Kind {
        let rule = v1::RoleRule {
            kind: v1::RuleKind::Receive.into(),
            topic: "fleet/value/+".into(),
            ..v1::RoleRule::default()
        };
        let lacks_prefix = self.users[user].identifier == Identifier::OutsidePrefix;
        Kind::PutRole(v1::Role {
            name: USERS[user].into(),
            rules: self.users[user]
                .is_restricted
                .then_some(rule)
                .into_iter()
                .collect(),
            limits: lacks_prefix.then(|| v1::RoleLimits {
                client_id_prefix: "%u-".into(),
                ..v1::RoleLimits::default()
            }),
            ..v1::Role::default()
        })
    }

    /// The user that may be bound to the identifier of this one.
    fn put_rival(&self, user: usize) -> Kind {
        let is_bound = self.users[user].identifier == Identifier::Reserved;
        Kind::PutUser(v1::User {
            name: format!("rival of {}", USERS[user]),
            client_id: if is_bound { USERS[user] } else { "" }.into(),
            ..v1::User::default()
        })
    }

    fn change_identifier(&mut self, user: usize, dice: &mut StdRng) -> Kind {
        let old = self.users[user].identifier;
        let new = match old {
            Identifier::Free if dice.random() => Identifier::Reserved,
            Identifier::Free => Identifier::OutsidePrefix,
            Identifier::Reserved | Identifier::OutsidePrefix => Identifier::Free,
        };
        self.users[user].identifier = new;
        if [old, new].contains(&Identifier::Reserved) {
            self.put_rival(user)
        } else {
            self.put_role(user)
        }
    }

    fn put_policy(&self) -> Kind {
        Kind::PutPolicy(v1::AccountPolicy {
            requires_login: self.requires_login,
            allows_publish: true,
            allows_subscribe: true,
            ..v1::AccountPolicy::default()
        })
    }

    fn change(&mut self, dice: &mut StdRng) -> Kind {
        let place = dice.random_range(1..USERS.len());
        // A cluster that has required logins has forgotten the removed names, and would admit them as strangers.
        let may_switch =
            !self.requires_login || self.users.iter().all(|user| user.status != Status::Removed);
        let user = &mut self.users[place];
        match (dice.random_range(0..11), user.status) {
            (10, _) => return self.change_identifier(place, dice),
            (9, _) if user.identifier != Identifier::Free => {
                return self.change_identifier(place, dice);
            }
            (0, _) if may_switch => {
                self.requires_login = !self.requires_login;
                return self.put_policy();
            }
            (1, Status::Active | Status::Disabled) => {
                user.status = Status::Removed;
                return Kind::RemoveUser(USERS[place].into());
            }
            (2, Status::Active) => user.status = Status::Disabled,
            (3, _) => {
                (user.status, user.password) = (Status::Active, secret::generate());
                user.old_password = None;
            }
            (4, Status::Active) if user.old_password.is_some() => user.old_password = None,
            // The new password is replaced, and the old one stays.
            (5, Status::Active) if user.old_password.is_some() => {
                user.password = secret::generate()
            }
            (4..=6, Status::Active) => {
                user.old_password = Some(std::mem::replace(&mut user.password, secret::generate()));
            }
            (_, Status::Disabled | Status::Removed) => user.status = Status::Active,
            (_, Status::Active) => {
                user.is_restricted = !user.is_restricted;
                return self.put_role(place);
            }
        }
        self.put_user(place)
    }
}

/// All editions, the oldest first. A change begins only when the previous one has returned.
#[derive(Default)]
pub struct Editions(pub Vec<Edition>);

impl Editions {
    /// The editions that a node may follow at some moment of this time.
    pub fn during(&self, time_ms: RangeInclusive<u64>) -> &[Edition] {
        let has_returned = |edition: &Edition| {
            edition
                .returned_at_ms
                .is_some_and(|at_ms| at_ms < *time_ms.start())
        };
        let first = self.0.iter().rposition(has_returned).unwrap_or(0);
        &self.0[first
            ..self
                .0
                .partition_point(|edition| edition.begun_at_ms <= *time_ms.end())]
    }

    pub fn is_changing(&self) -> bool {
        self.0
            .last()
            .is_some_and(|edition| edition.returned_at_ms.is_none())
    }
}

#[derive(Default)]
pub struct Administrator {
    /// The change that has not returned yet.
    pending: Vec<v1::AccountChange>,
    /// Whether the latest attempt has succeeded.
    answer: Arc<OnceLock<bool>>,
    act_at_ms: u64,
}

impl Administrator {
    /// Creates all users.
    pub fn new(cluster: &mut Cluster) -> Administrator {
        let edition = Edition {
            users: USERS.map(|_| User {
                status: Status::Active,
                password: secret::generate(),
                old_password: None,
                is_restricted: false,
                identifier: Identifier::Free,
            }),
            requires_login: false,
            begun_at_ms: 0,
            returned_at_ms: None,
        };
        let changes =
            (0..USERS.len()).flat_map(|user| [edition.put_role(user), edition.put_user(user)]);
        let changes = changes.chain([edition.put_policy()]).collect();
        let mut administrator = Administrator::default();
        administrator.begin(edition, changes, &mut cluster.history.accounts);
        administrator
    }

    /// Replaces the rules of the first user, which all ordinary clients have.
    pub fn setting_rules(cluster: &mut Cluster, rules: Vec<v1::RoleRule>) -> Administrator {
        Self::setting_role(
            cluster,
            v1::Role {
                rules,
                ..v1::Role::default()
            },
        )
    }

    /// Replaces the whole role of that user.
    pub fn setting_role(cluster: &mut Cluster, role: v1::Role) -> Administrator {
        let editions = &mut cluster.history.accounts;
        let edition = Edition {
            begun_at_ms: now_ms(),
            returned_at_ms: None,
            ..editions.0[0].clone()
        };
        let role = v1::Role {
            name: USERS[0].into(),
            ..role
        };
        let mut administrator = Administrator::default();
        administrator.begin(edition, vec![Kind::PutRole(role)], editions);
        administrator
    }

    pub fn step(&mut self, cluster: &mut Cluster, is_calm: bool) {
        let editions = &mut cluster.history.accounts;
        let latest = editions.0.last_mut().expect("the first change has begun");
        match self.answer.get().copied() {
            Some(true) => {
                tracing::info!("the change of the accounts has returned");
                latest.returned_at_ms = Some(now_ms());
                *self = Administrator {
                    act_at_ms: now_ms() + cluster.dice.random_range(1..1500),
                    ..Self::default()
                };
            }
            Some(false) => (self.answer, self.act_at_ms) = (Arc::default(), now_ms() + RETRY_MS),
            None if now_ms() < self.act_at_ms => {}
            None if !self.pending.is_empty() => self.attempt(cluster),
            None if is_calm => {}
            None => {
                let mut edition = Edition {
                    begun_at_ms: now_ms(),
                    returned_at_ms: None,
                    ..latest.clone()
                };
                let change = edition.change(&mut cluster.dice);
                self.begin(edition, vec![change], editions);
            }
        }
    }

    fn begin(&mut self, edition: Edition, changes: Vec<Kind>, editions: &mut Editions) {
        tracing::info!("the accounts change: {changes:?}");
        // Each change creates a token of its own. So a late attempt is refused, and cannot undo a later change.
        let name = format!("change-{}", editions.0.len());
        let token = v1::ApiToken {
            hash: secret::token_hash(&name).to_vec().into(),
            name,
            scope: v1::TokenScope::Full.into(),
            ..v1::ApiToken::default()
        };
        let once = v1::AccountChange {
            kind: Some(Kind::PutToken(token)),
            if_version: Some(0),
        };
        let changes = changes.into_iter().map(|kind| v1::AccountChange {
            kind: Some(kind),
            if_version: None,
        });
        self.pending = std::iter::once(once).chain(changes).collect();
        editions.0.push(edition);
    }

    fn attempt(&mut self, cluster: &mut Cluster) {
        let Some(process) = cluster.any_ready() else {
            self.act_at_ms = now_ms() + RETRY_MS;
            return;
        };
        let change = v1::ChangeAccounts {
            changes: self.pending.clone(),
            audit: Some(v1::AuditEntry::default()),
        };
        let kind = Some(v1::op::Kind::ChangeAccounts(change));
        self.act_at_ms = now_ms() + PATIENCE_MS;
        self.answer = process.begin(|engine| async move {
            match engine.proposer.propose(v1::Op { kind }).await {
                Ok(Outcome::AccountsChanged) => true,
                Ok(Outcome::AccountsRefused {
                    change: 0,
                    refusal: AccountRefusal::Exists,
                }) => true,
                // The life of the node has ended meanwhile.
                Ok(Outcome::Refused(Refusal::NodeNotUp)) => false,
                Ok(other) => panic!("the table has answered {other:?}"),
                Err(_) => false,
            }
        });
    }
}
