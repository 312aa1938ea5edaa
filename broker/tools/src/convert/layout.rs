//! The folder and the ports of each node.

use super::{
    document::Value,
    plan::Plan,
    report::{Place, Report},
};
use raftmq_config::{self as config, FlagValue, Peer, Sources};
use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::{Path, PathBuf},
};

/// The distances between the ports of nodes on one machine, in the order in which they are tried.
const PORT_STEPS: [u16; 5] = [1, 10, 100, 1_000, 10_000];

/// The value of `--nodes`.
#[derive(Clone, Debug)]
pub struct Members(Vec<Peer>);

impl Members {
    /// Reads a list in the syntax of `cluster.peers`.
    pub fn parse(text: &str) -> Result<Members, String> {
        let flag = FlagValue {
            flag: "--nodes".to_owned(),
            key: "cluster.peers".to_owned(),
            value: text.to_owned(),
        };
        let sources = Sources {
            flags: vec![flag],
            ..Sources::default()
        };
        let peers = config::read(&sources)
            .map_err(|problems| problems.to_string())?
            .cluster
            .peers;
        match peers.len() {
            0 => Err("the list is empty".to_owned()),
            1 | 3 | 5 => Ok(Members(peers)),
            count => Err(config::why_not_members(count)),
        }
    }
}

/// The place of one node.
#[derive(Clone)]
pub(super) struct Site {
    /// An absolute path.
    pub folder: PathBuf,
    /// The node's number and the list of all nodes, from `--nodes`.
    pub member: Option<(u64, Vec<String>)>,
    /// Added to each port, because an earlier node has the same machine.
    pub port_offset: u16,
}

impl Site {
    /// Data does not belong below `/etc`.
    pub fn data_dir(&self) -> PathBuf {
        match &self.member {
            _ if !self.folder.starts_with("/etc") => self.folder.join("data"),
            Some((id, _)) if self.port_offset > 0 => format!("/var/lib/raftmq-{id}").into(),
            _ => "/var/lib/raftmq".into(),
        }
    }
}

/// Returns at least one site.
pub(super) fn sites(
    out: &Path,
    members: Option<&Members>,
    plan: &Plan,
) -> Result<Vec<Site>, String> {
    let folder = std::path::absolute(out).map_err(|error| format!("--out: {error}"))?;
    if folder
        .to_str()
        .is_none_or(|text| text.contains(char::is_control))
    {
        return Err("--out: the path has to be UTF-8 without control characters".to_owned());
    }
    let Some(Members(peers)) = members else {
        return Ok(vec![Site {
            folder,
            member: None,
            port_offset: 0,
        }]);
    };
    let offsets = PORT_STEPS
        .into_iter()
        .find_map(|step| offsets(peers, plan, step));
    let offsets = offsets
        .ok_or("--nodes: a port in the list is also the port of a listener or of the HTTP API")?;
    let list: Vec<_> = peers.iter().map(Peer::to_string).collect();
    let sites = peers.iter().zip(offsets).map(|(peer, port_offset)| Site {
        folder: folder.join(format!("node-{}", peer.id)),
        member: Some((peer.id, list.clone())),
        port_offset,
    });
    Ok(sites.collect())
}

/// The port offset of each node, or `None` if two ports of one machine would be equal.
fn offsets(peers: &[Peer], plan: &Plan, step: u16) -> Option<Vec<u16>> {
    let ports: BTreeSet<u16> = plan
        .values()
        .filter_map(|value| match value {
            Value::Address(address) => Some(address.port()),
            _ => None,
        })
        .collect();
    let places: Vec<_> = peers.iter().map(machine_and_port).collect();
    let mut taken: BTreeSet<_> = places.iter().copied().collect();
    let mut offsets = Vec::new();
    for (at, (machine, _)) in places.iter().enumerate() {
        let earlier = places[..at].iter().filter(|other| other.0 == *machine);
        let offset = u16::try_from(earlier.count()).ok()?.checked_mul(step)?;
        for port in &ports {
            if !taken.insert((*machine, port.checked_add(offset)?)) {
                return None;
            }
        }
        offsets.push(offset);
    }
    Some(offsets)
}

fn machine_and_port(peer: &Peer) -> (&str, u16) {
    let (host, port) = peer.host_and_port().unwrap_or_default();
    match host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
        true => ("localhost", port),
        false => (host, port),
    }
}

/// Reports the things that change because there are several nodes.
pub(super) fn remark(sites: &[Site], plan: &Plan, place: &Place, report: &mut Report) {
    if sites.len() == 1 {
        return;
    }
    for site in sites.iter().filter(|site| site.port_offset > 0) {
        let text = format!(
            "shares its machine with another node, so its ports are higher by {}",
            site.port_offset
        );
        report.look(&Place::file(&site.folder), text);
    }
    for value in plan.values() {
        match value {
            Value::Foreign(path) => report.look(
                &Place::file(path),
                "each node has a copy: replace the copies when the file changes",
            ),
            Value::Address(address)
                if !address.ip().is_loopback() && !address.ip().is_unspecified() =>
            {
                report.look(
                    place,
                    format!("{address} belongs to one machine: change addr for the other nodes"),
                );
            }
            _ => {}
        }
    }
}
