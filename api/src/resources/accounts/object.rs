//! The handlers that users, groups, roles and tokens share.

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::response::Response;
use raftmq_accounts::Accounts;
use raftmq_api_types::Code;
use raftmq_proto::v1::account_change::Kind;
use serde::Serialize;

use super::change::{Manager, checked, described, invalid};
use crate::api::Api;
use crate::http::page::encode_cursor;
use crate::http::rows::rows;
use crate::http::version::{IfMatch, with_version};
use crate::reply::{self, Qualifiers};
use crate::{
    error::ApiError,
    http::{parameters::Parameters, segment::Segment},
};

/// The memory of a row beside its texts, in bytes.
const ROW_BYTES: usize = 256;

/// An object of the accounts, as the table has it.
pub(super) trait Object: prost::Message + Default + Clone + 'static {
    const KIND: &'static str;
    const UNKNOWN: Code;
    type Row: Serialize + Send + 'static;

    fn get(accounts: &Accounts, name: &str) -> Option<Self>;
    /// The objects whose names follow this one, in order.
    fn after(accounts: &Accounts, name: &str) -> impl Iterator<Item = Self>;
    fn count(accounts: &Accounts) -> usize;
    fn name(&self) -> &str;
    /// 0 for an object that the table does not have.
    fn version(&self) -> u64;
    /// The hash of a password, which no row has.
    fn hidden_part(&self) -> &str {
        ""
    }
    fn put(self) -> Kind;
    fn remove(name: String) -> Kind;
    fn row(self, api: &Api) -> Self::Row;
}

/// The fields that a request gives for an object.
pub(super) trait Edit: Serialize + Send + Sync {
    type Object: Object;

    /// An object without settings. If it replaces another one, it has that one's version.
    fn blank(name: String, replaced: Option<Self::Object>) -> Self::Object;
    /// Returns the password that it has generated, if any.
    fn apply(&self, object: &mut Self::Object) -> Result<Option<String>, String>;
}

/// The name in the path, or the parameter that replaces it.
pub(super) struct Name(pub(super) String);

impl FromRequestParts<Api> for Name {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let Segment(in_path) = Segment::from_request_parts(parts, api).await?;
        let query = Parameters::from_request_parts(parts, api).await?;
        Ok(Name(query.text("_name").unwrap_or(in_path)))
    }
}

pub(super) fn existing<T: Object>(accounts: &Accounts, name: &str) -> Result<T, ApiError> {
    let unknown = || ApiError::new(T::UNKNOWN, format!("There is no {} {name:?}.", T::KIND));
    T::get(accounts, name).ok_or_else(unknown)
}

pub(super) fn absent<T: Object>(accounts: &Accounts, name: &str) -> Result<(), ApiError> {
    match T::get(accounts, name) {
        None => Ok(()),
        Some(_) => {
            let message = format!("The {} {name:?} exists already.", T::KIND);
            Err(ApiError::new(Code::AccountExists, message))
        }
    }
}

/// This node's accounts, as fresh as the request asks for, and the header that says how fresh.
pub(super) async fn read(
    api: &Api,
    query: &Parameters,
) -> Result<(Accounts, Qualifiers), ApiError> {
    api.freshen(query.consistency()?).await?;
    let qualifiers = Qualifiers {
        applied_index: Some(api.replicated().applied_index()),
        ..Qualifiers::default()
    };
    Ok((api.replicated().accounts(), qualifiers))
}

pub(super) async fn show<T: Object>(
    State(api): State<Api>,
    Name(name): Name,
    query: Parameters,
) -> Result<Response, ApiError> {
    let (accounts, qualifiers) = read(&api, &query).await?;
    let object = existing::<T>(&accounts, &name)?;
    let version = object.version();
    let answer = with_version(reply::json(&object.row(&api)), version);
    Ok(qualifiers.attach(answer))
}

pub(super) async fn list<T: Object>(
    State(api): State<Api>,
    query: Parameters,
) -> Result<Response, ApiError> {
    list_where::<T>(api, query, None).await
}

/// A condition that has to be tested on every object.
pub(super) type Filter<T> = Box<dyn Fn(&T) -> bool + Send>;

