//! Builds the HTTP request that authenticates a client.

use super::Dialect;
use crate::loader::http_client::{
    self, Connections, Trust, read_headers, shown_url, without_values,
};
use raftmq_plugin_api::{Credentials, Mistake, placeholder};
use reqwest::{Client, RequestBuilder, Url, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::Path, time::Duration};

const IDLE_CONNECTIONS_MAX: usize = 16;
/// How long an idle connection stays open.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

const EMQX_PLACEHOLDERS: [(&str, Option<&str>); 5] = [
    ("${clientid}", Some("%c")),
    ("${username}", Some("%u")),
    ("${password}", Some("%P")),
    ("${peerhost}", Some("%a")),
    ("${peerport}", Some("%p")),
];

/// `http_auth_req`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RequestSettings {
    url: String,
    #[serde(default, deserialize_with = "raftmq_plugin_api::file::word")]
    method: Method,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    params: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Method {
    Get,
    #[default]
    Post,
    Put,
}

/// How the request carries its parameters.
#[derive(Clone, Copy)]
enum Parameters {
    Query,
    Form,
    Json,
}

/// Builds requests and owns the connection pool.
pub(super) struct Asker {
    client: Client,
    method: reqwest::Method,
    url: Url,
    parameters: Parameters,
    values: BTreeMap<String, String>,
}

impl RequestSettings {
    /// The server's name for logs and findings.
    pub fn server_name(&self) -> String {
        http_client::server_name(&self.url)
    }

    /// The settings without possible secrets: header and parameter values, and the URL's credentials and query.
    pub fn shown(&self) -> Value {
        json!({
            "url": shown_url(&self.url),
            "method": self.method,
            "headers": without_values(&self.headers),
            "params": self.params.keys().collect::<Vec<_>>(),
        })
    }

    /// The parameters with the plugin's own placeholders.
    fn values(&self, dialect: Dialect) -> Result<BTreeMap<String, String>, Mistake> {
        let mut values = self.params.clone();
        if dialect == Dialect::Rmqtt {
            return Ok(values);
        }
        for value in values.values_mut() {
            *value = placeholder::filled(value, &EMQX_PLACEHOLDERS).unwrap_or_default();
        }
        if values
            .values()
            .chain(self.headers.values())
            .chain([&self.url])
            .any(|text| text.contains("${"))
        {
            let known = EMQX_PLACEHOLDERS.map(|(name, _)| name).join(", ");
            return Err(Mistake::new(
                "params",
                format!("only params can have placeholders, and only {known}"),
            ));
        }
        Ok(values)
    }

    fn parameters(&self, dialect: Dialect) -> Result<Parameters, Mistake> {
        let is_content_type =
            |(name, _): &(&String, &String)| name.eq_ignore_ascii_case("content-type");
        let content_type = self.headers.iter().find(is_content_type);
        let essence = content_type.and_then(|(_, value)| value.split(';').next());
        match (self.method, essence.map(str::trim)) {
            (Method::Get, _) => Ok(Parameters::Query),
            (_, None) if dialect == Dialect::Emqx5 => Ok(Parameters::Json),
            (_, None | Some("application/x-www-form-urlencoded")) => Ok(Parameters::Form),
            (_, Some("application/json")) => Ok(Parameters::Json),
            _ => Err(Mistake::new(
                "headers",
                "the content type is neither application/x-www-form-urlencoded nor application/json",
            )),
        }
    }
}

impl Asker {
    /// `more` holds additional headers for every request. `authorities` is the CA file for an HTTPS server.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn new(
        settings: &RequestSettings,
        more: &BTreeMap<String, String>,
        authorities: Option<&Path>,
        timeout: Duration,
        dialect: Dialect,
    ) -> Result<Asker, Mistake> {
        let within_request = |mistake: Mistake| mistake.within("http_auth_req");
        let mut headers = read_headers(more).map_err(|m| m.within("http_headers"))?;
        let own = read_headers(&settings.headers);
        headers.extend(own.map_err(|m| within_request(m.within("headers")))?);
        // The encoding of the body sets the content type.
        headers.remove(CONTENT_TYPE);
        let url = http_client::server_url(&settings.url);
        let url = url.map_err(|problem| within_request(Mistake::new("url", problem)))?;
        let client = http_client::client(&Connections {
            headers,
            timeout,
            idle_max: IDLE_CONNECTIONS_MAX,
            idle_time_max: IDLE_TIME_MAX,
            trust: Trust::of("rmqtt-auth-http", [&url], authorities)?,
        })
        .map_err(|problem| Mistake::new("http_auth_req", problem))?;
        Ok(Asker {
            client,
            method: match settings.method {
                Method::Get => reqwest::Method::GET,
                Method::Post => reqwest::Method::POST,
                Method::Put => reqwest::Method::PUT,
            },
            url,
            parameters: settings.parameters(dialect).map_err(within_request)?,
            values: settings.values(dialect).map_err(within_request)?,
        })
    }

    /// Builds the request for this client.
    pub fn request(&self, about: &Credentials) -> RequestBuilder {
        let values = self.filled(about);
        let request = self.client.request(self.method.clone(), self.url.clone());
        match self.parameters {
            Parameters::Query => request.query(&values),
            Parameters::Form => request.form(&values),
            Parameters::Json => request.json(&values),
        }
    }

    fn filled(&self, about: &Credentials) -> BTreeMap<&str, String> {
        let ip = about.peer.ip().to_canonical().to_string();
        let port = about.peer.port().to_string();
        let protocol = about.protocol_version.to_string();
        let password = about.password.as_deref().unwrap_or_default();
        let password = String::from_utf8_lossy(password);
        // A value that the client did not send becomes an empty string.
        let values = [
            ("%c", Some(&*about.client_id)),
            ("%u", Some(about.user_name.as_deref().unwrap_or_default())),
            ("%P", Some(&*password)),
            ("%a", Some(&*ip)),
            ("%p", Some(&*port)),
            ("%r", Some(&*protocol)),
        ];
        let fill = |text: &str| placeholder::filled(text, &values).unwrap_or_default();
        let all = self.values.iter();
        all.map(|(name, text)| (&**name, fill(text))).collect()
    }
}
