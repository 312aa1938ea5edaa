//! The filters of a request that read a stream: their checks, and the start of their readers.

use super::readers::{
    self, Feeder, READERS_MAX, Wanted,
    position::{Refusal, check_position},
};
use crate::{
    access::rights::Rights,
    session::{
        entries::SessionKey,
        stream_readers::{Granted, Source},
    },
    shard::{
        Shard,
        subscribe::{
            Subscriptions,
            flow::{CheckedFilter, Request},
            removal::unsubscribe_op,
        },
    },
};
use raftmq_mqtt::{
    budget::{Holding, Part},
    codec::{QoS, ReasonCode, SubscriptionIdentifier, SubscriptionOptions},
    stream_filter::{Start, StreamFilter, StreamFilterError},
    topic::SharedFilter,
};
use raftmq_proto::v1;
use raftmq_store::table::Subscribed;
use std::sync::Arc;

const BAD_START: Refusal = (
    ReasonCode::TopicFilterInvalid,
    "the start must be earliest, latest, a sequence number, a time, or a past duration such as -90m",
);
const BAD_FILTER: Refusal = (
    ReasonCode::TopicFilterInvalid,
    "the filter must be $stream/<name>[@<start>][/<filter>]",
);
const NO_STREAM: Refusal = (ReasonCode::TopicFilterInvalid, "there is no such stream");
const DENIED: Refusal = (
    ReasonCode::NotAuthorized,
    "access rules do not allow this stream",
);
const TOO_MANY: Refusal = (
    ReasonCode::QuotaExceeded,
    "the session has too many subscriptions to streams",
);
const NO_ROOM: Refusal = (ReasonCode::QuotaExceeded, "the disk is nearly full");
const NO_MEMORY: Refusal = (
    ReasonCode::QuotaExceeded,
    "this node has no memory left for further subscriptions to streams",
);
const ALL_DENIED: Refusal = (
    ReasonCode::NotAuthorized,
    "access rules allow none of the topics of this group",
);

/// The part of a request that concerns streams.
#[derive(Default)]
pub(crate) struct StreamRequest {
    /// The user property `stream-offset`. A start in a filter takes precedence.
    offset: Option<String>,
    wanted: Vec<Wanted>,
    /// The first refusal.
    refusal: Option<Refusal>,
}

impl StreamRequest {
    pub fn starting_at(offset: Option<&str>) -> StreamRequest {
        StreamRequest {
            offset: offset.map(str::to_owned),
            ..StreamRequest::default()
        }
    }

    /// Whether the filter reads a stream.
    pub fn has(&self, filter: &str) -> bool {
        self.wanted.iter().any(|it| it.source.filter == filter)
    }

    /// Tells the review of the session which topics the readers may bring.
    pub fn grant_topics(&self, rights: &mut Rights) {
        for Wanted {
            source, granted, ..
        } in &self.wanted
        {
            if let Some(Ok(stream)) = StreamFilter::parse(&source.filter) {
                rights.judge_stream(stream, &source.share, granted.options.qos);
            }
        }
    }

    /// The Reason String, if a stream was refused with this code.
    pub fn reason_for(&self, code: ReasonCode) -> Option<&'static str> {
        self.refusal.filter(|it| it.0 == code).map(|it| it.1)
    }
}

impl Request {
    /// Forgets the readers whose subscriptions the table has refused. Returns whether any are left.
    pub(crate) fn keep_granted_readers(&mut self, each: &[Subscribed]) -> bool {
        self.streams.wanted.retain(|Wanted { source, .. }| {
            let proposed = self.entries.iter().flat_map(|it| &it.subscription);
            proposed.zip(each).any(|(it, became)| {
                *became != Subscribed::Full
                    && it.filter == source.filter
                    && it.share == source.share
            })
        });
        !self.streams.wanted.is_empty()
    }

    /// Refuses a reader whose subscription the table has, and takes its outcome out of `each`. Returns the subscription
    /// if this request has added it.
    fn refuse_reader(
        &mut self,
        source: &Source,
        refusal: Refusal,
        each: &mut Vec<Subscribed>,
    ) -> Option<v1::Subscription> {
        let is_it = |filter: &str, share: &str| filter == source.filter && share == source.share;
        let wanted = &mut self.streams.wanted;
        wanted.retain(|it| !is_it(&it.source.filter, &it.source.share));
        self.streams.refusal.get_or_insert(refusal);
        let proposed = self.entries.iter_mut().filter(|it| it.subscription.is_ok());
        let (index, entry) = proposed.take(each.len()).enumerate().find(|(_, entry)| {
            (entry.subscription.as_ref()).is_ok_and(|it| is_it(&it.filter, &it.share))
        })?;
        let subscription = std::mem::replace(&mut entry.subscription, Err(refusal.0));
        let is_added = each.remove(index) == Subscribed::Added;
        subscription.ok().filter(|_| is_added)
    }
}

