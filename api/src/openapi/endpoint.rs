//! One method of one path.

use axum::http::Method;

use super::Operation;

/// The prefix of all endpoints except the probes for load balancers.
pub(crate) const BASE: &str = "/api/v1";

/// An endpoint and its description.
pub(crate) struct Endpoint {
    pub(crate) base: &'static str,
    /// Relative to `base`.
    pub(crate) path: &'static str,
    pub(crate) method: Method,
    pub(crate) operation: Operation,
}

impl Endpoint {
    pub(crate) fn full_path(&self) -> String {
        format!("{}{}", self.base, self.path)
    }

    /// The path for the router. A topic or a network takes the rest of the path, because people type its slashes as
    /// they are, and some proxies decode `%2F`.
    pub(crate) fn route_pattern(&self) -> String {
        self.full_path()
            .replace("{topic}", "{*topic}")
            .replace("{who}", "{*who}")
    }

    /// Whether it is below `/api/v1`, and not that path itself.
    pub(crate) fn is_listed(&self) -> bool {
        self.base == BASE && !self.path.is_empty()
    }
}
