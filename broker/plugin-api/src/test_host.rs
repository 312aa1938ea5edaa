//! A [`Host`] in memory and a client, for the unit tests of plugins.

use super::{
    Agreement, Counters, Fingerprint, Host, KnownClient, KnownMember, KnownRetained, LocalClient,
    Message, NodeStatus, PublishError, Receipt,
};
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use raftmq_mqtt::{codec::QoS, consent::Consent, topic};
use raftmq_telemetry::counters::LossReason;
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
    time::Duration,
};
use tokio::{net::UnixStream, sync::Notify, time::timeout};

/// How long a test waits for a plugin. Only a failing test waits this long.
const DEADLINE: Duration = Duration::from_secs(10);

/// Node 1 of a cluster without other members. It records what a plugin does, and routes nothing.
pub struct TestHost {
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    status: NodeStatus,
    sessions: BTreeMap<String, KnownClient>,
    published: VecDeque<PublishedMessage>,
    connections: VecDeque<(String, UnixStream)>,
    losses: Vec<(String, LossReason, u64)>,
    access_changes: usize,
    files: BTreeMap<String, String>,
}

/// A [`Message`] that a plugin has published to a [`TestHost`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedMessage {
    /// The topic name.
    pub topic: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// The QoS.
    pub qos: QoS,
    /// The RETAIN flag.
    pub retain: bool,
    /// The Message Expiry Interval.
    pub expiry_seconds: Option<u32>,
}

impl TestHost {
    /// A node that serves, and has no sessions.
    pub fn new() -> Arc<TestHost> {
        let state = State {
            status: NodeStatus::Serving,
            sessions: BTreeMap::new(),
            published: VecDeque::new(),
            connections: VecDeque::new(),
            losses: Vec::new(),
            access_changes: 0,
            files: BTreeMap::new(),
        };
        Arc::new(TestHost {
            state: Mutex::new(state),
            changed: Notify::new(),
        })
    }

    /// Changes the result of [`Host::status`].
    pub fn set_status(&self, status: NodeStatus) {
        self.state.lock().status = status;
    }

    /// Adds or replaces a result of [`Host::session`].
    pub fn set_session(&self, client_id: &str, client: KnownClient) {
        self.state
            .lock()
            .sessions
            .insert(client_id.to_owned(), client);
    }

    /// Takes the oldest message of [`Host::publish`].
    ///
    /// # Panics
    /// The plugin publishes nothing for 10 s.
    pub async fn next_published(&self) -> PublishedMessage {
        let message = self.next(|state| state.published.pop_front()).await;
        message.expect("the plugin publishes a message")
    }

    /// Takes the oldest connection of [`Host::connect`]: the client identifier, and the broker's end of the stream.
    ///
    /// # Panics
    /// The plugin opens no connection for 10 s.
    pub async fn next_connection(&self) -> (String, UnixStream) {
        let connection = self.next(|state| state.connections.pop_front()).await;
        connection.expect("the plugin opens a connection")
    }

    /// The arguments of all calls of [`Host::count_loss`].
    pub fn losses(&self) -> Vec<(String, LossReason, u64)> {
        self.state.lock().losses.clone()
    }

    /// The number of calls of [`Host::access_changed`].
    pub fn access_changes(&self) -> usize {
        self.state.lock().access_changes
    }

    async fn next<T>(&self, take: impl Fn(&mut State) -> Option<T>) -> Option<T> {
        let waiting = async {
            loop {
                let changed = self.changed.notified();
                let taken = take(&mut self.state.lock());
                match taken {
                    Some(taken) => return taken,
                    None => changed.await,
                }
            }
        };
        timeout(DEADLINE, waiting).await.ok()
    }
}

impl Host for TestHost {
    fn agreement(&self, _part: &str, own: Option<Fingerprint>) -> Agreement {
        Agreement::of(own, [])
    }

    fn node_id(&self) -> u64 {
        1
    }

    fn cluster_id(&self) -> String {
        "test".to_owned()
    }

    fn status(&self) -> NodeStatus {
        self.state.lock().status
    }

    fn nodes(&self) -> Vec<KnownMember> {
        vec![KnownMember { id: 1, is_up: true }]
    }

    fn session(&self, client_id: &str) -> Option<KnownClient> {
        self.state.lock().sessions.get(client_id).cloned()
    }

    fn queued_messages(&self, _: &str) -> usize {
        0
    }

    fn stream(&self, _: &str, _: &str) -> Option<crate::KnownStream> {
        None
    }

    fn backlog(&self, _: &str, _: Option<&str>) -> Option<Arc<dyn crate::Backlog>> {
        None
    }

    fn retained(&self, _: &str) -> Option<KnownRetained> {
        None
    }

    fn retained_by(&self, _: &str, _: Option<&str>) -> (Vec<String>, Option<String>) {
        (Vec::new(), None)
    }

    fn counters(&self) -> BoxFuture<'_, Option<Counters>> {
        Box::pin(ready(Some(Counters::default())))
    }

    fn publish(&self, message: Message<'_>) -> Result<Receipt, PublishError> {
        topic::validate_name(message.topic).map_err(|_| PublishError::InvalidTopic)?;
        self.state.lock().published.push_back(PublishedMessage {
            topic: message.topic.to_owned(),
            payload: message.payload.to_vec(),
            qos: message.qos,
            retain: message.retain,
            expiry_seconds: message.expiry_seconds,
        });
        self.changed.notify_waiters();
        Ok(Box::pin(ready(true)))
    }

    fn connect(&self, client: LocalClient<'_>) -> io::Result<UnixStream> {
        let (of_plugin, of_broker) = UnixStream::pair()?;
        let connection = (client.client_id.to_owned(), of_broker);
        self.state.lock().connections.push_back(connection);
        self.changed.notify_waiters();
        Ok(of_plugin)
    }

    fn forecast<'a>(&'a self, _: crate::PlannedChange<'a>) -> BoxFuture<'a, Result<u64, String>> {
        Box::pin(ready(Ok(0)))
    }

    fn keep_message_storage(
        &self,
        _: Consent,
    ) -> BoxFuture<'_, Result<crate::StorageCounts, String>> {
        Box::pin(ready(Ok(Default::default())))
    }

    fn read_file(&self, name: &str) -> io::Result<Option<String>> {
        Ok(self.state.lock().files.get(name).cloned())
    }

    fn write_file(&self, name: &str, text: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.files.insert(name.to_owned(), text.to_owned());
        Ok(())
    }

    fn access_changed(&self) {
        self.state.lock().access_changes += 1;
    }

    fn count_loss(&self, client_id: &str, reason: LossReason, messages: u64) {
        let loss = (client_id.to_owned(), reason, messages);
        self.state.lock().losses.push(loss);
    }
}
