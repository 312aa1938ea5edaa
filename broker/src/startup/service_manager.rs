//! The protocol of sd_notify(3): datagrams to the socket that systemd names in the environment.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use raftmq_platform::os;

const VARIABLE: &str = "NOTIFY_SOCKET";

/// The service manager that started this process and expects notifications, if there is one.
pub(super) struct ServiceManager(Option<(UnixDatagram, SocketAddr)>);

impl ServiceManager {
    pub fn of_this_process() -> ServiceManager {
        let name = std::env::var_os(VARIABLE);
        ServiceManager(name.and_then(|name| socket(name.as_bytes())))
    }

    /// Whether there is a service manager.
    pub fn listens(&self) -> bool {
        self.0.is_some()
    }

    /// Sends assignments such as `READY=1`, one per line. A failure to send is not fatal.
    pub fn tell(&self, assignments: &str) {
        if let Some((socket, address)) = &self.0
            && let Err(error) = socket.send_to_addr(assignments.as_bytes(), address)
        {
            tracing::debug!(%error, "the service manager takes no messages");
        }
    }
}

/// A path, or `@` and an abstract name.
fn socket(name: &[u8]) -> Option<(UnixDatagram, SocketAddr)> {
    let address = match name.strip_prefix(b"@") {
        Some(name) => os::abstract_address(name),
        None => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(name)),
    };
    let socket = UnixDatagram::unbound();
    let socket = socket.and_then(|socket| socket.set_nonblocking(true).map(|()| socket));
    socket.ok().zip(address.ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn assignments_arrive_at_a_path_and_at_an_abstract_name() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("notify");
        let name = format!("@raftmq-test-{}", std::process::id());
        let abstract_name = os::abstract_address(&name.as_bytes()[1..]).expect("a name");
        for (receiver, name) in [
            (UnixDatagram::bind(&path), path.as_os_str().as_bytes()),
            (UnixDatagram::bind_addr(&abstract_name), name.as_bytes()),
        ] {
            let receiver = receiver.expect("a socket");
            ServiceManager(socket(name)).tell("READY=1");
            let mut buffer = [0; 16];
            let length = receiver.recv(&mut buffer).expect("a datagram");
            assert_eq!(&buffer[..length], b"READY=1");
        }
    }

    #[test]
    fn a_socket_that_is_gone_does_no_harm() {
        ServiceManager(socket(b"/nonexistent/notify")).tell("READY=1");
        assert!(!ServiceManager(None).listens());
    }
}
