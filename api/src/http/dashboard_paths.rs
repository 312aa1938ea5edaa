//! The paths of the dashboard, which the check of the token must know.

/// The path of the page. The page's relative links need a trailing slash after it.
pub(crate) const PLACE: &str = "/dashboard";

/// The one path below [`PLACE`] that serves cluster data instead of a file.
pub(crate) const NODES: &str = "/dashboard/nodes";

/// Whether a path leads to a file of the page, which needs no token.
pub(crate) fn is_part(path: &str) -> bool {
    let below = path.strip_prefix(PLACE);
    let is_file = below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    path == "/" || (is_file && path != NODES)
}
