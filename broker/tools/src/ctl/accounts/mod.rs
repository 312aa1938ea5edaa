//! `user`, `group`, `role`, `token` and `accounts`. Each file has the arguments of one command, and runs it.

mod first_user;
mod groups;
mod import;
mod logins;
mod policy;
mod roles;
mod tokens;
mod users;

use super::{
    Failure, Format,
    confirmation::{self, Forecast, Yes},
    encoding::segment,
    output::{facts, json_line, name, note, print},
    plan::Listing,
    request::{Server, Verb},
};
use clap::{Args, Subcommand};
pub(super) use first_user::noting_first_user;
pub(super) use import::rotation::kept_seconds;
use raftmq_api_types::{LINK_PRIORITY, Link};
pub(super) use roles::filter as rule_filter;
use serde_json::{Value, json};

/// The commands for accounts.
#[derive(Debug, PartialEq, Subcommand)]
pub enum AccountOrder {
    /// Add, list, change and remove the users that log in with MQTT
    #[command(subcommand, alias = "users")]
    User(users::UserCommand),
    /// Add, list, change and remove groups of users
    #[command(subcommand, alias = "groups")]
    Group(groups::GroupCommand),
    /// Add, list, change and remove roles: access rules and limits
    #[command(subcommand, alias = "roles")]
    Role(roles::RoleCommand),
    /// Add, list and revoke tokens of the HTTP API
    #[command(subcommand, alias = "tokens")]
    Token(tokens::TokenCommand),
    /// Require authentication, import users, and read the audit log
    #[command(subcommand)]
    Accounts(policy::AccountsCommand),
}

pub async fn perform(server: &Server, order: AccountOrder) -> Result<(), Failure> {
    match order {
        AccountOrder::User(command) => users::perform(server, command).await,
        AccountOrder::Group(command) => groups::perform(server, command).await,
        AccountOrder::Role(command) => roles::perform(server, command).await,
        AccountOrder::Token(command) => tokens::perform(server, command).await,
        AccountOrder::Accounts(command) => policy::perform(server, command).await,
    }
}

/// One user, group or role.
#[derive(Debug, PartialEq, Args)]
pub struct One {
    /// Name
    name: String,
}

/// The objects to remove.
#[derive(Debug, PartialEq, Args)]
pub struct Removal {
    /// Names
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    consent: Yes,
}

impl Removal {
    /// Names the `effect` and asks, if there is somebody to answer.
    fn confirm(&self, kind: &str, effect: &str) -> Result<(), Failure> {
        if !self.consent.asks() {
            return Ok(());
        }
        let objects = match &*self.names {
            [one] => format!("{kind} {}", name(one)),
            several => format!("{} {kind}s", several.len()),
        };
        confirmation::ask(&Forecast {
            sentences: vec![effect.to_owned()],
            question: format!("Remove {objects}?"),
        })
    }

    async fn run(&self, server: &Server, kind: &str) -> Result<(), Failure> {
        for_each(server, &self.names, async |one: &str| {
            server.ask(Verb::Delete, &path(kind, one)).await?;
            let text = format!("Removed {kind} {}.\n", name(one));
            Ok((json!({"name": one, "removed": true}), text))
        })
        .await
    }
}

/// Runs `change` for each name, and goes on after a refusal, as `rm` does. `change` returns the answer and its text.
///
/// Texts are printed at once, because they can hold a generated password. JSON is an array if there are several names.
async fn for_each(
    server: &Server,
    names: &[String],
    change: impl AsyncFn(&str) -> Result<(Value, String), Failure>,
) -> Result<(), Failure> {
    let mut output = Stream::begin(server, names.len());
    let (mut last, mut refused) = (String::new(), 0);
    let mut ended = Ok(());
    for one in names {
        match change(one).await {
            Ok((answer, text)) => output.add(&answer, &text)?,
            // A refusal that repeats does not concern the name: the token is wrong, for example.
            Err(Failure::Refused(why)) if why == last => {
                ended = Err(Failure::refused("the remaining names were not tried"));
                break;
            }
            Err(Failure::Refused(why)) if names.len() > 1 => {
                refused += 1;
                note(&why);
                last = why;
                let text = format!("{refused} of {} names were refused", names.len());
                ended = Err(Failure::Refused(text));
            }
            Err(failure) => {
                ended = Err(failure);
                break;
            }
        }
    }
    output.end()?;
    ended
}

