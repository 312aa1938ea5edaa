//! The brokers that are compared, and their start with TLS and logins.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use super::{BASELINE, OWN, Options};
use crate::Failure;
use crate::fleet::{Certificate, Files};
use crate::suite::broker::{Running, mosquitto_configuration};
use crate::suite::programs::Programs;
use crate::suite::rounds::CLUSTER_NODES;

const TLS_PORT: u16 = 24_000;

/// A value of `--broker`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    RaftMq,
    Baseline,
    Mosquitto,
}

impl Role {
    pub(super) const ALL: [Self; 3] = [Self::RaftMq, Self::Baseline, Self::Mosquitto];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::RaftMq => "raftmq",
            Self::Baseline => "baseline",
            Self::Mosquitto => "mosquitto",
        }
    }
}

/// A listener with TLS, beside the plain one.
#[derive(Clone, Copy)]
pub(super) struct Secure<'a> {
    pub(super) files: &'a Files,
    pub(super) certificate: Certificate,
    /// Whether the broker has the password file. Clients without a user name are admitted in any case.
    pub(super) has_logins: bool,
}

/// The listener with TLS of the first node.
pub(super) fn tls_address(running: &Running) -> SocketAddr {
    running.port(TLS_PORT)
}

/// A broker with a column in the tables.
pub(super) struct Contender {
    pub(super) name: String,
    pub(super) role: Role,
    program: PathBuf,
}

impl Contender {
    pub(super) fn all(programs: &Programs, options: &Options) -> Vec<Self> {
        let mut all = vec![Self {
            name: OWN.into(),
            role: Role::RaftMq,
            program: programs.raftmq.clone(),
        }];
        all.extend(programs.baseline.iter().map(|program| Self {
            name: format!(
                "{BASELINE} {}",
                program.file_name().unwrap_or_default().display()
            ),
            role: Role::Baseline,
            program: program.clone(),
        }));
        all.extend(programs.mosquitto.iter().map(|mosquitto| Self {
            name: format!("mosquitto {}", mosquitto.version),
            role: Role::Mosquitto,
            program: mosquitto.program.clone(),
        }));
        all.retain(|who| options.roles.contains(&who.role));
        all
    }

    pub(super) fn is_raftmq(&self) -> bool {
        self.role != Role::Mosquitto
    }

    /// The numbers of nodes with which costs are measured.
    pub(super) fn sizes(&self) -> &'static [u16] {
        if self.is_raftmq() {
            &[1, CLUSTER_NODES]
        } else {
            &[1]
        }
    }

    /// Starts a broker without data, and waits until it serves.
    pub(super) async fn start(
        &self,
        nodes: u16,
        secure: Option<Secure<'_>>,
    ) -> Result<Running, Failure> {
        let mut running = Running::new()?;
        // The file system completes the removal of the last broker's data now, and not during a measurement.
        std::fs::File::open(running.folder())?.sync_all()?;
        if self.is_raftmq() {
            self.start_nodes(&mut running, nodes, secure).await?;
        } else {
            running.start(self.mosquitto(&running, secure)?)?;
            running.accepts().await?;
        }
        Ok(running)
    }

    /// Starts the nodes of RaftMQ with the data that the folder of `running` has, and waits until they serve.
    pub(super) async fn start_nodes(
        &self,
        running: &mut Running,
        nodes: u16,
        secure: Option<Secure<'_>>,
    ) -> Result<(), Failure> {
        let settings = |running: &Running, node| {
            let settings = secure.map(|secure| secure.settings(running.port(TLS_PORT + node)));
            settings.into_iter().flatten().collect()
        };
        self.start_with(running, nodes, settings).await
    }

    /// Like `start_nodes`, with these arguments of `--set` for each node.
    pub(super) async fn start_with(
        &self,
        running: &mut Running,
        nodes: u16,
        settings: impl Fn(&Running, u16) -> Vec<String>,
    ) -> Result<(), Failure> {
        for node in 0..nodes {
            let mut command = running.node(&self.program, node, nodes);
            for setting in settings(running, node) {
                command.arg("--set").arg(setting);
            }
            running.start(command)?;
        }
        running.serves().await
    }

    /// Starts a fourth node, which waits until it is admitted.
    pub(super) fn start_joining(&self, running: &mut Running) -> Result<(), Failure> {
        let mut command = running.node(&self.program, CLUSTER_NODES, CLUSTER_NODES + 1);
        command.args(["--set", "cluster.join=true"]);
        running.start(command)
    }

    fn mosquitto(&self, running: &Running, secure: Option<Secure<'_>>) -> Result<Command, Failure> {
        let mut text = mosquitto_configuration(running.first_mqtt());
        // RaftMQ neither delays small packets nor logs connections.
        text += "set_tcp_nodelay true\nconnection_messages false\n";
        if let Some(Secure {
            files,
            certificate,
            has_logins,
        }) = secure
        {
            if has_logins {
                text += &format!("password_file {}\n", files.passwords().display());
            }
            text += &format!(
                "listener {TLS_PORT} {}\ncertfile {}\nkeyfile {}\n",
                tls_address(running).ip(),
                files.certificate(certificate).display(),
                files.key(certificate).display()
            );
        }
        let file = running.folder().join("mosquitto.conf");
        std::fs::write(&file, text)?;
        let mut command = Command::new(&self.program);
        command.arg("-c").arg(file);
        Ok(command)
    }
}

impl Secure<'_> {
    fn settings(self, address: SocketAddr) -> Vec<String> {
        let (certificate, key) = (
            self.files.certificate(self.certificate),
            self.files.key(self.certificate),
        );
        let mut settings = vec![
            "listener.tls.transport=tls".to_owned(),
            format!("listener.tls.addr={address}"),
            format!("listener.tls.tls_certificate={}", certificate.display()),
            format!("listener.tls.tls_key={}", key.display()),
        ];
        if self.has_logins {
            settings.push("mqtt.allow_anonymous=true".to_owned());
            settings.push(format!("plugins.dir={}", self.files.plugins().display()));
            settings.push(
                "plugins.default_startups=rmqtt-retainer,rmqtt-shared-subscription,rmqtt-auth-file"
                    .into(),
            );
        }
        settings
    }
}
