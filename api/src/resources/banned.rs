//! `/banned`: the bans of the cluster, in EMQX's format.
//!
//! Bans are stored in the replicated table, so any node accepts them for the whole cluster. Once a POST has been
//! answered, no serving node admits the banned clients, and connected ones have been disconnected.

use std::cmp::Ordering;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{BanAs, Banned, Code, Word};
use raftmq_store::table::{Ban, BanOf};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::page::{Page, Value};
use crate::http::parameters::Parameters;
use crate::http::rows::{WriteRow, rows};
use crate::http::segment::TwoSegments;
use crate::node::{Direction, OrderField};
use crate::openapi::{Header, Operation, Text, query};
use crate::replicated::{BanRefusal, PIECE_ROWS};
use crate::reply::{self, Qualifiers};
use crate::time;

/// A ban without an end.
const INFINITY: &str = "infinity";
/// The issuer of a ban if the request names none.
const BY_DEFAULT: &str = "api";

const KINDS: &[&str] = &["clientid", "username", "peerhost", "peerhost_net"];

const BAN_DETAIL: &str = "Returns when every serving node enforces the ban. Matching clients are \
    disconnected (MQTT 5: 0x98). The ban replaces an existing ban of the same target.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/banned",
            list,
            Operation::json::<Vec<Banned>>("get_banned", "Return the bans")
                .query([
                    query::one_of("as", KINDS, "With `who`: only the ban of this target."),
                    query::text("who", "Client identifier, user name, address or network."),
                ])
                .fails([Code::InvalidBan])
                .paged()
                .sorted::<BanField>()
                .consistent()
                .header(Header::AppliedIndex),
        )
        .post(
            "/banned",
            ban,
            Operation::json::<Banned>("ban", "Ban a client, a user, an address or a network")
                .detail(BAN_DETAIL)
                .body::<BanBody>()
                .fails([Code::InvalidBan, Code::TooManyBans, Code::NoLeader]),
        )
        .delete(
            "/banned/{as}/{who}",
            lift,
            Operation::text("unban", "Lift a ban", Text::Ok).fails([
                Code::InvalidBan,
                Code::UnknownBan,
                Code::NoLeader,
            ]),
        )
        .delete(
            "/banned",
            lift_named,
            Operation::text("unban_named", "Lift a ban, whatever name it has", Text::Ok)
                .query([
                    query::one_of("as", KINDS, "What the ban names.").required(),
                    query::text("who", "Client identifier, user name, address or network.")
                        .required(),
                ])
                .fails([Code::InvalidBan, Code::UnknownBan, Code::NoLeader]),
        )
}

fn kind_named(text: &str) -> Option<BanAs> {
    Some(match text {
        "clientid" => BanAs::Clientid,
        "username" => BanAs::Username,
        "peerhost" => BanAs::Peerhost,
        "peerhost_net" => BanAs::PeerhostNet,
        _ => return None,
    })
}

fn kind_of(ban: &Ban) -> BanAs {
    match ban.of {
        BanOf::Client => BanAs::Clientid,
        BanOf::User => BanAs::Username,
        BanOf::Address if ban.who.contains('/') => BanAs::PeerhostNet,
        BanOf::Address => BanAs::Peerhost,
    }
}

fn ban_of(named_as: BanAs) -> BanOf {
    match named_as {
        BanAs::Clientid => BanOf::Client,
        BanAs::Username => BanOf::User,
        BanAs::Peerhost | BanAs::PeerhostNet => BanOf::Address,
    }
}

/// Sorts like the table, which treats addresses and networks as one kind.
#[derive(Serialize, Deserialize)]
struct Key(BanAs, String);

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        (ban_of(self.0), &self.1).cmp(&(ban_of(other.0), &other.1))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Key {}

/// A field by which bans can be sorted.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum BanField {
    /// The kind, then the target.
    #[default]
    As,
    At,
    Until,
}

