//! The gate's decisions on each kind of client.

use super::*;
use crate::{Options, PasswordMark, TEST_CLIENT};
use Rejection::{Anonymous, BesideAuthentication, NotLocal, Unverified};
use std::sync::LazyLock;

static NO_SUBJECTS: LazyLock<ConfirmedSubjects> = LazyLock::new(Default::default);

const LOCAL: Door = Door {
    allow_anonymous: None,
    trusts_clients: false,
    has_authentication: false,
    has_anonymous_group: false,
    is_local: true,
};
const REMOTE: Door = Door {
    is_local: false,
    ..LOCAL
};
const WITH_USERS: Door = Door {
    has_authentication: true,
    ..LOCAL
};

fn gate(door: Door) -> Gate<'static> {
    Gate {
        door,
        requires_login: false,
        logins: Logins::Absent,
        follows_rmqtt: false,
        rules: None,
        confirmed: &NO_SUBJECTS,
        user: ClusterUser::Absent,
    }
}

fn setting(door: Door, allows: bool) -> Door {
    Door {
        allow_anonymous: Some(allows),
        ..door
    }
}

/// The results for a client without a user name, and for one with a made-up name.
fn strangers(gate: Gate<'_>) -> [Result<(), Rejection>; 2] {
    [None, Some("eve")].map(|user_name| {
        let who = Principal {
            user_name,
            ..TEST_CLIENT
        };
        gate.admit(&who, LoginKind::new(false, user_name), Decision::Pass)
            .map(drop)
    })
}

fn rules(all: impl IntoIterator<Item = (Permission, Subject)>) -> AccessRules {
    let rule = |(permission, subject)| Rule {
        permission,
        subject,
        action: Action::All,
        topics: Vec::new(),
        options: Options::default(),
        superuser: false,
    };
    AccessRules {
        rules: all.into_iter().map(rule).collect(),
        ..AccessRules::default()
    }
}

#[test]
fn the_door_decides_on_clients_without_a_login() {
    let trusting = Door {
        trusts_clients: true,
        is_local: false,
        ..WITH_USERS
    };
    let with_group = |door| Door {
        has_anonymous_group: true,
        ..door
    };
    for (door, expected) in [
        (LOCAL, [Ok(()), Ok(())]),
        (REMOTE, [Err(NotLocal); 2]),
        (WITH_USERS, [Err(BesideAuthentication); 2]),
        (
            setting(LOCAL, false),
            [Err(Anonymous), Err(BesideAuthentication)],
        ),
        (setting(REMOTE, true), [Ok(()), Ok(())]),
        (setting(WITH_USERS, true), [Ok(()), Ok(())]),
        (trusting, [Ok(()), Ok(())]),
        (setting(trusting, false), [Err(Anonymous), Ok(())]),
        (with_group(REMOTE), [Ok(()), Err(NotLocal)]),
        (with_group(WITH_USERS), [Ok(()), Err(BesideAuthentication)]),
        (
            with_group(setting(LOCAL, false)),
            [Err(Anonymous), Err(BesideAuthentication)],
        ),
    ] {
        let open_end = rules([(Permission::Allow, Subject::default())]);
        let of_rmqtt = Gate {
            follows_rmqtt: true,
            rules: Some(&open_end),
            ..gate(door)
        };
        let required = Gate {
            requires_login: true,
            ..gate(door)
        };
        assert_eq!(strangers(gate(door)), expected, "{door:?}");
        assert_eq!(strangers(of_rmqtt), expected, "{door:?}");
        assert_eq!(strangers(required), [Err(Unverified); 2], "{door:?}");
        let certified = gate(door).admit(&TEST_CLIENT, LoginKind::Certified, Decision::Pass);
        assert!(certified.is_ok(), "{door:?}");
    }
}

