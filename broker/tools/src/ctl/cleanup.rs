//! `queue`, `purge`, `subscribe` and `unsubscribe`: look at stored messages, and clean up.

use super::{
    Failure, Format, MemberWish, Parameters, Stored,
    confirmation::{self, Forecast},
    encoding::{pairs, query},
    output::{count, generic::cell, name, note, print, shown_ms, table::Table},
    request::{Server, Verb, json},
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_mqtt::text::{Keep, shortened};
use serde_json::{Value, json};

/// The characters of a payload that a row shows. `--json` has all.
const PREVIEW_CHARS: usize = 32;

fn number(value: &Value) -> Result<u64, Failure> {
    value
        .as_u64()
        .ok_or_else(|| Failure::Unreadable("a number is missing".to_owned()))
}

pub async fn queue(server: &Server, parameters: &Parameters) -> Result<(), Failure> {
    let page = server
        .get(&format!("/client/queue{}", query(pairs(parameters))))
        .await?;
    let items = page["items"].as_array().map_or(&[][..], Vec::as_slice);
    let all = count(number(&page["count"])?, "message", "messages");
    let mut table = Table::new(["number", "queued", "qos", "topic", "bytes", "payload"]);
    for item in items {
        table.row(vec![
            cell(&item["number"]),
            shown_ms(number(&item["queued_at_ms"])?).unwrap_or_default(),
            cell(&item["qos"]),
            cell(&item["topic"]),
            cell(&item["payload_len"]),
            cell(&preview(&item["payload"]).into()),
        ]);
    }
    let rest = match items.last().filter(|_| page["has_more"] == true) {
        Some(last) => format!(" The next ones: --after {}", last["number"]),
        None => String::new(),
    };
    server.show(&page, |page| {
        format!(
            "{}The queue has {all} in {} bytes.{rest}\n",
            table.render(),
            page["bytes"]
        )
    })
}

fn preview(encoded: &Value) -> String {
    let payload = BASE64_STANDARD.decode(encoded.as_str().unwrap_or_default());
    match String::from_utf8(payload.unwrap_or_default()) {
        Ok(text) => shortened(&text, Keep::Chars(PREVIEW_CHARS), "…"),
        Err(_) => "(binary)".to_owned(),
    }
}

pub async fn purge(server: &Server, stored: &Stored, wish: MemberWish) -> Result<(), Failure> {
    let by_filter =
        |list: &str, filter: &str| format!("/{list}/matching{}", query([("topic_filter", filter)]));
    let (kind, path, place) = match stored {
        Stored::Queue(id) => (
            "queued",
            format!("/client/queue{}", query([("clientid", &**id)])),
            format!("for {}", name(id)),
        ),
        Stored::Retained(filter) => (
            "retained",
            by_filter("retains", filter),
            format!("on {}", name(filter)),
        ),
        Stored::Delayed(filter) => (
            "delayed",
            by_filter("delayed_publishs", filter),
            format!("on {}", name(filter)),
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
        Stored::Queue(_) => {
            json!({"count": server.get(&format!("{path}&limit=1")).await?["count"]})
        }
        _ => json(
            &server
                .ask(Verb::Delete, &format!("{path}&dry_run=true"))
                .await?,
        )?,
    };
    let matching = number(&found["count"])?;
    let forecast = Forecast {
        sentences: vec![format!("The cluster has {} {place}.", messages(matching))],
        question: format!("Delete {}?", messages(matching)),
    };
    let (MemberWish::Change(consent), 1..) = (wish, matching) else {
        return server.show(&found, |_| format!("{}\n", forecast.sentences[0]));
    };
    if confirmation::is_sought(consent) {
        confirmation::ask(&forecast)?;
    } else if server.format() == Format::Text {
        print(&format!("{}\n", forecast.sentences[0]))?;
    }
    let mut deleted = 0;
    loop {
        let answer = json(&server.ask(Verb::Delete, &path).await?)?;
        deleted += number(&answer["count"])?;
        if answer["has_more"] != true {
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
    client_id: &str,
    filter: &str,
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
