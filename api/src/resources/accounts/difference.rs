//! What a change does to an object, in the fields of its row. The table has put both sides in order.

use std::collections::BTreeMap;

use raftmq_accounts::Accounts;
use raftmq_api_types::AccountDifference;
use raftmq_proto::v1::{AccountChange, Group, Role, User, account_change::Kind};
use serde_json::{Map, Value, json};

use super::{object::Object, policy};
use crate::api::Api;

/// The fields of rows that no request sets.
const OF_STATE: [&str; 4] = ["connections", "counts", "has_password", "old_password"];

/// `None`: the change leaves its object as it was.
pub(super) fn account_difference(
    change: &AccountChange,
    sides: [&Accounts; 2],
    api: &Api,
) -> Option<AccountDifference<'static>> {
    let (kind, name, rows) = match change.kind.as_ref()? {
        Kind::PutRole(it) => (Role::KIND, &*it.name, rows::<Role>(&it.name, sides, api)),
        Kind::PutGroup(it) => (Group::KIND, &*it.name, rows::<Group>(&it.name, sides, api)),
        Kind::PutUser(it) => (User::KIND, &*it.name, rows::<User>(&it.name, sides, api)),
        _ => ("policy", "", sides.map(|it| json!(policy::shown(it, api)))),
    };
    let is_new = rows[0].is_null();
    let mut fields = BTreeMap::new();
    if !is_new {
        compare("", &rows, &mut fields);
    }
    if let Some(password) = fields.get_mut("password") {
        *password = ["(hidden)", "(hidden)"].map(Value::from);
    }
    (is_new || !fields.is_empty()).then(|| AccountDifference {
        kind,
        name: name.to_owned(),
        is_new,
        fields,
    })
}

/// The rows, with the hash as their `password`.
fn rows<T: Object>(name: &str, sides: [&Accounts; 2], api: &Api) -> [Value; 2] {
    sides.map(|accounts| {
        T::get(accounts, name).map_or(Value::Null, |object| {
            let hash = object.hidden_part().to_owned();
            let mut row = json!(object.row(api));
            (row["has_old_password"], row["password"]) =
                (row.get("old_password").is_some().into(), hash.into());
            row
        })
    })
}

fn compare(prefix: &str, [old, new]: &[Value; 2], found: &mut BTreeMap<String, [Value; 2]>) {
    for (name, value) in new.as_object().into_iter().flat_map(Map::iter) {
        let (path, both) = (
            format!("{prefix}{name}"),
            [old[name].clone(), value.clone()],
        );
        if OF_STATE.contains(&&*path) || both[0] == both[1] {
            continue;
        }
        match value.is_object() {
            true => compare(&format!("{path}."), &both, found),
            false => _ = found.insert(path, both),
        }
    }
}