impl Subscriptions<'_> {
    pub(crate) fn feeder(&mut self) -> Feeder<'_> {
        Feeder {
            deliverer: self.deliverer.reborrow(),
        }
    }

    /// Checks a filter that reads a stream. `None`: it is an ordinary one, as all are while there is no stream.
    pub(crate) fn checked_stream_filter(
        &self,
        key: SessionKey,
        (filter, options): (&str, SubscriptionOptions),
        id: Option<SubscriptionIdentifier>,
        request: &mut StreamRequest,
    ) -> Option<CheckedFilter> {
        if !filter.contains("$stream/")
            || !self.engine.store.table().read().has_streams_for_clients()
        {
            return None;
        }
        let shared = self.checked(key, filter).ok()?;
        let parsed = StreamFilter::parse(shared.filter)?;
        let connection = self.deliverer.sessions.get(key)?.connection.as_deref()?;
        let mut options = connection.options_of(filter, options);
        options.qos = options.qos.min(connection.listener.settings.max_qos);
        // Another member gets the job of one that fails, which QoS 2 forbids [MQTT-4.8.2-5].
        if shared.share.is_some() {
            options.qos = options.qos.min(QoS::AtLeastOnce);
        }
        let parsed = parsed.map_err(|error| match error {
            StreamFilterError::Start => BAD_START,
            _ => BAD_FILTER,
        });
        let granted = Granted { options, id };
        let wanted = parsed.and_then(|it| self.wanted_reader(key, (shared, it), granted, request));
        let subscription = match wanted {
            Ok(wanted) => {
                let subscription = v1::Subscription {
                    filter: wanted.source.filter.clone(),
                    share: wanted.source.share.clone(),
                    options: u32::from(options.byte()),
                    id: id.map_or(0, |id| id.get()),
                    limit: shared.limit,
                };
                request.wanted.push(wanted);
                Ok(subscription)
            }
            Err(refusal) => {
                request.refusal.get_or_insert(refusal);
                Err(refusal.0)
            }
        };
        Some(CheckedFilter {
            subscription,
            options,
        })
    }

    fn wanted_reader(
        &self,
        key: SessionKey,
        (shared, parsed): (SharedFilter<'_>, StreamFilter<'_>),
        granted: Granted,
        request: &StreamRequest,
    ) -> Result<Wanted, Refusal> {
        let start = parsed.start.or(request.offset.as_deref());
        start.map(Start::parse).transpose().map_err(|_| BAD_START)?;
        let (policy, share) = (self.policy(key), shared.share.unwrap_or_default());
        let filter = policy.mounted_stream_filter(parsed);
        raftmq_mqtt::topic::validate_filter(&filter).map_err(|_| BAD_FILTER)?;
        let source = Source::new(share, &filter).ok_or(BAD_FILTER)?;
        let access = source.access(granted);
        // The rules come first, so that a client cannot probe for names.
        if !policy.may_read_stream(access) {
            return Err(DENIED);
        }
        let entry = self.deliverer.sessions.get(key).ok_or(NO_STREAM)?;
        if source.group().is_some() && access.is_all_denied(entry) {
            return Err(ALL_DENIED);
        }
        let memory = self.check_room(key, &source, granted, request.wanted.len())?;
        if !policy.has_disk_space_for_subscription(&filter, share) {
            return Err(NO_ROOM);
        }
        Ok(Wanted {
            source: Arc::new(source),
            granted,
            start: start.unwrap_or_default().to_owned(),
            placed: None,
            memory,
        })
    }

    /// Checks that the stream exists and takes the reader. The request has `earlier` other readers. Returns the
    /// memory for the task of a new reader.
    fn check_room(
        &self,
        key: SessionKey,
        source: &Source,
        granted: Granted,
        earlier: usize,
    ) -> Result<Holding, Refusal> {
        let entry = self.deliverer.sessions.get(key).ok_or(NO_STREAM)?;
        let table = self.engine.store.table().read();
        let stream = table.stream_read_by(&source.filter).ok_or(NO_STREAM)?;
        let session = table.session(&entry.client_id);
        let is_new = !session.is_some_and(|it| it.is_subscribed(&source.filter, source.group()));
        drop(table);
        let running = entry.stream_readers.as_ref().filter(|_| is_new);
        if earlier + running.map_or(0, |readers| readers.count()) >= READERS_MAX {
            return Err(TOO_MANY);
        }
        if entry.cursor.is_some() || source.group().is_some() {
            check_position(&self.deliverer, entry, (stream, source), granted)?;
        }
        let mut memory = self.engine.streaming.readers.tasks.holding();
        if is_new && !memory.try_grow(source.task_bytes()) {
            self.engine.budget.of(Part::Sessions).count_limited();
            return Err(NO_MEMORY);
        }
        Ok(memory)
    }

    /// Answers a SUBSCRIBE once its readers have their positions.
    ///
    /// The first check can miss a member that has just joined on another node. The replicated state then refuses the
    /// reader, and the client gets the same SUBACK as from that check.
    pub(crate) fn finish_when_placed(&self, mut request: Request, mut each: Vec<Subscribed>) {
        let entry = self.deliverer.sessions.get(request.key);
        let owner = entry.map(|it| (it.client_id.clone(), it.ownership.epoch()));
        let engine = self.engine.clone();
        self.me.spawn(|shard| async move {
            let wanted = &mut request.streams.wanted;
            let mut added = Vec::new();
            for (source, refusal) in readers::place(&shard, request.key, wanted).await {
                added.extend(request.refuse_reader(&source, refusal, &mut each));
            }
            if let Some((client_id, epoch)) = owner.filter(|_| !added.is_empty())
                && Box::pin(
                    engine
                        .proposer
                        .propose(unsubscribe_op(&client_id, epoch, added)),
                )
                .await
                .is_err()
            {
                let mut shard = Shard::enter(&shard);
                shard.subscriptions().refuse_subscribe(&request);
                return;
            }
            let mut shard = Shard::enter(&shard);
            shard.subscriptions().finish_subscribe(request, &each);
        });
    }

    /// Starts the readers of a request whose connection goes on.
    pub(crate) fn start_readers(&mut self, request: Request) {
        let key = request.key;
        for wanted in request.streams.wanted {
            // Requests that were in flight together have not counted each other.
            if !self.feeder().start(key, wanted) {
                return self.disconnector().close(key, TOO_MANY.0, TOO_MANY.1);
            }
        }
    }
}
