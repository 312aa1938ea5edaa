//! Applies a client's certificate and the listener's rules to the names in its CONNECT.

use raftmq_mqtt::codec::{ReasonCode, Version};
use raftmq_net::{connect_request::ConnectRequest, listener::Listener, transport::tls::Named};

/// A client that is refused for its certificate, its client identifier, or the size of its CONNECT.
pub(super) struct Unwelcome {
    pub version: Version,
    pub client_id: String,
    pub reason: ReasonCode,
    pub why: &'static str,
}

/// Applies the name from the client's certificate to the CONNECT, as client identifier, user name or both.
pub(super) fn certified(
    mut request: ConnectRequest,
    named: &Named,
    listener: &Listener,
) -> Result<ConnectRequest, Box<Unwelcome>> {
    let impostor = |request: ConnectRequest, reason, why| {
        Box::new(Unwelcome {
            version: request.version,
            client_id: request.client_id,
            reason,
            why,
        })
    };
    let name = match named {
        Named::Nobody => return Ok(request),
        Named::Unfit => {
            let why = "its certificate has no name that certificate_name asks for. Issue it with such a name in UTF-8, or change that setting";
            return Err(impostor(request, ReasonCode::NotAuthorized, why));
        }
        Named::Name(name) => name,
    };
    if listener.certificate_use.names_client() {
        // Refuse a different identifier, because the client would not learn that it was replaced.
        if !request.is_assigned && request.client_id != *name {
            let why = "its client identifier is not the name in its certificate";
            let reason = ReasonCode::ClientIdentifierNotValid;
            return Err(impostor(request, reason, why));
        }
        request.set_client_id(name);
    }
    if listener.certificate_use.names_user() {
        request.user_name = Some(name.clone());
    }
    // A certificate that supplies only the client identifier does not prove the user name of CONNECT.
    let names_user = listener.certificate_use.names_user();
    request.is_certified = names_user || request.user_name.as_deref().is_none_or(str::is_empty);
    Ok(request)
}

/// Applies the listener's rules for client identifiers.
pub(super) fn identified(
    mut request: ConnectRequest,
    listener: &Listener,
) -> Result<ConnectRequest, Box<Unwelcome>> {
    match listener.client_ids.apply(&mut request) {
        Ok(()) => Ok(request),
        Err((reason, why)) => Err(Box::new(Unwelcome {
            version: request.version,
            client_id: request.client_id,
            reason,
            why,
        })),
    }
}
