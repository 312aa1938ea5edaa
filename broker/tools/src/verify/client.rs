//! A client's connection to one node at a time. Each error names that node.

use std::io;
use std::num::NonZeroU16;
use std::time::Duration;

use raftmq_mqtt::codec::{
    Connect, ConnectProperties, PACKET_SIZE_MAX, Packet, QoS, ReasonCode, Subscribe,
    SubscribeFilter, SubscribeFilters, SubscriptionOptions, Unsubscribe, UnsubscribeFilters,
    UserProperties, Version,
};
use tokio::time::timeout;

use super::{
    plan::Login,
    session::{IN_FLIGHT_MAX, Session, refused},
    trial::Trial,
};
use raftmq_net::mqtt_client::{Broken, SessionEnd, Wire, reach};

/// The cluster removes a persistent session by itself after this time, in case this process is killed.
pub(super) const SESSION_EXPIRY_SECONDS: u32 = 300;
/// Longer than a check leaves a client idle, so no timer has to send PINGREQ.
const KEEP_ALIVE_SECONDS: u16 = 180;
/// How long a subscriber listens for messages that must not come.
const LINGER: Duration = Duration::from_millis(200);

/// How long a session lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    Connection,
    Persistent,
}

pub(super) struct Client<'t> {
    pub session: Session,
    /// The index of the node of the latest connection.
    pub node: usize,
    trial: &'t Trial,
    id: String,
    lifetime: Lifetime,
    login: Login,
    wire: Option<Box<Wire>>,
}

impl<'t> Client<'t> {
    /// A client that is not connected yet.
    pub fn new(
        trial: &'t Trial,
        id: String,
        node: usize,
        lifetime: Lifetime,
        login: Login,
    ) -> Self {
        Self {
            session: Session::new(trial.topic_root()),
            node,
            trial,
            id,
            lifetime,
            login,
            wire: None,
        }
    }

    pub async fn open(
        trial: &'t Trial,
        id: String,
        node: usize,
        lifetime: Lifetime,
    ) -> Result<Self, String> {
        let mut client = Self::new(trial, id, node, lifetime, trial.login());
        Box::pin(client.connect(node)).await?;
        Ok(client)
    }

    /// Drops the present connection, if any, and connects to a node.
    pub async fn connect(&mut self, node: usize) -> Result<(), String> {
        let (trial, client_id) = (self.trial, self.id.clone());
        let (plan, endpoint) = (&trial.plan, &trial.plan.nodes[node]);
        self.node = node;
        self.wire = None;
        self.session.out.clear();
        let reaching = reach(
            &endpoint.address.host,
            endpoint.address.port,
            endpoint.tls.as_ref(),
            0,
        );
        let reached = timeout(plan.answer_timeout(), Box::pin(reaching)).await;
        let stream = reached.map_err(|_| self.late("the connection attempt"))?;
        let stream = stream.map_err(|Broken(why)| self.problem(&why))?;
        self.wire = Some(Box::new(Wire::new(stream, Version::V5, PACKET_SIZE_MAX)));
        let is_persistent = self.lifetime == Lifetime::Persistent;
        if is_persistent {
            trial.note_session(&client_id, node);
        }
        self.session.request(&Packet::Connect(Connect {
            version: Version::V5,
            is_bridge: false,
            clean_start: !is_persistent,
            keep_alive: KEEP_ALIVE_SECONDS,
            client_id: &client_id,
            will: None,
            user_name: self.login.user_name.as_deref(),
            password: self.login.password.as_deref(),
            properties: ConnectProperties {
                session_expiry_interval: is_persistent.then_some(SESSION_EXPIRY_SECONDS),
                receive_maximum: NonZeroU16::new(IN_FLIGHT_MAX),
                ..ConnectProperties::default()
            },
        }))?;
        let answered = self.answer("CONNECT").await;
        if let Some(ReasonCode::NotAuthorized | ReasonCode::BadUserNameOrPassword) =
            self.session.answer
        {
            trial.note_unauthorized();
        }
        answered.map(|_| ())
    }

    /// Fails if the last CONNACK has not resumed the session.
    pub fn expect_session(&self) -> Result<(), String> {
        match self.session.is_present {
            true => Ok(()),
            false => {
                Err(self.problem("a persistent session is lost: CONNACK has Session Present 0"))
            }
        }
    }

    pub fn is_connected(&self) -> bool {
        self.wire.is_some()
    }

