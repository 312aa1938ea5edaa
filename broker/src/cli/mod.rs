//! Parses the command line into one [`Job`].
//!
//! Flags are the last layer of the configuration. clap knows only their names, and [`raftmq_config`] parses their
//! values together with the other layers. Exit statuses: 0 done, 1 failed while running, 2 wrong usage or
//! configuration.

mod completions;
mod ctl_groups;
#[cfg(test)]
mod ctl_tests;
mod flags;
mod habits;
mod manual;
mod refusal;
mod scram;
mod verify;

#[cfg(test)]
mod tests;

use raftmq_config::installed;
use raftmq_tools::ctl;
pub use raftmq_tools::ctl::Environment;
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use crate::{cluster_ca, dev, init, stopped};
pub use flags::ConfigArgs;
pub use manual::Manual;
use raftmq_config::{self as config, Loaded, Sources};
use raftmq_connector_api::Definition;
use raftmq_plugins::passwords;
use raftmq_tools::health;
pub use refusal::Refusal;

/// The action that the command line requests.
#[derive(Debug)]
pub enum Job {
    /// Run a node.
    Serve(Box<Serve>),
    /// Check for problems that would prevent a node from starting. The status is that for a critical mistake.
    Check(Box<Loaded>, ExitCode),
    /// Start a cluster of child processes on this machine.
    Develop(dev::Plan),
    /// Ask the node of this machine whether it is ready.
    Health(health::Question, health::Demand),
    /// Inspect or control a running cluster.
    Control(Box<ctl::Plan>),
    /// Check the guarantees against a running cluster.
    Verify(Box<raftmq_tools::verify::Plan>),
    /// Write a backup from the data directory of a stopped node.
    Export(stopped::Export),
    /// Check a backup file.
    CheckBackup(ctl::CheckBackup),
    /// Make a stopped node a cluster of one.
    Recover(stopped::Recover),
    /// Convert another broker's configuration.
    Convert(raftmq_tools::convert::Request),
    /// Change a file of passwords.
    Passwd(passwords::Change),
    /// Make certificates for TLS between nodes.
    ClusterCa(cluster_ca::Request),
    /// Write the files of a new cluster.
    Init(init::Request),
    /// Print this text, which ends with a newline, to standard output and end.
    Print(String),
    /// Write the manual pages.
    Manual(Manual),
}

/// The parameters for running a node.
#[derive(Debug)]
pub struct Serve {
    /// The checked configuration and the origin of its values.
    pub loaded: Loaded,
    /// The layers of the configuration, which SIGHUP reads again for `log.filter`.
    pub sources: Sources,
    /// Whether the node lives as long as the process that started it; see [`dev::parent_gone`].
    pub lifetime: Lifetime,
}

/// The condition that ends a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// The node runs until it is stopped.
    Own,
    /// The node also stops when its parent exits, which it detects by end of file on standard input.
    Parent,
}

/// A clustered MQTT broker
#[derive(Parser)]
#[command(
    name = "raftmq",
    bin_name = "raftmq",
    version,
    args_conflicts_with_subcommands = true,
    after_help = "Without a command, raftmq runs one node: MQTT on port 1883, HTTP API and dashboard on port 6060, \
                  data in ./data.\n\
                  The environment can set everything: RAFTMQ_MQTT_ADDR is the setting mqtt.addr.\n\
                  Exit status: 0 done, 1 failed while running, 2 wrong usage or configuration."
)]
#[command(mut_subcommand("ctl", ctl_groups::with_groups))]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: RunArgs,
}

