//! Converts the users and access rules of all listeners, or of each one.
//!
//! A source of users or rules that cannot be read counts as empty, so `--force` locks clients out and lets none in.

use super::{
    acl_file,
    dynamic_security::{self, Users},
    listeners::Listener,
    rules::Rules,
    scopes::{Scope, Scopes},
    syntax::Line,
    tls::Identity,
};
use crate::convert::{
    document::Value,
    plan::Plan,
    report::{Place, Report},
    source,
};
use raftmq_config::quoted;
use raftmq_plugins::passwords::Passwords;
use std::path::Path;

const LOGINS: &str = "rmqtt-auth-file";

pub(super) fn convert(
    scopes: &Scopes,
    listeners: &mut [Listener<'_>],
    plan: &mut Plan,
    report: &mut Report,
) {
    let mut rules = Rules::default();
    let anonymous = |scope: &Scope| {
        scope
            .flag("allow_anonymous")
            .unwrap_or(scopes.is_local_only())
    };
    plan.mqtt()
        .set("allow_anonymous", anonymous(&scopes.general));
    let mut has_logins = false;
    if !scopes.is_per_listener()
        && let Some(users) = users_and_rules(&scopes.general, &plan.source, &mut rules, report)
    {
        add_users(users, None, plan, report);
        has_logins = true;
    }
    for listener in listeners {
        let scope = scopes.security_of(listener.scope);
        rules.listener = Some(listener.name.clone());
        let mut users = None;
        if scopes.is_per_listener() {
            listener.settings.set("allow_anonymous", anonymous(scope));
            users = users_and_rules(scope, &plan.source, &mut rules, report);
        }
        if listener.identity == Identity::Connect && !anonymous(scope) {
            if !scope.has("allow_anonymous") {
                remark_on_default(scopes, listener, report);
            }
            if users.is_none() && !has_logins {
                report.look(
                    &listener.place,
                    "no client can log in, because there is no password_file. Add users to the \
                     empty one with raftmq passwd",
                );
                users = Some(Users::default());
            }
        }
        match users {
            Some(users) => add_users(
                users,
                scopes.is_per_listener().then_some(listener.name.as_str()),
                plan,
                report,
            ),
            None if scopes.is_per_listener() => listener.settings.explain(
                "check_logins",
                false,
                "This listener has no password file.",
            ),
            None => {}
        }
        if listener.identity == Identity::Unavailable {
            listener.settings.explain(
                "check_logins",
                false,
                "A rule in rmqtt-acl.toml refuses every client.",
            );
            rules.add("deny", "", "connect", &[]);
        }
    }
    if let Some(rules) = rules.finish() {
        let file = plan.plugin("rmqtt-acl").section("");
        file.explain(
            "drop_denied_wills",
            true,
            "A client with a denied will can connect, as in mosquitto.",
        );
        file.explain(
            "rules",
            rules,
            "The first matching rule decides. \"pubrecv\" is \"publish\" and \"receive\".",
        );
    }
}

fn remark_on_default(scopes: &Scopes, listener: &Listener<'_>, report: &mut Report) {
    let others = match scopes.is_per_listener() && !listener.scope.has("listener") {
        true => "mosquitto 2.0 admits them on this listener, against its manual",
        false => "So does mosquitto 2, but 1.x could admit them",
    };
    report.look(
        &listener.place,
        format!("allow_anonymous is not set, so the listener refuses anonymous clients. {others}"),
    );
}

/// Returns `None` if nothing checks passwords.
fn users_and_rules(
    scope: &Scope,
    main: &Path,
    rules: &mut Rules,
    report: &mut Report,
) -> Option<Users> {
    if scope.has("plugin") {
        return Some(of_plugins(scope, main, rules, report));
    }
    if let Some(line) = scope
        .get("plugin_opt_config_file")
        .or(scope.get("plugin_opt_*"))
    {
        line.stop(
            report,
            "there is no plugin line, which mosquitto refuses, too",
        );
    }
    of_files(scope, main, rules, report)
}

fn of_files(scope: &Scope, main: &Path, rules: &mut Rules, report: &mut Report) -> Option<Users> {
    if let Some(line) = scope.get("acl_file") {
        if let Some((path, text)) = line.read_file(main, report) {
            acl_file::convert(&path, &text, rules, report);
        }
        rules.add("deny", "", "pubrecv", &[]);
    }
    let passwords = password_file(scope.get("password_file")?, main, report);
    Some(Users {
        passwords: passwords.unwrap_or_default(),
        client_ids: Vec::new(),
    })
}

fn password_file(line: &Line, main: &Path, report: &mut Report) -> Option<Vec<u8>> {
    let path = line.locate(main, report)?;
    let bytes = report.or_stop(&line.place, source::bytes(&path))?;
    let passwords = report.or_stop(&line.place, Passwords::read(&path))?;
    report.taken(format!(
        "users ({}): a copy of {}",
        passwords.len(),
        path.display()
    ));
    Some(bytes)
}

fn of_plugins(scope: &Scope, main: &Path, rules: &mut Rules, report: &mut Report) -> Users {
    let mut dynamic = None;
    for line in scope.all("plugin") {
        match line.value.contains("dynamic_security") && dynamic.is_none() {
            true => dynamic = Some(line),
            false => line.stop(
                report,
                "RaftMQ cannot load plugins of mosquitto. rmqtt-auth-http or rmqtt-auth-jwt may \
                 replace it. With --force, its users and rules are missing",
            ),
        }
    }
    let Some(dynamic) = dynamic else {
        if !scope.has("acl_file") {
            rules.comment("In the place of the rules of mosquitto's plugin.");
            rules.add("deny", "", "pubrecv", &[]);
        }
        return of_files(scope, main, rules, report).unwrap_or_default();
    };
    for line in scope.all("password_file").chain(scope.all("acl_file")) {
        line.stop(
            report,
            "it cannot be combined with dynamic security. With --force, it is left out",
        );
    }
    let config = scope.get("plugin_opt_config_file");
    if config.is_none() {
        dynamic.stop(report, "plugin_opt_config_file is missing");
    }
    let file = config.and_then(|line| line.read_file(main, report));
    let users = file.map(|(path, text)| dynamic_security::convert(&path, &text, rules, report));
    rules.add("deny", "", "subscribe", &[]);
    rules.add("deny", "", "pubrecv", &[]);
    users.unwrap_or_default()
}

/// Adds the password file of one listener, or of all.
fn add_users(users: Users, listener: Option<&str>, plan: &mut Plan, report: &mut Report) {
    let (header, key, name) = match listener {
        Some(name) => ("[listeners]", name, format!("passwords-{name}")),
        None => ("", "password_file", "passwords".to_owned()),
    };
    let place = Place::file(&plan.source);
    let path = plan.file(name, users.passwords);
    let logins = plan.plugin(LOGINS);
    logins.section(header).set(key, path);
    let client_ids = logins.section("[client_ids]");
    for (user, id) in users.client_ids {
        let (key, id) = (quoted(&user), Value::from(id));
        if client_ids.get(&key).is_some_and(|other| *other != id) {
            report.stop(
                &place,
                format!("the user {key} can have only one clientid for all listeners"),
            );
        }
        client_ids.set(&key, id);
    }
}
