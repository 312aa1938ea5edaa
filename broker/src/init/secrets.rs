//! The files with a cluster's identity: its CA, certificates and tokens. An update leaves them alone.

use super::{
    Outcome, Request,
    files::{self, PRIVATE_FOLDER_MODE, PUBLIC_FOLDER_MODE},
    plan::{self, HTTP_PORT, Layout, Plan},
};
use crate::cluster_ca::{Authority, PUBLIC_MODE, SECRET_MODE, apple_note, foreign_note};
use raftmq_config::text_file::Text;
use raftmq_plugin_api::secret;
use raftmq_telemetry::platform::Platform;
use std::{collections::BTreeSet, fs, path::Path};

/// The copy on a machine must be readable for the service's group. Here, the directory keeps others out.
const SERVICE_KEY_MODE: u32 = 0o640;

const LARGE_CURVE_NOTE: &str = "note: the CA stays as it is, and has no key of P-256. Devices that know only that curve need a new CA: \
    see docs/reference/certificates.md#move-to-a-new-ca";

/// Writes the files into `out`, and returns notes for the operator.
pub(super) fn create(request: &Request, plan: &Plan, out: &Path) -> Outcome<String> {
    let authority = if plan.layout == Layout::Systemd {
        write_service_variables(request, plan, out)?;
        Authority::create(out)?
    } else {
        let site = out.join("site");
        files::create_folder(&site, PRIVATE_FOLDER_MODE)?;
        files::create_folder(&site.join("config/plugins"), PUBLIC_FOLDER_MODE)?;
        files::write_public(
            &site.join("names"),
            &(names(request, plan).join("\n") + "\n"),
        )?;
        files::write(
            &out.join(".env"),
            &compose_variables(request, plan),
            SECRET_MODE,
        )?;
        Authority::create(&site)?
    };
    let ca = Text::decode(&fs::read(&authority.certificate)?).content;
    for folder in plan.node_folders() {
        files::write_public(&out.join(folder).join("ca.crt"), &ca)?;
    }
    write_certificates(request, plan, out, &authority)
}

/// Replaces the certificates, and returns notes for the operator.
pub(super) fn renew(request: &Request, plan: &Plan) -> Outcome<String> {
    let authority = Authority::open(&request.out)?;
    let mut folders = plan.hosts.iter().map(|host| request.out.join(host));
    if let Some(missing) = folders.find(|folder| !folder.is_dir()) {
        return Err(format!(
            "{}: does not exist: name the machines as for the first run",
            missing.display()
        )
        .into());
    }
    write_certificates(request, plan, &request.out, &authority)
}

fn write_service_variables(request: &Request, plan: &Plan, out: &Path) -> Outcome<()> {
    let token = secret::generate();
    for (node, host) in (1..).zip(&plan.hosts) {
        files::create_folder(&out.join(host), PRIVATE_FOLDER_MODE)?;
        let variables = format!("RAFTMQ_NODE_ID={node}\nRAFTMQ_HTTP_BEARER_TOKEN={token}\n");
        files::write(&out.join(host).join("node.env"), &variables, SECRET_MODE)?;
    }
    let port = plan.node_port(HTTP_PORT);
    let urls = Vec::from_iter(
        plan.hosts
            .iter()
            .map(|host| format!("https://{host}:{port}")),
    )
    .join(",");
    let ca = std::path::absolute(out.join("ca.crt"))?;
    let ca = ca.to_string_lossy().replace('\'', r"'\''");
    let mut variables =
        format!("export RAFTMQ_URL={urls}\nexport RAFTMQ_TOKEN={token}\nexport RAFTMQ_CA='{ca}'\n");
    if request.tar || Platform::of_this_process() == Platform::Container {
        // The operator may see the folder under another path. bash and zsh know that of the file which they load.
        variables += r#"[ -e "$RAFTMQ_CA" ] || RAFTMQ_CA="$(cd "$(dirname "${BASH_SOURCE:-$0}")" && pwd)/ca.crt""#;
        variables += "\n";
    }
    Ok(files::write(&out.join("ctl.env"), &variables, SECRET_MODE)?)
}

