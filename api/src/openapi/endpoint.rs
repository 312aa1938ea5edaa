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

    /// Whether it is below `/api/v1`, and not that path itself.
    pub(crate) fn is_listed(&self) -> bool {
        self.base == BASE && !self.path.is_empty()
    }
}
