//! `stream group` and `refused`: the settings of a consumer group, and the jobs that its members have refused.

use super::{
    dead_letters::Group,
    measures::{age, shown_age},
    path, place,
};
use crate::ctl::{
    Failure,
    encoding::query,
    output::{cells, count, name, table::Table},
    request::{Server, typed},
};
use clap::Args;
use raftmq_api_types::{StreamGroup, StreamGroupList, StreamRefusedJobs};
use raftmq_mqtt::{codec::ReasonCode, text::shell_word};
use serde_json::json as object;

/// A group and the settings that change.
#[derive(Debug, PartialEq, Args)]
pub struct Settings {
    #[command(flatten)]
    of: Group,
    /// Keep the jobs of each key in order. The key is: topic, levels of the topic such as 2 or 2,3, or none
    #[arg(long, value_name = "KEY")]
    order: Option<String>,
    /// A member loses its jobs when it has acknowledged none for this time, or none; at first 30m
    #[arg(long, value_name = "TIME", value_parser = age)]
    deadline: Option<u64>,
    /// A job becomes a dead letter after this many failed deliveries: at least 2, or 0 for no limit
    #[arg(long, value_name = "COUNT")]
    max_deliveries: Option<u32>,
    /// Add the group if it does not exist, at earliest, latest, a sequence number or a time
    #[arg(long, value_name = "PLACE", value_parser = place, allow_hyphen_values = true)]
    start: Option<String>,
}

/// `keeps the order of each topic`.
pub(super) fn order_clause(order: &str) -> String {
    match order {
        "none" => "keeps no order".to_owned(),
        "topic" => "keeps the order of each topic".to_owned(),
        levels => format!("keeps the order by topic level {levels}"),
    }
}

/// `takes the jobs of a member that is silent for 30m`.
pub(super) fn deadline_clause(seconds: u32) -> String {
    match seconds {
        0 => "has no deadline".to_owned(),
        seconds => format!(
            "takes the jobs of a member that is silent for {}",
            shown_age(seconds.into())
        ),
    }
}

/// A `namesake` has the same name, and another filter.
fn no_such_group(group: &str, namesake: Option<&StreamGroup>) -> Failure {
    let group = name(group);
    Failure::refused(&match namesake {
        Some(other) if other.filter.is_empty() => {
            format!("the group {group} has no filter. Leave out --filter")
        }
        Some(other) => format!(
            "the group {group} has a filter. Name it with --filter {}",
            shell_word(&other.filter)
        ),
        None => format!(
            "the stream has no group {group}. 'stream readers' lists its groups, and --start earliest adds this one"
        ),
    })
}

impl Settings {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let Group {
            stream,
            group,
            filter,
        } = &self.of;
        let address = format!("{}/groups", path(stream));
        let changes = self.order.is_some()
            || self.deadline.is_some()
            || self.max_deliveries.is_some()
            || self.start.is_some();
        let wanted_filter = filter.as_deref().unwrap_or_default();
        let find = async || {
            let list: StreamGroupList = typed(
                &server
                    .get(&format!("{address}?_consistency=leader"))
                    .await?,
            )?;
            let (wanted, namesakes): (Vec<_>, Vec<_>) = (list.items.into_iter())
                .filter(|found| found.group == *group)
                .partition(|found| found.filter == wanted_filter);
            let found = wanted.into_iter().next();
            found.ok_or_else(|| no_such_group(group, namesakes.first()))
        };
        if self.start.is_none() {
            find().await?;
        }
        if changes {
            let body = object!({
                "group": group,
                "filter": filter,
                "order": self.order,
                "deadline_seconds": self.deadline,
                "max_deliveries": self.max_deliveries,
                "start": self.start,
            });
            server.put(&address, &body).await?;
        }
        let found = find().await?;
        let limit = match found.max_deliveries {
            0 => "has no limit on deliveries".to_owned(),
            most => format!("delivers a job at most {most} times"),
        };
        let order = order_clause(&found.order);
        let deadline = deadline_clause(found.deadline_seconds);
        server.show(&object!(found), |_| {
            format!("Group {} {order}, {deadline}, and {limit}.\n", name(group))
        })
    }
}

pub(super) async fn print_refused(server: &Server, of: Group) -> Result<(), Failure> {
    let filter = of.filter.as_deref().map(|filter| ("filter", filter));
    let query = query([("group", &*of.group)].into_iter().chain(filter));
    let answer = server
        .get(&format!("{}/refused-jobs{query}", path(&of.stream)))
        .await?;
    let refused: StreamRefusedJobs = typed(&answer)?;
    let mut text = format!(
        "Group {} has refused {}.\n",
        name(&of.group),
        count(refused.count, "job", "jobs")
    );
    if !refused.items.is_empty() {
        let mut table = Table::new(["sequence", "code", "reason", "message"]);
        for job in &refused.items {
            let reason = ReasonCode::from_byte(job.reason_code).map(|reason| format!("{reason:?}"));
            let message = if job.readable { "kept" } else { "dropped" };
            table.row(cells![
                job.sequence,
                format!("0x{:02X}", job.reason_code),
                reason.unwrap_or_default(),
                message
            ]);
        }
        text += &table.render();
        text += &format!(
            "To read one: raftmq ctl stream read {} --from SEQUENCE --limit 1\n",
            shell_word(&of.stream)
        );
    }
    server.show(&answer, |_| text)
}
