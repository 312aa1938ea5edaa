//! Maps paths to handlers. One call declares path, handler and description, so the listed and documented endpoints
//! cannot differ from the served ones.

use axum::handler::Handler;
use axum::http::Method;
use axum::middleware::from_fn_with_state;
use axum::routing::{MethodFilter, MethodRouter, on};
use axum::{Extension, Router};
use raftmq_api_types::Code;

use crate::api::Api;
use crate::http::{access, long_list, metered, monitoring_paths, unknown_input};
use crate::openapi::{BASE, Endpoint, Operation};

/// Endpoints, served and described.
pub(crate) struct Endpoints {
    api: Api,
    pub(crate) router: Router<Api>,
    pub(crate) list: Vec<Endpoint>,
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
    pub(crate) fn new(api: Api) -> Self {
        Endpoints {
            api,
            router: Router::new(),
            list: Vec::new(),
        }
    }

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
    fn add(mut self, mut endpoint: Endpoint, mut route: MethodRouter<Api>) -> Self {
        endpoint.operation = endpoint.operation.at(endpoint.path);
        if endpoint.operation.needs_token && !monitoring_paths::contains(&endpoint.route_pattern())
        {
            endpoint.operation = endpoint.operation.fails([Code::NotLocal]);
        }
        if endpoint.method != Method::GET {
            endpoint.operation = endpoint.operation.needs_full_token();
        }
        if endpoint.method == Method::DELETE || endpoint.operation.takes("dry_run") {
            endpoint.operation = endpoint.operation.destructive();
        }
        let has_limit = endpoint.operation.takes("_limit") || endpoint.operation.takes("limit");
        let is_list = has_limit && endpoint.method == Method::GET;
        let known = endpoint.operation.known_input();
        let declared = known.parameters.clone();
        if is_list && endpoint.operation.takes("_limit") && endpoint.operation.takes("_cursor") {
            route = route.route_layer(from_fn_with_state(self.api.clone(), long_list::serve));
        }
        route = route.route_layer(from_fn_with_state(known, unknown_input::check));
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
        self.router = self.router.route(&endpoint.route_pattern(), route);
        self.list.push(endpoint);
        self
    }
}
