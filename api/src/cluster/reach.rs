//! Finds the nodes from which a connector's target works. Secrets, files and firewalls can differ between them.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_api_types::ConnectorState;
use raftmq_connector_api::Definition;
use tokio::time::Instant;

use crate::api::{Api, Member};
use crate::cluster::connectors::connector_state;
use crate::node::{ClaimConnector, ConnectorTestReply, NodeError};
use crate::replicated::connectors::KnownConnector;
use crate::time;

/// The longest test of a connection. Its result must arrive within the time limit of the request.
const TEST_TIME_MAX: Duration = Duration::from_secs(20);
/// How often a node looks for failing connectors of its own.
const ROUND: Duration = Duration::from_secs(2);
/// A connector must have failed for this long before other nodes try its target.
const FAILING_MS: u64 = 5_000;
/// The pause between two such tries. A target that is down gets them from all nodes.
const TRY_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) fn time_limit(api: &Api) -> Duration {
    TEST_TIME_MAX.min(api.config().request_timeout)
}

/// Tests the target from one node. An error concerns the node, not the target.
pub(crate) async fn test(
    api: &Api,
    member: &Member,
    definition: &Definition,
    claim: Option<ClaimConnector>,
) -> Result<ConnectorTestReply, NodeError> {
    // A node that is down must not cost the whole time of a test.
    api.ask(member, |node| {
        Box::pin(async move { node.connectors().await })
    })
    .await?;
    let (limit, definition) = (time_limit(api), definition.clone());
    let testing = member.ask(2 * limit, |node| {
        Box::pin(async move { node.test_connector(definition, claim).await })
    });
    tokio::time::timeout(limit, testing).await.unwrap_or_else(|_| {
        Ok(ConnectorTestReply {
            failure: Some(format!(
                "no answer in {limit:?}. Check host and port, and whether a firewall drops the packets"
            )),
            remarks: Vec::new(),
        })
    })
}

/// Hands each connector that fails on this node alone to a node on which it works. Never returns.
pub(super) async fn move_failing_connectors(api: &Api) {
    let mut next_tries = BTreeMap::new();
    loop {
        tokio::time::sleep(ROUND).await;
        next_tries.retain(|_, at| Instant::now() < *at);
        let mut failing = failing_here(api).await;
        failing.retain(|it| !next_tries.contains_key(&it.id));
        futures::future::join_all(failing.iter().map(|it| hand_over(api, it))).await;
        next_tries.extend(
            failing
                .iter()
                .map(|it| (it.id, Instant::now() + TRY_INTERVAL)),
        );
    }
}

async fn failing_here(api: &Api) -> Vec<KnownConnector> {
    let runs = api.local().connectors().await.unwrap_or_default();
    let failing = runs.iter().filter(|run| {
        matches!(
            connector_state(run),
            Some(ConnectorState::Retrying | ConnectorState::Misconfigured)
        ) && !run.is_throttled
            && time::now_ms().saturating_sub(run.since_ms) >= FAILING_MS
    });
    let ids = Vec::from_iter(failing.map(|run| run.id));
    if ids.is_empty() {
        return Vec::new();
    }
    let mut all = api.replicated().connectors().all();
    all.retain(|it| ids.contains(&it.id) && it.node == Some(api.own_id()));
    all
}

async fn hand_over(api: &Api, known: &KnownConnector) {
    let members = api.members().into_iter();
    let (own, others): (Vec<_>, Vec<_>) = members.partition(|it| it.id == api.own_id());
    let passes = async |member: &Member, claim| {
        let tested = test(api, member, &known.definition, claim).await;
        tested.is_ok_and(|reply| reply.failure.is_none())
    };
    let (id, epoch, releases) = (known.id, known.epoch, false);
    let Some(own) = own.first().filter(|_| !others.is_empty()) else {
        return;
    };
    if passes(own, None).await {
        return;
    }
    for member in &others {
        if passes(
            member,
            Some(ClaimConnector {
                id,
                epoch,
                releases,
            }),
        )
        .await
        {
            let (connector, to) = (&known.definition.name, member.id);
            tracing::warn!(
                connector,
                to,
                "the connector fails on this node, and moves to one that reaches its target"
            );
            return;
        }
    }
}
