//! The node's limits for the memory of connections, and the part of it that no shard holds: the fixed cost of each
//! connection, and packets before CONNACK. The shards count the rest, in `shard/sessions/memory`.

use crate::listener::Listener;
use raftmq_config::TransportKind;
use raftmq_mqtt::budget::{Account, Budget, Holding, Part};
use raftmq_mqtt::codec::USUAL_PACKET_SIZE_MAX;
use std::{sync::Arc, time::Duration};

/// A packet before CONNACK of up to this size needs no reservation, so a usual client can always connect.
const FREE_BYTES: usize = 2 << 10;
/// A CONNECT with a token fits into this size. Larger packets leave a quarter of the room to such logins.
const LOGIN_BYTES_MAX: usize = 8 << 10;
/// A packet up to this size waits for room. A larger one is refused: it would fill its socket's buffer.
const WAITING_BYTES_MAX: usize = 64 << 10;
/// The polling interval of that wait.
const WAIT_POLL: Duration = Duration::from_millis(50);
/// A CONNECT exists as a packet or request, as a command, and as a log entry.
const COPIES: u64 = 3;
/// The part of a fixed cost that is the socket in the kernel; see docs/internals/figures.md.
const KERNEL_BYTES: u64 = 3_840;
/// Below this budget, the kernel's send buffers of 4 MiB each are a danger for the control group.
const SMALL_BUDGET_BYTES: u64 = 1 << 30;
/// The unsent bytes that the kernel takes for one socket then.
const KERNEL_UNSENT_BYTES: u32 = 64 << 10;

/// The reason that the log gives for a refusal.
pub const NO_ROOM: &str = "the node has no memory left for a packet of this size before CONNACK";

/// All threads share it.
#[derive(Debug)]
pub struct ConnectionMemory {
    account: Arc<Account>,
    /// The fixed costs. They may exceed the share, as far as the table and the queues leave theirs unused.
    fixed: Arc<Account>,
    /// Packets before CONNACK. Their own limit keeps clients without a login from displacing those with one.
    arriving: Arc<Account>,
    packet_bytes_max: u64,
    is_small: bool,
    /// The part of each fixed cost that the spare memory of the machine covers.
    uncounted_bytes: u64,
}

/// Bytes that count against the connections' share and against one of its limits, until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    _limited: Holding,
    _counted: Holding,
}

impl ConnectionMemory {
    /// The limits for a node with this budget and these listeners.
    pub fn new(budget: &Budget, listeners: &[Arc<Listener>]) -> ConnectionMemory {
        let sizes = listeners.iter().map(|it| it.settings.max_packet_size);
        ConnectionMemory::for_packets(budget, sizes.max().unwrap_or(0).into())
    }

    fn for_packets(budget: &Budget, packet_bytes_max: u64) -> ConnectionMemory {
        let account = budget.of(Part::Connections).clone();
        let login_bytes_max = packet_bytes_max.min(USUAL_PACKET_SIZE_MAX.into());
        let arriving = (account.share_bytes() / 4).max(2 * COPIES * login_bytes_max);
        ConnectionMemory {
            fixed: budget.fixed_of_connections().clone(),
            arriving: Arc::new(Account::new(arriving)),
            account,
            packet_bytes_max,
            // The sockets of the most connections take almost as much as the whole budget.
            uncounted_bytes: match budget.spare_bytes() >= budget.total_bytes() {
                true => KERNEL_BYTES,
                false => 0,
            },
            is_small: budget.total_bytes() < SMALL_BUDGET_BYTES,
        }
    }

    /// Reserves the fixed cost of one connection. `None`: the node has no room for it.
    pub fn admit(&self, transport: TransportKind) -> Option<Reservation> {
        self.take(&self.fixed, self.fixed_bytes(transport), 0)
            .or_else(|| self.refuse())
    }

    /// How many more connections of this kind the node has memory for.
    pub fn free(&self, transport: TransportKind) -> u64 {
        let free_bytes = self
            .fixed
            .limit_bytes()
            .saturating_sub(self.fixed.used_bytes());
        free_bytes / self.fixed_bytes(transport)
    }

    fn fixed_bytes(&self, transport: TransportKind) -> u64 {
        // docs/internals/figures.md measures TCP and TLS, each with its socket in the kernel. An idle QUIC
        // connection takes 60 kB. The rest covers its windows and its pair of sockets on a small node.
        let bytes = match transport {
            TransportKind::Tcp | TransportKind::Unix => 6_000,
            TransportKind::WebSocket => 7_000,
            TransportKind::Tls => 10_000,
            TransportKind::SecureWebSocket => 11_000,
            TransportKind::Quic => 130_000,
        };
        bytes - self.uncounted_bytes
    }

