//! Keeps foreign web pages away from a node without a token. A browser inside the network would carry their requests.
//!
//! - A page that sends to the node's address has a foreign `Origin`.
//! - A page that points its own host name at the node (DNS rebinding) has the node's origin. But its `Host` is a name
//!   that anybody could have registered.
//!
//! Programs send no `Origin`, and may use any host name that leads to the node.

use std::net::IpAddr;

use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use raftmq_api_types::Code;

use super::caller::is_token_needed;
use crate::error::ApiError;
use crate::http::rate::UNLIMITED;
use crate::{api::Api, config::ApiConfig};

/// Domains in which the public DNS has no names.
const PRIVATE_DOMAINS: [&str; 7] = [
    ".localhost",
    ".local",
    ".localdomain",
    ".internal",
    ".home.arpa",
    ".lan",
    ".svc",
];
/// Fields with which a proxy marks the requests that it passes on.
const OF_PROXIES: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

const FOREIGN_ORIGIN: &str = "This node has no token, so it refuses requests from web pages of other origins. Add the \
    page's origin to http.allowed_origins.";
const FOREIGN_HOST: &str = "This node has no token, and does not know the host name in this request. Use its IP \
    address, add this origin (http://NAME:PORT) to http.allowed_origins, or set http.bearer_token.";

/// The kind of port at which a request has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    /// Only this machine reaches it, so no public name leads to it unless a proxy is in between.
    Loopback,
    /// Other machines may reach it.
    Network,
    /// It speaks TLS, so a browser has verified the host name.
    Encrypted,
}

/// Refuses the requests of foreign pages. A token keeps them away by itself.
pub(crate) async fn refuse(State(api): State<Api>, request: Request, next: Next) -> Response {
    let config = api.config();
    let is_guarded = !UNLIMITED.contains(&request.uri().path()) && !is_token_needed(&api);
    let port = request.extensions().get().copied().unwrap_or(Port::Network);
    let refusal = is_guarded.then(|| refusal(Fields(request.headers()), port, &config));
    match refusal.flatten() {
        Some(message) => ApiError::new(Code::Forbidden, message).into_response(),
        None => next.run(request).await,
    }
}

fn refusal(fields: Fields<'_>, port: Port, config: &ApiConfig) -> Option<&'static str> {
    let host = fields.get("host").unwrap_or_default();
    // No page can set this field. Browsers send it only over TLS and to loopback addresses.
    let site = fields.get("sec-fetch-site");
    if let Some(origin) = fields.get("origin") {
        if config
            .allowed_origins
            .iter()
            .any(|allowed| allowed == origin)
        {
            return None;
        }
        // A proxy may have replaced `Host`.
        if !authority(origin).eq_ignore_ascii_case(host) && site != Some("same-origin") {
            return Some(FOREIGN_ORIGIN);
        }
    }
    let is_verified = port == Port::Encrypted
        || (site.is_some() && fields.get("x-forwarded-proto") == Some("https"));
    let is_direct = port == Port::Loopback && !OF_PROXIES.iter().any(|name| fields.has(name));
    let is_suspect = !is_verified && (is_direct || fields.are_of_a_browser());
    (is_suspect && !is_own(&name_in(host), config)).then_some(FOREIGN_HOST)
}

#[derive(Clone, Copy)]
struct Fields<'a>(&'a HeaderMap);

impl<'a> Fields<'a> {
    fn has(self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// A value that is not ASCII becomes a name that nothing matches.
    fn get(self, name: &str) -> Option<&'a str> {
        Some(self.0.get(name)?.to_str().unwrap_or("not.ascii.invalid"))
    }

    /// A page can replace `User-Agent` and `Accept-Language`, but not remove the latter.
    fn are_of_a_browser(self) -> bool {
        let agent = self.get("user-agent").unwrap_or_default();
        // Node.js sends `Accept-Language`, too, and this field without the one that browsers send with it.
        let is_node = self.has("sec-fetch-mode") && !self.has("sec-fetch-site");
        ["origin", "referer", "sec-fetch-site"]
            .iter()
            .any(|name| self.has(name))
            || (self.has("accept-language") && !is_node)
            || (agent.starts_with("Mozilla/") && !agent.contains("PowerShell/"))
    }
}

