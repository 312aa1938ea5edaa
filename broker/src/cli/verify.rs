//! The command line of `raftmq verify`, as a [`Plan`].

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use raftmq_tls::{TlsFiles, tls_config};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;

use super::{Environment, Job};
use raftmq_api::client::{self, Client};
use raftmq_config::{CTL_VARIABLES, PASSWORD_VARIABLE, measures};
use raftmq_net::mqtt_client::Address;
use raftmq_tools::ctl::Format;
use raftmq_tools::verify::{Check, Endpoint, Login, Plan};

const URL_VARIABLE: &str = CTL_VARIABLES[0];
const TOKEN_VARIABLE: &str = CTL_VARIABLES[1];
const CA_VARIABLE: &str = CTL_VARIABLES[2];
const LOGIN: &str = "Login and TLS";
const PREFIX_BYTES_MAX: usize = 256;
/// The limit of the field in CONNECT.
const PASSWORD_BYTES_MAX: usize = 65_535;

#[derive(Args)]
#[command(
    after_help = "The checks are MQTT 5 clients with topics and client identifiers of their own, and they remove \
    their sessions and accounts. Only --kill disturbs other clients.\n\
    The exit status is 1 if a check fails.\n\nExamples:\n  \
    raftmq verify m1 m2 m3\n  \
    raftmq verify tls://m1 tls://m2 tls://m3 --ca ca.pem --username probe\n  \
    raftmq verify m1 m2 m3 --kill 'ssh m1 systemctl kill -s KILL raftmq'"
)]
pub(super) struct VerifyArgs {
    /// MQTT address of each node, not of a load balancer: HOST, HOST:PORT or tls://HOST:PORT
    #[arg(value_name = "NODE", required = true, value_delimiter = ',')]
    nodes: Vec<String>,
    /// Shell command that kills the FIRST node, for the check of the failover. It runs only if no check has failed
    #[arg(long, value_name = "COMMAND")]
    kill: Option<String>,
    /// Time from the death of the node until its clients must have resumed their sessions
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = time)]
    resume_within: Duration,
    /// Run only these checks
    #[arg(long, value_name = "CHECKS", value_delimiter = ',', ignore_case = true)]
    only: Vec<Check>,
    /// Messages of each publisher. Stay below mqtt.max_queued_messages
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = value_parser!(u16).range(1..=50_000))]
    messages: u16,
    /// Rounds of the checks fence and owner
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u16).range(1..=50_000))]
    rounds: u16,
    /// Time after which a missing message counts as lost
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    wait: Duration,
    /// First levels of all topics
    #[arg(long, value_name = "TOPIC", default_value = "raftmq-verify", value_parser = prefix)]
    topic_prefix: String,
    /// Beginning of all client identifiers
    #[arg(long, value_name = "TEXT", default_value = "raftmq-verify", value_parser = prefix)]
    client_prefix: String,
    /// Print the results as JSON
    #[arg(long)]
    json: bool,
    /// MQTT user name
    #[arg(short, long, value_name = "NAME", help_heading = LOGIN)]
    username: Option<String>,
    /// File with the password in its first line [default: the value of RAFTMQ_VERIFY_PASSWORD]
    #[arg(long, value_name = "FILE", help_heading = LOGIN)]
    password_file: Option<PathBuf>,
    /// HTTP API of any nodes, for temporary accounts; also RAFTMQ_URL. RAFTMQ_TOKEN has the token
    #[arg(long, value_name = "URL", help_heading = LOGIN)]
    url: Option<String>,
    /// PEM file with the CA of the nodes; also RAFTMQ_CA [default: the CAs that this machine trusts]
    #[arg(long, value_name = "FILE", help_heading = LOGIN)]
    ca: Option<PathBuf>,
    /// PEM file with a client certificate
    #[arg(long, value_name = "FILE", requires = "key", help_heading = LOGIN)]
    cert: Option<PathBuf>,
    /// PEM file with the key of the client certificate
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = LOGIN)]
    key: Option<PathBuf>,
}

impl VerifyArgs {
    /// Checks the arguments and reads their files. Contacts no node.
    pub(super) fn job(self, environment: &Environment) -> Result<Job, String> {
        let variable = |name: &str| {
            let found = environment.iter().find(|(own, _)| own == name);
            found
                .map(|(_, value)| value.clone())
                .filter(|value| !value.is_empty())
        };
        let password = match &self.password_file {
            Some(file) => Some(password(file).map_err(|why| format!("{}: {why}", file.display()))?),
            None => variable(PASSWORD_VARIABLE).map(|value| value.into_encoded_bytes()),
        };
        let ca = self
            .ca
            .clone()
            .or_else(|| variable(CA_VARIABLE).map(PathBuf::from));
        let nodes = self.endpoints(ca.as_deref())?;
        let text = |name| variable(name).and_then(|value| value.into_string().ok());
        let urls = self
            .url
            .clone()
            .or_else(|| text(URL_VARIABLE))
            .unwrap_or_default();
        let apis = apis(&urls, text(TOKEN_VARIABLE).as_deref(), ca.as_deref())?;
        if apis.is_empty() && self.only.contains(&Check::Accounts) {
            return Err("the check accounts needs --url".to_owned());
        }
        Ok(Job::Verify(Box::new(Plan {
            checks: self.checks(nodes.len())?,
            nodes,
            login: Login {
                user_name: self.username,
                password,
            },
            apis,
            topic_prefix: self.topic_prefix,
            client_prefix: self.client_prefix,
            messages: self.messages.into(),
            rounds: self.rounds.into(),
            wait: self.wait,
            kill: self.kill,
            resume_within: self.resume_within,
            format: match self.json {
                true => Format::Json,
                false => Format::Text,
            },
        })))
    }

