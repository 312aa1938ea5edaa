//! A reader of the cluster's event stream, `GET /api/v1/tail`.

use std::net::SocketAddr;
use std::time::Duration;

use reqwest::{Client, Response};
use serde_json::Value;

use crate::wait::within;

/// An open stream of events.
pub struct Tail {
    response: Response,
    text: String,
}

impl Tail {
    /// Opens the stream of the node at `address`; `query` is empty or begins with `?`.
    ///
    /// # Panics
    /// When the answer is not 200.
    pub async fn open(address: SocketAddr, query: &str) -> Self {
        Self::of(address, &format!("/tail{query}"), None).await
    }

    /// Opens any stream of events; `path` is below `/api/v1`.
    ///
    /// # Panics
    /// When the answer is not 200.
    pub async fn of(address: SocketAddr, path: &str, token: Option<&str>) -> Self {
        // No timeout: a stream has no end.
        let client = Client::builder()
            .no_proxy()
            .build()
            .expect("an HTTP client");
        let mut request = client.get(format!("http://{address}/api/v1{path}"));
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let response = request.send().await.expect("an answer");
        assert_eq!(response.status(), 200);
        Self {
            response,
            text: String::new(),
        }
    }

    /// As [`Tail::open`], and waits until the stream is listening to `nodes` nodes.
    ///
    /// # Panics
    /// On timeout.
    pub async fn listening(address: SocketAddr, query: &str, nodes: usize) -> Self {
        let mut tail = Self::open(address, query).await;
        for _ in 0..nodes {
            tail.until("listening", crate::SOON, |event| {
                event["event"] == "listening"
            })
            .await;
        }
        tail
    }

    /// The next event; `None`: the stream has ended.
    ///
    /// # Panics
    /// When none came before the deadline, or it cannot be read.
    pub async fn next(&mut self, deadline: Duration) -> Option<Value> {
        within("an event", deadline, self.read()).await
    }

    async fn read(&mut self) -> Option<Value> {
        loop {
            if let Some((block, rest)) = self.text.split_once("\n\n") {
                let data = block.lines().find_map(|line| line.strip_prefix("data: "));
                let event = data.map(|data| serde_json::from_str(data).expect("JSON"));
                self.text = rest.to_owned();
                if event.is_some() {
                    return event;
                }
                continue;
            }
            let chunk = self.response.chunk().await.ok().flatten()?;
            self.text += &String::from_utf8_lossy(&chunk);
        }
    }

    /// Returns the next event that satisfies the condition.
    ///
    /// # Panics
    /// On timeout, or when the stream ends.
    pub async fn until(
        &mut self,
        what: &str,
        deadline: Duration,
        fulfils: impl Fn(&Value) -> bool,
    ) -> Value {
        let found = async {
            loop {
                let event = self.read().await.expect("the stream goes on");
                if fulfils(&event) {
                    return event;
                }
            }
        };
        within(what, deadline, found).await
    }
}
