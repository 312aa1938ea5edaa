//! Clients whose packets a row spells out, to show the habit of a library. They speak MQTT 5, and answer nothing by themselves.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Buf;
use raftmq_cluster_tests::{Frame, RawClient, START, kind, packet};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::consumer::{connect, skip_properties};
use super::table::Step;

/// The clients of a crowd that connect at once. More could overflow the listener's backlog.
const CROWD_STEP: usize = 100;
const TOPIC_ALIAS: u8 = 0x23;
/// The packets that consist of an identifier and a reason code, with their first bytes.
const ANSWERS: [(&str, u8); 4] = [
    ("PUBACK", 0x40),
    ("PUBREC", 0x50),
    ("PUBREL", 0x62),
    ("PUBCOMP", 0x70),
];

/// The open connections. In each step, word 1 names the client.
#[derive(Default)]
pub(super) struct Scripted {
    clients: BTreeMap<String, RawClient>,
    crowd: Vec<RawClient>,
}

impl Scripted {
    /// Cuts the client's connection, if it has one, and connects.
    pub async fn open(&mut self, address: SocketAddr, step: &Step) -> Result<(), String> {
        self.clients.remove(step.word(1));
        let client = connect(address, &connect_packet(step.word(1), step)).await?;
        self.clients.insert(step.word(1).into(), client);
        Ok(())
    }

    /// Opens as many idle connections as word 1 says.
    pub async fn open_crowd(&mut self, address: SocketAddr, step: &Step) -> Result<(), String> {
        for numbers in Vec::from_iter(0..step.argument::<usize>(1)).chunks(CROWD_STEP) {
            let mut connecting = JoinSet::new();
            for number in numbers {
                let packet = connect_packet(&format!("crowd-{number}"), step);
                connecting.spawn(async move { connect(address, &packet).await });
            }
            for client in connecting.join_all().await {
                self.crowd.push(client?);
            }
        }
        Ok(())
    }

    /// Opens a connection that never sends CONNECT.
    pub async fn open_silent(&mut self, address: SocketAddr) {
        let stream = TcpStream::connect(address).await.expect("an open port");
        self.crowd.push(RawClient::over(stream));
    }

    pub async fn send(&mut self, step: &Step) {
        let packets = step.words[2..]
            .iter()
            .flat_map(|text| encode(&Step::parse(text)));
        self.client(step).send(&Vec::from_iter(packets)).await;
    }

    pub async fn reads(&mut self, step: &Step) -> Result<(), String> {
        for expected in &step.words[2..] {
            let frame = self.client(step).frame_within(START).await;
            let mut found = frame.as_ref().map_or("nothing".into(), describe);
            if expected.contains(" alias=") {
                let alias = frame.as_ref().and_then(alias_of);
                found += &format!(" alias={}", alias.unwrap_or(0));
            }
            if found != *expected {
                return Err(format!("{found} has come instead of {expected}"));
            }
        }
        Ok(())
    }

    fn client(&mut self, step: &Step) -> &mut RawClient {
        self.clients.get_mut(step.word(1)).expect("a step `open`")
    }
}

fn connect_packet(client_id: &str, step: &Step) -> Vec<u8> {
    const CLEAN_START: u8 = 0x02;
    const RETAINED_WILL_OF_QOS_1: u8 = 0x2C;
    const SESSION_EXPIRY_OF_AN_HOUR: [u8; 5] = [0x11, 0, 0, 0x0E, 0x10];
    const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;

    step.assert_options(2, "node clean aliases will");
    let mut flags = 0;
    let mut properties = Vec::new();
    let mut payload = packet::string(client_id);
    match step.has_flag("clean") {
        true => flags |= CLEAN_START,
        false => properties.extend(SESSION_EXPIRY_OF_AN_HOUR),
    }
    if let Some(maximum) = step.option::<u8>("aliases") {
        properties.extend([TOPIC_ALIAS_MAXIMUM, 0, maximum]);
    }
    if let Some(topic) = step.option::<String>("will") {
        flags |= RETAINED_WILL_OF_QOS_1;
        payload.extend([vec![0], packet::string(&topic), packet::string("offline")].concat());
    }
    let header = vec![5, flags, 0, 0, properties.len() as u8];
    let body = [packet::string("MQTT"), header, properties, payload];
    packet::framed(kind::CONNECT << 4, &body.concat())
}