    fn checks(&self, nodes: usize) -> Result<Vec<Check>, String> {
        let mut checks = Check::value_variants().to_vec();
        checks.retain(|check| self.only.is_empty() || self.only.contains(check));
        let problem = match &self.kill {
            None if self.only.contains(&Check::Failover) => "the check failover needs --kill",
            Some(_) if !checks.contains(&Check::Failover) => "--kill needs the check failover",
            Some(_) if nodes < 3 => "--kill needs 3 or more nodes, so that a majority remains",
            _ => return Ok(checks),
        };
        Err(problem.to_owned())
    }

    fn endpoints(&self, ca: Option<&Path>) -> Result<Vec<Endpoint>, String> {
        let mut nodes: Vec<Endpoint> = Vec::new();
        for text in self.nodes.iter().filter(|text| !text.trim().is_empty()) {
            // The message does not quote the text, which may be a URL with a password.
            let address = Address::read(text.trim());
            let address = address.map_err(|why| format!("address {}: {why}", nodes.len() + 1))?;
            if nodes.iter().any(|node| node.address == address) {
                return Err(format!("{address} is given twice"));
            }
            let tls = match address.is_encrypted {
                true => {
                    let name = ServerName::try_from(address.host.clone());
                    let name = name.map_err(|error| format!("{address}: {error}"))?;
                    Some((Arc::new(self.tls(ca)?), name))
                }
                // The user expects encryption, and the password would be sent without it.
                false if self.ca.is_some() || self.cert.is_some() => {
                    return Err(format!("{address}: --ca and --cert need tls://"));
                }
                false => None,
            };
            nodes.push(Endpoint { address, tls });
        }
        match nodes.is_empty() {
            true => Err("give the MQTT address of each node".to_owned()),
            false => Ok(nodes),
        }
    }

    fn tls(&self, ca: Option<&Path>) -> Result<ClientConfig, String> {
        let mut config = tls_config(ca)?;
        // A listener for MQTT may refuse the protocol name of HTTP.
        config.alpn_protocols.clear();
        if let Some((certificate, key)) = self.cert.clone().zip(self.key.clone()) {
            let files = TlsFiles { certificate, key };
            let (chain, key) = files.read().map_err(|error| error.to_string())?;
            let pair = files
                .paired(chain, key)
                .map_err(|error| error.to_string())?;
            config.client_auth_cert_resolver = pair;
        }
        Ok(config)
    }
}

fn apis(urls: &str, token: Option<&str>, ca: Option<&Path>) -> Result<Vec<Client>, String> {
    let api = |url: &str| {
        let is_encrypted = client::Address::parse(url)?.is_encrypted();
        Client::new(url, token, ca.filter(|_| is_encrypted))
    };
    let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
    let apis: Result<Vec<Client>, client::ClientError> = urls.map(api).collect();
    apis.map_err(|error| error.to_string())
}

fn password(file: &Path) -> Result<Vec<u8>, String> {
    let text = raftmq_config::text_file::read(file, 1 << 20)?;
    match text.lines().next() {
        Some(line) if (1..=PASSWORD_BYTES_MAX).contains(&line.len()) => Ok(line.into()),
        _ => Err(format!(
            "the first line must be a password of 1 to {PASSWORD_BYTES_MAX} bytes"
        )),
    }
}

fn time(text: &str) -> Result<Duration, String> {
    let time = measures::duration(&text.to_lowercase()).ok();
    let time = time.filter(|time| (1..=60_000).contains(&time.as_millis()));
    time.ok_or_else(|| "times are written as 500ms or 10s, from 1ms to 60s".to_owned())
}

/// A wildcard or `$share` would take the messages of other clients.
fn prefix(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('/');
    let is_special = |c: char| c.is_control() || "+#$".contains(c);
    match (1..=PREFIX_BYTES_MAX).contains(&text.len()) && !text.contains(is_special) {
        true => Ok(text.to_owned()),
        false => Err(format!(
            "a prefix has 1 to {PREFIX_BYTES_MAX} bytes, without +, #, $ and control characters"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::parse;
    use std::ffi::OsString;

    fn job(arguments: &str) -> Result<Job, String> {
        let words = ["raftmq", "verify"]
            .into_iter()
            .chain(arguments.split_whitespace());
        let environment = vec![(PASSWORD_VARIABLE.into(), "s3cret".into())];
        parse(words.map(OsString::from), environment).map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn the_kill_comes_last_whatever_the_order_of_the_checks() {
        let Ok(Job::Verify(plan)) = job("a, b:2,c --only Failover,fence --kill x") else {
            panic!("no plan");
        };
        assert_eq!(plan.checks, [Check::Fence, Check::Failover]);
        assert_eq!(plan.nodes.len(), 3);
        assert_eq!(plan.resume_within, Duration::from_secs(2));
        assert_eq!(plan.login.password, Some(b"s3cret".to_vec()));
    }

    #[test]
    fn wrong_and_dangerous_arguments_are_refused() {
        for (arguments, why) in [
            (",", "address of each node"),
            ("a http://b", "address 2: write host:port"),
            ("a b A:1883 --kill x", "given twice"),
            ("a b --kill x", "majority"),
            ("a b c --only failover", "needs --kill"),
            ("a b c --only order --kill x", "needs the check"),
            ("a --only accounts", "needs --url"),
            ("a --ca ca.pem", "need tls://"),
            ("a --topic-prefix plant/+", "a prefix has"),
            ("a --topic-prefix $share/g", "a prefix has"),
            ("a --messages 0", "--messages"),
            ("a --wait 2h", "to 60s"),
            ("a --password-file /dev/null", "first line"),
        ] {
            let refusal = job(arguments).expect_err(arguments);
            assert!(refusal.contains(why), "{arguments}: {refusal}");
        }
    }
}
