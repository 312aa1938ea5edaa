//! The parameters of a URL of libpq, sorted by their fate here.

use percent_encoding::percent_decode_str;

/// tokio-postgres reads these as libpq does.
const PASSED: [&str; 16] = [
    "application_name",
    "channel_binding",
    "connect_timeout",
    "dbname",
    "host",
    "hostaddr",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "load_balance_hosts",
    "options",
    "port",
    "sslnegotiation",
    "tcp_user_timeout",
    "user",
];

/// The parameters of TLS, which tokio-postgres lacks.
#[derive(Default)]
pub(crate) struct Tls {
    pub mode: Option<String>,
    pub root: Option<String>,
    pub certificate: Option<String>,
    pub key: Option<String>,
    pub hides_name: bool,
}

/// Returns the URL for tokio-postgres. No error quotes a value, because it may be a secret.
pub(crate) fn sort(url: &str) -> Result<(String, Tls), String> {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let (mut tls, mut passed) = (Tls::default(), Vec::new());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, written) = pair.split_once('=').unwrap_or((pair, ""));
        let [name, value] = [name, written].map(|it| percent_decode_str(it).decode_utf8_lossy());
        // The library would take the text before an `@` for a user name.
        let mut pass_as =
            |name: &str| passed.push(format!("{name}={}", written.replace('@', "%40")));
        match (&*name, &*value) {
            (name, _) if PASSED.contains(&name) => pass_as(name),
            ("sslmode", _) => tls.mode = Some(value.into()),
            ("sslrootcert", _) => tls.root = Some(value.into()),
            ("sslcert", _) => tls.certificate = Some(value.into()),
            ("sslkey", _) => tls.key = Some(value.into()),
            ("ssl", "true") | ("requiressl", "1") => tls.mode = Some("require".into()),
            ("sslsni", _) => tls.hides_name = value == "0",
            (name, value) if has_no_effect(name, value) => {}
            ("keepalives_count", _) => pass_as("keepalives_retries"),
            (name, _) => return Err(refusal(name)),
        }
    }
    Ok((format!("{base}?{}", passed.join("&")), tls))
}

/// The connector behaves as these ask anyway, or they tune a feature that it does not use.
fn has_no_effect(name: &str, value: &str) -> bool {
    matches!(
        (name, value),
        (
            "target_session_attrs",
            "any" | "read-write" | "primary" | "prefer-standby"
        ) | ("gssencmode", "disable" | "prefer")
            | ("keepalives_count" | "requiressl", "0")
            | ("sslcertmode", "allow")
            | ("ssl_min_protocol_version", "TLSv1" | "TLSv1.1" | "TLSv1.2")
            | ("ssl_max_protocol_version", "TLSv1.3")
            | ("min_protocol_version", "3.0")
            | ("replication", "false" | "off" | "no" | "0")
            | (
                "client_encoding"
                    | "fallback_application_name"
                    | "gssdelegation"
                    | "gsslib"
                    | "krbsrvname"
                    | "max_protocol_version"
                    | "sslcompression",
                _
            )
    )
}

fn refusal(name: &str) -> String {
    let why = match name {
        "password" | "passfile" => "give the password as the secret password",
        "sslpassword" => "decrypt the file of sslkey",
        "service" => "write the service's parameters into the URL",
        "target_session_attrs" => "the connector needs a server that takes writes",
        "gssencmode" => "the connector has no GSSAPI",
        "sslcrl" | "sslcrldir" => "the connector checks no revocation lists",
        "ssl_min_protocol_version" | "ssl_max_protocol_version" => {
            "the connector offers TLS 1.2 and 1.3"
        }
        _ => "leave it out",
    };
    format!("the parameter {name:?} of the URL cannot work as it is; {why}")
}
