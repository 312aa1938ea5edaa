//! A dry run of a publication at this node: the router's decisions, and how this node's sessions would handle the
//! message.

use super::{
    dry_run, explain_access, local::LocalNode, member_status::link_states, queue_view, suspensions,
};
use futures::future::join_all;
use raftmq_api::{
    NodeError,
    node::{
        ExplainQuestion, ExplainReply, ExplainedGroup, ExplainedStream, ExplainedSubscriber,
        LiveSubscriber,
    },
};
use raftmq_engine::{Account, DryRun, Engine, Explained, Explanation, ReceiverState, shard_of};
use raftmq_mqtt::{
    session::{OutboundLimits, QueueDrop, QueuedQos0},
    topic::DelayedName,
};
use raftmq_plugin_api::{Extensions, Judgement};
use raftmq_proto::v1::ExplainedReader;
use raftmq_store::{streams::StreamId, table::Table};
use std::{collections::BTreeMap, sync::Arc};

/// The most clients that are listed as readers of one stream.
const READERS_MAX: usize = 20;

impl LocalNode {
    pub(super) async fn explanation(
        &self,
        mut question: ExplainQuestion,
    ) -> Result<ExplainReply, NodeError> {
        let account = explain_access::account_of(&self.engine, &question);
        let delay_seconds = self.resolve_name(&mut question, account.as_ref()).await?;
        let engine = &self.engine;
        let topic: Arc<str> = question.topic.as_str().into();
        let asked = topic.clone();
        let turn = engine.mailbox_of(&question.publisher);
        let turn = turn
            .ask(move |shard| shard.inspector().round_robin_counter(&asked))
            .await;
        let publisher = self.publish_decision(&question).await;
        let extensions = engine.extensions.current();
        let (explanation, streams) = {
            let table = engine.store.table().read();
            let run = DryRun {
                node: engine.node_id.into(),
                topic: &topic,
                publisher: &question.publisher,
                addressee: question.addressee.as_deref(),
                turn: turn.unwrap_or(0),
                strategy: extensions.share_strategy,
                limit: usize::try_from(question.limit).unwrap_or(usize::MAX),
            };
            dry_run::route(engine, &table, &run)
        };
        let mut live = self
            .receiver_states(&explanation, &extensions, &question.topic)
            .await;
        for addressee in live.iter_mut().filter(|_| question.addressee.is_some()) {
            let verdict = addressee.subscribe.as_ref();
            addressee.withheld |=
                verdict.is_some_and(|acl| acl.outcome() == raftmq_proto::v1::AclOutcome::Denied);
        }
        let mut streams = self.capturing_streams(streams, &question);
        self.judge_readers(&mut streams, &topic).await;
        let mut reply = ExplainReply {
            addressee: question.addressee.clone(),
            suspended: suspensions::of_topic(engine, &topic, &streams),
            stranded: self.stranded(&explanation, &extensions),
            streams,
            queues_refuse: explanation.needs_queues && engine.are_queues_full(),
            ..reply(explanation, live, link_states(engine))
        };
        queue_view::complete_subscribers(engine, &mut reply.live);
        queue_view::complete_subscribers(engine, &mut reply.stranded);
        reply.share_strategy = extensions.share_strategy.name().to_owned();
        (reply.topic, reply.delay_seconds) = (question.topic.clone(), delay_seconds);
        let former = engine.former_subscribers(&topic).await;
        reply.former_subscribers = former.ok_or_else(super::local::stopped)?;
        reply.publisher_is_here = publisher.is_some();
        reply.publish = Some(match publisher {
            Some(judgement) => explain_access::told(judgement, "PUBLISH"),
            None => {
                let account = account.as_ref();
                let verdict = explain_access::of_absent_publisher(&extensions, &question, account);
                match account {
                    Some(_) => verdict,
                    None => explain_access::without_account(engine, verdict),
                }
            }
        });
        Ok(reply)
    }

    /// Asks the shards of this node's readers whether their access rules deny the topic.
    async fn judge_readers(&self, streams: &mut [ExplainedStream], topic: &Arc<str>) {
        for stream in streams {
            for reader in stream.readers.iter_mut().filter(|one| !one.is_connector) {
                let client_id = reader.name.clone();
                let name = stream.name.clone();
                let topic = topic.clone();
                let mailbox = self.engine.mailbox_of(&client_id);
                let asked = mailbox
                    .ask(move |shard| shard.inspector().withholds(&client_id, &name, &topic));
                reader.is_withheld = asked.await.flatten() == Some(true);
            }
        }
    }

