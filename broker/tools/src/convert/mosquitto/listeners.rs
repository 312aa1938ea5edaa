//! Converts the listeners: addresses, transports and limits.

use super::{
    scopes::{Scope, Scopes},
    syntax::{Line, first_word},
    tls::{self, Identity},
};
use crate::convert::{
    document::{Section, Value},
    plan::{Plan, unused_name},
    report::{Place, Report},
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

const DEFAULT_PORT: &str = "1883";

pub(super) struct Listener<'s> {
    pub name: String,
    pub scope: &'s Scope,
    pub place: Place,
    pub identity: Identity,
    /// All settings except transport and address.
    pub settings: Section,
    transport: &'static str,
    endpoint: Endpoint,
}

#[derive(PartialEq)]
enum Endpoint {
    Tcp(SocketAddr),
    Unix(String),
}

pub(super) fn convert<'s>(
    scopes: &'s Scopes,
    plan: &mut Plan,
    report: &mut Report,
) -> Vec<Listener<'s>> {
    let default = has_default_listener(scopes, report).then_some(&scopes.default_listener);
    let mut all: Vec<Listener<'s>> = Vec::new();
    for scope in default
        .into_iter()
        .chain(&scopes.listeners)
        .filter(|scope| !scope.has("psk_hint"))
    {
        if let Some(mut listener) = listener(scopes, scope, plan, report) {
            listener.name = unused_name(&listener.name, |name| {
                all.iter().any(|other| other.name == name)
            });
            all.push(listener);
        }
    }
    merge_ip_versions(scopes, &mut all, report);
    all
}

/// Some directives before the first `listener` make mosquitto open one more listener.
fn has_default_listener(scopes: &Scopes, report: &mut Report) -> bool {
    let default = &scopes.default_listener;
    if scopes.listeners.is_empty() || default.has("port") {
        return true;
    }
    let opens = |line: &&Line| match (line.directive.name, line.value.as_str()) {
        (
            "acl_file" | "allow_anonymous" | "auto_id_prefix" | "bind_interface" | "http_dir"
            | "max_topic_alias" | "tls_version",
            _,
        ) => false,
        ("allow_zero_length_clientid", value) => value == "false",
        ("max_qos", value) => value != "2",
        (_, value) => !["false", "0", "mqtt", "pem"].contains(&value),
    };
    let opening = default.lines.iter().find(opens);
    for line in &default.lines {
        line.look(
            report,
            match opening {
                Some(_) => "it stands before the first listener of its file, so it belongs to \
                            one more listener on port 1883, as in mosquitto",
                None => "it stands before the first listener of its file, so it has no effect, as in mosquitto",
            },
        );
    }
    opening.is_some()
}

fn listener<'s>(
    scopes: &Scopes,
    scope: &'s Scope,
    plan: &mut Plan,
    report: &mut Report,
) -> Option<Listener<'s>> {
    let first = scope.get("port").or(scope.lines.first());
    let place = first.map_or_else(|| Place::file(&plan.source), |line| line.place.clone());
    let endpoint = endpoint(scopes, scope, &place, report);
    let endpoint = report.or_stop(&place, endpoint)?;
    let mut settings = Section::default();
    let identity = tls::convert(scope, &mut settings, plan, report)?;
    let is_websocket = scope.text("protocol") == Some("websockets");
    let transport = match (&endpoint, is_websocket, tls::is_on(scope)) {
        (Endpoint::Tcp(_), false, false) => "tcp",
        (Endpoint::Tcp(_), false, true) => "tls",
        (Endpoint::Tcp(_), true, false) => "ws",
        (Endpoint::Tcp(_), true, true) => "wss",
        (Endpoint::Unix(_), false, false) => "unix",
        (Endpoint::Unix(_), ..) => {
            report.stop(
                &place,
                "a Unix socket has neither TLS nor WebSocket here. With --force, this listener is left out",
            );
            return None;
        }
    };
    if is_websocket {
        settings.explain("http_path", "/*", "Every path, as in mosquitto.");
    }
    settings.offer("max_connections", scope.limit("max_connections"));
    settings.offer("max_qos", scope.number("max_qos"));
    settings.offer("topic_alias_max", scope.number("max_topic_alias"));
    settings.offer("mount_point", scope.text("mount_point"));
    settings.offer(
        "user_name_as_client_id",
        scope.flag("use_username_as_clientid").filter(|on| *on),
    );
    settings.offer("client_id_prefix", scopes.general.text("clientid_prefixes"));
    let allows_empty = scopes.security_of(scope).flag("allow_zero_length_clientid");
    settings.offer("allow_empty_client_id", allows_empty.filter(|on| !on));
    let name = match &endpoint {
        Endpoint::Tcp(address) => format!("{transport}-{}", address.port()),
        Endpoint::Unix(_) => transport.to_owned(),
    };
    Some(Listener {
        name,
        scope,
        place,
        identity,
        settings,
        transport,
        endpoint,
    })
}

