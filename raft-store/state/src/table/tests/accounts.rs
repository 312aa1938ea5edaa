//! Changes of accounts, their limits, snapshots and backups.

use super::*;
use crate::table::accounts::{AccountRefusal, Concerned, LINKS_MAX, TOKENS_MAX, check};
pub(super) use v1::account_change::Kind as Change;

pub(super) fn links(names: &[&str]) -> Vec<v1::AccountLink> {
    names.iter().map(|name| link(name, -1)).collect()
}

pub(super) fn link(name: &str, priority: i32) -> v1::AccountLink {
    let name = name.into();
    v1::AccountLink { name, priority }
}

pub(super) fn user(name: &str, roles: &[&str]) -> v1::User {
    v1::User {
        name: name.into(),
        password_hash: "hash".into(),
        roles: links(roles),
        ..Default::default()
    }
}

pub(super) fn group(name: &str, roles: &[&str]) -> v1::Group {
    v1::Group {
        name: name.into(),
        roles: links(roles),
        ..Default::default()
    }
}

pub(super) fn rule(kind: v1::RuleKind, topic: &str, allow: bool) -> v1::RoleRule {
    v1::RoleRule {
        kind: kind.into(),
        topic: topic.into(),
        allow,
        priority: 0,
    }
}

pub(super) fn role(name: &str, rules: &[v1::RoleRule]) -> v1::Role {
    v1::Role {
        name: name.into(),
        rules: rules.to_vec(),
        ..Default::default()
    }
}

pub(super) fn limited(name: &str, set: impl FnOnce(&mut v1::RoleLimits)) -> Change {
    let mut role = role(name, &[]);
    set(role.limits.insert(Default::default()));
    Change::PutRole(role)
}

pub(super) fn token(name: &str, number: u16) -> v1::ApiToken {
    v1::ApiToken {
        name: name.into(),
        hash: number.to_le_bytes().repeat(16).into(),
        scope: v1::TokenScope::Full.into(),
        ..Default::default()
    }
}

pub(super) fn policy(set: impl FnOnce(&mut v1::AccountPolicy)) -> Change {
    let mut policy = v1::AccountPolicy::default();
    set(&mut policy);
    Change::PutPolicy(policy)
}

pub(super) fn change_if(kind: Change, if_version: Option<u64>) -> v1::AccountChange {
    let kind = Some(kind);
    v1::AccountChange { kind, if_version }
}

pub(super) fn command(changes: impl IntoIterator<Item = Change>) -> v1::ChangeAccounts {
    let changes = changes.into_iter().map(|kind| change_if(kind, None));
    v1::ChangeAccounts {
        changes: changes.collect(),
        audit: None,
    }
}

impl World {
    pub(super) fn with_accounts() -> World {
        let mut world = World::formed(&[1, 2]);
        let version = 9;
        world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        world
    }

    #[track_caller]
    pub(super) fn change(&mut self, changes: impl IntoIterator<Item = Change>) -> Vec<TableEvent> {
        let (outcome, events) = self.run(1, Kind::ChangeAccounts(command(changes)));
        assert_eq!(outcome, Outcome::AccountsChanged);
        events
    }

    /// The refusal of a change that follows a valid one, which must have no effect either.
    #[track_caller]
    fn refusal(&mut self, kind: Change, if_version: Option<u64>) -> AccountRefusal {
        let before: Vec<_> = self.table.accounts().records().collect();
        let mut op = command([Change::PutUser(user("innocent", &[]))]);
        op.changes.push(change_if(kind, if_version));
        op.audit = Some(Default::default());
        let (outcome, events) = self.run(1, Kind::ChangeAccounts(op));
        assert!(events.is_empty() && self.table.accounts().records().eq(before));
        match outcome {
            Outcome::AccountsRefused { change: 1, refusal } => refusal,
            other => panic!("{other:?}"),
        }
    }

    fn backup(&self) -> Vec<v1::backup_item::Kind> {
        let (frozen, queues) = (self.table.freeze(), crate::queues::Queues::default());
        frozen.backup(&queues, 0).collect()
    }

    fn import(&mut self, items: &[v1::backup_item::Kind]) -> Vec<Outcome> {
        let import = |kind: &v1::backup_item::Kind| {
            let item = Some(v1::BackupItem {
                kind: Some(kind.clone()),
            });
            self.run(1, Kind::Restore(v1::Restore { item, now_ms: 0 }))
                .0
        };
        items.iter().map(import).collect()
    }
}

