//! The cluster as a whole: the report of each node, availability, table consistency, and findings for the operator.
//!
//! | module | concern |
//! | --- | --- |
//! | [`evidence`] | asking all nodes at the same time |
//! | [`connectors`] | the connectors with the reports of their nodes |
//! | [`reach`] | testing a connector's target from each node; moving a connector that fails on its node alone |
//! | [`queues`] | the Raft group of the queues, and each node's replica |
//! | [`view`] | the states of the nodes, and the view that all verdicts come from |
//! | [`service`] | the verdict in figures and in words |
//! | [`table_hashes`] | the tables, or the queues, of all nodes at one log entry |
//! | [`doctor`] | rules: evidence in, findings out |
//! | [`examination`] | one run of the doctor |
//! | [`timeline`] | the history of findings, leaders and states |
//! | [`incidents`] | that history with one row for each event |
//! | [`watch`] | the doctor at intervals, for the log and the metrics |

pub(crate) mod certificates;
pub(crate) mod connectors;
pub(crate) mod doctor;
pub(crate) mod evidence;
pub(crate) mod examination;
mod fillers;
mod incidents;
pub(crate) mod memory;
pub(crate) mod queues;
pub(crate) mod reach;
pub(crate) mod service;
pub(crate) mod stalls;
pub(crate) mod table_hashes;
pub(crate) mod timeline;
pub(crate) mod view;
pub(crate) mod watch;
