//! The temporary users and roles of a run, which it manages through the HTTP API.

use super::plan::Login;
use crate::ctl::{error_of, output::printable, typed};
use raftmq_api::client::{Client, ClientError};
use raftmq_api_types::UserRow;
use serde_json::{Value, json};
use std::cell::RefCell;

/// A request that has failed.
pub(super) struct ApiFailure {
    /// The status of the answer; `None`: there was none.
    status: Option<u16>,
    /// Whether the request has certainly changed nothing.
    pub is_refusal: bool,
    pub text: String,
}

impl From<ApiFailure> for String {
    fn from(failure: ApiFailure) -> String {
        failure.text
    }
}

/// The API, and the accounts to remove at the end.
pub(super) struct Directory {
    /// The first of them that accepts the connection gets a request.
    apis: Vec<Client>,
    /// The paths of the accounts that may exist, the oldest first.
    created: RefCell<Vec<String>>,
}

impl Directory {
    pub fn new(apis: Vec<Client>) -> Self {
        let created = RefCell::default();
        Self { apis, created }
    }

    /// Adds a role that allows everything below `topic_root`.
    pub async fn add_role(&self, name: &str, topic_root: &str) -> Result<(), ApiFailure> {
        let rules = ["publish", "receive", "subscribe", "unsubscribe"].map(
            |action| json!({"action": action, "topic": format!("{topic_root}#"), "allow": true}),
        );
        let role = json!({"name": name, "rules": rules});
        self.add("roles", name, role).await.map(|_| ())
    }

    /// Adds a user with a generated password, and with the role of the same name.
    pub async fn add_user(&self, name: &str) -> Result<Login, String> {
        let user = json!({"name": name, "roles": [name], "generate_password": true});
        let answer = self.add("users", name, user).await?;
        let password = typed(&answer)
            .ok()
            .and_then(|user: UserRow| user.password)
            .ok_or("the HTTP API has not answered with a password")?;
        Ok(Login {
            user_name: Some(name.to_owned()),
            password: Some(password.into()),
        })
    }

    pub async fn deny_receiving(&self, role: &str, topic: &str) -> Result<(), ApiFailure> {
        let rule = json!({"action": "receive", "topic": topic, "allow": false, "priority": 1});
        let change = Some(json!({"add_rules": [rule]}));
        self.ask("PATCH", &format!("/roles/{role}"), change)
            .await
            .map(|_| ())
    }

    pub async fn remove_user(&self, name: &str) -> Result<(), ApiFailure> {
        self.remove(&format!("/users/{name}")).await
    }

    /// Removes all accounts of the run. Returns the paths of those that remain, with the reasons.
    pub async fn clean_up(&self) -> Vec<String> {
        let mut left = Vec::new();
        for path in self.created.take().iter().rev() {
            match self.remove(path).await {
                Err(failure) if failure.status != Some(404) => {
                    left.push(format!("{path} ({})", failure.text));
                }
                _ => {}
            }
        }
        left
    }

    /// Notes the account first, because the run can be interrupted before the answer.
    async fn add(&self, kind: &str, name: &str, mut account: Value) -> Result<Value, ApiFailure> {
        self.created.borrow_mut().push(format!("/{kind}/{name}"));
        account["text_description"] = "temporary, made by raftmq verify".into();
        let answer = self.ask("POST", &format!("/{kind}"), Some(account)).await;
        if answer.as_ref().is_err_and(|failure| failure.is_refusal) {
            self.created.borrow_mut().pop();
        }
        answer
    }

    async fn remove(&self, path: &str) -> Result<(), ApiFailure> {
        self.ask("DELETE", path, None).await?;
        self.created.borrow_mut().retain(|own| own != path);
        Ok(())
    }

    async fn ask(
        &self,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, ApiFailure> {
        let unanswered = |text: String, is_refusal| ApiFailure {
            status: None,
            is_refusal,
            text,
        };
        let mut unreached = "it needs --url with the address of the HTTP API".to_owned();
        let path = format!("/api/v1/accounts{path}");
        for api in &self.apis {
            let verb = method
                .parse()
                .map_err(|_| unanswered(format!("{method} is no method"), true))?;
            let body = body.as_ref().map(|body| body.to_string().into_bytes());
            let reply = match Box::pin(api.send(verb, &path, body)).await {
                Ok(reply) => reply,
                Err(error @ ClientError::NotConnected { .. }) => {
                    unreached = error.to_string();
                    continue;
                }
                Err(error) => return Err(unanswered(error.to_string(), false)),
            };
            // DELETE answers with plain text.
            let answer: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
            if reply.status == 200 {
                return Ok(answer);
            }
            let why = match reply.status {
                401 => "set RAFTMQ_TOKEN to a token that may manage accounts".to_owned(),
                _ => printable(
                    Some(error_of(&answer).message)
                        .filter(|it| !it.is_empty())
                        .unwrap_or("this is not the API of a node"),
                ),
            };
            return Err(ApiFailure {
                status: Some(reply.status),
                is_refusal: reply.status < 500,
                text: format!("{} answers {}: {why}", api.url(), reply.status),
            });
        }
        Err(unanswered(unreached, true))
    }
}