    fn capturing_streams(
        &self,
        ids: Vec<StreamId>,
        question: &ExplainQuestion,
    ) -> Vec<ExplainedStream> {
        let log = self.engine.store.queues();
        let (queues, table) = (log.read(), self.engine.store.table().read());
        let explained = ids.into_iter().filter_map(|id| {
            Some(ExplainedStream {
                name: table.stream_by_id(id)?.name.clone(),
                is_full: queues
                    .stream(id)
                    .is_some_and(|it| it.refuses(question.topic.len() as u64)),
                lacks_disk_space: log.lacks_disk_space_for_streams(),
                readers: readers_of(&self.engine, &table, id, question),
            })
        });
        let mut streams: Vec<_> = explained.collect();
        streams.sort_by(|one, other| one.name.cmp(&other.name));
        streams
    }

    /// Turns the topic name of a PUBLISH into its final topic and its addressee. Returns its delay in seconds.
    async fn resolve_name(
        &self,
        question: &mut ExplainQuestion,
        account: Option<&Account>,
    ) -> Result<u32, NodeError> {
        if question.as_routed {
            return Ok(0);
        }
        let delayed = DelayedName::parse(&question.topic);
        let (name, delay_seconds) = match delayed.filter(|_| self.engine.settings.delayed_publish) {
            None => (question.topic.as_str(), 0),
            Some(Ok(delayed)) => (delayed.topic, delayed.seconds),
            Some(Err(error)) => {
                let message = format!("no client can publish to {:?}: {error}", question.topic);
                return Err(NodeError::Refused(message));
            }
        };
        let extensions = self.engine.extensions.current();
        let address = extensions.p2p.and_then(|mode| mode.split(name));
        if address.is_some() && delay_seconds > 0 {
            let message = "a message to one client cannot be delayed";
            return Err(NodeError::Refused(message.to_owned()));
        }
        question.addressee = address.map(|(client_id, _)| client_id.to_owned());
        let name = address.map_or(name, |(_, name)| name);
        let (publisher, asked) = (question.publisher.clone(), name.to_owned());
        let mailbox = self.engine.mailbox_of(&publisher);
        let known = mailbox.ask(move |shard| shard.inspector().published_name(&publisher, &asked));
        if let Some(topic) = known.await.flatten() {
            question.topic = topic;
            return Ok(delay_seconds);
        }
        let (client_id, user_name) = (&question.publisher, question.username.as_deref());
        let rules = extensions.rewrite.as_ref();
        let name = [account.map_or("", Account::mount_point), name].concat();
        let rewritten = rules.and_then(|rules| rules.name(&name, client_id, user_name));
        question.topic = rewritten.unwrap_or(name);
        Ok(delay_seconds)
    }

    /// Checks the publisher against the access rules of its connection, if it is connected to this node.
    async fn publish_decision(&self, question: &ExplainQuestion) -> Option<Judgement> {
        let (publisher, topic) = (question.publisher.clone(), question.topic.clone());
        let shard = shard_of(&publisher, self.engine.mailboxes.len());
        let asked = self.engine.mailboxes[shard.index()]
            .ask(move |shard| shard.inspector().ask_about_publish(&publisher, &topic));
        Some(asked.await??.await)
    }

    /// The persistent subscribers whose nodes are down, still without the state of their queues.
    fn stranded(&self, explanation: &Explanation, extensions: &Extensions) -> Vec<LiveSubscriber> {
        let settings = &self.engine.settings;
        let members = explanation.groups.iter().flat_map(|group| &group.members);
        let all = explanation.subscribers.iter().chain(members);
        let offline = |explained: &Explained| {
            let state = ReceiverState {
                client_id: explained.subscriber.client_id.clone(),
                inflight_max: settings.max_inflight,
                ..ReceiverState::default()
            };
            live(state, settings.outbound_limits, extensions)
        };
        all.filter(|explained| explained.is_persistent && !explained.node_is_up)
            .map(offline)
            .collect()
    }

