//! `raftmq init`: writes the files of a new cluster that has TLS on every port, and a token for its HTTP API.

use crate::cluster_ca::{Authority, Failure, PUBLIC_MODE, SECRET_MODE, unwritable, write};
use raftmq_plugin_api::secret;
use raftmq_tls::TlsError;
use rustls::pki_types::ServerName;
use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder},
    net::{IpAddr, Ipv6Addr, ToSocketAddrs},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The copy on a machine must be readable for the service's group. Here, the directory keeps others out.
const NODE_KEY_MODE: u32 = 0o640;
const FOLDER_MODE: u32 = 0o700;

/// The words in braces are replaced.
const SETTINGS: &str = r#"# Configuration of RaftMQ, the same on all nodes. node.env has the node's number and the token.
# `raftmq config --print-default` shows every setting. After a change: systemctl restart raftmq

[node]
data_dir = "/var/lib/raftmq"

[mqtt]
# Closes the unencrypted port 1883.
listen = false
# Offline clients of MQTT 3.1 and 3.1.1 keep their sessions for as long as those of MQTT 5 can.
session_expiry_default = "7d"
{mqtt}
[listener.tls]
transport = "tls"
addr = "0.0.0.0:8883"
tls_certificate = "/etc/raftmq/server.crt"
tls_key = "/etc/raftmq/server.key"

[http]
tls_certificate = "/etc/raftmq/server.crt"
tls_key = "/etc/raftmq/server.key"
{http}
[rpc]
tls_ca = "/etc/raftmq/ca.crt"
tls_certificate = "/etc/raftmq/node.crt"
tls_key = "/etc/raftmq/node.key"
tls_names = ["raftmq-node"]

[plugins]
dir = "/etc/raftmq/plugins"

[cluster]
peers = {peers}
"#;

const HAPROXY: &str = include_str!("init/haproxy.cfg");

const AFTER_CREATION: &str = "\
  <machine>/   copy its files to /etc/raftmq on that machine, and there: chgrp raftmq /etc/raftmq/*.key
  ctl.env      address, token and CA for raftmq ctl: load it into your shell with the command `.`
  ca.crt       devices and browsers must trust it
  ca.key       keep it safe: only --renew needs it";

const OPEN: &str = "warning: anyone can connect to these nodes until you run 'raftmq ctl accounts require'. With \
    --require-login, they are closed from their first second.";

const AFTER_RENEWAL: &str = "Copy the *.crt and *.key files of each machine to it. The nodes load them within seconds, without a restart.
  --renew has changed neither the nodes' settings nor haproxy.cfg.";

/// The arguments of the command.
#[derive(Debug, clap::Args)]
pub struct Request {
    /// The 1, 3 or 5 machines, by the names or IPv4 addresses under which they reach each other
    #[arg(value_name = "MACHINE", required = true, value_parser = machine)]
    machines: Vec<String>,
    /// Directory for the files. It must be empty or missing
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Another name or address that clients connect to, such as the load balancer's. Can be repeated
    #[arg(long = "name", value_name = "HOST", value_parser = host)]
    names: Vec<String>,
    /// Write haproxy.cfg for the load balancer at this IPv4 address, and let the nodes trust it. Can be repeated
    #[arg(long = "load-balancer", value_name = "ADDRESS", value_parser = load_balancer)]
    load_balancers: Vec<LoadBalancer>,
    /// Require a login of every client from the first start
    #[arg(long)]
    require_login: bool,
    /// Days for which the certificates are valid: 1 to 10950
    #[arg(long, value_name = "N", default_value_t = 3_650, value_parser = clap::value_parser!(u32).range(1..=10_950))]
    days: u32,
    /// Replace only the certificates and their keys, with the CA in the directory
    #[arg(long)]
    renew: bool,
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

/// A load balancer: as it was named, and the addresses from which the nodes see it.
#[derive(Clone, Debug)]
struct LoadBalancer(String, Vec<IpAddr>);

/// A name is looked up now, because the nodes trust only addresses.
fn load_balancer(text: &str) -> Result<LoadBalancer, &'static str> {
    let name = machine(text)?;
    let found = (name.as_str(), 0).to_socket_addrs().into_iter().flatten();
    let addresses = BTreeSet::from_iter(found.map(|it| it.ip()).filter(IpAddr::is_ipv4));
    match addresses.is_empty() {
        true => Err(
            "the name has no IPv4 address here: give the address from which the nodes see the load balancer",
        ),
        false => Ok(LoadBalancer(name, addresses.into_iter().collect())),
    }
}

