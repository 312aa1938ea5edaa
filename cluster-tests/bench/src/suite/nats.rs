//! Stores messages in JetStream. It speaks as much of the text protocol of NATS as a publisher and a consumer need.

use std::io::Write;
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::flow::Wire;
use crate::suite::Failure;
use crate::suite::broker::Running;

/// The stream and its subject. The name is as long as the topics that RaftMQ gets.
pub(super) const NAME: &str = "small-0";
/// The subject of the replies to a lone client.
pub(super) const INBOX: &str = "r";

/// Adds the stream, with a replica on each server. Returns the address of its leader.
pub(super) async fn add_stream(running: &mut Running) -> Result<SocketAddr, Failure> {
    let servers = running.mqtt();
    let stream =
        json!({"name": NAME, "subjects": [NAME], "storage": "file", "num_replicas": servers.len()});
    let stream = stream.to_string();
    running
        .until(async || request(servers[0], "CREATE", &stream).await)
        .await?;
    await_stored(running, 0).await
}

/// Adds a durable consumer of the stream. It pushes its messages to the subject `name`, once a client subscribes to that.
pub(super) async fn add_consumer(running: &mut Running, name: &str) -> Result<(), Failure> {
    /// A repeat would fail the measurement.
    const REPEAT_AFTER_NS: u64 = 3_600_000_000_000;
    let server = running.mqtt()[0];
    let settings = json!({
        "durable_name": name, "deliver_subject": name, "ack_policy": "explicit", "ack_wait": REPEAT_AFTER_NS,
    });
    let consumer = json!({"stream_name": NAME, "config": settings}).to_string();
    let subject = format!("$JS.API.CONSUMER.DURABLE.CREATE.{NAME}.{name}");
    running
        .until(async || call(server, &subject, &consumer).await)
        .await?;
    Ok(())
}

/// Waits until each replica has exactly `count` messages. Returns the address of the stream's leader.
pub(super) async fn await_stored(running: &mut Running, count: u64) -> Result<SocketAddr, Failure> {
    let servers = running.mqtt();
    let leader = running
        .until(async || leader_with(servers[0], count).await)
        .await?;
    Ok(*servers.get(leader).ok_or("an unknown server leads")?)
}

/// The index of the stream's leader, if the stream has `count` messages and no replica lags.
async fn leader_with(server: SocketAddr, count: u64) -> Result<usize, Failure> {
    let info = request(server, "INFO", "").await?;
    if info["config"]["num_replicas"] == 1 && info["state"]["messages"] == count {
        return Ok(0);
    }
    let is_current = |replica: &Value| replica["current"] == true && replica["lag"].is_null();
    let replicas = info["cluster"]["replicas"].as_array();
    let is_stored = info["state"]["messages"] == count
        && replicas.is_some_and(|replicas| replicas.iter().all(is_current));
    let leader = info["cluster"]["leader"].as_str().filter(|_| is_stored);
    let missing = || format!("JetStream does not have {count} messages on all servers: {info}");
    Ok(leader.ok_or_else(missing)?.parse()?)
}

/// Calls the API of JetStream for the stream.
async fn request(server: SocketAddr, verb: &str, body: &str) -> Result<Value, Failure> {
    call(server, &format!("$JS.API.STREAM.{verb}.{NAME}"), body).await
}

async fn call(server: SocketAddr, subject: &str, body: &str) -> Result<Value, Failure> {
    let mut wire = connect(server, INBOX).await?;
    publish(subject, INBOX, body.as_bytes(), &mut wire.output);
    let mut answer = Value::Null;
    while answer.is_null() {
        wire.flush().await?;
        wire.fill().await?;
        replies(&mut wire, |reply| {
            answer = serde_json::from_slice(reply)?;
            Ok(())
        })?;
    }
    match answer.get("error") {
        Some(error) => Err(format!("{subject}: {error}").into()),
        None => Ok(answer),
    }
}

pub(super) async fn connect(server: SocketAddr, inbox: &str) -> Result<Wire, Failure> {
    let mut wire = Wire::open(server).await?;
    wire.output = format!("CONNECT {{\"verbose\":false}}\r\nSUB {inbox} 1\r\n").into();
    wire.flush().await?;
    Ok(wire)
}

/// Appends a message that asks for a reply.
pub(super) fn publish(subject: &str, inbox: &str, payload: &[u8], output: &mut Vec<u8>) {
    let _ = write!(output, "PUB {subject} {inbox} {}\r\n", payload.len());
    output.extend_from_slice(payload);
    output.extend_from_slice(b"\r\n");
}

/// Passes each complete reply of the input to `handle`. Replies are JSON objects on one line, below their `MSG` line.
pub(super) fn replies(
    wire: &mut Wire,
    mut handle: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let end = wire.input.iter().rposition(|byte| *byte == b'\n');
    let end = end.map_or(0, |last| last + 1);
    for line in wire.input[..end].split(|byte| *byte == b'\n') {
        match line {
            [b'{', ..] => handle(line)?,
            b"PING\r" => wire.output.extend_from_slice(b"PONG\r\n"),
            [b'-', ..] => return Err(format!("nats-server: {}", line.escape_ascii()).into()),
            _ => {}
        }
    }
    wire.input.drain(..end);
    Ok(())
}

/// Passes the payload of each complete message of a consumer to `handle`, and acknowledges it.
pub(super) fn deliveries(
    wire: &mut Wire,
    mut handle: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut used = 0;
    while let Some(length) = wire.input[used..].iter().position(|byte| *byte == b'\n') {
        let line = std::str::from_utf8(&wire.input[used..used + length])?;
        let mut end = used + length + 1;
        match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
            ["MSG", _subject, _subscription, reply, bytes] => {
                let with_line_end = bytes.parse::<usize>()? + 2;
                let Some(payload) = wire.input.get(end..end + with_line_end) else {
                    break;
                };
                handle(&payload[..with_line_end - 2])?;
                let _ = write!(wire.output, "PUB {reply} 0\r\n\r\n");
                end += with_line_end;
            }
            ["PING"] => wire.output.extend_from_slice(b"PONG\r\n"),
            ["INFO", ..] => {}
            _ => return Err(format!("nats-server: {line}").into()),
        }
        used = end;
    }
    wire.input.drain(..used);
    Ok(())
}

/// A refusal begins with the field `error`.
pub(super) fn check_acknowledgement(reply: &[u8]) -> Result<(), Failure> {
    match reply.starts_with(b"{\"stream\"") {
        true => Ok(()),
        false => Err(format!("JetStream refused a message: {}", reply.escape_ascii()).into()),
    }
}
