//! Closes the listening sockets of a running node, and opens them again.
//!
//! Each socket belongs to the task that accepts from it. That task [registers](Ports::register) the socket, and then
//! gets the order to drop it, and later its replacement.

use super::open::{self, ListenSocket};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fs, io,
    net::SocketAddr,
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The sockets that replace a registered one; `None` closes it. Few can wait, because an address opens again only after
/// all its sockets are closed.
pub type Replacements = UnboundedReceiver<Option<ListenSocket>>;

/// The MQTT ports of a node. They are open at first.
#[derive(Default)]
pub struct Ports(Mutex<State>);

#[derive(Default)]
struct State {
    are_closed: bool,
    ports: BTreeMap<Address, Port>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

#[derive(Default)]
struct Port {
    is_closed: bool,
    owners: Vec<UnboundedSender<Option<ListenSocket>>>,
}

impl Ports {
    /// Makes a socket follow [`Ports::close`] and [`Ports::open`].
    ///
    /// # Errors
    /// The socket has no address.
    pub fn register(&self, socket: &ListenSocket) -> io::Result<Replacements> {
        let address = match socket {
            ListenSocket::Tcp(socket) => Address::Tcp(socket.local_addr()?),
            ListenSocket::Unix(socket) => {
                let path = socket.local_addr()?.as_pathname().map(Path::to_owned);
                Address::Unix(path.ok_or(io::ErrorKind::AddrNotAvailable)?)
            }
        };
        let (owner, replacements) = unbounded_channel();
        let mut state = self.0.lock();
        let are_closed = state.are_closed;
        let port = state.ports.entry(address).or_default();
        port.owners.push(owner);
        if are_closed {
            port.close();
        }
        Ok(replacements)
    }

    /// Whether any port is closed.
    pub fn are_closed(&self) -> bool {
        self.0.lock().are_closed
    }

    /// Makes the operating system refuse new connections. Accepted ones are not affected.
    pub fn close(&self) {
        let mut state = self.0.lock();
        state.are_closed = true;
        let open = state.ports.values_mut().filter(|port| !port.is_closed);
        open.for_each(Port::close);
    }

    /// Opens the ports that are closed. Needs a tokio runtime.
    ///
    /// # Errors
    /// A port stays closed, for example because another program has taken it. The others are open.
    pub fn open(&self) -> io::Result<()> {
        let mut state = self.0.lock();
        let mut result = Ok(());
        for (address, port) in state.ports.iter_mut().filter(|(_, port)| port.is_closed) {
            result = result.and(port.open(address));
        }
        state.are_closed = result.is_err();
        result
    }
}

impl Port {
    fn close(&mut self) {
        self.is_closed = true;
        for owner in &self.owners {
            // An owner has gone only if the node stops.
            _ = owner.send(None);
        }
    }

    fn open(&mut self, address: &Address) -> io::Result<()> {
        let count = self.owners.len();
        let (name, opened) = match address {
            Address::Tcp(address) => (address.to_string(), open::tcp(*address, count)),
            Address::Unix(path) => (path.display().to_string(), reopen_unix(path, count)),
        };
        let sockets =
            opened.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
        for (owner, socket) in self.owners.iter().zip(sockets) {
            _ = owner.send(Some(socket));
        }
        self.is_closed = false;
        Ok(())
    }
}

/// The new file gets the group and mode of the old one, because they decide who may connect.
fn reopen_unix(path: &Path, count: usize) -> io::Result<Vec<ListenSocket>> {
    let old = fs::metadata(path);
    let sockets = open::unix(path, count)?;
    if let Ok(old) = old {
        let restored = chown(path, None, Some(old.gid()))
            .and_then(|()| fs::set_permissions(path, old.permissions()));
        if let Err(error) = restored {
            tracing::warn!(?path, %error, "a reopened socket lacks its former group and mode; set them again");
        }
    }
    Ok(sockets)
}
