//! The commands of mosquitto's dynamic security plugin, with its answers and error texts.
//!
//! A request is `{"commands": [...]}`, and its answer `{"responses": [...]}`. The commands run in order. Each is one
//! atomic change, and one that fails undoes nothing. A request can hold passwords, so no type here prints it.
//!
//! | module | concern |
//! | --- | --- |
//! | `command` | the list of commands, and how one of them runs |
//! | `fields` | reads the fields of a command, as leniently as mosquitto |
//! | `answer` | responses, errors, pages of lists, and the limit on their size |
//! | `links` | the roles, groups and clients that a command names |
//! | `clients`, `groups`, `roles`, `policy` | the commands for each kind of object |

mod answer;
mod clients;
mod command;
mod fields;
mod groups;
mod links;
mod policy;
mod roles;
#[cfg(test)]
mod tests;

use crate::{Accounts, Author, ChangeError, Directory};
use answer::{Failure, Response, Room};
use fields::Fields;
use raftmq_state::table::accounts::{Decision, Names, Request};
use serde_json::value::RawValue;
use std::net::IpAddr;

/// The topic of requests.
pub const TOPIC: &str = "$CONTROL/dynamic-security/v1";

/// The client that has sent a request.
#[derive(Clone, Debug)]
pub struct Sender {
    /// Its client identifier.
    pub client_id: String,
    /// `None`: the client is anonymous.
    pub user_name: Option<String>,
    /// The version of the login with which the table has admitted the client. `None`: it is no user of the table.
    pub login_version: Option<u64>,
    /// Its address.
    pub ip: IpAddr,
}

impl Sender {
    /// Whether the login still holds, and a rule of a role opens the topic. A user with a topic prefix is a tenant, and
    /// its rules are about the topics below that prefix.
    fn is_administrator(&self, accounts: &Accounts) -> bool {
        let permissions = match &self.user_name {
            Some(name) => accounts
                .login(name)
                .filter(|login| {
                    !login.disabled && self.login_version.is_some_and(|it| login.accepts(it))
                })
                .and_then(|_| accounts.permissions(name)),
            None if accounts.policy().requires_login => None,
            None => accounts.anonymous_permissions(),
        };
        let who = Names {
            client_id: &self.client_id,
            user_name: self.user_name.as_deref().unwrap_or_default(),
        };
        permissions.is_some_and(|permissions| {
            let decision = permissions.decide(who, Request::Publish(TOPIC));
            matches!(decision, Decision::Rule { rule, .. } if rule.allow)
                && permissions.limits().topic_prefix.is_empty()
        })
    }

    fn author(&self) -> Author {
        Author {
            by: format!("mqtt:{}", self.user_name.as_deref().unwrap_or_default()),
            from: self.ip.to_string(),
        }
    }
}

/// Why no command of a request has run.
#[derive(Debug, PartialEq)]
pub enum NotRun {
    /// The sender may not manage accounts, or no longer.
    NotAuthorized,
    /// The accounts cannot be read.
    Unavailable(ChangeError),
}

/// Runs a request, and returns its answer, which has at most `answer_bytes_max`. The sender's right is checked again
/// before each command.
///
/// # Errors
/// No command has run.
pub async fn run(
    directory: &dyn Directory,
    sender: &Sender,
    request: &[u8],
    answer_bytes_max: usize,
) -> Result<String, NotRun> {
    if !sender.is_administrator(&directory.read().map_err(NotRun::Unavailable)?) {
        return Err(NotRun::NotAuthorized);
    }
    let (commands, mut room) = match parse(request, answer_bytes_max) {
        Ok(parsed) => parsed,
        Err(failure) => return Ok(refusal(&failure.to_string())),
    };
    let mut responses = Vec::with_capacity(commands.len());
    for command in &commands {
        let (mut response, command) = command::prepare(command);
        let is_last = response.ends_request();
        if let Some(command) = command {
            response.complete(command.run(directory, sender, &mut room).await);
        }
        responses.push(response);
        if is_last {
            break;
        }
    }
    Ok(answer::of(&responses))
}

/// The answer to a request that is refused as a whole.
pub fn refusal(error: &str) -> String {
    answer::of(&[Response::unknown(error)])
}

/// Returns the commands, and the room that their responses leave for data. So a command never runs without room for
/// its response.
fn parse(request: &[u8], answer_bytes_max: usize) -> Result<(Vec<Box<RawValue>>, Room), Failure> {
    // Programs in C often send the end of their string along, and mosquitto reads only up to it.
    let request = request.split(|byte| *byte == 0).next().unwrap_or(request);
    let request: &RawValue =
        serde_json::from_slice(request).map_err(|_| "Payload not valid JSON")?;
    let commands: Vec<Box<RawValue>> = Fields::of(request)
        .and_then(|request| request.get("commands"))
        .ok_or("Invalid/missing commands")?;
    let mut room = Room::new(answer_bytes_max);
    for command in &commands {
        room.reserve(&command::prepare(command).0)
            .map_err(|_| "Too many commands for one answer; split the request")?;
    }
    Ok((commands, room))
}
