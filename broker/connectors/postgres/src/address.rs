//! URLs as libpq reads them. tokio-postgres parses all but the parameters of TLS.

use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use raftmq_tls::{ServerNames, Setting, TlsFiles};
use rustls::ClientConfig;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use crate::failure::describe;

pub(crate) struct Address {
    pub config: Config,
    /// `None`: the server's certificate is not verified.
    verification: Option<ServerNames>,
    /// `None`: the trust store of the system.
    authorities: Option<PathBuf>,
    identity: Option<TlsFiles>,
}

/// The parameters that tokio-postgres lacks.
#[derive(Default)]
struct TlsParameters {
    mode: Option<String>,
    root: Option<String>,
    certificate: Option<String>,
    key: Option<String>,
}

impl Address {
    /// No error quotes the URL, because it may have a password.
    pub fn parse(url: &str) -> Result<Self, String> {
        let (url, tls) = take_tls_parameters(url.trim())?;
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
        if hosts.len() > 1 {
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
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

    /// The hosts with their ports, for messages.
    pub fn servers(&self) -> String {
        let ports = self.config.get_ports();
        let servers = self
            .config
            .get_hosts()
            .iter()
            .enumerate()
            .map(|(index, host)| {
                let port = ports.get(index).or(ports.first()).unwrap_or(&5432);
                match host {
                    Host::Tcp(host) => format!("{host} port {port}"),
                    Host::Unix(folder) => format!("{}/.s.PGSQL.{port}", folder.display()),
                }
            });
        servers.collect::<Vec<_>>().join(", ")
    }
}

impl TlsParameters {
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

fn take_tls_parameters(url: &str) -> Result<(String, TlsParameters), String> {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let (mut tls, mut others) = (TlsParameters::default(), Vec::new());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let place = match &*percent_decode_str(name).decode_utf8_lossy() {
            "sslmode" => &mut tls.mode,
            "sslrootcert" => &mut tls.root,
            "sslcert" => &mut tls.certificate,
            "sslkey" => &mut tls.key,
            "password" => {
                return Err(
                    "give the password as the secret password, not as a parameter of the URL"
                        .into(),
                );
            }
            "sslpassword" => {
                return Err("sslpassword is not supported; decrypt the file of sslkey".into());
            }
            _ => {
                // The library would take the text before an `@` for a user name.
                others.push(pair.replace('@', "%40"));
                continue;
            }
        };
        *place = Some(percent_decode_str(value).decode_utf8_lossy().into_owned());
    }
    Ok((format!("{base}?{}", others.join("&")), tls))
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
            assert_eq!(address.servers(), "db port 5432");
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