fn encode(text: &Step) -> Vec<u8> {
    match text.verb() {
        "PINGREQ" => packet::PINGREQ.into(),
        "PUBLISH" => encode_publish(text),
        "SUBSCRIBE" => encode_subscribe(text),
        verb => {
            let answer = ANSWERS.iter().find(|(name, _)| *name == verb);
            packet::acknowledgement(answer.expect("a known packet").1, text.argument(1))
        }
    }
}

fn encode_subscribe(text: &Step) -> Vec<u8> {
    const SUBSCRIPTION_IDENTIFIER: u8 = 0x0B;

    text.assert_options(2, "qos identifier");
    let identifier = text.option("identifier");
    let properties = identifier.map_or(vec![0], |number| vec![2, SUBSCRIPTION_IDENTIFIER, number]);
    let options = vec![text.option("qos").unwrap_or(1)];
    packet::framed(
        0x82,
        &[
            vec![0, 1],
            properties,
            packet::string(text.word(1)),
            options,
        ]
        .concat(),
    )
}

fn encode_publish(text: &Step) -> Vec<u8> {
    const MESSAGE_EXPIRY: u8 = 0x02;

    text.assert_options(3, "qos id alias expiry dup retain");
    let qos: u8 = text.option("qos").unwrap_or(1);
    let mut body = packet::string(text.word(1).trim_start_matches('-'));
    if qos > 0 {
        body.extend(text.option::<u16>("id").unwrap_or(1).to_be_bytes());
    }
    let mut properties = Vec::new();
    if let Some(alias) = text.option::<u8>("alias") {
        properties.extend([TOPIC_ALIAS, 0, alias]);
    }
    if let Some(seconds) = text.option::<u8>("expiry") {
        properties.extend([MESSAGE_EXPIRY, 0, 0, 0, seconds]);
    }
    body.push(properties.len() as u8);
    body.extend(properties);
    body.extend(text.word(2).bytes());
    let flags =
        (u8::from(text.has_flag("dup")) << 3) | (qos << 1) | u8::from(text.has_flag("retain"));
    packet::framed((kind::PUBLISH << 4) | flags, &body)
}

/// The alias of a PUBLISH that has no other property.
fn alias_of(publish: &Frame) -> Option<u8> {
    let id_bytes = if publish.first & 0b110 == 0 { 0 } else { 2 };
    match publish.body[2 + publish.topic().len() + id_bytes..] {
        [3, TOPIC_ALIAS, 0, alias, ..] => Some(alias),
        _ => None,
    }
}

fn describe(frame: &Frame) -> String {
    let mut body = frame.body.clone();
    if let Some((name, _)) = ANSWERS.iter().find(|(_, first)| *first == frame.first) {
        let packet_id = body.get_u16();
        return match body.first() {
            Some(code @ 0x80..) => format!("{name} {packet_id} {code:#04X}"),
            _ => format!("{name} {packet_id}"),
        };
    }
    match frame.kind() {
        kind::PUBLISH => {
            let id_bytes = if frame.first & 0b110 == 0 { 0 } else { 2 };
            body.advance(2 + frame.topic().len() + id_bytes);
            skip_properties(&mut body);
            format!(
                "PUBLISH {:-<1} {}",
                frame.topic(),
                String::from_utf8_lossy(&body)
            )
        }
        kind::SUBACK => "SUBACK".into(),
        kind::PINGRESP => "PINGRESP".into(),
        kind::DISCONNECT => format!("DISCONNECT {:#04X}", frame.disconnect_code()),
        _ => format!("{frame:?}"),
    }
}
