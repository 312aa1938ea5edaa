//! The nodes' `raftmq.toml`.

use super::plan::{HTTP_PORT, Layout, MQTT_PORT, MQTTS_PORT, Plan, RPC_PORT};

/// The words in braces are replaced.
const TEMPLATE: &str = r#"# Configuration of RaftMQ, the same on all nodes. `raftmq config --print-default` shows every setting.
# {usage}

[node]
data_dir = "/var/lib/raftmq"

[mqtt]
# Closes the unencrypted port 1883.
listen = false
{mqtt}
[listener.tls]
transport = "tls"
addr = "0.0.0.0:{mqtts_port}"
tls_certificate = "{folder}/server.crt"
tls_key = "{folder}/server.key"
# A certificate of a public CA, for the clients that ask for one of its names.
# sni_certificate = "{folder}/fullchain.pem"
# sni_key = "{folder}/privkey.pem"

[http]
tls_certificate = "{folder}/server.crt"
tls_key = "{folder}/server.key"
# sni_certificate = "{folder}/fullchain.pem"
# sni_key = "{folder}/privkey.pem"
{http}
[rpc]
tls_ca = "{folder}/ca.crt"
tls_certificate = "{folder}/node.crt"
tls_key = "{folder}/node.key"
tls_names = ["raftmq-node"]

[plugins]
dir = "{folder}/plugins"

[cluster]
{cluster}"#;

/// Docker chooses HAProxy's address, from one of the private networks.
const DOCKER_PROXIES: &str = r#"# HAProxy has an address of Docker's network. The nodes publish no MQTT port, so no other machine can send a PROXY header.
proxy_trusted = ["127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]
"#;

pub(super) fn text(plan: &Plan) -> String {
    let (folder, usage) = match plan.layout {
        Layout::Systemd => (
            "/etc/raftmq",
            "node.env has the node's number and the token. After a change: systemctl restart raftmq",
        ),
        _ => (
            "/config",
            "The nodes see this folder as /config. After a change: ./cluster.sh rollout",
        ),
    };
    TEMPLATE
        .replace("{usage}", usage)
        .replace("{folder}", folder)
        .replace("{mqtts_port}", &plan.node_port(MQTTS_PORT).to_string())
        .replace("{mqtt}", &mqtt(plan))
        .replace("{http}", &behind_haproxy(plan, HTTP_PORT))
        .replace("{cluster}", &cluster(plan))
}

fn mqtt(plan: &Plan) -> String {
    let mut lines = String::new();
    if plan.require_login {
        lines += "require_login = true\n";
    }
    if plan.layout == Layout::ComposeOnOneMachine {
        lines += DOCKER_PROXIES;
    }
    if !plan.load_balancers.is_empty() {
        // Tools on a node's machine, such as `raftmq verify`, have HAProxy's address and send no header.
        let version = if plan.has_haproxy_beside_a_node() {
            "any"
        } else {
            "v2"
        };
        lines += "# The load balancer names each client's address. Other clients can still connect directly.\n";
        lines += &format!("proxy_protocol = \"{version}\"\n");
    }
    lines + &behind_haproxy(plan, MQTT_PORT)
}

/// The lines that `[mqtt]` and `[http]` have in common.
fn behind_haproxy(plan: &Plan, usual_port: u16) -> String {
    let mut lines = String::new();
    let networks = Vec::from_iter(plan.proxies().map(|address| format!("{address}/32")));
    if !networks.is_empty() {
        lines += &format!("proxy_trusted = {networks:?}\n");
    }
    if plan.has_haproxy_beside_a_node() {
        lines += &format!(
            "# HAProxy has port {} of this machine.\n",
            plan.port(usual_port)
        );
        lines += &format!("addr = \"0.0.0.0:{}\"\n", plan.node_port(usual_port));
    }
    lines
}

/// The compose files name the cluster, and that for one machine also lists the peers.
fn cluster(plan: &Plan) -> String {
    let mut lines = String::new();
    if plan.layout == Layout::Systemd {
        lines += &format!("name = \"{}\"\n", plan.name);
    }
    if plan.layout != Layout::ComposeOnOneMachine {
        let port = plan.port(RPC_PORT);
        let peers = (1..)
            .zip(&plan.hosts)
            .map(|(node, host)| format!("{node}@{host}:{port}"));
        lines += &format!("peers = {:?}\n", Vec::from_iter(peers));
    }
    if plan.layout != Layout::Systemd || !plan.load_balancers.is_empty() {
        lines += "# The load balancer takes the clients of a slow node to the others.\nauto_drain = true\n";
    }
    lines
}
