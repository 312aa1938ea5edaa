//! Tests a connector. It writes no record, commits no offset and creates no topic.

use crate::{
    cluster::{Cluster, Connection, MissingTopics},
    failure,
    inbound::Inbound,
    outbound::Outbound,
    producer::ClosingProducer,
    source::KafkaSource,
};
use futures::future::join_all;
use krafka::{
    BrokerInfo, KrafkaError,
    admin::{
        AlterConsumerGroupOffsetsOptions, DescribeConsumerGroupsOptions, DescribeTopicsOptions,
        TopicDescription,
    },
    consumer::TopicPartition,
    error::ErrorCode,
};
use raftmq_connector_api::{Direction, Failure, Setup};
use std::time::Duration;
use tokio::{net::TcpStream, time::Instant};

/// Bits in the authorized operations of a topic, by Kafka's codes for the operations of ACLs.
const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;

/// How long a missing topic is asked for, and the pause between two requests.
const NEW_TOPIC_WAIT: Duration = Duration::from_secs(2);
const NEW_TOPIC_PAUSE: Duration = Duration::from_millis(100);

const EXPERIMENTAL: &str =
    "the connector for Kafka is experimental: this version has not run against Apache Kafka";

pub(crate) async fn run(setup: &Setup) -> Result<Vec<String>, Failure> {
    let cluster = Cluster::read(&setup.definition).map_err(Failure::Misconfigured)?;
    let connection = cluster.connect(setup, MissingTopics::Leave).await?;
    let mut remarks = vec![EXPERIMENTAL.to_owned()];
    remarks.extend(reach_brokers(&connection).await?);
    remarks.extend(cluster.weakness().map(str::to_owned));
    remarks.push(match setup.definition.direction {
        Direction::Out => Box::pin(outbound(setup, &connection)).await?,
        Direction::In => Box::pin(inbound(setup, &connection)).await?,
    });
    Ok(remarks)
}

/// Finds the usual mistake: the first server answers, but names addresses that only hold in its own network.
async fn reach_brokers(connection: &Connection) -> Result<Vec<String>, Failure> {
    let failed = |error: KrafkaError| failure::of("cannot list the brokers", &error);
    let consumer = connection
        .kafka
        .consumer_without_group()
        .metrics_push(false)
        .build()
        .await
        .map_err(failed)?;
    let metadata = consumer.fetch_metadata(None).await;
    consumer.close().await.map_err(failed)?;
    let brokers = metadata.map_err(failed)?.brokers;
    let mut attempts = Vec::new();
    for broker in &brokers {
        attempts.push(reach(broker, connection.request_timeout));
    }
    let faults: Vec<_> = join_all(attempts).await.into_iter().flatten().collect();
    match faults.first() {
        Some(fault) if faults.len() == brokers.len() => Err(Failure::Misconfigured(format!(
            "{fault}. Check Kafka's advertised.listeners"
        ))),
        _ => Ok(faults),
    }
}

/// Returns the fault, if any.
async fn reach(broker: &BrokerInfo, timeout: Duration) -> Option<String> {
    let (id, address) = (broker.id(), broker.address());
    let cause = match tokio::time::timeout(timeout, TcpStream::connect(address)).await {
        Ok(connected) => connected.err()?.to_string(),
        Err(_) => "no answer".to_owned(),
    };
    Some(format!(
        "Kafka names {address:?} as its broker {id}, which this node cannot reach: {cause}"
    ))
}

async fn outbound(setup: &Setup, connection: &Connection) -> Result<String, Failure> {
    let outbound = Outbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
    ClosingProducer::start(connection, &outbound).await?;
    let may_create = outbound.missing_topics == MissingTopics::Create;
    let Some(topic) = outbound.topic.constant() else {
        let remark = "the topics depend on the messages, and are not tested; a missing one makes dead letters";
        return Ok(remark.to_owned());
    };
    let described = if may_create {
        describe(connection, topic).await
    } else {
        describe_when_known(connection, topic).await
    };
    let partitions = match described {
        Err(error) if may_create && failure::is_missing_topic(&error) => {
            return Ok(format!(
                "topic {topic} is missing; Kafka creates it if auto.create.topics.enable is true"
            ));
        }
        described => usable(topic, described, WRITE)?,
    };
    match outbound.partition {
        Some(partition) if usize::from(partition) >= partitions => {
            Err(Failure::Misconfigured(format!(
                "topic {topic} has {partitions} partitions, from 0, and so no partition {partition}"
            )))
        }
        _ => Ok(format!("topic {topic} has {partitions} partitions")),
    }
}

