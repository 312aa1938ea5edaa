//! HTTP requests to a node: errors with their remedy, warnings about incomplete responses, and pagination.

use super::{
    Extent, Failure, Format, Parameters, choice,
    encoding::{pairs, query},
    missing_nodes,
    output::{json_line, print, printable, warn},
};
use raftmq_api::client::{Client, Incoming, Reply};
use raftmq_api_types::ErrorBody;
use serde::Deserialize;
use serde_json::Value;

const BASE: &str = "/api/v1";
/// The header with the `_cursor` value of the next page.
const NEXT_CURSOR: &str = "x-next-cursor";
const UNREACHABLE_NODES: &str = "x-unreachable-nodes";
const IGNORED_PARAMETERS: &str = "x-ignored-parameters";
const TOTAL_COUNT: &str = "x-total-count";

/// The target node and the output format.
#[derive(Clone)]
pub struct Server {
    client: Client,
    /// All nodes that `--url` names.
    candidates: Vec<Client>,
    format: Format,
}

/// The methods that the commands use.
#[derive(Clone, Copy, Debug)]
pub enum Verb {
    Get,
    Put,
    Delete,
}

impl Server {
    /// The first of the nodes that is ready, or else the first that answers.
    pub async fn choose(candidates: Vec<Client>, format: Format) -> Result<Server, Failure> {
        Ok(Server {
            client: choice::choose(candidates.clone()).await?,
            candidates,
            format,
        })
    }

    /// Chooses among the same nodes again, after this one has failed.
    pub async fn choose_again(&self) -> Result<Server, Failure> {
        Server::choose(self.candidates.clone(), self.format).await
    }

