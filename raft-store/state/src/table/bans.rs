//! Temporary and permanent bans of client identifiers, user names, addresses and networks.
//!
//! Every node checks every claim against the bans, so a lookup takes only a few searches: one for the client, one for
//! the user, and one for each prefix length among the banned networks.

// `core::net` has the address types without the sockets of `std`.
use core::net::{IpAddr, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ipnet::IpNet;
use raftmq_proto::v1;

use super::{Direction, Refusal, Table, bytes::of_ban};

/// Limit on the number of bans; further bans are refused.
pub const BANS_MAX: usize = 100_000;
/// Length limit for a ban's target: that of the longest client identifier.
const WHO_BYTES_MAX: usize = 65_535;
/// Length limit for a ban's reason and author.
const TEXT_BYTES_MAX: usize = 1_024;

/// The kind of a ban's target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BanOf {
    /// A client identifier.
    Client,
    /// A user name.
    User,
    /// An IP address or network.
    Address,
}

impl BanOf {
    const ALL: [BanOf; 3] = [BanOf::Client, BanOf::User, BanOf::Address];

    fn read(number: i32) -> Option<BanOf> {
        match v1::BanOf::try_from(number).ok()? {
            v1::BanOf::Unspecified => None,
            v1::BanOf::Client => Some(BanOf::Client),
            v1::BanOf::User => Some(BanOf::User),
            v1::BanOf::Address => Some(BanOf::Address),
        }
    }

    /// The representation in the log and in snapshots.
    pub fn stored(self) -> v1::BanOf {
        match self {
            BanOf::Client => v1::BanOf::Client,
            BanOf::User => v1::BanOf::User,
            BanOf::Address => v1::BanOf::Address,
        }
    }

    /// The canonical form of `who`: addresses in standard notation, networks with the host bits cleared. `None` if
    /// `who` is invalid.
    pub fn canonical(self, who: &str) -> Option<String> {
        match self {
            _ if who.is_empty() || who.len() > WHO_BYTES_MAX => None,
            BanOf::Client | BanOf::User => Some(who.to_owned()),
            BanOf::Address => network(who).map(shown),
        }
    }
}

/// Parses a network. A single address becomes a network with the full prefix length.
fn network(text: &str) -> Option<IpNet> {
    let one = |ip: IpAddr| IpNet::from(ip.to_canonical());
    let network = text.parse::<IpNet>().ok().map(|network| network.trunc());
    network.or_else(|| text.parse().ok().map(one))
}

fn shown(network: IpNet) -> String {
    match network.prefix_len() == network.max_prefix_len() {
        true => network.addr().to_string(),
        false => network.to_string(),
    }
}

/// One ban.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    /// The kind of target.
    pub of: BanOf,
    /// The target, in canonical form.
    pub who: Arc<str>,
    /// The ban's author.
    pub by: Arc<str>,
    /// The reason that the author gave.
    pub reason: Arc<str>,
    /// When it was ordered, Unix milliseconds.
    pub at_ms: u64,
    /// When it ends, Unix milliseconds; `None`: never.
    pub until_ms: Option<u64>,
}

impl Ban {
    pub(super) fn read(stored: &v1::Ban) -> Option<Ban> {
        let is_short = |text: &str| text.len() <= TEXT_BYTES_MAX;
        let of = BanOf::read(stored.of)?;
        let texts_are_short = is_short(&stored.by) && is_short(&stored.reason);
        let who = of.canonical(&stored.who).filter(|_| texts_are_short)?;
        Some(Ban {
            of,
            who: who.into(),
            by: stored.by.as_str().into(),
            reason: stored.reason.as_str().into(),
            at_ms: stored.at_ms,
            until_ms: stored.until_ms,
        })
    }

    pub(super) fn stored(&self) -> v1::Ban {
        v1::Ban {
            of: self.of.stored().into(),
            who: self.who.to_string(),
            by: self.by.to_string(),
            reason: self.reason.to_string(),
            at_ms: self.at_ms,
            until_ms: self.until_ms,
        }
    }

