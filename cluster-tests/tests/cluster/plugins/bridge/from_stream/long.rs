//! The memory, the rate and the writes of a bridge with a large backlog.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{LinkState, START, within};
use serde_json::json;

use super::{ENTRY, STREAM, Site, TWO_WAY};
use crate::streams::{add_stream, add_stream_with, publish_numbers};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_gigabyte_waits_within_the_memory_budget() {
    // With more in flight, rumqttc can reuse the identifier of an unfinished QoS 2 message.
    const BATCH: u64 = 12;
    const COUNT: u64 = 2_731 * BATCH;
    for keys in [
        &[STREAM, ENTRY][..],
        &[STREAM, "mqtt_ver = 'v4'", ENTRY],
        &[STREAM, TWO_WAY],
    ] {
        let Some(mut site) = Site::start(keys).await else {
            return;
        };
        let definition = json!({"name": "up", "topics": ["plant/#"], "max_bytes": 2_u64 << 30});
        add_stream_with(&site.bridged.cluster, definition).await;
        let publisher = site.publisher().await;
        for first in (0..COUNT).step_by(BATCH as usize) {
            let mut waiting = Vec::new();
            for number in first..first + BATCH {
                let payload = [&number.to_be_bytes()[..], &[0; 32 << 10]].concat();
                let sent = publisher
                    .submit("plant/a", (number % 3) as u8, false, payload)
                    .await;
                waiting.push(sent.expect("a connection"));
            }
            for acknowledged in waiting {
                assert_eq!(within("an answer", START, acknowledged.wait()).await, Ok(0));
            }
        }
        site.entry_when("the backlog", |it| it["backlog"] == COUNT)
            .await;
        let filling = site.bridged.cluster.node(1).peak_resident_bytes();
        site.restart().await;
        site.line.set(LinkState::Open);
        let mut next = 0;
        while next < COUNT {
            let payload = site.far.next_message(START).await.payload;
            let number = u64::from_be_bytes(payload[..8].try_into().expect("a number"));
            assert!(number <= next, "{number} before {next}");
            next = next.max(number + 1);
        }
        let sending = site.bridged.cluster.node(1).peak_resident_bytes();
        println!(
            "peak memory: {} MB in the outage, {} MB after it",
            filling >> 20,
            sending >> 20
        );
        assert!(filling.max(sending) < 256 << 20);
    }
}

/// The bytes that the node has caused to be written to its disk.
fn written_bytes(site: &Site) -> u64 {
    let path = format!("/proc/{}/io", site.bridged.cluster.node(1).pid());
    let text = std::fs::read_to_string(path).expect("the counts");
    let count = text.lines().find_map(|it| it.strip_prefix("write_bytes: "));
    count.and_then(|it| it.parse().ok()).expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn the_window_sets_the_rate_at_which_a_backlog_shrinks() {
    for (window, count) in [(100, 10_000), (1_000, 50_000)] {
        let keys = format!("v5.receive_maximum = {window}");
        let Some(mut site) = Site::start(&[STREAM, &keys, ENTRY]).await else {
            return;
        };
        add_stream(&site.bridged.cluster, "up", "plant/#").await;
        let before = written_bytes(&site);
        publish_numbers(&site.publisher().await, "plant/a", 0..=count).await;
        let stored = written_bytes(&site);
        site.line.set(LinkState::Delayed(Duration::from_millis(40)));
        site.far.next_message(START).await;
        let began = Instant::now();
        assert_eq!(site.received(count).await, Vec::from_iter(1..=count));
        let rate = count as f64 / began.elapsed().as_secs_f64();
        let [storing, sending] =
            [stored - before, written_bytes(&site) - stored].map(|it| it / count);
        println!(
            "window {window}: {rate:.0} a second; {storing} bytes to store one, {sending} to send it"
        );
        assert!(
            rate < f64::from(window) / 0.08 * 1.1,
            "the bridge floods the other broker"
        );
    }
}
