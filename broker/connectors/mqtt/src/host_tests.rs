//! Tests of the election and of the reports to the node.

use super::{mapping::Unforwarded, tally::Tally, *};
use raftmq_plugin_api::{KnownClient, NodeStatus, TestHost};
use raftmq_telemetry::counters::LossReason;
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::{sleep, timeout},
};

const CONNECT: u8 = 0x10;
/// MQTT 5: no session, success, no properties.
const CONNACK: [u8; 5] = [0x20, 3, 0, 0, 0];

fn file(server: &str) -> String {
    format!(
        "[[bridges]]\nname = 'b'\nserver = '{server}'\n\
         [[bridges.entries]]\nlocal.topic_filter = 'a/#'\nremote.topic = 'b'"
    )
}

fn entry(text: &str) -> Arc<settings::Entry> {
    let settings = BridgeSettings::read(Direction::Egress, Compatibility::Off, 1 << 20, text);
    settings.expect("good settings").entries[0].clone()
}

async fn wait_for_role(prepared: &dyn Prepared, role: &str) {
    let waiting = async {
        while prepared.attributes()["entries"][0]["role"] != role {
            sleep(Duration::from_millis(5)).await;
        }
    };
    let waited = timeout(Duration::from_secs(10), waiting).await;
    assert!(waited.is_ok(), "not {role}: {}", prepared.attributes());
}

#[tokio::test]
async fn a_node_runs_an_entry_only_while_it_serves_and_no_other_node_has_the_client() {
    let remote = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let text = file(&remote.local_addr().expect("an address").to_string());
    let client_id = entry(&text).local_client_id();
    let on_node_2 = |is_online| KnownClient {
        node_id: 2,
        is_online,
        ..KnownClient::default()
    };
    let host = TestHost::new();
    host.set_session(&client_id, on_node_2(true));
    let [egress, _] = plugins(
        &(host.clone() as Arc<dyn Host>),
        Compatibility::Off,
        1 << 20,
    );
    let prepared = egress.prepare(&text).expect("good settings");
    prepared.begin();
    wait_for_role(&*prepared, "standby").await;
    assert_eq!(prepared.attributes()["entries"][0]["runner"], 2);

    host.set_session(&client_id, on_node_2(false));
    let (connected_id, mut stream) = host.next_connection().await;
    assert_eq!(connected_id, client_id);
    assert_eq!(stream.read_u8().await.expect("a packet"), CONNECT);
    stream.write_all(&CONNACK).await.expect("an open stream");
    wait_for_role(&*prepared, "running").await;

    host.set_status(NodeStatus::Leaving);
    wait_for_role(&*prepared, "idle").await;
}

#[test]
fn a_dropped_message_counts_as_lost_unless_the_target_already_has_it() {
    let (host, entry) = (TestHost::new(), entry(&file("remote:1883")));
    let tally = Tally::new(host.clone(), &entry);
    tally.dropped(Unforwarded::Loop);
    tally.dropped(Unforwarded::TooLarge);
    let loss = (entry.local_client_id(), LossReason::NotBridged, 1);
    assert_eq!(host.losses(), [loss]);
}
