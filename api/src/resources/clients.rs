//! `/clients`: connected clients and offline sessions, with their nodes.
//!
//! Lists are made by [`listing`](super::listing).

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{ClientJson, Code};

use super::client_json::ShownClient;
use super::listing;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::page::{Value, encode_cursor};
use crate::http::parameters::Parameters;
use crate::http::rows::{WriteRow, rows};
use crate::http::segment::{Named, Segment};
use crate::node::{
    ClientField, ClientFilter, ClientOrder, ClientPlace, ClientQuery, ClientRow, NodeError,
    shown_username,
};
use crate::openapi::{Header, Operation, Parameter, Text, query};
use crate::replicated::KnownSession;
use crate::reply::{self, Qualifiers};

const ONLINE_DETAIL: &str =
    "A client that is not known is not online, nor is one whose node does not answer.";
const NAMED_DETAIL: &str = "As `/clients/{clientid}`. In a path, `offlines` means all offline sessions, and browsers \
    and proxies rewrite `.` and `..`.";
const KICK_RESPONSE: &str = "Identifier of the connection: \
    `{node}@{local address}/{remote address}/{clientid}/{username}`.";
const KICK_DETAIL: &str =
    "An MQTT 5 client gets DISCONNECT with reason 0x98. The node of the client need not be up.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/clients",
            list,
            Operation::json::<Vec<ClientJson<'static>>>(
                "get_clients",
                "Return the clients of the cluster that match the query",
            )
            .query(parameters())
            .query([query::boolean("connected", "Whether it is connected.")])
            .query(queue_parameters())
            .paged()
            .sorted::<ClientField>()
            .consistent()
            .header(Header::UnreachableNodes),
        )
        .get(
            "/clients/{clientid}",
            one,
            Operation::json::<ClientJson<'static>>("get_client", "Return one client")
                .consistent()
                .asks_a_node()
                .fails([Code::UnknownClient])
                .header(Header::UnreachableNodes),
        )
        .get(
            "/clients/{clientid}/online",
            online,
            Operation::json::<bool>("get_client_online", "Check whether a client is online")
                .detail(ONLINE_DETAIL)
                .consistent()
                .header(Header::AppliedIndex)
                .header(Header::UnreachableNodes),
        )
        .delete(
            "/clients/{clientid}",
            kick,
            Operation::text(
                "kick_client",
                "Disconnect a client and end its session",
                Text::Line(KICK_RESPONSE),
            )
            .detail(KICK_DETAIL)
            .fails([Code::UnknownClient, Code::NoLeader]),
        )
        .get(
            "/client",
            |api, Named(client_id), parameters| one(api, Segment(client_id), parameters),
            Operation::json::<ClientJson<'static>>(
                "get_named_client",
                "Return one client, whatever its name",
            )
            .detail(NAMED_DETAIL)
            .query([query::clientid()])
            .consistent()
            .asks_a_node()
            .fails([Code::UnknownClient])
            .header(Header::UnreachableNodes),
        )
        .delete(
            "/client",
            |api, Named(client_id)| kick(api, Segment(client_id)),
            Operation::text(
                "kick_named_client",
                "Disconnect a client and end its session, whatever its name",
                Text::Line(KICK_RESPONSE),
            )
            .detail(NAMED_DETAIL)
            .query([query::clientid()])
            .fails([Code::UnknownClient, Code::NoLeader]),
        )
}

/// The filter parameters, except `connected` and the queue conditions.
pub(super) fn parameters() -> [Parameter; 13] {
    [
        query::text("clientid", "Client identifier."),
        query::text("username", "User name."),
        query::text("ip_address", "Address of the client, without its port."),
        query::text(
            "listener",
            "Name of the listener by which it connected last; `mqtt` for the one at `mqtt.addr`.",
        ),
        query::boolean("clean_start", "Whether it connected with a clean start."),
        query::boolean("session_present", "Whether it came back to a session."),
        query::number("proto_ver", 255, "Protocol level: 3, 4 or 5."),
        query::text("_like_clientid", "Part of the client identifier."),
        query::text("_like_username", "Part of the user name."),
        query::time("_gte_created_at", "Session created at this time or later."),
        query::time(
            "_lte_created_at",
            "Session created at this time or earlier.",
        ),
        query::time("_gte_connected_at", "Connected at this time or later."),
        query::time("_lte_connected_at", "Connected at this time or earlier."),
    ]
}

/// The conditions on queues: a queue of unknown length meets none.
pub(super) fn queue_parameters() -> [Parameter; 2] {
    [
        query::number(
            "_gte_mqueue_len",
            u64::MAX,
            "Minimum number of queued messages.",
        ),
        query::number(
            "_lte_mqueue_len",
            u64::MAX,
            "Maximum number of queued messages.",
        ),
    ]
}

/// Parses [`parameters`] into a filter.
pub(super) fn filter(query: &Parameters) -> Result<ClientFilter, ApiError> {
    Ok(ClientFilter {
        client_id: query.text("clientid"),
        username: query.text("username"),
        ip_address: query.text("ip_address"),
        listener: query.text("listener"),
        connected: None,
        clean_start: query.boolean("clean_start")?,
        session_present: query.boolean("session_present")?,
        protocol_version: query.number::<u8>("proto_ver")?.map(u32::from),
        like_client_id: query.text("_like_clientid"),
        like_username: query.text("_like_username"),
        created_from_ms: query.lower_ms("_gte_created_at")?,
        created_to_ms: query.upper_ms("_lte_created_at")?,
        connected_from_ms: query.lower_ms("_gte_connected_at")?,
        connected_to_ms: query.upper_ms("_lte_connected_at")?,
        queue_from: None,
        queue_to: None,
    })
}

