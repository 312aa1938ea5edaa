//! `publish` and `request`: send one message through the HTTP API.

use super::{
    Failure,
    output::{printable, warn},
    request::{Server, json as json_of, typed},
};
use raftmq_api::client::Reply;
use raftmq_api_types::DeviceReply;
use serde_json::json;
use std::io::{self, Read};

/// The header that names the effect of a key.
const IDEMPOTENCY: &str = "x-idempotency";
/// The argument that reads the payload from standard input.
const STANDARD_INPUT: &str = "-";
/// Maximum payload size from standard input. It exceeds the server's limit.
const INPUT_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[derive(Debug, PartialEq, clap::Args)]
pub struct Publication {
    /// Topic name
    topic: String,
    /// Payload as text; "-" reads it from standard input
    payload: String,
    /// QoS: 0, 1 or 2
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Keep the message as the retained message of the topic
    #[arg(long)]
    retain: bool,
    /// Client identifier of the publisher, as subscribers' access rules and logs see it
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Idempotency key, such as the number of an order. A repeat with it publishes nothing
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Request {
    /// Topic name of the command
    topic: String,
    /// Payload as text; "-" reads it from standard input
    payload: String,
    /// Topic name on which the device replies
    #[arg(long, value_name = "TOPIC")]
    reply_topic: String,
    /// Response topic that the device gets, if it knows the reply topic by another name
    #[arg(long, value_name = "TOPIC")]
    response_topic: Option<String>,
    /// Seconds to wait, 1 to 30. The command expires with them
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=30))]
    timeout: u8,
    /// QoS: 0, 1 or 2
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Whether the device returns correlation data. One with MQTT 3 cannot
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set)]
    correlate: bool,
    /// Idempotency key, such as the number of an order. A repeat with it publishes nothing
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
}

pub async fn publish(server: &Server, publication: Publication) -> Result<(), Failure> {
    let payload = payload_of(publication.payload)?;
    let mut body = json!({
        "topic": publication.topic,
        "payload": payload,
        "qos": publication.qos,
        "retain": publication.retain,
    });
    if let Some(client_id) = publication.client {
        body["clientid"] = client_id.into();
    }
    let has_key = publication.key.is_some();
    let keyed = server.with_key(publication.key);
    let reply = keyed.post("/mqtt/publish", &body).await?;
    if has_key {
        warn_of_ignored_key(&reply);
    }
    if reply.header(IDEMPOTENCY) == Some("repeated") {
        return server.show_text(
            &reply,
            "ok: an earlier request with this key has published it",
        );
    }
    server.show_text(&reply, "ok")
}

pub async fn request(server: &Server, request: Request) -> Result<(), Failure> {
    let body = json!({
        "topic": request.topic,
        "payload": payload_of(request.payload)?,
        "reply_topic": request.reply_topic,
        "timeout_seconds": request.timeout,
        "qos": request.qos,
        "correlate": request.correlate,
        "properties": {"response_topic": request.response_topic},
    });
    let has_key = request.key.is_some();
    let reply = server
        .with_key(request.key)
        .post("/mqtt/request", &body)
        .await?;
    if has_key {
        warn_of_ignored_key(&reply);
    }
    let answer = json_of(&reply)?;
    let device: DeviceReply = typed(&answer)?;
    if device.encoding != "plain" {
        warn("the reply is no text, so this is its Base64");
    }
    let lines = device.payload.lines();
    let text = String::from_iter(lines.map(|line| format!("{}\n", printable(line))));
    server.show(&answer, |_| text)
}

fn warn_of_ignored_key(reply: &Reply) {
    if matches!(reply.header(IDEMPOTENCY), None | Some("ignored")) {
        warn("the key has no effect until all nodes have protocol 19");
    }
}

fn payload_of(argument: String) -> io::Result<String> {
    if argument != STANDARD_INPUT {
        return Ok(argument);
    }
    let mut text = String::new();
    io::stdin()
        .lock()
        .take(INPUT_BYTES_MAX)
        .read_to_string(&mut text)?;
    Ok(text)
}
