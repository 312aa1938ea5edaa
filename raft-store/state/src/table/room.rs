//! Decides whether the table has room for a command.
//!
//! The proposing node decides, and applying never refuses for lack of room. So nodes of different versions and with
//! different memory keep equal tables, and a table above its limit still loads. The price is a soft limit: a node does
//! not see the commands that other nodes have in flight.
//!
//! | growth | is refused from this part of the limit on |
//! | --- | --- |
//! | messages, bans, and sessions above [`SMALL_BYTES`] | [`BULK_PERCENT`] |
//! | a small persistent session, accounts, and the items of a backup | [`LASTING_PERCENT`] |
//! | a small ordinary session, and the return of a small client | 100 %, unless small sessions are few |

use raftmq_proto::v1::{self, Message, Op, backup_item::Kind as Item, op::Kind};

use super::sessions::share_of;
use super::{Session, SharedTable, Table, accounts, bytes, connectors};
use raftmq_mqtt::budget::{Account, Holding};

pub(super) const BULK_PERCENT: u64 = 90;
const LASTING_PERCENT: u64 = 95;
/// A session with a will and about ten subscriptions.
const SMALL_BYTES: u64 = 4 << 10;
/// A retained message that exceeds its predecessor by no more than this is small growth: "offline" after "online", or
/// a publisher with a longer name.
const EXCESS_BYTES: u64 = 64;

/// The table has no room for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableFull;

/// The rows of the table in the module's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    Bulk,
    Lasting,
    Connected,
}

impl Growth {
    fn of_retaining(bytes: u64) -> Growth {
        match bytes <= EXCESS_BYTES {
            true => Growth::Lasting,
            false => Growth::Bulk,
        }
    }
}

impl SharedTable {
    /// Reserves the bytes by which the command can make the table grow, if it can. Hold them until it is decided.
    ///
    /// # Errors
    /// [`TableFull`].
    pub fn admit(&self, op: &Op) -> Result<Option<Holding>, TableFull> {
        self.debug_assert_not_held();
        let account = self.account();
        let mut bytes = added_bytes(op);
        // Far from the limit, the lock is not needed.
        if bytes > 0 && !fits(account, bytes, BULK_PERCENT) {
            let table = self.read();
            let growth;
            (bytes, growth) = table.growth(op, bytes);
            if bytes > 0 && !table.has_room(account, bytes, growth) {
                account.count_limited();
                return Err(TableFull);
            }
        }
        Ok((bytes > 0).then(|| {
            let mut holding = account.holding();
            holding.set(bytes);
            holding
        }))
    }

    /// Checks a retained message, or a delayed one if `topic` is `None`, before it is routed. `content_bytes` is the
    /// length of its topic, payload, properties and publisher.
    ///
    /// # Errors
    /// [`TableFull`].
    pub fn check_room_for_message(
        &self,
        topic: Option<&str>,
        content_bytes: usize,
    ) -> Result<(), TableFull> {
        self.debug_assert_not_held();
        let account = self.account();
        let copied_bytes = topic.map_or(0, str::len);
        let bytes = bytes::of_item(content_bytes + copied_bytes);
        if fits(account, bytes, BULK_PERCENT) {
            return Ok(());
        }
        let table = self.read();
        if let Some(known) = topic.and_then(|topic| table.retained.get(topic)) {
            let bytes = bytes.saturating_sub(bytes::of_retained(known));
            if bytes == 0 || table.has_room(account, bytes, Growth::of_retaining(bytes)) {
                return Ok(());
            }
        }
        account.count_limited();
        Err(TableFull)
    }
}

fn fits(account: &Account, bytes: u64, percent: u64) -> bool {
    account.used_bytes().saturating_add(bytes) <= account.limit_bytes() / 100 * percent
}

/// The bytes of the command's items, if they replace nothing.
fn added_bytes(op: &Op) -> u64 {
    let retained = |message: &Message| match message.payload.is_empty() {
        true => 0,
        false => bytes::of_retained(message),
    };
    let ban = |ban: &v1::Ban| bytes::of_ban(&ban.who, &ban.by, &ban.reason);
    match &op.kind {
        Some(Kind::ClaimSession(claim)) => bytes::of_claim(claim),
        Some(Kind::Subscribe(op)) => op.subscriptions.iter().map(subscription_bytes).sum(),
        Some(Kind::SetRetained(op)) => op.message.as_ref().map_or(0, retained),
        Some(Kind::DelayPublish(op)) => op.message.as_ref().map_or(0, bytes::of_message),
        // A change is never refused, so that an operator can mend a connector.
        Some(Kind::SetConnector(op)) if op.version == 0 => {
            op.connector.as_ref().map_or(0, connectors::bytes_of)
        }
        Some(Kind::ChangeAccounts(op)) => op.changes.iter().map(accounts::of_change).sum(),
        Some(Kind::SetBan(op)) => op.ban.as_ref().map_or(0, ban),
        Some(Kind::Restore(op)) => match op.item.as_ref().and_then(|item| item.kind.as_ref()) {
            Some(Item::Retained(message)) => retained(message),
            Some(Item::Delayed(saved)) => saved.message.as_ref().map_or(0, bytes::of_message),
            Some(Item::Ban(saved)) => ban(saved),
            Some(Item::Session(saved)) => {
                let subscriptions = saved.subscriptions.iter().map(subscription_bytes);
                bytes::of_client(&saved.client_id, saved.attributes.as_ref())
                    + subscriptions.sum::<u64>()
            }
            Some(Item::Account(saved)) => accounts::of_change(saved),
            Some(Item::RemovedUser(saved)) => accounts::of_removed(&saved.name),
            Some(
                Item::Queue(_)
                | Item::Block(_)
                | Item::Audit(_)
                | Item::Stream(_)
                | Item::Connector(_)
                | Item::PluginLoads(_),
            )
            | None => 0,
        },
        _ => 0,
    }
}

