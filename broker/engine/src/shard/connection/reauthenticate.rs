//! Re-authentication of an established connection (MQTT 5 §4.12.1).
//!
//! It must finish within `mqtt.connect_timeout`. Meanwhile other packets are handled under the previous authentication.

use super::PacketHandler;
use crate::session::{
    connection::{Connection, Next, authentication::Reauthentication},
    entries::SessionKey,
};
use raftmq_mqtt::codec::{Auth, ReasonCode};
use raftmq_plugin_api::{Denial, Proven, Step};

impl PacketHandler<'_> {
    /// Handles AUTH on an established connection, where it is part of a re-authentication [MQTT-4.12.1-1].
    pub(crate) fn auth_packet(&mut self, key: SessionKey, auth: &Auth<'_>) -> Next {
        let now = self.clock.seconds();
        let Some(connection) = self.connected(key) else {
            return Next::More;
        };
        let Some(authentication) = connection.authentication() else {
            return broken("AUTH without enhanced authentication in CONNECT [MQTT-4.12.0-7]");
        };
        let method = authentication.method;
        if auth.authentication_method != Some(method) {
            return broken("AUTH with another method than CONNECT [MQTT-4.12.1-1]");
        }
        let mut again = match (auth.reason_code, authentication.again.take()) {
            (ReasonCode::ContinueAuthentication, Some(again)) => again,
            (ReasonCode::ReAuthenticate, None) => match self.publishing.extensions.method(method) {
                Some(method) => Reauthentication {
                    exchange: method.begin(),
                    since: now,
                },
                None => {
                    let why = "the authentication method is not offered any more";
                    return Next::Close(ReasonCode::BadAuthenticationMethod, why.to_owned());
                }
            },
            _ => return broken("AUTH that neither begins nor continues an exchange (§4.12.1)"),
        };
        match again.exchange.step(auth.authentication_data) {
            Step::Continue(data) => self.send_auth(
                key,
                method,
                ReasonCode::ContinueAuthentication,
                &data,
                Some(again),
            ),
            Step::Done(proven) => self.reauthenticated(key, method, proven),
            // DISCONNECT has no reason codes for bad credentials or an unavailable server [MQTT-4.12.1-2].
            Step::Failed(Denial::Unavailable | Denial::Busy) => Next::Close(
                ReasonCode::ServerBusy,
                "the authentication service does not answer".to_owned(),
            ),
            Step::Failed(_) => reauthentication_failed(),
        }
    }

    fn reauthenticated(&mut self, key: SessionKey, method: &str, proven: Proven) -> Next {
        // Only the table admits its own users.
        if self
            .engine
            .store
            .table()
            .read()
            .accounts()
            .login(&proven.user_name)
            .is_some()
        {
            return reauthentication_failed();
        }
        let Some(connection) = self.connected(key) else {
            return Next::More;
        };
        // The user must not change: the session's topics, subscriptions and rules belong to the original user.
        if connection.identity.user_name.as_deref() != Some(&*proven.user_name) {
            return reauthentication_failed();
        }
        connection.identity.renew(proven.grant);
        let (engine, extensions) = (self.publishing.engine, self.publishing.extensions);
        if let Some(entry) = self.deliverer().sessions.get_mut(key) {
            entry.renew_read_filter(engine, extensions);
        }
        self.deliverer().hand_on_denied_jobs(key);
        self.send_auth(key, method, ReasonCode::Success, &Some(proven.data), None)
    }

    fn send_auth(
        &mut self,
        key: SessionKey,
        method: &str,
        reason_code: ReasonCode,
        data: &Option<Vec<u8>>,
        again: Option<Reauthentication>,
    ) -> Next {
        let Some(connection) = self.connected(key) else {
            return Next::More;
        };
        if let Some(authentication) = connection.authentication() {
            authentication.again = again;
        }
        let auth = answer(method, reason_code, data);
        let written = auth.encode(connection.recipient.max_packet_size, &mut connection.out);
        self.deliverer().mark_dirty(key);
        match written {
            Ok(()) => Next::More,
            Err(error) => Next::Close(ReasonCode::PacketTooLarge, error.to_string()),
        }
    }

    fn connected(&mut self, key: SessionKey) -> Option<&mut Connection> {
        self.deliverer()
            .sessions
            .get_mut(key)?
            .connection
            .as_deref_mut()
    }
}

pub(crate) fn answer<'a>(
    method: &'a str,
    reason_code: ReasonCode,
    data: &'a Option<Vec<u8>>,
) -> Auth<'a> {
    Auth {
        reason_code,
        authentication_method: Some(method),
        authentication_data: data.as_deref(),
        ..Auth::default()
    }
}

fn broken(rule: &str) -> Next {
    Next::Close(ReasonCode::ProtocolError, rule.to_owned())
}

fn reauthentication_failed() -> Next {
    let why = "the re-authentication failed [MQTT-4.12.1-2]";
    Next::Close(ReasonCode::NotAuthorized, why.to_owned())
}
