//! This node's part of the responses of `/cluster` and `/cluster/doctor`.

use super::{
    budget_watch, certificates, drain, fingerprints::Fingerprints, listener_reports,
    local::LocalNode, longest_queues, plugins::HttpControl, queue_view,
};
use raftmq_api::node::{
    CertificateState, ClientLoss, FlushState, InspectReply, LinkState, MemberState,
};
use raftmq_config::{Listeners, Loaded};
use raftmq_engine::{Engine, LinkStatus};
use raftmq_plugin_api::AccessDigest;
use raftmq_plugins::PluginRegistry;
use raftmq_store::{MemberStatus, Role};
use raftmq_telemetry::{clock::steady_ms, machine};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
    sync::Arc,
    time::Duration,
};

/// Maximum number of reported clients that lose messages. The doctor names fewer.
const LOSSES_TOLD: usize = 32;

/// The parts of the configuration that other nodes compare or check. No secret is reported.
pub(super) struct Posture {
    shared_settings: BTreeMap<String, String>,
    http: Arc<HttpControl>,
    heartbeat: Duration,
    listeners: Listeners,
    fingerprints: Fingerprints,
}

impl Posture {
    pub fn new(loaded: &Loaded, http: Arc<HttpControl>) -> Posture {
        let config = &loaded.config;
        Posture {
            shared_settings: config.shared_settings(),
            http,
            heartbeat: config.cluster.heartbeat,
            listeners: listener_reports::configured(config),
            fingerprints: Fingerprints::default(),
        }
    }
}

impl LocalNode {
    async fn notices(&self) -> Vec<raftmq_proto::v1::PluginNotice> {
        let mut notices = self.plugins.notices().await;
        let table = self.engine.store.table().read();
        notices.extend(self.protection.upgrade_step.notices(&table));
        notices
    }

    async fn access_fingerprints(&self) -> HashMap<String, u64> {
        let http = self.posture.http.settings();
        let of_token = |token: Option<String>| token.map(|token| AccessDigest::of([token]));
        let mut digests = self.plugins.access_digests().await;
        digests.push(("http.bearer_token", of_token(http.token)));
        digests.push(("http.read_only_token", of_token(http.read_only_token)));
        let cluster_id = self.engine.cluster_id();
        self.posture.fingerprints.of(&cluster_id, digests).await
    }