    /// Reserves the memory for handling a packet of a client that has no CONNACK yet. `Err`: there is no room.
    ///
    /// # Errors
    /// [`NO_ROOM`], at once for a large packet. A smaller one waits, so the caller needs a deadline.
    pub async fn reserve(&self, packet_bytes: usize) -> Result<Option<Reservation>, &'static str> {
        if packet_bytes <= FREE_BYTES {
            return Ok(None);
        }
        let bytes = COPIES * packet_bytes as u64;
        if packet_bytes > WAITING_BYTES_MAX {
            let for_smaller = self.arriving.limit_bytes() / 2;
            let taken = self.take(&self.arriving, bytes, for_smaller);
            return taken.or_else(|| self.refuse()).map(Some).ok_or(NO_ROOM);
        }
        let for_smaller = match packet_bytes > LOGIN_BYTES_MAX {
            true => self.arriving.limit_bytes() / 4,
            false => 0,
        };
        let mut taken = self.take(&self.arriving, bytes, for_smaller);
        if taken.is_none() {
            self.account.count_limited();
        }
        while taken.is_none() {
            tokio::time::sleep(WAIT_POLL).await;
            taken = self.take(&self.arriving, bytes, for_smaller);
        }
        Ok(taken)
    }

    fn take(&self, limit: &Arc<Account>, bytes: u64, spared_bytes: u64) -> Option<Reservation> {
        let (mut limited, mut counted) = (limit.holding(), self.account.holding());
        let has_room = limit.has_room_for(bytes + spared_bytes) && limited.try_grow(bytes);
        has_room.then(|| {
            counted.set(bytes);
            Reservation {
                _limited: limited,
                _counted: counted,
            }
        })
    }

    fn refuse(&self) -> Option<Reservation> {
        self.account.count_limited();
        None
    }

    /// The bytes in the buffers of established connections, and their limit. The limit is the share without the fixed
    /// costs, but at least half of the share, and enough for the largest packet on its way in and out.
    pub fn buffers(&self) -> (u64, u64) {
        let (share, fixed) = (self.account.share_bytes(), self.fixed.used_bytes());
        let others = fixed + self.arriving.used_bytes();
        let limit = share.saturating_sub(fixed).max(share / 2);
        (
            self.account.used_bytes().saturating_sub(others),
            limit.max(self.least_limit_bytes()),
        )
    }

    /// The lowest limit with which the largest permitted packet passes.
    pub fn least_limit_bytes(&self) -> u64 {
        4 * self.packet_bytes_max
    }

    /// The most unsent bytes that the kernel should take for one socket. `None`: its own default.
    pub fn kernel_unsent_bytes(&self) -> Option<u32> {
        self.is_small.then_some(KERNEL_UNSENT_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory() -> ConnectionMemory {
        ConnectionMemory::for_packets(&Budget::new(256_000_000), 1 << 20)
    }

    #[tokio::test]
    async fn large_packets_before_connack_leave_room_for_smaller_ones() {
        let memory = memory();
        let largest = memory.reserve(1 << 20).await.expect("an idle node");
        assert_eq!(memory.reserve(1 << 20).await.err(), Some(NO_ROOM));
        assert!(memory.reserve(60_000).await.is_ok());
        assert_eq!(memory.account.limited(), 1);
        drop(largest);
        assert_eq!(memory.account.used_bytes(), 0);
    }

    #[test]
    fn idle_connections_may_exceed_the_share_and_leave_half_of_it_to_buffers() {
        let memory = memory();
        let admitted = Vec::from_iter(std::iter::from_fn(|| memory.admit(TransportKind::Tcp)));
        assert_eq!(admitted.len(), 25_600);
        assert_eq!(memory.buffers(), (0, 19_200_000));
    }

    #[test]
    fn the_sockets_count_only_on_a_machine_without_spare_memory() {
        const TOTAL_BYTES: u64 = 100_000_000;
        for (spare_bytes, expected) in [(0, 10_000), (TOTAL_BYTES, 27_777)] {
            let memory =
                ConnectionMemory::for_packets(&Budget::new(TOTAL_BYTES).with_spare(spare_bytes), 0);
            let admitted = Vec::from_iter(std::iter::from_fn(|| memory.admit(TransportKind::Tcp)));
            assert_eq!(admitted.len(), expected);
        }
    }
}
