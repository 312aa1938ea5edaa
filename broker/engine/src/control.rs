//! Passes the requests on mosquitto's control topic to the part of the node that executes them.

use crate::{admin, control_topics::RESPONSE_TOPIC, engine::Engine};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Origin, Publication},
};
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

impl ControlRequest {
    /// Publishes the answer with QoS 0, and then acknowledges the request. The answers to one client keep their order.
    pub fn finish(self, engine: &Engine, answer: Option<&str>, outcome: ControlOutcome) {
        if let Some(answer) = answer {
            let publication = Publication {
                topic: RESPONSE_TOPIC,
                payload: answer.as_bytes(),
                properties: &[],
                qos: QoS::AtMostOnce,
                retain: false,
                expiry: None,
                origin: Origin::System,
                publisher: "",
                target: None,
            };
            drop(admin::submit(engine, &self.client_id, &publication));
        }
        if let Some(acknowledge) = self.acknowledge {
            acknowledge(engine, outcome);
        }
    }
}
