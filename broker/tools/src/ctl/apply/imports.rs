//! Packs the steps for accounts into requests to the import of the HTTP API. It does no I/O.
//!
//! The cluster applies each request at once. A user's rights depend on the user, its groups, their roles and the policy.
//! So all changes of these go into one request, and no user ever has a mix of its old and new rights.

use super::{
    plan::{Action, Step},
    wanted::{Kind, Wanted},
};
use serde_json::{Value, json};

/// The fields of a user's difference that change no right.
const OF_PASSWORD: [&str; 2] = ["password", "has_old_password"];

/// The most that one request holds.
#[derive(Clone, Copy)]
pub struct Limits {
    pub objects: usize,
    pub bytes: usize,
    pub passwords: usize,
}

impl Limits {
    /// The API takes 5,000 objects, 2 MiB and 100 chosen passwords. It may have to hash each of those three times.
    pub const OF_API: Limits = Limits {
        objects: 5_000,
        bytes: 2_000_000,
        passwords: 50,
    };

    /// The limits of a request with `large`. The nodes pause while they apply it, so it is only for related changes.
    pub const LARGE: Limits = Limits {
        objects: 50_000,
        bytes: 8_000_000,
        ..Limits::OF_API
    };

    /// Splits the items into parts that fit.
    fn pack(self, items: Vec<Item<'_>>) -> Vec<Import<'_>> {
        let mut imports: Vec<Import<'_>> = Vec::new();
        let mut bytes = 0;
        let mut passwords = 0;
        for item in items {
            let own_bytes = item.fields.to_string().len() + 1;
            let own_passwords = usize::from(item.fields.get("password").is_some());
            bytes += own_bytes;
            passwords += own_passwords;
            match imports.last_mut() {
                Some(Import(last))
                    if last.len() < self.objects
                        && bytes <= self.bytes
                        && passwords <= self.passwords =>
                {
                    last.push(item)
                }
                _ => {
                    imports.push(Import(vec![item]));
                    bytes = own_bytes;
                    passwords = own_passwords;
                }
            }
        }
        imports
    }
}

/// One step in a request.
#[derive(Clone)]
struct Item<'s> {
    step: &'s Step,
    /// For a removal, the name.
    fields: Value,
}

impl<'s> Item<'s> {
    fn of(wanted: &Wanted, step: &'s Step) -> Self {
        let declared = wanted.get(step.kind, &step.name);
        let fields = declared.map_or_else(|| json!(step.name), |declared| declared.fields.clone());
        let item = Item { step, fields };
        match item.sets_password() {
            true => item,
            false => item.without_password(),
        }
    }

    fn sets_password(&self) -> bool {
        self.step.action == Action::Add
            || OF_PASSWORD
                .iter()
                .any(|field| self.step.fields.contains_key(*field))
    }

    /// An existing user then keeps its password, and the node hashes none.
    fn without_password(mut self) -> Self {
        if let Some(fields) = self.fields.as_object_mut() {
            for field in ["password", "password_hash", "keep_old_password_seconds"] {
                fields.remove(field);
            }
        }
        self
    }
}

/// One request.
pub struct Import<'s>(Vec<Item<'s>>);

impl<'s> Import<'s> {
    pub fn body(&self) -> Value {
        let mut body = json!({"existing": "update"});
        if self.0.len() > Limits::OF_API.objects {
            body["large"] = true.into();
        }
        for Item { step, fields } in &self.0 {
            let place = match step.action {
                Action::Remove => &mut body["remove"][step.kind.section()],
                _ => &mut body[step.kind.section()],
            };
            match place {
                _ if step.kind == Kind::Policy => *place = fields.clone(),
                Value::Array(list) => list.push(fields.clone()),
                _ => *place = json!([fields]),
            }
        }
        body
    }

    pub fn removals(&self) -> impl Iterator<Item = &'s Step> {
        let steps = self.0.iter().map(|item| item.step);
        steps.filter(|step| step.action == Action::Remove)
    }
}

/// The requests of a run, in their order.
pub struct Imports<'s> {
    pub all: Vec<Import<'s>>,
    /// Whether changes that depend on each other are too many for one request.
    pub mixes_rights: bool,
}

/// `steps` are those for accounts, in the order of the plan.
///
/// If they exceed one request, the steps on which no other user's rights depend get requests of their own. The others
/// may then fill a request up to `large`.
pub fn plan<'s>(wanted: &Wanted, steps: &'s [Step], limits: Limits, large: Limits) -> Imports<'s> {
    let items = Vec::from_iter(steps.iter().map(|step| Item::of(wanted, step)));
    let all = limits.pack(items.clone());
    if all.len() <= 1 {
        return Imports {
            all,
            mixes_rights: false,
        };
    }
    let [mut before, mut together, mut after] = [const { Vec::new() }; 3];
    let mut changes_shared = false;
    for item in items {
        match (item.step.kind, item.step.action) {
            (Kind::Role | Kind::Group, Action::Add) | (Kind::User, Action::Remove) => {
                before.push(item)
            }
            (Kind::User, Action::Add) => after.push(item),
            (Kind::User, Action::Change) => {
                after.extend(item.sets_password().then(|| item.clone()));
                if item
                    .step
                    .fields
                    .keys()
                    .any(|field| !OF_PASSWORD.contains(&field.as_str()))
                {
                    together.push(item.without_password());
                }
            }
            _ => {
                changes_shared = true;
                together.push(item);
            }
        }
    }
    let related = if changes_shared { large } else { limits };
    let phases = [
        limits.pack(before),
        related.pack(together),
        limits.pack(after),
    ];
    Imports {
        mixes_rights: changes_shared && phases[1].len() > 1,
        all: phases.into_iter().flatten().collect(),
    }
}

/// One request with all steps that can suspend a subscription. `None` if there is none, or if they are too many.
pub fn forecast<'s>(wanted: &Wanted, steps: &'s [Step]) -> Option<Import<'s>> {
    steps.iter().find(|step| step.action != Action::Add)?;
    let steps = steps
        .iter()
        .filter(|step| (step.kind, step.action) != (Kind::User, Action::Add));
    let mut imports = Limits::LARGE.pack(
        steps
            .map(|step| Item::of(wanted, step).without_password())
            .collect(),
    );
    imports.pop().filter(|_| imports.is_empty())
}

#[cfg(test)]
mod tests;