fn endpoint(
    scopes: &Scopes,
    scope: &Scope,
    place: &Place,
    report: &mut Report,
) -> Result<Endpoint, String> {
    let (port, host) = match scope.text("listener") {
        Some(words) => first_word(words),
        None => (
            scope.text("port").unwrap_or(DEFAULT_PORT),
            scope.text("bind_address").unwrap_or_default(),
        ),
    };
    let ((port, _), (host, _)) = (first_word(port), first_word(host));
    let port = match port.parse::<u16>() {
        Ok(0) if !host.is_empty() => return Ok(Endpoint::Unix(host.to_owned())),
        Ok(port @ 1..) => port,
        _ => return Err(format!("{port:?} is not a port")),
    };
    let interface = scope.get("bind_interface");
    if let Some(line) = interface.filter(|line| line.value != "lo") {
        line.stop(
            report,
            "a listener needs an address. Write that of the interface behind the port. With \
             --force, it is the loopback address",
        );
    }
    if scopes.is_local_only() {
        report.look(
            place,
            "there is no listener, so only this machine can connect, as with mosquitto 2. \
             mosquitto 1.x served the network",
        );
    }
    let is_local = interface.is_some() || scopes.is_local_only() || host == "localhost";
    let domain = scope.text("socket_domain");
    let ip: IpAddr = match (is_local, host, domain == Some("ipv6")) {
        (true, _, false) => Ipv4Addr::LOCALHOST.into(),
        (true, _, true) => Ipv6Addr::LOCALHOST.into(),
        (false, "", true) => Ipv6Addr::UNSPECIFIED.into(),
        (false, "", false) => {
            if domain.is_none() {
                report.note(
                    place,
                    format!(
                        "the listener has IPv4 only. For IPv6 as well, set addr = \"[::]:{port}\""
                    ),
                );
            }
            Ipv4Addr::UNSPECIFIED.into()
        }
        (false, host, _) => resolved(host, place, report)?,
    };
    Ok(Endpoint::Tcp(SocketAddr::new(ip, port)))
}

fn resolved(host: &str, place: &Place, report: &mut Report) -> Result<IpAddr, String> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(ip);
    }
    let found = (host, 0).to_socket_addrs().ok().and_then(Iterator::min);
    let ip = found
        .ok_or_else(|| format!("{host} has no address on this machine"))?
        .ip();
    report.look(
        place,
        format!("{host} is replaced by its present address, {ip}"),
    );
    Ok(ip)
}

/// `[::]` also accepts IPv4, unlike in mosquitto. So it replaces an equal listener for IPv4, and needs one.
fn merge_ip_versions(scopes: &Scopes, all: &mut Vec<Listener<'_>>, report: &mut Report) {
    let mut replaced = Vec::new();
    for listener in all.iter() {
        let port = match &listener.endpoint {
            Endpoint::Tcp(SocketAddr::V6(address)) if address.ip().is_unspecified() => {
                address.port()
            }
            _ => continue,
        };
        let endpoint = Endpoint::Tcp(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)));
        let twin = all.iter().find(|other| {
            other.endpoint == endpoint
                && other.settings == listener.settings
                && other.identity == listener.identity
        });
        match twin.filter(|_| !scopes.is_per_listener()) {
            Some(twin) => replaced.push(twin.name.clone()),
            None => report.stop(
                &listener.place,
                "a listener on all IPv6 addresses also accepts IPv4 here. Name one IPv6 address, \
                 or accept both with --force",
            ),
        }
    }
    all.retain(|listener| !replaced.contains(&listener.name));
}

/// The first TCP listener without settings of its own becomes `mqtt.addr`. No rule names such a listener.
pub(super) fn add_to_plan(listeners: Vec<Listener<'_>>, plan: &mut Plan, report: &mut Report) {
    for listener in listeners {
        let (shown, key, value) = match listener.endpoint {
            Endpoint::Tcp(address) => (address.to_string(), "addr", Value::Address(address)),
            Endpoint::Unix(path) => (path.clone(), "socket", Value::Socket(path)),
        };
        report.taken(format!("listener: {} at {shown}", listener.transport));
        if listener.transport == "tcp"
            && listener.settings.is_empty()
            && plan.mqtt().get("addr").is_none()
        {
            plan.mqtt().set(key, value);
            continue;
        }
        let section = plan.main.section(&format!("[listener.{}]", listener.name));
        section.set("transport", listener.transport);
        section.set(key, value);
        section.append(listener.settings);
    }
    if plan.mqtt().get("addr").is_none() {
        plan.mqtt()
            .explain("listen", false, "Only the listeners below are open.");
    }
}
