//! The budget of file descriptors: no socket can take those that the log, the streams and the other nodes need.
//!
//! The system gives out the lowest free number. So a high number proves that all lower ones are taken, whichever library
//! has them, and each [`Holder`] may keep a socket only below a ceiling of its own:
//!
//! ```text
//! 0                                                  limit - 128    limit - 96           limit
//! | everybody                                        | no clients   | no further socket  |
//! ```
//!
//! HTTP gives way before clients reach their ceiling, down to [`HTTP_ALWAYS`] connections, which may have any number. That
//! leaves about 60 descriptors for files and for the connections between nodes.

use crate::os;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    io,
    os::fd::{AsFd, AsRawFd},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The descriptors that are not promised to clients: the node's own, those of HTTP and plugins, and the reserve.
const BESIDE_CLIENTS: usize = 256;
/// The HTTP connections that a full node keeps, for health checks, Prometheus and the operator.
pub const HTTP_ALWAYS: usize = 32;

/// The number of [`Dialing`] values. Their sockets may not exist yet.
static DIALING: AtomicUsize = AtomicUsize::new(0);

/// The user of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// An MQTT client.
    Client,
    /// A connector, bridge or plugin, or a caller of the port for nodes before its handshake.
    Service,
}

impl Holder {
    /// The lowest number that this holder may not keep.
    fn ceiling(self) -> usize {
        let reserve = match self {
            Holder::Client => 128,
            Holder::Service => 96,
        };
        limit().saturating_sub(reserve)
    }

    /// Whether this holder may keep a socket that it has just got.
    pub fn may_keep(self, socket: &impl AsFd) -> bool {
        number(socket) < self.ceiling()
    }

    /// Whether this holder could keep one more socket.
    pub fn has_room(self) -> bool {
        lowest_free() < self.ceiling()
    }
}

fn number(descriptor: &impl AsFd) -> usize {
    descriptor.as_fd().as_raw_fd().unsigned_abs() as usize
}

fn lowest_free() -> usize {
    let copy = rustix::io::fcntl_dupfd_cloexec(io::stderr(), 0);
    copy.map_or(usize::MAX, |copy| number(&copy))
}

/// The limit of open files of this process.
fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(limit).unwrap_or(usize::MAX)
}

/// Raises the soft limit of open files to the hard limit, which needs no privilege.
///
/// # Errors
/// The system refuses, and the limit stays.
pub fn raise_limit() -> io::Result<()> {
    let before = getrlimit(Resource::Nofile);
    let highest = os::open_files_max(before.maximum);
    if before.current.unwrap_or(u64::MAX) < highest.unwrap_or(u64::MAX) {
        let raised = Rlimit {
            current: highest,
            maximum: before.maximum,
        };
        setrlimit(Resource::Nofile, raised)?;
    }
    Ok(())
}

/// The most MQTT connections that the limit allows, at least 1.
pub fn clients_max() -> usize {
    limit().saturating_sub(BESIDE_CLIENTS).max(1)
}

/// The most HTTP connections beside this many clients. HTTP takes only half of the room that clients have left, so it
/// shrinks ahead of them.
pub fn http_connections_max(clients: usize) -> usize {
    if !Holder::Client.has_room() {
        return HTTP_ALWAYS;
    }
    HTTP_ALWAYS + clients_max().saturating_sub(clients) / 2
}

/// The error for a socket beyond its holder's ceiling.
pub fn exhausted() -> io::Error {
    io::Error::other(
        "this node has too few open files left: raise their limit (LimitNOFILE in the unit, ulimit -n)",
    )
}

/// An attempt of a [`Holder::Service`] to connect to a server. Keep it until the attempt has ended.
#[derive(Debug)]
pub struct Dialing(());

impl Dialing {
    /// # Errors
    /// [`exhausted`]: the sockets of all attempts would not fit.
    pub fn begin() -> io::Result<Dialing> {
        let others = DIALING.fetch_add(1, Relaxed);
        let dialing = Dialing(());
        if lowest_free().saturating_add(others) >= Holder::Service.ceiling() {
            return Err(exhausted());
        }
        Ok(dialing)
    }
}

impl Drop for Dialing {
    fn drop(&mut self) {
        DIALING.fetch_sub(1, Relaxed);
    }
}
