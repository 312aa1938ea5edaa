//! Builds the HTTP requests.

use super::{
    Dialect, File, go_auth,
    placeholders::{Facts, with_sample},
    window::REQUESTS_MAX,
};
use crate::loader::http_client::{self, Trust, read_headers, shown_url, without_values};
use raftmq_http_client::RepeatingClient;
use raftmq_plugin_api::{Mistake, Name};
use reqwest::{RequestBuilder, Url, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const IDLE_CONNECTIONS_MAX: usize = 16;

/// The question of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Login,
    Access,
    Superuser,
}

impl Purpose {
    fn setting(self) -> &'static str {
        match self {
            Purpose::Login => "http_auth_req",
            Purpose::Access => "http_acl_req",
            Purpose::Superuser => "http_super_req",
        }
    }
}

/// The table of one request.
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
    pub client: RepeatingClient,
    method: reqwest::Method,
    url: Url,
    /// The URL as written, if it has placeholders.
    url_template: Option<String>,
    dialect: Dialect,
    purpose: Purpose,
    parameters: Parameters,
    values: BTreeMap<String, String>,
}

impl RequestSettings {
    /// The server's name for logs and findings.
    pub fn server_name(&self) -> String {
        http_client::server_name(&self.url)
    }

    /// The settings without possible secrets: header and parameter values, and the URL's credentials and query.
    /// Whether a placeholder stands for the user name.
    pub fn has_name(&self, name: Name) -> bool {
        let mut texts = self.params.values().chain([&self.url]);
        texts.any(|text| {
            text.contains(name.short_placeholder()) || text.contains(name.long_placeholder())
        })
    }

    pub fn shown(&self) -> Value {
        json!({
            "url": shown_url(&self.url),
            "method": self.method,
            "headers": without_values(&self.headers),
            "params": self.params.keys().collect::<Vec<_>>(),
        })
    }

    fn check_placeholders(&self, dialect: Dialect, purpose: Purpose) -> Result<(), Mistake> {
        if dialect == Dialect::GoAuth && !self.params.is_empty() {
            return Err(Mistake::new(
                "params",
                "the parameters of go-auth are fixed",
            ));
        }
        if dialect != Dialect::Emqx5 {
            return Ok(());
        }
        for text in self.params.values() {
            with_sample(text, purpose, "").map_err(|problem| Mistake::new("params", problem))?;
        }
        if self.headers.values().any(|text| text.contains("${")) {
            return Err(Mistake::new(
                "headers",
                "only params and the url can have placeholders",
            ));
        }
        let server = |sample| {
            let url = with_sample(&self.url, purpose, sample)
                .and_then(|url| http_client::server_url(&url));
            url.map(|url| url.origin())
                .map_err(|problem| Mistake::new("url", problem))
        };
        match server("a")? == server("b")? {
            true => Ok(()),
            false => Err(Mistake::new(
                "url",
                "only its path and its query can have placeholders",
            )),
        }
    }

    fn parameters(&self, dialect: Dialect) -> Result<Parameters, Mistake> {
        let is_content_type =
            |(name, _): &(&String, &String)| name.eq_ignore_ascii_case("content-type");
        let content_type = self.headers.iter().find(is_content_type);
        let essence = content_type.and_then(|(_, value)| value.split(';').next());
        match (self.method, essence.map(str::trim)) {
            // go-auth sends a body even with GET.
            (Method::Get, _) if dialect != Dialect::GoAuth => Ok(Parameters::Query),
            (_, None) if dialect != Dialect::Rmqtt => Ok(Parameters::Json),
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
    /// # Errors
    /// A setting is invalid.
    pub fn new(
        file: &File,
        settings: &RequestSettings,
        purpose: Purpose,
    ) -> Result<Asker, Mistake> {
        let dialect = file.dialect;
        let within_request = |mistake: Mistake| mistake.within(purpose.setting());
        settings
            .check_placeholders(dialect, purpose)
            .map_err(within_request)?;
        let mut headers = read_headers(&file.http_headers).map_err(|m| m.within("http_headers"))?;
        let own = read_headers(&settings.headers);
        headers.extend(own.map_err(|m| within_request(m.within("headers")))?);
        // The encoding of the body sets the content type.
        headers.remove(CONTENT_TYPE);
        let url = http_client::server_url(&settings.url);
        let url = url.map_err(|problem| within_request(Mistake::new("url", problem)))?;
        let trust = Trust::of("rmqtt-auth-http", [&url], file.tls_ca.as_deref())?;
        // Requests about topics come all the time, and would use up the local ports.
        let idle_max = match purpose {
            Purpose::Login => IDLE_CONNECTIONS_MAX,
            Purpose::Access | Purpose::Superuser => REQUESTS_MAX,
        };
        let client = RepeatingClient::new(|| {
            http_client::builder(headers.clone(), &trust).pool_max_idle_per_host(idle_max)
        })
        .map_err(|problem| Mistake::new(purpose.setting(), problem))?;
        Ok(Asker {
            client,
            method: match settings.method {
                Method::Get => reqwest::Method::GET,
                Method::Post => reqwest::Method::POST,
                Method::Put => reqwest::Method::PUT,
            },
            url,
            parameters: settings.parameters(dialect).map_err(within_request)?,
            values: settings.params.clone(),
            url_template: Some(settings.url.clone())
                .filter(|url| dialect == Dialect::Emqx5 && url.contains("${")),
            dialect,
            purpose,
        })
    }

    /// `None` if the facts would mislead the server, which counts as its denial.
    pub fn request(&self, facts: &Facts<'_>) -> Option<RequestBuilder> {
        let values = match self.dialect {
            Dialect::GoAuth
                if self.purpose != Purpose::Login && go_auth::has_wildcard_in_name(facts) =>
            {
                return None;
            }
            Dialect::GoAuth => go_auth::parameters(facts, self.purpose),
            dialect => Value::from_iter(
                self.values
                    .iter()
                    .map(|(name, text)| (name, facts.parameter(text, dialect))),
            ),
        };
        self.request_with(facts, &values)
    }

    /// Like `request`, with other parameters.
    pub fn request_with(&self, facts: &Facts<'_>, values: &Value) -> Option<RequestBuilder> {
        let url = match &self.url_template {
            Some(template) => Url::parse(&facts.url(template)?).ok()?,
            None => self.url.clone(),
        };
        let request = self.client.pooled.request(self.method.clone(), url);
        Some(match self.parameters {
            Parameters::Query => request.query(values),
            Parameters::Form => request.form(values),
            Parameters::Json => request.json(values),
        })
    }
}
