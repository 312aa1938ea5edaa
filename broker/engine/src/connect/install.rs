//! The last step of CONNECT: attaches the connection to its session, and writes CONNACK.

use super::{
    Claimant, authorize::Authorized, connack::ConnAckInputs, establish::WonClaim,
    old_connection::Arrivals,
};
use crate::{
    access::identity::ClientIdentity,
    node::{clock::CoarseClock, engine::Engine, metrics::counters::ShardCounters},
    session::{
        connection::{Connection, ConnectionId},
        ownership::ClaimInFlight,
    },
    shard::{
        Turn,
        connection::role_limits,
        deliver::{Deliverer, borrow_deliverer},
        policy::retain_limits::retain_available,
    },
    streams::readers::Feeder,
};
use raftmq_mqtt::{
    codec::{PACKET_SIZE_MAX, ReasonCode},
    session::{Recipient, Window},
    topic_alias::OutboundAliases,
    user_properties::ClientKind,
};
use raftmq_net::{
    connect_request::ConnectRequest,
    listener::{Listener, client_rate::ClientRate},
    transport::Transport,
};
use raftmq_plugin_api::Extensions;
use raftmq_store::table::Epoch;
use raftmq_telemetry::counters::{Metric, Stat};
use std::sync::Arc;

/// Creates connections. It cannot route, subscribe or read from a socket.
pub(super) struct Installer<'s> {
    arrivals: &'s mut Arrivals,
    claimant: Claimant<'s>,
    engine: &'s Engine,
    counters: &'s ShardCounters,
    extensions: &'s Extensions,
    clock: &'s CoarseClock,
}

impl Turn<'_> {
    pub(super) fn installer(&mut self) -> Installer<'_> {
        let shard = &mut **self;
        Installer {
            arrivals: &mut shard.arrivals,
            claimant: Claimant {
                releases: &shard.releases,
                deliverer: borrow_deliverer!(shard),
                engine: &shard.engine,
                clock: &shard.clock,
                stopping: shard.stopping,
            },
            engine: &shard.engine,
            counters: &shard.counters,
            extensions: shard.extensions.get(),
            clock: &shard.clock,
        }
    }
}

