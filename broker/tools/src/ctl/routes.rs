//! `subs` and `routes`: subscriptions, and the nodes to which their messages go.

use super::{
    Failure,
    encoding::segment,
    output::{cells, or_empty, table::Table},
    plan::{Listing, parameters},
    request::Server,
};
use raftmq_api_types::{Route, SubscriptionRow};

#[derive(Debug, PartialEq, clap::Args)]
pub struct Subs {
    /// Only subscriptions of this client
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Only subscriptions that match this topic name
    #[arg(long = "match", value_name = "TOPIC")]
    matching: Option<String>,
    /// Only subscriptions with exactly this topic filter
    #[arg(long, value_name = "FILTER")]
    topic: Option<String>,
    /// Only subscriptions of this share group
    #[arg(long, value_name = "GROUP")]
    share: Option<String>,
    #[command(flatten)]
    list: Listing,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Routes {
    /// Print only filters that match this topic name
    topic: Option<String>,
    #[command(flatten)]
    list: Listing,
}

pub async fn subscriptions(server: &Server, wish: Subs) -> Result<(), Failure> {
    let conditions = parameters([
        ("clientid", wish.client),
        ("_match_topic", wish.matching),
        ("topic", wish.topic),
        ("share", wish.share),
    ]);
    let rows = wish.list.rows(server, "/subscriptions", conditions).await?;
    server.show_rows(&rows, |rows: &[SubscriptionRow<'_>]| {
        let heading = [
            "clientid",
            "node_id",
            "topic",
            "share",
            "qos",
            "client_addr",
        ];
        let mut table = Table::new(heading);
        for it in rows {
            let share = or_empty(it.share);
            table.row(cells![
                it.clientid,
                it.node_id,
                it.topic,
                share,
                it.qos,
                it.client_addr
            ]);
        }
        table.render()
    })
}

pub async fn list(server: &Server, wish: Routes) -> Result<(), Failure> {
    let path = match wish.topic {
        Some(topic) => format!("/routes/{}", segment(&topic)),
        None => "/routes".to_owned(),
    };
    let rows = wish.list.rows(server, &path, Vec::new()).await?;
    server.show_rows(&rows, |rows: &[Route<'_>]| {
        let mut table = Table::new(["topic", "node_id"]);
        for route in rows {
            table.row(cells![route.topic, route.node_id]);
        }
        table.render()
    })
}
