//! `raftmq init`: writes the folder of a new cluster, for systemd or Docker compose. The cluster has TLS on every port,
//! a token for its HTTP API, and requires a login of every client.

mod files;
mod haproxy;
mod plan;
mod request;
mod secrets;
mod settings;
#[cfg(test)]
mod tests;
mod update;

pub use request::Request;

use plan::{Layout, Plan};
use std::{
    error::Error,
    fs,
    io::{self, IsTerminal},
    path::Path,
    process::Command,
};

/// Each error is a message for the operator.
type Outcome<T> = Result<T, Box<dyn Error>>;

const COMPOSE_FILES: &str = "\
  cluster.sh               starts and operates the cluster
  site/config/raftmq.toml  the settings
  site/ca.crt              devices and browsers must trust it
  .env                     the image, and the token for the dashboard";

const SYSTEMD_FILES: &str = "\
  <machine>/   copy its files to /etc/raftmq on that machine, and there: chgrp raftmq /etc/raftmq/*.key
  ctl.env      address, token and CA for raftmq ctl: load it into your shell with the command `.`
  ca.crt       devices and browsers must trust it
  ca.key       keep it safe: only --renew needs it";

const AFTER_RENEWAL: &str = "Copy the *.crt and *.key files of each machine to it. The nodes load them within seconds, without a restart.
  --renew has changed neither the nodes' settings nor haproxy.cfg.";

/// Writes the files, and returns the instructions for the operator.
///
/// # Errors
/// The machines cannot form a cluster, the directory is in use, a file cannot be written, or an update has a conflict.
pub fn run(request: &Request) -> Outcome<String> {
    let out = &request.out;
    if request.update {
        return update::run(out);
    }
    let plan = Plan::of(request)?;
    if request.renew {
        eprint!("{}", secrets::renew(request, &plan)?);
        return Ok(format!("The files are in {out:?}.\n\n  {AFTER_RENEWAL}\n"));
    }
    if request.tar {
        print_archive(request, &plan)?;
        eprint!("{}", instructions(&plan, out));
        return Ok(String::new());
    }
    create(request, &plan, out)?;
    Ok(instructions(&plan, out))
}

fn create(request: &Request, plan: &Plan, out: &Path) -> Outcome<()> {
    if fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_some()) {
        let why = "is not empty: --renew replaces its certificates, and a new cluster needs another directory";
        return Err(format!("{}: {why}", out.display()).into());
    }
    files::create_folder(out, files::PRIVATE_FOLDER_MODE)?;
    eprint!("{}", secrets::create(request, plan, out)?);
    update::create(plan, out)
}

/// The files belong to the user who unpacks the archive, with any kind of Docker.
fn print_archive(request: &Request, plan: &Plan) -> Outcome<()> {
    if io::stdout().is_terminal() {
        return Err(
            "--tar prints an archive: pipe it into `tar -xk`, and run Docker without -t".into(),
        );
    }
    let name = request
        .out
        .file_name()
        .filter(|name| Path::new(name) == request.out.trim_prefix("."));
    let name = name.ok_or(
        "with --tar, --out takes a name without a path. tar's option -C chooses the place",
    )?;
    let scratch = tempfile::tempdir()?;
    create(request, plan, &scratch.path().join(name))?;
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "-cf", "-", "--"])
        .arg(name)
        .current_dir(&scratch);
    let status = tar
        .status()
        .map_err(|error| format!("tar cannot be run: {error}"))?;
    match status.success() {
        true => Ok(()),
        false => Err(format!("tar has failed: {status}").into()),
    }
}

fn instructions(plan: &Plan, out: &Path) -> String {
    let (files, start) = match plan.layout {
        Layout::Systemd => (SYSTEMD_FILES, "Then start the nodes."),
        Layout::ComposeOnOneMachine => (COMPOSE_FILES, "In that folder, run: ./cluster.sh start"),
        Layout::ComposeOnEachMachine => (
            COMPOSE_FILES,
            "In that folder, run: ./cluster.sh start\nIt reaches each machine's Docker by SSH, or as you write it in .env.",
        ),
    };
    let mut text = format!("The files are in {out:?}.\n\n  {files}\n");
    if plan.layout == Layout::Systemd && !plan.load_balancers.is_empty() {
        let addresses =
            Vec::from_iter(plan.proxies().map(|address| address.to_string())).join(", ");
        text += &format!(
            "  haproxy.cfg  copy it to /etc/haproxy on the load balancer. The nodes trust {addresses}\n"
        );
        text +=
            "  60-haproxy.conf  copy it to /etc/sysctl.d there, and load it with: sysctl -p FILE\n";
    }
    if plan.shared_address.is_some() && plan.layout != Layout::Systemd {
        text += "\nAfter the start, set up the shared address: ./cluster.sh keepalived\n";
    } else if plan.shared_address.is_some() {
        text += "\nInstall keepalived beside each HAProxy, with its file from keepalived/ as /etc/keepalived/keepalived.conf.\n";
    }
    format!("{text}\n{start}\n")
}
