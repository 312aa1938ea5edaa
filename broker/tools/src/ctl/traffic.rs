//! `traffic`: the largest publishers and backlogs, also by role.

use super::{
    Failure,
    clients::time,
    output::{cells, table::Table},
    request::Server,
    streams::measures::{percent, shown_age, shown_size},
};
use raftmq_api_types::{NamedBacklog, RoleLoad, Traffic, TrafficPeriod};

pub async fn show(server: &Server) -> Result<(), Failure> {
    server.show_as(&server.get("/traffic").await?, |traffic: &Traffic| {
        let parts = [
            publishers("Publishers of the last minutes", &traffic.recent),
            publishers("Publishers of today and yesterday", &traffic.days),
            backlogs(&traffic.backlogs, &traffic.role_backlogs),
        ];
        parts.join("\n")
    })
}

fn publishers(heading: &str, period: &TrafficPeriod) -> String {
    if period.messages == 0 {
        return format!("{heading}: none\n");
    }
    let mut table = Table::new([
        "clientid", "username", "messages", "share", "size", "peak/s", "last",
    ])
    .of_names();
    for publisher in &period.publishers {
        table.row(cells![
            publisher.clientid,
            publisher.username,
            publisher.messages,
            format!("{} %", percent(publisher.messages, period.messages)),
            shown_size(publisher.bytes),
            publisher.peak_per_second,
            time(publisher.last_at_ms, "")
        ]);
    }
    let since = time(period.since_ms, "");
    let messages = period.messages;
    format!(
        "{heading}, {messages} messages since {since}:\n{}{}",
        table.render(),
        roles(&period.roles)
    )
}

fn backlogs(largest: &[NamedBacklog], of_roles: &[RoleLoad]) -> String {
    if largest.is_empty() {
        return "Backlogs: none\n".to_owned();
    }
    let mut table = Table::new(["clientid", "messages", "size", "oldest"]).of_names();
    for backlog in largest {
        let age = shown_age(backlog.oldest_age_ms / 1_000);
        table.row(cells![
            backlog.clientid,
            backlog.messages,
            shown_size(backlog.bytes),
            age
        ]);
    }
    format!("Backlogs:\n{}{}", table.render(), roles(of_roles))
}

fn roles(loads: &[RoleLoad]) -> String {
    /// `--json` has the others.
    const SHOWN_MAX: usize = 20;
    if loads.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["role", "messages", "size"]).of_names();
    for load in loads.iter().take(SHOWN_MAX) {
        table.row(cells![load.role, load.messages, shown_size(load.bytes)]);
    }
    format!("\n{}", table.render())
}
