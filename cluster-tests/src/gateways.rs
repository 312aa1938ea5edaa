//! nginx, HAProxy and PgBouncer, as they stand before the nodes, or between a connector and its target.

use std::net::SocketAddr;
use std::process::{Child, Command};

use tempfile::TempDir;

use crate::postgres::{as_server, give_to_server};
use crate::prerequisites::{leave_out, needed_program};
use crate::{Postgres, START, eventually};

/// One process with its files. Killed when dropped.
pub struct Gateway {
    child: Child,
    _folder: TempDir,
}

impl Gateway {
    /// Starts nginx with these directives for its one server, which begin with the rest of `listen`. Returns `None` and
    /// skips the test if it is not installed.
    pub async fn nginx(address: SocketAddr, directives: &str) -> Option<Self> {
        let mut command = Command::new(needed_program("nginx")?);
        command.args(["-p", ".", "-c", "configuration", "-e", "stderr"]);
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path {it};"));
        let text = format!(
            "daemon off; master_process off; pid pid; events {{}}\n\
             http {{ access_log off; {} server {{ listen {address} {directives} }} }}",
            folders.concat()
        );
        Some(Self::start(command, address, &[("configuration", &text)]).await)
    }

    /// Starts nginx as a TCP load balancer without health checks, which hashes the client's address. Returns `None` and
    /// skips the test if it is not installed.
    pub async fn nginx_by_source(address: SocketAddr, servers: &[SocketAddr]) -> Option<Self> {
        const MODULE: &str = "/usr/lib/nginx/modules/ngx_stream_module.so";
        let mut command = Command::new(needed_program("nginx")?);
        if !std::path::Path::new(MODULE).exists() {
            leave_out("libnginx-mod-stream is not installed");
            return None;
        }
        command.args(["-p", ".", "-c", "configuration", "-e", "stderr"]);
        let servers =
            Vec::from_iter(servers.iter().map(|server| format!("server {server};"))).concat();
        let text = format!(
            "load_module {MODULE}; daemon off; master_process off; pid pid; events {{}}\n\
             stream {{ upstream nodes {{ hash $remote_addr; {servers} }} server {{ listen {address}; proxy_pass nodes; }} }}"
        );
        Some(Self::start(command, address, &[("configuration", &text)]).await)
    }

    /// Starts HAProxy with its default TCP checks and `balance source`. Returns `None` and skips the test if it is not
    /// installed.
    pub async fn haproxy_by_source(address: SocketAddr, servers: &[SocketAddr]) -> Option<Self> {
        let mut command = Command::new(needed_program("haproxy")?);
        command.args(["-db", "-f", "configuration"]);
        let line = |server: &SocketAddr| format!("server {server} {server} check\n");
        let servers = Vec::from_iter(servers.iter().map(line)).concat();
        let text = format!(
            "global\nmaxconn 200\nlisten mqtt\nbind {address}\nmode tcp\nbalance source\n\
             timeout connect 5s\ntimeout client 1h\ntimeout server 1h\n{servers}"
        );
        Some(Self::start(command, address, &[("configuration", &text)]).await)
    }

    /// Starts PgBouncer in transaction mode, for the database and the user of [`Postgres::url`]. Returns `None` and skips
    /// the test if it is not installed.
    pub async fn pgbouncer(address: SocketAddr, server: &Postgres) -> Option<Self> {
        let mut command = Command::new(needed_program("pgbouncer")?);
        as_server(command.arg("configuration"));
        let text = format!(
            "[databases]\nplant = host={} port={}\n[pgbouncer]\nlisten_addr = {}\nlisten_port = {}\nunix_socket_dir =\n\
             pool_mode = transaction\nauth_type = scram-sha-256\nauth_file = users\n",
            server.address().ip(),
            server.address().port(),
            address.ip(),
            address.port()
        );
        let users = format!("\"raftmq\" \"{}\"\n", Postgres::PASSWORD);
        Some(
            Self::start(
                command,
                address,
                &[("configuration", &text), ("users", &users)],
            )
            .await,
        )
    }

    async fn start(mut command: Command, address: SocketAddr, files: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir_in("/tmp").expect("a temporary folder");
        give_to_server(folder.path());
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).expect("a file");
        }
        let log = folder.path().join("log");
        command
            .current_dir(folder.path())
            .stderr(std::fs::File::create(&log).expect("a file"));
        let gateway = Self {
            child: command.spawn().expect("a process"),
            _folder: folder,
        };
        eventually("the gateway listens", START, async || {
            let connected = tokio::net::TcpStream::connect(address).await;
            connected
                .map(drop)
                .map_err(|_| std::fs::read_to_string(&log).unwrap_or_default())
        })
        .await;
        gateway
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        let _ended_already = self.child.kill();
        let _status = self.child.wait();
    }
}
