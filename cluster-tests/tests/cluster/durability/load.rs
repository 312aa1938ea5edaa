//! Traffic of every kind that runs while a test causes faults.
//!
//! Persistent and ordinary clients publish numbers with QoS 1 and 2, retained, delayed and as wills. Persistent sessions,
//! a share group and ordinary sessions receive them. Each client goes to another node when it loses its own.
//!
//! Call [`Load::start`], then [`Load::is_served`] after each fault, then [`Load::finish`].

mod audience;
mod dialer;
mod publisher;
mod subscriber;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use raftmq_cluster_tests::{
    Client, Cluster, SOON, START, Seed, Setup, Will, eventually, number_of, numbered,
};
use tokio::task::JoinSet;

use self::audience::Audience;
use self::dialer::{Dialer, Habit};
use self::publisher::{DELAYED, Publisher, RETAINED, STREAMS, WILLS};
use self::subscriber::{Inbox, OrdinarySession};
use super::{replicas_agree, subscribe_and_leave};

/// The client that is offline until the end.
const SLEEPER: &str = "sleeper";

/// Topic and number.
type MessageId = (&'static str, u64);

/// State that a client's task shares with the test.
pub struct Shared<T>(Arc<Mutex<T>>);

impl<T> Shared<T> {
    fn new(value: T) -> Self {
        Self(Arc::new(Mutex::new(value)))
    }

    fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("no client has panicked")
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Nodes whose queues hold all messages of a long run.
pub fn setup(nodes: u64) -> Setup {
    Setup::nodes(nodes)
        .production_timing()
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "1000000")
}

pub struct Load {
    seed: Seed,
    tasks: JoinSet<()>,
    stop: Arc<AtomicBool>,
    publishers: Vec<Publisher>,
    /// For each publisher, the count of acknowledged messages that are known to have arrived.
    checked: [usize; STREAMS.len()],
    audiences: Vec<Audience>,
    ordinary: Vec<Shared<OrdinarySession>>,
    /// The numbers of the wills whose CONNECT was accepted.
    wills: Vec<u64>,
    next_will: u64,
}

impl Load {
    pub async fn start(cluster: &Cluster, seed: &mut Seed) -> Self {
        let mut load = Self {
            seed: seed.fork(),
            tasks: JoinSet::new(),
            stop: Arc::default(),
            publishers: STREAMS.map(Publisher::new).into(),
            checked: [0; STREAMS.len()],
            audiences: Vec::new(),
            ordinary: Vec::new(),
            wills: Vec::new(),
            next_will: 0,
        };
        subscribe_and_leave(cluster.connect(1, SLEEPER).v4(), "load/#").await;
        load.subscribe(cluster, "stays", 2, &[Habit::Stays]).await;
        load.subscribe(cluster, "roams", 2, &[Habit::Roams]).await;
        load.subscribe(cluster, "qos-1", 1, &[Habit::Roams]).await;
        load.subscribe(cluster, "group", 2, &[Habit::Stays, Habit::Roams])
            .await;
        for id in ["ordinary-0", "ordinary-1"] {
            let dialer = Dialer::new(cluster, id, Habit::Ordinary, seed);
            let session = Shared::new(OrdinarySession::default());
            load.ordinary.push(session.clone());
            load.tasks.spawn(subscriber::receive_while_connected(
                dialer,
                session,
                load.publishers.clone(),
            ));
        }
        for publisher in load.publishers.clone() {
            let dialer = Dialer::new(
                cluster,
                publisher.stream.topic,
                publisher.stream.habit,
                seed,
            );
            load.tasks.spawn(publisher.run(dialer, load.stop.clone()));
        }
        load.is_served().await;
        load
    }

    /// Adds one persistent subscriber, or a share group of several.
    async fn subscribe(
        &mut self,
        cluster: &Cluster,
        name: &'static str,
        qos: u8,
        habits: &[Habit],
    ) {
        let filter = if habits.len() > 1 {
            "$share/group/load/#"
        } else {
            "load/#"
        };
        let mut members = Vec::new();
        for (number, habit) in habits.iter().enumerate() {
            let id = format!("{name}-{number}");
            let client = cluster.connect(1, &id).v4().persistent().open().await;
            client.subscribed(filter, qos).await;
            client.disconnect().await;
            members.push(self.resume(cluster, &id, *habit));
        }
        self.audiences.push(Audience { name, qos, members });
    }

    fn resume(&mut self, cluster: &Cluster, id: &str, habit: Habit) -> Shared<Inbox> {
        let inbox = Shared::new(Inbox::default());
        let dialer = Dialer::new(cluster, id, habit, &mut self.seed);
        self.tasks.spawn(subscriber::receive(dialer, inbox.clone()));
        inbox
    }

    /// Connects a client with a will. It must be dropped, or lose its node, before [`Load::finish`].
    pub async fn client_with_will(&mut self, cluster: &Cluster, node: u64) -> Client {
        let client = eventually("a client with a will", START, async || {
            self.next_will += 1;
            let will = Will {
                payload: numbered(self.next_will),
                qos: 2,
                ..Will::new(WILLS, "")
            };
            let connect = cluster.connect(node, &format!("mortal-{}", self.next_will));
            connect
                .will(will)
                .try_open()
                .await
                .map_err(|refused| format!("{refused:?}"))
        })
        .await;
        self.wills.push(self.next_will);
        client
    }

    /// Waits until each publisher has a new message acknowledged, and the connected subscribers have all acknowledged
    /// messages. Delayed messages and wills are left to the end.
    pub async fn is_served(&mut self) {
        let mut expected = Vec::new();
        for (at, Publisher { stream, sender }) in self.publishers.clone().into_iter().enumerate() {
            let next = sender.lock().begun();
            let what = format!("an acknowledgement of {} from {next} on", stream.topic);
            eventually(&what, START, async || {
                self.check_tasks();
                let last = sender.lock().acknowledged().last().copied();
                (last >= Some(next))
                    .then_some(())
                    .ok_or(format!("{last:?}"))
            })
            .await;
            let new = sender.lock().acknowledged()[self.checked[at]..].to_vec();
            self.checked[at] += new.len();
            expected.extend(new.into_iter().map(|number| (stream.topic, number)));
        }
        expected.retain(|(topic, _)| *topic != DELAYED);
        self.arrive(&expected).await;
    }

    /// Stops the publishers, and checks every promise. All nodes must run.
    pub async fn finish(mut self, cluster: &Cluster) {
        self.is_served().await;
        self.stop.store(true, Ordering::SeqCst);
        let members = vec![self.resume(cluster, SLEEPER, Habit::Stays)];
        self.audiences.push(Audience {
            name: SLEEPER,
            qos: 2,
            members,
        });
        let mut expected: Vec<_> = self.wills.iter().map(|number| (WILLS, *number)).collect();
        for Publisher { stream, sender } in &self.publishers {
            eventually("the last acknowledgement", START, async || {
                let is_done = sender.lock().is_done();
                is_done.then_some(()).ok_or(stream.topic.to_owned())
            })
            .await;
            expected.extend(
                sender
                    .lock()
                    .acknowledged()
                    .iter()
                    .map(|number| (stream.topic, *number)),
            );
        }
        println!("{} messages were acknowledged", expected.len());
        self.arrive(&expected).await;
        let last = expected.iter().rfind(|(topic, _)| *topic == RETAINED);
        is_retained(cluster, last.expect("a retained message").1).await;
        replicas_agree(cluster).await;
        self.check_tasks();
        for audience in &self.audiences {
            audience.judge(&self.publishers);
        }
        for node in cluster.nodes() {
            assert!(!node.log_text().contains("panicked"), "node {}", node.id());
        }
    }

    /// Each piece has its own deadline, because the queue of a long run takes long to deliver.
    async fn arrive(&mut self, expected: &[MessageId]) {
        for piece in expected.chunks(500) {
            eventually("all acknowledged messages", START, async || {
                self.check_tasks();
                piece
                    .iter()
                    .try_for_each(|message| self.has_arrived(*message))
            })
            .await;
        }
    }

    fn has_arrived(&self, (topic, number): MessageId) -> Result<(), String> {
        if let Some(audience) = self
            .audiences
            .iter()
            .find(|audience| !audience.has(topic, number))
        {
            return Err(format!("{} lacks {topic} {number}", audience.name));
        }
        for (at, session) in self.ordinary.iter().map(Shared::lock).enumerate() {
            if !session.is_subscribed() {
                return Err(format!("ordinary-{at} has no SUBACK"));
            }
            if session.lacks(topic, number) {
                return Err(format!("ordinary-{at} lacks {topic} {number}"));
            }
        }
        Ok(())
    }

    fn check_tasks(&mut self) {
        if let Some(ended) = self.tasks.try_join_next() {
            panic!("a client has failed: {ended:?}");
        }
    }
}

async fn is_retained(cluster: &Cluster, number: u64) {
    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed(RETAINED, 1).await;
    assert_eq!(
        number_of(&reader.next_message(SOON).await),
        number,
        "the retained message"
    );
}
