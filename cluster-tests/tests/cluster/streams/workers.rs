//! Workers: `$share/<group>/$stream/<name>` gives each message to one member, at least once.

use std::ops::RangeInclusive;

use raftmq_cluster_tests::{
    Client, Cluster, Connect, RawClient, SOON, START, eventually, kind, number_of, packet,
};

use super::{STREAMS, add_stream, publish_numbers};

const GROUP: &str = "$share/g/$stream/s@earliest";

/// Three nodes, and the stream `s` with the numbers from 1 to `last`.
async fn with_backlog(last: u64) -> Cluster {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "jobs/#").await;
    publish(&cluster, 1, 1..=last).await;
    cluster
}

async fn publish(cluster: &Cluster, node: u64, numbers: RangeInclusive<u64>) {
    let publisher = cluster.connect(node, "publisher").open().await;
    publish_numbers(&publisher, "jobs/a", numbers).await;
    publisher.disconnect().await;
}

async fn member(connect: Connect, filter: &str) -> Client {
    let client = connect.open().await;
    client.subscribed(filter, 1).await;
    client
}

/// A member that has received a message, and never acknowledges one.
async fn stuck_member(cluster: &Cluster, node: u64, session: Session) -> RawClient {
    let (address, id) = (cluster.node(node).mqtt(), format!("stuck-{node}"));
    let (mut client, _) = RawClient::connect(address, 5, &id, session == Session::Ordinary).await;
    client.send(&packet::subscribe(5, 1, GROUP, 1)).await;
    while client.next_frame(START).await.expect("a packet").kind() != kind::PUBLISH {}
    client
}

#[derive(Clone, Copy, PartialEq)]
enum Session {
    Ordinary,
    Persistent,
}

/// Waits until the members together have all these numbers. Returns all that they have received, sorted.
async fn received(members: &mut [Client], wanted: RangeInclusive<u64>) -> Vec<u64> {
    let mut numbers = Vec::new();
    eventually("each number at a member", START, async || {
        let arrived = members.iter_mut().flat_map(Client::arrived);
        numbers.extend(arrived.map(|message| number_of(&message)));
        match wanted.clone().find(|number| !numbers.contains(number)) {
            Some(missing) => Err(format!("{missing} is not among {numbers:?}")),
            None => Ok(()),
        }
    })
    .await;
    numbers.sort_unstable();
    numbers
}

async fn assert_each_once(members: &mut [Client], wanted: RangeInclusive<u64>) {
    let numbers = received(members, wanted.clone()).await;
    assert_eq!(numbers, wanted.collect::<Vec<_>>());
}

