//! `rmqtt-auth-http`: asks the operator's HTTP server about logins, about topics, or about both.
//!
//! | module | concern |
//! | --- | --- |
//! | `settings` | the file |
//! | `login`, `answer` | `http_auth_req`, and its responses |
//! | `access` | `http_acl_req`, and its responses |
//! | `emqx`, `go_auth` | the parts of the other dialects |
//! | `request`, `placeholders` | build a request |
//! | `endpoint`, `health` | send it, and track outages |
//! | `pacer`, `window` | limit the requests in flight, and their time |

mod access;
mod answer;
mod emqx;
mod endpoint;
mod go_auth;
mod health;
mod login;
mod pacer;
mod placeholders;
mod request;
mod settings;
#[cfg(test)]
mod tests;
mod window;

use access::Authorizer;
use login::Verifier;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{
    AUTHENTICATION_TIME_MAX, Extensions, IgnoredSettings, Mistake, Name, Plugin, Prepared, file,
    ignored_settings,
};
use serde_json::Value;
use settings::{Dialect, File};
use std::sync::Arc;
use tokio::runtime::Handle;

pub(crate) struct AuthHttp {
    pub compatibility: Compatibility,
    pub allows_anonymous: bool,
}

const IGNORED: [IgnoredSettings; 2] = [
    IgnoredSettings {
        names: &["priority", "break_if_allow"],
        instead: "plugins that know clients are asked in the order of their names",
    },
    IgnoredSettings {
        names: &["http_retry"],
        instead: "the server is asked once, and deny_if_error decides if it does not answer",
    },
];

const ONLY_FOR_GO_AUTH: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &["http_super_req"],
    instead: "the setting makes no client a superuser; return \"superuser\" in the answer to http_auth_req",
}];

struct PreparedHttp {
    verifier: Option<Arc<Verifier>>,
    authorizer: Option<Arc<Authorizer>>,
    has_partial_grants: bool,
    /// The names that the access server is told.
    sent_names: Vec<Name>,
    ignored: Vec<String>,
    config: Value,
    differences: Vec<String>,
}

impl AuthHttp {
    /// Lists the ways in which RMQTT treats the configured server differently.
    fn differences(&self, text: &str, settings: &File) -> Vec<String> {
        if self.compatibility == Compatibility::Rmqtt
            || settings.dialect != Dialect::Rmqtt
            || settings.http_auth_req.is_none()
        {
            return Vec::new();
        }
        let render = |what: &str| Mistake::new("http_auth_req", what).render(text);
        let mut differences = vec![render(
            "only the answer allow accepts a client, and 4xx refuses it; RMQTT accepts it with each 2xx answer but deny \
             and ignore, and takes 4xx and 5xx for ignore",
        )];
        if self.allows_anonymous {
            differences.push(render(
                "the server is asked about clients without a user name, too, and may refuse them; RMQTT accepts them \
                 without asking while mqtt.allow_anonymous is true",
            ));
        }
        differences
    }
}

impl Plugin for AuthHttp {
    fn name(&self) -> &'static str {
        "rmqtt-auth-http"
    }

    fn description(&self) -> &'static str {
        "Authenticates clients by an HTTP server, which can also decide on their topics"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse_without(&IGNORED, text)?;
        let render = |mistake: Mistake| mistake.render(text);
        settings.check().map_err(render)?;
        // Plugins are prepared on the node's main runtime, at the start and by the HTTP API alike.
        let runtime = Handle::try_current().map_err(|error| error.to_string())?;
        let reader = settings.reader(self.compatibility);
        let is_go_auth = settings.dialect == Dialect::GoAuth;
        let is_sent = |name: &Name| {
            let request = settings.http_acl_req.as_ref();
            request.is_some_and(|request| is_go_auth || request.has_name(*name))
        };
        // go-auth has no rules in its logins, and decides on every topic as long as it answers.
        let tolerates_outage = settings.http_acl_req.is_some() && !settings.deny_if_error;
        Ok(Box::new(PreparedHttp {
            verifier: Verifier::new(&settings, reader, &runtime)
                .map_err(render)?
                .map(Arc::new),
            authorizer: Authorizer::new(&settings, reader, &runtime)
                .map_err(render)?
                .map(Arc::new),
            has_partial_grants: !is_go_auth || tolerates_outage,
            sent_names: Name::ALL.into_iter().filter(is_sent).collect(),
            ignored: match settings.dialect {
                Dialect::GoAuth => Vec::new(),
                _ => ignored_settings::remarks(text, &ONLY_FOR_GO_AUTH),
            },
            config: settings.shown(self.compatibility),
            differences: self.differences(text, &settings),
        }))
    }
}

impl Prepared for PreparedHttp {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn differences(&self) -> Vec<String> {
        self.differences.clone()
    }

    fn trouble(&self) -> Option<String> {
        let of_logins = self
            .verifier
            .iter()
            .filter_map(|verifier| verifier.trouble());
        let of_topics = self
            .authorizer
            .iter()
            .filter_map(|authorizer| authorizer.trouble());
        of_logins
            .chain(of_topics)
            .reduce(|first, second| format!("{first}; {second}"))
    }

    fn remarks(&self) -> Vec<String> {
        let timeout = self.config["http_timeout"].as_str().map(file::duration);
        let is_cut = matches!(timeout, Some(Ok(timeout)) if timeout > AUTHENTICATION_TIME_MAX);
        let remark = || "http_timeout: a client waits for at most 10s".to_owned();
        self.ignored
            .iter()
            .cloned()
            .chain(is_cut.then(remark))
            .collect()
    }

    fn extend(&self, extensions: &mut Extensions) {
        if let Some(verifier) = &self.verifier {
            extensions.authenticators.push(verifier.clone());
        }
        if let Some(authorizer) = &self.authorizer {
            extensions.access_server = Some(authorizer.clone());
            extensions.server_gets_user_names = self.sent_names.contains(&Name::User);
            extensions.server_gets_client_ids = self.sent_names.contains(&Name::Client);
        }
        extensions.has_partial_grants |= self.has_partial_grants;
    }
}