    /// The command that sets this ban.
    pub fn order(&self) -> v1::Op {
        let ban = Some(self.stored());
        v1::Op {
            kind: Some(v1::op::Kind::SetBan(v1::SetBan { ban })),
        }
    }

    /// Whether the ban is in force at `now_ms`.
    pub fn holds(&self, now_ms: u64) -> bool {
        self.until_ms.is_none_or(|until| until > now_ms)
    }

    /// Whether the ban matches the client.
    pub(super) fn names(&self, suspect: &Suspect<'_>) -> bool {
        match self.of {
            BanOf::Client => *self.who == *suspect.client_id,
            BanOf::User => !suspect.user_name.is_empty() && *self.who == *suspect.user_name,
            BanOf::Address => network(&self.who)
                .zip(suspect.ip)
                .is_some_and(|(network, ip)| network.contains(&ip)),
        }
    }
}

/// A client to check against the bans.
#[derive(Clone, Copy, Debug)]
pub struct Suspect<'a> {
    /// Client identifier.
    pub client_id: &'a str,
    /// User name; empty: none given.
    pub user_name: &'a str,
    /// Its address; `None`: it has none.
    pub ip: Option<IpAddr>,
}

impl<'a> Suspect<'a> {
    /// `peer_address` is "ip:port", as the table stores it.
    pub fn new(client_id: &'a str, user_name: &'a str, peer_address: &str) -> Suspect<'a> {
        let address = peer_address.parse::<SocketAddr>().ok();
        Suspect {
            client_id,
            user_name,
            ip: address.map(|address| address.ip().to_canonical()),
        }
    }
}

/// All bans.
#[derive(Clone, Default)]
pub(super) struct Bans {
    clients: BTreeMap<Arc<str>, Arc<Ban>>,
    users: BTreeMap<Arc<str>, Arc<Ban>>,
    addresses: BTreeMap<Arc<str>, Arc<Ban>>,
    networks: BTreeMap<IpNet, Arc<Ban>>,
    /// The number of banned networks for each prefix length.
    prefixes: BTreeMap<u8, usize>,
    expiring: BTreeSet<(u64, BanOf, Arc<str>)>,
    bytes: u64,
}

impl Bans {
    /// Sets a ban, replacing any earlier ban of the same target.
    pub fn set(&mut self, ban: Ban) -> Result<(), Refusal> {
        let is_new = !self.of(ban.of).contains_key(&ban.who);
        if is_new && self.len() >= BANS_MAX {
            return Err(Refusal::TooMany);
        }
        self.lift(ban.of, &ban.who.clone());
        self.bytes += of_ban(&ban.who, &ban.by, &ban.reason);
        let ban = Arc::new(ban);
        if let Some(until_ms) = ban.until_ms {
            self.expiring.insert((until_ms, ban.of, ban.who.clone()));
        }
        if let (BanOf::Address, Some(network)) = (ban.of, network(&ban.who)) {
            *self.prefixes.entry(network.prefix_len()).or_default() += 1;
            self.networks.insert(network, ban.clone());
        }
        self.of_mut(ban.of).insert(ban.who.clone(), ban);
        Ok(())
    }

    /// See [`super::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a ban from a snapshot.
    pub fn restore(&mut self, stored: &v1::Ban) -> Result<(), Refusal> {
        self.set(Ban::read(stored).ok_or(Refusal::Malformed)?)
    }

    /// Removes a ban. Returns whether it existed.
    pub fn lift(&mut self, of: BanOf, who: &str) -> bool {
        let Some(ban) = self.of_mut(of).remove(who) else {
            return false;
        };
        self.bytes -= of_ban(&ban.who, &ban.by, &ban.reason);
        if let Some(until_ms) = ban.until_ms {
            self.expiring.remove(&(until_ms, of, ban.who.clone()));
        }
        if let (BanOf::Address, Some(network)) = (of, network(who)) {
            self.networks.remove(&network);
            if let Some(count) = self.prefixes.get_mut(&network.prefix_len()) {
                *count -= 1;
            }
            self.prefixes.retain(|_, count| *count > 0);
        }
        true
    }

