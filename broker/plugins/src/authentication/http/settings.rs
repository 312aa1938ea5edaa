//! The plugin's file, and the defaults of each dialect.

use super::{
    answer::AnswerParser, go_auth::ResponseMode, placeholders::EmptyAttributes,
    request::RequestSettings,
};
use crate::loader::http_client::without_values;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{AUTHENTICATION_TIME_MAX, Mistake, file};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

/// Stands for "as long as the connection". It is short enough to be added to any instant.
pub(super) const FOR_EVER: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The broker for which the server was written.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Dialect {
    Rmqtt,
    Emqx5,
    #[serde(rename = "go-auth")]
    GoAuth,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct File {
    pub dialect: Dialect,
    http_timeout: String,
    pub http_headers: BTreeMap<String, String>,
    disconnect_if_pub_rejected: Option<bool>,
    disconnect_if_expiry: Option<bool>,
    pub deny_if_error: bool,
    pub fall_through: bool,
    allow_any_text: Option<bool>,
    pub tls_ca: Option<PathBuf>,
    pub http_auth_req: Option<RequestSettings>,
    pub http_acl_req: Option<RequestSettings>,
    /// Only go-auth reads it.
    http_super_req: Option<toml::Value>,
    response_mode: Option<ResponseMode>,
    acl_cache_time: Option<String>,
    acl_grace_time: String,
    pub acl_ignore_status_500: bool,
    pub topic_prefix: String,
    allow_empty_attributes: bool,
}

impl Default for File {
    fn default() -> Self {
        Self {
            dialect: Dialect::Rmqtt,
            http_timeout: "5s".into(),
            http_headers: BTreeMap::new(),
            disconnect_if_pub_rejected: None,
            disconnect_if_expiry: None,
            deny_if_error: true,
            fall_through: false,
            allow_any_text: None,
            tls_ca: None,
            http_auth_req: None,
            http_acl_req: None,
            http_super_req: None,
            response_mode: None,
            acl_cache_time: None,
            acl_grace_time: "5m".into(),
            acl_ignore_status_500: false,
            topic_prefix: String::new(),
            allow_empty_attributes: false,
        }
    }
}

impl File {
    pub fn check(&self) -> Result<(), Mistake> {
        self.timeout()?;
        if self.http_auth_req.is_none()
            && (self.http_acl_req.is_none() || !self.topic_prefix.is_empty())
        {
            return Err(Mistake::new("url", "it is missing").within("http_auth_req"));
        }
        if self.response_mode.is_some() && self.dialect != Dialect::GoAuth {
            return Err(Mistake::new(
                "response_mode",
                "it needs dialect = \"go-auth\"",
            ));
        }
        if self.superuser_request()?.is_some() && self.http_acl_req.is_none() {
            return Err(Mistake::new("http_super_req", "it needs http_acl_req"));
        }
        Ok(())
    }

    /// A server for EMQX relies on its `expire_at`.
    pub fn disconnects_expired(&self) -> bool {
        self.disconnect_if_expiry
            .unwrap_or(self.dialect == Dialect::Emqx5)
    }

    /// EMQX and mosquitto only drop a denied message.
    pub fn disconnects_publishers(&self) -> bool {
        self.disconnect_if_pub_rejected
            .unwrap_or(self.dialect == Dialect::Rmqtt)
    }

    fn allows_any_text(&self, compatibility: Compatibility) -> bool {
        self.dialect == Dialect::Rmqtt
            && self
                .allow_any_text
                .unwrap_or(compatibility == Compatibility::Rmqtt)
    }

    pub fn empty_attributes(&self) -> EmptyAttributes {
        match self.allow_empty_attributes {
            true => EmptyAttributes::Allowed,
            false => EmptyAttributes::Refused,
        }
    }

    pub fn timeout(&self) -> Result<Duration, Mistake> {
        let wrong = |problem: String| Mistake::new("http_timeout", problem);
        let timeout = file::duration(&self.http_timeout).map_err(wrong)?;
        match timeout.is_zero() {
            true => Err(wrong("out of range: at least 1ms".into())),
            false => Ok(timeout.min(AUTHENTICATION_TIME_MAX)),
        }
    }

    pub fn reader(&self, compatibility: Compatibility) -> AnswerParser {
        AnswerParser {
            compatibility,
            dialect: self.dialect,
            allows_any_text: self.allows_any_text(compatibility),
            response_mode: self.response_mode.unwrap_or_default(),
        }
    }

    pub fn superuser_request(&self) -> Result<Option<RequestSettings>, Mistake> {
        let table = self
            .http_super_req
            .clone()
            .filter(|_| self.dialect == Dialect::GoAuth);
        table.map(toml::Value::try_into).transpose().map_err(|_| {
            Mistake::new(
                "http_super_req",
                "it needs a url, and takes a method and headers",
            )
        })
    }

    /// Of the three brokers, only EMQX caches by default.
    fn cache_time_text(&self) -> &str {
        self.acl_cache_time
            .as_deref()
            .unwrap_or(match self.dialect {
                Dialect::Emqx5 => "1m",
                Dialect::Rmqtt | Dialect::GoAuth => "0s",
            })
    }

    pub fn cache_time(&self) -> Result<Duration, Mistake> {
        duration("acl_cache_time", self.cache_time_text())
    }

    pub fn grace_time(&self) -> Result<Duration, Mistake> {
        duration("acl_grace_time", &self.acl_grace_time)
    }

    pub fn shown(&self, compatibility: Compatibility) -> Value {
        json!({
            "dialect": self.dialect,
            "http_timeout": self.http_timeout,
            "http_headers": without_values(&self.http_headers),
            "disconnect_if_pub_rejected": self.disconnects_publishers(),
            "disconnect_if_expiry": self.disconnects_expired(),
            "deny_if_error": self.deny_if_error,
            "fall_through": self.fall_through,
            "allow_any_text": self.allows_any_text(compatibility),
            "tls_ca": self.tls_ca,
            "http_auth_req": self.http_auth_req.as_ref().map(RequestSettings::shown),
            "http_acl_req": self.http_acl_req.as_ref().map(RequestSettings::shown),
            "http_super_req": self.superuser_request().ok().flatten().as_ref().map(RequestSettings::shown),
            "response_mode": self.response_mode,
            "acl_cache_time": self.cache_time_text(),
            "acl_grace_time": self.acl_grace_time,
            "acl_ignore_status_500": self.acl_ignore_status_500,
            "topic_prefix": self.topic_prefix,
            "allow_empty_attributes": self.allow_empty_attributes,
        })
    }
}

fn duration(setting: &str, text: &str) -> Result<Duration, Mistake> {
    let duration = file::duration(text).map_err(|problem| Mistake::new(setting, problem))?;
    Ok(duration.min(FOR_EVER))
}
