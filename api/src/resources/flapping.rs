//! `/flapping/banned`: clients banned for reconnecting too often, in the format that RMQTT's dashboard expects.
//!
//! These are ordinary bans (`/banned`), so every node enforces and lists all of them. The plugin
//! `rmqtt-flapping-detect` issues them, by client identifier only.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::Code;
use raftmq_store::table::{Ban, BanOf};
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::Direction;
use crate::openapi::{Header, Operation, query};
use crate::replicated::PIECE_ROWS;
use crate::reply::{self, Qualifiers};
use crate::time;

/// The issuer of these bans.
const PLUGIN: &str = "rmqtt-flapping-detect";
/// RMQTT's names for the kinds of ban.
const DIMENSIONS: [&str; 3] = ["clientid", "username", "peerhost"];
const CLIENT: &str = DIMENSIONS[0];

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let dimension = || query::one_of("dimension", &DIMENSIONS, "What the ban names.");
    let key = || query::text("key", "Whom: the client identifier.");
    endpoints
        .get(
            "/flapping/banned",
            list,
            Operation::json::<Page>(
                "get_flapping_banned",
                "Return the clients that are banned because they reconnect too often",
            )
            .query([
                dimension(),
                key(),
                query::number("offset", u64::MAX, "Number of bans to skip.").default(0),
                query::limit("limit"),
            ])
            .consistent()
            .asks_a_node()
            .header(Header::AppliedIndex),
        )
        .delete(
            "/flapping/banned",
            lift,
            Operation::json::<Lifted>("lift_flapping_ban", "Lift the ban of one of these clients")
                .query([dimension().required(), key().required()])
                .fails([Code::UnknownBan, Code::NoLeader]),
        )
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "FlappingPage")]
struct Page {
    /// Whether the plugin is loaded on the node that answers.
    available: bool,
    items: Vec<Item>,
    has_more: bool,
    /// All that match, on whatever page.
    banned_count: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "FlappingBan")]
struct Item {
    dimension: &'static str,
    key: String,
    /// Local.
    banned_at: String,
    /// Unix milliseconds.
    banned_at_ms: u64,
    /// Local.
    banned_until: String,
    /// Unix milliseconds.
    banned_until_ms: u64,
    remaining_ms: u64,
    last_clientid: String,
}

impl Item {
    fn new(ban: &Ban, now_ms: u64) -> Self {
        let until_ms = ban.until_ms.unwrap_or(0);
        Self {
            dimension: CLIENT,
            key: ban.who.to_string(),
            banned_at: time::local(ban.at_ms),
            banned_at_ms: ban.at_ms,
            banned_until: time::local(until_ms),
            banned_until_ms: until_ms,
            remaining_ms: until_ms.saturating_sub(now_ms),
            last_clientid: ban.who.to_string(),
        }
    }
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "FlappingBanLifted")]
struct Lifted {
    dimension: &'static str,
    key: String,
    unbanned: bool,
}

/// The filter from the query parameters.
struct Wanted {
    is_of_clients: bool,
    key: Option<String>,
}

impl Wanted {
    fn new(parameters: &Parameters) -> Result<Self, ApiError> {
        let dimension = parameters.text("dimension");
        if let Some(other) = dimension
            .as_deref()
            .filter(|text| !DIMENSIONS.contains(text))
        {
            let message = format!(
                "The parameter 'dimension' is '{other}'; it has to be clientid, username or peerhost."
            );
            return Err(ApiError::new(Code::InvalidParameter, message));
        }
        Ok(Self {
            is_of_clients: dimension.is_none_or(|dimension| dimension == CLIENT),
            key: parameters.text("key"),
        })
    }

    fn is_met_by(&self, ban: &Ban) -> bool {
        let is_it = self.key.as_ref().is_none_or(|key| **key == *ban.who);
        ban.of == BanOf::Client && *ban.by == *PLUGIN && is_it
    }
}

/// Bans of clients come first in the table.
async fn found(api: &Api, wanted: &Wanted) -> Vec<Arc<Ban>> {
    let mut found = Vec::new();
    if !wanted.is_of_clients {
        return found;
    }
    let mut after: Option<Arc<str>> = None;
    loop {
        let behind = after.as_deref().map(|who| (BanOf::Client, who));
        let bans = api
            .replicated()
            .bans_after(Direction::Ascending, behind, PIECE_ROWS);
        let last = bans.last().filter(|ban| ban.of == BanOf::Client);
        after = last
            .filter(|_| bans.len() == PIECE_ROWS)
            .map(|ban| ban.who.clone());
        found.extend(bans.into_iter().filter(|ban| wanted.is_met_by(ban)));
        if after.is_none() {
            return found;
        }
        tokio::task::yield_now().await;
    }
}

async fn list(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let wanted = Wanted::new(&parameters)?;
    let offset: u64 = parameters.number("offset")?.unwrap_or(0);
    let offset = usize::try_from(offset).unwrap_or(usize::MAX);
    let limit = parameters.bounded("limit")? as usize;
    api.freshen(parameters.consistency()?).await?;
    let applied_index = Some(api.replicated().applied_index());
    let plugins = api.local().plugins().await?;
    let bans = found(&api, &wanted).await;
    let now_ms = time::now_ms();
    let items = bans.iter().skip(offset).take(limit);
    let page = Page {
        available: plugins.iter().any(|row| row.name == PLUGIN && row.active),
        has_more: bans.len() > offset.saturating_add(limit),
        banned_count: bans.len(),
        items: items.map(|ban| Item::new(ban, now_ms)).collect(),
    };
    Ok(Qualifiers {
        applied_index,
        ..Default::default()
    }
    .attach(reply::json(&page)))
}

async fn lift(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let wanted = Wanted::new(&parameters)?;
    let (Some(_), Some(key)) = (parameters.text("dimension"), wanted.key.clone()) else {
        let message = "Name the client: ?dimension=clientid&key=sensor-1.";
        return Err(ApiError::new(Code::InvalidParameter, message));
    };
    let failed = |error: crate::replicated::ReplicationError| {
        ApiError::new(Code::NoLeader, error.to_string())
    };
    // An operator's ban must be lifted at /banned.
    let existed = match found(&api, &wanted).await.is_empty() {
        true => false,
        false => {
            let lifted = api.replicated().lift_ban(BanOf::Client, &key).await;
            lifted.map_err(failed)?
        }
    };
    if !existed {
        let message = format!(
            "rmqtt-flapping-detect has not banned '{key}'. GET /api/v1/banned lists all bans."
        );
        return Err(ApiError::new(Code::UnknownBan, message));
    }
    Ok(reply::json(&Lifted {
        dimension: CLIENT,
        key,
        unbanned: true,
    }))
}