fn with_everything() -> World {
    let mut world = World::with_accounts();
    let ann = v1::User {
        groups: links(&["g"]),
        text_description: "Anns Gerät".into(),
        ..user("ann", &["r"])
    };
    world.change([
        Change::PutRole(role("r", &[rule(v1::RuleKind::Publish, "a/#", true)])),
        Change::PutGroup(group("g", &["r"])),
        Change::PutUser(ann),
        Change::PutUser(user("gone", &[])),
        Change::RemoveUser("gone".into()),
        Change::PutToken(token("t", 1)),
        policy(|it| it.anonymous_group = "g".into()),
    ]);
    world
}

#[test]
fn a_refused_change_undoes_its_whole_command() {
    use AccountRefusal::*;
    let mut world = with_everything();
    let version = world.table.accounts().version();
    let put = |name| Change::PutUser(user(name, &[]));
    for (kind, if_version, expected) in [
        (put("ann"), Some(0), Exists),
        (put("ann"), Some(version - 1), VersionDiffers),
        (put("bob"), Some(version), NotFound),
        (policy(|_| ()), Some(0), VersionDiffers),
        (Change::RemoveRole("x".into()), None, NotFound),
        (
            Change::PutUser(user("ann", &["x"])),
            None,
            UnknownRole("x".into()),
        ),
        (
            Change::PutGroup(group("g", &["x"])),
            None,
            UnknownRole("x".into()),
        ),
        (
            policy(|it| it.anonymous_group = "x".into()),
            None,
            UnknownGroup("x".into()),
        ),
        (Change::RemoveGroup("g".into()), None, IsAnonymousGroup),
        (Change::PutToken(token("same hash", 1)), None, Exists),
        (put(""), None, Invalid("the user name is empty".into())),
    ] {
        assert_eq!(world.refusal(kind, if_version), expected);
    }
    world.change((2..=TOKENS_MAX as u16).map(|n| Change::PutToken(token(&n.to_string(), n))));
    assert_eq!(
        world.refusal(Change::PutToken(token("more", 0)), None),
        TooMany
    );
}