impl Request {
    fn settings(&self) -> String {
        let (mut mqtt, mut http) = (String::new(), String::new());
        if self.require_login {
            mqtt += "require_login = true\n";
        }
        if !self.load_balancers.is_empty() {
            let addresses = self.load_balancers.iter().flat_map(|it| &it.1);
            http = format!(
                "proxy_trusted = {:?}\n",
                Vec::from_iter(addresses.map(|it| format!("{it}/32")))
            );
            mqtt += "# The load balancer names each client's address. Other clients can still connect directly.\n";
            mqtt += &format!("proxy_protocol = \"v2\"\n{http}");
        }
        let peers = (1..)
            .zip(&self.machines)
            .map(|(id, host)| format!("{id}@{host}:5363"));
        let peers = format!("{:?}", Vec::from_iter(peers));
        SETTINGS
            .replace("{mqtt}", &mqtt)
            .replace("{http}", &http)
            .replace("{peers}", &peers)
    }

    fn haproxy_cfg(&self) -> String {
        [8883, 6060].iter().fold(HAPROXY.to_owned(), |text, port| {
            // HAProxy 2.6 ignores tcp-ut in a default-server line.
            let servers = (1..)
                .zip(&self.machines)
                .map(|(id, host)| format!("server node{id} {host}:{port} tcp-ut 30s"));
            text.replace(
                &format!("{{servers {port}}}"),
                &Vec::from_iter(servers).join("\n    "),
            )
        })
    }
}

/// Writes the files, and returns the instructions for the operator.
///
/// # Errors
/// The machines cannot form a cluster, the directory is in use, or a file cannot be written.
pub fn run(request: &Request) -> Result<String, String> {
    let Request { machines, out, .. } = request;
    if ![1, 3, 5].contains(&machines.len()) {
        return Err("a cluster is formed by 1, 3 or 5 machines. More can join later".to_owned());
    }
    if machines.iter().collect::<BTreeSet<_>>().len() < machines.len() {
        return Err("a machine is named twice: each node needs its own".to_owned());
    }
    if request
        .load_balancers
        .iter()
        .any(|it| machines.contains(&it.0))
    {
        return Err(
            "the load balancer needs a machine of its own, because it has the same ports as a node"
                .to_owned(),
        );
    }
    if request.renew {
        renew(request).map_err(|error| error.to_string())?;
        return Ok(format!("The files are in {out:?}.\n\n  {AFTER_RENEWAL}\n"));
    }
    create(request).map_err(|error| error.to_string())?;
    let mut text = format!("The files are in {out:?}.\n\n  {AFTER_CREATION}\n");
    if !request.load_balancers.is_empty() {
        let addresses = request
            .load_balancers
            .iter()
            .flat_map(|it| &it.1)
            .map(IpAddr::to_string);
        let addresses = Vec::from_iter(addresses).join(", ");
        text += &format!(
            "  haproxy.cfg  copy it to /etc/haproxy on the load balancer. The nodes trust {addresses}\n"
        );
    }
    if !request.require_login {
        eprintln!("{OPEN}\n");
    }
    Ok(text + "\nThen start the nodes.\n")
}

fn create(request: &Request) -> Result<(), Failure> {
    let Request { machines, out, .. } = request;
    if fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_some()) {
        let why = "is not empty: --renew replaces its certificates, and a new cluster needs another directory";
        return Err(TlsError::new(out, why).into());
    }
    create_folder(out)?;
    let (authority, token) = (Authority::create(out)?, secret::generate());
    let settings = request.settings();
    if !request.load_balancers.is_empty() {
        write(
            &out.join("haproxy.cfg"),
            &request.haproxy_cfg(),
            PUBLIC_MODE,
        )?;
    }
    let ca = fs::read_to_string(&authority.certificate).map_err(|error| unwritable(out, &error))?;
    for (id, host) in (1..).zip(machines) {
        let folder = out.join(host);
        create_folder(&folder)?;
        write(&folder.join("raftmq.toml"), &settings, PUBLIC_MODE)?;
        write(&folder.join("ca.crt"), &ca, PUBLIC_MODE)?;
        let environment = format!("RAFTMQ_NODE_ID={id}\nRAFTMQ_HTTP_BEARER_TOKEN={token}\n");
        write(&folder.join("node.env"), &environment, SECRET_MODE)?;
    }
    let urls: Vec<_> = machines
        .iter()
        .map(|host| format!("https://{host}:6060"))
        .collect();
    let ca =
        std::path::absolute(&authority.certificate).map_err(|error| unwritable(out, &error))?;
    let ca = ca.to_string_lossy().replace('\'', r"'\''");
    let environment = format!(
        "export RAFTMQ_URL={}\nexport RAFTMQ_TOKEN={token}\nexport RAFTMQ_CA='{ca}'\n",
        urls.join(",")
    );
    write(&out.join("ctl.env"), &environment, SECRET_MODE)?;
    write_certificates(request, &authority)
}

