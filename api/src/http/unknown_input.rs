//! Parameters and fields that an endpoint does not know.
//!
//! Most endpoints ignore them, as RMQTT does, and name them in a header of the answer. For a deletion that header would
//! come too late, because the unknown input may have been meant to narrow it. So a deletion refuses it. Every endpoint
//! refuses input that [resembles](super::resemblance) an absent known name.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use raftmq_api_types::Code;
use raftmq_mqtt::text::{Keep, shortened};
use serde_json::Value;

use super::parameters::Declared;
use super::resemblance::{Shapes, resembles};
use crate::error::ApiError;
use crate::reply;

/// The header has at most this many names of this many characters, because proxies limit its size.
pub(super) const NAMES_MAX: usize = 16;
const NAME_CHARS_MAX: usize = 64;
/// The characters that are percent-encoded in the header.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');
/// A body of an endpoint that takes none is examined up to this size.
const STRAY_BODY_BYTES_MAX: usize = 4096;
/// Parameters that tools and habits add to a request, and that select nothing.
const HARMLESS: [&str; 15] = [
    "_",
    "_consistency",
    "_total",
    "cascade",
    "confirm",
    "force",
    "format",
    "nocache",
    "pretty",
    "reason",
    "recursive",
    "request_id",
    "timeout",
    "trace_id",
    "yes",
];
/// Parameters of a list that select nothing, unless `_limit` takes only the first rows.
const OF_ORDER: [&str; 2] = ["_order", "_sort"];

/// The unknown input that an endpoint refuses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refuses {
    Nothing,
    /// A request for a dry run that the endpoint would miss. For changes that name their one object.
    DryRun,
    /// All that is not known to be harmless. For bulk deletions.
    Everything,
}

/// The input that an endpoint knows, and its rule for the rest.
#[derive(Debug, Clone)]
pub(crate) struct KnownInput {
    pub(crate) parameters: Declared,
    /// `None`: it takes no body.
    pub(crate) shapes: Option<Shapes>,
    pub(crate) refuses: Refuses,
}

/// The ignored names of one request, percent-encoded. The parser of the body finds it in the request's extensions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ignored(Arc<Mutex<Vec<String>>>);

impl Ignored {
    pub(crate) fn add(&self, name: &str) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() < NAMES_MAX {
            let name = shortened(name, Keep::Chars(NAME_CHARS_MAX), "");
            names.push(utf8_percent_encode(&name, ENCODED).to_string());
        }
    }

    fn header(&self) -> String {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .join(",")
    }
}

/// Refuses unknown input before the handler runs, or names it in a successful answer.
pub(crate) async fn check(
    State(known): State<KnownInput>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let ignored = Ignored::default();
    let query = request.uri().query().unwrap_or_default();
    let has_limit = query
        .split('&')
        .any(|pair| pair.starts_with("_limit=") && pair != "_limit=0");
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let name = name_in(pair);
        let (_, value) = pair.split_once('=').unwrap_or_default();
        if !known.parameters.names().contains(&&*name) {
            if has_limit || !OF_ORDER.contains(&&*name) {
                known.check_parameter(&name, value)?;
            }
            known.check_spelling(&name, query)?;
            ignored.add(&name);
        }
    }
    if known.refuses != Refuses::Nothing && known.shapes.is_none() {
        known
            .check_stray_body(std::mem::take(request.body_mut()), &ignored)
            .await?;
    }
    request.extensions_mut().insert(ignored.clone());
    if let Some(shapes) = known.shapes {
        request.extensions_mut().insert(shapes);
    }
    let response = next.run(request).await;
    let names = ignored.header();
    Ok(match response.status().is_success() && !names.is_empty() {
        true => reply::with_ignored(response, &names),
        false => response,
    })
}

impl KnownInput {
    fn check_parameter(&self, name: &str, value: &str) -> Result<(), ApiError> {
        let is_refused = match self.refuses {
            Refuses::Nothing => false,
            _ if means_dry_run(name) => !value.eq_ignore_ascii_case("false"),
            Refuses::DryRun => false,
            Refuses::Everything => !HARMLESS.contains(&name),
        };
        if !is_refused {
            return Ok(());
        }
        let name = shortened(name, Keep::Chars(NAME_CHARS_MAX), "");
        Err(self.refusal(&format!("'{name}'")))
    }

    fn check_spelling(&self, name: &str, query: &str) -> Result<(), ApiError> {
        if HARMLESS.contains(&name) {
            return Ok(());
        }
        let is_given = |known: &str| query.split('&').any(|pair| name_in(pair) == known);
        let mut all = self.parameters.names().iter();
        match all.find(|known| resembles(name, known) && !is_given(known)) {
            Some(known) => Err(misnamed(Code::InvalidParameter, name, known)),
            None => Ok(()),
        }
    }

    /// Many HTTP clients send `{}` or `null` for no body.
    async fn check_stray_body(&self, body: Body, ignored: &Ignored) -> Result<(), ApiError> {
        let text = axum::body::to_bytes(body, STRAY_BODY_BYTES_MAX).await;
        let text = text.map_err(|_| self.refusal("body"))?;
        let text = String::from_utf8_lossy(&text);
        let fields: Vec<(String, String)> = match serde_json::from_str(&text) {
            Ok(Value::Null) => Vec::new(),
            Ok(Value::Object(fields)) => fields
                .into_iter()
                .map(|(name, value)| (name, value.to_string()))
                .collect(),
            // A form, as `curl -d` sends it.
            _ => {
                let pairs = text.trim().split_terminator('&');
                let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
                pairs
                    .map(|(name, value)| (name.into(), value.into()))
                    .collect()
            }
        };
        for (name, value) in fields {
            self.check_parameter(&name, &value)
                .map_err(|_| self.refusal("body"))?;
            ignored.add(&name);
        }
        Ok(())
    }

    fn refusal(&self, input: &str) -> ApiError {
        let mut message = format!("Nothing was changed: this request takes no {input}.");
        if !self.parameters.names().is_empty() {
            message += &format!(
                " Its query string takes: {}.",
                self.parameters.names().join(", ")
            );
        }
        ApiError::new(Code::InvalidParameter, message)
    }
}

/// The decoded name of `name=value`.
pub(super) fn name_in(pair: &str) -> Cow<'_, str> {
    let name = pair.split_once('=').map_or(pair, |(name, _)| name);
    percent_decode_str(name).decode_utf8_lossy()
}

pub(super) fn misnamed(code: Code, name: &str, known: &str) -> ApiError {
    let name = shortened(name, Keep::Chars(NAME_CHARS_MAX), "");
    let message = format!("This request takes no '{name}'. Write '{known}', or leave it out.");
    ApiError::new(code, message)
}

/// Also `dryRun`, `dry-run` and `_dry_run`.
fn means_dry_run(name: &str) -> bool {
    name.replace(['_', '-'], "").eq_ignore_ascii_case("dryrun")
}