async fn inbound(setup: &Setup, connection: &Connection) -> Result<String, Failure> {
    let inbound = Inbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
    for topic in &inbound.topics {
        usable(topic, describe_when_known(connection, topic).await, READ)?;
    }
    check_group(connection, &inbound).await?;
    let (records, partitions) = KafkaSource::open(setup).await?.backlog().await?;
    Ok(format!(
        "{records} records in {partitions} partitions wait for group {}",
        inbound.group
    ))
}

/// Fails if Kafka will refuse the commits. Other errors prove nothing: the group may be new, or the server lacks a request.
async fn check_group(connection: &Connection, inbound: &Inbound) -> Result<(), Failure> {
    let admin = &connection.admin;
    let group = &inbound.group;
    // Kafka checks the rights to group and topic before it refuses a partition that no topic has.
    let nowhere = |topic| (TopicPartition::new(topic, i32::MAX), 0);
    let offsets = Vec::from_iter(inbound.topics.iter().map(nowhere));
    let options = AlterConsumerGroupOffsetsOptions::default();
    let answers = Box::pin(admin.alter_consumer_group_offsets(group, offsets, options)).await;
    for (TopicPartition { topic, .. }, answer) in answers.into_iter().flatten() {
        let subject = match answer.as_ref().err().and_then(failure::code) {
            Some(ErrorCode::GroupAuthorizationFailed) => format!("group {group}"),
            Some(ErrorCode::TopicAuthorizationFailed) => format!("topic {topic}"),
            _ => continue,
        };
        return Err(Failure::Misconfigured(format!(
            "Kafka's ACLs deny this user the permission to Read the {subject}"
        )));
    }
    let options = DescribeConsumerGroupsOptions::default();
    let described = Box::pin(admin.describe_consumer_groups([group.clone()], options)).await;
    match described.unwrap_or_default().remove(group) {
        Some(Ok(found)) if !found.members.is_empty() => Err(Failure::Misconfigured(format!(
            "group {group}: {}",
            failure::GROUP_IN_USE
        ))),
        _ => Ok(()),
    }
}

/// Kafka confirms a new topic before its brokers know it.
async fn describe_when_known(
    connection: &Connection,
    topic: &str,
) -> krafka::Result<TopicDescription> {
    let deadline = Instant::now() + NEW_TOPIC_WAIT.min(connection.request_timeout);
    loop {
        match describe(connection, topic).await {
            Err(error) if failure::is_missing_topic(&error) && Instant::now() < deadline => {
                tokio::time::sleep(NEW_TOPIC_PAUSE).await;
            }
            described => return described,
        }
    }
}

pub(crate) async fn describe(
    connection: &Connection,
    topic: &str,
) -> krafka::Result<TopicDescription> {
    let names = vec![topic.to_owned()];
    let mut described = Box::pin(
        connection
            .admin
            .describe_topics(names, DescribeTopicsOptions::default()),
    )
    .await?;
    described
        .remove(topic)
        .unwrap_or_else(|| Err(KrafkaError::unknown_topic(topic)))
}

/// The number of the topic's partitions, if the user has the right. Only newer servers report the rights.
fn usable(
    topic: &str,
    described: krafka::Result<TopicDescription>,
    right: i32,
) -> Result<usize, Failure> {
    let description = described.map_err(|error| failure::of(&format!("topic {topic}"), &error))?;
    // A server without ACLs may report no right at all, although the description needs one.
    if description
        .authorized_operations
        .is_some_and(|rights| rights > 0 && rights & right == 0)
    {
        let name = if right == READ { "Read" } else { "Write" };
        return Err(Failure::Misconfigured(format!(
            "topic {topic}: Kafka's ACLs give this user no permission to {name}"
        )));
    }
    Ok(description.partitions.len())
}
