//! The OpenAPI 3.1 description of the HTTP API.
//!
//! The call that registers an endpoint also takes its [`Operation`] (see [`Endpoints`](crate::endpoints::Endpoints)), so
//! the served and the described endpoints are the same. Schemas come from the request and response types. The tests
//! check that a handler responds with its declared type, by validating every response against the document.
//!
//! This module knows no resource.

mod document;
mod endpoint;
mod operation;
mod parameter;
mod portable;
mod topics;

pub(crate) use document::document;
pub(crate) use endpoint::{BASE, Endpoint};
pub(crate) use operation::{Header, Operation, Text};
pub(crate) use parameter::{Parameter, query};
pub(crate) use topics::{TOPIC_FILTER, TOPIC_FILTERS, TOPIC_NAME};
