//! `/accounts/users`: the logins of MQTT clients.

use axum::extract::State;
use axum::response::Response;
use raftmq_accounts::{Accounts, hash_chosen, verify_chosen};
use raftmq_api_types::{Code, UserRow};
use raftmq_plugin_api::secret;
use raftmq_plugins::passwords::check_hash;
use raftmq_proto::v1::{AccountLink, User, account_change::Kind};

use super::change::{Manager, invalid};
use super::fields::{GivenLink, LinkEdits, Secret, assign, bodies, clearable, if_set, shown};
use super::object::{self, Edit, Filter, Name, Object, Writing};
use super::old_password;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::http::version::IfMatch;
use crate::openapi::{Operation, Text, query};
use crate::{
    error::ApiError,
    http::{body::JsonBody, parameters::Parameters},
    reply,
};

const CREATING: &str = "Takes one of password, password_hash and generate_password. With none of them and without \
    by_certificate, it generates a password. Only this answer shows a generated password.";
const CHANGING: &str = "The user's connections end if it is disabled, or if password, client_id, by_certificate, \
    superuser or its topic prefix change. Other changes apply without a reconnect, and so does a new password with \
    keep_old_password_seconds.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let named = |operation: Operation| {
        operation
            .for_accounts_tokens()
            .names_an_account(Code::UnknownUser)
    };
    let listing = Operation::json::<Vec<UserRow>>("get_users", "Return the users")
        .for_accounts_tokens()
        .lists_accounts()
        .query([
            query::text("group", "Only the members of this group."),
            query::text(
                "role",
                "Only users that have this role themselves, not through a group.",
            ),
            query::boolean(
                "uses_old_password",
                "Only users with a valid old password that some client had at its last login, or who have not used the new one.",
            ),
        ]);
    let creating = Operation::json::<UserRow>("create_user", "Create a user")
        .detail(CREATING)
        .for_accounts_tokens()
        .body::<NewUser>()
        .fails([Code::AccountExists]);
    let showing = Operation::json::<UserRow>("get_user", "Return one user");
    let changing = Operation::json::<UserRow>("change_user", "Change a user")
        .detail(CHANGING)
        .body::<UserChange>();
    let removing = Operation::text(
        "remove_user",
        "Remove a user, and end its connections and sessions",
        Text::Ok,
    );
    endpoints
        .get("/accounts/users", list, listing)
        .post("/accounts/users", create, creating.changes_accounts())
        .get(
            "/accounts/users/{name}",
            object::show::<User>,
            named(showing).reads_accounts().versioned(),
        )
        .patch(
            "/accounts/users/{name}",
            change,
            named(changing).changes_accounts().conditional(),
        )
        .delete(
            "/accounts/users/{name}",
            object::remove::<User>,
            named(removing).changes_accounts().conditional(),
        )
}

bodies! {
    NewUser, UserChange,
    {
        /// A chosen password. It is stored as an Argon2id hash.
        password: Secret,
        /// A hash from a password file or another broker; empty: no password admits the user.
        password_hash: Secret,
        /// Generates a random password, which is quick to check.
        generate_password: bool,
        /// With a new password: how long the one before stays valid. Without: the time that is left for it. 0 ends it.
        #[schemars(range(max = old_password::SECONDS_MAX))]
        #[serde(default, deserialize_with = "crate::http::integer::optional")]
        keep_old_password_seconds: u64,
        /// The only client identifier that the user may have; null or empty: any.
        #[serde(default, deserialize_with = "clearable")]
        client_id: String,
        disabled: bool,
        /// A verified client certificate that names the user admits it without a password.
        by_certificate: bool,
        /// Exempt from access rules, apart from those for `$CONTROL`.
        superuser: bool,
        roles: Vec<GivenLink>,
        groups: Vec<GivenLink>,
        #[serde(default, deserialize_with = "clearable")]
        text_name: String,
        #[serde(default, deserialize_with = "clearable")]
        text_description: String,
    },
    {
        /// Replaces a link of the same name.
        add_roles: Vec<GivenLink>,
        remove_roles: Vec<String>,
        /// Replaces a link of the same name.
        add_groups: Vec<GivenLink>,
        remove_groups: Vec<String>,
    }
}

impl Object for User {
    const KIND: &'static str = "user";
    const UNKNOWN: Code = Code::UnknownUser;
    type Row = UserRow;

    fn get(accounts: &Accounts, name: &str) -> Option<User> {
        accounts.user(name)
    }

    fn after(accounts: &Accounts, name: &str) -> impl Iterator<Item = User> {
        accounts.users_after(Some(name))
    }

    fn count(accounts: &Accounts) -> usize {
        accounts.user_count()
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn hidden_part(&self) -> &str {
        &self.password_hash
    }

    fn put(self) -> Kind {
        Kind::PutUser(self)
    }

    fn remove(name: String) -> Kind {
        Kind::RemoveUser(name)
    }

    fn row(self, api: &Api) -> UserRow {
        UserRow {
            old_password: old_password::old_password_row(&self, api),
            connections: api.replicated().connections_of(&self.name) as u64,
            name: self.name,
            client_id: if_set(self.client_id),
            disabled: self.disabled,
            by_certificate: self.by_certificate,
            superuser: self.superuser,
            roles: shown(self.roles),
            groups: shown(self.groups),
            text_name: self.text_name,
            text_description: self.text_description,
            has_password: !self.password_hash.is_empty(),
            password: None,
        }
    }
}

impl UserChange {
    pub(super) fn has_chosen_password(&self) -> bool {
        self.password.is_some()
    }

