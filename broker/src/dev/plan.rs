//! The members of a development cluster, with their ports and directories.

use std::ffi::OsString;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use raftmq_config::why_not_members;

/// The cluster that `raftmq dev` starts. Every port is on 127.0.0.1. `Debug` leaves out the
/// settings, one of which may be a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Plan {
    /// 1, 3 or 5.
    pub nodes: usize,
    /// Each member has its own directory in here, `node-1` and so on.
    pub data_dir: PathBuf,
    /// The MQTT port of the first member; the others have the ports after it.
    pub mqtt_port: u16,
    /// The HTTP port of the first member.
    pub http_port: u16,
    /// The RPC port of the first member.
    pub rpc_port: u16,
    /// A configuration file for every member.
    pub file: Option<PathBuf>,
    /// `KEY=VALUE` settings for every member.
    pub set: Vec<String>,
    /// Whether the user has set the members' log filter.
    pub has_own_log_filter: bool,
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
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("Plan of {} nodes", self.nodes);
        f.debug_list().entry(&name).entries(self.members()).finish()
    }
}

impl Plan {
    /// Validates the plan.
    ///
    /// # Errors
    ///
    /// The reason, when the number of nodes has no useful majority, or when two of the ports would
    /// be the same or beyond 65535.
    pub fn check(&self) -> Result<(), String> {
        if ![1, 3, 5].contains(&self.nodes) {
            return Err(format!("--nodes: {}", why_not_members(self.nodes)));
        }
        let ports = [
            ("--mqtt-port", self.ports(self.mqtt_port)),
            ("--http-port", self.ports(self.http_port)),
            ("--rpc-port", self.ports(self.rpc_port)),
        ];
        for (index, (flag, range)) in ports.iter().enumerate() {
            if range.start == 0 || range.end > 65_536 {
                return Err(format!("{flag}: ports must be from 1 to 65535"));
            }
            let taken = |other: &&(&str, Range<u32>)| {
                other.1.start < range.end && range.start < other.1.end
            };
            if let Some((other, _)) = ports[..index].iter().find(taken) {
                return Err(format!("{flag}: its ports and those of {other} overlap"));
            }
        }
        Ok(())
    }

    fn ports(&self, first: u16) -> Range<u32> {
        let count = u32::try_from(self.nodes).unwrap_or(u32::MAX);
        u32::from(first)..u32::from(first).saturating_add(count)
    }

    /// The members of a checked plan, in the order of their ids.
    pub fn members(&self) -> Vec<Member> {
        let member = |id: usize| {
            let offset = u16::try_from(id - 1).unwrap_or(u16::MAX);
            Member {
                id,
                data_dir: self.data_dir.join(format!("node-{id}")),
                mqtt_port: self.mqtt_port.saturating_add(offset),
                http_port: self.http_port.saturating_add(offset),
                rpc_port: self.rpc_port.saturating_add(offset),
            }
        };
        (1..=self.nodes).map(member).collect()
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
        line.push("--exit-with-parent".into());
        line
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn plan(nodes: usize) -> Plan {
        Plan {
            nodes,
            data_dir: "dev".into(),
            mqtt_port: 1883,
            http_port: 6060,
            rpc_port: 5363,
            file: None,
            set: Vec::new(),
            has_own_log_filter: false,
        }
    }
}
