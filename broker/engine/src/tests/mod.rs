//! Tests of whole shards in this process.
//!
//! No other task of a shard runs during a turn. So a test can put events into an exact order, which real processes
//! reach only by chance.

mod access_server;
mod accounts;
mod caches;
mod connections;
mod crowds;
mod failures;
mod fewer_commits;
mod guards;
mod jobs;
mod libraries;
mod messages;
mod operator;
mod queued_qos_0;
mod reconnects;
mod reused_ids;
mod rig;
mod share_groups;
mod streams;
mod subscriptions;
mod three_shards;
mod time;
mod topic_rights;
mod turn_budget;
mod visits;
