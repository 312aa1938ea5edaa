//! Maps paths to handlers. One call declares path, handler and description, so the listed and documented endpoints
//! cannot differ from the served ones.

use std::sync::Arc;

use axum::handler::Handler;
use axum::http::Method;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use axum::{Extension, Router};
use raftmq_api_types::Code;

use crate::api::Api;
use crate::http::administrator::name_administrator;
use crate::http::error::ApiError;
use crate::http::parameters::{Declared, name_ignored};
use crate::http::{access, auth, cors, foreign_pages, head, metered, rate, server};
use crate::openapi::Operation;
use crate::resources;

/// The prefix of all endpoints except the probes for load balancers.
const BASE: &str = "/api/v1";

/// An endpoint and its description.
pub(crate) struct Endpoint {
    base: &'static str,
    /// Relative to `base`.
    pub(crate) path: &'static str,
    pub(crate) method: Method,
    pub(crate) operation: Operation,
}

impl Endpoint {
    pub(crate) fn full_path(&self) -> String {
        format!("{}{}", self.base, self.path)
    }

    /// Whether it is below `/api/v1`, and not that path itself.
    pub(crate) fn is_listed(&self) -> bool {
        self.base == BASE && !self.path.is_empty()
    }
}

/// Endpoints, served and described.
pub(crate) struct Endpoints {
    api: Api,
    router: Router<Api>,
    list: Vec<Endpoint>,
}

macro_rules! methods {
    ($($name:ident $method:ident)*) => {$(
        #[doc = concat!("Answers ", stringify!($method), " of a path below `/api/v1`.")]
        pub(crate) fn $name<H, T>(self, path: &'static str, handler: H, operation: Operation) -> Self
        where
            H: Handler<T, Api>,
            T: 'static,
        {
            let endpoint = Endpoint { base: BASE, path, method: Method::$method, operation };
            self.add(endpoint, on(MethodFilter::$method, handler))
        }
    )*};
}

impl Endpoints {
    methods! {
        get GET
        post POST
        put PUT
        patch PATCH
        delete DELETE
    }

    /// Answers GET of a path without `/api/v1` before it.
    pub(crate) fn get_at_root<H, T>(
        self,
        path: &'static str,
        handler: H,
        operation: Operation,
    ) -> Self
    where
        H: Handler<T, Api>,
        T: 'static,
    {
        let endpoint = Endpoint {
            base: "",
            path,
            method: Method::GET,
            operation,
        };
        self.add(endpoint, on(MethodFilter::GET, handler))
    }

    /// Not generic over the handler, because the compiler would make a copy for each endpoint.
    fn add(mut self, mut endpoint: Endpoint, route: MethodRouter<Api>) -> Self {
        endpoint.operation = endpoint.operation.at(endpoint.path);
        if endpoint.method != Method::GET {
            endpoint.operation = endpoint.operation.needs_full_token();
        }
        let names = endpoint.operation.query_names();
        let is_list = names.iter().any(|name| matches!(*name, "_limit" | "limit"));
        let declared = Declared::from(names);
        let ignored = from_fn_with_state(declared.clone(), name_ignored);
        let mut route = route.route_layer(ignored);
        if is_list {
            route = route.route_layer(from_fn_with_state(self.api.clone(), metered::admit_list));
        }
        // Debug builds assert that a handler reads only the parameters in its description.
        if cfg!(debug_assertions) {
            route = route.route_layer(Extension(declared));
        }
        route = route.route_layer(from_fn_with_state(
            endpoint.operation.admitted,
            access::require,
        ));
        self.router = self.router.route(&endpoint.full_path(), route);
        self.list.push(endpoint);
        self
    }
}

/// The router with all routes and middleware.
pub(crate) fn router(api: Api) -> Router {
    let catalogue = Arc::<resources::Catalogue>::default();
    let endpoints = Endpoints {
        api: api.clone(),
        router: Router::new(),
        list: Vec::new(),
    };
    let endpoints = resources::endpoints(endpoints, &catalogue);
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
