//! URLs as libpq reads them.

use std::path::PathBuf;

use raftmq_tls::{ServerNames, Setting, TlsFiles};
use rustls::ClientConfig;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use crate::failure::describe;
use crate::parameters::{self, Tls};

pub(crate) struct Address {
    pub config: Config,
    /// `None`: the server's certificate is not verified.
    verification: Option<ServerNames>,
    /// `None`: the trust store of the system.
    authorities: Option<PathBuf>,
    identity: Option<TlsFiles>,
    hides_name: bool,
}

impl Address {
    /// No error quotes the URL, because it may have a password.
    pub fn parse(url: &str) -> Result<Self, String> {
        let (url, tls) = parameters::sort(url.trim())?;
        let mut config: Config = url
            .parse()
            .map_err(|error| format!("the URL: {}", describe(&error)))?;
        if config.get_hosts().is_empty() {
            let names: Vec<String> = config
                .get_hostaddrs()
                .iter()
                .map(ToString::to_string)
                .collect();
            for name in names {
                config.host(name);
            }
        }
        let hosts = config.get_hosts();
        if hosts.is_empty() || hosts.contains(&Host::Tcp(String::new())) {
            return Err("the URL has no host; write postgres://USER@HOST/DATABASE, \
                        or postgres://USER@/DATABASE?host=/run/postgresql for a Unix socket"
                .into());
        }
        let is_local = hosts.iter().all(|host| matches!(host, Host::Unix(_)));
        let (addresses, ports) = (config.get_hostaddrs().len(), config.get_ports().len());
        if ![0, hosts.len()].contains(&addresses) || ![0, 1, hosts.len()].contains(&ports) {
            return Err("the URL needs as many values of hostaddr and port as it has hosts".into());
        }
        let (mode, verification) = tls.mode()?;
        config.ssl_mode(if is_local { SslMode::Disable } else { mode });
        let identity = match (tls.certificate, tls.key) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some(TlsFiles {
                certificate: certificate.into(),
                key: key.into(),
            }),
            _ => return Err("the URL needs both sslcert and sslkey, or neither".into()),
        };
        Ok(Self {
            config,
            verification,
            authorities: tls.root.filter(|root| root != "system").map(PathBuf::from),
            identity,
            hides_name: tls.hides_name,
        })
    }

    /// Reads the files that the URL names.
    pub fn tls(&self, connector: &str) -> Result<ClientConfig, String> {
        let owner = &format!("connector {connector}");
        let mut tls = match self.verification {
            Some(names) => {
                let setting = Setting {
                    owner,
                    name: "sslrootcert",
                };
                raftmq_tls::client_config(setting, self.authorities.as_deref(), names)
                    .map_err(|why| format!("sslrootcert: {why}"))?
            }
            None => raftmq_tls::unverified_client_config()?,
        };
        if let Some(files) = self.identity.clone() {
            tls.client_auth_cert_resolver = raftmq_tls::client_certificate(
                Setting {
                    owner,
                    name: "sslcert",
                },
                files,
            )
            .map_err(|why| format!("sslcert and sslkey: {why}"))?;
        }
        tls.enable_sni = !self.hides_name;
        tls.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(tls)
    }

    /// Whether a connection over the network can reach another server than the intended one unnoticed.
    pub fn is_unverified(&self) -> bool {
        let is_remote = |host: &Host| match host {
            Host::Tcp(host) => {
                host != "localhost"
                    && !host
                        .parse()
                        .is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
            }
            Host::Unix(_) => false,
        };
        let is_verified =
            self.verification.is_some() && self.config.get_ssl_mode() == SslMode::Require;
        !is_verified && self.config.get_hosts().iter().any(is_remote)
    }

    /// The hosts, in the order of the URL.
    pub fn servers(&self) -> Vec<Server> {
        let (config, ports) = (&self.config, self.config.get_ports());
        let server = |(index, host): (usize, &Host)| Server {
            host: host.clone(),
            address: config.get_hostaddrs().get(index).copied(),
            port: ports.get(index).or(ports.first()).copied().unwrap_or(5432),
        };
        config.get_hosts().iter().enumerate().map(server).collect()
    }

    /// The configuration for one server alone. The library cannot remove hosts, so it is built anew.
    pub fn config_for(&self, server: &Server) -> Config {
        let (all, mut one) = (&self.config, Config::new());
        macro_rules! copy {
            ($($get:ident => $set:ident),*) => { $(if let Some(value) = all.$get() { one.$set(value.to_owned()); })* };
        }
        copy!(
            get_user => user, get_password => password, get_dbname => dbname, get_options => options,
            get_application_name => application_name, get_tcp_user_timeout => tcp_user_timeout,
            get_keepalives_interval => keepalives_interval, get_keepalives_retries => keepalives_retries
        );
        one.ssl_mode(all.get_ssl_mode())
            .ssl_negotiation(all.get_ssl_negotiation())
            .channel_binding(all.get_channel_binding())
            .keepalives(all.get_keepalives())
            .keepalives_idle(all.get_keepalives_idle())
            .target_session_attrs(TargetSessionAttrs::ReadWrite)
            .port(server.port);
        match &server.host {
            Host::Tcp(name) => one.host(name),
            Host::Unix(folder) => one.host_path(folder),
        };
        if let Some(address) = server.address {
            one.hostaddr(address);
        }
        one
    }
}