/// Waits until the only reader is a group that has finished all numbers up to `last`.
async fn wait_until_finished(cluster: &Cluster, node: u64, last: u64) {
    let (http, path) = (cluster.node(node).http(), format!("{STREAMS}/s/readers"));
    eventually("the position of the group", START, async || {
        let readers = http.try_json(&path).await?;
        match readers["items"].as_array().map(Vec::as_slice) {
            Some([group]) if group["kind"] == "group" && group["position"] == last + 1 => Ok(()),
            _ => Err(readers.to_string()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_goes_to_one_member_and_each_member_gets_work() {
    let cluster = with_backlog(300).await;
    let mut members = [
        member(cluster.connect(1, "ordinary"), GROUP).await,
        member(cluster.connect(2, "persistent").persistent(), GROUP).await,
        member(cluster.connect(3, "old").v4(), GROUP).await,
    ];
    publish(&cluster, 2, 301..=600).await;
    assert_each_once(&mut members, 1..=600).await;

    let publisher = cluster.connect(1, "publisher").open().await;
    let (mut last, mut counts) = (600, [0; 3]);
    eventually("work for each member", START, async || {
        publish_numbers(&publisher, "jobs/a", last + 1..=last + 30).await;
        last += 30;
        for (count, member) in counts.iter_mut().zip(&mut members) {
            *count += member.arrived().len() as u64;
        }
        match counts.contains(&0) {
            true => Err(format!("{counts:?} messages")),
            false => Ok(()),
        }
    })
    .await;
    wait_until_finished(&cluster, 1, last).await;
    let late = members.iter_mut().flat_map(Client::arrived).count() as u64;
    assert!(counts.iter().sum::<u64>() + late <= last - 600, "a repeat");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_group_has_its_own_start_and_filter() {
    let cluster = with_backlog(10).await;
    let join = async |node, id, filter| [member(cluster.connect(node, id), filter).await];
    let mut all = join(1, "all", GROUP).await;
    let mut new = join(2, "new", "$share/new/$stream/s").await;
    let mut some = join(3, "some", "$share/g/$stream/s@earliest/jobs/b").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_numbers(&publisher, "jobs/b", 11..=15).await;
    assert_each_once(&mut all, 1..=15).await;
    assert_each_once(&mut new, 11..=15).await;
    assert_each_once(&mut some, 11..=15).await;
}

async fn others_get_the_messages_of_a_lost_member(session: Session) {
    let cluster = with_backlog(50).await;
    let stuck = stuck_member(&cluster, 2, session).await;
    let mut others = [member(cluster.connect(3, "other"), GROUP).await];
    drop(stuck);
    assert_each_once(&mut others, 1..=50).await;
    wait_until_finished(&cluster, 1, 50).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_get_the_unacknowledged_messages_of_an_ordinary_member() {
    others_get_the_messages_of_a_lost_member(Session::Ordinary).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_get_the_unacknowledged_messages_of_a_persistent_member_that_stays_away() {
    others_get_the_messages_of_a_lost_member(Session::Persistent).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_get_the_unacknowledged_messages_of_a_member_whose_node_dies() {
    let mut cluster = with_backlog(0).await;
    for (first, session) in [(1, Session::Ordinary), (51, Session::Persistent)] {
        let (roles, last) = (cluster.roles().await, first + 49);
        let victim = match session {
            Session::Ordinary => roles.leader,
            Session::Persistent => roles.followers[0],
        };
        let survivor = cluster.others(victim)[0];
        publish(&cluster, survivor, first..=last).await;
        let _stuck = stuck_member(&cluster, victim, session).await;
        cluster.node_mut(victim).kill9();
        let other = eventually("a new member", START, async || {
            let client = cluster.connect(survivor, "other").try_open().await;
            client.map_err(|refused| format!("{refused:?}"))
        })
        .await;
        other.subscribed(GROUP, 1).await;
        let mut others = [other];
        received(&mut others, first..=last).await;
        wait_until_finished(&cluster, survivor, last).await;
        let [other] = others;
        other.disconnect().await;
        cluster.node_mut(victim).start();
        cluster.all_ready().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_position_outlives_all_members_and_a_kill_of_all_nodes() {
    let mut cluster = with_backlog(20).await;
    let mut members = [member(cluster.connect(1, "first"), GROUP).await];
    assert_each_once(&mut members, 1..=20).await;
    wait_until_finished(&cluster, 2, 20).await;
    let [first] = members;
    first.disconnect().await;
    publish(&cluster, 2, 21..=40).await;

    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    let mut members = [member(cluster.connect(3, "second"), GROUP).await];
    assert_each_once(&mut members, 21..=40).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_persistent_member_works_on_at_another_node_until_it_unsubscribes() {
    let cluster = with_backlog(10).await;
    let connect = |node| cluster.connect(node, "worker").persistent();
    let mut members = [member(connect(1), GROUP).await];
    assert_each_once(&mut members, 1..=10).await;
    wait_until_finished(&cluster, 1, 10).await;
    let [worker] = members;
    worker.disconnect().await;
    publish(&cluster, 1, 11..=20).await;

    let mut members = [connect(2).open().await];
    assert_each_once(&mut members, 11..=20).await;
    wait_until_finished(&cluster, 2, 20).await;
    assert_eq!(members[0].unsubscribe(GROUP).await, Ok(vec![0]));
    publish(&cluster, 1, 21..=21).await;
    let mut other = member(cluster.connect(3, "other"), GROUP).await;
    assert_eq!(number_of(&other.next_message(SOON).await), 21);
    assert_eq!(members[0].arrived(), []);
}