    fn check_password(&self) -> Result<(), String> {
        let ways = [
            self.password.is_some(),
            self.password_hash.is_some(),
            self.generate_password == Some(true),
        ];
        if ways.into_iter().filter(|is_given| *is_given).count() > 1 {
            return Err(
                "give only one of password, password_hash and generate_password".to_owned(),
            );
        }
        match (&self.password, &self.password_hash) {
            (Some(Secret(password)), _) if password.is_empty() => {
                Err("the password is empty".to_owned())
            }
            (_, Some(Secret(hash))) if !hash.is_empty() => {
                check_hash(hash).map_err(|reason| format!("password_hash cannot be used: {reason}"))
            }
            _ => Ok(()),
        }
    }

    /// Replaces a chosen password with its hash, which takes long. [`Edit::apply`] ignores a chosen password.
    ///
    /// The hash is one of `known` if that fits the password. Another salt would end the user's connections.
    pub(super) async fn hash_password(&mut self, known: Vec<String>) -> Result<(), String> {
        self.check_password()?;
        let Some(Secret(password)) = self.password.take() else {
            return Ok(());
        };
        for hash in known {
            if verify_chosen(&password, &hash).await? {
                self.password_hash = Some(Secret(hash));
                return Ok(());
            }
        }
        self.password_hash = Some(Secret(hash_chosen(&password).await?));
        Ok(())
    }

    /// The hash to which this change would roll a rotation back, if it has that password.
    pub(super) fn hash_to_roll_back(&self, user: Option<User>) -> Option<String> {
        let keeps_old_password = self.keep_old_password_seconds > Some(0);
        keeps_old_password.then_some(user?.old_password?.hash)
    }
}

impl Edit for UserChange {
    type Object = User;

    fn blank(name: String, replaced: Option<User>) -> User {
        let replaced = replaced.unwrap_or_default();
        User {
            name,
            password_hash: replaced.password_hash,
            old_password: replaced.old_password,
            version: replaced.version,
            ..User::default()
        }
    }

    fn apply(&self, user: &mut User) -> Result<Option<String>, String> {
        self.check_password()?;
        assign(&mut user.client_id, &self.client_id);
        assign(&mut user.disabled, &self.disabled);
        assign(&mut user.by_certificate, &self.by_certificate);
        assign(&mut user.superuser, &self.superuser);
        assign(&mut user.text_name, &self.text_name);
        assign(&mut user.text_description, &self.text_description);
        let roles = LinkEdits {
            all: &self.roles,
            remove: &self.remove_roles,
            add: &self.add_roles,
        };
        roles.apply(&mut user.roles, "role")?;
        let groups = LinkEdits {
            all: &self.groups,
            remove: &self.remove_groups,
            add: &self.add_groups,
        };
        groups.apply(&mut user.groups, "group")?;
        let given = self.password_hash.as_ref().map(|Secret(hash)| hash.clone());
        let needs_one = user.version == 0 && !user.by_certificate && self.password.is_none();
        let generates = given.is_none() && self.generate_password.unwrap_or(needs_one);
        let password = generates.then(secret::generate);
        // In a dry run, a chosen password has no hash.
        if self.password.is_none() {
            let hash = given.or_else(|| password.as_deref().map(secret::hash));
            old_password::change(user, hash, self.keep_old_password_seconds)?;
        }
        Ok(password)
    }
}

async fn list(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let (group, role) = (query.text("group"), query.text("role"));
    let (uses_old, node) = (query.boolean("uses_old_password")?, api.clone());
    let has = |links: &[AccountLink], name: &Option<String>| {
        name.as_ref()
            .is_none_or(|name| links.iter().any(|link| link.name == *name))
    };
    let is_filtered = group.is_some() || role.is_some() || uses_old.is_some();
    let filter: Filter<User> = Box::new(move |user| {
        let old = || old_password::old_password_row(user, &node);
        has(&user.groups, &group)
            && has(&user.roles, &role)
            && uses_old.is_none_or(|wanted| wanted == old().is_some_and(|it| it.is_in_use()))
    });
    object::list_where(api, query, is_filtered.then_some(filter)).await
}

async fn create(manager: Manager, JsonBody(user): JsonBody<NewUser>) -> Result<Response, ApiError> {
    let (name, edit) = user.into();
    write(manager, Writing::Create, name, edit).await
}

async fn change(
    manager: Manager,
    Name(name): Name,
    condition: IfMatch,
    JsonBody(edit): JsonBody<UserChange>,
) -> Result<Response, ApiError> {
    write(manager, Writing::Change(condition), name, edit).await
}

async fn write(
    manager: Manager,
    writing: Writing,
    name: String,
    mut edit: UserChange,
) -> Result<Response, ApiError> {
    let old = edit.hash_to_roll_back(manager.api.replicated().accounts().user(&name));
    edit.hash_password(Vec::from_iter(old))
        .await
        .map_err(invalid)?;
    let (row, password) = object::write(&manager, writing, &name, &edit).await?;
    Ok(reply::json(&UserRow { password, ..row }))
}
