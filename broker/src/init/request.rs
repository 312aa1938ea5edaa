//! The command line of `raftmq init`.

use super::plan::LoadBalancer;
use crate::cluster_ca::Lifetime;
use rustls::pki_types::ServerName;
use std::{
    net::{Ipv4Addr, Ipv6Addr},
    path::PathBuf,
};

const DOCKER: &str = "Docker compose";

/// The arguments of the command.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raftmq init m1 m2 m3 --out plant\n  \
    docker run --rm raftmq:local init --compose --out plant --tar | tar -xk\n  \
    docker run --rm raftmq:local init --compose 10.0.0.11 10.0.0.12 10.0.0.13 --out plant --tar | tar -xk")]
pub struct Request {
    /// The 1, 3 or 5 machines, by the names or IPv4 addresses under which they reach each other
    #[arg(value_name = "MACHINE", required_unless_present_any = ["compose", "update"], value_parser = machine)]
    pub(super) machines: Vec<String>,
    /// Directory for the files. It must be empty or missing
    #[arg(long, value_name = "DIR")]
    pub(super) out: PathBuf,
    /// Print the directory as a tar archive instead of writing it, to get it out of a container
    #[arg(long, conflicts_with_all = ["renew", "update"])]
    pub(super) tar: bool,
    /// Another name or address that clients connect to, such as the load balancer's. Can be repeated
    #[arg(long = "name", value_name = "HOST", value_parser = host)]
    pub(super) names: Vec<String>,
    /// Write haproxy.cfg for the load balancer at this IPv4 address, and let the nodes trust it. It may be a node's machine. Can be repeated
    #[arg(long = "load-balancer", value_name = "ADDRESS", value_parser = load_balancer)]
    pub(super) load_balancers: Vec<LoadBalancer>,
    /// Write the files with which keepalived moves this unused IPv4 address between the load balancers
    #[arg(long, value_name = "ADDRESS", requires = "interface")]
    pub(super) shared_address: Option<Ipv4Addr>,
    /// Network interface for the shared address, such as eth0
    #[arg(long, value_name = "NAME", requires = "shared_address", value_parser = word)]
    pub(super) interface: Option<String>,
    /// Has no effect: every cluster requires logins
    #[arg(long = "require-login")]
    _require_login: bool,
    #[command(flatten)]
    pub(super) lifetime: Lifetime,
    /// Replace only the certificates and their keys, with the CA in the directory
    #[arg(long)]
    pub(super) renew: bool,
    /// Bring the files in the directory up to this release, and keep your changes to them
    #[arg(long, conflicts_with_all = ["machines", "names", "load_balancers", "shared_address", "days", "renew", "compose"])]
    pub(super) update: bool,
    /// Write files for Docker instead of systemd: a node and HAProxy on each MACHINE, or three nodes on one machine if none is named
    #[arg(long, conflicts_with_all = ["load_balancers", "renew"], help_heading = DOCKER)]
    pub(super) compose: bool,
    /// Image of the nodes
    #[arg(long, value_name = "IMAGE", default_value = "raftmq:local", requires = "compose", value_parser = word, help_heading = DOCKER)]
    pub(super) image: String,
    /// Add this number to all ports, for a second cluster on the same machines: 0 to 9999
    #[arg(long, value_name = "N", default_value_t = 0, requires = "compose", value_parser = clap::value_parser!(u16).range(0..=9_999), help_heading = DOCKER)]
    pub(super) port_offset: u16,
}

/// A valid host is also safe as the name of a directory, in TOML and in a URL.
fn host(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text) {
        Ok(_) => Ok(text.to_ascii_lowercase()),
        Err(_) => {
            Err("give a host name or an IP address without a port, and separate several by spaces")
        }
    }
}

fn machine(text: &str) -> Result<String, &'static str> {
    match text.parse::<Ipv6Addr>() {
        Ok(_) => Err("the generated settings listen on IPv4: give a name or an IPv4 address"),
        Err(_) => host(text),
    }
}

fn load_balancer(text: &str) -> Result<LoadBalancer, String> {
    LoadBalancer::look_up(&machine(text)?)
}

/// Text that needs no quotes in any of the files.
fn word(text: &str) -> Result<String, &'static str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-/:@".contains(letter);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("only letters, digits and . _ - / : @ are possible"),
    }
}
