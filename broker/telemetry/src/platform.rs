//! The place where this process runs. It decides which commands the advice of the doctor and of errors names.

use std::env;

/// The variable that names the platform: `container`, `kubernetes` or `dev`. The image, the chart and `raftmq dev` set it.
pub const VARIABLE: &str = "RAFTMQ_PLATFORM";
/// The kubelet sets this variable in every container.
const KUBELET_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";

/// The program that starts the nodes and keeps their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    /// systemd, or a person.
    Machine,
    /// Docker, or a program with the same commands.
    Container,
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
            Ok("container") => Platform::Container,
            Ok("dev") => Platform::Development,
            _ if env::args_os().nth(1).is_some_and(|it| it == "dev") => Platform::Development,
            _ => Platform::Machine,
        }
    }
}
