//! The HTTP client of one connector. It contacts only the server of the URL: no proxy and no redirect.

use crate::settings::{HEADER, QUERY, Settings, header_name};
use crate::{answer, body};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_connector_api::{Failure, Message, Secret, Setup, tls};
use reqwest::Client;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use std::net::IpAddr;

pub(crate) struct Endpoint {
    client: Client,
    /// Its URL has the secret parameters.
    settings: Settings,
    /// Scheme, host and port, for errors. A path can be a secret.
    server: String,
    /// Its secrets include their encoded forms.
    setup: Setup,
}

impl Endpoint {
    pub(crate) fn new(setup: &Setup) -> Result<Self, Failure> {
        let mut settings = Settings::read(&setup.definition).map_err(Failure::Misconfigured)?;
        let mut setup = setup.clone();
        add_encoded_secrets(&mut setup, &mut settings);
        let headers = headers(&setup, &settings).map_err(Failure::Misconfigured)?;
        let tls = (settings.url.scheme() == "https").then(|| tls::client_config(&setup.definition));
        let builder = raftmq_http_client::builder(headers, tls.transpose()?);
        Ok(Self {
            client: raftmq_http_client::build(builder).map_err(Failure::Misconfigured)?,
            server: settings.url.origin().ascii_serialization(),
            settings,
            setup,
        })
    }

    /// A remark if secrets leave the machine without TLS.
    pub(crate) fn warning(&self) -> Option<String> {
        let url = &self.settings.url;
        let host = url.host_str()?.trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        (url.scheme() == "http" && !is_local && !self.setup.secrets.is_empty())
            .then(|| "the secrets travel without encryption; use https://".into())
    }

    pub(crate) async fn post(&self, messages: &[Message<'_>]) -> Result<(), Failure> {
        let body = self.settings.format.write(messages, self.settings.payload);
        let body = body.map_err(|error| Failure::BadMessage {
            index: None,
            reason: error.to_string(),
        })?;
        let request = self.client.post(self.settings.url.clone());
        let request = request.header("idempotency-key", body::idempotency_key(&body));
        let response = request.body(body).send().await;
        let response = response.map_err(|error| {
            let is_unsent = error.is_connect();
            let failure = Failure::of_connection(&self.server, &error.without_url());
            if is_unsent {
                failure.before_sending()
            } else {
                failure
            }
        })?;
        let (status, pause) = (response.status(), answer::asked_pause(&response));
        let text = answer::beginning_of(response).await;
        match status.is_success() {
            true => Ok(()),
            false => Err(answer::failure(
                &self.server,
                status,
                pause,
                &self.setup.hide_secrets(&text),
            )),
        }
    }
}

/// Adds the secrets `basic` and `encoded_query`, so that an answer that quotes the request shows neither.
fn add_encoded_secrets(setup: &mut Setup, settings: &mut Settings) {
    let public_bytes = settings.url.query().map_or(0, str::len);
    for (name, value) in &setup.secrets {
        if let Some(name) = name.strip_prefix(QUERY) {
            settings
                .url
                .query_pairs_mut()
                .append_pair(name, value.expose());
        }
    }
    let query = settings
        .url
        .query()
        .and_then(|query| query.get(public_bytes..));
    if let Some(query) = query.filter(|query| !query.is_empty()) {
        setup.secrets.insert(
            "encoded_query".into(),
            Secret::new(query.trim_start_matches('&')),
        );
    }
    let (username, password) = (settings.username.as_deref(), setup.secret("password"));
    if username.or(password).is_some() {
        let pair = format!("{}:{}", username.unwrap_or(""), password.unwrap_or(""));
        setup
            .secrets
            .insert("basic".into(), Secret::new(BASE64_STANDARD.encode(pair)));
    }
}

fn headers(setup: &Setup, settings: &Settings) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static(settings.format.content_type()),
    );
    for (name, secret) in &setup.secrets {
        let (header, prefix) = match (name.as_str(), name.strip_prefix(HEADER)) {
            ("basic", _) => (AUTHORIZATION, "Basic "),
            ("token", _) => (AUTHORIZATION, "Bearer "),
            (_, Some(header)) => (header_name(header)?, ""),
            _ => continue,
        };
        let mut value = HeaderValue::from_str(&format!("{prefix}{}", secret.expose().trim()))
            .map_err(|_| format!("the secret {name} has a line break or a control character"))?;
        value.set_sensitive(true);
        headers.insert(header, value);
    }
    Ok(headers)
}
