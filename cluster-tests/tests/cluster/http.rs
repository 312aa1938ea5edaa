//! The endpoints of the HTTP API, asked on every node.

mod clients;
mod commands;
mod dashboard_endpoints;
mod dry_runs;
mod errors;
mod incidents;
mod large_responses;
mod messages;
mod no_silence;
mod openapi;
mod publish;
mod rows;
mod typed_topics;