#[derive(Subcommand)]
enum Command {
    /// Run one node, alone or as a member of a cluster
    Run(RunArgs),
    /// Run a whole cluster on this machine, to try it out and for development
    Dev(DevArgs),
    /// Find mistakes in the configuration without starting a node
    #[command(
        after_help = "Reads the same files as 'run': settings, plugins, certificates, keys and passwords."
    )]
    Check(CheckArgs),
    /// Print the configuration in effect, and the origin of each value
    Config(PrintArgs),
    /// Convert the configuration of mosquitto or RMQTT, or the access rules of EMQX
    Convert(raftmq_tools::convert::Request),
    /// Ask the local node whether it is ready
    #[command(
        after_help = "The exit status is 0 if the node is ready, and 1 if not. Takes the same settings as 'run', and needs no token."
    )]
    Health(HealthArgs),
    /// Inspect and control a running cluster
    #[command(mut_subcommand("connector", with_connector_settings))]
    Ctl(Box<ctl::Arguments>),
    /// Check RaftMQ's guarantees against a running cluster
    Verify(verify::VerifyArgs),
    /// Write a backup from the data directory of a stopped node
    Export(stopped::Export),
    /// Check a backup without a cluster, and print what it holds
    CheckBackup(ctl::CheckBackup),
    /// Make a stopped node a new cluster of one, after the loss of the majority
    Recover(stopped::Recover),
    /// Set or delete a user's password in a file for the plugin rmqtt-auth-file
    Passwd(PasswdArgs),
    /// Print a user's entry for the file of the plugin raftmq-auth-scram
    Scram(scram::ScramArgs),
    /// Write the configuration, certificates and API token of a new cluster
    Init(init::Request),
    /// Make the certificates for TLS between the nodes of a cluster
    ClusterCa(cluster_ca::Request),
    /// Print the completions of the command line for a shell
    Completions(completions::CompletionsArgs),
    /// Write the manual pages of all commands to a directory
    Man(Manual),
}

/// Help text of the commands that take a password.
const PASSWORD_HELP: &str =
    "The command asks for the password. Without a terminal it reads one line of standard input.";

#[derive(Args)]
struct RunArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Stop at end of file on standard input (how `raftmq dev` leaves no node behind)
    #[arg(long, hide = true)]
    exit_with_parent: bool,
}

#[derive(Args)]
struct CheckArgs {
    /// Configuration file, as with -f
    #[arg(value_name = "FILE", conflicts_with = "file")]
    path: Option<PathBuf>,
    /// Exit with status 3 if the node would start with a critical mistake
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

#[derive(clap::Args)]
struct HealthArgs {
    /// Also succeed for a drained node that is up to date, as a rolling restart needs
    #[arg(long)]
    allow_drained: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

#[derive(Args)]
struct DevArgs {
    /// Number of nodes: 1, 3 or 5
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: usize,
    /// Run only this node again, after it was killed. Repeat the other options of the first command
    #[arg(long, value_name = "NODE")]
    restart: Option<usize>,
    /// Directory for the data of all nodes
    #[arg(long, value_name = "DIR", default_value = "./data-dev")]
    data_dir: PathBuf,
    /// MQTT port of the first node. The other nodes have the next ports. With 0 the system chooses, see DIR/ports.json
    #[arg(long, value_name = "PORT", default_value_t = 1883)]
    mqtt_port: u16,
    /// HTTP port of the first node
    #[arg(long, value_name = "PORT", default_value_t = 6060)]
    http_port: u16,
    /// Port of the first node for traffic between nodes
    #[arg(long, value_name = "PORT", default_value_t = 5363)]
    rpc_port: u16,
    /// Configuration file for every node
    #[arg(
        short = 'f',
        long = "file",
        short_alias = 'c',
        alias = "config",
        value_name = "FILE"
    )]
    file: Option<PathBuf>,
    /// Any setting for every node, such as log.filter=debug. Can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
}

#[derive(Args)]
struct PrintArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print a configuration file with every setting, its description and its default
    #[arg(long, conflicts_with = "print_reference")]
    print_default: bool,
    /// Print the reference of all settings in Markdown
    #[arg(long)]
    print_reference: bool,
}

