//! The HTTP API as curl would use it.

use std::net::SocketAddr;
use std::time::Duration;

use reqwest::{Client, RequestBuilder};
use serde_json::Value;

use crate::bound;

/// Longer than a node waits for its peers (5 s). Only the methods `try_*` always give up after it, because their callers
/// poll, or ask a node that may be frozen. The others pass it to [`bound`].
const TIMEOUT: Duration = Duration::from_secs(8);

/// A change of the membership may have to wait for a new leader.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// One node's HTTP API.
#[derive(Clone)]
pub struct Http {
    base: String,
    client: Client,
    token: Option<String>,
    login: Option<(String, String)>,
    key: Option<String>,
    version: Option<String>,
    is_from_afar: bool,
}

/// An HTTP response.
#[derive(Debug, Clone)]
pub struct Answer {
    /// Status code.
    pub status: u16,
    /// Header lines, names in lower case.
    pub headers: Vec<(String, String)>,
    /// Body as text.
    pub body: String,
}

impl Answer {
    /// The value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self
            .headers
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// The body as JSON.
    ///
    /// # Panics
    /// When the body is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        self.try_json()
            .unwrap_or_else(|error| panic!("no JSON ({error}): {self:?}"))
    }

    /// The body as JSON.
    ///
    /// # Errors
    /// The body is not JSON.
    pub fn try_json(&self) -> Result<Value, String> {
        serde_json::from_str(&self.body).map_err(|error| error.to_string())
    }
}

impl Http {
    /// The API at this address.
    ///
    /// # Panics
    /// When no HTTP client could be made.
    #[must_use]
    pub fn new(address: SocketAddr) -> Self {
        // No pool: pooled connections would be stale after a node restarts.
        // No authorities: it speaks plain HTTP, and would read hundreds of files for each node.
        let client = Client::builder()
            .no_proxy()
            .tls_certs_only([])
            .pool_max_idle_per_host(0)
            .timeout(bound(TIMEOUT));
        Self {
            base: format!("http://{address}"),
            client: client.build().expect("an HTTP client"),
            token: None,
            login: None,
            key: None,
            version: None,
            is_from_afar: false,
        }
    }

    /// Sends this bearer token with every request.
    #[must_use]
    pub fn with_token(mut self, token: &str) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Sends the name and password of a user instead of a token.
    #[must_use]
    pub fn with_login(&self, user: &str, password: &str) -> Self {
        Self {
            login: Some((user.into(), password.into())),
            ..self.clone()
        }
    }

    /// Sends this `Idempotency-Key` with every request.
    #[must_use]
    pub fn with_key(&self, key: &str) -> Self {
        Self {
            key: Some(key.into()),
            ..self.clone()
        }
    }

    /// Sends this `If-Match` with every request.
    #[must_use]
    pub fn if_match(&self, version: &str) -> Self {
        Self {
            version: Some(version.into()),
            ..self.clone()
        }
    }

    /// Names a client on another machine in every request, as a proxy does.
    #[must_use]
    pub fn as_other_machine(&self) -> Self {
        Self {
            is_from_afar: true,
            ..self.clone()
        }
    }

    fn authorized(&self, mut request: RequestBuilder) -> RequestBuilder {
        if self.is_from_afar {
            request = request.header("x-forwarded-for", "192.0.2.1");
        }
        if let Some(version) = &self.version {
            request = request.header("if-match", version);
        }
        if let Some(key) = &self.key {
            request = request.header("idempotency-key", key);
        }
        if let Some((user, password)) = &self.login {
            return request.basic_auth(user, Some(password));
        }
        match &self.token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }

    fn get_request(&self, path: &str) -> RequestBuilder {
        self.authorized(self.client.get(format!("{}{path}", self.base)))
    }

    fn delete_request(&self, path: &str) -> RequestBuilder {
        self.authorized(self.client.delete(format!("{}{path}", self.base)))
    }

    /// GET.
    ///
    /// # Errors
    /// No answer came.
    pub async fn try_get(&self, path: &str) -> Result<Answer, String> {
        answer(self.get_request(path).timeout(TIMEOUT)).await
    }

