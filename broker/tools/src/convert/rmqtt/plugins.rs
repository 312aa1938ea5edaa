//! Copies the files of RMQTT's active plugins, and takes the cluster and the HTTP address from them.

use super::keys::Keys;
use crate::convert::{
    document::Value,
    plan::{HTTP_PORT, Plan},
    report::{Place, Report},
    source,
};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};
use toml_edit::{
    DocumentMut, Item, KeyMut,
    visit_mut::{self, VisitMut},
};

const STARTUPS: &str = "plugins.default_startups";
const DISABLED: &str = "plugins.disabled_default_startups";
const ACL: &str = "rmqtt-acl";
const HTTP_API: &str = "rmqtt-http-api";

/// The plugins whose files work here.
const COPIED: [&str; 20] = [
    ACL,
    HTTP_API,
    "rmqtt-auth-file",
    "rmqtt-auth-http",
    "rmqtt-auth-jwt",
    "rmqtt-auto-subscription",
    "rmqtt-bridge-egress-kafka",
    "rmqtt-bridge-egress-mqtt",
    "rmqtt-bridge-egress-nats",
    "rmqtt-bridge-ingress-kafka",
    "rmqtt-bridge-ingress-mqtt",
    "rmqtt-bridge-ingress-nats",
    "rmqtt-flapping-detect",
    "rmqtt-message-storage",
    "rmqtt-p2p-messaging",
    "rmqtt-retainer",
    "rmqtt-shared-subscription",
    "rmqtt-sys-topic",
    "rmqtt-topic-rewrite",
    "rmqtt-web-hook",
];

/// Settings of plugins that name a file.
const PATHS: [&str; 9] = [
    "public_key",
    "root_cert",
    "root_certificates",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    "client_cert",
    "client_key",
    "password_file",
];

