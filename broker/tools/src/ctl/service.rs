//! Whether the cluster serves clients. In an outage each command says so first.

use super::{
    Command, Failure, Format,
    output::note,
    request::{Server, Verb, error_of, json, typed},
};
use raftmq_api_types::Overview;
use std::time::Duration;

const MORE: &str = "'raftmq ctl doctor' says more.";
const NOT_READY: u16 = 503;
/// Timeout for fetching the details of an outage. The command itself still has to run.
const PATIENCE: Duration = Duration::from_secs(8);

/// Says on standard error that the cluster is out of service, unless the command itself says so first.
///
/// # Errors
/// The node does not answer at all.
pub async fn warn_of_outage(server: &Server, command: &Command) -> Result<(), Failure> {
    let says_so = matches!(
        command,
        Command::Doctor(_) | Command::Cluster(_) | Command::Top(_)
    );
    if says_so && server.format() == Format::Text {
        return Ok(());
    }
    if let Some(outage) = outage(server).await? {
        note(&outage);
    }
    Ok(())
}

/// Describes the outage and its remedy, or returns `None` if the cluster serves.
///
/// If the target node is ready, this costs one request, which involves no other node.
///
/// # Errors
/// The node does not answer at all.
pub async fn outage(server: &Server) -> Result<Option<String>, Failure> {
    let ready = server.probe("/ready").await?;
    if ready.status != NOT_READY {
        return Ok(None);
    }
    let overview = async { json(&server.ask(Verb::Get, "/cluster").await?) };
    Ok(match tokio::time::timeout(PATIENCE, overview).await {
        Ok(Ok(cluster)) => typed(&cluster).ok().and_then(|it| told(&it)),
        // The command fails as well, and says why.
        Ok(Err(_)) => None,
        Err(_) => {
            let answer = json(&ready).unwrap_or_default();
            let reason = Some(error_of(&answer).message).filter(|it| !it.is_empty());
            let reason = reason.unwrap_or("no reason is given");
            Some(format!("The asked node does not serve clients: {reason}"))
        }
    })
}

fn told(cluster: &Overview<'_>) -> Option<String> {
    let service = &cluster.service;
    if service.available {
        return None;
    }
    let text = &service.text;
    Some(match &service.remedy {
        Some(remedy) => format!("{text} {remedy} {MORE}"),
        None => format!("{text} {MORE}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    #[test]
    fn an_outage_is_reported_with_its_remedy() {
        let text = "Out of service: 1 of 3 nodes runs, 2 are needed.";
        let remedy = "Start nodes 2 and 3.";
        let mut cluster = json!({"service": {"available": false, "text": text, "remedy": remedy}});
        let expected = "Out of service: 1 of 3 nodes runs, 2 are needed. Start nodes 2 and 3. \
                        'raftmq ctl doctor' says more.";
        assert_eq!(told(&sample(&cluster)).as_deref(), Some(expected));
        cluster["service"]["available"] = true.into();
        assert_eq!(told(&sample(&cluster)), None);
    }
}
