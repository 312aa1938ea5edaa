//! From a device through two clusters into PostgreSQL, with the table and the mapping of `deploy/edge`.

use raftmq_cluster_tests::{Cluster, Link, LinkState, Postgres, START, Seed, eventually, rounds};
use serde_json::{Value, json};

use super::{Bridged, EGRESS, REMOTE_PORT};
use crate::{
    connectors::add_connector,
    streams::{add_stream, publish_numbers, read_all},
};

const TABLE: &str = include_str!("../../../../../deploy/edge/readings.sql");
const MAPPING: &str = include_str!("../../../../../deploy/edge/readings.json");
const ROUND_MESSAGES: u64 = 300;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_reading_is_one_row_with_its_time_through_cuts_and_kills() {
    let (mut seed, mut centre) = (Seed::new(), Cluster::start(3).await);
    let Some(database) = Postgres::start(centre.address().port(25_432)).await else {
        return;
    };
    database.execute(TABLE).await;
    let mapping: Value = serde_json::from_str(MAPPING).expect("JSON");
    let connector = json!({"name": "readings", "url": database.url(), "topics": ["site/#"], "mapping": mapping,
        "settings": {"on_conflict": "skip"}});
    add_connector(&centre, connector).await;

    let mut plant = Bridged::build(3, EGRESS);
    let ends = [0, 1, 2].map(|at| plant.cluster.address().port(REMOTE_PORT + at));
    let lines = [0, 1, 2].map(|at| Link::start(ends[at], centre.nodes()[at].mqtt()));
    let set_line = |state| lines.iter().for_each(|line| line.set(state));
    let keys = format!(
        "stream = 'up'\nfallback_servers = ['{}', '{}']",
        ends[1], ends[2]
    );
    plant.write(
        EGRESS,
        ends[0],
        &keys,
        &[("plant/#", "site/${local.topic}")],
    );
    plant.run().await;
    add_stream(&plant.cluster, "up", "plant/#").await;

    let count = rounds(50) * ROUND_MESSAGES;
    for first in (1..=count).step_by(ROUND_MESSAGES as usize) {
        // Each fault meets a backlog on its way.
        set_line(LinkState::Cut);
        let sensor = plant
            .cluster
            .connect(seed.pick(&[1, 2, 3]), "sensor")
            .open()
            .await;
        publish_numbers(&sensor, "plant/boiler", first..=first + ROUND_MESSAGES - 1).await;
        set_line(LinkState::Delayed(std::time::Duration::from_millis(20)));
        let runner = plant.runner(EGRESS, &[1, 2, 3]).await;
        let (cluster, node) = match seed.below(3) {
            0 => continue,
            1 => (&mut plant.cluster, runner),
            _ => (&mut centre, seed.pick(&[1, 1, 2, 3])),
        };
        cluster.node_mut(node).restart();
        cluster.all_ready().await;
    }
    set_line(LinkState::Open);

    let stored = read_all(&plant.cluster, 1, "up").await;
    let text = |it: &Value, name: &str| it[name].as_str().unwrap_or_default().to_owned();
    let expected = Vec::from_iter(
        stored
            .iter()
            .map(|it| text(it, "payload") + " " + &text(it, "time")),
    );
    assert_eq!(expected.len() as u64, count);
    let sql = "SELECT reading::text || to_char(time AT TIME ZONE 'UTC', ' YYYY-MM-DD\"T\"HH24:MI:SS.MS\"Z\"') \
               FROM readings ORDER BY reading";
    let rows = eventually("all rows", START, async || {
        let rows = database.texts(sql).await;
        let progress = format!("{} of {count}", rows.len());
        (rows.len() >= expected.len())
            .then_some(rows)
            .ok_or(progress)
    })
    .await;
    assert_eq!(rows, expected);
}