impl Installer<'_> {
    /// Installs the connection of a won claim, and sends CONNACK. Returns `None` if a later claim has already taken
    /// over, or if the node is stopping.
    /// [MQTT-3.1.2-4], [MQTT-3.1.2-5], [MQTT-3.1.2-6], [MQTT-3.1.3-2], [MQTT-3.1.4-4],
    /// [MQTT-3.1.4-5], [MQTT-3.2.0-1], [MQTT-3.2.0-2], [MQTT-3.2.2-2], [MQTT-3.2.2-3]
    pub(super) fn install(
        &mut self,
        in_flight: ClaimInFlight,
        request: &ConnectRequest,
        won: &WonClaim,
        endpoint: Endpoint,
        rest: Vec<u8>,
        mut authorized: Authorized,
    ) -> Option<ConnectionId> {
        let listener = endpoint.1.clone();
        let settings = &listener.settings;
        let key = in_flight.key();
        self.claimant.own(in_flight, won, settings)?;
        // From this turn on, the shard finds the connection when the accounts change.
        let is_login_valid = authorized.follow_accounts(self.engine, &request.client_id, &listener);
        self.count_connected(request);
        let output = &mut *self.claimant.deliverer.output;
        output.owns_clients_at(Epoch(won.epoch).index());
        let peer = authorized.identity.peer;
        self.claimant
            .deliverer
            .reporter()
            .notify_connack(request, peer, ReasonCode::Success);
        self.claimant.deliverer.reporter().notify_connected(
            request,
            peer,
            won.epoch,
            won.session_present,
        );
        let id = self.arrivals.connection_id();
        let (authentication, proof) = authorized.authentication.unzip();
        let cluster_id = request.is_bridge.then(|| self.engine.cluster_id());
        let acceptance = ConnAckInputs {
            request,
            settings,
            session_present: won.session_present,
            expiry_seconds: won.expiry_seconds,
            retain_available: retain_available(self.engine, self.extensions),
            proof: proof.as_ref(),
            cluster_id: cluster_id.as_deref(),
        };
        let identity = authorized.identity;
        let login = identity.last_login();
        let mut connection = Box::new(self.connection(id, request, endpoint, rest, identity));
        if authentication.is_some() {
            connection.extras().authentication = authentication;
        }
        connection.begin_trace(&request.client_id, self.engine);
        debug_assert!(connection.out.is_empty(), "CONNACK comes first");
        let written = acceptance.write(connection.recipient.max_packet_size, &mut connection.out);
        let sessions = &mut *self.claimant.deliverer.sessions;
        let previous = sessions.connect(key, connection);
        debug_assert!(previous.is_none(), "the old connection has ended");
        if let Some(entry) = sessions.get_mut(key) {
            entry.last_login = Some(login);
            let limits = listener.settings.window_limits(request);
            let is_covered = listener.settings.covers_window(request);
            let outbound = &mut entry.session.outbound;
            outbound.cover_window(is_covered.then_some(limits.max_inflight));
            entry.update_window(|window, _| {
                if won.session_present {
                    *window = Window::resuming(limits, self.clock.wrapping_ms());
                }
            });
            role_limits::apply(entry, self.engine, self.clock.now);
            // The caller suspends the denied parts, after CONNACK.
            entry.follow_server(self.engine, self.extensions, self.clock.now);
            entry.begin_review(
                key,
                self.engine,
                self.extensions,
                self.claimant.deliverer.records,
            );
        }
        self.claimant.deliverer.hand_on_denied_jobs(key);
        self.claimant.deliverer.reporter().report_connected(
            key,
            request.version,
            won.session_present,
        );
        if written.is_err() {
            // Nothing may be sent before CONNACK [MQTT-3.2.0-1].
            self.claimant.disconnector().lost(
                key,
                "no CONNACK is as small as the client's Maximum Packet Size",
            );
            return Some(id);
        }
        // Otherwise the caller ends the connection.
        if is_login_valid {
            self.claimant.deliverer.resume_deliveries(key);
            let deliverer = self.claimant.deliverer.reborrow();
            Feeder { deliverer }.resume(key);
        }
        self.claimant.deliverer.mark_dirty(key);
        Some(id)
    }

    fn count_connected(&self, request: &ConnectRequest) {
        self.counters.add(Metric::ClientConnack, 1);
        self.counters.add(Metric::ClientConnected, 1);
        if request.user_name.is_none() {
            self.counters.add(Metric::ClientAuthAnonymous, 1);
        }
    }

    fn connection(
        &self,
        id: ConnectionId,
        request: &ConnectRequest,
        (stream, listener): Endpoint,
        rest: Vec<u8>,
        identity: ClientIdentity,
    ) -> Connection {
        let settings = &listener.settings;
        let rate = listener.rate_limits;
        let mount_bytes = identity.mount_point(&listener).len();
        Connection {
            id,
            stream,
            rate: rate.map(|limits| Box::new(ClientRate::new(limits, self.clock.now))),
            waker: None,
            version: request.version,
            identity: Box::new(identity),
            window: Window::new(listener.settings.window_limits(request)),
            recipient: Recipient {
                max_packet_size: request.maximum_packet_size.min(PACKET_SIZE_MAX),
                mount_bytes: u16::try_from(mount_bytes).unwrap_or(u16::MAX),
                kind: if request.is_bridge || listener.is_internal {
                    ClientKind::Bridge
                } else {
                    ClientKind::Ordinary
                },
            },
            congested_bytes: settings.out_buffer_bytes as u32,
            large_bytes: 0,
            outbound_aliases: OutboundAliases::new(settings.sent_aliases(request)).map(Box::new),
            extras: None,
            messages_in: 0,
            messages_out: 0,
            wants_reason_strings: request.wants_reason_strings,
            _counted: self.engine.gauges.counted(Stat::Connections),
            keep_alive_timeout_ms: settings.keep_alive_timeout_ms(request),
            received_at_ms: self.clock.wrapping_ms(),
            answered_at_ms: self.clock.wrapping_ms() as u16,
            partial: rest,
            out: Vec::new(),
            sent: 0,
            holds: None,
            withheld_from: u32::MAX,
            requests: 0,
            dirty: false,
            has_waiting_answers: false,
            blocked: false,
            stalled_ticks: 0,
            awaits_room: false,
            has_yielded: false,
            is_deferred: false,
            paused: false,
            is_at_read_barrier: false,
            has_passed_read_barrier: false,
            listener,
        }
    }
}

/// A connection's transport, and the listener that accepted it.
type Endpoint = (Arc<Transport>, Arc<Listener>);
