//! Converts `mosquitto.conf` and the files that it names, with the meaning that they have in mosquitto 2.0 and 2.1.
//!
//! | module | concern |
//! | --- | --- |
//! | `directives` | every directive, with its scope and its kind of value |
//! | `syntax`, `scopes` | reads one line; assigns the lines to listeners and bridges |
//! | `general` | limits, sessions and the log |
//! | `listeners`, `endpoint`, `tls` | listeners, their addresses and their certificates |
//! | `sources` | the files and plugins that decide on access to a listener |
//! | `security` | the users and rules of each listener |
//! | `acl_file`, `dynamic_security`, `rules` | the two kinds of access rules, and the list that they become |
//! | `go_auth` | an HTTP server in the place of users and rules |
//! | `bridges` | bridges |

pub(crate) mod acl_file;
mod bridges;
mod directives;
pub(crate) mod dynamic_security;
mod endpoint;
mod general;
mod go_auth;
pub(crate) mod keys;
mod listeners;
pub(crate) mod rules;
mod scopes;
mod security;
mod sources;
pub(crate) mod syntax;
mod tls;

use super::{Request, plan::Plan, report::Report};

pub(super) fn convert(request: &Request, text: &str, report: &mut Report) -> Plan {
    let file = &request.file;
    let scopes = scopes::Scopes::read(file, text, report);
    let mut plan = Plan::new(file);
    plan.startups = ["rmqtt-retainer", "rmqtt-shared-subscription"]
        .map(str::to_owned)
        .into();
    plan.main.section("[node]").set("compatibility", "off");
    plan.protect_http_api();
    let mut listeners = listeners::convert(&scopes, &mut plan, report);
    match go_auth::sole_source(&scopes, &listeners) {
        Some(plugin) => go_auth::convert(plugin, request, &mut plan, report),
        None => security::convert(&scopes, &mut listeners, &mut plan, report),
    }
    listeners::add_to_plan(listeners, &mut plan, report);
    general::convert(&scopes.general, &mut plan, report);
    bridges::convert(&scopes, &mut plan, report);
    let mut loaded = scopes.plugins.iter().filter_map(|it| it.lines.first());
    if loaded.any(sources::is_sparkplug) {
        plan.startups.push("raftmq-sparkplug".to_owned());
    }
    plan
}
