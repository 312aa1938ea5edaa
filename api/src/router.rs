//! Puts the endpoints of all resources behind the middleware, and serves them.

use std::sync::Arc;

use axum::Router;
use axum::http::Method;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use raftmq_api_types::Code;
use raftmq_tls::Tls;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::administrator::name_administrator;
use crate::http::{auth, cors, foreign_pages, head, rate, server};
use crate::resources;

/// Serves requests on `listener` until `shutdown` resolves. Then finishes the requests in flight within
/// [`ApiConfig::drain_timeout`](crate::ApiConfig) and closes all connections. Serves at most `max_connections`
/// connections; a further one replaces an idle one, or one of the address that holds the most.
///
/// A listener received from `later` replaces the current one. The old listener's connections are served to their end,
/// including those in its accept queue. With `tls`, the server serves only TLS.
///
/// The calling runtime accepts connections, and answers `/live` and `/ready`. All other requests run on `queries`.
pub async fn serve(
    listener: TcpListener,
    later: mpsc::Receiver<TcpListener>,
    tls: Option<Arc<Tls>>,
    api: Api,
    queries: tokio::runtime::Handle,
    shutdown: impl Future<Output = ()>,
) {
    server::serve(
        listener,
        later,
        tls,
        api.config(),
        router(api),
        queries,
        shutdown,
    )
    .await;
}

/// The router with all routes and middleware.
fn router(api: Api) -> Router {
    let catalogue = Arc::<resources::Catalogue>::default();
    let endpoints = resources::endpoints(Endpoints::new(api.clone()), &catalogue);
    let with_slash = resources::Catalogue::index_handler(&catalogue);
    catalogue.fill(endpoints.list);
    let router = endpoints
        .router
        // The index again, with a trailing slash.
        .route("/api/v1/", on(MethodFilter::GET, with_slash))
        .merge(crate::dashboard::routes())
        .fallback(unknown_path)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state(api.clone(), name_administrator))
        .layer(from_fn_with_state(api.clone(), server::limit_time))
        .layer(from_fn_with_state(api.clone(), auth::check))
        .layer(from_fn_with_state(api.clone(), rate::limit))
        .layer(from_fn_with_state(api.clone(), foreign_pages::refuse))
        .layer(from_fn(head::limit))
        .layer(map_response(no_foreign_errors))
        .with_state(api.clone());
    match cors::layer(&api.config().allowed_origins) {
        Some(cors) => router.layer(cors),
        None => router,
    }
}

async fn unknown_path() -> ApiError {
    ApiError::new(
        Code::UnknownPath,
        "There is no such path. GET /api/v1 lists all paths.",
    )
}

async fn method_not_allowed(method: Method) -> ApiError {
    let message = format!(
        "This path does not support {method}. The header Allow lists the methods that it supports."
    );
    ApiError::new(Code::MethodNotAllowed, message)
}

/// An error that did not come from a handler gets our body, too.
async fn no_foreign_errors(response: Response) -> Response {
    let status = response.status();
    let ours = response
        .headers()
        .contains_key(axum::http::header::CONTENT_TYPE);
    if !(status.is_client_error() || status.is_server_error()) || ours {
        return response;
    }
    ApiError::foreign(status).into_response()
}
