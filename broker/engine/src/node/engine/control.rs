//! Passes the requests on mosquitto's control topic to the part of the node that executes them.

use super::Engine;
use std::{net::IpAddr, sync::Arc};

/// Executes requests.
pub trait ControlService: Send + Sync {
    /// Takes a request that the rules have admitted, and later calls [`ControlRequest::finish`]. It runs on a shard, so
    /// it must not wait.
    fn submit(&self, engine: &Engine, request: ControlRequest);
}

/// The fate of a request, which decides its PUBACK or PUBREC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlOutcome {
    /// The answer has the result of each command.
    Executed,
    /// The sender has lost its right while the request waited.
    NotAuthorized,
    /// No command has run. The sender may try again.
    Dropped,
}

pub(crate) type Acknowledge = Box<dyn FnOnce(&Engine, ControlOutcome) + Send + Sync>;

/// A client's PUBLISH on the control topic. It has no `Debug`, because the payload can hold passwords.
pub struct ControlRequest {
    /// The sender.
    pub client_id: Arc<str>,
    /// `None`: the sender is anonymous.
    pub user_name: Option<Arc<str>>,
    /// The version of the sender's login, if it is a user of the table.
    pub login_version: Option<u64>,
    /// The sender's address.
    pub ip: IpAddr,
    /// The commands.
    pub payload: Vec<u8>,
    /// `None` with QoS 0.
    pub(crate) acknowledge: Option<Acknowledge>,
}
