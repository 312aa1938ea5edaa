//! What a cluster reports about itself: log, metrics, events, explanations and the doctor's findings.

mod doctor;
mod doctor_nodes;
mod doctor_replication;
mod explain;
mod logging;
mod losses;
mod metrics;
mod outages;
mod overview;
mod tail;
