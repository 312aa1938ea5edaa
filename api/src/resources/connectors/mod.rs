//! `/connectors`: messages to and from databases and other servers. Every request needs a full token.
//!
//! | module | concern |
//! | --- | --- |
//! | `operator` | admits the caller, makes its change, and notes it in the audit trail |
//! | `definitions` | listing, adding, changing and removing |
//! | `edit`, `secrets` | from a request's body to a definition; a definition without its secrets |
//! | `row` | one connector as JSON |
//! | `control`, `dead_letters` | pause, resume and rewind; reading, resending and discarding |
//! | `trial` | the targets, the test of a connection, and the dry run |
//! | `series` | Prometheus |

mod control;
mod dead_letters;
mod definitions;
mod edit;
mod operator;
mod row;
mod secrets;
mod series;
mod trial;

pub(super) use series::tell_connectors;

use raftmq_api_types::Code;

use super::streams::serving;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::replicated::connectors::KnownConnector;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let endpoints = control::endpoints(definitions::endpoints(endpoints));
    trial::endpoints(dead_letters::endpoints(endpoints))
}

fn find(api: &Api, name: &str) -> Result<KnownConnector, ApiError> {
    if let Some(connector) = api.replicated().connectors().named(name) {
        return Ok(connector);
    }
    // A node that does not serve may lack the definition.
    serving(api)?;
    let message =
        format!("There is no connector {name:?}. 'raftmq ctl connector list' lists them.");
    Err(ApiError::new(Code::UnknownConnector, message))
}

fn invalid(why: impl AsRef<str>) -> ApiError {
    let why = why.as_ref().trim_end_matches('.');
    ApiError::new(
        Code::InvalidConnector,
        format!("Nothing was changed: {why}."),
    )
}