pub(super) fn convert(keys: &mut Keys<'_>, plan: &mut Plan) {
    let folder = folder(keys, &plan.source);
    let mut active = keys.list(STARTUPS);
    if !keys.list(DISABLED).iter().any(|name| name == ACL) {
        active.push(ACL.to_owned());
    }
    active.sort();
    active.dedup();
    if !active.iter().any(|name| name == ACL) {
        plan.plugin(ACL).section("").set(
            "rules",
            Value::Toml(r#"[["allow", "all", "pubsub"]]"#.to_owned()),
        );
        keys.look(
            DISABLED,
            "rmqtt-acl allows all topics. A client with a user name needs a login plugin, or a rule for \"connect\"",
        );
    }
    for name in &active {
        let file = folder
            .as_ref()
            .map(|folder| folder.join(format!("{name}.toml")));
        let file = file.filter(|file| file.try_exists().unwrap_or(true));
        match name.as_str() {
            name if COPIED.contains(&name) => {
                plan.startups.push(name.to_owned());
                keys.report.taken(format!("plugin: {name}"));
                if let Some(file) = file {
                    copy(name, &file, plan, keys.report);
                }
            }
            "rmqtt-cluster-raft" | "rmqtt-cluster-broadcast" => match file {
                Some(file) => cluster(&file, plan, keys.report),
                None => keys.stop(
                    STARTUPS,
                    &format!("{name} has no file. With --force, the node is alone"),
                ),
            },
            "rmqtt-counter" | "rmqtt-session-storage" => keys.note(
                STARTUPS,
                &format!("every node does the work of {name}. Stored data is not read"),
            ),
            "rmqtt-bridge-origin" => {
                keys.look(STARTUPS, &format!("RaftMQ has no {name}. It is left out"))
            }
            _ => keys.stop(
                STARTUPS,
                &format!("RaftMQ has no {name}. With --force, it is left out"),
            ),
        }
    }
    if plan.main.section("[http]").is_empty() {
        plan.protect_http_api();
    }
    let files = folder.and_then(|folder| source::entries(&folder).ok());
    for file in files.unwrap_or_default() {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if name
            .strip_suffix(".toml")
            .is_some_and(|name| active.iter().all(|known| known != name))
        {
            keys.report.note(
                &Place::file(&file),
                "it is not copied, because plugins.default_startups does not name its plugin",
            );
        }
    }
}

fn folder(keys: &mut Keys<'_>, main: &Path) -> Option<PathBuf> {
    let key = "plugins.dir";
    let (place, written) = (keys.place(key), keys.text(key));
    if let Some(found) = source::search(
        main,
        written.as_deref().unwrap_or("plugins"),
        &place,
        keys.report,
    ) {
        return Some(found);
    }
    let usual = ["plugins", "rmqtt-plugins"]
        .into_iter()
        .map(|name| main.with_file_name(name))
        .find(|folder| folder.is_dir());
    match &usual {
        Some(found) => keys.look(
            key,
            &format!("it does not exist, so {} is used", found.display()),
        ),
        None => keys.stop(
            key,
            "it does not exist. With --force, all plugins have their defaults, also the access rules",
        ),
    }
    usual
}

fn copy(name: &str, file: &Path, plan: &mut Plan, report: &mut Report) {
    let Some(text) = report.or_stop(&Place::file(file), source::text(file)) else {
        return;
    };
    let mut keys = Keys::read(file, &text, report);
    let target = format!("plugins/{name}.toml");
    let Ok(Ok(mut document)) =
        raftmq_config::check_nesting(&text).map(|()| text.parse::<DocumentMut>())
    else {
        // The node refuses to start with this file. Without it, the plugin would have its defaults.
        plan.file(target, text.into_bytes());
        return;
    };
    if document.remove("http_acl_req").is_some() {
        keys.stop(
            "http_acl_req.url",
            "RaftMQ asks no server about each topic. Let the server send the rules with the \
             login. With --force, only rmqtt-acl decides",
        );
    }
    if name == HTTP_API {
        // In the main file, each node can have its own port.
        document.remove("http_laddr");
        let address = keys.take("http_laddr", "an IP address with a port", |text| {
            text.parse::<SocketAddr>().ok()
        });
        let address = address.unwrap_or(SocketAddr::from(([0, 0, 0, 0], HTTP_PORT)));
        plan.main
            .section("[http]")
            .set("addr", Value::Address(address));
        if !address.ip().is_loopback() && !document.contains_key("http_bearer_token") {
            keys.look(
                "http_laddr",
                "the HTTP API is open to the network without a token, as in RMQTT. Set http.bearer_token",
            );
        }
    }
    let mut paths = AbsolutePaths {
        main: &plan.source,
        place: Place::file(file),
        report,
    };
    paths.visit_document_mut(&mut document);
    plan.file(target, document.to_string().into_bytes());
}

/// Makes the paths in a plugin's file independent of the working directory. The final check reports missing files.
struct AbsolutePaths<'a> {
    main: &'a Path,
    place: Place,
    report: &'a mut Report,
}

impl VisitMut for AbsolutePaths<'_> {
    fn visit_table_like_kv_mut(&mut self, key: KeyMut<'_>, item: &mut Item) {
        let written = item
            .as_str()
            .filter(|text| PATHS.contains(&key.get()) && !text.is_empty());
        match written.and_then(|text| source::search(self.main, text, &self.place, self.report)) {
            Some(path) => {
                self.report
                    .note(&self.place, format!("every node reads {}", path.display()));
                *item = toml_edit::value(path.display().to_string());
            }
            None => visit_mut::visit_table_like_kv_mut(self, key, item),
        }
    }
}

fn cluster(file: &Path, plan: &mut Plan, report: &mut Report) {
    let Some(text) = report.or_stop(&Place::file(file), source::text(file)) else {
        return;
    };
    let mut keys = Keys::read(file, &text, report);
    let key = "node_grpc_addrs";
    let peers = keys.list(key);
    if peers.is_empty() {
        keys.stop(key, "it names no node. With --force, the node is alone");
        return;
    }
    plan.main
        .section("[cluster]")
        .set("peers", Value::list(&peers));
    keys.look(
        key,
        &format!(
            "each node needs its own files. Convert on each one, or all at once with --nodes {}",
            peers.join(",")
        ),
    );
    for other in keys.left() {
        keys.note(
            &other,
            "the nodes use one port, and the timing of [cluster]",
        );
    }
    report.taken(format!("cluster: {}", file.display()));
}
