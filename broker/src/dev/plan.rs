//! The members of a development cluster, with their ports and directories.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;

use raftmq_config::{Listeners, SocketKind, why_not_members};

use super::ports::{PortChooser, Ports};

/// The cluster that `raftmq dev` starts. `Debug` leaves out the settings, one of which may be a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Plan {
    /// 1, 3 or 5.
    pub nodes: usize,
    /// Each member has its own directory in here, `node-1` and so on.
    pub data_dir: PathBuf,
    /// Those of MQTT, HTTP and RPC are on 127.0.0.1.
    pub ports: Ports,
    /// The listeners that the settings add, by name, with the places that these name.
    pub listeners: BTreeMap<String, Place>,
    /// A configuration file for every member.
    pub file: Option<PathBuf>,
    /// `KEY=VALUE` settings for every member.
    pub set: Vec<String>,
    /// Whether the user has set the members' log filter.
    pub has_own_log_filter: bool,
}

/// Where an added listener takes its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A TCP or UDP port.
    Address(SocketAddr),
    /// A Unix socket.
    Socket(PathBuf),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Address(address) => address.fmt(f),
            Place::Socket(path) => path.display().fmt(f),
        }
    }
}

/// The ports of the first member, as its flags name them. 0 lets the system choose.
#[derive(Clone, Copy)]
pub struct FirstPorts {
    /// `--mqtt-port`.
    pub mqtt: u16,
    /// `--http-port`.
    pub http: u16,
    /// `--rpc-port`.
    pub rpc: u16,
}

/// One member of a [`Plan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node id, starting at 1.
    pub id: usize,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The MQTT port.
    pub mqtt_port: u16,
    /// The HTTP port.
    pub http_port: u16,
    /// The RPC port.
    pub rpc_port: u16,
    /// Its own places for the added listeners, by name.
    pub listeners: BTreeMap<String, Place>,
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("Plan of {} nodes", self.nodes);
        f.debug_list().entry(&name).entries(self.members()).finish()
    }
}

impl FirstPorts {
    /// Chooses the ports of all members.
    ///
    /// # Errors
    ///
    /// The reason, when the number of nodes has no useful majority, or when two of the ports would
    /// be the same or beyond 65535.
    pub fn choose(self, nodes: usize, chooser: &mut PortChooser) -> Result<(), String> {
        if ![1, 3, 5].contains(&nodes) {
            return Err(format!("--nodes: {}", why_not_members(nodes)));
        }
        let mut named: Vec<(&str, Range<usize>)> = Vec::new();
        for (key, first) in [("mqtt", self.mqtt), ("http", self.http), ("rpc", self.rpc)] {
            if first != 0 {
                let range = usize::from(first)..usize::from(first) + nodes;
                let overlaps = |(_, other): &&(&str, Range<usize>)| {
                    other.start < range.end && range.start < other.end
                };
                if let Some((other, _)) = named.iter().find(overlaps) {
                    return Err(format!(
                        "--{key}-port: its ports and those of --{other}-port overlap"
                    ));
                }
                named.push((key, range));
            }
            chooser.choose(key, SocketKind::Tcp, (Ipv4Addr::LOCALHOST, first).into())?;
        }
        Ok(())
    }
}

fn key_of_listener(name: &str) -> String {
    format!("listener.{name}")
}

impl Plan {
    /// Gives each member its own places for these listeners of the settings.
    ///
    /// # Errors
    ///
    /// The ports run out, or a member needs the port of a listener.
    pub fn add_listeners(
        &mut self,
        listeners: &Listeners,
        chooser: &mut PortChooser,
    ) -> Result<(), String> {
        for (name, listener) in listeners {
            let Some(address) = listener.addr else {
                continue;
            };
            let kind = listener.transport.socket();
            if let Some(id) = self.member_at(address).filter(|_| kind == SocketKind::Tcp) {
                let (key, port) = (key_of_listener(name), address.port());
                return Err(format!("{key}: node {id} already has the port {port}"));
            }
            chooser.reserve(kind, address.port());
        }
        for (name, listener) in listeners {
            let key = key_of_listener(name);
            if let Some(address) = listener.addr {
                chooser.choose(&key, listener.transport.socket(), address)?;
                self.listeners.insert(name.clone(), Place::Address(address));
            } else if let Some(path) = &listener.socket {
                let place = Place::Socket(path.clone());
                self.listeners.insert(name.clone(), place);
            }
            // A member refuses a setting that its command line has twice.
            let replaced = [format!("{key}.addr="), format!("{key}.socket=")];
            self.set
                .retain(|given| !replaced.iter().any(|start| given.starts_with(start)));
        }
        self.ports = chooser.chosen();
        Ok(())
    }

    /// The member whose MQTT, HTTP or RPC port is at this address.
    fn member_at(&self, address: SocketAddr) -> Option<usize> {
        let is_local = address.ip() == Ipv4Addr::LOCALHOST || address.ip().is_unspecified();
        let has_port = |id: &usize| {
            let ports = ["mqtt", "http", "rpc"].map(|key| self.ports.of(key, *id));
            is_local && ports.contains(&address.port())
        };
        (1..=self.nodes).find(has_port)
    }

    /// The members, in the order of their ids.
    pub fn members(&self) -> Vec<Member> {
        let member = |id: usize| Member {
            id,
            data_dir: self.data_dir.join(format!("node-{id}")),
            mqtt_port: self.ports.of("mqtt", id),
            http_port: self.ports.of("http", id),
            rpc_port: self.ports.of("rpc", id),
            listeners: self.listeners_of(id),
        };
        (1..=self.nodes).map(member).collect()
    }

    fn listeners_of(&self, id: usize) -> BTreeMap<String, Place> {
        let mut listeners = self.listeners.clone();
        for (name, place) in &mut listeners {
            match place {
                Place::Address(address) => {
                    address.set_port(self.ports.of(&key_of_listener(name), id));
                }
                Place::Socket(path) if id > 1 => _ = path.add_extension(id.to_string()),
                Place::Socket(_) => {}
            }
        }
        listeners
    }

    fn peers(&self) -> String {
        let peer = |member: &Member| format!("{}@127.0.0.1:{}", member.id, member.rpc_port);
        let peers: Vec<_> = self.members().iter().map(peer).collect();
        peers.join(",")
    }

    /// The command line of a member, its program name included.
    pub fn command_line(&self, member: &Member) -> Vec<OsString> {
        let local = |port: u16| OsString::from(format!("127.0.0.1:{port}"));
        let mut line: Vec<OsString> = vec!["raftmq".into(), "run".into()];
        let mut flag = |name: &str, value: OsString| line.extend([name.into(), value]);
        flag("--id", member.id.to_string().into());
        flag("--data-dir", member.data_dir.clone().into());
        flag("--mqtt-addr", local(member.mqtt_port));
        flag("--http-addr", local(member.http_port));
        flag("--rpc-addr", local(member.rpc_port));
        flag("--peers", self.peers().into());
        if let Some(file) = &self.file {
            flag("--file", file.clone().into());
        }
        for assignment in &self.set {
            flag("--set", assignment.into());
        }
        for (name, place) in &member.listeners {
            let field = match place {
                Place::Address(_) => "addr",
                Place::Socket(_) => "socket",
            };
            let key = key_of_listener(name);
            flag("--set", format!("{key}.{field}={place}").into());
        }
        line.push("--exit-with-parent".into());
        line
    }
}
