//! `accounts`: the settings for all accounts, the forecast for required logins, and the audit trail.

use super::{Listing, Yes, changes, facts, given, import};
use crate::ctl::{
    Failure, Format,
    output::{Page, cells, count, nodes, or_empty, print, shown_time, table::Table, terminal},
    request::{Server, json, typed},
};
use clap::{Args, Subcommand};
use raftmq_api_types::{AuditRow, Defaults, ForgottenNames, LoginForecast, Policy, Word};
use serde_json::json as object;

pub const POLICY: &str = "/accounts";
const FORECAST: &str = "/accounts/forecast";
const FORGET_REMOVED: &str = "/accounts/forget_removed";
const PERMISSIONS: [&str; 2] = ["allow", "deny"];

/// The commands for all accounts.
#[derive(Debug, PartialEq, Subcommand)]
pub enum AccountsCommand {
    /// Show whether authentication is required, the defaults, and the number of users
    Status,
    /// List the connected clients that required authentication would refuse
    Forecast,
    /// Require a login of every client, and disconnect those without one
    #[command(
        after_help = "It prints the forecast first, and asks at a terminal if a client would be refused."
    )]
    Require(Yes),
    /// Stop requiring authentication: the settings and plugins of each node decide again
    Unrequire,
    /// Change the defaults for requests that no rule matches, or the anonymous group
    Set(Set),
    /// Free the names of removed users and tokens, which the cluster keeps to refuse their logins and imports
    ForgetRemoved(Forget),
    /// List who changed accounts and tokens, and when
    Audit(Listing),
    /// Import the users and rules of mosquitto or EMQX, or a CSV file of names
    #[command(
        after_help = "Nothing changes unless all files are good. After an interruption, run the same \
        command again.\n\nExamples:\n  \
        raftmq ctl accounts import devices.csv --role device --passwords passwords.csv\n  \
        raftmq ctl accounts import /etc/mosquitto/passwd /etc/mosquitto/acl\n  \
        raftmq ctl accounts import dynamic-security.json\n  \
        raftmq ctl accounts import emqx-users.csv --algorithm sha256 --salt-position suffix --role device"
    )]
    Import(import::Import),
}

/// The names to free.
#[derive(Debug, PartialEq, Args)]
pub struct Forget {
    /// Also those of users with a certificate. A certificate that is still valid then logs in again
    #[arg(long)]
    with_certificates: bool,
    /// Only count the names
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Yes,
}

/// Changes of the policy.
#[derive(Debug, PartialEq, Args)]
pub struct Set {
    /// The result for a PUBLISH that no rule of a role matches
    #[arg(long, value_name = "RESULT", value_parser = PERMISSIONS)]
    default_publish: Option<String>,
    /// The same for a SUBSCRIBE
    #[arg(long, value_name = "RESULT", value_parser = PERMISSIONS)]
    default_subscribe: Option<String>,
    /// The same for a delivery
    #[arg(long, value_name = "RESULT", value_parser = PERMISSIONS)]
    default_receive: Option<String>,
    /// The same for an UNSUBSCRIBE
    #[arg(long, value_name = "RESULT", value_parser = PERMISSIONS)]
    default_unsubscribe: Option<String>,
    /// The group with the roles for clients without a user name; '': none
    #[arg(long, value_name = "GROUP")]
    anonymous_group: Option<String>,
}

pub async fn perform(server: &Server, command: AccountsCommand) -> Result<(), Failure> {
    match command {
        AccountsCommand::Status => server.show_as(&server.get(POLICY).await?, status),
        AccountsCommand::Forecast => server.show_as(&server.get(FORECAST).await?, forecast),
        AccountsCommand::Require(consent) => require(server, &consent).await,
        AccountsCommand::Unrequire => {
            let body = object!({"require_login": false});
            let policy = json(&server.patch(POLICY, &body).await?)?;
            server.show_as(&policy, logins)
        }
        AccountsCommand::Set(set) => {
            let body = changes(object!({
                "anonymous_group": set.anonymous_group,
                "defaults": given(object!({
                    "publish": set.default_publish,
                    "subscribe": set.default_subscribe,
                    "receive": set.default_receive,
                    "unsubscribe": set.default_unsubscribe,
                })),
            }))?;
            server.show_as(&json(&server.patch(POLICY, &body).await?)?, status)
        }
        AccountsCommand::ForgetRemoved(forget) => forget_removed(server, &forget).await,
        AccountsCommand::Audit(listing) => server.show_rows(
            &listing.rows(server, "/accounts/audit", Vec::new()).await?,
            audit,
        ),
        AccountsCommand::Import(import) => {
            Box::pin(super::noting_first_user(
                server,
                import::run(server, &import),
            ))
            .await
        }
    }
}

