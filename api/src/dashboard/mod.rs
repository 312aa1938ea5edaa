//! `/dashboard/`: a page for people, which shows the cluster by asking this node's HTTP API.
//!
//! The page is plain files, compiled into the program, so every node serves it without files beside the
//! binary. The files hold no secret and need no token. The data come from `/api/v1` and from [`pages`], which
//! need one. The Content-Security-Policy lets the browser take scripts, styles and data from this node alone:
//! a topic or a client identifier that looks like HTML can do nothing.

mod etag;
mod pages;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Path;
use axum::http::header::{self, HeaderMap, HeaderName};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use raftmq_api_types::Code;

use crate::api::Api;
use crate::error::ApiError;
use crate::http::dashboard_paths::{NODES, PLACE};

/// Allows resources from this node only, no inline content, and no framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; object-src 'none'";

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// A file of the page.
#[derive(Debug, Clone, Copy)]
struct File {
    name: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
}

macro_rules! files {
    ($($name:literal: $content_type:expr),* $(,)?) => {
        [$(File {
            name: $name,
            content_type: $content_type,
            bytes: include_bytes!(concat!("../../dashboard/", $name)),
        }),*]
    };
}

/// All files; the first is the page itself.
const FILES: &[File] = &files![
    "index.html": "text/html; charset=utf-8",
    "style.css": "text/css; charset=utf-8",
    "content.css": "text/css; charset=utf-8",
    "topics.css": "text/css; charset=utf-8",
    "icon.svg": "image/svg+xml",
    "theme.js": JAVASCRIPT,
    "main.js": JAVASCRIPT,
    "accounts.js": JAVASCRIPT,
    "api.js": JAVASCRIPT,
    "audit.js": JAVASCRIPT,
    "bans.js": JAVASCRIPT,
    "changes.js": JAVASCRIPT,
    "saving.js": JAVASCRIPT,
    "typed.js": JAVASCRIPT,
    "chart.js": JAVASCRIPT,
    "client.js": JAVASCRIPT,
    "client_history.js": JAVASCRIPT,
    "clients.js": JAVASCRIPT,
    "cluster.js": JAVASCRIPT,
    "connector_actions.js": JAVASCRIPT,
    "connector_form.js": JAVASCRIPT,
    "connectors.js": JAVASCRIPT,
    "delayed.js": JAVASCRIPT,
    "dialog.js": JAVASCRIPT,
    "doctor.js": JAVASCRIPT,
    "dom.js": JAVASCRIPT,
    "drain.js": JAVASCRIPT,
    "editor.js": JAVASCRIPT,
    "events.js": JAVASCRIPT,
    "findings.js": JAVASCRIPT,
    "flows.js": JAVASCRIPT,
    "format.js": JAVASCRIPT,
    "groups.js": JAVASCRIPT,
    "history.js": JAVASCRIPT,
    "latencies.js": JAVASCRIPT,
    "list.js": JAVASCRIPT,
    "live.js": JAVASCRIPT,
    "login.js": JAVASCRIPT,
    "losses.js": JAVASCRIPT,
    "machines.js": JAVASCRIPT,
    "map.js": JAVASCRIPT,
    "members.js": JAVASCRIPT,
    "next_steps.js": JAVASCRIPT,
    "node.js": JAVASCRIPT,
    "nodes.js": JAVASCRIPT,
    "payload.js": JAVASCRIPT,
    "plugins.js": JAVASCRIPT,
    "policy.js": JAVASCRIPT,
    "polled.js": JAVASCRIPT,
    "publish.js": JAVASCRIPT,
    "purge.js": JAVASCRIPT,
    "queue.js": JAVASCRIPT,
    "rates.js": JAVASCRIPT,
    "retained.js": JAVASCRIPT,
    "roles.js": JAVASCRIPT,
    "routes.js": JAVASCRIPT,
    "samples.js": JAVASCRIPT,
    "search.js": JAVASCRIPT,
    "service.js": JAVASCRIPT,
    "stream.js": JAVASCRIPT,
    "stream_forms.js": JAVASCRIPT,
    "stream_groups.js": JAVASCRIPT,
    "stream_messages.js": JAVASCRIPT,
    "stream_readers.js": JAVASCRIPT,
    "share_groups.js": JAVASCRIPT,
    "streams.js": JAVASCRIPT,
    "subscribe.js": JAVASCRIPT,
    "subscriptions.js": JAVASCRIPT,
    "table.js": JAVASCRIPT,
    "time.js": JAVASCRIPT,
    "timeline.js": JAVASCRIPT,
    "tokens.js": JAVASCRIPT,
    "topic_chart.js": JAVASCRIPT,
    "topic_feed.js": JAVASCRIPT,
    "topic_messages.js": JAVASCRIPT,
    "topic_store.js": JAVASCRIPT,
    "topic_tree.js": JAVASCRIPT,
    "topics.js": JAVASCRIPT,
    "trace.js": JAVASCRIPT,
    "traffic.js": JAVASCRIPT,
    "trend.js": JAVASCRIPT,
    "users.js": JAVASCRIPT,
];