    /// Asks each shard how its subscribers would handle the message.
    async fn receiver_states(
        &self,
        explanation: &Explanation,
        extensions: &Extensions,
        topic: &str,
    ) -> Vec<LiveSubscriber> {
        let engine = &self.engine;
        let members = explanation.groups.iter().flat_map(|group| {
            let members = group.members.iter();
            members.map(move |member| (member, Some(&*group.share)))
        });
        let unshared = explanation.subscribers.iter().map(|one| (one, None));
        let mut own: BTreeMap<&Arc<str>, Vec<Arc<str>>> = BTreeMap::new();
        for (explained, share) in unshared.chain(members) {
            if u64::from(explained.node) == engine.node_id {
                let filters = own.entry(&explained.subscriber.client_id).or_default();
                filters.extend(explained.filters.iter().map(|filter| match share {
                    Some(share) => Arc::from(format!("$share/{share}/{filter}")),
                    None => filter.clone(),
                }));
            }
        }
        let mut by_shard = vec![Vec::new(); engine.mailboxes.len()];
        for (client_id, filters) in own {
            let shard = shard_of(client_id, engine.mailboxes.len());
            by_shard[shard.index()].push((client_id.clone(), filters));
        }
        let shards = engine.mailboxes.iter().zip(by_shard);
        let asked = shards
            .filter(|(_, clients)| !clients.is_empty())
            .map(|(mailbox, clients)| {
                let topic = topic.to_owned();
                mailbox.ask(move |shard| shard.inspector().receiver_states(clients, &topic))
            });
        let limits = engine.settings.outbound_limits;
        let answers = join_all(asked).await.into_iter().flatten().flatten();
        answers
            .map(|reception| live(reception, limits, extensions))
            .collect()
    }
}

/// The connectors of a stream, and the first clients whose filters match the topic.
fn readers_of(
    engine: &Engine,
    table: &Table,
    stream: StreamId,
    question: &ExplainQuestion,
) -> Vec<ExplainedReader> {
    let topic = question.topic.as_str();
    let name = table.stream_by_id(stream).map_or("", |it| &it.name);
    let connectors = dry_run::connectors(table, stream, topic).into_iter();
    let clients = table
        .stream_subscribers(name, topic, &question.publisher, READERS_MAX)
        .into_iter();
    let clients = clients.map(|(name, group)| ExplainedReader {
        is_active: table.session(&name).is_some_and(|it| it.connected),
        is_denied: !Account::admits_member(engine, table, (&name, topic), Some(topic)),
        name,
        group,
        ..ExplainedReader::default()
    });
    connectors.chain(clients).collect()
}

fn live(
    reception: ReceiverState,
    limits: OutboundLimits,
    extensions: &Extensions,
) -> LiveSubscriber {
    let subscribe = match &reception.subscribe {
        Some((filter, judgement)) => {
            explain_access::told(judgement.clone(), &format!("SUBSCRIBE to {filter}"))
        }
        None => explain_access::of_absent_subscriber(extensions),
    };
    LiveSubscriber {
        subscribe: Some(subscribe),
        client_id: reception.client_id.to_string(),
        connected: reception.connected,
        slow: reception.slow,
        withheld: reception.withheld,
        inflight: reception.inflight as u64,
        inflight_max: reception.inflight_max.into(),
        queue: reception.queue as u64,
        queue_max: limits.queue_messages_max.into(),
        queues_qos0: limits.queue_qos_0 != QueuedQos0::Dropped,
        drops_oldest: limits.queue_drop == QueueDrop::Oldest,
        queue_is_full: limits.grows.then_some(false),
        queue_grows: limits.grows,
    }
}

fn reply(
    explanation: Explanation,
    live: Vec<LiveSubscriber>,
    links: Vec<raftmq_api::node::LinkState>,
) -> ExplainReply {
    let filters = explanation.filters.iter();
    let groups = explanation.groups.into_iter();
    ExplainReply {
        applied_index: explanation.applied_index,
        filters: filters.map(|filter| filter.to_string()).collect(),
        subscribers: explanation.subscribers.into_iter().map(row).collect(),
        groups: groups.map(group).collect(),
        more: explanation.more,
        publisher_is_persistent: explanation.publisher_is_persistent,
        live,
        links,
        ..ExplainReply::default()
    }
}

fn group(group: raftmq_engine::ExplainedGroup) -> ExplainedGroup {
    ExplainedGroup {
        share: group.share.to_string(),
        filter: group.filter.to_string(),
        members: group.members.into_iter().map(row).collect(),
        picked: group.picked.map(|picked| picked.to_string()),
        candidates: group.candidates as u64,
    }
}

fn row(explained: Explained) -> ExplainedSubscriber {
    let subscriber = explained.subscriber;
    let ids = subscriber.subscription_ids.iter();
    let mut filters: Vec<_> = explained.filters.iter().map(|f| f.to_string()).collect();
    filters.sort_unstable();
    ExplainedSubscriber {
        client_id: subscriber.client_id.to_string(),
        node_id: explained.node.into(),
        epoch: explained.epoch,
        filters,
        options: subscriber.options.into(),
        subscription_ids: ids.map(|id| id.get()).collect(),
        connected: explained.connected,
        node_is_up: explained.node_is_up,
        is_persistent: explained.is_persistent,
    }
}
