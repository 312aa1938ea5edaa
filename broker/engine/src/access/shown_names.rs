//! The names under which other clients see a publisher.

use super::identity::ClientIdentity;
use raftmq_mqtt::user_properties::Provenance;
use raftmq_net::connect_request::ConnectRequest;
use raftmq_plugin_api::token_name::{has_token, hidden};

/// Names with stand-ins for their tokens. They are made at CONNECT, so that no message pays for the search.
#[derive(Clone)]
pub(super) struct ShownNames {
    client_id: Box<str>,
    user_name: Option<Box<str>>,
}

impl ShownNames {
    /// `None`: the names have no token.
    pub fn of(request: &ConnectRequest) -> Option<Box<ShownNames>> {
        let user_name = request.user_name.as_deref();
        (has_token(&request.client_id) || user_name.is_some_and(has_token)).then(|| {
            Box::new(ShownNames {
                client_id: hidden(&request.client_id).into(),
                user_name: user_name.map(|name| hidden(name).into()),
            })
        })
    }
}

impl ClientIdentity {
    /// The client as the publisher of a message.
    #[inline]
    pub fn provenance<'a>(&'a self, client_id: &'a str) -> Provenance<'a> {
        let (client_id, user_name) = match &self.shown_names {
            Some(shown) => (&*shown.client_id, shown.user_name.as_deref()),
            None => (client_id, self.user_name.as_deref()),
        };
        Provenance {
            client_id: Some(client_id),
            user_name,
            arrived_at_ms: None,
        }
    }
}