    pub(super) async fn inspection(&self) -> InspectReply {
        let (engine, posture) = (&self.engine, &self.posture);
        let share_members = longest_queues::of_share_members(engine, &self.progress).await;
        let absent_members = raftmq_engine::admin::absent_members(engine).await;
        let clients = engine.client_evidence().await;
        let http = posture.http.settings();
        let has_tokens = super::api_tokens::remember(engine, &self.data_dir).await;
        let status = engine.store.status();
        let data_dir = self.data_dir.clone();
        let read = move || {
            (
                machine::read(&data_dir),
                log_disk_bytes(&data_dir),
                raftmq_platform::os::is_on_btrfs(&data_dir),
            )
        };
        let read = tokio::task::spawn_blocking(read).await;
        let (machine, log_disk_bytes, is_on_btrfs) = read.unwrap_or_default();
        let (health, report) = self.sampler.health.observe(engine);
        let abandoned = engine.store.table().read().ended_as_abandoned();
        let abandoned = abandoned.unwrap_or_default();
        InspectReply {
            traffic: Some(
                engine
                    .events
                    .traffic
                    .recent(raftmq_telemetry::clock::wall_clock_ms()),
            ),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            incarnation: engine.store.identity().incarnation,
            term: status.term,
            leader: status.leader.unwrap_or(0),
            role: role(status.role).to_owned(),
            last_log_index: status.last_log_index,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            not_ready: health.to_string(),
            health: Some(report),
            listeners: listener_reports::reports(engine, &posture.listeners),
            disk_total_bytes: machine.disk_total_bytes,
            disk_free_bytes: machine.disk_free_bytes,
            log_disk_bytes,
            is_on_btrfs,
            links: link_states(engine),
            members: status.members.iter().map(member_state).collect(),
            flushes: Some(flush_state(engine)),
            settings: posture.shared_settings.clone().into_iter().collect(),
            takeovers: clients.takeovers,
            client_troubles: clients.troubles,
            losses: client_losses(engine),
            connections: engine.entrance.admission.open() as u64,
            connections_max: engine.entrance.admission.open_max() as u64,
            free_connections: Some(engine.entrance.free_connections(&engine.listeners)),
            http_address: http.address.to_string(),
            http_has_token: has_tokens || http.token.is_some(),
            heartbeat_ms: millis(posture.heartbeat),
            drain: drain::progress(engine, drain::clients(engine).await),
            http_certificate: certificate(&posture.http),
            share_members,
            absent_members,
            listener_certificates: listener_certificates(engine),
            rpc_certificate: rpc_certificate(engine),
            tls_usages: certificates::usages(),
            skipped_pem_parts: certificates::skipped_parts(),
            rpc_tls_required: engine.cluster_port.requires_tls(),
            plugins: active_plugins(&self.plugins).await,
            out_of_room: engine.is_disk_full(),
            plugin_notices: self.notices().await,
            access_fingerprints: self.access_fingerprints().await,
            peers_outside: peers_outside(engine),
            lost_protections: Vec::from_iter(self.protection.protections.lost_token()),
            protocol_version: engine.store.peer_versions().own().newest_version,
            protocol_in_use: Some(protocol_in_use(engine)),
            queues: Some(queue_view::state(engine)),
            memory: Some(budget_watch::state(engine)),
            backlog: Some(self.sampler.backlog()),
            arrivals: Some(self.sampler.arrivals()),
            clock: engine.store.clock(),
            stalls: Some(self.progress.stalls()),
            denials: clients.denials,
            questionable_retained: Some(self.progress.questionable_retained()),
            delays: engine.store.delays(),
            name_troubles: name_troubles(engine),
            is_closed: engine.settings.is_closed,
            abandoned_sessions: abandoned.count,
            last_abandoned_ago_ms: steady_ms().saturating_sub(abandoned.last_ms),
            delayed_messages: delayed_messages(engine),
            delayed_messages_max: engine.settings.delayed_messages_max,
        }
    }
}

/// The plugin whose settings are specific to each node, like the node's addresses.
const OF_THE_NODE: &str = "rmqtt-http-api";

/// The active plugins, each with a hash of its public settings. Secrets are excluded, so that they cannot be
/// brute-forced from the hash.
async fn active_plugins(plugins: &PluginRegistry) -> HashMap<String, u64> {
    let mut hashes = HashMap::new();
    let rows = plugins.rows().await.into_iter();
    for row in rows.filter(|row| row.active) {
        let has_own_settings = row.immutable || row.name == OF_THE_NODE;
        let hash = match plugins.config(&row.name).await {
            _ if has_own_settings => 0,
            Ok(config) => serde_json::from_str(&config).map_or(0, |mut config| {
                remove_paths(&mut config);
                hash(&config.to_string())
            }),
            Err(_) => 0,
        };
        hashes.insert(row.name, hash);
    }
    hashes
}

