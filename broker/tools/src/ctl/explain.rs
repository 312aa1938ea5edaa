//! `explain`: prints one line per subscriber of a topic, which says whether it would get a message, and if not, why.

use super::{
    Detail, Failure, Parameters,
    encoding::{pairs, query},
    output::{
        Page,
        generic::{self, cell},
        name,
    },
    request::Server,
};
use serde_json::Value;

pub async fn explain(
    server: &Server,
    parameters: &Parameters,
    detail: Detail,
) -> Result<(), Failure> {
    let path = format!("/routes/explain{}", query(pairs(parameters)));
    let explanation = server.get(&path).await?;
    server.show(&explanation, |explanation| {
        text(explanation, detail, Page::of_terminal())
    })
}

/// Width of the longest word of [`outcome`] plus two spaces.
const LABEL_COLUMNS: usize = "unknown".len() + 2;

fn list<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value[field].as_array().map_or(&[], Vec::as_slice)
}

fn text(explanation: &Value, detail: Detail, page: Page) -> String {
    let (subscribers, groups) = (
        list(explanation, "subscribers"),
        list(explanation, "share_groups"),
    );
    let mut text = page.sentences(&conclusions(explanation));
    if !subscribers.is_empty() {
        text.push('\n');
    }
    for subscriber in subscribers {
        text += &line(subscriber, page);
    }
    for group in groups {
        let (share, filter) = (cell(&group["share"]), cell(&group["filter"]));
        let (share, filter) = (name(&share), name(&filter));
        let why = cell(&group["why"]);
        let picked = match group["picked"].as_str() {
            Some(picked) => format!("{} gets the message: {why}", name(picked)),
            None => why,
        };
        text += "\n";
        text += &page.paragraph("", &format!("Share group {share} of {filter}: {picked}."));
        for member in list(group, "members") {
            text += &line(member, page);
        }
    }
    for stream in list(explanation, "streams") {
        let readers = list(stream, "readers");
        if !readers.is_empty() {
            text += &format!("\nReaders of stream {}:\n", name(&cell(&stream["name"])));
        }
        text.extend(readers.iter().map(|reader| reader_line(reader, page)));
    }
    if detail == Detail::Full {
        text += &format!("\n{}", generic::render(explanation));
    }
    text
}

/// The summary: whether any subscriber gets the message, and the facts that apply to all subscribers.
fn conclusions(explanation: &Value) -> Vec<String> {
    let topic = name(&cell(&explanation["topic"]));
    let (qos, node) = (cell(&explanation["qos"]), cell(&explanation["from_node"]));
    let members = list(explanation, "share_groups").iter();
    let members = members.flat_map(|group| list(group, "members"));
    let all: Vec<_> = list(explanation, "subscribers")
        .iter()
        .chain(members)
        .collect();
    let gets = |row: &&&Value| matches!(row["outcome"].as_str(), Some("sent" | "queued"));
    let getting = all.iter().filter(gets).count();
    let or_more = match explanation["truncated"] == true {
        true => " or more",
        false => "",
    };
    let subscribers = match all.len() {
        1 => "1 subscriber".to_owned(),
        number => format!("{number}{or_more} subscribers"),
    };
    let has_readers = list(explanation, "streams")
        .iter()
        .any(|it| !list(it, "readers").is_empty());
    let verb = if getting == 1 { "gets" } else { "get" };
    let mut sentences = vec![match all.is_empty() {
        true if has_readers => format!("No client subscribes to {topic}, except through a stream."),
        true => format!("No client subscribes to {topic}."),
        false => format!(
            "{getting} of {subscribers} {verb} a message on {topic} (QoS {qos}, published at node {node})."
        ),
    }];
    for stream in list(explanation, "streams") {
        let (title, why) = (name(&cell(&stream["name"])), cell(&stream["why"]));
        sentences.push(match stream["outcome"].as_str() {
            Some("captured") => format!("Stream {title} keeps the message."),
            Some("refused") => format!("Stream {title} refuses the message: {why}."),
            _ => format!("Stream {title} does not keep the message: {why}."),
        });
    }
    if explanation["acl"] == "denied" {
        let why = cell(&explanation["acl_why"]);
        sentences.push(format!("The publisher may not publish there: {why}."));
    } else if explanation["acl_role"].is_string() {
        let why = cell(&explanation["acl_why"]);
        sentences.push(format!("The publisher may publish there: {why}."));
    }
    if let Some(other) = explanation["published_to"].as_str() {
        sentences.push(format!("The broker changes the topic to {}.", name(other)));
    }
    if let Some(seconds) = explanation["delay_seconds"].as_u64() {
        sentences.push(format!("The message is delayed by {seconds} s."));
    }
    if explanation["truncated"] == true {
        sentences.push("There are more subscribers than are shown: see --limit.".to_owned());
    }
    sentences
}

