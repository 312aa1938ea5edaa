//! The route of a publication, for both `explain` and `trace`. The router and the connectors' runner make the decisions.

use raftmq_connector_runner::Connector;
use raftmq_engine::{Account, DryRun, Engine, Explained, Explanation};
use raftmq_proto::v1::ExplainedReader;
use raftmq_store::{
    streams::{StreamId, connector_of},
    table::Table,
};

/// The subscribers and the share groups, and the streams that capture the message.
pub(super) fn route(
    engine: &Engine,
    table: &Table,
    run: &DryRun<'_>,
) -> (Explanation, Vec<StreamId>) {
    let explanation = raftmq_engine::explain(table, run, &|client_id, filter| {
        Account::admits_member(engine, table, (client_id, filter), Some(run.topic))
    });
    let streams = table.streams_matching(run.topic);
    let streams = streams.filter(|_| run.addressee.is_none());
    (explanation, streams.collect())
}

/// The connectors that read a stream, also those that would leave the topic out.
pub(super) fn connectors(table: &Table, stream: StreamId, topic: &str) -> Vec<ExplainedReader> {
    let readers = table.connectors_reading(stream).filter_map(|name| {
        let stored = table.connector(name)?;
        Some(ExplainedReader {
            name: name.to_owned(),
            is_connector: true,
            is_active: !stored.connector.as_ref()?.is_paused,
            is_filtered: Connector::read(stored).is_ok_and(|connector| !connector.sends(topic)),
            ..ExplainedReader::default()
        })
    });
    readers.collect()
}

/// The step `routed` of a trace: the receivers as the table has them now, a moment after the message.
pub(super) fn receivers(engine: &Engine, run: &DryRun<'_>) -> String {
    let table = engine.store.table().read();
    let (found, streams) = route(engine, &table, run);
    let receives = |one: &&Explained| {
        let admits = |filter: &str| {
            let subscription = (&*one.subscriber.client_id, filter);
            Account::admits_member(engine, &table, subscription, Some(run.topic))
        };
        !one.is_spared(run.publisher) && one.filters.iter().any(|filter| admits(filter))
    };
    let sessions = found.subscribers.iter().filter(receives);
    let sessions = sessions.map(|one| &*one.subscriber.client_id);
    let groups = found.groups.iter().filter(|group| group.candidates > 0);
    let readers: Vec<_> = streams
        .iter()
        .flat_map(|id| connectors(&table, *id, run.topic))
        .collect();
    let senders = readers.iter().filter(|reader| !reader.is_filtered);
    let streams = streams
        .iter()
        .filter_map(|id| Some(&*table.stream_by_id(*id)?.name))
        .filter(|name| connector_of(name).is_none());
    let lists: [(_, Vec<&str>); 4] = [
        ("sessions", sessions.collect()),
        ("groups", groups.map(|group| &*group.share).collect()),
        ("streams", streams.collect()),
        ("connectors", senders.map(|reader| &*reader.name).collect()),
    ];
    let lists = lists.iter().filter(|(_, names)| !names.is_empty());
    let mut parts =
        Vec::from_iter(lists.map(|(kind, names)| format!("{kind} {}", names.join(", "))));
    parts.extend(found.more.then(|| "further subscribers".to_owned()));
    match (parts.is_empty(), found.filters.is_empty()) {
        (true, true) => "no subscriber, stream or connector has this topic".to_owned(),
        (true, false) => "no subscriber gets it; explain has the reasons".to_owned(),
        (false, _) => format!("to {}", parts.join("; ")),
    }
}
