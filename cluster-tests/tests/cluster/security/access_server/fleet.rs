//! A fleet publishes with QoS 2 while the server is slow and fails, its devices take over from themselves, and a node dies.

use super::{GO_AUTH, Site, field};
use futures::future::join_all;
use raftmq_cluster_tests::{
    Filter, HookReply, RawClient, SOON, START, Setup, eventually, is_long, packet, within,
};
use std::{cell::Cell, collections::BTreeMap, net::SocketAddr, time::Duration};

const MESSAGES: u8 = 4;
const PUBREC: u8 = 5;
const PUBCOMP: u8 = 7;
const DEADLINE: Duration = Duration::from_secs(300);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A persistent session of MQTT 3.1.1, whose acknowledgements cannot tell of a denial.
struct Device<'a> {
    number: usize,
    nodes: &'a [SocketAddr],
    attempts: usize,
    connection: Option<RawClient>,
}

impl Device<'_> {
    /// Moves on to the next node. The old connection stays open until then.
    async fn reconnect(&mut self) {
        self.attempts += 1;
        let node = self.nodes[(self.number + self.attempts) % self.nodes.len()];
        let Ok(socket) = tokio::net::TcpStream::connect(node).await else {
            self.connection = None;
            return;
        };
        let mut new = RawClient::over(socket);
        new.try_send(
            &packet::connect(4, &self.number.to_string(), false, 0),
            SOON,
        )
        .await;
        self.connection = new
            .next_frame(DEADLINE)
            .await
            .filter(|connack| connack.connack_code() == 0)
            .map(|_| new);
    }

    /// Repeats the packet on new connections until it gets its answer.
    async fn exchange(&mut self, bytes: &[u8], answer: u8) {
        loop {
            if let Some(connection) = &mut self.connection
                && connection.try_send(bytes, SOON).await
                && let Some(frame) = connection.next_frame(DEADLINE).await
            {
                return assert_eq!(frame.kind(), answer);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            self.reconnect().await;
        }
    }

    async fn publish(&mut self, count: u8) {
        let packet_id = u16::from(count) + 1;
        let message = packet::publish(4, &format!("of/{}", self.number), 2, packet_id, &[count]);
        if let (1, Some(old)) = (count, &mut self.connection) {
            old.try_send(&message, SOON).await;
            self.reconnect().await;
        }
        self.exchange(&message, PUBREC).await;
        self.exchange(&packet::acknowledgement(0x62, packet_id), PUBCOMP)
            .await;
    }
}

/// Fails three of twenty requests, each in another way, and answers the others late.
fn misbehave(site: &Site, is_denied: fn(usize) -> bool) {
    let count = Cell::new(0);
    site.server
        .reply_by(move |request| match count.replace(count.get() + 1) % 20 {
            0 => HookReply::Status(503),
            5 => HookReply::Close,
            _ if field(request, "clientid").parse().is_ok_and(is_denied) => HookReply::Status(403),
            10 => HookReply::Late(DEADLINE),
            step => HookReply::Late(Duration::from_millis(5 * step)),
        });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_allowed_message_arrives_once_and_in_order_and_no_other() {
    let size = if is_long() { 1_000 } else { 30 };
    let mut site = Site::start(
        Setup::nodes(3).production_timing(),
        &format!("{GO_AUTH}\nhttp_timeout = '1s'"),
    )
    .await;
    let collector = site.cluster.connect(3, "collector").persistent();
    eventually("the collector has subscribed", START, async || {
        let awake = collector
            .clone()
            .try_open()
            .await
            .map_err(|refused| refused.reason)?;
        awake
            .subscribe(&[Filter::new("of/#", 2)])
            .await
            .map_err(|closed| closed.reason)?;
        awake.disconnect().await;
        Ok(())
    })
    .await;
    let nodes = [1, 2, 3].map(|id| site.cluster.node(id).mqtt());
    let mut devices = Vec::from_iter((0..size).map(|number| Device {
        number,
        nodes: &nodes,
        attempts: 0,
        connection: None,
    }));

    misbehave(&site, |_| false);
    let publishing = join_all(devices.iter_mut().map(async |device| {
        for count in 0..MESSAGES {
            device.publish(count).await;
        }
    }));
    let killing = async {
        while site.server.requests() < 2 * size {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        site.cluster.node_mut(3).kill9();
    };
    within(
        "all messages are complete",
        DEADLINE,
        futures::future::join(publishing, killing),
    )
    .await;
    let is_revoked = |number: usize| number.is_multiple_of(2);
    misbehave(&site, is_revoked);
    within(
        "the last messages are complete",
        DEADLINE,
        join_all(devices.iter_mut().map(|device| device.publish(MESSAGES))),
    )
    .await;

    site.deny("nothing");
    let mut last = Device {
        number: size,
        nodes: &nodes,
        attempts: 0,
        connection: None,
    };
    last.publish(0).await;
    let mut awake = eventually("the collector is back", START, async || {
        collector
            .clone()
            .at(nodes[0])
            .try_open()
            .await
            .map_err(|refused| refused.reason)
    })
    .await;
    let mut received = BTreeMap::<_, Vec<u8>>::new();
    while !received.contains_key(&format!("of/{size}")) {
        let message = awake.next_message(START).await;
        received
            .entry(message.topic)
            .or_default()
            .push(message.payload[0]);
    }
    for number in 0..size {
        let expected = Vec::from_iter(0..MESSAGES + u8::from(!is_revoked(number)));
        assert_eq!(
            received[&format!("of/{number}")],
            expected,
            "device {number}"
        );
    }
    let attempts: usize = devices.iter().map(|device| device.attempts).sum();
    println!(
        "{size} devices, {attempts} attempts to connect, {} requests",
        site.server.requests()
    );
}
