//! Tells the node whether an earlier login still holds, without a second check of its password.
//!
//! A login plugin with a list of users takes three steps:
//!
//! 1. It puts a [`LoginStamp`] into each [`Grant`](crate::Grant), made from the same entry that admitted the client.
//! 2. It adds its [`Accounts`] to the [`Extensions`](crate::Extensions).
//! 3. It calls [`Host::access_changed`](crate::Host::access_changed) after its list has changed without a reload.
//!
//! After each change the node disconnects the clients whose stamps the plugin no longer gives.

use crate::{LoginStamp, Principal};

/// The users of a login plugin.
pub trait Accounts: Send + Sync {
    /// The name that the plugin passes to [`LoginStamp::new`].
    fn plugin(&self) -> &'static str;

    /// The stamp that the client would get now with the right password, or `None` if no password would admit it. A
    /// shard calls this for each of its clients, so it must neither hash a password nor block.
    fn stamp(&self, client: &Principal<'_>) -> Option<LoginStamp>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Extensions, TEST_CLIENT};
    use std::sync::Arc;

    struct OneHash(Option<&'static str>);

    impl Accounts for OneHash {
        fn plugin(&self) -> &'static str {
            "file"
        }

        fn stamp(&self, _: &Principal<'_>) -> Option<LoginStamp> {
            self.0.map(|hash| LoginStamp::new("file", hash))
        }
    }

    #[test]
    fn only_the_plugin_that_gave_a_stamp_revokes_it() {
        for (plugin, hash, is_revoked) in [
            ("file", Some("old"), false),
            ("file", Some("new"), true),
            ("file", None, true),
            ("another", None, false),
        ] {
            let mut extensions = Extensions::default();
            extensions.accounts.push(Arc::new(OneHash(hash)));
            let stamp = LoginStamp::new(plugin, "old");
            assert_eq!(
                extensions.revokes(&TEST_CLIENT, stamp),
                is_revoked,
                "{plugin} {hash:?}"
            );
        }
    }
}
