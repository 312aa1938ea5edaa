//! The paths that Prometheus and load balancers call. A node without a token serves them to every machine, because they
//! hold no payload and change nothing.

/// Each of these also has paths below it, for one node or for the sum.
const WITH_NODES: [&str; 2] = ["/api/v1/metrics/prometheus", "/api/v1/health/check"];

/// Whether a path, or the pattern of a route, is one of them.
pub(crate) fn contains(path: &str) -> bool {
    let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
    path == "/metrics" || WITH_NODES.contains(&path) || WITH_NODES.contains(&parent)
}