    pub async fn subscribe(&mut self, filter: &str, qos: QoS) -> Result<(), String> {
        let packet_id = self.session.next_packet_id();
        let options = SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        };
        self.session.request(&Packet::Subscribe(Subscribe {
            packet_id,
            subscription_identifier: None,
            user_properties: UserProperties::default(),
            filters: SubscribeFilters::new(&[SubscribeFilter { filter, options }]),
        }))?;
        match self.answer("SUBSCRIBE").await? == ReasonCode::from(qos) {
            true => Ok(()),
            false => Err(self.problem(&format!("SUBACK does not grant QoS {}", qos.number()))),
        }
    }

    pub async fn unsubscribe(&mut self, filter: &str) -> Result<(), String> {
        let packet_id = self.session.next_packet_id();
        self.session.request(&Packet::Unsubscribe(Unsubscribe {
            packet_id,
            user_properties: UserProperties::default(),
            filters: UnsubscribeFilters::new(&[filter]),
        }))?;
        self.answer("UNSUBSCRIBE").await.map(|_| ())
    }

    pub async fn ping(&mut self) -> Result<(), String> {
        self.session.request(&Packet::PingReq)?;
        self.answer("PINGREQ").await.map(|_| ())
    }

    /// Publishes with QoS 1 and waits for PUBACK.
    pub async fn publish(&mut self, topic: &str, number: usize) -> Result<(), String> {
        self.session.publish(topic, QoS::AtLeastOnce, number)?;
        self.wait_for("PUBLISH", Session::is_all_acknowledged).await
    }

    pub async fn disconnect(&mut self) {
        if let Some(mut wire) = self.wire.take() {
            wire.outgoing.put(&mut self.session.out);
            Box::pin(wire.disconnect(SessionEnd::AtExpiry)).await;
        }
    }

    /// Gives repeated and stray messages the time to arrive.
    pub async fn linger(&mut self) -> Result<(), String> {
        self.listen(LINGER, |_| false).await?;
        self.ping().await
    }

    async fn answer(&mut self, request: &str) -> Result<ReasonCode, String> {
        self.wait_for(request, |session| session.answer.is_some())
            .await?;
        let code = self.session.answer.unwrap_or_default();
        match code.is_failure() {
            true => Err(self.problem(&refused(request, code))),
            false => Ok(code),
        }
    }

    /// Waits for a state that the answer to `request` brings about.
    pub async fn wait_for(
        &mut self,
        request: &str,
        is_done: impl Fn(&Session) -> bool,
    ) -> Result<(), String> {
        let limit = self.trial.plan.answer_timeout();
        match self.listen(limit, is_done).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.late(request)),
            Err(why) if self.session.refusal.is_some() => Err(why),
            Err(why) => Err(format!("{why}, after {request}")),
        }
    }

    /// Exchanges packets until a state is reached or the time is over. Returns whether the state is reached.
    pub async fn listen(
        &mut self,
        limit: Duration,
        is_done: impl Fn(&Session) -> bool,
    ) -> Result<bool, String> {
        let listening = async {
            while !is_done(&self.session) {
                self.step().await?;
            }
            Ok::<bool, String>(true)
        };
        timeout(limit, listening).await.unwrap_or(Ok(false))
    }

    /// Exchanges packets until the connection ends, and returns the reason. Cancel safe.
    pub async fn serve(&mut self) -> String {
        loop {
            if let Err(why) = self.step().await {
                return why;
            }
        }
    }

    async fn step(&mut self) -> Result<(), String> {
        let exchanged = match &mut self.wire {
            Some(wire) => exchange(wire, &mut self.session).await,
            None => Err(Broken("the connection has ended".to_owned())),
        };
        exchanged.map_err(|Broken(why)| {
            self.wire = None;
            self.problem(&why)
        })
    }

    pub fn problem(&self, why: &str) -> String {
        format!("{}: {why}", self.trial.plan.nodes[self.node].address)
    }

    fn late(&self, request: &str) -> String {
        let limit = self.trial.plan.answer_timeout();
        self.problem(&format!("no answer to {request} within {limit:?}"))
    }
}

/// Sends all output, then handles the next input. The few small packets in flight cannot fill a socket, so the write
/// never waits for the read.
async fn exchange(wire: &mut Wire, session: &mut Session) -> Result<(), Broken> {
    let lost = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => Broken("the node has closed the connection".to_owned()),
        _ => Broken(error.to_string()),
    };
    wire.outgoing.put(&mut session.out);
    while wire.outgoing.has_more() {
        wire.outgoing.send().await.map_err(lost)?;
    }
    wire.incoming.receive().await.map_err(lost)?;
    wire.packets(session, |_| true, Session::handle)
}
