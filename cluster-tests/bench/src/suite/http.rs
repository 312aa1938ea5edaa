//! Requests to the HTTP API of a node.

use std::net::SocketAddr;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Failure;

/// The body of a successful response.
pub(super) async fn get(node: SocketAddr, path: &str) -> Result<String, Failure> {
    request(node, "GET", path, "\r\n").await
}

/// Sends JSON, and returns the body of a successful response.
pub(crate) async fn post(node: SocketAddr, path: &str, body: &Value) -> Result<String, Failure> {
    send(node, "POST", path, body).await
}

/// The body of a successful response.
pub(super) async fn delete(node: SocketAddr, path: &str) -> Result<String, Failure> {
    request(node, "DELETE", path, "\r\n").await
}

/// Like [`post`], with any method.
pub(super) async fn send(
    node: SocketAddr,
    method: &str,
    path: &str,
    body: &Value,
) -> Result<String, Failure> {
    let body = body.to_string();
    let length = body.len();
    let rest = format!("Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}");
    request(node, method, path, &rest).await
}

/// `rest` has further headers, the empty line, and the body.
async fn request(
    node: SocketAddr,
    method: &str,
    path: &str,
    rest: &str,
) -> Result<String, Failure> {
    let mut stream = TcpStream::connect(node).await?;
    // With HTTP/1.0 the response ends with the connection.
    let request = format!("{method} {path} HTTP/1.0\r\nHost: {node}\r\n{rest}");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await?;
    let answer = String::from_utf8(answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("no HTTP answer")?;
    match head.split(' ').nth(1) {
        Some("200" | "201") => Ok(body.into()),
        _ => Err(format!(
            "{path}: {}: {body}",
            head.lines().next().unwrap_or_default()
        )
        .into()),
    }
}

/// The cluster as a node sees it.
pub(super) async fn cluster(node: SocketAddr) -> Result<Value, Failure> {
    Ok(serde_json::from_str(&get(node, "/api/v1/cluster").await?)?)
}
