//! Random commands, compared with a model that keeps its links by name.

use std::collections::BTreeMap;

use proptest::test_runner::{RngAlgorithm, TestRng};

use super::accounts::{Change, command, group, link, policy, role, user};
use super::*;

const NAMES: [&str; 4] = ["a", "ab", "b", "é"];

#[derive(Clone, Default)]
struct Model {
    users: BTreeMap<String, v1::User>,
    groups: BTreeMap<String, v1::Group>,
    roles: BTreeSet<String>,
    removed: BTreeSet<String>,
    requires_login: bool,
}

/// The links in their order; `None` if one names nothing.
fn sorted(
    mut links: Vec<v1::AccountLink>,
    exists: impl Fn(&String) -> bool,
) -> Option<Vec<v1::AccountLink>> {
    links.sort_by_key(|link| (-link.priority, link.name.clone()));
    links.iter().all(|link| exists(&link.name)).then_some(links)
}

impl Model {
    /// `None`: refused.
    fn after(mut self, change: Change, version: u64) -> Option<Model> {
        match change {
            Change::PutUser(mut user) => {
                user.roles = sorted(user.roles, |name| self.roles.contains(name))?;
                user.groups = sorted(user.groups, |name| self.groups.contains_key(name))?;
                self.removed.remove(&user.name);
                self.users
                    .insert(user.name.clone(), v1::User { version, ..user });
            }
            Change::PutGroup(mut group) => {
                group.roles = sorted(group.roles, |name| self.roles.contains(name))?;
                self.groups
                    .insert(group.name.clone(), v1::Group { version, ..group });
            }
            Change::PutRole(role) => _ = self.roles.insert(role.name),
            Change::PutPolicy(policy) => self.requires_login = policy.requires_login,
            Change::RemoveUser(name) => {
                self.users.remove(&name)?;
                self.removed.insert(name);
            }
            Change::RemoveGroup(name) => {
                self.groups.remove(&name)?;
                for user in self.users.values_mut() {
                    user.groups.retain(|link| link.name != name);
                }
            }
            Change::RemoveRole(name) => {
                self.roles.take(&name)?;
                let of_users = self.users.values_mut().map(|user| &mut user.roles);
                for links in of_users.chain(self.groups.values_mut().map(|group| &mut group.roles))
                {
                    links.retain(|link| link.name != name);
                }
            }
            Change::PutToken(_) | Change::RemoveToken(_) | Change::ForgetRemoved(_) => {
                unreachable!()
            }
        }
        if self.requires_login {
            self.removed.clear();
        }
        Some(self)
    }

    fn compare(&self, table: &Table) {
        let accounts = table.accounts();
        assert_eq!(
            Vec::from_iter(accounts.users_after(None)),
            Vec::from_iter(self.users.values().cloned())
        );
        assert_eq!(
            Vec::from_iter(accounts.groups()),
            Vec::from_iter(self.groups.values().cloned())
        );
        assert!(
            accounts
                .roles()
                .map(|role| role.name)
                .eq(self.roles.iter().cloned())
        );
        let sessions: Vec<&Session> = table.sessions_from(None).collect();
        for name in NAMES {
            assert_eq!(accounts.was_removed(name), self.removed.contains(name));
            let members = self
                .users
                .values()
                .filter(|user| user.groups.iter().any(|it| it.name == name));
            assert!(
                accounts
                    .members(name)
                    .map(|it| it.name)
                    .eq(members.map(|user| user.name.clone()))
            );
            let own = || {
                sessions
                    .iter()
                    .copied()
                    .filter(|it| it.is_of_table_user() && it.user_name() == name)
            };
            assert!(table.sessions_of(name).eq(own()));
            assert_eq!(
                table.connections_of(name),
                own().filter(|it| it.connected).count()
            );
        }
        for session in sessions {
            let user = self.users.get(session.user_name());
            let is_admitted = match session.is_of_table_user() {
                true => !user.expect("the user of a session").disabled,
                false => !self.requires_login,
            };
            assert!(is_admitted || (!session.connected && session.will().is_none()));
            assert!(!self.removed.contains(session.user_name()));
        }
    }
}

struct Dice(TestRng);

impl Dice {
    fn below(&mut self, limit: u32) -> u32 {
        self.0.next_u32() % limit
    }

    fn name(&mut self) -> &'static str {
        NAMES[self.below(4) as usize]
    }

    fn links(&mut self) -> Vec<v1::AccountLink> {
        let chosen = |name| (self.below(4) == 0).then(|| link(name, self.below(2) as i32));
        NAMES.into_iter().rev().filter_map(chosen).collect()
    }

    fn change(&mut self) -> Change {
        let name = self.name();
        match self.below(14) {
            0..=3 => Change::PutUser(v1::User {
                roles: self.links(),
                groups: self.links(),
                disabled: self.below(4) == 0,
                text_name: self.name().into(),
                ..user(name, &[])
            }),
            4..=6 => Change::PutGroup(v1::Group {
                roles: self.links(),
                ..group(name, &[])
            }),
            7..=9 => Change::PutRole(role(name, &[])),
            10 => policy(|it| it.requires_login = self.below(3) == 0),
            11 => Change::RemoveUser(name.into()),
            12 => Change::RemoveGroup(name.into()),
            _ => Change::RemoveRole(name.into()),
        }
    }
}

#[test]
fn the_table_follows_the_model_and_a_replica_from_a_snapshot_follows_the_table() {
    for seed in 0..12_u64 {
        println!("seed {seed}");
        let key = [seed.to_le_bytes(); 4].concat();
        let mut dice = Dice(TestRng::from_seed(RngAlgorithm::ChaCha, &key));
        let (mut world, mut model) = (World::with_accounts(), Model::default());
        let mut replica = world.clone();
        for step in 0..300 {
            let (node, client_id) = (1 + u64::from(dice.below(2)), dice.below(6).to_string());
            let mut is_valid = None;
            let kind = match dice.below(6) {
                0..=2 => {
                    let changes: Vec<_> = (0..=dice.below(3)).map(|_| dice.change()).collect();
                    let version = Epoch::new(world.index + 1, 0).0;
                    let mut all = changes.iter().cloned();
                    let after = all.try_fold(model.clone(), |model, it| model.after(it, version));
                    is_valid = Some(after.is_some());
                    model = after.unwrap_or(model);
                    Kind::ChangeAccounts(command(changes))
                }
                3 | 4 => Kind::ClaimSession(v1::ClaimSession {
                    expiry_seconds: 60 * dice.below(2),
                    ..world.claim_of(node, &client_id, dice.name())
                }),
                _ => Kind::ReleaseSession(v1::ReleaseSession {
                    epoch: world.table.session(&client_id).map_or(0, |it| it.epoch.0),
                    client_id,
                    ..Default::default()
                }),
            };
            let result = world.run(node, kind.clone());
            assert_eq!(result, replica.run(node, kind));
            assert!(
                is_valid.is_none_or(|is_valid| is_valid == (result.0 == Outcome::AccountsChanged))
            );
            model.compare(&world.table);
            if step % 25 == 0 {
                assert_eq!(replica.table.hash(), world.table.hash());
                replica = world.restored();
                assert_eq!(replica.table.hash(), world.table.hash());
            }
        }
    }
}