fn subscription_bytes(wanted: &v1::Subscription) -> u64 {
    let limited = u64::from(wanted.limit > 0) * bytes::LIMITED_BYTES;
    bytes::of_subscription(&wanted.filter, share_of(wanted)) + limited
}

impl Table {
    /// The net growth of a command whose items have `added` bytes.
    fn growth(&self, op: &Op, added: u64) -> (u64, Growth) {
        let item = match &op.kind {
            Some(Kind::ClaimSession(claim)) => return self.growth_by_claim(claim, added),
            Some(Kind::Subscribe(op)) => return self.growth_by_subscribing(op),
            Some(Kind::ChangeAccounts(op)) => {
                return (self.accounts.growth(&op.changes), Growth::Lasting);
            }
            Some(Kind::SetRetained(op)) => {
                let bytes = op.message.as_ref().map(|it| self.growth_by_retaining(it));
                let bytes = bytes.unwrap_or(0);
                return (bytes, Growth::of_retaining(bytes));
            }
            Some(Kind::Restore(op)) => op.item.as_ref().and_then(|item| item.kind.as_ref()),
            _ => None,
        };
        // An import replaces nothing, and may fill the table as far as the cluster of its backup could.
        match item {
            Some(Item::Retained(message)) if self.retained.get(&message.topic).is_some() => {
                (0, Growth::Lasting)
            }
            Some(Item::Session(saved)) if self.sessions.get(&saved.client_id).is_some() => {
                (0, Growth::Lasting)
            }
            Some(Item::Account(saved)) => (
                self.accounts.growth(std::slice::from_ref(saved)),
                Growth::Lasting,
            ),
            Some(_) => (added, Growth::Lasting),
            None => (added, Growth::Bulk),
        }
    }

    fn growth_by_retaining(&self, message: &Message) -> u64 {
        let known = self.retained.get(&message.topic);
        let freed = known.map_or(0, |known| bytes::of_retained(known));
        bytes::of_retained(message).saturating_sub(freed)
    }

    fn growth_by_claim(&self, claim: &v1::ClaimSession, added: u64) -> (u64, Growth) {
        let known = self.sessions.get(&claim.client_id);
        let bytes = added.saturating_sub(known.map_or(0, bytes::of_session));
        // Each connection with a retained will can leave a new retained message behind.
        let will = claim.will.as_ref().and_then(|will| will.message.as_ref());
        let will = will.filter(|will| will.retain && !will.payload.is_empty());
        let left_behind = will.map_or(0, |will| self.growth_by_retaining(will));
        if left_behind > EXCESS_BYTES {
            let growth = match added > SMALL_BYTES {
                true => Growth::Bulk,
                false => Growth::Lasting,
            };
            return (bytes.max(left_behind), growth);
        }
        let is_known_to_last = known.is_some_and(|session| session.is_persistent);
        let growth = match added > SMALL_BYTES {
            true => Growth::Bulk,
            false if claim.expiry_seconds > 0 && !is_known_to_last => Growth::Lasting,
            false => Growth::Connected,
        };
        match growth {
            // An ordinary session that becomes persistent stays for days.
            Growth::Lasting => (added, growth),
            Growth::Bulk | Growth::Connected => (bytes, growth),
        }
    }

    fn growth_by_subscribing(&self, op: &v1::Subscribe) -> (u64, Growth) {
        let session = self.sessions.get(&op.client_id);
        let is_new = |wanted: &&v1::Subscription| {
            session.is_none_or(|session| session.find(&wanted.filter, share_of(wanted)).is_err())
        };
        let new = op.subscriptions.iter().filter(is_new);
        let bytes = new.map(subscription_bytes).sum();
        let growth = match session {
            Some(session) if !is_small(session, bytes) => Growth::Bulk,
            Some(session) if session.is_persistent => Growth::Lasting,
            Some(_) => Growth::Connected,
            None => Growth::Bulk,
        };
        (bytes, growth)
    }

    fn has_room(&self, account: &Account, bytes: u64, growth: Growth) -> bool {
        match growth {
            Growth::Bulk => fits(account, bytes, BULK_PERCENT),
            Growth::Lasting => fits(account, bytes, LASTING_PERCENT),
            // Clients must be able to connect to a cluster that was started with more data than its limit allows.
            Growth::Connected => {
                let ordinary = (self.sessions.len() - self.sessions.persistent()) as u64;
                let sessions_bytes = self.sessions.bytes() + ordinary * SMALL_BYTES;
                fits(account, bytes, 100) || sessions_bytes <= account.limit_bytes() / 2
            }
        }
    }
}

/// Whether the session is still small with `more` bytes.
fn is_small(session: &Session, more: u64) -> bool {
    let mut sum = bytes::of_session(session) + more;
    let mut subscriptions = session.subscriptions.iter();
    sum <= SMALL_BYTES
        && subscriptions.all(|it| {
            sum += bytes::of_subscription(&it.filter, it.share().map(|share| &**share));
            sum <= SMALL_BYTES
        })
}
