//! HTTP as this API speaks it: query strings and bodies that
//! are checked in full, the bearer token, limits of rates, and the server with its limits and TLS. Knows no
//! resource.

pub(crate) mod access;
pub(crate) mod administrator;
pub(crate) mod auth;
pub(crate) mod body;
pub(crate) mod caller;
mod client_address;
pub(crate) mod connection;
pub(crate) mod cors;
pub(crate) mod dashboard_paths;
pub(crate) mod foreign_pages;
pub(crate) mod head;
pub(crate) mod integer;
mod locality;
mod login;
pub(crate) mod long_list;
pub(crate) mod metered;
pub(crate) mod monitoring_paths;
pub(crate) mod page;
pub(crate) mod parameters;
pub(crate) mod places;
mod priority;
mod proxy_header;
pub(crate) mod rate;
pub(crate) mod resemblance;
pub(crate) mod rows;
pub(crate) mod segment;
pub(crate) mod server;
mod stall;
pub(crate) mod unknown_input;
pub(crate) mod version;