impl OrderField for BanField {
    const NAMED: &'static [(&'static str, Self)] = &[
        ("as", BanField::As),
        ("at", BanField::At),
        ("until", BanField::Until),
    ];
}

fn banned(ban: &Ban) -> Banned {
    Banned {
        named_as: Word::Known(kind_of(ban)),
        who: ban.who.to_string(),
        by: ban.by.to_string(),
        reason: ban.reason.to_string(),
        at: time::rfc3339(ban.at_ms),
        until: ban
            .until_ms
            .map_or_else(|| INFINITY.to_owned(), time::rfc3339),
    }
}

/// Maximum characters in each free-text field.
const TEXT_CHARS_MAX: usize = 256;

#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(rename = "BanRequest")]
struct BanBody {
    #[serde(rename = "as")]
    named_as: BanAs,
    /// Client identifier, user name, IP address or network.
    #[schemars(length(min = 1))]
    who: String,
    /// For people; `api` if left out.
    #[schemars(length(max = 256))]
    by: Option<String>,
    /// For people.
    #[schemars(length(max = 256))]
    reason: Option<String>,
    /// RFC 3339 or `infinity`, which it is if left out.
    until: Option<String>,
}

impl BanBody {
    fn ban(self, now_ms: u64) -> Result<Ban, ApiError> {
        let until_ms = match self.until.as_deref() {
            None | Some(INFINITY) => None,
            Some(text) => Some(time::parse_rfc3339(text).ok_or_else(|| {
                let message =
                    format!("'{text}' is not a time. Write 2026-01-31T00:00:00Z, or infinity.");
                ApiError::new(Code::InvalidBan, message)
            })?),
        };
        if until_ms.is_some_and(|until| until <= now_ms) {
            let message = "The end of the ban, 'until', is in the past.";
            return Err(ApiError::new(Code::InvalidBan, message));
        }
        let texts = [&self.by, &self.reason];
        let mut texts = texts.into_iter().flatten();
        if texts.any(|text| text.chars().count() > TEXT_CHARS_MAX) {
            let message =
                format!("'by' and 'reason' can have up to {TEXT_CHARS_MAX} characters each.");
            return Err(ApiError::new(Code::InvalidBan, message));
        }
        Ok(Ban {
            of: ban_of(self.named_as),
            who: whom(self.named_as, &self.who)?.into(),
            by: self.by.as_deref().unwrap_or(BY_DEFAULT).into(),
            reason: self.reason.as_deref().unwrap_or_default().into(),
            at_ms: now_ms,
            until_ms,
        })
    }
}

/// The target of a ban in canonical form.
fn whom(named_as: BanAs, who: &str) -> Result<String, ApiError> {
    let canonical = ban_of(named_as).canonical(who);
    canonical.ok_or_else(|| {
        let what = match ban_of(named_as) {
            BanOf::Client => "client identifier",
            BanOf::User => "user name",
            BanOf::Address => "IP address or network",
        };
        ApiError::new(Code::InvalidBan, format!("'{who}' is not a valid {what}."))
    })
}

