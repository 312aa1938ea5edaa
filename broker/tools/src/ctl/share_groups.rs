//! `shares`: the share groups with their backlogs.

use super::{
    Failure,
    output::{cells, table::Table},
    plan::{Listing, parameters},
    request::Server,
    streams::measures::{shown_age, shown_size},
};
use raftmq_api_types::ShareGroup;

#[derive(Debug, PartialEq, clap::Args)]
pub struct Shares {
    /// Print only the groups with this name
    #[arg(value_name = "GROUP")]
    share: Option<String>,
    #[command(flatten)]
    list: Listing,
}

pub async fn list(server: &Server, wish: Shares) -> Result<(), Failure> {
    let conditions = parameters([("share", wish.share)]);
    let rows = wish.list.rows(server, "/share_groups", conditions).await?;
    server.show_rows(&rows, |groups: &[ShareGroup]| {
        let mut table = Table::new([
            "share",
            "topic",
            "members",
            "connected",
            "waiting",
            "size",
            "oldest",
        ]);
        for group in groups {
            let oldest = if group.waiting_jobs == 0 {
                String::new()
            } else {
                shown_age(group.oldest_age_ms / 1_000)
            };
            table.row(cells![
                group.share,
                group.topic,
                group.members,
                group.connected_members,
                group.waiting_jobs,
                shown_size(group.waiting_bytes),
                oldest
            ]);
        }
        table.render()
    })
}
