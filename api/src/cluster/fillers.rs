//! Adds to each finding about a backlog the publishers that fill it, and the command that slows them. That reads
//! messages, so it is no rule of the doctor.

use std::collections::HashMap;
use std::time::Duration;

use raftmq_mqtt::text::shell_word;
use raftmq_telemetry::platform::Platform;

use super::doctor::{Finding, as_typed_on, naming};
use crate::api::Api;
use crate::node::TrafficReply;
use crate::replicated::fillers::{Backlogged, DEFAULT_PUBLISHER, Filler};

/// The most findings that get names.
const FINDINGS_MAX: usize = 8;
/// A slow disk or node must not hold up the doctor.
const TIMEOUT: Duration = Duration::from_secs(1);

fn backlogged(finding: &Finding) -> Option<Backlogged<'_>> {
    let text = |key: &str| finding.evidence.get(key)?.as_str();
    match finding.code {
        "backlog_at_risk" | "session_queue_nearly_full" => {
            text("client_id").map(Backlogged::Session)
        }
        "stream_full" | "stream_reader_at_risk" => text("stream").map(Backlogged::Stream),
        "connector_full" | "connector_at_risk" | "connector_behind" => {
            text("connector").map(Backlogged::Connector)
        }
        "consumer_falls_behind" => match (text("kind")?, text("source")?) {
            ("connector", _) => text("name").map(Backlogged::Connector),
            (_, "") => text("name").map(Backlogged::Session),
            (_, stream) => Some(Backlogged::Stream(stream)),
        },
        _ => None,
    }
}

pub(super) async fn name_in(findings: &mut [Finding], api: &Api, platform: Platform) {
    advise_on_floods(findings, api, platform);
    let mut named = Vec::new();
    let sampling = async {
        let about_backlogs = findings
            .iter_mut()
            .filter(|finding| backlogged(finding).is_some());
        for finding in Vec::from_iter(about_backlogs.take(FINDINGS_MAX)) {
            let Some(backlogged) = backlogged(finding) else {
                continue;
            };
            let fillers = api.replicated().fillers(backlogged).await;
            named.push((finding, fillers));
        }
    };
    let _ = tokio::time::timeout(TIMEOUT, sampling).await;
    let largest = named
        .iter_mut()
        .filter_map(|(_, fillers)| fillers.first_mut());
    let without_user = Vec::from_iter(largest.filter(|filler| filler.username.is_none()));
    if !without_user.is_empty() {
        let users = users_of_publishers(api).await;
        for filler in without_user {
            filler.username = users.get(&filler.client_id).cloned();
        }
    }
    for (finding, fillers) in named {
        add(finding, &fillers, api, platform);
    }
}

/// The user name of each large publisher of the last days. Only the nodes that it was connected to know it.
async fn users_of_publishers(api: &Api) -> HashMap<String, String> {
    let answers = api.ask_all(|node| {
        Box::pin(async move {
            let answer = tokio::time::timeout(TIMEOUT, node.traffic()).await;
            answer.unwrap_or_else(|_| Ok(TrafficReply::default()))
        })
    });
    let periods = answers
        .await
        .into_iter()
        .filter_map(|(_, answer)| answer.ok()?.days);
    periods
        .flat_map(|period| period.publishers)
        .map(|publisher| (publisher.client_id, publisher.username))
        .collect()
}

fn add(finding: &mut Finding, fillers: &[Filler], api: &Api, platform: Platform) {
    let Some(largest) = fillers.first() else {
        return;
    };
    let parts = fillers
        .iter()
        .map(|filler| format!("{:?} ({} %)", filler.client_id, filler.percent));
    finding.message += &format!(
        " The messages come from {}.",
        naming::list(&Vec::from_iter(parts))
    );
    let client_ids = Vec::from_iter(fillers.iter().map(|filler| filler.client_id.as_str()));
    finding.evidence.insert("publishers", client_ids.into());
    if largest.client_id == DEFAULT_PUBLISHER {
        // No ban and no limit of a listener slows it.
        finding.message += &format!(" {DEFAULT_PUBLISHER:?} stands for callers of the HTTP API.");
        return;
    }
    let slowing = slowing(api, &largest.client_id, largest.username.as_deref());
    finding.fix = format!("{}. {}", as_typed_on(platform, slowing), finding.fix);
}

/// The advice for a publisher that sends too much, without its full stop.
fn slowing(api: &Api, client_id: &str, username: Option<&str>) -> String {
    let accounts = api.replicated().accounts();
    let permissions = match username {
        None => None,
        Some("") => accounts.anonymous_permissions(),
        Some(name) => accounts.permissions(name),
    };
    let role = permissions
        .as_ref()
        .and_then(|permissions| permissions.role_names().next());
    match role {
        Some(role) => format!(
            "If {client_id:?} sends too much, limit each user of its role with 'raftmq ctl role set {} --messages-per-second NUMBER'",
            shell_word(role)
        ),
        None => format!(
            "If {client_id:?} sends too much, limit its listener with max_messages_per_second, or stop it with \
             'raftmq ctl ban clientid {}'",
            shell_word(client_id)
        ),
    }
}

/// Gives the findings about a flood their remedy, which depends on the accounts.
fn advise_on_floods(findings: &mut [Finding], api: &Api, platform: Platform) {
    for finding in findings
        .iter_mut()
        .filter(|finding| finding.code == "publisher_dominates")
    {
        let text = |key: &str| finding.evidence.get(key).and_then(|value| value.as_str());
        let slowing = slowing(api, text("client_id").unwrap_or_default(), text("username"));
        finding.fix = format!("{}. {}", as_typed_on(platform, slowing), finding.fix);
    }
}
