//! One run of the checks: names that no other client has, and the sessions to remove at the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use raftmq_mqtt::codec::QoS;
use raftmq_store::table::accounts::temporary_name;
use serde_json::json;

use super::Plan;
use super::client::{Client, Lifetime, SESSION_EXPIRY_SECONDS};
use super::directory::Directory;
use super::plan::Login;
use super::report::{Outcome, Verdict};
use crate::ctl::output::{count, list};

pub(super) struct Trial {
    pub plan: Plan,
    pub directory: Directory,
    /// The login of the plan, or a temporary one.
    login: RefCell<Login>,
    /// A random part of all names, so that concurrent runs do not meet.
    id: u32,
    names: Cell<usize>,
    /// The highest QoS that all nodes support.
    qos_max: Cell<QoS>,
    /// Each persistent session with each node that it has visited. Brokers that form no cluster each keep a session.
    sessions: RefCell<BTreeSet<(String, usize)>>,
    /// Nodes that the cleanup does not ask.
    dead: RefCell<BTreeSet<usize>>,
    /// Whether a node has refused a CONNECT for its login.
    was_unauthorized: Cell<bool>,
}

impl Trial {
    pub fn new(plan: Plan) -> Self {
        Self {
            directory: Directory::new(plan.apis.clone()),
            login: RefCell::new(plan.login.clone()),
            plan,
            id: rand::random(),
            names: Cell::new(0),
            qos_max: Cell::new(QoS::ExactlyOnce),
            sessions: RefCell::default(),
            dead: RefCell::default(),
            was_unauthorized: Cell::new(false),
        }
    }

    fn next_name(&self) -> usize {
        self.names.replace(self.names.get() + 1)
    }

    /// The beginning of all topics of this run.
    pub fn topic_root(&self) -> String {
        format!("{}/{:08x}/", self.plan.topic_prefix, self.id)
    }

    pub fn new_topic(&self) -> String {
        format!("{}{}", self.topic_root(), self.next_name())
    }

    pub fn new_client_id(&self) -> String {
        format!(
            "{}-{:08x}-{}",
            self.plan.client_prefix,
            self.id,
            self.next_name()
        )
    }

    /// A name for a user and its role.
    pub fn new_account_name(&self) -> String {
        temporary_name(self.id, self.next_name())
    }

    pub fn login(&self) -> Login {
        self.login.borrow().clone()
    }

    /// Connects a client with a new identifier.
    pub async fn client(&self, node: usize, lifetime: Lifetime) -> Result<Client<'_>, String> {
        Client::open(self, self.new_client_id(), node, lifetime).await
    }

    /// QoS 1, and QoS 2 if all nodes support it.
    pub fn qos_levels(&self) -> &'static [QoS] {
        match self.qos_max.get() {
            QoS::ExactlyOnce => &[QoS::AtLeastOnce, QoS::ExactlyOnce],
            _ => &[QoS::AtLeastOnce],
        }
    }

    pub fn note_session(&self, client_id: &str, node: usize) {
        self.sessions
            .borrow_mut()
            .insert((client_id.to_owned(), node));
    }

    pub fn note_death(&self, node: usize) {
        self.dead.borrow_mut().insert(node);
    }

    pub fn note_unauthorized(&self) {
        self.was_unauthorized.set(true);
    }

    /// Tries the login of the plan. If that has no user name and a node refuses it, adds a temporary user.
    pub async fn gain_access(&self) -> Result<Outcome, String> {
        let why = match Box::pin(self.try_access()).await {
            Err(why) if self.plan.login.user_name.is_none() => why,
            tried => return tried,
        };
        if !self.was_unauthorized.get() {
            return Err(why);
        }
        let name = self.new_account_name();
        let with_cause =
            |cause: String| format!("{why}. No temporary user could be added: {cause}");
        let role = self.directory.add_role(&name, &self.topic_root()).await;
        role.map_err(|failure| with_cause(failure.text))?;
        let login = self.directory.add_user(&name).await.map_err(with_cause)?;
        self.login.replace(login);
        let mut outcome = Box::pin(self.try_access()).await?;
        outcome.summary += &format!(", as the temporary user {name}");
        Ok(outcome)
    }

    /// Connects, subscribes and publishes on each node, so that a wrong login does not look like a broken guarantee.
    async fn try_access(&self) -> Result<Outcome, String> {
        let nodes = self.plan.nodes.len();
        for node in 0..nodes {
            let mut client = self.client(node, Lifetime::Connection).await?;
            self.qos_max
                .set(self.qos_max.get().min(client.session.qos_max));
            client
                .subscribe(&self.new_topic(), QoS::AtLeastOnce)
                .await?;
            client.publish(&self.new_topic(), 0).await?;
            client.disconnect().await;
        }
        let (topics, qos_max) = (self.topic_root(), self.qos_max.get().number());
        Ok(Outcome {
            verdict: Verdict::Pass,
            summary: format!(
                "{}, QoS up to {qos_max}, topics below {topics}",
                count(nodes as u64, "node", "nodes")
            ),
            figures: json!({"nodes": nodes, "qos_max": qos_max}),
        })
    }

    /// Removes the persistent sessions, with their subscriptions and queues, and the temporary accounts.
    pub async fn clean_up(&self) -> Outcome {
        let (mut all, mut left) = (BTreeSet::new(), BTreeSet::new());
        for (client_id, node) in self.sessions.take() {
            if !self.remove_session(&client_id, node).await {
                left.insert(client_id.clone());
            }
            all.insert(client_id);
        }
        let (removed, left) = (all.len() - left.len(), left.len());
        let mut summary = format!("{} removed", count(removed as u64, "session", "sessions"));
        if left > 0 {
            summary += &format!(
                "; no node has accepted {left} more, which expire in {SESSION_EXPIRY_SECONDS} s"
            );
        }
        let accounts = self.directory.clean_up().await;
        if !accounts.is_empty() {
            summary += &format!(
                "; remove these accounts with 'raftmq ctl': {}",
                list(&accounts)
            );
        }
        Outcome {
            verdict: Verdict::of_violations(left + accounts.len()),
            summary,
            figures: json!({"removed": removed, "left": left, "accounts_left": accounts.len()}),
        }
    }

    /// A Clean Start discards the session, and its CONNACK confirms that.
    async fn remove_session(&self, client_id: &str, first: usize) -> bool {
        for node in (first..self.plan.nodes.len()).chain(0..first) {
            if self.dead.borrow().contains(&node) {
                continue;
            }
            match Client::open(self, client_id.to_owned(), node, Lifetime::Connection).await {
                Ok(mut client) => {
                    client.disconnect().await;
                    return true;
                }
                Err(_) => self.note_death(node),
            }
        }
        false
    }
}
