//! Converts the HTTP backend of the plugin mosquitto-go-auth into `rmqtt-auth-http.toml`.

use super::{
    listeners::Listener,
    scopes::{Scope, Scopes},
    sources::file_of,
    tls::Identity,
};
use crate::convert::{Request, document::Section, plan::Plan, report::Report};

/// go-auth's default for `acl_cache_seconds`.
const CACHE_SECONDS: u64 = 30;

/// The plugin, if its HTTP server alone decides on all listeners. `rmqtt-auth-http` has one server for the whole node.
pub(super) fn sole_source<'s>(scopes: &'s Scopes, listeners: &[Listener<'_>]) -> Option<&'s Scope> {
    let [plugin] = &scopes.plugins[..] else {
        return None;
    };
    let decides = |listener: &Listener<'_>| {
        let security = scopes.security_of(listener.scope);
        scopes.general.plugins.len() + listener.scope.plugins.len() > 0
            && !security.has("password_file")
            && !security.has("acl_file")
            && listener.identity == Identity::Connect
    };
    let is_sole = file_of(plugin.lines.first()?)
        .replace('_', "-")
        .contains("go-auth")
        && plugin.text("auth_opt_backends") == Some("http")
        && is_registered(plugin, "user")
        && is_registered(plugin, "acl")
        && listeners.iter().all(decides);
    is_sole.then_some(plugin)
}

fn is_registered(plugin: &Scope, check: &str) -> bool {
    let checks = plugin.text("auth_opt_http_register");
    checks.is_none_or(|checks| checks.split(',').any(|own| own.trim() == check))
}

pub(super) fn convert(plugin: &Scope, request: &Request, plan: &mut Plan, report: &mut Report) {
    plan.mqtt().explain(
        "allow_anonymous",
        false,
        "go-auth serves no client without a user name.",
    );
    let file = plan.plugin("rmqtt-auth-http").section("");
    file.set("dialect", "go-auth");
    file.offer("response_mode", plugin.text("auth_opt_http_response_mode"));
    file.offer(
        "http_timeout",
        plugin
            .limit("auth_opt_http_timeout")
            .map(|seconds| format!("{seconds}s")),
    );
    file.offer(
        "http_headers.user-agent",
        plugin.text("auth_opt_http_user_agent"),
    );
    if plugin.on("auth_opt_cache").is_some() {
        let seconds = plugin
            .number("auth_opt_acl_cache_seconds")
            .unwrap_or(CACHE_SECONDS);
        file.set("acl_cache_time", format!("{seconds}s"));
    }
    add_requests(plugin, file, report);
    report_differences(plugin, request, report);
    report.taken("logins and access rules: the HTTP server of go-auth".to_owned());
}

fn add_requests(plugin: &Scope, file: &mut Section, report: &mut Report) {
    let mut needed = |option: &'static str| {
        if !plugin.has(option) {
            plugin.lines[0].stop(
                report,
                &format!("{option} is missing, which go-auth refuses, too"),
            );
        }
        plugin.text(option)
    };
    let scheme = plugin
        .on("auth_opt_http_with_tls")
        .map_or("http", |_| "https");
    let server = needed("auth_opt_http_host").zip(needed("auth_opt_http_port"));
    let mut requests = vec![
        ("http_auth_req", needed("auth_opt_http_getuser_uri")),
        ("http_acl_req", needed("auth_opt_http_aclcheck_uri")),
    ];
    if is_registered(plugin, "superuser") && plugin.on("auth_opt_disable_superuser").is_none() {
        requests.extend(
            plugin
                .text("auth_opt_http_superuser_uri")
                .map(|path| ("http_super_req", Some(path))),
        );
    }
    let is_form = plugin.text("auth_opt_http_params_mode") == Some("form");
    let method = plugin
        .text("auth_opt_http_method")
        .filter(|method| !is_form && ["GET", "PUT"].contains(method));
    for (request, path) in requests {
        // No node starts with an empty URL, whereas a guessed one could answer 200 to everything.
        let url = server
            .zip(path)
            .map(|((host, port), path)| format!("{scheme}://{host}:{port}{path}"));
        file.set(&format!("{request}.url"), url.unwrap_or_default());
        file.set(
            &format!("{request}.method"),
            method.unwrap_or("POST").to_lowercase(),
        );
        file.offer(
            &format!("{request}.headers.content-type"),
            is_form.then_some("application/x-www-form-urlencoded"),
        );
    }
}

fn report_differences(plugin: &Scope, request: &Request, report: &mut Report) {
    if let Some(line) = plugin.get("auth_opt_http_aclcheck_uri") {
        let difference = "go-auth asks about each delivery (acc 1). RaftMQ asks once, about the filter of the \
            subscription. So the server cannot deny a topic within a filter that it allows, and it must allow acc 1 for \
            the filter itself, such as devices/+/up";
        match request.no_delivery_checks {
            true => line.look(report, difference),
            false => line.stop(
                report,
                &format!(
                    "{difference}. If that suits the server, convert with --no-delivery-checks"
                ),
            ),
        }
    }
    if let Some(line) = plugin.on("auth_opt_http_with_tls")
        && plugin.on("auth_opt_http_verify_peer").is_none()
    {
        line.look(report, "RaftMQ verifies the server's certificate. Name a private CA as tls_ca in rmqtt-auth-http.toml");
    }
    let flags =
        ["auth_opt_check_prefix", "auth_opt_use_clientid_as_username"].map(|name| plugin.on(name));
    for line in plugin
        .all("auth_opt_http_*")
        .chain(flags.into_iter().flatten())
    {
        line.stop(
            report,
            "this option cannot be converted. With --force, it is left out",
        );
    }
}
