//! Copies the files of RMQTT's active plugins, and takes the HTTP address from them.

use super::{keys::Keys, rules, translated};
use crate::convert::{
    document::Value,
    plan::{HTTP_PORT, Plan},
    report::{Place, Report},
    source,
};
use raftmq_plugins::{Counterpart, PATH_SETTINGS};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};
use toml_edit::{
    DocumentMut, Item, KeyMut,
    visit_mut::{self, VisitMut},
};

const DIR: &str = "plugins.dir";
const STARTUPS: &str = "plugins.default_startups";
const DISABLED: &str = "plugins.disabled_default_startups";
const ACL: &str = "rmqtt-acl";
const AUTO_SUBSCRIPTION: &str = "rmqtt-auto-subscription";
const HTTP_API: &str = "rmqtt-http-api";
const RETAINER: &str = "rmqtt-retainer";

pub(super) fn convert(keys: &mut Keys<'_>, plan: &mut Plan) {
    let folder = folder(keys, &plan.source);
    let mut active = keys.list(STARTUPS);
    let disabled = keys.list(DISABLED);
    // RMQTT starts these although its list does not name them.
    let implied = [ACL, HTTP_API].map(str::to_owned).into_iter();
    active.extend(implied.filter(|name| !disabled.contains(name)));
    active.sort();
    active.dedup();
    if !active.iter().any(|name| name == ACL) {
        plan.startups.push(ACL.to_owned());
        plan.file(
            rules::RULES_FILE.to_owned(),
            b"rules = [[\"allow\", \"all\", \"pubsub\"]]\n".to_vec(),
        );
        keys.look(
            DISABLED,
            "rmqtt-acl allows all topics. A client with a user name needs an authentication plugin, or a rule for \"connect\"",
        );
    }
    for name in &active {
        let file = folder
            .as_ref()
            .map(|folder| folder.join(format!("{name}.toml")));
        let file = file.filter(|file| file.try_exists().unwrap_or(true));
        if let Some(file) = &file {
            source::name_if_outside(&plan.source, file, &keys.place(DIR), keys.report);
        }
        convert_one(name, file.as_deref(), keys, plan);
    }
    if active.iter().any(|name| name == AUTO_SUBSCRIPTION) {
        keys.look(
            STARTUPS,
            "each client gets the automatic subscriptions. RMQTT leaves out those that rmqtt-acl or http_acl_req denies",
        );
    }
    if !active.iter().any(|name| name == RETAINER) {
        plan.main.section("[plugins]").explain(
            "disabled_default_startups",
            Value::list(&[RETAINER.to_owned()]),
            "As in RMQTT without this plugin, a message with RETAIN is delivered, but not stored.",
        );
    }
    if plan.main.section("[http]").is_empty() {
        plan.protect_http_api();
        if active.iter().any(|name| name == HTTP_API) {
            keys.look(
                HTTP_API,
                "it has no file, so RMQTT's API is open to the network. Here it is at 127.0.0.1 (http.addr), and needs http.bearer_token",
            );
        }
    }
    if let Some(folder) = folder {
        report_inactive(&folder, &active, keys.report);
    }
}

fn convert_one(name: &str, file: Option<&Path>, keys: &mut Keys<'_>, plan: &mut Plan) {
    if let Some(translate) = translated::translator(name) {
        let text =
            file.and_then(|file| keys.report.or_stop(&Place::file(file), source::text(file)));
        let mut own = Keys::read(
            file.unwrap_or(&plan.source),
            &text.unwrap_or_default(),
            keys.report,
        );
        return translate(&mut own, plan);
    }
    match Counterpart::of(name) {
        Some(Counterpart::Same) => {
            plan.startups.push(name.to_owned());
            keys.report.taken(format!("plugin: {name}"));
            if let Some(file) = file {
                copy(name, file, plan, keys.report);
            }
        }
        Some(Counterpart::BuiltIn(instead)) => keys.note(
            STARTUPS,
            &format!("every node does the work of {name}: {instead}. Stored data is not read"),
        ),
        Some(Counterpart::Dispensable(instead)) => {
            keys.look(STARTUPS, &format!("{name} is left out: {instead}"))
        }
        Some(Counterpart::Renamed(_) | Counterpart::NoConnector(_)) | None => keys.stop(
            STARTUPS,
            &format!("RaftMQ has no {name}. With --force, it is left out"),
        ),
    }
}

fn report_inactive(folder: &Path, active: &[String], report: &mut Report) {
    let files = source::entries(folder).unwrap_or_default();
    let inactive: Vec<_> = files
        .iter()
        .filter_map(|file| file.file_name()?.to_str()?.strip_suffix(".toml"))
        .filter(|name| active.iter().all(|known| known != name))
        .collect();
    if !inactive.is_empty() {
        report.note(
            &Place::file(folder),
            format!(
                "the files of inactive plugins are not copied: {}",
                inactive.join(", ")
            ),
        );
    }
}

fn folder(keys: &mut Keys<'_>, main: &Path) -> Option<PathBuf> {
    let (place, written) = (keys.place(DIR), keys.text(DIR));
    let usual = ["plugins", "rmqtt-plugins"]
        .into_iter()
        .map(|name| main.with_file_name(name))
        .find(|folder| folder.is_dir());
    if let Some(found) = source::search(
        main,
        written.as_deref().unwrap_or("plugins"),
        &place,
        keys.report,
    ) {
        if let Some(usual) = usual.and_then(|usual| std::path::absolute(usual).ok()) {
            source::stop_if_ambiguous(main, &found, &usual, &place, keys.report);
        }
        return Some(found);
    }
    match &usual {
        Some(found) => keys.look(
            DIR,
            &format!("it does not exist, so {} is used", found.display()),
        ),
        None => keys.stop(
            DIR,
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
                "without a token, the HTTP API serves only its own machine. Set http.bearer_token, or http.allow_without_token = true as in RMQTT",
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
            .filter(|text| PATH_SETTINGS.contains(&key.get()) && !text.is_empty());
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
