//! Finds the partitions, and the offset at which each goes on, by the [rule](Sighting::resume) of all sources.
//!
//! An offset belongs to a topic id and a leader epoch. With a new id, the topic was made anew. With a new epoch, the log
//! may have been cut off, and other records may have the same offsets.

use super::{EARLIEST, KafkaSource, LATEST, Offsets, commits, name_of};
use crate::failure;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::join_all;
use krafka::{
    KrafkaError, ProtocolErrorKind, TopicInfo,
    admin::{DescribeClusterOptions, ListConsumerGroupOffsetsOptions, OffsetForLeaderEpochOptions},
    consumer::TopicPartition,
};
use raftmq_connector_api::{Bookmark, Break, Commits, Failure, Place, Resume, Sighting, Source};
use std::collections::BTreeMap;

/// The topic's id, as Kafka's tools write it. Kafka has ids from version 2.8 on.
fn identity_of(topic: &TopicInfo) -> Option<String> {
    (topic.topic_id != [0; 16]).then(|| URL_SAFE_NO_PAD.encode(topic.topic_id))
}

fn partitions_of(topic: &TopicInfo) -> impl Iterator<Item = TopicPartition> {
    let numbers = topic.partitions.keys();
    numbers.map(|number| TopicPartition::new(&topic.name, *number))
}

/// The partitions that have had an election since the bookmark, each with its former epoch.
fn elections(topic: &TopicInfo, bookmark: &Bookmark) -> Vec<(TopicPartition, i32)> {
    let elected = bookmark.places.iter().filter_map(|(number, place)| {
        let epoch = i32::try_from(place.stamp?).ok()?;
        (epoch < topic.leader_epoch(*number)?)
            .then(|| (TopicPartition::new(&topic.name, *number), epoch))
    });
    elected.collect()
}

