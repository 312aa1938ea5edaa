//! Old passwords: the connections that a rotation keeps, and those that the end of a password ends.

use super::accounts::{Change, user};
use super::*;

const UNTIL_MS: u64 = 50_000;
const OUTDATED: Outcome = Outcome::Refused(Refusal::LoginOutdated);

fn ann(password: &str, old: Option<&str>) -> v1::User {
    v1::User {
        password_hash: password.into(),
        old_password: old.map(|hash| v1::OldPassword {
            hash: hash.into(),
            until_ms: UNTIL_MS,
            ..Default::default()
        }),
        ..user("ann", &[])
    }
}

impl World {
    fn old_password(&self) -> Option<v1::OldPassword> {
        self.table.accounts().user("ann")?.old_password
    }

    fn claim_by_old_password(&self, client_id: &str) -> v1::ClaimSession {
        v1::ClaimSession {
            login_version: self.old_password().expect("a password").login_version,
            ..self.claim_of(1, client_id, "ann")
        }
    }

    fn connected_of_ann(&self) -> Vec<&str> {
        let sessions = self.table.sessions_of("ann").filter(|it| it.connected);
        sessions.map(|it| &*it.client_id).collect()
    }
}

/// The password has changed from A to B. The clients are named after their login.
fn rotated() -> World {
    let mut world = World::with_accounts();
    world.change([Change::PutUser(ann("A", None))]);
    world.log_in(1, "a-before", "ann");
    let in_flight = world.claim_of(2, "a-during", "ann");
    world.change([Change::PutUser(ann("B", Some("A")))]);
    world.propose_claim(in_flight);
    world.propose_claim(world.claim_by_old_password("a-later"));
    assert!(world.old_password().is_some_and(|it| !it.is_new_one_used));
    world.log_in(2, "b", "ann");
    assert!(world.old_password().is_some_and(|it| it.is_new_one_used));
    world
}

#[test]
fn an_old_password_ends_with_its_connections_also_after_a_snapshot() {
    let first = rotated();
    for mut world in [first.restored(), first] {
        assert_eq!(world.table.connections_with_old_password("ann"), 3);
        assert_eq!(world.table.next_due_ms(), Some(UNTIL_MS));
        let late = v1::ClaimSession {
            now_ms: UNTIL_MS,
            ..world.claim_by_old_password("late")
        };
        assert_eq!(world.propose_claim(late), OUTDATED);
        let slow = world.claim_by_old_password("slow");
        world.tick(1, UNTIL_MS - 1);
        assert_eq!(world.connected_of_ann().len(), 4);
        assert_eq!(wills(&world.tick(1, UNTIL_MS)), 0);
        assert_eq!(world.connected_of_ann(), ["b"]);
        assert_eq!(world.table.sessions_of("ann").count(), 4);
        assert_eq!(world.table.accounts().old_password_count(), 0);
        assert_eq!(world.propose_claim(slow), OUTDATED);
    }
}

#[test]
fn a_change_ends_exactly_the_connections_whose_password_it_takes_away() {
    let (of_a, of_b) = (["a-before", "a-during", "a-later"], ["b"]);
    let superuser = v1::User {
        superuser: true,
        ..ann("B", Some("A"))
    };
    for (change, keeps_a, keeps_b) in [
        (ann("B", Some("A")), true, true),
        (ann("B", None), false, true),
        (ann("C", Some("A")), true, false),
        (ann("C", Some("B")), false, true),
        (ann("C", None), false, false),
        (superuser, false, false),
    ] {
        let mut world = rotated();
        let versions = [
            world.claim_by_old_password("c"),
            world.claim_of(1, "c", "ann"),
        ];
        world.change([Change::PutUser(change.clone())]);
        let kept = of_a.iter().filter(|_| keeps_a);
        let kept = Vec::from_iter(kept.chain(of_b.iter().filter(|_| keeps_b)).copied());
        assert_eq!(world.connected_of_ann(), kept, "{change:?}");
        let login = world.table.accounts().login("ann").expect("a user");
        let accepted = versions.map(|claim| login.accepts(claim.login_version));
        assert_eq!(accepted, [keeps_a, keeps_b], "{change:?}");
    }
}

#[test]
fn a_removed_user_leaves_no_deadline() {
    let mut world = rotated();
    world.change([Change::RemoveUser("ann".into())]);
    assert_eq!(world.table.next_due_ms(), None);
}