async fn forget_removed(server: &Server, forget: &Forget) -> Result<(), Failure> {
    if !forget.dry_run && forget.consent.asks() {
        terminal::confirm(
            "Forget the names of removed users, and no longer refuse clients or imports for them?",
        )?;
    }
    let body = object!({"with_certificates": forget.with_certificates, "dry_run": forget.dry_run});
    let answer = json(&server.post(FORGET_REMOVED, &body).await?)?;
    server.show_as(&answer, |names: &ForgottenNames| {
        let verb = if names.dry_run {
            "Would forget"
        } else {
            "Forgot"
        };
        let text = format!("{verb} {}.\n", count(names.forgotten, "name", "names"));
        match names.kept {
            0 => text,
            kept => format!("{text}--with-certificates frees {kept} more.\n"),
        }
    })
}

async fn require(server: &Server, consent: &Yes) -> Result<(), Failure> {
    let answer = server.get(FORECAST).await?;
    let expected: LoginForecast = typed(&answer)?;
    let is_harmless = expected.count == 0 && expected.missing_nodes.is_empty();
    let asks = !is_harmless && consent.asks();
    if asks || server.format() == Format::Text {
        print(&forecast(&expected))?;
    }
    if asks {
        terminal::confirm("Require logins, and disconnect the clients without one?")?;
    }
    let mut policy = json(
        &server
            .patch(POLICY, &object!({"require_login": true}))
            .await?,
    )?;
    if let Some(fields) = policy.as_object_mut() {
        fields.insert("forecast".to_owned(), answer);
    }
    server.show_as(&policy, logins)
}

fn forecast(answer: &LoginForecast) -> String {
    let (refused, clients) = (answer.count, &answer.clients);
    let mut text = match refused {
        0 => "No connected client would be refused.\n".to_owned(),
        _ => {
            let mut table =
                Table::new(["clientid", "node", "username", "address", "listener"]).of_names();
            for it in clients {
                table.row(cells![
                    it.clientid,
                    it.node_id,
                    it.username,
                    it.ip_address,
                    it.listener
                ]);
            }
            let who = count(refused, "connected client has", "connected clients have");
            format!(
                "{who} no login and would be refused:\n\n{}\n",
                table.render()
            )
        }
    };
    if let more @ 1.. = refused.saturating_sub(clients.len() as u64) {
        text += &format!("{more} of them are not listed.\n");
    }
    let silent = Vec::from_iter(answer.missing_nodes.iter().map(|it| it.node_id));
    if !silent.is_empty() {
        text += &format!(
            "The clients of {} are unknown: there was no answer.\n",
            nodes(&silent)
        );
    }
    text
}

fn logins(policy: &Policy) -> String {
    let text = match policy.require_login {
        true => "Every client needs a login.",
        false if policy.require_login_by_setting == Some(true) => {
            "Every client needs a login, because the node has the setting mqtt.require_login."
        }
        false if policy.require_login_by_users == Some(true) => {
            "New connections need a login, because there are users. allow_anonymous and the anonymous group can \
             admit others."
        }
        false => {
            "Logins are not required: the settings and plugins of each node decide on clients that are not users."
        }
    };
    Page::of_terminal().paragraph("", text)
}

/// The defaults of a policy, as `publish deny, subscribe deny, ...`.
pub fn defaults(it: &Defaults) -> String {
    let [publish, subscribe, receive, unsubscribe] =
        [it.publish, it.subscribe, it.receive, it.unsubscribe]
            .map(|it| or_empty(it.map(Word::Known)));
    format!(
        "publish {publish}, subscribe {subscribe}, receive {receive}, unsubscribe {unsubscribe}"
    )
}

fn status(policy: &Policy) -> String {
    let facts = facts(&[
        ("Users", policy.counts.users.to_string()),
        ("Groups", policy.counts.groups.to_string()),
        ("Roles", policy.counts.roles.to_string()),
        ("Tokens", policy.counts.tokens.to_string()),
        ("Removed names", policy.counts.removed_names.to_string()),
        ("Defaults", defaults(&policy.defaults)),
        ("Anonymous group", or_empty(policy.anonymous_group.as_ref())),
    ]);
    format!("{}\n{facts}", logins(policy))
}

fn audit(entries: &[AuditRow]) -> String {
    let mut table = Table::new(["number", "at", "by", "from", "action"]).of_names();
    for it in entries {
        table.row(cells![
            it.number,
            shown_time(&it.at),
            it.by,
            it.from,
            it.action
        ]);
    }
    table.render()
}