impl KafkaSource {
    /// Whether the topics in use still have the ids and epochs of the bookmarks.
    pub(super) async fn is_same_history(&self) -> Result<bool, Failure> {
        let mut names = Vec::from_iter(&self.inbound.topics);
        names.retain(|name| !self.unusable.contains_key(*name));
        for (name, topic) in self.describe_all(names).await? {
            let bookmark = self.bookmarks.get(&self.inbound.bookmark_key(&name));
            let is_same = topic.ok().zip(bookmark).is_some_and(|(topic, bookmark)| {
                bookmark.identity == identity_of(&topic) && elections(&topic, bookmark).is_empty()
            });
            if !is_same {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Compares the bookmarks with Kafka, and moves the consumer. `out_of_range` has the partitions that lack their next offset.
    pub(super) async fn locate(&mut self, out_of_range: &[(String, i32)]) -> Result<(), Failure> {
        let before = self.bookmarks();
        let topics = self
            .describe_all(Vec::from_iter(&self.inbound.topics))
            .await?;
        let partitions = Vec::from_iter(
            topics
                .iter()
                .flat_map(|(_, topic)| topic)
                .flat_map(partitions_of),
        );
        if let ([], Some((_, Err(failure)))) = (&partitions[..], topics.first()) {
            return Err(failure.clone());
        }
        let mut stored = self.group_offsets(partitions).await?;
        let mut skips = Vec::new();
        let mut read = Offsets::new();
        self.bookmarks.clear();
        self.unusable.clear();
        for (name, topic) in topics {
            let key = self.inbound.bookmark_key(&name);
            let former = before
                .iter()
                .find(|(key, _)| self.inbound.is_key_of(key, &name));
            match topic {
                Ok(topic) => {
                    let former = former.map(|(_, bookmark)| bookmark);
                    let (found, skip) = self
                        .locate_in(
                            &topic,
                            former,
                            before.contains_key(&key),
                            &mut stored,
                            out_of_range,
                        )
                        .await?;
                    skips.extend(skip);
                    read.extend(
                        found.places.iter().map(|(number, place)| {
                            (TopicPartition::new(&name, *number), place.next)
                        }),
                    );
                    self.bookmarks.insert(key, found);
                }
                Err(failure) => {
                    self.unusable.insert(name, failure);
                    self.bookmarks
                        .extend(former.map(|(key, bookmark)| (key.clone(), bookmark.clone())));
                }
            }
        }
        // The doctor shows only the last break.
        let text = skips.join("; ");
        self.breaks
            .extend((!text.is_empty()).then_some(Break { missed: 0, text }));
        // All offsets are committed again, except those that an operator has reset for the next start.
        self.committed
            .retain(|partition, own| stored.get(partition).is_some_and(|offset| offset != own));
        self.standing
            .retain(|partition, _| read.contains_key(partition));
        self.read = read;
        self.seek()
            .await
            .map_err(|error| failure::of("cannot assign the partitions", &error))
    }

    /// The places in one topic, and the report if it is a new one in which the group's offsets count.
    /// Removes the connector's commits for an earlier topic from `stored`.
    ///
    /// With another start, the places of the `former` bookmark count no more, but its id and commits do.
    async fn locate_in(
        &mut self,
        topic: &TopicInfo,
        former: Option<&Bookmark>,
        has_same_start: bool,
        stored: &mut Offsets,
        out_of_range: &[(String, i32)],
    ) -> Result<(Bookmark, Option<String>), Failure> {
        let before = if has_same_start { former } else { None };
        let identity = identity_of(topic);
        let was_successor = former.is_some_and(|former| former.is_successor);
        let has_former_id = former.and_then(|former| former.is_of(identity.as_deref()));
        let mut found = Bookmark {
            is_successor: was_successor || has_former_id == Some(false),
            identity,
            ..Bookmark::default()
        };
        let same = before.filter(|before| before.is_of(found.identity.as_deref()) != Some(false));
        let is_new = same.is_none() && before.is_some();
        if found.identity.is_some() {
            let own = Box::pin(self.commits_in(topic, former, stored)).await?;
            stored.retain(|key, offset| {
                key.topic != topic.name || !own.inherited.contains(&(key.partition, *offset))
            });
            found.commits = Some(own);
        }
        let cuts = self.cuts(topic, same).await?;
        let plans = self.plans(topic, before, stored);
        let unsure = Vec::from_iter(plans.iter().filter_map(|(partition, resume, _)| {
            let is_lacking = out_of_range.contains(&(topic.name.clone(), partition.partition));
            (is_new || is_lacking || !matches!(resume, Resume::At(_))).then(|| partition.clone())
        }));
        let firsts = self.bounds(&unsure, EARLIEST).await?;
        let ends = self.bounds(&unsure, LATEST).await?;
        let has_begun = stored.keys().any(|partition| partition.topic == topic.name);
        let mut followed = None;
        let mut passed = 0_i64;
        for (partition, resume, lost) in plans {
            let first = firsts.get(&partition).copied().unwrap_or(0);
            let end = ends.get(&partition).copied().unwrap_or(i64::MAX);
            let start = self.inbound.start.within(first, end);
            let wanted = match resume {
                Resume::At(next) => next,
                Resume::AtMost(place) if place.next > end => first,
                Resume::AtMost(place) if self.read.contains_key(&partition) => place.next,
                Resume::AtMost(place) => place.next.min(start),
                // A partition without an offset beside one that has one was added later.
                Resume::Start if !has_begun => start,
                Resume::Start | Resume::First => first,
            };
            let next = wanted
                .min(cuts.get(&partition).copied().unwrap_or(end))
                .max(first);
            if is_new && matches!(resume, Resume::At(_)) {
                followed = lost;
                passed = passed.saturating_add(next.saturating_sub(first));
            } else {
                self.breaks.extend(lost);
            }
            self.note_move(&partition, wanted, next);
            // A partition without a leader has no epoch.
            let earlier = same.and_then(|same| same.places.get(&partition.partition));
            let earlier = earlier
                .filter(|place| next <= place.next)
                .and_then(|place| place.stamp);
            let stamp = topic
                .leader_epoch(partition.partition)
                .map(i64::from)
                .max(earlier);
            found
                .places
                .insert(partition.partition, Place { next, stamp });
        }
        if is_new {
            // The library forgets the records, epochs and pauses of the old topic.
            let forgetting = self.consumer.assign(&topic.name, Vec::new()).await;
            forgetting.map_err(|error| failure::of("cannot assign the partitions", &error))?;
            self.ends.clear();
        }
        let skip = followed.map(|lost| format!("{}, which pass over {passed} records", lost.text));
        Ok((found, skip))
    }

    /// The connector's commits for the topic as it is now.
    async fn commits_in(
        &self,
        topic: &TopicInfo,
        before: Option<&Bookmark>,
        stored: &Offsets,
    ) -> Result<Commits, Failure> {
        let stored = stored.iter().filter(|(key, _)| key.topic == topic.name);
        let stored = BTreeMap::from_iter(stored.map(|(key, offset)| (key.partition, *offset)));
        let known = before.and_then(|before| before.commits.as_ref()?.cluster.as_ref());
        let is_same = before.and_then(|before| before.is_of(identity_of(topic).as_deref()));
        let cluster = match known.filter(|_| is_same == Some(true)) {
            Some(known) => Some(known.clone()),
            None => self.cluster_id().await?,
        };
        // A mirror can have the same offsets. Without ids, only an open source knows that it has stayed in its cluster.
        let has_stayed = match known.zip(cluster.as_ref()) {
            Some((known, cluster)) => known == cluster,
            None => self.read.keys().any(|key| key.topic == topic.name),
        };
        let own = match before {
            Some(before) if is_same != Some(false) => commits::keep(before, &stored),
            Some(before) if has_stayed => commits::inherit(before, &stored),
            Some(before) => commits::stray(before, &stored),
            None => Commits::default(),
        };
        Ok(Commits { cluster, ..own })
    }

    /// `None`: the server lacks the request, or refuses it.
    pub(super) async fn cluster_id(&self) -> Result<Option<String>, Failure> {
        let options = DescribeClusterOptions::default();
        match self.connection.admin.describe_cluster(options).await {
            Ok(cluster) => Ok(Some(cluster.cluster_id)),
            Err(error) if failure::is_declined(&error) => Ok(None),
            Err(error) => Err(failure::of("cannot get the cluster's id", &error)),
        }
    }

    /// Applies the rule to each partition of a topic.
    fn plans(
        &self,
        topic: &TopicInfo,
        before: Option<&Bookmark>,
        stored: &Offsets,
    ) -> Vec<(TopicPartition, Resume, Option<Break>)> {
        let identity = identity_of(topic);
        let is_new = before.and_then(|before| before.is_of(identity.as_deref())) == Some(false);
        let mut plans = Vec::new();
        for partition in partitions_of(topic) {
            let stored = stored.get(&partition);
            let stored = match self.read.get(&partition) {
                // A reset takes effect at the next start. Otherwise a second reader of the group would cause gaps.
                Some(own) if !is_new => stored.and(Some(own)),
                _ => stored,
            };
            let sighting = Sighting {
                log: &format!("the topic {}", topic.name),
                keeper: &format!("the offsets of the group {}", self.inbound.group),
                identity: identity.as_deref(),
                partition: partition.partition,
                stored: stored.copied(),
            };
            let (resume, lost) = sighting.resume(before);
            plans.push((partition, resume, lost));
        }
        plans
    }

    /// The offsets before the bookmark at which new leaders have cut their logs off.
    async fn cuts(
        &self,
        topic: &TopicInfo,
        bookmark: Option<&Bookmark>,
    ) -> Result<Offsets, Failure> {
        let mut cuts = Offsets::new();
        let Some(bookmark) = bookmark else {
            return Ok(cuts);
        };
        let admin = &self.connection.admin;
        let options = OffsetForLeaderEpochOptions::default();
        let ends =
            Box::pin(admin.offset_for_leader_epoch(elections(topic, bookmark), options)).await;
        for (partition, end) in ends.map_err(|error| failure::of(&topic.name, &error))? {
            let next = bookmark
                .places
                .get(&partition.partition)
                .map_or(0, |place| place.next);
            match end.map(|end| end.end_offset) {
                Ok(end) => cuts.extend((0..next).contains(&end).then_some((partition, end))),
                Err(error)
                    if error.protocol_error_kind()
                        == Some(ProtocolErrorKind::UnknownApiVersion) => {}
                Err(error) => return Err(failure::of(&name_of(&partition), &error)),
            }
        }
        Ok(cuts)
    }

    /// Makes the consumer go on at `read`.
    async fn seek(&self) -> krafka::Result<()> {
        let states = self.consumer.lag().await;
        let mut moved = self.read.clone();
        moved.retain(|partition, next| {
            states.get(partition).and_then(|state| state.position) != Some(*next)
        });
        if moved.is_empty() && states.len() == self.read.len() {
            return Ok(());
        }
        let mut assigning = Vec::new();
        for topic in &self.inbound.topics {
            let own = self.read.keys().filter(|own| own.topic == *topic);
            assigning.push(
                self.consumer
                    .assign(topic, own.map(|own| own.partition).collect()),
            );
        }
        krafka::Result::<()>::from_iter(join_all(assigning).await)?;
        self.consumer.seek_many(moved).await
    }

    async fn group_offsets(&self, partitions: Vec<TopicPartition>) -> Result<Offsets, Failure> {
        let group = self.inbound.group.as_str();
        let failed = |error: KrafkaError| failure::of(&format!("group {group}"), &error);
        let admin = &self.connection.admin;
        let options = ListConsumerGroupOffsetsOptions::default().partitions(partitions);
        let stored = Box::pin(admin.list_consumer_group_offsets(group, options)).await;
        let mut offsets = Offsets::new();
        for (partition, stored) in stored.map_err(failed)? {
            let offset = stored.map_err(failed)?.offset;
            offsets.extend(offset.map(|offset| (partition, offset)));
        }
        Ok(offsets)
    }

    /// Each topic with its chosen partitions, or the reason why it is unusable. The library makes one request of all.
    async fn describe_all(
        &self,
        names: Vec<&String>,
    ) -> Result<Vec<(String, Result<TopicInfo, Failure>)>, Failure> {
        let mut describing = Vec::new();
        for name in names {
            describing.push(async move {
                let metadata = self.consumer.fetch_metadata(Some(name)).await;
                let mut metadata =
                    metadata.map_err(|error| failure::of(&format!("topic {name}"), &error))?;
                Ok((name.clone(), self.chosen(name, metadata.topics.pop()).await))
            });
        }
        join_all(describing).await.into_iter().collect()
    }

    async fn chosen(&self, name: &str, topic: Option<TopicInfo>) -> Result<TopicInfo, Failure> {
        let Some(mut topic) = topic else {
            // Only a description tells a missing topic from a forbidden one.
            let described = crate::probe::describe(&self.connection, name).await;
            described.map_err(|error| failure::of(&format!("topic {name}"), &error))?;
            return Err(Failure::Unavailable(format!("topic {name} is not ready")));
        };
        let count = topic.partition_count();
        topic
            .partitions
            .retain(|number, _| self.inbound.partitions.contains(number));
        match topic.partitions.is_empty() {
            true => Err(Failure::Misconfigured(format!(
                "topic {name}: none of its {count} partitions is chosen"
            ))),
            false => Ok(topic),
        }
    }
}
