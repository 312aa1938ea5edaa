//! Converts the listeners: transports, limits and client identifiers.

use super::{
    endpoint::{Endpoint, endpoint},
    scopes::{Scope, Scopes},
    syntax::Line,
    tls::{self, Identity},
};
use crate::convert::{
    document::{Section, Value},
    plan::{Plan, unused_name},
    report::{Place, Report},
};
use std::net::{Ipv4Addr, SocketAddr};

/// The default of `auto_id_prefix`.
const AUTO_ID_PREFIX: &str = "auto-";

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
            "acl_file"
            | "allow_anonymous"
            | "auto_id_prefix"
            | "bind_interface"
            | "http_dir"
            | "max_topic_alias"
            | "tls_version"
            | "max_topic_alias_broker"
            | "websockets_origin"
            | "disable_client_cert_date_checks"
            | "proxy_protocol_v2_require_tls",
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
    if scope.text("protocol") == Some("http_api") {
        report.look(
            &place,
            "the listener for mosquitto's HTTP API is left out. RaftMQ has its own API and dashboard at http.addr",
        );
        return None;
    }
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
        if let Some(line) = scope.get("websockets_origin") {
            let origins: Vec<_> = scope
                .all("websockets_origin")
                .map(|line| line.value.clone())
                .collect();
            settings.set("allowed_origins", Value::list(&origins));
            line.note(
                report,
                "clients that send no Origin are no web pages, and can connect",
            );
        }
    }
    settings.offer("max_connections", scope.limit("max_connections"));
    settings.offer("max_qos", scope.number("max_qos"));
    settings.offer("topic_alias_max", scope.number("max_topic_alias"));
    settings.offer("mount_point", scope.text("mount_point"));
    client_ids(scopes, scope, &mut settings);
    protocols(scope, &mut settings, report);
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

/// mosquitto checks `clientid_prefixes` after it has assigned an identifier to a client without one.
fn client_ids(scopes: &Scopes, scope: &Scope, settings: &mut Section) {
    let security = scopes.security_of(scope);
    let required = scopes.general.text("clientid_prefixes");
    let by_default = required
        .filter(|prefix| AUTO_ID_PREFIX.starts_with(*prefix))
        .map(|_| AUTO_ID_PREFIX);
    let assigned = scope
        .text("listener_auto_id_prefix")
        .or(security.text("auto_id_prefix"));
    settings.offer(
        "user_name_as_client_id",
        scope.flag("use_username_as_clientid").filter(|on| *on),
    );
    settings.offer("client_id_prefix", required);
    settings.offer("assigned_client_id_prefix", assigned.or(by_default));
    settings.offer(
        "allow_empty_client_id",
        security.flag("allow_zero_length_clientid").filter(|on| !on),
    );
}

fn protocols(scope: &Scope, settings: &mut Section, report: &mut Report) {
    if let Some(line) = scope.get("enable_proxy_protocol") {
        settings.set("proxy_protocol", format!("v{}", line.value));
        line.look(
            report,
            "only connections from mqtt.proxy_trusted (by default loopback) may and must send the \
             header. Name the proxies there, and keep other clients away from the port",
        );
    }
    if let Some(line) = scope.get("accept_protocol_versions")
        && !['3', '4', '5']
            .into_iter()
            .all(|version| line.value.contains(version))
    {
        line.look(report, "the listener accepts MQTT 3.1, 3.1.1 and 5.0");
    }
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
                && other.scope.plugins == listener.scope.plugins
                && other.scope.flag("listener_allow_anonymous")
                    == listener.scope.flag("listener_allow_anonymous")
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
