//! Converted bridges to a real mosquitto.

use raftmq_cluster_tests::{Authority, Client, Connect, Filter, Mosquitto, SOON, START, within};

use super::{Converted, next_topic, publish, subscribed};

/// More than fit into the windows of both directions.
const BURST: usize = 300;

async fn state_becomes(watcher: &mut Client, state: &str) {
    while watcher.next_message(START).await.payload != state {}
}

async fn burst(client: &Client, topic: &str) {
    let mut pending = Vec::new();
    for _ in 0..BURST {
        pending.push(client.submit(topic, 1, false, "x").await.expect("sent"));
    }
    for one in pending {
        one.wait().await.expect("PUBACK");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_directions_share_one_connection_and_no_message_returns() {
    let mut set = Converted::new(3);
    // Only the configured client identifier may use the topics.
    set.write(
        "acl",
        "pattern site/%c/#\npattern state\nuser far\ntopic #\n",
    );
    let rules = format!("acl_file {}", set.path("acl"));
    let Some(mut mosquitto) = Mosquitto::start_with(set.at(25_100), &rules).await else {
        return;
    };
    let as_far = |id: &str| Connect::new(mosquitto.address(), id).v4().username("far");
    let mut far = as_far("far").open().await;
    far.publish_retained("site/barn/old", 1, "x")
        .await
        .expect("PUBACK");
    let mut far_state = subscribed(as_far("state"), "state").await;
    let main = "listener 25000 @IP@\nallow_anonymous true\nconnection Far\naddresses @IP@:25200 @IP@:25100\n\
                remote_clientid barn\nnotification_topic state\ntopic # both 1 here/ site/barn/";
    set.run("m.conf", main).await;
    let mut near_state = subscribed(set.connect(25_001, "state"), "state").await;
    state_becomes(&mut far_state, "1").await;
    state_becomes(&mut near_state, "1").await;
    let mut late = set.connect(25_001, "late").open().await;
    late.subscribe(&[Filter::new("here/old", 1).retain_as_published()])
        .await
        .expect("SUBACK");
    assert!(late.next_message(SOON).await.retain);

    let mut near = subscribed(set.connect(25_002, "near"), "here/new/#").await;
    far.subscribed("site/barn/new/#", 1).await;
    let both = futures::future::join(
        burst(&near, "here/new/up"),
        burst(&far, "site/barn/new/down"),
    );
    within("both bursts", START, both).await;
    for client in [&mut near, &mut far] {
        let mut up = 0;
        for _ in 0..2 * BURST {
            up += usize::from(next_topic(client).await.ends_with("/up"));
        }
        assert_eq!(up, BURST);
    }
    // A message that had returned would come before this one.
    publish(&far, &["site/barn/new/end"]).await;
    assert_eq!(next_topic(&mut near).await, "here/new/end");
    mosquitto.kill9();
    state_becomes(&mut near_state, "0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridge_insecure_accepts_another_name_from_the_same_authority() {
    let mut set = Converted::new(1);
    let authority = Authority::new("ca");
    let server = authority.sign("server", "elsewhere", &["elsewhere"], 1);
    let listener = format!(
        "listener 25110 {}\ncertfile {}\nkeyfile {}",
        set.at(0).ip(),
        server.certificate.display(),
        server.key.display()
    );
    let Some(mosquitto) = Mosquitto::start_with(set.at(25_100), &listener).await else {
        return;
    };
    let mut state = subscribed(
        Connect::new(mosquitto.address(), "c"),
        "$SYS/broker/connection/+/state",
    )
    .await;
    let main = format!(
        "listener 25000 @IP@\nconnection b\naddress @IP@:25110\ntopic a\nbridge_insecure true\n\
         bridge_protocol_version mqttv50\nbridge_alpn mqtt\nbridge_cafile {}",
        authority.ca().display()
    );
    set.run("m.conf", &main).await;
    state_becomes(&mut state, "1").await;
}