#[test]
fn a_rule_without_a_password_opens_a_closed_door_only_if_it_is_confirmed() {
    let by_id = Subject {
        client_id: Some(TEST_CLIENT.client_id.into()),
        ..Subject::default()
    };
    let by_address = Subject {
        network: Some("127.0.0.0/8".parse().expect("a network")),
        ..Subject::default()
    };
    for subject in [by_id, by_address] {
        let file = rules([
            (Permission::Allow, subject.clone()),
            (Permission::Deny, Subject::default()),
        ]);
        let confirmed = ConfirmedSubjects::from_iter([subject.clone()]);
        for door in [REMOTE, WITH_USERS, setting(LOCAL, false)] {
            let unconfirmed = Gate {
                rules: Some(&file),
                ..gate(door)
            };
            assert_eq!(strangers(unconfirmed), strangers(gate(door)), "{door:?}");
            let named = unconfirmed.unconfirmed_rule(&TEST_CLIENT, LoginKind::Anonymous, NotLocal);
            assert_eq!(named.map(|rule| &rule.subject), Some(&subject));
            let meant = Gate {
                confirmed: &confirmed,
                ..unconfirmed
            };
            assert_eq!(strangers(meant), [Ok(()), Ok(())], "{door:?}");
            let required = Gate {
                requires_login: true,
                ..meant
            };
            assert_eq!(strangers(required), [Err(Unverified); 2], "{door:?}");
        }
    }
}

#[test]
fn a_password_counts_behind_a_rule_that_admits_nobody() {
    let password = PasswordMark::new(b"secret");
    let ann = Subject {
        user_name: Some("ann".into()),
        password: Some(password.clone()),
        ..Subject::default()
    };
    let file = rules([
        (Permission::Allow, Subject::default()),
        (Permission::Allow, ann),
    ]);
    let gate = Gate {
        rules: Some(&file),
        ..gate(WITH_USERS)
    };
    let basis = |password| {
        let who = Principal {
            user_name: Some("ann"),
            password,
            ..TEST_CLIENT
        };
        gate.admit(&who, LoginKind::Named, Decision::Pass)
            .map(|admission| admission.basis)
    };
    assert_eq!(basis(Some(&password)), Ok(Basis::Secret));
    assert_eq!(basis(None), Err(BesideAuthentication));
}

#[test]
fn the_last_rule_of_rmqtt_admits_no_user_that_the_plugins_ignore() {
    let open_end = rules([(Permission::Allow, Subject::default())]);
    let of_rmqtt = |door| Gate {
        follows_rmqtt: true,
        logins: Logins::PassedOn,
        rules: Some(&open_end),
        ..gate(door)
    };
    assert_eq!(
        strangers(of_rmqtt(WITH_USERS)),
        [Err(BesideAuthentication), Err(Rejection::UnknownUser)]
    );
    assert_eq!(
        strangers(of_rmqtt(setting(WITH_USERS, true))),
        [Ok(()), Ok(())]
    );
}

#[test]
fn each_kind_of_evidence_meets_each_state_of_the_user() {
    use Rejection::{
        BoundElsewhere, ByPlugin, DisabledUser, NameOfClusterUser, RemovedUser, UnknownUser,
    };
    let secret = Ok(Basis::Secret);
    let taken = Err(NameOfClusterUser);
    for (user, expected) in [
        (
            ClusterUser::Absent,
            [Err(UnknownUser), secret, secret, Ok(Basis::Certificate)],
        ),
        (
            ClusterUser::Removed,
            [Err(UnknownUser), Err(RemovedUser), secret, Err(RemovedUser)],
        ),
        (ClusterUser::Active, [secret, taken, taken, taken]),
        (
            ClusterUser::Disabled,
            [Err(DisabledUser), taken, taken, taken],
        ),
        (
            ClusterUser::BoundElsewhere,
            [Err(BoundElsewhere), taken, taken, taken],
        ),
    ] {
        let gate = Gate {
            logins: Logins::PassedOn,
            user,
            ..gate(Door::default())
        };
        let basis = |kind, evidence: Evidence| {
            gate.admit(&TEST_CLIENT, kind, evidence)
                .map(|admission| admission.basis)
        };
        let found = [
            basis(LoginKind::Named, Evidence::OfAccount(Some(Basis::Secret))),
            basis(LoginKind::Named, Evidence::OfMethod(Grant::default())),
            basis(LoginKind::Named, Decision::Admit(Grant::default()).into()),
            basis(LoginKind::Certified, Decision::Pass.into()),
        ];
        assert_eq!(found, expected, "{user:?}");
        assert_eq!(
            basis(LoginKind::Named, Evidence::OfAccount(None)),
            Err(ByPlugin(Denial::BadCredentials))
        );
    }
}
