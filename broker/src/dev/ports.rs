//! Gives each member of a development cluster its own ports.
//!
//! The data directory has a file with all of them. A test reads it, and a later start takes the ports from it that the
//! system has chosen: the members' data know each other's addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::Path;

use raftmq_config::SocketKind;

const FILE: &str = "ports.json";

/// For `mqtt`, `http`, `rpc` and each `listener.NAME`: the ports in the order of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Ports(BTreeMap<String, Vec<u16>>);

impl Ports {
    /// The port of the member with this id.
    pub fn of(&self, key: &str, id: usize) -> u16 {
        self.0[key][id - 1]
    }

    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        std::fs::create_dir_all(data_dir)?;
        // A test that waits for the file must not see a part of it.
        let unfinished = data_dir.join(FILE).with_extension("new");
        std::fs::write(&unfinished, serde_json::to_string(self)? + "\n")?;
        std::fs::rename(unfinished, data_dir.join(FILE))
    }

    fn read(data_dir: &Path) -> Result<Ports, String> {
        let path = data_dir.join(FILE);
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Ports::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map_err(|error| format!("{}: {error}", path.display()))
    }
}

/// Hands out ports, each only once.
pub struct PortChooser {
    nodes: usize,
    earlier: Ports,
    chosen: Ports,
    /// The ports that are given, and those that the user has named.
    taken: Vec<(SocketKind, u16)>,
    /// While these are open, the system offers no port twice.
    held: Vec<OwnedFd>,
}

impl PortChooser {
    /// # Errors
    ///
    /// The file of an earlier start cannot be read.
    pub fn new(nodes: usize, data_dir: &Path) -> Result<PortChooser, String> {
        Ok(PortChooser {
            nodes,
            earlier: Ports::read(data_dir)?,
            chosen: Ports::default(),
            taken: Vec::new(),
            held: Vec::new(),
        })
    }

    /// The ports so far.
    pub fn chosen(&self) -> Ports {
        self.chosen.clone()
    }

    /// Keeps a port for the first member, which the user has named.
    pub fn reserve(&mut self, kind: SocketKind, port: u16) {
        self.taken.push((kind, port));
    }

    /// The first member gets the port of `first`, and the others the next ones that are not taken. For port 0 the system
    /// chooses all.
    ///
    /// # Errors
    ///
    /// The ports run out.
    pub fn choose(&mut self, key: &str, kind: SocketKind, first: SocketAddr) -> Result<(), String> {
        let earlier = self.earlier.0.remove(key);
        let ports = if first.port() != 0 {
            let later = (first.port()..=u16::MAX).skip(1);
            let free = later.filter(|port| !self.taken.contains(&(kind, *port)));
            let all = std::iter::once(first.port()).chain(free);
            all.take(self.nodes).collect()
        } else if let Some(earlier) = earlier.filter(|ports| ports.len() == self.nodes) {
            earlier
        } else {
            let ports = (0..self.nodes).map(|_| self.free_port(kind, first));
            let ports: io::Result<_> = ports.collect();
            ports.map_err(|error| format!("{key}: no free port at {}: {error}", first.ip()))?
        };
        if ports.len() < self.nodes {
            return Err(format!("{key}: the ports of the nodes go beyond 65535"));
        }
        self.taken.extend(ports.iter().map(|port| (kind, *port)));
        self.chosen.0.insert(key.to_owned(), ports);
        Ok(())
    }

    fn free_port(&mut self, kind: SocketKind, at: SocketAddr) -> io::Result<u16> {
        let (address, socket) = if kind == SocketKind::Udp {
            let socket = UdpSocket::bind(at)?;
            (socket.local_addr()?, socket.into())
        } else {
            let socket = TcpListener::bind(at)?;
            (socket.local_addr()?, socket.into())
        };
        self.held.push(socket);
        Ok(address.port())
    }
}