/// One page in order of name. It seeks to the cursor or the prefix.
pub(super) async fn list_where<T: Object>(
    api: Api,
    query: Parameters,
    filter: Option<Filter<T>>,
) -> Result<Response, ApiError> {
    let (limit, is_counted) = (query.limit()? as usize, query.total()?);
    let prefix = query.text("prefix").unwrap_or_default();
    let cursor = query.cursor::<String>()?.filter(|cursor| *cursor >= prefix);
    let (accounts, mut qualifiers) = read(&api, &query).await?;
    // A filter or a count may read a million users.
    let reading = tokio::task::spawn_blocking(move || {
        let is_wanted = |object: &T| filter.as_ref().is_none_or(|filter| filter(object));
        qualifiers.total = is_counted.then(|| match prefix.is_empty() && filter.is_none() {
            true => T::count(&accounts) as u64,
            false => with_prefix::<T>(&accounts, &prefix, None)
                .filter(is_wanted)
                .count() as u64,
        });
        let (mut page, mut bytes) = (Vec::<T>::new(), 0);
        for object in with_prefix::<T>(&accounts, &prefix, cursor.as_deref()).filter(is_wanted) {
            if let Some(last) = page
                .last()
                .filter(|_| page.len() >= limit || bytes >= query.page_bytes)
            {
                qualifiers.next_cursor = encode_cursor(&last.name());
                break;
            }
            bytes += ROW_BYTES + 4 * object.encoded_len();
            page.push(object);
        }
        let page: Vec<_> = page.into_iter().map(|object| object.row(&api)).collect();
        qualifiers.attach(rows(page, |row, out| serde_json::to_writer(out, row)))
    });
    reading
        .await
        .map_err(|error| ApiError::internal(error.to_string()))
}

fn with_prefix<'a, T: Object>(
    accounts: &'a Accounts,
    prefix: &'a str,
    cursor: Option<&'a str>,
) -> impl Iterator<Item = T> {
    let first = T::get(accounts, prefix).filter(|_| cursor.is_none());
    let all = first
        .into_iter()
        .chain(T::after(accounts, cursor.unwrap_or(prefix)));
    all.take_while(move |object| object.name().starts_with(prefix))
}

/// Whether a request makes a new object, or needs an existing one.
pub(super) enum Writing {
    Create,
    Change(IfMatch),
}

/// Returns the object as the table has it afterwards, and the generated password.
pub(super) async fn write<E: Edit>(
    manager: &Manager,
    writing: Writing,
    name: &str,
    edit: &E,
) -> Result<(<E::Object as Object>::Row, Option<String>), ApiError> {
    let (mut written, mut password) = (E::Object::default(), None);
    let changing = manager.change(|accounts| {
        let (mut object, verb) = match &writing {
            Writing::Change(condition) => {
                let object = existing::<E::Object>(accounts, name)?;
                condition.check(object.version())?;
                (object, "changed")
            }
            Writing::Create => {
                absent::<E::Object>(accounts, name)?;
                (E::blank(name.to_owned(), None), "created")
            }
        };
        password = edit.apply(&mut object).map_err(invalid)?;
        written = object.clone();
        let version = object.version();
        let change = checked(object.put(), version).map_err(invalid)?;
        let action = format!("{verb} {} {name:?}", <E::Object as Object>::KIND);
        Ok((vec![change], described(action, edit)))
    });
    changing.await?;
    // The table sorts rules and links. A later request may have removed the object already.
    let stored = <E::Object as Object>::get(&manager.api.replicated().accounts(), name);
    Ok((stored.unwrap_or(written).row(&manager.api), password))
}

pub(super) async fn remove<T: Object>(
    manager: Manager,
    Name(name): Name,
    condition: IfMatch,
) -> Result<Response, ApiError> {
    let removing = manager.change(|accounts| {
        let version = existing::<T>(accounts, &name)?.version();
        condition.check(version)?;
        let change = checked(T::remove(name.clone()), version).map_err(invalid)?;
        Ok((vec![change], format!("removed {} {name:?}", T::KIND)))
    });
    removing.await?;
    Ok(reply::text("ok"))
}