    /// Whether a ban has ended at `now_ms`.
    pub fn any_is_due(&self, now_ms: u64) -> bool {
        self.first_due_ms().is_some_and(|due| due <= now_ms)
    }

    /// Removes the bans that have expired at `now_ms`.
    pub fn expire(&mut self, now_ms: u64) {
        while let Some((until_ms, of, who)) = self.expiring.first().cloned() {
            if until_ms > now_ms {
                return;
            }
            self.lift(of, &who);
        }
    }

    pub fn first_due_ms(&self) -> Option<u64> {
        self.expiring.first().map(|(until_ms, ..)| *until_ms)
    }

    /// The first ban that matches the client and is in force.
    pub fn holding(&self, suspect: &Suspect<'_>, now_ms: u64) -> Option<&Arc<Ban>> {
        if self.is_empty() {
            return None;
        }
        let client = self.clients.get(suspect.client_id);
        let user = self.users.get(suspect.user_name);
        let of_address = self.of_address(suspect.ip);
        let mut found = client.into_iter().chain(user).chain(of_address);
        found.find(|ban| ban.holds(now_ms))
    }

    /// The bans of the address and of networks that contain it.
    fn of_address(&self, ip: Option<IpAddr>) -> impl Iterator<Item = &Arc<Ban>> {
        let around = self.prefixes.keys().filter_map(move |length| {
            let network = IpNet::new(ip?.to_canonical(), *length).ok()?;
            self.networks.get(&network.trunc())
        });
        around.into_iter()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn len(&self) -> usize {
        self.clients.len() + self.users.len() + self.addresses.len()
    }

    /// All bans, ordered by kind and target.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Ban>> {
        BanOf::ALL.into_iter().flat_map(|of| self.of(of).values())
    }

    fn behind<'a>(
        &'a self,
        direction: Direction,
        after: Option<(BanOf, &'a str)>,
    ) -> impl Iterator<Item = &'a Arc<Ban>> {
        direction.walk(BanOf::ALL.into_iter()).flat_map(move |of| {
            let from = match after {
                Some((last, _)) if direction.of(of.cmp(&last)).is_lt() => None,
                Some((last, who)) if of == last => Some(Bound::Excluded(who)),
                _ => Some(Bound::Unbounded),
            };
            let range =
                move |from| direction.walk(self.of(of).range::<str, _>(direction.range(from)));
            from.map(range).into_iter().flatten().map(|(_, ban)| ban)
        })
    }

    pub fn of(&self, of: BanOf) -> &BTreeMap<Arc<str>, Arc<Ban>> {
        match of {
            BanOf::Client => &self.clients,
            BanOf::User => &self.users,
            BanOf::Address => &self.addresses,
        }
    }

    fn of_mut(&mut self, of: BanOf) -> &mut BTreeMap<Arc<str>, Arc<Ban>> {
        match of {
            BanOf::Client => &mut self.clients,
            BanOf::User => &mut self.users,
            BanOf::Address => &mut self.addresses,
        }
    }
}

impl Table {
    /// The ban that applies to a client at `now_ms`, if any.
    pub fn ban_of(&self, suspect: &Suspect<'_>, now_ms: u64) -> Option<&Arc<Ban>> {
        self.bans.holding(suspect, now_ms)
    }

    /// The bans following `after`, ordered by kind and target.
    pub fn bans_behind<'a>(
        &'a self,
        direction: Direction,
        after: Option<(BanOf, &'a str)>,
    ) -> impl Iterator<Item = &'a Arc<Ban>> {
        self.bans.behind(direction, after)
    }
}
