//! The memory that each item of the table takes. These are estimates from above: `tests/table_bytes.rs` compares them
//! with the allocator's counts. No result of the table depends on them, so they can change without a new protocol.

use raftmq_proto::v1::{ClaimSession, ClientAttributes, Message};

use super::{Session, Table};

/// A session with its entries in all indexes.
const SESSION_BYTES: u64 = 280;
/// A subscription in its session and among the subscribers of its filter.
const SUBSCRIBER_BYTES: u64 = 56;
/// A filter in the tree of the routing index.
const FILTER_BYTES: u64 = 135;
/// A filter without the inline form has this for its list of nodes, and again for each node.
pub(super) const LIST_BYTES: u64 = 64;
/// The additional memory of a shared subscription. A member that is alone in its group needs the most.
const SHARED_BYTES: u64 = 220;
/// The entry of a limited subscription among the holders of its filter.
pub(super) const LIMITED_BYTES: u64 = 320;
/// A message or ban with its entries in all indexes.
const ITEM_BYTES: u64 = 400;
/// The entry of a user in the index of sessions or of retained bytes, without its name.
const USER_ENTRY_BYTES: u64 = 140;

/// The allocator rounds a block up by an eighth on average.
pub(super) fn allocated(bytes: usize) -> u64 {
    (bytes + bytes / 8) as u64
}

/// A message or ban with this much content.
pub(super) fn of_item(content_bytes: usize) -> u64 {
    ITEM_BYTES + allocated(content_bytes)
}

fn content_bytes(message: &Message) -> usize {
    message.topic.len() + message.client_id.len() + message.payload.len() + message.properties.len()
}

/// A will, a delayed message or a message in the outbox.
pub(super) fn of_message(message: &Message) -> u64 {
    of_item(content_bytes(message))
}

/// A retained message. One index has a copy of its topic, and another one if it expires.
pub(super) fn of_retained(message: &Message) -> u64 {
    let copies = 1 + usize::from(message.expiry_seconds.is_some());
    of_item(content_bytes(message) + copies * message.topic.len()) + of_owner(&message.owner)
}

/// The name in the message and in the index.
fn of_owner(owner: &str) -> u64 {
    match owner.is_empty() {
        true => 0,
        false => of_user_entry(owner) + allocated(owner.len()),
    }
}

fn of_user_entry(name: &str) -> u64 {
    USER_ENTRY_BYTES + allocated(name.len())
}

/// A subscription to a new filter.
pub(super) fn of_subscription(filter: &str, share: Option<&str>) -> u64 {
    of_subscriber(filter, share) + of_filter(filter)
}

/// Subscribers share the text of their filter. It counts for each, because a snapshot has it for each.
pub(super) fn of_subscriber(filter: &str, share: Option<&str>) -> u64 {
    let shared = share.map_or(0, |share| SHARED_BYTES + allocated(2 * share.len()));
    SUBSCRIBER_BYTES + allocated(filter.len()) + shared
}

/// The routing index can hold half of a filter a second time, as a prefix that two filters share.
pub(super) fn of_filter(filter: &str) -> u64 {
    FILTER_BYTES + allocated(filter.len() / 2)
}

pub(super) fn of_ban(who: &str, by: &str, reason: &str) -> u64 {
    of_item(who.len() + by.len() + reason.len())
}

/// A session without will and subscriptions.
pub(super) fn of_client(client_id: &str, attributes: Option<&ClientAttributes>) -> u64 {
    let user_name = attributes.map_or("", |it| &it.username);
    let indexed = attributes.filter(|it| it.is_table_user);
    of_names(client_id, user_name) + indexed.map_or(0, |_| of_user_entry(user_name))
}

fn of_names(client_id: &str, user_name: &str) -> u64 {
    SESSION_BYTES + allocated(client_id.len() + user_name.len())
}

/// The session of a claim, without subscriptions.
pub(super) fn of_claim(claim: &ClaimSession) -> u64 {
    let will = claim.will.as_ref().and_then(|will| will.message.as_ref());
    of_client(&claim.client_id, claim.attributes.as_ref()) + will.map_or(0, of_message)
}

/// A session without its subscriptions.
pub(super) fn of_session(session: &Session) -> u64 {
    let will = session.will().and_then(|will| will.message.as_ref());
    let user_name = session.user_name();
    let indexed = u64::from(session.is_of_table_user()) * of_user_entry(user_name);
    of_names(&session.client_id, user_name) + indexed + will.map_or(0, of_message)
}

impl Table {
    /// The memory of all items.
    pub fn bytes(&self) -> u64 {
        let clients = self.sessions.bytes()
            + self.subscribers.bytes()
            + self.suspensions.bytes
            + self.bans.bytes();
        let messages = self.retained.bytes() + self.delayed.bytes() + self.outbox.bytes();
        clients + messages + self.accounts.bytes() + self.streams.bytes + self.connectors.bytes
    }
}
