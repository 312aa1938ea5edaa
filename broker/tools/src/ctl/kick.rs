//! `kick`: disconnects a client and ends its session. `disconnect` keeps the session.

use super::{
    Extent, Failure,
    clients::{State, is_queue_known, offline_since, suspended},
    confirmation::{self, Forecast, Yes},
    encoding::query,
    output::{count, name},
    request::{Server, Verb, typed},
};
use raftmq_api_types::ClientJson;

#[derive(Debug, PartialEq, clap::Args)]
pub struct Kick {
    /// Client identifier
    #[arg(value_name = "CLIENTID")]
    client_id: String,
    #[command(flatten)]
    consent: Yes,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Disconnect {
    /// Client identifier
    #[arg(value_name = "CLIENTID")]
    client_id: String,
}

pub async fn disconnect(server: &Server, wish: Disconnect) -> Result<(), Failure> {
    let path = format!(
        "/client/connection{}",
        query([("clientid", &*wish.client_id)])
    );
    let reply = server.ask(Verb::Delete, &path).await?;
    let client = name(&wish.client_id);
    server.show_text(
        &reply,
        &format!("Client {client} is disconnected. A persistent session is kept."),
    )
}

pub async fn kick(server: &Server, wish: Kick) -> Result<(), Failure> {
    let client_id = &*wish.client_id;
    if wish.consent.asks() {
        let one = vec![("clientid", client_id.to_owned())];
        let rows = server.rows("/clients", &one, Extent::OnePage).await?;
        // For an unknown client, the request below fails with the server's message.
        if let Some(row) = rows.first() {
            confirmation::ask(&forecast(&typed(row)?))?;
        }
    }
    let path = format!("/client{}", query([("clientid", client_id)]));
    let reply = server.ask(Verb::Delete, &path).await?;
    let connection = String::from_utf8_lossy(&reply.body);
    server.show_text(&reply, &told(client_id, &connection))
}

fn forecast(row: &ClientJson<'_>) -> Forecast {
    let (client, node) = (name(row.clientid), row.node_id);
    let subscriptions = count(row.subscriptions_cnt, "subscription", "subscriptions");
    let state = State::of(row);
    let first = match state {
        State::Connected => {
            let address = format!("{}:{}", row.ip_address, row.port);
            format!("Client {client} is connected to node {node} from {address}.")
        }
        State::Offline => {
            let since = offline_since(row);
            format!("Client {client} is offline since {since}. Node {node} has its session.")
        }
        State::Unknown => {
            format!("Node {node} has the session of client {client} and does not answer.")
        }
    };
    let lost = match is_queue_known(row) {
        false => {
            format!("{subscriptions} and all queued messages, whose number is unknown, are lost.")
        }
        true => {
            let queued = count(row.mqueue_len, "queued message", "queued messages");
            format!("{subscriptions} and {queued} are lost.")
        }
    };
    let mut sentences = vec![first, format!("Its session ends: {lost}")];
    sentences.extend(suspended(row).map(|parts| format!("So are its suspended parts: {parts}.")));
    Forecast {
        sentences,
        question: match state {
            State::Connected => format!("Disconnect {client} and end its session?"),
            _ => format!("End the session of {client}?"),
        },
    }
}

/// `connection` is `{node}@{local address}/{remote address}/{clientid}/{username}`.
fn told(client_id: &str, connection: &str) -> String {
    let client = name(client_id);
    let mut parts = connection.splitn(3, '/');
    let node = parts.next().and_then(|local| local.split_once('@'));
    match (node, parts.next()) {
        (Some((node, _)), Some(address)) => format!(
            "Client {client} is disconnected and its session has ended (node {node}, address {address})."
        ),
        _ => format!("Client {client} is disconnected and its session has ended."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    #[test]
    fn the_answer_is_a_sentence() {
        assert_eq!(
            told(
                "truck/4208",
                "1@127.0.0.1:23001/127.0.0.1:54072/truck/4208/fleet"
            ),
            "Client truck/4208 is disconnected and its session has ended (node 1, address 127.0.0.1:54072)."
        );
        assert!(told("a\nb", "ok").starts_with("Client a\\nb is disconnected"));
    }

    #[test]
    fn the_prompt_counts_lost_subscriptions_and_messages() {
        let mut row = json!({
            "clientid": "dev", "node_id": 2, "connected": false, "node_answers": true, "mqueue_len": 200,
            "subscriptions_cnt": 1, "disconnected_at": "2026-11-25 04:55:10",
        });
        let offline = forecast(&sample(&row));
        let expected = [
            "Client dev is offline since 2026-11-25 04:55:10. Node 2 has its session.",
            "Its session ends: 1 subscription and 200 queued messages are lost.",
        ];
        assert_eq!(offline.sentences, expected);
        assert_eq!(offline.question, "End the session of dev?");
        row["node_answers"] = false.into();
        let unknown = forecast(&sample(&row)).sentences.join(" ");
        assert!(unknown.contains("whose number is unknown"), "{unknown}");
        row["node_answers"] = true.into();
        row["connected"] = true.into();
        assert_eq!(
            forecast(&sample(&row)).question,
            "Disconnect dev and end its session?"
        );
    }
}