    /// GET.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn get(&self, path: &str) -> Answer {
        answer(self.get_request(path))
            .await
            .unwrap_or_else(|error| panic!("GET {path}: {error}"))
    }

    /// GET of endless events. Only a refusal has its body.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn get_events(&self, path: &str) -> Answer {
        let response = self
            .get_request(path)
            .send()
            .await
            .unwrap_or_else(|error| panic!("GET {path}: {error}"));
        let status = response.status().as_u16();
        let body = match status {
            200 => String::new(),
            _ => response.text().await.expect("a body"),
        };
        Answer {
            status,
            headers: Vec::new(),
            body,
        }
    }

    /// GET of JSON with status 200.
    ///
    /// # Errors
    /// No answer, another status, or no JSON.
    pub async fn try_json(&self, path: &str) -> Result<Value, String> {
        let answer = self.try_get(path).await?;
        if answer.status != 200 {
            return Err(format!("GET {path}: {} {}", answer.status, answer.body));
        }
        answer.try_json()
    }

    /// GET of JSON with status 200.
    ///
    /// # Panics
    /// When there is no answer, another status, or no JSON.
    pub async fn json(&self, path: &str) -> Value {
        let answer = self.get(path).await;
        assert_eq!(answer.status, 200, "GET {path}: {}", answer.body);
        answer.json()
    }

    /// The paths of all GET endpoints that the API lists, with `{...}` for parameters. Excludes the endless ones.
    ///
    /// # Panics
    /// When there is no list.
    pub async fn get_endpoints(&self) -> Vec<String> {
        let list = self.json("/api/v1").await;
        let rows = list.as_array().expect("a list").iter();
        let gets = rows.filter(|row| row["method"] == "GET");
        let paths = gets.map(|row| row["path"].as_str().expect("a path").to_owned());
        paths
            .filter(|path| !["/tail", "/trace", "/messages"].contains(&path.as_str()))
            .collect()
    }

    /// POST of JSON.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn post(&self, path: &str, body: &Value) -> Answer {
        self.post_text(path, &body.to_string()).await
    }

    /// POST of arbitrary text with the JSON content type.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn post_text(&self, path: &str, body: &str) -> Answer {
        let request = self.authorized(self.client.post(format!("{}{path}", self.base)));
        let request = request
            .header("content-type", "application/json")
            .body(body.to_owned());
        answer(request)
            .await
            .unwrap_or_else(|error| panic!("POST {path}: {error}"))
    }

    /// HEAD.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn head(&self, path: &str) -> Answer {
        let request = self.authorized(self.client.head(format!("{}{path}", self.base)));
        answer(request)
            .await
            .unwrap_or_else(|error| panic!("HEAD {path}: {error}"))
    }

    /// PUT without a body.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn put(&self, path: &str) -> Answer {
        let request = self.authorized(self.client.put(format!("{}{path}", self.base)));
        answer(request)
            .await
            .unwrap_or_else(|error| panic!("PUT {path}: {error}"))
    }

    /// PUT of JSON.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn put_json(&self, path: &str, body: &Value) -> Answer {
        let request = self.authorized(self.client.put(format!("{}{path}", self.base)));
        let request = request
            .timeout(CHANGE_TIMEOUT)
            .header("content-type", "application/json")
            .body(body.to_string());
        answer(request)
            .await
            .unwrap_or_else(|error| panic!("PUT {path}: {error}"))
    }

    /// PATCH of JSON.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn patch(&self, path: &str, body: &Value) -> Answer {
        let request = self.authorized(self.client.patch(format!("{}{path}", self.base)));
        answer(request.body(body.to_string()))
            .await
            .unwrap_or_else(|error| panic!("PATCH {path}: {error}"))
    }

    /// DELETE.
    ///
    /// # Panics
    /// When no answer came.
    pub async fn delete(&self, path: &str) -> Answer {
        answer(self.delete_request(path))
            .await
            .unwrap_or_else(|error| panic!("DELETE {path}: {error}"))
    }

    pub(crate) async fn try_delete(&self, path: &str) -> Result<Answer, String> {
        answer(self.delete_request(path).timeout(TIMEOUT)).await
    }
}

async fn answer(request: RequestBuilder) -> Result<Answer, String> {
    let response = request.send().await.map_err(|error| format!("{error:?}"))?;
    let status = response.status().as_u16();
    let line = |(name, value): (&reqwest::header::HeaderName, &reqwest::header::HeaderValue)| {
        (
            name.as_str().to_owned(),
            String::from_utf8_lossy(value.as_bytes()).into_owned(),
        )
    };
    let headers = response.headers().iter().map(line).collect();
    let body = response
        .text()
        .await
        .map_err(|error| format!("{error:?}"))?;
    Ok(Answer {
        status,
        headers,
        body,
    })
}
