//! The place where this process runs. It decides which commands the advice of the doctor and of errors names.

use std::env;

/// The variable that names the platform: `container`, `kubernetes` or `dev`. The image, the chart and `raftmq dev` set it.
pub const VARIABLE: &str = "RAFTMQ_PLATFORM";
/// The compose files that come with `cluster.sh` set this variable. Older images would not know a new value of [`VARIABLE`].
const CLUSTER_SCRIPT_VARIABLE: &str = "OPERATED_BY_CLUSTER_SH";
/// The kubelet sets this variable in every container.
const KUBELET_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";

/// The program that starts the nodes and keeps their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    /// systemd, or a person.
    Machine,
    /// Docker, or a program with the same commands.
    Container,
    /// Docker, in a folder with `cluster.sh`.
    Compose,
    /// Kubernetes.
    Kubernetes,
    /// `raftmq dev`.
    Development,
}

impl Platform {
    /// The platform that the environment names.
    pub fn of_this_process() -> Platform {
        match env::var(VARIABLE).as_deref() {
            Ok("kubernetes") => Platform::Kubernetes,
            Ok("container") if env::var_os(KUBELET_VARIABLE).is_some() => Platform::Kubernetes,
            Ok("container") if env::var_os(CLUSTER_SCRIPT_VARIABLE).is_some() => Platform::Compose,
            Ok("container") => Platform::Container,
            Ok("dev") => Platform::Development,
            _ if env::args_os().nth(1).is_some_and(|it| it == "dev") => Platform::Development,
            _ => Platform::Machine,
        }
    }
}