pub(crate) fn routes() -> Router<Api> {
    Router::new()
        .route("/", on(MethodFilter::GET, from_the_root))
        .route(PLACE, on(MethodFilter::GET, to_the_page))
        .route("/dashboard/", on(MethodFilter::GET, page))
        .route(NODES, on(MethodFilter::GET, pages::list))
        .route("/dashboard/{file}", on(MethodFilter::GET, file))
}

/// For people who type the host alone. Browsers remember a permanent redirect, and `/` may become something else.
async fn from_the_root() -> Response {
    let location = [(header::LOCATION, "/dashboard/")];
    (StatusCode::TEMPORARY_REDIRECT, location, Body::empty()).into_response()
}

/// The redirect is relative, so that it also works behind a proxy with another host name.
async fn to_the_page(uri: Uri) -> Response {
    let query = uri.query().map(|query| format!("?{query}"));
    let target = format!("{PLACE}/{}", query.unwrap_or_default());
    (
        StatusCode::PERMANENT_REDIRECT,
        [(header::LOCATION, target)],
        Body::empty(),
    )
        .into_response()
}

async fn page(headers: HeaderMap) -> Response {
    answer(&FILES[0], &headers)
}

async fn file(Path(name): Path<String>, headers: HeaderMap) -> Result<Response, ApiError> {
    let found = FILES.iter().find(|file| file.name == name);
    let missing = || ApiError::new(Code::UnknownPath, "The page has no such file.");
    found.map(|file| answer(file, &headers)).ok_or_else(missing)
}

/// The file, or 304 (Not Modified) if the browser has it. `no-cache` makes the browser revalidate each time, so it
/// never shows a stale page after an upgrade.
fn answer(file: &File, request: &HeaderMap) -> Response {
    let tag = etag::of(file.bytes);
    let known = etag::is_known(request, &tag);
    let headers: [(HeaderName, &str); 6] = [
        (header::ETAG, &tag),
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_TYPE, file.content_type),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    if known {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else {
        (headers, Bytes::from_static(file.bytes)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::dashboard_paths::is_part;

    #[test]
    fn only_the_files_of_the_page_need_no_token() {
        for (path, expected) in [
            ("/dashboard", true),
            ("/dashboard/", true),
            ("/dashboard/main.js", true),
            ("/dashboard/nodes", false),
            ("/dashboards", false),
            ("/api/v1/dashboard", false),
            ("/", true),
            ("/api/v1/", false),
        ] {
            assert_eq!(is_part(path), expected, "{path}");
        }
    }

    #[test]
    fn no_file_names_another_host_or_writes_html_from_text() {
        for file in FILES {
            let text = std::str::from_utf8(file.bytes).unwrap();
            let foreign = text.replace("http://www.w3.org/", "");
            for word in [
                "http://",
                "https://",
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "eval(",
                "document.write",
                " style=",
                " onclick=",
            ] {
                assert!(!foreign.contains(word), "{}: {word}", file.name);
            }
        }
    }

    #[test]
    fn every_file_of_the_folder_is_served() {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("dashboard");
        let found = std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap());
        let mut found: Vec<_> = found
            .map(|entry| entry.file_name().into_string().unwrap())
            .collect();
        let mut served: Vec<_> = FILES.iter().map(|file| file.name.to_owned()).collect();
        found.sort();
        served.sort();
        assert_eq!(found, served);
    }
}