/// The random suffix keeps two folders of the same name from sharing their containers and volumes.
fn compose_variables(request: &Request, plan: &Plan) -> String {
    let mut text = format!(
        "COMPOSE_PROJECT_NAME={}-{:08x}\n",
        plan.name,
        rand::random::<u32>()
    );
    text += &format!(
        "RAFTMQ_IMAGE={}\nAPI_SCHEME=https\nNODE_CONFIG=./site/config\nHAPROXY_CONFIG=./haproxy\n",
        request.image
    );
    for token in ["BEARER", "READ_ONLY"] {
        text += &format!("RAFTMQ_HTTP_{token}_TOKEN={}\n", secret::generate());
    }
    text += &format!("PROMETHEUS_PORT={}\n", plan.port(plan::PROMETHEUS_PORT));
    text += "# A roll-out lets HAProxy pass on the port of each listener, except these.\nPRIVATE_PORTS=\n";
    if plan.layout == Layout::ComposeOnEachMachine {
        text +=
            "# The machines, from node 1 on. cluster.sh carries a change into the other files.\n";
        text += &format!("NODE_HOSTS='{}'\n", plan.hosts.join(" "));
        text += "# With yes, a roll-out lets HAProxy take devices over IPv6, too.\nIPV6=no\n";
        text += "# Each machine's Docker, if it is not ssh://HOST: the name of a context, or an address such as ssh://USER@HOST.\n";
        for node in 1..=plan.hosts.len() {
            text += &format!("NODE{node}_DOCKER=\n");
        }
        return text;
    }
    for (name, usual) in [
        ("MQTT", plan::MQTT_PORT),
        ("MQTTS", plan::MQTTS_PORT),
        ("WEBSOCKET", plan::WEBSOCKET_PORT),
        ("HTTP", HTTP_PORT),
        ("NODE1_HTTP", HTTP_PORT + 1),
        ("NODE2_HTTP", HTTP_PORT + 2),
        ("NODE3_HTTP", HTTP_PORT + 3),
        ("STATISTICS", plan::STATISTICS_PORT),
    ] {
        text += &format!("{name}_PORT={}\n", plan.port(usual));
    }
    text + "API_CA=./site/config/ca.crt\n"
}

/// The names of the certificate for clients. The first is its common name.
fn names(request: &Request, plan: &Plan) -> Vec<String> {
    let mut names = [&request.names[..], &plan.hosts[..]].concat();
    names.extend(
        plan.load_balancers
            .iter()
            .map(|balancer| balancer.name.clone()),
    );
    names.extend(
        plan.shared_address
            .iter()
            .map(|shared| shared.address.to_string()),
    );
    names.extend(["localhost", "127.0.0.1"].map(String::from));
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

fn write_certificates(
    request: &Request,
    plan: &Plan,
    out: &Path,
    authority: &Authority,
) -> Outcome<String> {
    let folders = Vec::from_iter(plan.node_folders().iter().map(|folder| out.join(folder)));
    let days = |name: &str| {
        let mut former = folders.iter().map(|folder| folder.join(name));
        let own = former.find(|file| !authority.is_foreign(file));
        request.lifetime.days_for(&own.unwrap_or_default())
    };
    let server_days = days("server.crt");
    let node = authority.sign_for_nodes(days("node.crt"))?;
    let server = authority.sign_for_server(names(request, plan), server_days)?;
    let key_mode = if plan.layout == Layout::Systemd {
        SERVICE_KEY_MODE
    } else {
        PUBLIC_MODE
    };
    let mut notes = BTreeSet::new();
    if !authority.suits_small_devices() {
        notes.insert(LARGE_CURVE_NOTE.to_owned());
    }
    for folder in &folders {
        let mut renewed = vec![(folder.join("node.crt"), &node)];
        let for_clients = folder.join("server.crt");
        if authority.is_foreign(&for_clients) {
            notes.insert(foreign_note(&for_clients));
        } else {
            notes.extend(apple_note(server_days));
            renewed.push((for_clients, &server));
        }
        for (file, signed) in renewed {
            files::write(&file.with_extension("key"), &signed.key, key_mode)?;
            files::write_public(&file, &signed.certificate)?;
        }
    }
    Ok(String::from_iter(
        notes.iter().flat_map(|note| [note.trim_end(), "\n"]),
    ))
}