#[derive(Args)]
#[command(after_help = PASSWORD_HELP)]
struct PasswdArgs {
    /// File with users and hashed passwords. A missing file is created
    file: PathBuf,
    /// User name
    user: String,
    /// Delete the user
    #[arg(short = 'D', long)]
    delete: bool,
}

impl PasswdArgs {
    fn change(self) -> passwords::Change {
        passwords::Change {
            file: self.file,
            user: self.user,
            wish: match self.delete {
                true => passwords::PasswdRequest::Delete,
                false => passwords::PasswdRequest::Set,
            },
        }
    }
}

/// Writes the text of a [`Job::Print`] to standard output. A broken pipe (`raftmq config | head`) is not a failure. Any
/// other write error gives exit status 1.
pub fn show(text: &str) -> ExitCode {
    let mut stdout = io::stdout().lock();
    match stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
    {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            eprintln!("raftmq: standard output: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

fn with_connector_settings(connector: clap::Command) -> clap::Command {
    connector.mut_subcommand("add", |add| {
        ctl::with_settings(add, &crate::node::targets())
    })
}

/// Checks a connector for `raftmq ctl apply`, with the targets of this program.
///
/// # Errors
/// The mistake.
pub fn check_connector(definition: Definition) -> Result<Definition, String> {
    raftmq_connector_runner::checked(&crate::node::targets(), definition)
}

/// Reads the command line and the configuration that it names. Opens no port, starts nothing.
///
/// # Errors
///
/// All usage or configuration errors at once. Also `--help` and `--version`, which clap returns as errors.
/// [`Refusal::report`] prints each case appropriately.
pub fn parse(
    arguments: impl IntoIterator<Item = OsString>,
    environment: Environment,
) -> Result<Job, Refusal> {
    let arguments = ctl::without_the_word_node(arguments.into_iter().collect());
    let line = CommandLine::try_parse_from(&arguments)
        .map_err(|error| habits::with_tip(error, &arguments))?;
    match line.command.unwrap_or(Command::Run(line.run)) {
        Command::Run(run) => serve(run, environment),
        Command::Dev(args) => develop(args, environment),
        Command::Check(args) => check(args, environment),
        Command::Config(args) => print(args, environment),
        Command::Convert(request) => Ok(Job::Convert(request)),
        Command::Health(args) => health(args, environment),
        Command::Ctl(args) => Ok(Job::Control(Box::new(args.plan(&environment)?))),
        Command::Verify(args) => args.job(&environment).map_err(Refusal::Usage),
        Command::Export(export) => Ok(Job::Export(export)),
        Command::CheckBackup(check) => Ok(Job::CheckBackup(check)),
        Command::Recover(recover) => Ok(Job::Recover(recover)),
        Command::Scram(args) => args.job(),
        Command::Passwd(args) => Ok(Job::Passwd(args.change())),
        Command::ClusterCa(request) => Ok(Job::ClusterCa(request)),
        Command::Init(request) => Ok(Job::Init(request)),
        Command::Completions(args) => Ok(args.job()),
        Command::Man(manual) => Ok(Job::Manual(manual)),
    }
}

fn serve(run: RunArgs, environment: Environment) -> Result<Job, Refusal> {
    let (sources, note) = installed::completed_in_image(run.config.sources(environment)?);
    note.iter().for_each(|note| eprintln!("{note}"));
    let loaded = config::load(&sources)?;
    let lifetime = if run.exit_with_parent {
        Lifetime::Parent
    } else {
        Lifetime::Own
    };
    Ok(Job::Serve(Box::new(Serve {
        loaded,
        sources,
        lifetime,
    })))
}

/// Validates the nodes' configuration first, so that a mistake is reported once and not by every node.
fn develop(args: DevArgs, environment: Environment) -> Result<Job, Refusal> {
    let first_ports = dev::FirstPorts {
        mqtt: args.mqtt_port,
        http: args.http_port,
        rpc: args.rpc_port,
    };
    let mut chooser = dev::PortChooser::new(args.nodes, &args.data_dir).map_err(Refusal::Usage)?;
    first_ports
        .choose(args.nodes, &mut chooser)
        .map_err(Refusal::Usage)?;
    let mut plan = dev::Plan {
        nodes: args.nodes,
        data_dir: args.data_dir,
        ports: chooser.chosen(),
        listeners: std::collections::BTreeMap::new(),
        file: args.file,
        set: args.set,
        has_own_log_filter: false,
    };
    if args
        .restart
        .is_some_and(|id| !(1..=plan.nodes).contains(&id))
    {
        return Err(Refusal::Usage(format!(
            "--restart: the nodes are 1 to {}",
            plan.nodes
        )));
    }
    complete_plan(&mut plan, chooser, &environment)?;
    for member in plan.members() {
        let line = CommandLine::try_parse_from(plan.command_line(&member))?;
        if let Some(Command::Run(mut run)) = line.command {
            if args.restart == Some(member.id) {
                run.exit_with_parent = false;
                return serve(run, environment);
            }
            let loaded = config::load(&run.config.sources(environment.clone())?)?;
            plan.has_own_log_filter = loaded.origin("log.filter") != config::Origin::Default;
        }
    }
    Ok(Job::Develop(plan))
}

/// Adds what depends on the user's settings, whose file and variables a flag would overrule.
fn complete_plan(
    plan: &mut dev::Plan,
    mut chooser: dev::PortChooser,
    environment: &Environment,
) -> Result<(), Refusal> {
    let line = CommandLine::try_parse_from(plan.command_line(&plan.members()[0]))?;
    if let Some(Command::Run(run)) = line.command {
        let loaded = config::load(&run.config.sources(environment.clone())?)?;
        plan.add_listeners(&loaded.config.listeners, &mut chooser)
            .map_err(Refusal::Usage)?;
        // Clients without a login stay welcome beside users.
        if loaded.config.mqtt.allow_anonymous.is_none() {
            plan.set.push("mqtt.allow_anonymous=true".to_owned());
        }
    }
    Ok(())
}

/// Needs only the node's HTTP settings, so a health check does not have to repeat the node id.
fn health(args: HealthArgs, environment: Environment) -> Result<Job, Refusal> {
    let http = raftmq_tools::own_node::find(args.config.sources(environment)?)?.certain()?;
    let demand = match args.allow_drained {
        true => health::Demand::Current,
        false => health::Demand::AcceptsClients,
    };
    Ok(Job::Health(health::Question::new(&http), demand))
}

fn check(args: CheckArgs, environment: Environment) -> Result<Job, Refusal> {
    let mut sources = args.config.sources(environment)?;
    sources.file = sources.file.or(args.path);
    let (sources, note) = installed::completed(sources);
    note.iter().for_each(|note| eprintln!("{note}"));
    let if_critical = ExitCode::from(if args.exit_code { 3 } else { 0 });
    Ok(Job::Check(Box::new(config::load(&sources)?), if_critical))
}

/// The note of `raftmq check` without a configuration file. It names a file in the usual places, if there is one.
pub fn no_file_note() -> String {
    let mut usual = ["raftmq.toml", "/etc/raftmq/raftmq.toml"].into_iter();
    let file = usual
        .find(|file| std::path::Path::new(file).exists())
        .unwrap_or("FILE");
    format!(
        "note: no file was read, only defaults, variables and flags. To check a file: raftmq check -f {file}"
    )
}

fn print(args: PrintArgs, environment: Environment) -> Result<Job, Refusal> {
    if args.print_default {
        return Ok(Job::Print(config::default_toml()));
    }
    if args.print_reference {
        return Ok(Job::Print(config::markdown()));
    }
    let (sources, _) = installed::completed_in_image(args.config.sources(environment)?);
    Ok(Job::Print(config::effective_toml(&config::load(&sources)?)))
}
