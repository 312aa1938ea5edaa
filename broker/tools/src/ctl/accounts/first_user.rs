//! Tells the operator when a command has added the cluster's first user, because that closes MQTT to clients without a login.

use super::policy::POLICY;
use crate::ctl::{
    Failure,
    output::note,
    request::{Server, typed},
};
use raftmq_api_types::Policy;

const FIRST_USER: &str = "the cluster has its first user, so new connections now need a login. Connected clients and \
                          stored sessions stay. To admit clients without a login, too, set mqtt.allow_anonymous = true";

/// Runs a command that can add users.
pub async fn noting_first_user(
    server: &Server,
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let before = do_users_require_logins(server).await;
    let result = command.await;
    if before == Some(false) && do_users_require_logins(server).await == Some(true) {
        note(FIRST_USER);
    }
    result
}

/// `None` if the request fails, which must not stop the command.
async fn do_users_require_logins(server: &Server) -> Option<bool> {
    let answer = server.get(POLICY).await.ok()?;
    let policy: Policy = typed(&answer).ok()?;
    Some(policy.require_login_by_users == Some(true) && !policy.require_login)
}
