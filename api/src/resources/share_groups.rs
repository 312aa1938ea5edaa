//! `/share_groups`: the members and the backlog of each share group, and the same for Prometheus.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::ShareGroup;

use super::exposition::{Exposition, Labels};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::page::{Offered, Page, Value};
use crate::http::parameters::Parameters;
use crate::http::rows::{WriteRow, rows};
use crate::node::{OrderField, ShareGroupState};
use crate::openapi::{Header, Operation, query};
use crate::reply::Qualifiers;

/// The most groups that each node adds to the list.
const LISTED_MAX: u32 = 10_000;
/// The most groups for which a node has series. Clients choose their names.
pub(super) const SERIES_MAX: u32 = 100;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints.get(
        "/share_groups",
        list,
        Operation::json::<Vec<ShareGroup>>(
            "get_share_groups",
            "Return the share groups with their backlogs",
        )
        .detail("Each node adds its members of the 10,000 groups for which it has most jobs.")
        .query([query::text("share", "Only the groups with this name.")])
        .paged()
        .sorted::<GroupField>()
        .header(Header::UnreachableNodes),
    )
}

/// A field by which groups can be sorted.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum GroupField {
    #[default]
    Share,
    WaitingJobs,
}

impl OrderField for GroupField {
    const NAMED: &'static [(&'static str, Self)] = &[
        ("share", GroupField::Share),
        ("waiting_jobs", GroupField::WaitingJobs),
    ];
}

/// Share name and filter.
type Key = (String, String);

fn add(groups: &mut BTreeMap<Key, ShareGroup>, part: ShareGroupState) {
    let entry = groups.entry((part.share, part.filter));
    let group = entry.or_insert_with_key(|(share, filter)| ShareGroup {
        share: share.clone(),
        topic: filter.clone(),
        ..ShareGroup::default()
    });
    group.members += part.members;
    group.connected_members += part.connected;
    group.waiting_jobs += part.jobs;
    group.waiting_bytes += part.bytes;
    group.oldest_age_ms = group.oldest_age_ms.max(part.age_ms);
}

async fn list(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let order = query.sort::<GroupField>()?;
    let mut page: Page<Key, ShareGroup> = Page::new(&query, order)?.offered(Offered::Unordered);
    let share = query.text("share");
    let mut groups = BTreeMap::new();
    let mut unreachable = Vec::new();
    let asked = api.ask_all(|node| Box::pin(async move { node.share_groups(LISTED_MAX).await }));
    for (member, answer) in asked.await {
        let Ok(parts) = answer else {
            unreachable.push(member.id);
            continue;
        };
        for part in parts {
            if share.as_ref().is_none_or(|share| *share == part.share) {
                add(&mut groups, part);
            }
        }
    }
    for (key, group) in groups {
        let bytes = size_of_val(&group) + 2 * (key.0.len() + key.1.len());
        let value = match order.field {
            GroupField::Share => Value::default(),
            GroupField::WaitingJobs => (group.waiting_jobs, String::new()),
        };
        page.offer(value, key, group, bytes);
    }
    let page = page.finish();
    let qualifiers = Qualifiers {
        next_cursor: page.next_cursor,
        total: page.total,
        unreachable,
        ..Qualifiers::default()
    };
    let write: WriteRow<ShareGroup> = |group, out| serde_json::to_writer(out, group);
    Ok(qualifiers.attach(rows(page.rows, write)))
}

/// Each node has its own part of a group, so a query sums over the nodes.
pub(super) fn tell_share_groups(
    exposition: &mut Exposition,
    node: &Labels,
    parts: &[ShareGroupState],
) {
    for part in parts {
        let mut labels = node.clone();
        labels.extend([
            ("share", part.share.clone()),
            ("filter", part.filter.clone()),
        ]);
        for (name, help, value) in [
            (
                "raftmq_share_group_waiting_jobs",
                "Jobs that the group's members on this node have not acknowledged.",
                part.jobs as f64,
            ),
            (
                "raftmq_share_group_waiting_bytes",
                "About the size of these jobs.",
                part.bytes as f64,
            ),
            (
                "raftmq_share_group_oldest_age_seconds",
                "About the age of the oldest of these jobs.",
                part.age_ms as f64 / 1_000.0,
            ),
            (
                "raftmq_share_group_connected_members",
                "The group's members that are connected to this node.",
                part.connected as f64,
            ),
        ] {
            exposition.gauge(name, help, labels.clone(), value);
        }
    }
}
