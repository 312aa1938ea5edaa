//! Finds RabbitMQ, and starts a cluster of it that has a quorum queue for each persistent MQTT session.

use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tokio::net::TcpStream;

use super::Failure;
use super::broker::Running;
use super::programs::{OtherBroker, installed};

const SERVER: &str = "rabbitmq-server";
/// The script of the deb and rpm packages. Their command in `PATH` is a wrapper that changes the user.
const PACKAGED: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";
const MAJOR_VERSION_MIN: u32 = 4;

/// The default prefetch of 10 would determine the results.
const SETTINGS: &str = "\
listeners.tcp = none
cluster_formation.peer_discovery_backend = classic_config
mqtt.tcp_listen_options.backlog = 4096
mqtt.tcp_listen_options.nodelay = true
mqtt.allow_anonymous = true
mqtt.durable_queue_type = quorum
mqtt.prefetch = 1000
log.console = true
log.connection.level = warning
";
/// The nodes share the cores, so their schedulers neither spin nor bind to one.
const SCHEDULERS: &str = "+sbwt none +sbwtdcpu none +sbwtdio none +stbt u";

pub(super) fn find() -> Option<OtherBroker> {
    let mut commands = installed(SERVER)
        .into_iter()
        .chain([PathBuf::from(PACKAGED)]);
    let found = commands.find_map(|command| installation(&command));
    if found.is_none() {
        eprintln!(
            "RabbitMQ {MAJOR_VERSION_MIN} or newer is not installed, so RaftMQ is not compared with quorum queues"
        );
    }
    found
}

/// Reads the version from the folder `plugins/rabbit-VERSION` of the installation.
fn installation(command: &Path) -> Option<OtherBroker> {
    let program = command.canonicalize().ok()?.with_file_name(SERVER);
    let plugins = program
        .parent()?
        .with_file_name("plugins")
        .read_dir()
        .ok()?;
    let version = plugins.flatten().find_map(|entry| {
        Some(
            entry
                .file_name()
                .to_str()?
                .strip_prefix("rabbit-")?
                .to_owned(),
        )
    })?;
    let major: u32 = version.split('.').next()?.parse().ok()?;
    (major >= MAJOR_VERSION_MIN).then_some(OtherBroker { program, version })
}

/// Starts the nodes, and waits until they form one cluster.
pub(super) async fn start(
    running: &mut Running,
    program: &Path,
    nodes: u16,
) -> Result<(), Failure> {
    // Each node would otherwise write a secret of its own.
    let cookie = running.folder().join(".erlang.cookie");
    std::fs::write(&cookie, RandomState::new().hash_one(0).to_string())?;
    std::fs::set_permissions(&cookie, PermissionsExt::from_mode(0o400))?;
    // Erlang's port mapper always listens on 127.0.0.1, too. If a node started it, it would outlive the benchmark.
    let mapper = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
    running.start_companion(command(running, Path::new("epmd"), 0, mapper.port()))?;
    running
        .until(async || Ok(TcpStream::connect(mapper).await?))
        .await?;
    for node in 0..nodes {
        configure(running, node, nodes)?;
        running.start(command(running, program, node, mapper.port()))?;
    }
    for address in running.mqtt() {
        running
            .until(async || Ok(TcpStream::connect(address).await?))
            .await?;
    }
    let control = command(
        running,
        &program.with_file_name("rabbitmqctl"),
        0,
        mapper.port(),
    );
    let output = tokio::process::Command::from(control)
        .args(["await_online_nodes", &nodes.to_string()])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!(
            "RabbitMQ forms no cluster: {}",
            String::from_utf8_lossy(&output.stderr)
        )
        .into()),
    }
}

fn name(running: &Running, node: u16) -> String {
    format!("rabbit{node}@{}", running.rpc(node).ip())
}

fn configure(running: &Running, node: u16, nodes: u16) -> Result<(), Failure> {
    let mqtt = running.port(running.first_mqtt().port() + node);
    let mut settings = format!("{SETTINGS}mqtt.listeners.tcp.1 = {mqtt}\n");
    writeln!(settings, "distribution.listener.interface = {}", mqtt.ip())?;
    for peer in 0..nodes {
        writeln!(
            settings,
            "cluster_formation.classic_config.nodes.{peer} = {}",
            name(running, peer)
        )?;
    }
    let folder = running.data_dir(node);
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("rabbitmq.conf"), settings)?;
    Ok(std::fs::write(folder.join("plugins"), "[rabbitmq_mqtt].")?)
}

/// A command with the environment of a node. It uses no file or port of a RabbitMQ that the machine may run.
fn command(running: &Running, program: &Path, node: u16, mapper_port: u16) -> Command {
    let folder = running.data_dir(node);
    let rpc = running.rpc(node);
    let ip = rpc.ip().to_string();
    let interface = format!(
        "-kernel inet_dist_use_interface {{{}}}",
        ip.replace('.', ",")
    );
    let mut command = Command::new(program);
    command
        .current_dir(running.folder())
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default())
        .env("HOME", running.folder())
        .env("LANG", "C.UTF-8")
        .env("ERL_EPMD_ADDRESS", ip)
        .env("ERL_EPMD_PORT", mapper_port.to_string())
        .env("ERL_FLAGS", format!("{SCHEDULERS} {interface}"))
        // With this, the script replaces itself by the server, whose process can then be measured and killed.
        .env("RUNNING_UNDER_SYSTEMD", "true")
        .env("RABBITMQ_USE_LONGNAME", "true")
        .env("RABBITMQ_NODENAME", name(running, node))
        .env("RABBITMQ_DIST_PORT", rpc.port().to_string());
    for (variable, file) in [
        ("RABBITMQ_CONF_ENV_FILE", "rabbitmq-env.conf"),
        ("RABBITMQ_CONFIG_FILE", "rabbitmq.conf"),
        ("RABBITMQ_CONFIG_FILES", "conf.d"),
        ("RABBITMQ_ADVANCED_CONFIG_FILE", "advanced.config"),
        ("RABBITMQ_ENABLED_PLUGINS_FILE", "plugins"),
        ("RABBITMQ_MNESIA_BASE", "data"),
        ("RABBITMQ_LOG_BASE", "log"),
    ] {
        command.env(variable, folder.join(file));
    }
    command
}
