//! Responses, errors, pages of lists, and the limit on their size.

use super::fields::Fields;
use crate::{AccountRefusal, ChangeError};
use raftmq_mqtt::text::{Keep, shortened};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;

/// The longest error text. Some quote a name of the request.
const ERROR_BYTES_MAX: usize = 200;
/// The most that an error with its escapes, or the key of the data, adds to a response.
const RESULT_BYTES: usize = 2 * ERROR_BYTES_MAX + 32;
/// `{"responses":[]}`
const FRAME_BYTES: usize = 16;

const BAD_CORRELATION: &str = "Invalid correlationData data type.";

/// A piece of an answer. It takes far less memory than a `serde_json::Value`.
pub(super) type Json = Box<RawValue>;

/// The error of a command. There are no codes, so programs compare mosquitto's texts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Text(String),
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl From<&str> for Failure {
    fn from(text: &str) -> Failure {
        Failure::Text(text.to_owned())
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Failure {
        Failure::Text(text)
    }
}

impl Failure {
    /// Whether the table has refused a change that suited the accounts when they were read.
    pub fn is_overtaken(&self) -> bool {
        let Failure::Change(ChangeError::Refused { refusal, .. }) = self else {
            return false;
        };
        !matches!(
            refusal,
            AccountRefusal::Invalid(_) | AccountRefusal::TooMany
        )
    }
}

/// The response to one command.
#[derive(Serialize)]
pub(super) struct Response {
    command: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(rename = "correlationData", skip_serializing_if = "Option::is_none")]
    correlation: Option<String>,
}

impl Response {
    /// A response without data or error.
    pub fn new(command: &str, correlation: Option<String>) -> Response {
        Response {
            command: command.to_owned(),
            data: None,
            error: None,
            correlation,
        }
    }

    /// The response to input that names no command.
    pub fn unknown(error: &str) -> Response {
        Response::new("Unknown command", None).failed(error)
    }

    /// The response to a command whose `correlationData` is no string.
    pub fn uncorrelated(command: &str) -> Response {
        Response::new(command, None).failed(BAD_CORRELATION)
    }

    pub fn failed(mut self, error: &str) -> Response {
        self.complete(Err(error.into()));
        self
    }

    pub fn complete(&mut self, result: Result<Option<Json>, Failure>) {
        match result {
            Ok(data) => self.data = data,
            Err(failure) => {
                self.error = Some(shortened(
                    &failure.to_string(),
                    Keep::Bytes(ERROR_BYTES_MAX - 3),
                    "...",
                ))
            }
        }
    }

    /// mosquitto skips the remaining commands after this one error.
    pub fn ends_request(&self) -> bool {
        self.error.as_deref() == Some(BAD_CORRELATION)
    }
}

/// The answer to a request.
pub(super) fn of(responses: &[Response]) -> String {
    json(&BTreeMap::from([("responses", responses)]))
        .get()
        .to_owned()
}

pub(super) fn json(value: &impl Serialize) -> Json {
    to_raw_value(value).expect("all keys are strings, and a vector takes every write")
}

/// `{key: value}`
pub(super) fn wrapped(key: &str, value: &impl Serialize) -> Json {
    json(&BTreeMap::from([(key, value)]))
}

/// The bytes that are left in an answer.
#[derive(Clone, Copy)]
pub(super) struct Room(usize);

impl Room {
    pub fn new(answer_bytes_max: usize) -> Room {
        Room(answer_bytes_max.saturating_sub(FRAME_BYTES))
    }

    pub fn take(&mut self, bytes: usize) -> Result<(), Failure> {
        let left = self.0.checked_sub(bytes);
        self.0 = left
            .ok_or("Answer too large; ask for less with count and offset, or use the HTTP API")?;
        Ok(())
    }

    /// Takes the room for a response with any error.
    pub fn reserve(&mut self, response: &Response) -> Result<(), Failure> {
        self.take(json(response).get().len() + RESULT_BYTES)
    }
}

/// The items that `offset` and `count` select. As in mosquitto, a negative count means all, and 0 means 1.
pub(super) fn page<T>(fields: &Fields, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let offset = usize::try_from(fields.number("offset", 0)).unwrap_or(0);
    let count = usize::try_from(fields.number("count", -1)).unwrap_or(usize::MAX);
    all.skip(offset).take(count.max(1))
}

/// The data of a list. It stops at the first item without room, so a long list costs no more memory than a short one.
pub(super) fn list(
    key: &str,
    total: usize,
    items: impl Iterator<Item = Json>,
    mut room: Room,
) -> Result<Json, Failure> {
    let items = items.map(|item| room.take(item.get().len() + 1).map(|()| item));
    let items: Vec<_> = items.collect::<Result<_, _>>()?;
    let data = [("totalCount", json(&total)), (key, json(&items))];
    Ok(json(&BTreeMap::from(data)))
}
