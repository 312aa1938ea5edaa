//! `bans`, `ban` and `unban`.

use super::{
    Failure,
    confirmation::{self, Forecast, Yes},
    encoding::query,
    output::{cells, count, name, shown_time, table::Table},
    plan::{self, Listing},
    request::{Server, Verb, json},
    streams::measures::shown_age,
};
use raftmq_api_types::Banned;
use serde_json::json as object;
use std::time::{Duration, SystemTime};

/// The author that listings show for bans made with this command.
const BY: &str = "raftmq ctl";

/// The kind of a target. The API's own names are taken, too.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum As {
    #[value(alias = "client")]
    Clientid,
    #[value(alias = "user")]
    Username,
    #[value(aliases = ["peerhost", "peerhost_net"])]
    Ip,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Target {
    /// Kind of the target
    #[arg(value_name = "KIND")]
    kind: As,
    /// Client identifier, user name, IP address, or network such as 10.0.0.0/8
    #[arg(value_name = "TARGET")]
    who: String,
}

impl Target {
    /// The API's name for the kind.
    fn named_as(&self) -> &'static str {
        match self.kind {
            As::Clientid => "clientid",
            As::Username => "username",
            As::Ip if self.who.contains('/') => "peerhost_net",
            As::Ip => "peerhost",
        }
    }
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Ban {
    #[command(flatten)]
    banned: Target,
    /// Length of the ban, such as 10m, 2h or 7d [default: for good]
    #[arg(long = "for", value_name = "TIME", value_parser = plan::length)]
    time: Option<Duration>,
    /// Reason, shown in the list of bans
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    consent: Yes,
}

pub async fn list(server: &Server, listing: Listing) -> Result<(), Failure> {
    server.show_rows(&listing.rows(server, "/banned", Vec::new()).await?, table)
}

/// The command line's name for a kind of ban: the API's `peerhost` and `peerhost_net` are both `ip`.
fn word(named_as: &str) -> &str {
    match named_as {
        "peerhost" | "peerhost_net" => "ip",
        other => other,
    }
}

fn table(rows: &[Banned]) -> String {
    let mut table = Table::new(["as", "who", "until", "by", "at", "reason"]);
    for row in rows {
        table.row(cells![
            word(&row.named_as.to_string()),
            row.who,
            shown_time(&row.until),
            row.by,
            shown_time(&row.at),
            row.reason,
        ]);
    }
    table.render()
}

pub async fn ban(server: &Server, ban: &Ban) -> Result<(), Failure> {
    if ban.consent.asks() {
        confirmation::ask(&forecast(ban, connected(server, &ban.banned).await?))?;
    }
    let mut body = object!({
        "as": ban.banned.named_as(),
        "who": ban.banned.who,
        "by": BY,
        "reason": ban.reason,
    });
    if let Some(time) = ban.time {
        let until = jiff::Timestamp::try_from(SystemTime::now() + time);
        let until = until.map_err(|error| Failure::Refused(error.to_string()))?;
        body["until"] = until.to_string().into();
    }
    let reply = server.post("/banned", &body).await?;
    server.show_as(&json(&reply)?, |row: &Banned| {
        let target = target(word(&row.named_as.to_string()), &row.who);
        match &*shown_time(&row.until) {
            "infinity" => format!("Banned {target} for good.\n"),
            until => format!("Banned {target} until {until}.\n"),
        }
    })
}

pub async fn unban(server: &Server, banned: &Target) -> Result<(), Failure> {
    let path = format!(
        "/banned{}",
        query([("as", banned.named_as()), ("who", &*banned.who)])
    );
    let reply = server.ask(Verb::Delete, &path).await?;
    server.show_text(&reply, "ok")
}

/// Counts the clients that a ban would disconnect. `None` if unknown: the API cannot search by network.
async fn connected(server: &Server, banned: &Target) -> Result<Option<u64>, Failure> {
    let condition = match banned.named_as() {
        "clientid" | "username" => banned.named_as(),
        "peerhost" => "ip_address",
        _ => return Ok(None),
    };
    // The API compares addresses as text, so use the canonical form.
    let address = banned.who.parse::<std::net::IpAddr>().ok();
    let address = address.filter(|_| condition == "ip_address");
    let who = address.map_or_else(|| banned.who.clone(), |address| address.to_string());
    let query = vec![(condition, who), ("connected", "true".to_owned())];
    server.count("/clients", &query).await
}

fn target(word: &str, who: &str) -> String {
    let who = name(who);
    match word {
        "clientid" => format!("client {who}"),
        "username" => format!("user {who}"),
        _ => format!("address {who}"),
    }
}

fn forecast(ban: &Ban, connected: Option<u64>) -> Forecast {
    let target = target(word(ban.banned.named_as()), &ban.banned.who);
    let length = match ban.time {
        None => "for good".to_owned(),
        Some(time) => format!("for {}", shown_age(time.as_secs())),
    };
    let disconnected = match connected {
        None => "Connected clients are disconnected.".to_owned(),
        Some(0) => "No client is connected that this concerns.".to_owned(),
        Some(number) => {
            let clients = count(number, "connected client is", "connected clients are");
            format!("{clients} disconnected.")
        }
    };
    Forecast {
        sentences: vec![format!("All nodes refuse {target} {length}."), disconnected],
        question: format!("Ban {target}?"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;

    #[test]
    fn a_ban_is_listed_with_the_words_of_the_command_line() {
        let row =
            |named_as: &str, who: &str| object!({"as": named_as, "who": who, "until": "infinity"});
        let rows = [
            row("clientid", "evil"),
            row("peerhost", "10.0.0.1"),
            row("peerhost_net", "10.0.0.0/8"),
        ];
        let text = table(&rows.map(|it| sample(&it)));
        let words: Vec<Vec<_>> = text
            .lines()
            .skip(1)
            .map(|line| line.split_whitespace().take(3).collect())
            .collect();
        assert_eq!(words[0], ["clientid", "evil", "infinity"]);
        assert_eq!(words[1], ["ip", "10.0.0.1", "infinity"]);
        assert_eq!(words[2], ["ip", "10.0.0.0/8", "infinity"]);
    }

    #[test]
    fn the_prompt_names_the_duration_and_the_clients() {
        let ban = |seconds: Option<u64>| Ban {
            banned: Target {
                kind: As::Username,
                who: "mallory".into(),
            },
            time: seconds.map(Duration::from_secs),
            reason: None,
            consent: Yes::GIVEN,
        };
        let forecast = |seconds, connected| forecast(&ban(seconds), connected).sentences.join(" ");
        assert_eq!(
            forecast(Some(7_200), Some(1)),
            "All nodes refuse user mallory for 2h. 1 connected client is disconnected."
        );
        assert_eq!(
            forecast(None, Some(0)),
            "All nodes refuse user mallory for good. No client is connected that this concerns."
        );
        assert!(forecast(Some(90), None).contains("for 1m30s."));
    }
}
