//! A listener's rules for client identifiers.

use crate::connect_request::ConnectRequest;
use raftmq_config::ListenerConfig;
use raftmq_mqtt::codec::ReasonCode;

/// The default accepts every identifier unchanged.
#[derive(Default)]
pub struct ClientIdRules {
    refuses_empty: bool,
    prefix: Option<String>,
    is_user_name: bool,
}

impl ClientIdRules {
    pub fn new(own: &ListenerConfig) -> ClientIdRules {
        ClientIdRules {
            refuses_empty: !own.allow_empty_client_id,
            prefix: own.client_id_prefix.clone(),
            is_user_name: own.user_name_as_client_id,
        }
    }

    /// Checks the identifier, and replaces it if the listener says so. The identifier selects the shard, so this comes
    /// before the login.
    ///
    /// # Errors
    /// The reason code and the text of the refusal.
    pub fn apply(&self, request: &mut ConnectRequest) -> Result<(), (ReasonCode, &'static str)> {
        if self.refuses_empty && request.is_assigned {
            let why = "its client identifier is empty (allow_empty_client_id)";
            return Err((ReasonCode::ClientIdentifierNotValid, why));
        }
        if let Some(prefix) = &self.prefix
            && (request.is_assigned || !request.client_id.starts_with(prefix.as_str()))
        {
            let why = "its client identifier does not begin with client_id_prefix";
            return Err((ReasonCode::NotAuthorized, why));
        }
        if self.is_user_name {
            let why = "it has no user name (user_name_as_client_id)";
            let name = request.user_name.clone().filter(|name| !name.is_empty());
            request.set_client_id(&name.ok_or((ReasonCode::NotAuthorized, why))?);
        }
        Ok(())
    }

    /// Whether the identifier still fits after the login. Enhanced authentication can prove another user name.
    pub fn fits_user(&self, request: &ConnectRequest) -> bool {
        !self.is_user_name || request.user_name.as_ref() == Some(&request.client_id)
    }
}
