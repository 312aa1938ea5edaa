//! The files of the load balancers. `deploy/haproxy.cfg` is the only template for HAProxy.

use super::plan::{
    HTTP_PORT, Layout, LoadBalancer, MQTT_PORT, MQTTS_PORT, NODE_PORT_SHIFT, Plan, STATISTICS_PORT,
    SharedAddress, WEBSOCKET_PORT,
};

const TEMPLATE: &str = include_str!("deploy/haproxy.cfg");
const KEEPALIVED: &str = include_str!("keepalived.conf");
const SYSCTL: &str = "\
# For /etc/sysctl.d of each load balancer. HAProxy needs a local port for each client of a node, and Linux has 28,232 by default.
net.ipv4.ip_local_port_range = 10000 65535
";

/// HAProxy starts as root in a machine's own network, so that it can open a port such as 443.
const AS_USER: &str = "\nglobal\n    user haproxy\n    group haproxy\n";

/// The proxies and servers of a service have the names that scripts and dashboards know from earlier releases.
const FOR_SYSTEMD: [(&str, &str); 7] = [
    ("bind :1883\n", "bind :8883\n"),
    ("listen mqtt\n", "listen mqtts\n"),
    ("(mqtt)", "(mqtts)"),
    ("listen http\n", "listen https\n"),
    ("(http)", "(https)"),
    ("http_live", "https_live"),
    ("raftmq", "node"),
];

pub(super) fn configuration(plan: &Plan) -> String {
    if plan.layout == Layout::ComposeOnOneMachine {
        return TEMPLATE.to_owned();
    }
    let mut text = without_conditions(plan).replace("\nglobal\n", AS_USER);
    if plan.layout == Layout::Systemd {
        for (from, to) in FOR_SYSTEMD {
            text = text.replace(from, to);
        }
    }
    let text = text.replace("port 6060", &format!("port {}", plan.node_port(HTTP_PORT)));
    text.lines()
        .map(|line| with_addresses(plan, line))
        .collect()
}

/// Keeps the branches of `.if` that apply, so that HAProxy needs no variables. The template does not nest them.
fn without_conditions(plan: &Plan) -> String {
    let mut text = String::new();
    let mut applies = true;
    for line in TEMPLATE.split_inclusive('\n') {
        match line.trim_end() {
            ".if defined(HAPROXY_ALL_LISTENERS)" => applies = plan.layout != Layout::Systemd,
            ".if defined(HAPROXY_FOLLOW_DNS)" | r#".if strneq("$HAPROXY_API_SCHEME",https)"# => {
                applies = false
            }
            ".endif" | r#".if streq("$HAPROXY_API_SCHEME",https)"# => applies = true,
            ".else" => applies = !applies,
            _ if applies => text += line,
            _ => {}
        }
    }
    text
}

/// Gives a `bind` line its port, and repeats the `server` line of node 1 for each node.
fn with_addresses(plan: &Plan, line: &str) -> String {
    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port}"));
    match Vec::from_iter(line.split_whitespace()).as_slice() {
        ["bind", address] if has_port(address, STATISTICS_PORT) => {
            format!("    bind 127.0.0.1:{}\n", plan.port(STATISTICS_PORT))
        }
        ["bind", address] if plan.omits_plain_port && has_port(address, MQTT_PORT) => String::new(),
        ["bind", address] => {
            let mut ports = [MQTT_PORT, MQTTS_PORT, WEBSOCKET_PORT, HTTP_PORT].into_iter();
            let port = ports.find(|port| has_port(address, *port));
            port.map_or_else(
                || format!("{line}\n"),
                |port| format!("    bind :{}\n", plan.port(port)),
            )
        }
        ["server", name, address, options @ ..] => {
            let Some(prefix) = name.strip_suffix('1') else {
                return String::new();
            };
            let port = match plan.layout {
                _ if has_port(address, HTTP_PORT) => plan.node_port(HTTP_PORT).to_string(),
                Layout::Systemd => plan.node_port(MQTTS_PORT).to_string(),
                _ => format!("+{NODE_PORT_SHIFT}"),
            };
            let options = String::from_iter(options.iter().flat_map(|option| [" ", option]));
            String::from_iter((1..).zip(&plan.hosts).map(|(node, host)| {
                format!(
                    "    server {prefix}{node} {}:{port}{options}\n",
                    address_of(plan, host)
                )
            }))
        }
        _ => format!("{line}\n"),
    }
}

/// On Debian, a machine's own name is a loopback address, from which its node would not trust HAProxy.
fn address_of(plan: &Plan, host: &str) -> String {
    let balancer = plan
        .load_balancers
        .iter()
        .find(|balancer| balancer.name == host);
    let address = balancer.and_then(|balancer| balancer.addresses.first());
    address.map_or_else(|| host.to_owned(), ToString::to_string)
}

/// The kernel's settings for a load balancer under systemd. With compose, `lib/limits.sh` makes them.
pub(super) fn sysctl(plan: &Plan) -> String {
    let mut text = SYSCTL.to_owned();
    if plan.has_haproxy_beside_a_node() {
        let http = plan.node_port(HTTP_PORT);
        let mqtts = plan.node_port(MQTTS_PORT);
        text += "# The node on this machine listens on these.\n";
        text += &format!("net.ipv4.ip_local_reserved_ports = {http},{mqtts}\n");
    }
    text
}

/// The `keepalived.conf` of one load balancer.
pub(super) fn keepalived(plan: &Plan, shared: &SharedAddress, own: &LoadBalancer) -> String {
    let peers = plan
        .proxies()
        .filter(|address| !own.addresses.contains(address));
    KEEPALIVED
        .replace("{statistics_port}", &plan.port(STATISTICS_PORT).to_string())
        .replace("{interface}", &shared.interface)
        .replace("{router}", &shared.address.octets()[3].max(1).to_string())
        .replace(
            "{peers}",
            &Vec::from_iter(peers.map(|peer| peer.to_string())).join("\n        "),
        )
        .replace("{address}", &shared.address.to_string())
}
