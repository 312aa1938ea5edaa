//! A listener whose certificates name the users. A certificate admits its client, unless a server or a rule refuses it.

use super::{
    ANSWERS, Meaning, gets_in, open_through_proxy,
    site::{HTTP, LISTENERS, Plugins, Settings, Stranger},
};
use raftmq_cluster_tests::{Authority, RawClient, Seed, tls_on};
use std::{net::SocketAddr, sync::Arc};

pub struct TlsListener {
    address: SocketAddr,
    authority: Authority,
}

impl TlsListener {
    pub fn new(address: SocketAddr) -> TlsListener {
        TlsListener {
            address,
            authority: Authority::new("ca"),
        }
    }

    pub fn variables(&self) -> [(String, String); 8] {
        let server = self.authority.sign("server", "server", &["localhost"], 1);
        [
            ("TRANSPORT", "tls".to_owned()),
            ("ADDR", self.address.to_string()),
            ("PROXY_PROTOCOL", "v1".to_owned()),
            ("TLS_CERTIFICATE", server.certificate.display().to_string()),
            ("TLS_KEY", server.key.display().to_string()),
            ("CLIENT_CA", self.authority.ca().display().to_string()),
            ("CLIENT_CERTIFICATES", "required".to_owned()),
            ("CERTIFICATE_NAME", "cn".to_owned()),
        ]
        .map(|(name, value)| (format!("RAFTMQ_LISTENER_TLS_{name}"), value))
    }

    /// Tries each answer of the server with the certificate of `eve`, whatever name the CONNECT has.
    pub async fn compare(&self, settings: &Settings, plugins: &Plugins, seed: &mut Seed) {
        let config =
            Arc::new(
                self.authority
                    .client(Some(&self.authority.sign("eve", "eve", &[], 2))),
            );
        for (number, answer) in ANSWERS.iter().enumerate() {
            let sent = seed.pick(&Stranger::all(LISTENERS.len()));
            let proved = Stranger {
                user: Some("eve"),
                ..sent
            };
            let rule = plugins
                .rules
                .iter()
                .find(|rule| rule.action != "'pubsub'" && rule.matches(&proved));
            let is_expected = rule.is_none_or(|rule| rule.permission == "allow")
                && passes_server(settings, plugins, answer.0, answer.2);
            let socket = open_through_proxy(self.address, sent, number).await;
            let connection = RawClient::over(tls_on(socket, &config).await.expect("a handshake"));
            assert_eq!(
                gets_in(connection, sent, None).await,
                is_expected,
                "{sent:?} {answer:?} {settings:?} {plugins:?}"
            );
        }
    }
}

fn passes_server(settings: &Settings, plugins: &Plugins, status: u16, meaning: Meaning) -> bool {
    match (plugins.dialect, meaning) {
        _ if !plugins.active.contains(&HTTP) => true,
        (_, Meaning::Deny) => false,
        ("emqx5", Meaning::Failure) => plugins.fall_through && !plugins.deny_if_error,
        ("emqx5", _) => plugins.fall_through,
        (_, Meaning::Ignore) => true,
        // RMQTT goes on after each status but 2xx.
        _ if settings.compatibility == "rmqtt" && status != 200 => true,
        (_, Meaning::Refusal) => false,
        (_, Meaning::Failure | Meaning::Unclear) => !plugins.deny_if_error,
    }
}
