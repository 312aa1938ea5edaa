//! Enhanced authentication (MQTT 5 §4.12): methods whose client and server exchange more than one message.
//!
//! A method is selected by name, and owns all state of its exchanges. It runs on the runtime of a shard, so each step
//! must be fast.

use crate::{Denial, Grant};

/// A method that plugins offer.
pub trait AuthenticationMethod: Send + Sync {
    /// The Authentication Method of CONNECT and AUTH.
    fn name(&self) -> &'static str;

    /// Begins an exchange with one client.
    fn begin(&self) -> Box<dyn Exchange>;
}

/// One auth exchange in progress.
pub trait Exchange: Send {
    /// Takes the client's Authentication Data, `None` when it sent none.
    fn step(&mut self, data: Option<&[u8]>) -> Step;
}

/// The result of one step.
pub enum Step {
    /// Send AUTH with this data, if any, and wait for the client's response.
    Continue(Option<Vec<u8>>),
    /// The client is authenticated.
    Done(Proven),
    /// The proof is wrong, or the client violated the method's protocol.
    Failed(Denial),
}

/// The identity of an authenticated client.
pub struct Proven {
    /// The user name that the client has proved.
    pub user_name: String,
    /// The client's permissions.
    pub grant: Grant,
    /// The last data for the client: the server's own proof.
    pub data: Vec<u8>,
}
