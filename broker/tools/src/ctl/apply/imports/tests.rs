//! Plays the requests for random pairs of files, and lets the real accounts decide each right in each state.

use super::{super::wanted::Declared, *};
use raftmq_proto::v1::{self, account_change::Kind as Change};
use raftmq_store::table::accounts::{Accounts, Names, Request};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use std::collections::{BTreeMap, BTreeSet};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

type Objects = BTreeMap<(Kind, String), Value>;

fn some(dice: &mut StdRng, names: &[&'static str]) -> Vec<&'static str> {
    let count = dice.random_range(0..=names.len());
    names.iter().copied().sample(dice, count)
}

fn any_file(dice: &mut StdRng) -> Objects {
    let [roles, groups, users] = [(); 3].map(|()| some(dice, &NAMES));
    let mut file = Objects::from([(
        (Kind::Policy, String::new()),
        json!({"allow": dice.random::<bool>()}),
    )]);
    for (kind, names) in [
        (Kind::Role, &roles),
        (Kind::Group, &groups),
        (Kind::User, &users),
    ] {
        for name in names {
            let fields = match kind {
                Kind::Role => {
                    json!({"name": name, "deny": some(dice, &NAMES), "allow": some(dice, &NAMES)})
                }
                Kind::Group => json!({"name": name, "roles": some(dice, &roles)}),
                _ => {
                    json!({"name": name, "roles": some(dice, &roles), "groups": some(dice, &groups), "password": dice.random::<bool>()})
                }
            };
            file.insert((kind, (*name).to_owned()), fields);
        }
    }
    file
}

fn texts(list: &Value) -> impl Iterator<Item = String> {
    let all = list.as_array().into_iter().flatten();
    all.filter_map(|text| Some(text.as_str()?.to_owned()))
}

/// Each user with each topic to which it may subscribe.
fn rights(objects: &Objects) -> BTreeSet<(&'static str, &'static str)> {
    let changes = objects.iter().map(|((kind, name), fields)| {
        let links = |to: Kind| {
            let existing = texts(&fields[to.section()])
                .filter(|name| objects.contains_key(&(to, name.clone())));
            existing
                .map(|name| v1::AccountLink { name, priority: -1 })
                .collect()
        };
        let rules = |field: &'static str| {
            texts(&fields[field])
                .filter(move |topic| {
                    field == "deny" || texts(&fields["deny"]).all(|denied| denied != *topic)
                })
                .map(move |topic| v1::RoleRule {
                    kind: v1::RuleKind::SubscribePattern.into(),
                    topic,
                    allow: field == "allow",
                    priority: 0,
                })
        };
        let name = name.clone();
        let change = match kind {
            Kind::Role => Change::PutRole(v1::Role {
                name,
                rules: rules("deny").chain(rules("allow")).collect(),
                ..Default::default()
            }),
            Kind::Group => Change::PutGroup(v1::Group {
                name,
                roles: links(Kind::Role),
                ..Default::default()
            }),
            Kind::User => Change::PutUser(v1::User {
                name,
                roles: links(Kind::Role),
                groups: links(Kind::Group),
                ..Default::default()
            }),
            _ => Change::PutPolicy(v1::AccountPolicy {
                allows_subscribe: fields["allow"] == true,
                ..Default::default()
            }),
        };
        v1::AccountChange {
            kind: Some(change),
            if_version: None,
        }
    });
    let op = v1::ChangeAccounts {
        changes: changes.collect(),
        audit: None,
    };
    let accounts = Accounts::default()
        .with_changes(&op, 1)
        .expect("valid accounts");
    let pairs = NAMES
        .into_iter()
        .flat_map(|user| NAMES.map(|topic| (user, topic)));
    pairs
        .filter(|(user_name, topic)| {
            let names = Names {
                client_id: "c",
                user_name,
            };
            accounts.permissions(user_name).is_some_and(|permissions| {
                permissions
                    .decide(names, Request::Subscribe(topic))
                    .allows()
            })
        })
        .collect()
}

fn steps_between(old: &Objects, new: &Objects) -> Vec<Step> {
    let changed = new
        .iter()
        .filter(|(key, fields)| old.get(key) != Some(fields));
    let puts = changed.map(|(key, fields)| match old.get(key) {
        None => Step::new(Action::Add, key.0, &key.1),
        Some(known) => {
            let all = fields.as_object().into_iter().flatten();
            let different = all.filter(|(field, value)| known[field] != **value);
            Step {
                fields: different
                    .map(|(field, _)| (field.clone(), Default::default()))
                    .collect(),
                ..Step::new(Action::Change, key.0, &key.1)
            }
        }
    });
    let gone = old.keys().rev().filter(|key| !new.contains_key(key));
    puts.chain(gone.map(|(kind, name)| Step::new(Action::Remove, *kind, name)))
        .collect()
}

fn play(state: &mut Objects, body: &Value) {
    for kind in [Kind::Role, Kind::Group, Kind::User] {
        for fields in body[kind.section()].as_array().into_iter().flatten() {
            let name = fields["name"].as_str().expect("a name").to_owned();
            let known = state.entry((kind, name)).or_default();
            for (field, value) in fields.as_object().into_iter().flatten() {
                known[field] = value.clone();
            }
        }
        for name in texts(&body["remove"][kind.section()]) {
            state.remove(&(kind, name));
        }
    }
    state.extend(
        body.get("policy")
            .map(|policy| ((Kind::Policy, String::new()), policy.clone())),
    );
}

#[test]
fn no_state_of_a_run_lacks_a_lasting_right_or_has_one_of_neither_file() {
    let mut split_runs = 0;
    for seed in 0..600 {
        let mut dice = StdRng::seed_from_u64(seed);
        let [old, new] = [(); 2].map(|()| any_file(&mut dice));
        let declare = |(key, fields)| {
            (
                key,
                Declared {
                    place: String::new(),
                    fields,
                    start: None,
                },
            )
        };
        let wanted = Wanted {
            objects: new.clone().into_iter().map(declare).collect(),
            owns: Vec::new(),
        };
        let steps = steps_between(&old, &new);
        let limits = Limits {
            objects: dice.random_range(1..14),
            passwords: 1,
            ..Limits::OF_API
        };
        let imports = plan(&wanted, &steps, limits, Limits::LARGE);
        assert!(!imports.mixes_rights, "seed {seed}");
        split_runs += usize::from(imports.all.len() > 1);
        let [before, after] = [&old, &new].map(rights);
        let mut state = old;
        for import in &imports.all {
            play(&mut state, &import.body());
            let now = rights(&state);
            let is_between =
                now.is_superset(&(&before & &after)) && now.is_subset(&(&before | &after));
            assert!(is_between, "seed {seed}");
        }
        assert_eq!(state, new, "seed {seed}");
    }
    assert!(split_runs > 100, "{split_runs}");
}