/// Prints answers as they arrive.
struct Stream {
    format: Format,
    is_array: bool,
    printed: usize,
}

impl Stream {
    fn begin(server: &Server, answers: usize) -> Stream {
        Stream {
            format: server.format(),
            is_array: answers > 1 && server.format() == Format::Json,
            printed: 0,
        }
    }

    fn add(&mut self, answer: &Value, text: &str) -> Result<(), Failure> {
        let json = json_line(answer);
        self.printed += 1;
        print_secret(&match (self.format, self.is_array, self.printed) {
            (Format::Text, ..) => text.to_owned(),
            (_, false, _) => json,
            (_, true, 1) => format!("[{}", json.trim_end()),
            (_, true, _) => format!(",{}", json.trim_end()),
        })
    }

    fn end(self) -> Result<(), Failure> {
        match (self.is_array, self.printed) {
            (false, _) => Ok(()),
            (true, 0) => print_secret("[]\n"),
            (true, _) => print_secret("]\n"),
        }
    }
}

/// Prints text that cannot be asked for again. Unlike for a list, a reader that has left is a failure.
fn print_secret(text: &str) -> Result<(), Failure> {
    print(text).map_err(|error| Failure::Refused(format!("standard output: {error}")))
}

/// The path of a user, group, role or token.
fn path(kind: &str, name: &str) -> String {
    format!("/accounts/{kind}s/{}", segment(name))
}

/// The names in a list of links, with each priority other than the default.
fn links(list: &[Link]) -> String {
    let shown = list.iter().map(|link| match link.priority {
        LINK_PRIORITY => link.name.clone(),
        priority => format!("{} ({priority})", link.name),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// A link as the command line has it: `NAME`, or `NAME=PRIORITY`.
fn link(text: &str) -> Value {
    let ranked = text.rsplit_once('=');
    match ranked.and_then(|(name, priority)| Some((name, priority.parse::<i32>().ok()?))) {
        Some((name, priority)) => json!({"name": name, "priority": priority}),
        None => text.into(),
    }
}

fn linked(texts: &[String]) -> Value {
    texts.iter().map(|text| link(text)).collect()
}

/// The object without its null fields and its empty lists and objects.
fn given(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| match value {
            Value::Null => false,
            Value::Array(list) => !list.is_empty(),
            Value::Object(inner) => !inner.is_empty(),
            _ => true,
        });
    }
    object
}

/// The body of a PATCH, which must change something.
fn changes(object: Value) -> Result<Value, Failure> {
    Some(given(object))
        .filter(|body| *body != json!({}))
        .ok_or_else(|| Failure::refused("nothing to change: --help lists the options"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;

    #[test]
    fn a_link_may_have_a_priority() {
        assert_eq!(link("staff=5"), json!({"name": "staff", "priority": 5}));
        assert_eq!(link("ou=staff"), json!("ou=staff"));
        let list = json!([{"name": "a", "priority": 5}, {"name": "b", "priority": -1}]);
        assert_eq!(links(&sample::<Vec<_>>(&list)), "a (5), b");
    }

    #[test]
    fn a_change_keeps_empty_texts_and_must_not_be_empty() {
        let body = changes(json!({"client_id": "", "superuser": null, "add_roles": []}));
        assert_eq!(body.ok(), Some(json!({"client_id": ""})));
        assert!(changes(json!({"superuser": null, "limits": {}})).is_err());
    }
}