/// Whether no stranger can make this name lead to the node.
fn is_own(name: &str, config: &ApiConfig) -> bool {
    let allowed = config
        .allowed_origins
        .iter()
        .map(|origin| authority(origin));
    let mut known = allowed.chain(config.host_names.iter().map(String::as_str));
    !name.contains('.')
        || name.parse::<IpAddr>().is_ok()
        || PRIVATE_DOMAINS.iter().any(|domain| name.ends_with(domain))
        || known.any(|known| name_in(known) == name)
}

/// The host and port of an origin. The origin `null` has none that a `Host` could match.
fn authority(origin: &str) -> &str {
    origin
        .split_once("://")
        .map_or("/", |(_, authority)| authority)
}

/// The host of `host[:port]` in lower case, without brackets and without a final dot.
fn name_in(authority: &str) -> String {
    let name = match authority.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => authority.split(':').next(),
    };
    name.unwrap_or_default()
        .trim_end_matches('.')
        .to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `fields` are `name=value`, separated by spaces.
    fn judged(port: Port, fields: &'static str) -> Option<&'static str> {
        let config = ApiConfig {
            allowed_origins: vec!["https://mq.example.org".into()],
            host_names: vec!["m1.example.org:5363".into()],
            ..ApiConfig::default()
        };
        let mut headers = HeaderMap::new();
        for (name, value) in fields.split(' ').filter_map(|field| field.split_once('=')) {
            headers.insert(name, value.parse().unwrap());
        }
        refusal(Fields(&headers), port, &config)
    }

    #[test]
    fn foreign_pages_are_refused() {
        for fields in [
            "host=10.0.0.1:6060 origin=https://other.example",
            "host=10.0.0.1:6060 origin=http://10.0.0.1:8080",
            "host=null origin=null",
            "host=m1 origin=https://mq.example.org.other.example sec-fetch-site=cross-site",
        ] {
            for port in [Port::Network, Port::Encrypted] {
                assert_eq!(judged(port, fields), Some(FOREIGN_ORIGIN), "{fields}");
            }
        }
        for fields in [
            "host=other.example:6060 origin=http://other.example:6060",
            "host=other.example. user-agent=Mozilla/5.0",
            "host=127.0.0.1.other.example sec-fetch-site=same-origin",
            "host=other.example user-agent=curl/8 accept-language= x-forwarded-for=::1 x-forwarded-proto=https",
        ] {
            for port in [Port::Network, Port::Loopback] {
                assert_eq!(judged(port, fields), Some(FOREIGN_HOST), "{fields}");
            }
        }
        assert_eq!(
            judged(Port::Loopback, "host=other.example"),
            Some(FOREIGN_HOST)
        );
    }

    #[test]
    fn programs_and_own_pages_are_served() {
        for fields in [
            "user-agent=HTTP/1.0",
            "host=any.example user-agent=curl/8",
            "host=any.example user-agent=Mozilla/5.0(Windows)WindowsPowerShell/5.1",
            "host=any.example accept-language=* sec-fetch-mode=cors",
            "host=[::ffff:10.0.0.1]:6060 origin=http://[::ffff:10.0.0.1]:6060",
            "host=raftmq1:6060 origin=http://raftmq1:6060",
            "host=raftmq.default.svc.cluster.local accept-language=en",
            "host=M1.example.org:6060 accept-language=en",
            "host=mq.example.org accept-language=en",
            "host=any.example origin=https://mq.example.org",
            "host=127.0.0.1:6060 origin=https://any.example sec-fetch-site=same-origin",
            "host=any.example origin=https://any.example sec-fetch-site=same-origin x-forwarded-proto=https",
        ] {
            assert_eq!(judged(Port::Network, fields), None, "{fields}");
        }
        assert_eq!(
            judged(
                Port::Encrypted,
                "host=any.example origin=https://any.example"
            ),
            None
        );
        assert_eq!(
            judged(Port::Loopback, "host=any.example x-forwarded-for=10.0.0.1"),
            None
        );
    }
}