#[test]
fn the_check_names_the_mistake() {
    let publish = |topic| rule(v1::RuleKind::Publish, topic, true);
    let prefix = |prefix: &str| limited("r", |it| it.topic_prefix = prefix.into());
    for (kind, expected) in [
        (Change::PutUser(user("a\nb", &[])), "control character"),
        (
            Change::PutUser(user(&"x".repeat(70_000), &[])),
            "70000 bytes",
        ),
        (Change::PutUser(user("a", &["r", "r"])), "named twice"),
        (Change::PutUser(user("$bridge", &[])), "reserved"),
        (
            Change::PutUser(user("a", &["r"; LINKS_MAX + 1])),
            "at most 100 roles",
        ),
        (
            Change::PutRole(role("r", &[publish("a/#/b")])),
            "not a topic filter",
        ),
        (
            Change::PutRole(role("r", &[publish("a"), publish("a")])),
            "two rules",
        ),
        (
            Change::PutRole(role(
                "r",
                &[v1::RoleRule {
                    kind: 99,
                    ..publish("a")
                }],
            )),
            "no action",
        ),
        (
            Change::PutToken(v1::ApiToken {
                scope: 0,
                ..token("t", 1)
            }),
            "no scope",
        ),
        (prefix("t/%u"), "end with /"),
        (prefix("t/+/"), "not valid"),
        (prefix("$SYS/"), "begin with $"),
    ] {
        let error = check(&change_if(kind, None)).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_change_concerns_only_those_whose_rights_it_can_change() {
    let mut world = with_everything();
    let accounts = world.table.accounts().clone();
    let (mut ann, mut same) = (accounts.user("ann").unwrap(), accounts.role("r").unwrap());
    (ann.text_name, same.text_name) = ("text".into(), "text".into());
    let only_ann = Concerned::Users(vec!["ann".into()]);
    for (kind, expected) in [
        (Change::PutUser(ann), Concerned::Nobody),
        (Change::PutRole(same), Concerned::Nobody),
        (Change::PutUser(user("new", &["r"])), Concerned::Nobody),
        (Change::RemoveToken("t".into()), Concerned::Nobody),
        (Change::PutUser(user("ann", &[])), only_ann),
        (Change::PutRole(role("r", &[])), Concerned::Everybody),
        (Change::PutGroup(group("g", &[])), Concerned::Everybody),
        (Change::RemoveRole("r".into()), Concerned::Everybody),
    ] {
        assert_eq!(
            world.change([kind]),
            [TableEvent::AccountsChanged(expected)]
        );
    }
    assert!(world.table.accounts().login("ann") == accounts.login("ann"));
}

#[test]
fn the_audit_trail_keeps_its_numbers_and_drops_the_oldest_entries() {
    let mut world = World::with_accounts();
    let audit = Some(v1::AuditEntry {
        action: "€".repeat(1_000),
        ..Default::default()
    });
    for _ in 0..1_000 {
        let (changes, audit) = (Vec::new(), audit.clone());
        world.run(
            1,
            Kind::ChangeAccounts(v1::ChangeAccounts { changes, audit }),
        );
    }
    let restored = world.restored();
    let accounts = restored.table.accounts();
    let first = accounts.audit().next().expect("an entry");
    assert!(first.number > 1 && first.action.len() == 2_046 && accounts.bytes() <= 2 << 20);
    assert!(
        accounts
            .audit()
            .map(|it| it.number)
            .eq(first.number..=1_000)
    );
}

#[test]
fn a_backup_restores_accounts_before_their_sessions_and_replaces_nothing() {
    let mut old = with_everything();
    old.log_in(1, "c", "ann");
    let mut items = old.backup();
    items.retain(|item| !matches!(item, v1::backup_item::Kind::Queue(_)));
    let mut new = World::with_accounts();
    let all = |restored| vec![Outcome::Restored(restored); items.len()];
    assert_eq!(new.import(&items), all(Restored::Added));
    let (accounts, before) = (new.table.accounts(), old.table.accounts());
    assert_eq!(accounts.permissions("ann"), before.permissions("ann"));
    assert_eq!(
        accounts.anonymous_permissions(),
        before.anonymous_permissions()
    );
    assert!(accounts.was_removed("gone") && accounts.token_by_hash(&token("t", 1).hash).is_some());
    assert_eq!(new.table.sessions_of("ann").count(), 1);

    new.change([
        Change::PutUser(user("gone", &[])),
        Change::PutUser(user("ann", &[])),
        policy(|_| ()),
    ]);
    let kept: Vec<_> = new.table.accounts().records().collect();
    assert_eq!(new.import(&items), all(Restored::Existing));
    assert!(new.table.accounts().records().eq(kept));
    let removal = v1::backup_item::Kind::Account(change_if(Change::RemoveUser("ann".into()), None));
    assert_eq!(
        new.import(&[removal]),
        [Outcome::Refused(Refusal::Malformed)]
    );
}

#[test]
fn all_removed_users_and_tokens_are_remembered_for_imports_from_protocol_19_on() {
    for (version, expected) in [(18, 0), (19, 3)] {
        let mut world = with_everything();
        world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        world.change([
            policy(|it| it.requires_login = true),
            Change::RemoveUser("ann".into()),
            Change::RemoveToken("t".into()),
            Change::PutUser(user("kept", &[])),
        ]);
        let objects = [
            Change::PutUser(user("ann", &[])),
            Change::PutUser(user("gone", &[])),
            Change::PutToken(token("t", 1)),
        ];
        let revived = |accounts: &crate::table::accounts::Accounts| {
            let all = objects.iter().map(|it| change_if(it.clone(), None));
            all.filter(|it| accounts.would_revive(it)).count()
        };
        let mut loaded = crate::table::accounts::Accounts::default();
        for record in world.table.accounts().records() {
            loaded.restore(record).unwrap();
        }
        let mut imported = World::with_accounts();
        imported.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        imported.import(&world.backup());
        for accounts in [world.table.accounts(), &loaded, imported.table.accounts()] {
            assert_eq!(revived(accounts), expected);
            assert!(!accounts.was_removed("ann") && !accounts.was_removed("gone"));
        }
        world.change(objects.clone());
        assert_eq!(revived(world.table.accounts()), 0);
        assert_eq!(world.table.accounts().removed_count(), 0);
    }
}

#[test]
fn a_backup_of_emptied_accounts_needs_no_newer_protocol() {
    let mut world = World::with_accounts();
    world.change([Change::PutUser(user("ann", &[]))]);
    world.retain_as("ann", "t", 1);
    world.change([
        policy(|it| it.requires_login = true),
        Change::RemoveUser("ann".into()),
        policy(|_| ()),
    ]);
    let items = world.backup();
    assert!(items.len() == 1 && !raftmq_proto::versions::is_of_accounts(&items[0]));
}

#[test]
fn a_recovered_cluster_has_the_accounts_and_no_connections() {
    let mut world = with_everything();
    world.log_in(2, "c", "ann");
    let before: Vec<_> = world.table.accounts().records().collect();
    world.table.recover(&Recovery {
        index: 100,
        now_ms: 1,
        node: NodeId(1),
        raft_id: 9,
        members: vec![],
        last_forwarded: 0,
    });
    assert!(world.table.accounts().records().eq(before));
    assert_eq!(
        (
            world.table.connections_of("ann"),
            world.table.sessions_of("ann").count()
        ),
        (0, 1)
    );
}