async fn list(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let order = query.sort::<BanField>()?;
    let page: Page<Key, Arc<Ban>> = Page::new(&query, order)?;
    api.freshen(query.consistency()?).await?;
    if query.text("as").is_some() || query.text("who").is_some() {
        return one(&api, &query);
    }
    let mut page = page.with_total(|| api.replicated().lists().bans);
    let mut after = page.read_after().map(|key| (ban_of(key.0), key.1.clone()));
    let applied_index = Some(api.replicated().applied_index());
    loop {
        let behind = after.as_ref().map(|(of, who)| (*of, who.as_str()));
        let bans = api
            .replicated()
            .bans_after(page.direction(), behind, PIECE_ROWS);
        let is_last = bans.len() < PIECE_ROWS;
        after = bans.last().map(|ban| (ban.of, ban.who.to_string()));
        for ban in bans {
            let bytes = size_of::<Ban>() + 2 * ban.who.len() + ban.by.len() + ban.reason.len();
            let value = match order.field {
                BanField::As => Value::default(),
                BanField::At => (ban.at_ms, String::new()),
                BanField::Until => (ban.until_ms.unwrap_or(u64::MAX), String::new()),
            };
            let key = Key(kind_of(&ban), ban.who.to_string());
            page.offer(value, key, ban, bytes);
        }
        if is_last || page.is_complete() {
            break;
        }
        tokio::task::yield_now().await;
    }
    let page = page.finish();
    let qualifiers = Qualifiers {
        applied_index,
        next_cursor: page.next_cursor,
        total: page.total,
        ..Default::default()
    };
    let write: WriteRow<Arc<Ban>> = |ban, out| serde_json::to_writer(out, &banned(ban));
    Ok(qualifiers.attach(rows(page.rows, write)))
}

/// The list with the ban of one target, if it has one.
fn one(api: &Api, query: &Parameters) -> Result<Response, ApiError> {
    let (of, who) = target(&query.required("as")?, &query.required("who")?)?;
    // No name lies between a name and this one.
    let behind = format!("{who}\0");
    let replicated = api.replicated();
    let mut bans = replicated.bans_after(Direction::Descending, Some((of, &behind)), 1);
    bans.retain(|ban| ban.of == of && *ban.who == *who);
    let qualifiers = Qualifiers {
        applied_index: Some(replicated.applied_index()),
        total: query.total()?.then_some(bans.len() as u64),
        ..Default::default()
    };
    let found = Vec::from_iter(bans.iter().map(|ban| banned(ban)));
    Ok(qualifiers.attach(reply::json(&found)))
}

/// The target that a request names, as the table has it.
fn target(named_as: &str, who: &str) -> Result<(BanOf, String), ApiError> {
    let unknown = || {
        let message = format!(
            "A ban names a clientid, username, peerhost or peerhost_net, not a '{named_as}'."
        );
        ApiError::new(Code::InvalidBan, message)
    };
    let named = kind_named(named_as).ok_or_else(unknown)?;
    Ok((ban_of(named), whom(named, who)?))
}

async fn ban(
    State(api): State<Api>,
    JsonBody(body): JsonBody<BanBody>,
) -> Result<Response, ApiError> {
    let ban = body.ban(time::now_ms())?;
    let row = banned(&ban);
    let refused = |refusal: BanRefusal| {
        let code = match refusal {
            BanRefusal::Malformed => Code::InvalidBan,
            BanRefusal::TooMany | BanRefusal::TableFull => Code::TooManyBans,
            BanRefusal::NotReplicated(_) => Code::NoLeader,
        };
        ApiError::new(
            code,
            match refusal {
                BanRefusal::NotReplicated(error) => {
                    format!("It is unknown whether the ban is in force: {error}. Try again.")
                }
                other => format!("The ban was refused: {other}."),
            },
        )
    };
    api.replicated().set_ban(ban).await.map_err(refused)?;
    Ok(reply::json(&row))
}

async fn lift_named(api: State<Api>, query: Parameters) -> Result<Response, ApiError> {
    lift(
        api,
        TwoSegments(query.required("as")?, query.required("who")?),
    )
    .await
}

async fn lift(
    State(api): State<Api>,
    TwoSegments(named_as, who): TwoSegments,
) -> Result<Response, ApiError> {
    let (of, who) = target(&named_as, &who)?;
    let lifted = api.replicated().lift_ban(of, &who).await;
    let existed = lifted.map_err(|error| ApiError::new(Code::NoLeader, error.to_string()))?;
    match existed {
        true => Ok(reply::text("ok")),
        false => {
            let message = format!("There is no ban of {named_as} '{who}'.");
            Err(ApiError::new(Code::UnknownBan, message))
        }
    }
}
