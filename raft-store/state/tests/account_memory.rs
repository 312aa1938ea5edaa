//! The memory of accounts: bytes that the table asks the allocator for.

use std::assert_matches;
use std::time::Instant;

use allocation_counter::measure;
use raftmq_proto::v1::{self, account_change::Kind as Change, op::Kind};
use raftmq_state::table::accounts::{Names, Request};
use raftmq_state::table::{Outcome, Table};

const BATCH: u64 = 5_000;
/// Bytes per user, including its 16-byte name, its link to a role, and its hash.
const USER_BYTES_MAX: i64 = 300;
/// A hash of mosquitto 2.0, and one of 2.1 with its longer salt.
const HASH_BYTES: [usize; 2] = [112, 185];

fn apply(table: &mut Table, kind: Kind) -> Outcome {
    let index = table.applied_index() + 1;
    let batches = vec![v1::Batch {
        node_id: 1,
        incarnation: 1,
        first_seq: index,
        ops: vec![v1::Op { kind: Some(kind) }],
    }];
    let mut applied = table.apply(index, &v1::Entry { batches });
    applied.outcomes.remove(0).remove(0)
}

fn change(table: &mut Table, kinds: impl IntoIterator<Item = Change>) {
    let changes = kinds.into_iter().map(|kind| v1::AccountChange {
        kind: Some(kind),
        if_version: None,
    });
    let op = v1::ChangeAccounts {
        changes: changes.collect(),
        audit: None,
    };
    assert_eq!(
        apply(table, Kind::ChangeAccounts(op)),
        Outcome::AccountsChanged
    );
}

fn role(name: &str) -> Change {
    let rule = v1::RoleRule {
        kind: v1::RuleKind::Publish.into(),
        topic: "dev/%u/#".into(),
        allow: true,
        priority: 0,
    };
    Change::PutRole(v1::Role {
        name: name.into(),
        rules: vec![rule],
        ..Default::default()
    })
}

fn with_role() -> Table {
    let mut table = Table::new();
    apply(
        &mut table,
        Kind::NodeUp(v1::NodeUp {
            node_id: 1,
            incarnation: 1,
            ..Default::default()
        }),
    );
    change(&mut table, [role("device")]);
    table
}

/// Consecutive numbers get names that are far apart.
fn scattered(number: u64) -> String {
    format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn ascending(number: u64) -> String {
    format!("{number:016}")
}

fn user(name: String, role: &str, hash_bytes: usize) -> Change {
    Change::PutUser(v1::User {
        name,
        password_hash: "x".repeat(hash_bytes),
        roles: vec![v1::AccountLink {
            name: role.into(),
            priority: -1,
        }],
        ..Default::default()
    })
}

/// Holds a view of the table during each batch, as a snapshot does.
fn import(table: &mut Table, count: u64, name: fn(u64) -> String, hash_bytes: usize) {
    for first in (0..count).step_by(BATCH as usize) {
        let _view = table.freeze();
        change(
            table,
            (first..first + BATCH).map(|number| user(name(number), "device", hash_bytes)),
        );
    }
}

/// Returns the allocated bytes, which the table must have accounted for.
#[track_caller]
fn accounted(table: &mut Table, grow: impl FnOnce(&mut Table)) -> i64 {
    let before = table.bytes();
    let allocated = measure(|| grow(table)).bytes_current;
    let counted = (table.bytes() - before) as i64;
    assert!(
        allocated <= counted && counted <= 2 * allocated,
        "{counted} accounted, {allocated} allocated"
    );
    allocated
}

/// `RAFTMQ_USERS=1000000` gives the figures of docs/internals/accounts.md.
#[test]
fn a_user_takes_at_most_300_bytes() {
    let count = std::env::var("RAFTMQ_USERS").map_or(2 * BATCH, |it| it.parse().expect("a number"));
    for (order, name) in [
        ("scattered", scattered as fn(u64) -> String),
        ("ascending", ascending),
    ] {
        for hash_bytes in HASH_BYTES {
            let (mut table, start) = (with_role(), Instant::now());
            let each = accounted(&mut table, |table| import(table, count, name, hash_bytes))
                / count as i64;
            println!(
                "{count} {order} users, hash of {hash_bytes}: {each} bytes each, {:?}",
                start.elapsed()
            );
            assert!(each <= USER_BYTES_MAX, "{each} bytes");
        }
    }
}

#[test]
fn the_table_accounts_for_users_with_roles_and_sessions_of_their_own() {
    let (mut table, names) = (with_role(), || (0..BATCH).map(scattered));
    accounted(&mut table, |table| {
        change(table, names().map(|name| role(&name)))
    });
    accounted(&mut table, |table| {
        change(table, names().map(|name| user(name.clone(), &name, 35)))
    });
    accounted(&mut table, |table| {
        for username in names() {
            let claim = v1::ClaimSession {
                client_id: username.clone(),
                node_id: 1,
                login_version: table.accounts().version(),
                attributes: Some(v1::ClientAttributes {
                    username,
                    is_table_user: true,
                    ..Default::default()
                }),
                ..Default::default()
            };
            assert_matches!(
                apply(table, Kind::ClaimSession(claim)),
                Outcome::Claimed { .. }
            );
        }
    });
}

#[test]
fn a_change_copies_little_while_a_snapshot_is_written() {
    let mut table = with_role();
    import(&mut table, 4 * BATCH, scattered, 35);
    let _view = table.freeze();
    for kind in [
        user(scattered(7), "device", 36),
        Change::RemoveUser(scattered(8)),
        Change::RemoveRole("device".into()),
    ] {
        let copied = measure(|| change(&mut table, [kind])).bytes_total;
        assert!(copied < 16 << 10, "{copied} bytes");
    }
}

#[test]
fn a_login_and_a_decision_allocate_nothing() {
    let mut table = with_role();
    change(&mut table, [user("ann".into(), "device", 35)]);
    let permissions = table.accounts().permissions("ann").expect("a user");
    let who = Names {
        client_id: "c",
        user_name: "ann",
    };
    let measured = measure(|| {
        assert!(table.accounts().login("ann").is_some());
        assert!(
            permissions
                .decide(who, Request::Publish("dev/ann/t"))
                .allows()
        );
        assert!(
            !permissions
                .decide(who, Request::Subscribe("dev/#"))
                .allows()
        );
    });
    assert_eq!(measured.count_total, 0);
}
