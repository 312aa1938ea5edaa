//! Tools for operators: dashboard buttons, findings of the doctor, and verdicts of access rules.

mod dashboard;
mod doctor;
mod doctor_nodes;
mod doctor_replication;
mod explain_acl;
mod non_member;
mod outages;
mod replacement_log;
