//! How a removed entry, `old`, relates to a later one, `new`. These rules read only the settings.

use crate::entry::{Entry, without_share};
use raftmq_mqtt::topic;
use std::sync::Arc;

/// Whether both entries have one client identifier at one broker, so that only one of them can be connected.
pub(super) fn shares_client_id(old: &Entry, new: &Entry) -> bool {
    old.remote.place() == new.remote.place() && old.remote_client_id("") == new.remote_client_id("")
}

/// Whether `new` goes on with the session of `old` in this cluster.
pub(super) fn inherits_local_session(old: &Entry, new: &Entry) -> bool {
    old.id == new.id
}

/// Whether `new` goes on with the session of `old` at the remote broker.
pub(super) fn inherits_remote_session(old: &Arc<Entry>, new: &Arc<Entry>) -> bool {
    old.incoming().is_some() && new.incoming().is_some() && shares_client_id(old, new)
}

/// Whether `new` sends some of the topics of `old` to the same broker, from a session of its own.
pub(super) fn replaces_outgoing(old: &Entry, new: &Entry) -> bool {
    !inherits_local_session(old, new) && overlap(old.outgoing(), new.outgoing())
}

/// Whether `new` receives some of the topics of `old` from the same broker, in a session of its own.
pub(super) fn replaces_incoming(old: &Arc<Entry>, new: &Arc<Entry>) -> bool {
    let old_flow = old.incoming().map(Arc::as_ref);
    let new_flow = new.incoming().map(Arc::as_ref);
    !inherits_remote_session(old, new) && overlap(old_flow, new_flow)
}

/// Whether the two entries would duplicate messages or disconnect each other if both ran.
pub(super) fn replaces(old: &Arc<Entry>, new: &Arc<Entry>) -> bool {
    old.id != new.id
        && (shares_client_id(old, new)
            || replaces_outgoing(old, new)
            || replaces_incoming(old, new))
}

/// Whether `old` has a filter that `new` lacks, given that both have the same sessions.
pub(super) fn has_other_filters(old: &Arc<Entry>, new: &Arc<Entry>) -> bool {
    let has_other = |old: &Entry, new: &Entry| {
        old.filters()
            .any(|filter| new.filters().all(|own| own != filter))
    };
    if has_other(old, new) {
        return true;
    }
    match (old.incoming(), new.incoming()) {
        (Some(old), Some(new)) => has_other(old, new),
        _ => false,
    }
}

fn overlap(old: Option<&Entry>, new: Option<&Entry>) -> bool {
    let (Some(old), Some(new)) = (old, new) else {
        return false;
    };
    let is_in_new = |filter: &str| {
        new.filters()
            .any(|own| topic::overlaps(without_share(own), without_share(filter)))
    };
    old.remote.place() == new.remote.place() && old.filters().any(is_in_new)
}
