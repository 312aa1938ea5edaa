//! `queue`, `purge`, `subscribe` and `unsubscribe`: look at stored messages, and clean up.

use super::{
    Failure, Format,
    confirmation::{self, Forecast, Yes},
    encoding::query,
    output::{cells, count, name, note, or_empty, print, shown_ms, table::Table, until},
    request::{Server, Verb, json, typed},
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::{DeletedMessages, QueuePage};
use raftmq_mqtt::text::{Keep, shortened};
use serde_json::json;

/// The characters of a payload that a row shows. `--json` has all.
const PREVIEW_CHARS: usize = 32;

#[derive(Debug, PartialEq, clap::Args)]
pub struct Queue {
    /// Client identifier of a persistent session
    #[arg(value_name = "CLIENTID")]
    client_id: String,
    /// Print at most this many messages
    #[arg(long, value_name = "MESSAGES", default_value_t = 20)]
    limit: u32,
    /// Begin behind the message with this number
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    after: u64,
}

/// The messages to delete.
#[derive(Debug, PartialEq, clap::Subcommand)]
pub enum Purge {
    /// Delete the queued messages of a persistent session; its subscriptions stay
    Queue {
        /// Client identifier
        #[arg(value_name = "CLIENTID")]
        client_id: String,
        #[command(flatten)]
        wish: WishArgs,
    },
    /// Delete the retained messages that match a topic filter
    Retained(FilterArgs),
    /// Delete the delayed messages that match a topic filter
    Delayed(FilterArgs),
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct FilterArgs {
    /// Topic filter, such as 'cam/#'
    filter: String,
    #[command(flatten)]
    wish: WishArgs,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct WishArgs {
    /// Only count the messages
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Yes,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Subscription {
    /// Client identifier
    #[arg(value_name = "CLIENTID")]
    client_id: String,
    /// Topic filter, which may begin with $share/GROUP/
    filter: String,
}

pub async fn queue(server: &Server, wish: Queue) -> Result<(), Failure> {
    let (limit, after) = (wish.limit.to_string(), wish.after.to_string());
    let given = [
        ("clientid", &*wish.client_id),
        ("limit", &limit),
        ("after", &after),
    ];
    let page = server
        .get(&format!("/client/queue{}", query(given)))
        .await?;
    server.show_as(&page, |page: &QueuePage| {
        let mut table = Table::new(["number", "queued", "qos", "topic", "bytes", "payload"]);
        for it in &page.items {
            let (at, payload) = (or_empty(shown_ms(it.queued_at_ms)), preview(&it.payload));
            table.row(cells![
                it.number,
                at,
                it.qos,
                it.topic,
                it.payload_len,
                payload
            ]);
        }
        let last = page.items.last().filter(|_| page.has_more);
        let rest = or_empty(last.map(|it| format!(" The next ones: --after {}", it.number)));
        let (all, bytes) = (count(page.count, "message", "messages"), page.bytes);
        let withheld = or_empty(page.withheld.map(|number| {
            format!(
                ", and {number} withheld by access rules{},",
                until(page.withheld_until_ms)
            )
        }));
        let denied = or_empty(page.denied.map(|number| {
            format!(" Access rules deny {number} of its messages; the client does not get those.")
        }));
        let on_disk =
            or_empty(page.on_disk.map(|number| {
                format!(" The list ends before the last {number}, which are on disk.")
            }));
        format!(
            "{}The queue has {all}{withheld} in {bytes} bytes.{denied}{on_disk}{rest}\n",
            table.render()
        )
    })
}

fn preview(encoded: &str) -> String {
    let payload = BASE64_STANDARD.decode(encoded);
    match String::from_utf8(payload.unwrap_or_default()) {
        Ok(text) => shortened(&text, Keep::Chars(PREVIEW_CHARS), "…"),
        Err(_) => "(binary)".to_owned(),
    }
}

pub async fn purge(server: &Server, stored: &Purge) -> Result<(), Failure> {
    let by_filter =
        |list: &str, filter: &str| format!("/{list}/matching{}", query([("topic_filter", filter)]));
    let (kind, path, place, wish) = match stored {
        Purge::Queue {
            client_id: id,
            wish,
        } => (
            "queued",
            format!("/client/queue{}", query([("clientid", &**id)])),
            format!("for {}", name(id)),
            wish,
        ),
        Purge::Retained(FilterArgs { filter, wish }) => (
            "retained",
            by_filter("retains", filter),
            format!("on {}", name(filter)),
            wish,
        ),
        Purge::Delayed(FilterArgs { filter, wish }) => (
            "delayed",
            by_filter("delayed_publishs", filter),
            format!("on {}", name(filter)),
            wish,
        ),
    };
    let messages = |number| {
        count(
            number,
            &format!("{kind} message"),
            &format!("{kind} messages"),
        )
    };
    let found = match stored {
        Purge::Queue { .. } => {
            let page = server.get(&format!("{path}&limit=1")).await?;
            let page: QueuePage = typed(&page)?;
            json!({"count": page.count + page.withheld.unwrap_or(0)})
        }
        _ => json(
            &server
                .ask(Verb::Delete, &format!("{path}&dry_run=true"))
                .await?,
        )?,
    };
    let matching = typed::<DeletedMessages>(&found)?.count;
    let forecast = Forecast {
        sentences: vec![format!("The cluster has {} {place}.", messages(matching))],
        question: format!("Delete {}?", messages(matching)),
    };
    if wish.dry_run || matching == 0 {
        return server.show(&found, |_| format!("{}\n", forecast.sentences[0]));
    }
    if wish.consent.asks() {
        confirmation::ask(&forecast)?;
    } else if server.format() == Format::Text {
        print(&format!("{}\n", forecast.sentences[0]))?;
    }
    let mut deleted = 0;
    loop {
        let answer: DeletedMessages = typed(&json(&server.ask(Verb::Delete, &path).await?)?)?;
        deleted += answer.count;
        if !answer.has_more {
            return server.show(&json!({"count": deleted}), |_| {
                format!("Deleted {}.\n", messages(deleted))
            });
        }
        note(&format!("{deleted} of {matching} are deleted"));
    }
}

/// Subscribes with a QoS, and unsubscribes without one.
pub async fn subscription(
    server: &Server,
    Subscription { client_id, filter }: &Subscription,
    qos: Option<u8>,
) -> Result<(), Failure> {
    let body = json!({"clientid": client_id, "topic": filter, "qos": qos, "offline": true});
    let path = if qos.is_some() {
        "/mqtt/subscribe"
    } else {
        "/mqtt/unsubscribe"
    };
    let answer = json(&server.post(path, &body).await?)?;
    let is_granted = answer
        .as_object()
        .is_some_and(|each| each.values().all(|granted| granted == true));
    let (client, filter) = (name(client_id), name(filter));
    let told = match qos {
        Some(_) if is_granted => Ok(format!("Client {client} subscribes to {filter}.\n")),
        Some(_) => Err(format!(
            "an access rule or a limit forbids {client} to subscribe to {filter}"
        )),
        None if answer == true => Ok(format!(
            "Client {client} no longer subscribes to {filter}.\n"
        )),
        None => Err(format!("client {client} has no subscription to {filter}")),
    };
    let told = told.map_err(Failure::Refused)?;
    server.show(&answer, |_| told)
}
