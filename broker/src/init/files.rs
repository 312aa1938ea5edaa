//! The files that follow from the plan and the release. The folder `deploy` here has links to the repository's.

use super::{
    haproxy,
    plan::{HTTP_PORT, Layout, Plan, STATISTICS_PORT},
    settings,
};
use crate::cluster_ca::{self, PUBLIC_MODE, unwritable};
use raftmq_tls::TlsError;
use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// Containers have other user ids, so their files are open to all, and a private folder above keeps other users out.
pub(super) const PRIVATE_FOLDER_MODE: u32 = 0o700;
pub(super) const PUBLIC_FOLDER_MODE: u32 = 0o755;
const SCRIPT_MODE: u32 = 0o755;

const PROMETHEUS: &str = include_str!("deploy/monitoring/https.yml");

/// The nodes' `env_file` while `.env` has no setting for it. docker-compose 1.29 refuses `/dev/null`.
const NO_SETTINGS: &str = "lib/no-settings.env";

/// The files that `cluster.sh` loads.
const SCRIPT_PARTS: [(&str, &str); 14] = [
    ("addresses", include_str!("deploy/lib/addresses.sh")),
    ("backups", include_str!("deploy/lib/backups.sh")),
    ("docker", include_str!("deploy/lib/docker.sh")),
    ("env", include_str!("deploy/lib/env.sh")),
    ("folder", include_str!("deploy/lib/folder.sh")),
    ("haproxy", include_str!("deploy/lib/haproxy.sh")),
    ("limits", include_str!("deploy/lib/limits.sh")),
    ("logs", include_str!("deploy/lib/logs.sh")),
    ("ports", include_str!("deploy/lib/ports.sh")),
    ("published", include_str!("deploy/lib/published.sh")),
    ("repair", include_str!("deploy/lib/repair.sh")),
    ("restore", include_str!("deploy/lib/restore.sh")),
    ("rollout", include_str!("deploy/lib/rollout.sh")),
    ("settings", include_str!("deploy/lib/settings.sh")),
];

/// Texts by their path in the cluster's folder.
pub(super) type Files = BTreeMap<String, String>;

pub(super) fn of(plan: &Plan) -> Files {
    let mut files = Files::new();
    let mut add = |path: &str, text: &str| {
        files.insert(path.to_owned(), text.to_owned());
    };
    for folder in plan.node_folders() {
        add(&format!("{folder}/raftmq.toml"), &settings::text(plan));
    }
    match plan.layout {
        Layout::Systemd if plan.load_balancers.is_empty() => {}
        Layout::Systemd => {
            add("haproxy.cfg", &haproxy::configuration(plan));
            add("60-haproxy.conf", &haproxy::sysctl(plan));
        }
        Layout::ComposeOnOneMachine => {
            add("docker-compose.yml", &compose_on_one_machine(plan));
            add("monitoring/https.yml", PROMETHEUS);
            add(NO_SETTINGS, "# Stays empty. An env_file must exist.\n");
        }
        Layout::ComposeOnEachMachine => {
            add("docker-compose.yml", include_str!("machine-compose.yml"));
            add("monitoring/https.yml", &prometheus_on_each_machine(plan));
        }
    }
    if plan.layout != Layout::Systemd {
        add("cluster.sh", include_str!("deploy/cluster.sh"));
        for (name, text) in SCRIPT_PARTS {
            add(&format!("lib/{name}.sh"), text);
        }
        add("alerts.yml", include_str!("deploy/alerts.yml"));
        add("haproxy/haproxy.cfg", &haproxy::configuration(plan));
    }
    if let Some(shared) = &plan.shared_address {
        for balancer in &plan.load_balancers {
            add(
                &format!("keepalived/{}.conf", balancer.name),
                &haproxy::keepalived(plan, shared, balancer),
            );
        }
    }
    files
}

/// Leaves out the parts of the checkout's trial: the first paragraph, the build, and the callers that count as local.
/// This cluster is for other machines, so its ports are on all addresses.
fn compose_on_one_machine(plan: &Plan) -> String {
    let lines = include_str!("deploy/docker-compose.yml").split_inclusive('\n');
    let mut text = "# Three RaftMQ nodes behind HAProxy, on one machine. cluster.sh operates them, and .env has the variables.\n".to_owned();
    let mut is_build = false;
    for line in lines.skip_while(|line| line.starts_with('#')) {
        is_build = line.trim() == "build:" || is_build && line.starts_with("      ");
        let is_plain_port = line.contains("${MQTT_PORT");
        let is_omitted = line.contains("PUBLISHED_") || plan.omits_plain_port && is_plain_port;
        if !is_build && !is_omitted {
            text += line;
        }
    }
    text.replace("config/no-settings.env", NO_SETTINGS)
        .replace("${MQTT_PORT:-127.0.0.1:", "${MQTT_PORT:-")
        .replace("${HTTP_PORT:-127.0.0.1:", "${HTTP_PORT:-")
}

fn prometheus_on_each_machine(plan: &Plan) -> String {
    let port = plan.node_port(HTTP_PORT);
    let nodes = Vec::from_iter(plan.hosts.iter().map(|host| format!("{host}:{port}")));
    PROMETHEUS
        .replace(
            r#"["raftmq1:6060", "raftmq2:6060", "raftmq3:6060"]"#,
            &format!("{nodes:?}"),
        )
        .replace(
            "haproxy:8404",
            &format!("127.0.0.1:{}", plan.port(STATISTICS_PORT)),
        )
}

/// Writes a file that has no secret.
pub(super) fn write_public(file: &Path, text: &str) -> Result<(), TlsError> {
    write(
        file,
        text,
        if text.starts_with("#!") {
            SCRIPT_MODE
        } else {
            PUBLIC_MODE
        },
    )
}

/// A new file gets this mode, whatever the umask is. An existing one keeps its owner and mode.
pub(super) fn write(file: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    if file.exists() {
        return cluster_ca::write(file, text, mode);
    }
    create_parent(file)?;
    cluster_ca::write(file, text, mode)?;
    set_mode(file, mode)
}

/// An existing folder keeps its mode.
pub(super) fn create_folder(folder: &Path, mode: u32) -> Result<(), TlsError> {
    if folder.is_dir() || folder.as_os_str().is_empty() {
        return Ok(());
    }
    create_parent(folder)?;
    fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    set_mode(folder, mode)
}

fn create_parent(path: &Path) -> Result<(), TlsError> {
    path.parent()
        .map_or(Ok(()), |parent| create_folder(parent, PUBLIC_FOLDER_MODE))
}

fn set_mode(path: &Path, mode: u32) -> Result<(), TlsError> {
    fs::set_permissions(path, Permissions::from_mode(mode))
        .map_err(|error| unwritable(path, &error))
}
