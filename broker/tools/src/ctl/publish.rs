//! `publish`: publishes one message through the HTTP API.

use super::{Failure, request::Server};
use serde_json::json;
use std::io::{self, Read};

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
}

pub async fn publish(server: &Server, publication: Publication) -> Result<(), Failure> {
    let payload = match &*publication.payload {
        STANDARD_INPUT => read_input()?,
        text => text.to_owned(),
    };
    let mut body = json!({
        "topic": publication.topic,
        "payload": payload,
        "qos": publication.qos,
        "retain": publication.retain,
    });
    if let Some(client_id) = publication.client {
        body["clientid"] = client_id.into();
    }
    let reply = server.post("/mqtt/publish", &body).await?;
    server.show_text(&reply, "ok")
}

fn read_input() -> io::Result<String> {
    let mut text = String::new();
    io::stdin()
        .lock()
        .take(INPUT_BYTES_MAX)
        .read_to_string(&mut text)?;
    Ok(text)
}