fn renew(request: &Request) -> Result<(), Failure> {
    let authority = Authority::open(&request.out)?;
    let mut folders = request.machines.iter().map(|host| request.out.join(host));
    if let Some(missing) = folders.find(|folder| !folder.is_dir()) {
        return Err(TlsError::new(
            &missing,
            "does not exist: name the machines as for the first run",
        )
        .into());
    }
    write_certificates(request, &authority)
}

fn write_certificates(request: &Request, authority: &Authority) -> Result<(), Failure> {
    let given = request.names.iter().chain(&request.machines);
    let given = given
        .chain(request.load_balancers.iter().map(|it| &it.0))
        .cloned();
    let names = given.chain(["localhost", "127.0.0.1"].map(String::from));
    let nodes = authority.sign_for_nodes(request.days)?;
    let server = authority.sign_for_server(names.collect(), request.days)?;
    for host in &request.machines {
        for (name, signed) in [("node", &nodes), ("server", &server)] {
            let file = request.out.join(host).join(name);
            write(&file.with_extension("key"), &signed.key, NODE_KEY_MODE)?;
            write(
                &file.with_extension("crt"),
                &signed.certificate,
                PUBLIC_MODE,
            )?;
        }
    }
    Ok(())
}

fn create_folder(folder: &Path) -> Result<(), TlsError> {
    let created = DirBuilder::new()
        .recursive(true)
        .mode(FOLDER_MODE)
        .create(folder);
    created.map_err(|error| unwritable(folder, &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn request(out: &Path, machines: &[&str]) -> Request {
        Request {
            machines: machines.iter().map(|name| (*name).to_owned()).collect(),
            out: out.to_owned(),
            names: Vec::new(),
            load_balancers: Vec::new(),
            require_login: false,
            days: 10,
            renew: false,
        }
    }

    #[test]
    fn only_hosts_are_machines() {
        assert_eq!(machine("M1.example.org").unwrap(), "m1.example.org");
        assert!(machine("10.0.0.1").is_ok());
        for text in ["", "..", "a/b", "m1:5363", "m1,m2", "m\"1", "::1"] {
            assert!(machine(text).is_err(), "{text}");
        }
    }

    #[test]
    fn all_sessions_may_last_equally_long() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, request(Path::new(""), &["a"]).settings()).unwrap();
        let sources = raftmq_config::Sources {
            file: Some(file.path().to_owned()),
            ..Default::default()
        };
        let mqtt = raftmq_config::read(&sources).unwrap().mqtt;
        assert_eq!(mqtt.session_expiry_default, mqtt.max_session_expiry);
    }

    #[test]
    fn machines_that_cannot_form_a_cluster_leave_no_file() {
        let folder = tempfile::tempdir().unwrap();
        for machines in [&["a", "b"][..], &["a", "b", "a"]] {
            assert!(run(&request(folder.path(), machines)).is_err());
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn secrets_are_private_and_a_renewal_changes_only_certificates() {
        let folder = tempfile::tempdir().unwrap();
        let out = folder.path();
        let creation = request(out, &["a", "b", "c"]);
        run(&creation).unwrap();
        for secret in ["ca.key", "ctl.env", "b"] {
            assert_eq!(
                out.join(secret).metadata().unwrap().mode() & 0o077,
                0,
                "{secret}"
            );
        }
        let read = |names: [&str; 3]| names.map(|name| fs::read(out.join(name)).unwrap());
        let (kept, renewed) = (
            ["ca.crt", "ctl.env", "b/node.env"],
            ["b/node.crt", "b/server.crt", "b/server.key"],
        );
        let before = (read(kept), read(renewed));
        assert!(run(&creation).unwrap_err().contains("--renew"));
        assert_eq!((read(kept), read(renewed)), before);
        run(&Request {
            renew: true,
            ..creation
        })
        .unwrap();
        assert_eq!(read(kept), before.0);
        assert!(
            read(renewed)
                .iter()
                .zip(&before.1)
                .all(|(new, old)| new != old)
        );
    }
}