    /// The same node, whose requests carry this `Idempotency-Key`, or none.
    pub fn with_key(&self, key: Option<String>) -> Server {
        Server {
            client: self.client.clone().with_key(key),
            ..self.clone()
        }
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// The node's address.
    pub fn url(&self) -> &str {
        self.client.url()
    }

    /// GET of a path outside of `/api/v1`, whatever its status. Needs no token.
    pub async fn probe(&self, path: &str) -> Result<Reply, Failure> {
        Ok(self.client.get(path).await?)
    }

    /// GET of a path below `/api/v1`, whatever its status.
    pub async fn try_get(&self, path: &str) -> Result<Reply, Failure> {
        self.probe(&format!("{BASE}{path}")).await
    }

    /// GET, DELETE or PUT without a body, of a path below `/api/v1`.
    pub async fn ask(&self, verb: Verb, path: &str) -> Result<Reply, Failure> {
        let method = match verb {
            Verb::Get => "GET",
            Verb::Put => "PUT",
            Verb::Delete => "DELETE",
        };
        self.send(method, path, None).await
    }

    /// POST of JSON.
    pub async fn post(&self, path: &str, body: &Value) -> Result<Reply, Failure> {
        self.send("POST", path, Some(body.to_string().into_bytes()))
            .await
    }

    /// POST of JSON, as one of many. Waits up to a minute for the node's rate limit.
    pub async fn post_patiently(&self, path: &str, body: &Value) -> Result<Reply, Failure> {
        self.post_text_patiently(path, &body.to_string()).await
    }

    /// As [`Server::post_patiently`], for JSON that is already text.
    pub async fn post_text_patiently(&self, path: &str, body: &str) -> Result<Reply, Failure> {
        let reply = self.try_patiently("POST", path, Some(body)).await?;
        match reply.status {
            200..=299 => Ok(reply),
            _ => Err(self.refusal(&reply)),
        }
    }

    /// A request below `/api/v1`, whatever its status. Waits up to a minute for the node's rate limit.
    pub async fn try_patiently(
        &self,
        method: &str,
        path: &str,
        body: Option<&str>,
    ) -> Result<Reply, Failure> {
        let (url, mut pauses) = (format!("{BASE}{path}"), 0..60);
        loop {
            let method = method.parse().map_err(|_| unreadable("the method"))?;
            let reply = self.client.send(method, &url, body.map(Into::into)).await?;
            if reply.status != 429 || pauses.next().is_none() {
                return Ok(reply);
            }
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    }

    /// PATCH of JSON.
    pub async fn patch(&self, path: &str, body: &Value) -> Result<Reply, Failure> {
        self.send("PATCH", path, Some(body.to_string().into_bytes()))
            .await
    }

    /// PUT of JSON.
    pub async fn put(&self, path: &str, body: &Value) -> Result<Reply, Failure> {
        self.send("PUT", path, Some(body.to_string().into_bytes()))
            .await
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Reply, Failure> {
        let method = method.parse().map_err(|_| unreadable("the method"))?;
        let path = format!("{BASE}{path}");
        let reply = self.client.send(method, &path, body).await?;
        match reply.status {
            200..=299 => Ok(reply),
            _ => Err(self.refusal(&reply)),
        }
    }

    /// GET with a streaming response.
    pub async fn follow(&self, path: &str) -> Result<Incoming, Failure> {
        let method = "GET".parse().map_err(|_| unreadable("the method"))?;
        let incoming = self
            .client
            .open(method, &format!("{BASE}{path}"), None)
            .await?;
        match incoming.status() {
            200..=299 => Ok(incoming),
            _ => Err(self.refusal(&incoming.collect().await?)),
        }
    }

    /// Explains an answer whose status is not a success.
    pub fn refusal(&self, reply: &Reply) -> Failure {
        let location = reply.header("location");
        match (reply.status, self.client.has_token()) {
            (401, false) => Failure::Refused(TOKEN_MISSING.to_owned()),
            (401, true) => Failure::Refused(TOKEN_WRONG.to_owned()),
            (status, _) => refused(status, location, &reply.body),
        }
    }

    /// GET of JSON.
    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        let reply = self.ask(Verb::Get, path).await?;
        warn_of_gaps(&reply);
        json(&reply)
    }

    /// GET of an array; with [`Extent::All`] of all its pages.
    pub async fn rows(
        &self,
        path: &str,
        parameters: &Parameters,
        extent: Extent,
    ) -> Result<Vec<Value>, Failure> {
        let mut rows = Vec::new();
        let mut cursor = None;
        loop {
            let mut page: Vec<(&str, &str)> = pairs(parameters).collect();
            page.extend(cursor.as_deref().map(|cursor| ("_cursor", cursor)));
            let path = format!("{path}{}", query(page));
            let reply = self.ask(Verb::Get, &path).await?;
            warn_of_gaps(&reply);
            rows.extend(array(json(&reply)?)?);
            cursor = reply.header(NEXT_CURSOR).map(str::to_owned);
            match (&cursor, extent) {
                (None, _) => return Ok(rows),
                (Some(_), Extent::All) => {}
                (Some(_), Extent::OnePage) => {
                    warn(&more_than(rows.len(), reply.header(TOTAL_COUNT)));
                    return Ok(rows);
                }
            }
        }
    }

    /// The total number of rows in a list, or `None` if the node does not report it.
    pub async fn count(&self, path: &str, parameters: &Parameters) -> Result<Option<u64>, Failure> {
        let counted = [("_limit", "1"), ("_total", "true")];
        let query = query(pairs(parameters).chain(counted));
        let reply = self.ask(Verb::Get, &format!("{path}{query}")).await?;
        Ok(reply
            .header(TOTAL_COUNT)
            .and_then(|total| total.parse().ok()))
    }

    /// Prints a response as JSON, or formatted by `text`.
    pub fn show(&self, value: &Value, text: impl FnOnce(&Value) -> String) -> Result<(), Failure> {
        print(&match self.format {
            Format::Json => json_line(value),
            Format::Text => text(value),
        })
    }

    /// As [`Server::show`], for an answer whose numbers must keep all their digits.
    pub fn show_verbatim(&self, reply: &Reply, text: String) -> Result<(), Failure> {
        print(&match self.format {
            Format::Json => super::output::json(String::from_utf8_lossy(&reply.body).trim()) + "\n",
            Format::Text => text,
        })
    }

    /// As [`Server::show`]. Only text needs the type, so `--json` passes on the answers of every version.
    pub fn show_as<'a, T: Deserialize<'a>>(
        &self,
        value: &'a Value,
        text: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        print(&match self.format {
            Format::Json => json_line(value),
            Format::Text => text(&typed(value)?),
        })
    }

    /// Prints rows as JSON or as a table. In a table, warnings replace the rows of nodes that did not answer.
    pub fn show_rows<'a, T: Deserialize<'a>>(
        &self,
        rows: &'a [Value],
        text: impl FnOnce(&[T]) -> String,
    ) -> Result<(), Failure> {
        let (answers, warnings) = missing_nodes::split_missing(rows);
        warnings.iter().for_each(|warning| warn(warning));
        print(&match self.format {
            Format::Json => json_line(&rows.into()),
            Format::Text => text(&all_typed(answers)?),
        })
    }

    /// Prints an answer that is plain text: as a JSON string, or as `text`.
    pub fn show_text(&self, reply: &Reply, text: &str) -> Result<(), Failure> {
        let answer = String::from_utf8_lossy(&reply.body).into_owned();
        self.show(&Value::String(answer), |_| format!("{text}\n"))
    }
}

const TOKEN_MISSING: &str = "A token is needed: set RAFTMQ_TOKEN to the value of the node's setting http.bearer_token, or to one from 'raftmq ctl token add'. On a node, root needs none, and 'raftmq ctl -f FILE' takes it from a configuration file.";
const TOKEN_WRONG: &str = "The token was refused. RAFTMQ_TOKEN or --token has to be the value of the node's setting http.bearer_token, or one from 'raftmq ctl token add'.";

fn warn_of_gaps(reply: &Reply) {
    if let Some(names) = reply.header(IGNORED_PARAMETERS) {
        warn(&format!(
            "the node does not know these parameters and ignores them: {names}"
        ));
    }
    if let Some(nodes) = reply.header(UNREACHABLE_NODES) {
        warn(&missing_nodes::unreachable(nodes));
    }
}

fn more_than(rows: usize, total: Option<&str>) -> String {
    match total {
        Some(total) => format!("these are {rows} of {total} rows; --all prints all of them"),
        None => format!("there are more than these {rows} rows; --all prints all of them"),
    }
}

/// The message of the error body. A proxy may answer without one.
fn refused(status: u16, location: Option<&str>, body: &[u8]) -> Failure {
    let text = String::from_utf8_lossy(body);
    let json = serde_json::from_str(&text).unwrap_or_default();
    let message = Some(error_of(&json).message).filter(|it| !it.is_empty());
    Failure::Refused(match (message, location) {
        (Some(message), _) => printable(message),
        (None, Some(location)) => {
            let location = printable(location);
            format!(
                "the server answers {status} and names another address: {location}. Ask that one with --url"
            )
        }
        (None, None) if matches!(status, 502..=504) => format!(
            "a proxy answers {status}: none of the nodes behind it is ready. Ask a node itself with --url"
        ),
        (None, None) => {
            let text = printable(text.trim());
            format!("the server answers {status}, not as the HTTP API of a node does: {text}")
        }
    })
}

fn unreadable(what: &str) -> Failure {
    Failure::Unreadable(what.to_owned())
}

pub fn json(reply: &Reply) -> Result<Value, Failure> {
    serde_json::from_slice(&reply.body).map_err(|error| Failure::Unreadable(error.to_string()))
}

pub fn typed<'a, T: Deserialize<'a>>(answer: &'a Value) -> Result<T, Failure> {
    T::deserialize(answer).map_err(|error| Failure::Unreadable(error.to_string()))
}

pub fn all_typed<'a, T: Deserialize<'a>>(
    rows: impl IntoIterator<Item = &'a Value>,
) -> Result<Vec<T>, Failure> {
    rows.into_iter().map(typed).collect()
}

/// The code and the message of an error. Both are empty if the body is not the API's.
pub fn error_of(body: &Value) -> ErrorBody<'_> {
    typed(body).unwrap_or_default()
}

pub fn array(value: Value) -> Result<Vec<Value>, Failure> {
    match value {
        Value::Array(rows) => Ok(rows),
        _ => Err(unreadable("it is not an array")),
    }
}

#[cfg(test)]
pub fn sample<'a, T: Deserialize<'a>>(answer: &'a Value) -> T {
    typed(answer).expect("an answer of this type")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_quotes_the_server_or_describes_the_proxy_response() {
        let body = br#"{"code":"unknown_client","message":"There is no client 'a\nb'."}"#;
        let text = refused(404, None, body).to_string();
        assert_eq!(text, "There is no client 'a\\nb'.");
        let text = refused(404, None, b"<html>\n").to_string();
        assert!(text.contains("404") && text.contains("<html>"), "{text}");
        let text = refused(503, None, b"<html>\n").to_string();
        assert!(text.contains("Ask a node itself"), "{text}");
        let text = refused(301, Some("https://lb/api/v1/nodes"), b"").to_string();
        assert!(text.contains("https://lb/api/v1/nodes"), "{text}");
    }

    #[test]
    fn the_length_of_a_list_is_reported_if_it_is_known() {
        assert!(more_than(3, None).starts_with("there are more than these 3 rows"));
        assert!(more_than(3, Some("8")).starts_with("these are 3 of 8 rows"));
    }
}
