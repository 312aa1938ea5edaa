//! Logins, bans, the protection of the HTTP API, and TLS between nodes.

mod access_server;
mod authentication;
mod bans;
mod cluster_tls;
mod http_api;
mod mistakes;
mod neighbours;
mod opened;
mod passwords;
mod sessions;
mod ways_in;
mod wrong_port;