/// Removes the paths of files, because each node can have its own folder. The doctor compares password files and keys
/// by their content. `listeners` has the password files of single listeners.
fn remove_paths(config: &mut Value) {
    match config {
        Value::Object(fields) => {
            for (name, value) in fields {
                if value.is_string() && raftmq_plugins::PATH_SETTINGS.contains(&name.as_str()) {
                    *value = Value::Bool(true);
                } else if let ("listeners", Some(files)) = (name.as_str(), value.as_object()) {
                    *value = files.keys().cloned().collect();
                } else {
                    remove_paths(value);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(remove_paths),
        _ => {}
    }
}

/// A hash that is stable across nodes and versions, and never 0.
fn hash(text: &str) -> u64 {
    let digest: [u8; 32] = Sha256::digest(text).into();
    let first = digest.first_chunk().copied().unwrap_or_default();
    u64::from_be_bytes(first).max(1)
}

fn delayed_messages(engine: &Engine) -> u64 {
    let table = engine.store.table().read();
    table.counts(engine.node_id.into()).delayed as u64
}

fn name_troubles(engine: &Engine) -> Vec<raftmq_proto::v1::NameTrouble> {
    let troubles = engine.cluster_port.address_book.troubles().into_iter();
    troubles
        .map(|(host, reason)| raftmq_proto::v1::NameTrouble { host, reason })
        .collect()
}

fn peers_outside(engine: &Engine) -> Vec<String> {
    let peers = engine.store.peers_outside().into_iter();
    peers
        .map(|peer| format!("{}@{}", peer.id, peer.address))
        .collect()
}

fn certificate(http: &HttpControl) -> Option<CertificateState> {
    let tls = http.tls()?;
    Some(certificates::state(
        "",
        &tls.files().certificate,
        tls.validity(),
    ))
}

fn rpc_certificate(engine: &Engine) -> Option<CertificateState> {
    let tls = engine.cluster_port.tls.as_ref()?;
    Some(certificates::state(
        "",
        &tls.files().certificate,
        tls.validity(),
    ))
}

fn listener_certificates(engine: &Engine) -> Vec<CertificateState> {
    let with_tls = engine.listeners.iter().filter_map(|listener| {
        let tls = listener.tls.as_ref()?;
        Some(certificates::state(
            &listener.name,
            &tls.files().certificate,
            tls.validity(),
        ))
    });
    with_tls.collect()
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Learner => "learner",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
        Role::Stopped => "stopped",
    }
}

pub(super) fn link_states(engine: &Engine) -> Vec<LinkState> {
    let links = engine.links.at_work();
    links
        .iter()
        .map(|link| link_state(link.peer(), link.status()))
        .collect()
}

fn link_state(peer: u64, status: LinkStatus) -> LinkState {
    LinkState {
        peer,
        up: status.up,
        queued_bytes: status.queued_bytes as u64,
        in_flight_bytes: status.in_flight_bytes as u64,
        in_flight_batches: status.in_flight_batches as u64,
        round_trip_us: status.round_trip.map(micros),
        oldest_unacknowledged_ms: millis(status.oldest_unacknowledged),
        window_bytes: status.window_bytes as u64,
        dropped: status.dropped,
        steady_ms: millis(status.steady),
    }
}

pub(super) fn member_state(member: &MemberStatus) -> MemberState {
    MemberState {
        node_id: member.node_id,
        is_voter: member.is_voter,
        is_up: member.is_up,
        last_contact_ms: member.last_contact.map(millis),
    }
}

fn flush_state(engine: &Engine) -> FlushState {
    let times = engine.store.flush_times();
    FlushState {
        count: times.count,
        average_us: micros(times.average),
        slowest_us: micros(times.slowest()),
    }
}

fn client_losses(engine: &Engine) -> Vec<ClientLoss> {
    let heaviest = engine.events.losses.heaviest(LOSSES_TOLD).into_iter();
    heaviest
        .map(|loss| ClientLoss {
            client_id: loss.client_id.to_string(),
            reason: loss.reason.name().to_owned(),
            count: loss.messages,
        })
        .collect()
}

/// The total size of the Raft log's files. Unreadable files count as 0.
fn log_disk_bytes(data_dir: &Path) -> u64 {
    let Ok(files) = std::fs::read_dir(data_dir.join("raft")) else {
        return 0;
    };
    let files = files.filter_map(|file| file.ok()?.metadata().ok());
    let files = files.filter(std::fs::Metadata::is_file);
    files.map(|file| file.len()).sum()
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn protocol_in_use(engine: &Engine) -> u32 {
    engine.store.table().read().protocol_in_use()
}