/// One host of the URL, or one address of it.
#[derive(Clone)]
pub(crate) struct Server {
    pub host: Host,
    pub address: Option<std::net::IpAddr>,
    pub port: u16,
}

impl std::fmt::Display for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.host {
            Host::Tcp(host) => write!(f, "{host} port {}", self.port),
            Host::Unix(folder) => write!(f, "{}/.s.PGSQL.{}", folder.display(), self.port),
        }
    }
}

impl Tls {
    /// As in libpq, a file of authorities makes each mode verify the chain.
    fn mode(&self) -> Result<(SslMode, Option<ServerNames>), String> {
        let chain = self.root.is_some().then_some(ServerNames::Any);
        let is_public = self.root.as_deref() == Some("system");
        Ok(match self.mode.as_deref() {
            Some("verify-full") => (SslMode::Require, Some(ServerNames::Checked)),
            None if is_public => (SslMode::Require, Some(ServerNames::Checked)),
            _ if is_public => return Err("sslrootcert=system needs sslmode=verify-full".into()),
            Some("disable") => (SslMode::Disable, None),
            None | Some("allow" | "prefer") => (SslMode::Prefer, chain),
            Some("verify-ca") if chain.is_none() => {
                return Err("sslmode=verify-ca needs sslrootcert=FILE".into());
            }
            Some("require" | "verify-ca") => (SslMode::Require, chain),
            Some(_) => {
                return Err(
                    "sslmode is disable, allow, prefer, require, verify-ca or verify-full".into(),
                );
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_modes_of_libpq_decide_on_encryption_and_verification() {
        for (query, mode, verification) in [
            ("", SslMode::Prefer, None),
            ("sslmode=disable", SslMode::Disable, None),
            ("sslmode=require", SslMode::Require, None),
            (
                "sslmode=require&sslrootcert=/a%20b",
                SslMode::Require,
                Some(ServerNames::Any),
            ),
            (
                "sslmode=verify-full&user=a@b",
                SslMode::Require,
                Some(ServerNames::Checked),
            ),
            (
                "sslrootcert=system",
                SslMode::Require,
                Some(ServerNames::Checked),
            ),
        ] {
            let address = Address::parse(&format!("postgres://db/plant?{query}")).unwrap();
            assert_eq!(
                (address.config.get_ssl_mode(), address.verification),
                (mode, verification),
                "{query}"
            );
            assert_eq!(address.servers()[0].to_string(), "db port 5432");
        }
    }

    #[test]
    fn a_mistake_is_named_without_the_password() {
        for (rest, named) in [
            ("/plant", "no host"),
            ("db:x/plant", "port"),
            ("db?sslmode=on", "verify-full"),
            ("db?sslmode=verify-ca", "sslrootcert"),
            ("db?sslcert=a", "sslkey"),
            ("db?password=hunter2", "secret"),
            ("db?colour=red", "colour"),
            ("db?sslcrl=/crl.pem", "sslcrl"),
            ("db?gssencmode=require", "gssencmode"),
            ("db?target_session_attrs=standby", "target_session_attrs"),
        ] {
            let error = Address::parse(&format!("postgres://u:hunter2@{rest}"))
                .err()
                .unwrap();
            assert!(
                error.contains(named) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