async fn list(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let filter = ClientFilter {
        connected: parameters.boolean("connected")?,
        ..filter(&parameters)?
    };
    page(&api, &parameters, filter).await
}

/// A page of the clients that match the filter and the [`queue_parameters`].
pub(super) async fn page(
    api: &Api,
    parameters: &Parameters,
    filter: ClientFilter,
) -> Result<Response, ApiError> {
    let order = parameters.sort()?;
    let query = ClientQuery {
        filter: ClientFilter {
            queue_from: parameters.number("_gte_mqueue_len")?,
            queue_to: parameters.number("_lte_mqueue_len")?,
            ..filter
        },
        order,
        after: after(parameters, order)?,
        limit: parameters.limit()?,
        count_all: parameters.total()?,
        client_ids: Vec::new(),
    };
    api.freshen(parameters.consistency()?).await?;
    let page = listing::read(api, query).await;
    let qualifiers = Qualifiers {
        unreachable: page.unreachable,
        next_cursor: page.next.and_then(|place| cursor(order, place)),
        total: page.total,
        ..Default::default()
    };
    let write: WriteRow<ShownClient> =
        |client, out| serde_json::to_writer(out, &ClientJson::from(client));
    Ok(qualifiers.attach(rows(page.rows, write)))
}

fn cursor(order: ClientOrder, place: ClientPlace) -> Option<String> {
    match order.is_of_table() {
        true => encode_cursor(&place.client_id),
        false => {
            let value: Value = (place.number, place.text);
            encode_cursor(&(order.name(), value, place.client_id))
        }
    }
}

fn after(parameters: &Parameters, order: ClientOrder) -> Result<Option<ClientPlace>, ApiError> {
    let place = parameters.place::<_, String>(order)?;
    Ok(place.map(|((number, text), client_id)| ClientPlace {
        number,
        text: match order.is_of_table() {
            true => client_id.clone(),
            false => text,
        },
        client_id,
    }))
}

pub(super) fn session(api: &Api, client_id: &str) -> Result<KnownSession, ApiError> {
    let session = api.replicated().session(client_id);
    session.ok_or_else(|| ApiError::unknown_client(client_id))
}

async fn one(
    State(api): State<Api>,
    Segment(client_id): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    api.freshen(parameters.consistency()?).await?;
    let known = session(&api, &client_id)?.row;
    let (client, unreachable) = match ask_owner(&api, &known).await {
        Ok(row) => {
            // If the session moved or ended during the query, use the table.
            let row = row.map_or_else(|| Ok(session(&api, &client_id)?.row), Ok::<_, ApiError>)?;
            (answered(row), Vec::new())
        }
        Err(_) => {
            let unreachable = vec![known.node_id];
            (unanswered(known), unreachable)
        }
    };
    let qualifiers = Qualifiers {
        unreachable,
        ..Default::default()
    };
    Ok(qualifiers.attach(reply::json(&ClientJson::from(&client))))
}

fn answered(row: ClientRow) -> ShownClient {
    ShownClient {
        row,
        node_answers: true,
    }
}

/// The clients of an unreachable node count as disconnected.
fn unanswered(row: ClientRow) -> ShownClient {
    ShownClient {
        row: ClientRow {
            connected: false,
            ..row
        },
        node_answers: false,
    }
}

async fn ask_owner(api: &Api, known: &ClientRow) -> Result<Option<ClientRow>, NodeError> {
    // The table knows all about the sessions of a removed node.
    let Ok(owner) = api.known_member(known.node_id) else {
        return Ok(None);
    };
    let client_id = known.client_id.clone();
    api.ask_while_alive(&owner, |node| {
        Box::pin(async move { node.client(client_id).await })
    })
    .await
}

async fn online(
    State(api): State<Api>,
    Segment(client_id): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    api.freshen(parameters.consistency()?).await?;
    let applied_index = Some(api.replicated().applied_index());
    let known = api.replicated().session(&client_id);
    let known = known.map(|session| session.row);
    let (mut online, mut unreachable) = (false, Vec::new());
    if let Some(row) = known.filter(|row| row.connected) {
        // Without a majority, the table cannot record that a client has disconnected.
        online = match api.replicated().health().state.takes_clients() {
            true => true,
            false => match ask_owner(&api, &row).await {
                Ok(found) => found.is_some_and(|row| row.connected),
                Err(_) => {
                    unreachable.push(row.node_id);
                    false
                }
            },
        };
    }
    Ok(Qualifiers {
        applied_index,
        unreachable,
        ..Default::default()
    }
    .attach(reply::json(&online)))
}

/// Ends the session through the table, whichever node owns it and whether that node is up or not;
/// the owner disconnects the client when it applies that.
async fn kick(State(api): State<Api>, Segment(client_id): Segment) -> Result<Response, ApiError> {
    let session = session(&api, &client_id)?;
    let failed = |e: crate::replicated::ReplicationError| {
        ApiError::new(
            Code::NoLeader,
            format!(
                "It is unknown whether the session has ended: {e}. Look at the client, and try again."
            ),
        )
    };
    api.replicated()
        .end_session(&client_id)
        .await
        .map_err(failed)?;
    Ok(reply::text(connection_id(&session)))
}

/// `{node}@{local ip:port}/{remote ip:port}/{clientid}/{username}`.
fn connection_id(session: &KnownSession) -> String {
    let (row, local_address) = (&session.row, &session.local_address);
    let username = shown_username(&row.username);
    format!(
        "{}@{local_address}/{}/{}/{username}",
        row.node_id, row.peer_address, row.client_id
    )
}
