//! The access decisions of RaftMQ, as pure functions: this crate has no socket, clock, disk or lock.
//!
//! [`Gate::admit`] decides on a CONNECT, [`TopicRules::decide`] on a PUBLISH or SUBSCRIBE, and [`Receiver::decide`] on a
//! delivery. The engine calls them for connected and stored clients.

mod door;
mod gate;
mod judgement;
mod local;
mod login;
pub mod placeholder;
mod rules;
mod topic_guard;
mod topics;

pub use door::{ConfirmedSubjects, Door, Welcome};
pub use gate::{Admission, Basis, ClusterUser, Evidence, Gate, Rejection, Undecided};
pub use judgement::Judgement;
pub use local::is_local;
pub use login::{Decision, Denial, Grant, LoginAttributes, LoginKind, LoginStamp, Logins};
pub use rules::{
    Access, AccessRequest, AccessRules, Action, MissingEnd, Name, NamePattern, Options,
    PasswordMark, Permission, Principal, ReadFilter, Rule, RuleIndex, Share, Subject, TopicPattern,
    Unmatched, Verdict, idle_grant_to_receive, most_general_name, sha256,
};
pub use topic_guard::TopicGuard;
pub use topics::{
    Client, Doubt, Receiver, Ruling, ServerVerdict, Source, StoredClient, TopicRules,
};

/// An anonymous MQTT 5 client on this machine, for the tests of guards and rules.
pub const TEST_CLIENT: Principal<'static> = Principal {
    client_id: "client",
    user_name: None,
    password: None,
    ip: std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST),
    listener: "mqtt",
    protocol_version: Some(5),
};