/// `no       reader on node 3: the client is offline, and QoS 0 is not queued`
fn line(subscriber: &Value, page: Page) -> String {
    let outcome = outcome(subscriber);
    let client = name(&cell(&subscriber["clientid"]));
    let who = format!("{client} on node {}", cell(&subscriber["node_id"]));
    let why = match outcome {
        "yes" => String::new(),
        _ => format!(": {}", cell(&subscriber["why"])),
    };
    let lead = format!("{outcome:LABEL_COLUMNS$}");
    page.paragraph(&lead, &format!("{who}{why}"))
}

/// `no       worker w1 of group billing: its roles do not allow the topic`
fn reader_line(reader: &Value, page: Page) -> String {
    let (kind, who) = (cell(&reader["kind"]), name(&cell(&reader["name"])));
    let group = reader["group"]
        .as_str()
        .map(|it| format!(" of group {}", name(it)));
    let why = (outcome(reader) != "yes").then(|| format!(": {}", cell(&reader["why"])));
    let lead = format!("{:LABEL_COLUMNS$}", outcome(reader));
    page.paragraph(
        &lead,
        &format!(
            "{kind} {who}{}{}",
            group.unwrap_or_default(),
            why.unwrap_or_default()
        ),
    )
}

fn outcome(subscriber: &Value) -> &'static str {
    match subscriber["outcome"].as_str() {
        Some("sent") => "yes",
        Some("queued") => "later",
        Some("not_delivered") => "no",
        _ => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn row(client_id: &str, outcome: &str, why: &str) -> Value {
        json!({"clientid": client_id, "node_id": 2, "outcome": outcome, "why": why})
    }

    #[test]
    fn the_summary_names_the_streams() {
        let explanation = json!({"topic": "a", "qos": 1, "from_node": 1, "streams": [
            {"name": "kept", "outcome": "captured", "why": "it matches"},
            {"name": "small", "outcome": "refused", "why": "it is full"},
        ]});
        let expected = [
            "Stream kept keeps the message.",
            "Stream small refuses the message: it is full.",
        ];
        assert_eq!(conclusions(&explanation)[1..], expected);
    }

    #[test]
    fn each_subscriber_has_a_line_with_the_reason() {
        let explanation = json!({
            "topic": "a/b", "qos": 0, "from_node": 1, "acl": "allowed", "truncated": false,
            "subscribers": [
                row("reader", "sent", "it is connected"),
                row("away", "queued", "the client is offline; 3 of 1000 are queued"),
                row("sleeper", "not_delivered", "the client is offline, and QoS 0 is not queued"),
            ],
            "share_groups": [{
                "share": "g", "filter": "a/+", "picked": "w1", "why": "it is its turn among 2 members",
                "members": [row("w1", "sent", ""), row("w2", "not_delivered", "another member is picked")],
            }],
        });
        let expected = "\
3 of 5 subscribers get a message on a/b (QoS 0, published at node 1).

yes      reader on node 2
later    away on node 2: the client is offline; 3 of 1000 are queued
no       sleeper on node 2: the client is offline, and QoS 0 is not queued

Share group g of a/+: w1 gets the message: it is its turn among 2 members.
yes      w1 on node 2
no       w2 on node 2: another member is picked
";
        let short = text(&explanation, Detail::Short, Page::plain(80));
        assert_eq!(short, expected);
        let full = text(&explanation, Detail::Full, Page::plain(80));
        assert!(full.starts_with(expected) && full.len() > expected.len());
    }

    #[test]
    fn a_topic_without_subscribers_and_a_denied_publisher_are_reported_first() {
        let mut explanation = json!({"topic": "a b", "qos": 1, "from_node": 1, "subscribers": []});
        let text = |explanation: &Value| text(explanation, Detail::Short, Page::plain(80));
        assert_eq!(text(&explanation), "No client subscribes to 'a b'.\n");
        explanation["acl"] = "denied".into();
        explanation["acl_why"] = "rule 3 of rmqtt-acl.toml".into();
        let expected = "No client subscribes to 'a b'.\nThe publisher may not publish there: rule 3 of rmqtt-acl.toml.\n";
        assert_eq!(text(&explanation), expected);
    }

    #[test]
    fn identifiers_do_not_control_the_terminal() {
        let shown = line(&row("a\x1b[2J\nb", "sent", ""), Page::plain(80));
        assert_eq!(shown, "yes      a\\u{1b}[2J\\nb on node 2\n");
    }
}
