//! The description of every setting, once: group, name, type, default, range and meaning.
//!
//! From this description the macro generates the structs that the program reads, and the table ([`SETTINGS`]) used by
//! the parser, the printed configuration and the reference.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;

use super::description::{Group, settings};
use super::listener::Listeners;
use super::memory::MemoryLimit;
use super::queue_length::QueueLength;
use super::types::{
    ByteCount, Compatibility, Durability, LogFilter, LogFormat, PartitionPolicy, Peer,
    ProxyProtocol, QueueDrop, Secret, WebOrigins,
};

pub(super) use super::description::Range;
pub use super::description::Setting;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const SECOND: u64 = 1_000;
const HOUR: u64 = 3_600 * SECOND;

/// The largest MQTT packet: remaining length 268,435,455 [MQTT-2.1.4] and a header of 5 bytes.
pub(super) const MAX_PACKET_SIZE: u64 = 268_435_455 + 5;
/// The largest session expiry interval below "never", in milliseconds.
pub(super) const EXPIRY_MAX: u64 = u32::MAX as u64 * SECOND;

settings! {
    /// Identity and files of this node.
    node: NodeConfig {
        /// Number of this node in the cluster. Required when `cluster.peers` names more than one node; the list must
        /// contain it.
        id: u64 = 1, 1 => 65_535;
        /// Name of this node in log lines. Without this setting it is `<id>@<address>`.
        name: Option<String> = None, 1 => 64;
        /// Directory for everything that this node stores. The node creates it if it is missing. Each node needs a
        /// directory of its own.
        data_dir: PathBuf = PathBuf::from("./data");
        /// Time limit for a clean stop, in which the node hands over its work and writes its data to disk. After it
        /// the process ends in any case.
        stop_timeout: Duration = seconds(10), 100 => HOUR;
        /// How long a node that is asked to stop goes on serving while the cluster cannot spare it. With 0 it stops at
        /// once. A second signal ends the wait.
        stop_wait: Duration = seconds(0), 0 => 24 * HOUR;
        /// The time for which a drain only turns new clients away, before it disconnects the first one. Load balancers
        /// must notice a failed health check within it. HAProxy's defaults and the Helm chart need up to 6 s.
        drain_delay: Duration = seconds(6), 0 => HOUR;
        /// How long a consumer may stand still while messages wait for it, before log, doctor and metrics name it.
        stall_after: Duration = seconds(60), SECOND => 24 * HOUR;
        /// How long the files of the client history keep an event. They take at most 80 MiB. With "0s" the node deletes them,
        /// and has only recent events in memory.
        client_history: Duration = seconds(7 * 24 * 3_600), 0 => 366 * 24 * HOUR;
        /// The memory budget, of which each part of the node gets a share. `auto` is the memory of the machine
        /// or of the node's control group, whichever is less. Give a size if other programs share that memory.
        max_memory: MemoryLimit = MemoryLimit::Auto, 64 * MIB => 65_536 * GIB;
        /// The most that `max_memory = "auto"` takes of the machine's memory, in percent. Lower it if several nodes
        /// share a machine.
        memory_percent: u32 = 100, 1 => 100;
        /// `rmqtt` gives plugin files, reasons and answers the meaning that they have in RMQTT where it differs from
        /// the documented one. `off` selects the documented meaning. If the setting is not given, the documented
        /// meaning applies as well, but the log and `/cluster/doctor` name each place in the plugin files where the
        /// two differ.
        compatibility: Compatibility = Compatibility::Off;
    }

    /// The MQTT listener, and the limits for its clients.
    mqtt: MqttConfig {
        /// Address and port for MQTT over TCP.
        addr: SocketAddr = any(1883);
        /// Whether the node opens `addr`. With `false`, clients can connect only to the `[listener.<name>]` tables.
        listen: bool = true;
        /// Whether all MQTT ports stay open while the node takes no clients. Otherwise it closes them after 5 s, or at
        /// once for a drain, so that load balancers avoid it. Set it if a liveness probe connects to an MQTT port.
        keep_ports_open: bool = false;
        /// Whether the node keeps all clients and bridges out, and refuses messages of the HTTP API. Set it during a
        /// restore, until the import is complete.
        closed: bool = false;
        /// Number of shards that share the connections. Each can use one core. `0` means one per core.
        shards: usize = 0, 0 => 1_024;
        /// Largest packet that a client may send, header included. MQTT 5 clients are told the limit (Maximum Packet
        /// Size). A client that exceeds it is disconnected. `auto` is 8 MiB, and 4, 2 or 1 MiB with less than 512 MiB
        /// of `node.max_memory`. A packet before the login has at most 1 MiB.
        max_packet_size: MemoryLimit = MemoryLimit::Auto, 20 => MAX_PACKET_SIZE;
        /// Largest payload of a client's message or will. A larger message is dropped, and its client stays connected.
        /// `0` means that only `max_packet_size` applies.
        max_payload_size: ByteCount = ByteCount(0), 0 => MAX_PACKET_SIZE;
        /// Maximum number of connections at the same time. The limit of open files (`ulimit -n`) minus 256 also
        /// applies; the lower one counts.
        max_connections: usize = 1_000_000, 1 => 100_000_000;
        /// Time limit for a new connection to send its complete CONNECT, including a PROXY header before it.
        connect_timeout: Duration = seconds(10), 100 => 300 * SECOND;
        /// Shortest keep alive interval. If a client asks for a shorter one, the node uses this one and tells MQTT 5
        /// clients so (Server Keep Alive). Clients without a keep alive are not affected.
        min_keep_alive: Duration = seconds(0), 0 => 65_535 * SECOND;
        /// Longest keep alive interval of MQTT 5 clients. Clients that ask for a longer one, or for none, are told
        /// this one (Server Keep Alive). Older clients cannot be told, and keep the interval that they ask for.
        max_keep_alive: Duration = seconds(65_535), SECOND => 65_535 * SECOND;
        /// Whether MQTT 3.1 and 3.1.1 clients are refused if they ask for more than `max_keep_alive`, or for none.
        refuse_long_keep_alive: bool = false;
        /// A client is disconnected when it has sent nothing for its keep alive interval times this factor. The MQTT
        /// standard says 1.5. A larger factor tolerates slow links.
        keep_alive_multiplier: f64 = 1.5, 1 => 10;
        /// Idle time after which the kernel probes a TCP client (TCP keep-alive). The connection is closed if the
        /// client does not answer within the same time again, or does not accept data for twice this time. `0s` turns
        /// probes off. If the setting is not given, clients without an MQTT keep alive are probed after `3m`, because
        /// nothing else detects that they are gone. Other clients are not probed, because they may be silent for
        /// their whole keep alive interval.
        tcp_keepalive: Option<Duration> = None, 0 => 7_200 * SECOND;
        /// PUBLISH packets per second from one client, with bursts of up to one second's worth. Above this rate the
        /// node reads from the client more slowly; it drops nothing. `0` means no limit.
        max_messages_per_second: u32 = 0, 0 => 10_000_000;
        /// Bytes per second from one client, with bursts of up to one second's worth. Above this rate the node reads
        /// from the client more slowly; it drops nothing. `0` means no limit.
        max_bytes_per_second: ByteCount = ByteCount(0), 0 => GIB;
        /// Unacknowledged QoS 1 and 2 messages per client, in each direction. The node announces this number to
        /// clients (Receive Maximum). It sends a persistent session at most 16,384 messages ahead of their
        /// acknowledgement, even if this setting is larger. A client without a Receive Maximum is first sent 20 messages
        /// ahead, and more as fast as it acknowledges them.
        max_inflight: u16 = 1_000, 1 => 65_535;
        /// The smallest number of QoS 1 and 2 messages that the node sends ahead to a client without a Receive Maximum. The
        /// value of `max_inflight`, or more, fixes that window. If the setting is not given, it is 20, and 10 for a moment
        /// after a session is resumed.
        min_inflight: Option<u16> = None, 1 => 65_535;
        /// Messages that can wait for one session, in addition to those in flight. With `auto`, a queue grows while all
        /// queues together have room, and the HTTP API shows a limit of 1,000. A full queue drops and counts messages:
        /// QoS 0 first, then as `queue_drop` says. A connected client can have 8 times the sum of a number and its
        /// window: during a burst, or if the node chooses that window and `queue_drop` has its default.
        max_queued_messages: QueueLength = QueueLength::Auto, 0 => 10_000_000;
        /// Memory for the messages of all persistent sessions of the cluster. Every node holds all of them. From 90 %
        /// on, the largest queues are full. At the limit, QoS 1 and 2 messages with a persistent subscriber are
        /// rejected with 0x97 (Quota exceeded). `auto` is a quarter of `node.max_memory`. The lowest value in the
        /// cluster applies.
        max_queued_bytes: MemoryLimit = MemoryLimit::Auto, KIB => 4_096 * GIB;
        /// Disk space on each node for backlogs. Once the queues use half of `max_queued_bytes`, their oldest messages
        /// wait in files. From 90 % on, the largest queues are full. `auto` leaves a tenth of each disk free, and nodes
        /// that share a disk each take a quarter of the rest. With `0`, or less than half of `max_queued_bytes`, all
        /// queues stay in memory.
        max_queued_disk: MemoryLimit = MemoryLimit::Auto, 0 => 1_048_576 * GIB;
        /// Which QoS 1 or 2 message a full queue drops: `newest` is the one that arrives, `oldest` the one that has
        /// waited longest. With `refuse`, the queue of a persistent session drops none, and the publisher gets 0x97
        /// (Quota exceeded) instead. With `node.compatibility = "rmqtt"` the default is `oldest`.
        queue_drop: QueueDrop = QueueDrop::Newest;
        /// Memory for the sessions, subscriptions, wills, retained and delayed messages and bans of the cluster. Every
        /// node holds all of them. At the limit, new ones are rejected with 0x97 (Quota exceeded). `auto` is a fifth of
        /// `node.max_memory`. The lowest value in the cluster applies.
        max_table_bytes: MemoryLimit = MemoryLimit::Auto, 64 * KIB => 4_096 * GIB;
        /// Whether QoS 0 messages are queued for a session whose client is offline.
        queue_qos0: bool = false;
        /// A message that has waited this long in the queue of a persistent session is not delivered, unless it has a
        /// Message Expiry Interval of its own. Retained messages, streams and bridges are not affected. `0s` means no
        /// limit.
        max_queue_time: Duration = seconds(0), 0 => EXPIRY_MAX;
        /// When a QoS 1 or 2 message for a persistent session is acknowledged. `durable`: after a majority of the nodes
        /// has it on disk. `memory`: at once. The message is replicated and written all the same, but a node that fails
        /// in between can lose it, or deliver a QoS 2 message twice.
        sessions: Durability = Durability::Disk;
        /// How long the session of an MQTT 3.1 or 3.1.1 client with clean session 0 is kept after the client has
        /// disconnected. If the setting is not given, it is 7 days, or `max_session_expiry` if that is less. A nearly
        /// full cluster state then ends the oldest such sessions that were never resumed, after 2 hours offline.
        session_expiry_default: Option<Duration> = None, SECOND => EXPIRY_MAX;
        /// Longest session expiry interval. MQTT 5 clients that ask for a longer one are told this one. `4294967295s`
        /// means "never".
        max_session_expiry: Duration = seconds(7 * 86_400), SECOND => EXPIRY_MAX;
        /// Maximum number of levels in a topic name or topic filter.
        max_topic_levels: usize = 256, 1 => 256;
        /// Maximum number of subscriptions of one session. `0` means no limit.
        max_subscriptions: usize = 100_000, 0 => 10_000_000;
        /// Highest QoS that the node accepts and grants.
        max_qos: u8 = 2, 0 => 2;
        /// Whether clients may publish retained messages. MQTT 5 clients are told (Retain Available).
        retain_available: bool = true;
        /// Whether a message to `$delayed/<seconds>/<topic>` is published to `<topic>` after that time. If `false`,
        /// it is published at once to the topic as it is written.
        delayed_publish: bool = true;
        /// Maximum number of delayed messages in the whole cluster. Further ones are rejected with 0x97 (Quota
        /// exceeded). `0` allows none.
        max_delayed_messages: u64 = 100_000, 0 => 10_000_000;
        /// Whether topic filters may contain wildcards. MQTT 5 clients are told. If `false`, an MQTT 5 client that
        /// uses a wildcard is disconnected with 0xA2 (Wildcard Subscriptions not supported), and older clients get
        /// 0x80 (Failure).
        wildcard_subscription_available: bool = true;
        /// Whether clients may use shared subscriptions (`$share/<group>/<filter>`). MQTT 5 clients are told. If
        /// `false`, such subscriptions are rejected with 0x9E (Shared Subscriptions not supported), or with 0x80
        /// (Failure) before MQTT 5.
        shared_subscription_available: bool = true;
        /// Whether clients may use subscriptions with a limited number of subscribers: `$limit/<sessions>/<filter>`
        /// and `$exclusive/<filter>`. If `false`, such filters are rejected with 0x8F (Topic Filter invalid), or with
        /// 0x80 (Failure) before MQTT 5.
        limited_subscriptions: bool = true;
        /// Whether subscriptions may have identifiers. MQTT 5 clients are told. If `false`, such subscriptions are
        /// rejected with 0xA1 (Subscription Identifiers not supported).
        subscription_identifier_available: bool = true;
        /// Topic aliases that a client may set on one connection. They are offered (Topic Alias Maximum) only to a
        /// client with Clean Start and without a session expiry. `0` refuses all aliases.
        topic_alias_max: u16 = 32, 0 => 65_535;
        /// Whether every client is offered topic aliases, and the node sets as many towards a client that accepts them.
        /// That saves bytes on narrow links, but Paho for Java then loses messages, and MQTT.js 4 fails.
        full_topic_aliases: bool = false;
        /// Response Information for MQTT 5 clients that ask for it: the beginning of their response topics. The node
        /// fills in `${clientid}` and `${username}`. A client gets no Response Information if the result is not a
        /// valid topic name.
        response_information: Option<String> = None, 1 => 1_024;
        /// Whether the node checks payloads that are marked as UTF-8 (Payload Format Indicator), in PUBLISH packets
        /// and wills. Payloads that are not UTF-8 are rejected with 0x99 (Payload format invalid). Without the check
        /// they are passed on unchanged.
        check_payload_format: bool = false;
        /// Whether the node refuses messages and wills whose topic or properties have a control character or a
        /// non-character, as mosquitto does. Some clients close their connection on such a message.
        refuse_control_characters: bool = false;
        /// Whether each message gets the user properties `raftmq-client-id`, `raftmq-username` and `raftmq-arrival`,
        /// which tell MQTT 5 subscribers who published it and when. The publisher's own properties with these names
        /// are removed.
        add_publisher_properties: bool = false;
        /// Longest client identifier of an MQTT 3.1 client, in characters. The MQTT 3.1 standard allows 23, but many
        /// clients use longer ones.
        max_client_id_3_1: usize = 65_535, 23 => 65_535;
        /// PROXY protocol header, with which a load balancer tells the client's own address. It comes before TLS and
        /// WebSocket. With `v1` or `v2`, each connection from a network in `proxy_trusted` must begin with a header
        /// of this version, or it is refused. With `any`, such a connection may begin with a header of either
        /// version. Use `any` only for networks with both load balancers and clients: these clients can claim any
        /// address. On connections from other networks the node expects no header, and refuses one.
        proxy_protocol: ProxyProtocol = ProxyProtocol::Off;
        /// Networks of the load balancers whose PROXY headers are trusted. The default is loopback. Name only your load
        /// balancers here: a trusted sender can claim any address, and so get past access rules and bans by address.
        proxy_trusted: Vec<IpNet> = loopback_networks();
        /// Bytes that can wait for one connection whose client reads slowly. When the buffer is full, QoS 0 messages
        /// for this client are dropped, and QoS 1 and 2 messages wait in its queue. If the setting is not given, the
        /// buffer has at least the size of the largest `max_packet_size` that is not `auto`.
        out_buffer: ByteCount = ByteCount(MIB as usize), 16 * KIB => GIB;
        /// Address at which MQTT clients reach this node, as `host:port`. A draining node sends its MQTT 5 clients to
        /// the addresses of the other nodes (Server Reference). Without these addresses it only disconnects them.
        server_reference: Option<String> = None, 1 => 1_024;
        /// Whether MQTT 5 clients get a DISCONNECT when this node stops, drains or loses contact with the cluster. If
        /// `false`, the node only closes their connections. Use `false` for programs that reconnect after a closed
        /// connection but not after a DISCONNECT, such as `mosquitto_sub` 2.0.11.
        send_disconnect_at_stop: bool = true;
        /// Whether clients may connect without a verified login. With `true`, clients without a user name may, and so
        /// may any name that neither a user nor an authentication plugin checks. With `false`, every client needs a
        /// login. If the setting is not given, a node without any authentication admits only clients of its own
        /// machine, and a node with a user or an authentication plugin requires a login of every client.
        allow_anonymous: Option<bool> = None;
        /// Whether every client needs a login, on all listeners and from the node's first second. It has the effect of
        /// `raftmq ctl accounts require`, but no command can undo it. Set it on all nodes.
        require_login: bool = false;
        /// Whether only the user who has a session may connect with its client identifier, until the session ends.
        /// Otherwise another user may do so if the access rules let it receive all that the session holds and has
        /// subscribed. Leave it off for clients whose user names change, such as tokens.
        bind_sessions_to_users: bool = false;
        /// How long a session keeps the subscriptions and queued messages that changed access rules deny. Nothing
        /// denied is delivered. If the permission returns within this time, they work again without a new SUBSCRIBE.
        revocation_grace: Duration = seconds(86_400), 0 => EXPIRY_MAX;
    }

    /// The HTTP API.
    http: HttpConfig {
        /// Address and port of the HTTP API.
        addr: SocketAddr = any(6060);
        /// Token that every `/api/v1` request must carry, as `Authorization: Bearer <token>`. Without this setting and
        /// without a named token, the API serves only its own machine. Set it in the environment or in a file, because
        /// other users of the machine can see command-line flags.
        bearer_token: Option<Secret> = None, 1 => 4_096;
        /// Second token, for monitoring. It can change nothing, and it cannot read the settings of plugins. It needs
        /// `bearer_token`, and must differ from it.
        read_only_token: Option<Secret> = None, 1 => 4_096;
        /// Whether other machines may use the API while it has no token. Everybody who reaches the port can then read,
        /// publish and delete; only accounts and connectors stay closed. Otherwise other machines get only the probes
        /// and Prometheus' metrics. `true` also confirms that `bearer_token` was removed on purpose.
        allow_without_token: bool = false;
        /// Number of rows in an answer without `_limit`. If you set it, it is also the maximum of `_limit`.
        max_row_limit: usize = 10_000, 1 => 1_000_000;
        /// Time limit for another node to answer its part of a request.
        peer_timeout: Duration = seconds(5), 10 => 300 * SECOND;
        /// PEM file with the certificate, followed by its intermediate certificates. With this setting and `tls_key`
        /// the API accepts only TLS 1.2 and 1.3. A changed file is loaded within seconds.
        tls_certificate: Option<PathBuf> = None;
        /// PEM file with the private key of the certificate, not encrypted.
        tls_key: Option<PathBuf> = None;
        /// PEM file with a second certificate, such as `fullchain.pem` of Let's Encrypt. Clients that ask for one of its names
        /// (SNI) get it instead of `tls_certificate`.
        sni_certificate: Option<PathBuf> = None;
        /// PEM file with the private key of `sni_certificate`, not encrypted.
        sni_key: Option<PathBuf> = None;
        /// Requests per second from one client address (for IPv6: from one /64 network), with bursts of up to twice
        /// this number. Further requests get 429 (Too Many Requests). `/live` and `/ready` are not counted. All
        /// clients behind a proxy count as one address unless `proxy_trusted` names the proxy. `0` means no limit.
        max_requests_per_second_per_address: u32 = 1_000, 0 => 10_000_000;
        /// Requests per second from all clients together, with bursts of up to twice this number. Further requests
        /// get 429 (Too Many Requests). `0` means no limit.
        max_requests_per_second: u32 = 0, 0 => 10_000_000;
        /// Requests per minute with a wrong token, or without one, from one client address. Above this number, all
        /// requests from the address that need the token get 429 (Too Many Requests) for a while, so that nobody can
        /// guess the token. `0` means no limit.
        max_wrong_tokens_per_minute: u32 = 60, 0 => 1_000_000;
        /// Networks of the proxies that are trusted to name the client's address, in `X-Forwarded-For` or in a PROXY
        /// protocol header. Both are optional.
        proxy_trusted: Vec<IpNet> = Vec::new();
        /// Origins of the web pages that may call the API from a browser (CORS), such as
        /// `https://grafana.example.org`. Their requests need the token, too. A node without a token refuses all other
        /// pages, and its dashboard opens under a public host name only if this list has that name.
        allowed_origins: WebOrigins = WebOrigins::default();
        /// Maximum number of connections at the same time. A further one replaces another, an idle one if possible.
        /// While MQTT clients need the node's open files, as few as 32 remain.
        max_connections: usize = 1_024, 1 => 1_000_000;
        /// Time limit for a client to send the header of a request, and for the pause between two requests.
        header_timeout: Duration = seconds(30), 100 => 300 * SECOND;
        /// Time limit for a client to send the body of a request.
        request_timeout: Duration = seconds(30), 100 => 300 * SECOND;
        /// How long the cluster remembers the `Idempotency-Key` of a publish or request that this node takes. A key needs
        /// 100 bytes of `mqtt.max_queued_bytes`.
        idempotency_key_lifetime: Duration = seconds(3_600), SECOND => 7 * 86_400 * SECOND;
    }

    /// The port for traffic between the nodes of a cluster.
    rpc: RpcConfig {
        /// Address and port for the other nodes. If the setting is not given and `cluster.peers` names more than one
        /// node, the node uses the port of its own entry in `cluster.peers`. It listens on all IPv4 addresses of the
        /// machine, or only on the loopback address if its own entry is one. If that entry has only IPv6 addresses, the
        /// node listens on IPv6, too.
        addr: SocketAddr = loopback(5363);
        /// PEM file with this node's certificate, followed by its intermediate certificates. With `tls_key` and `tls_ca`
        /// it turns on mutual TLS. `raftmq cluster-ca` makes all three. Changed files are loaded within seconds.
        tls_certificate: Option<PathBuf> = None;
        /// PEM file with the private key of the certificate, not encrypted.
        tls_key: Option<PathBuf> = None;
        /// PEM file with the CAs that sign the certificates of the nodes.
        tls_ca: Option<PathBuf> = None;
        /// Whether the node refuses connections without TLS. If the setting is not given, a node with a certificate
        /// does, and a node without one starts only if `addr` is a loopback address. `false` leaves the port open to
        /// everybody who reaches it. Use that only on a closed network, or while you turn TLS on in a running cluster.
        tls_required: Option<bool> = None;
        /// DNS names or IP addresses. A certificate counts as that of a node only if it is valid for one of them. An
        /// empty list means `raftmq-node` and the hosts in `cluster.peers`.
        tls_names: Vec<String> = Vec::new();
    }

    /// The members of the cluster, and its timing.
    cluster: ClusterConfig {
        /// A name for people, such as `production`, in the header of the dashboard. It has no other effect.
        name: Option<String> = None, 1 => 256;
        /// The 1, 3 or 5 nodes that form the cluster, each as `id@host:port` with its RPC port. The list must be the
        /// same on every node. In the file it is a list of strings, or of tables with `id` and `address`; elsewhere
        /// the entries are separated by commas. An empty list means a single node. A member starts with a list of any
        /// length.
        peers: Vec<Peer> = Vec::new();
        /// A file with the list of `peers`, separated by commas or line breaks. It takes the place of that setting. With
        /// `manage_members`, the node notices a change within a second.
        peers_file: Option<PathBuf> = None;
        /// Whether the members follow the list of peers without a command: the cluster admits listed nodes with an empty
        /// data directory, and drains and removes unlisted ones. Needs TLS between nodes.
        manage_members: bool = false;
        /// Whether the cluster drains a node that delays all others by 100 ms or more, until it is well. Otherwise it only
        /// names the node. Set it if all clients can reach another node, as behind a load balancer. If the setting is not
        /// given, it is on only if a listener takes the PROXY protocol.
        auto_drain: Option<bool> = None;
        /// Whether this node joins an existing cluster instead of forming a new one. It waits until an operator
        /// admits it with `raftmq ctl join`. `peers` must then name this node and at least one member, and can have
        /// any length. Once the node is a member, the membership stored in the cluster counts, whatever `peers` says.
        join: bool = false;
        /// Interval at which the leader contacts the other nodes and renews their leases. Above 5s, the nodes do not
        /// look for a slow node.
        heartbeat: Duration = millis(100), 10 => 10 * SECOND;
        /// Time without contact to the leader after which another node is elected, if the process of the leader has
        /// ended. At least 3 heartbeats.
        election_min: Duration = millis(300), 50 => 60 * SECOND;
        /// Time without contact to the leader after which another node is elected, if the leader may still run: it
        /// hangs, or the network or its machine has failed. Must be greater than `election_min`.
        election_max: Duration = millis(600), 100 => 120 * SECOND;
        /// How long a node may serve clients after its last contact with the leader. At least `election_max` and one
        /// heartbeat. When the process of a node ends, the acknowledgements of the other nodes are delayed for this
        /// time. If the setting is not given, it is at least `election_max` and two heartbeats.
        lease: Duration = millis(800), 100 => 60 * SECOND;
        /// How long the other nodes wait for a node that is silent but may still run. Then they declare it down, and
        /// its clients are disconnected when it is back. Until then, their acknowledgements are delayed. If `lease` is
        /// longer, it counts instead.
        down_after: Duration = millis(1_500), 100 => 60 * SECOND;
        /// The time for which messages of independent publishers wait for each other, to share one write to the disks.
        /// A longer time saves CPU time and wear, and delays PUBACK and delivery. A publisher that is alone, or
        /// that sends again as soon as it has its PUBACK, does not wait. With 0, no publisher waits.
        commit_delay: Duration = millis(5), 0 => 200;
        /// Behaviour of a node without a lease. `pause`: it accepts no CONNECT and no SUBSCRIBE, acknowledges no QoS 1
        /// or 2 PUBLISH, and disconnects its clients after `partition_grace`.
        partition_policy: PartitionPolicy = PartitionPolicy::Pause;
        /// How long a node without a lease keeps its clients connected.
        partition_grace: Duration = seconds(10), 0 => HOUR;
        /// Bytes that can be on the way to another node without its acknowledgement. When the window is full, QoS 0
        /// messages are dropped, and publishers of QoS 1 and 2 messages have to wait. If the setting is not given,
        /// the window has at least the size of the largest `mqtt.max_packet_size` that is not `auto`.
        /// A node with little memory uses less: all its windows together take at most 1.5 % of `node.max_memory`.
        link_window: ByteCount = ByteCount(8 * MIB as usize), 64 * KIB => GIB;
        /// Changes to the replicated state (connects, subscribes and others) that can wait on this node for the
        /// leader. When the queue is full, clients have to wait with new ones.
        proposal_queue: usize = 16_384, 64 => 1_048_576;
        /// Bytes in a second at which this node fetches the history of streams from the others: when it is new or far
        /// behind, or repairs a file. Messages that arrive during the copy are not limited.
        stream_copy_rate: ByteCount = ByteCount(64 * MIB as usize), 64 * KIB => GIB;
        /// The newest version of the protocol between nodes that this node speaks, if the program knows it. The
        /// cluster uses no newer command while one member has this limit, so an upgrade can be rolled back.
        /// A node does not start with a limit below 18, the oldest version that it speaks.
        max_protocol_version: u32 = 255;
    }

    /// Plugins, which can be loaded, unloaded and configured while the node runs.
    plugins: PluginsConfig {
        /// Directory of the plugin files, one `<name>.toml` for each plugin. A plugin without a file uses its
        /// defaults. If another directory than the default is missing, the node takes no clients.
        dir: PathBuf = PathBuf::from("./etc/plugins");
        /// Plugins that are active from the start. In addition, `rmqtt-acl` is active if its file exists, and
        /// `rmqtt-cluster-raft`, `rmqtt-counter` and `rmqtt-http-api` are always active. A later `load` or `unload`
        /// over HTTP survives restarts, until this list is changed for that plugin.
        default_startups: Vec<String> = default_startups();
        /// Plugins that are inactive on purpose. The node then takes clients although it has had these access rules
        /// or logins, or most other nodes have them. `["rmqtt-acl"]` keeps the rules inactive although their file exists.
        disabled_default_startups: Vec<String> = Vec::new();
    }

    /// The log, which is written to standard error.
    log: LogConfig {
        /// Log filter: a level (`error`, `warn`, `info`, `debug`, `trace`, `off`), optionally with other levels
        /// for single modules, as in `info,raftmq=debug`. SIGHUP reads it again, and `raftmq ctl log` overrides it.
        filter: LogFilter = LogFilter("info,openraft=off".to_owned());
        /// `text`, or `json` with one object per line.
        format: LogFormat = LogFormat::Text;
        /// Whether each line begins with the time (UTC).
        timestamps: bool = true;
    }
}

const fn any(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)
}

const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

const fn seconds(number: u64) -> Duration {
    Duration::from_secs(number)
}

const fn millis(number: u64) -> Duration {
    Duration::from_millis(number)
}

fn default_startups() -> Vec<String> {
    ["rmqtt-retainer", "rmqtt-shared-subscription"]
        .map(str::to_owned)
        .into()
}

/// The loopback networks (RFC 1122, RFC 4291).
fn loopback_networks() -> Vec<IpNet> {
    vec![
        IpNet::new_assert(Ipv4Addr::new(127, 0, 0, 0).into(), 8),
        IpNet::new_assert(std::net::Ipv6Addr::LOCALHOST.into(), 128),
    ]
}

impl Config {
    /// The static member list. Without a list, this node is the only member, at `rpc.addr`.
    pub fn members(&self) -> Vec<Peer> {
        if self.cluster.peers.is_empty() {
            vec![Peer {
                id: self.node.id,
                address: self.rpc.addr.to_string(),
            }]
        } else {
            self.cluster.peers.clone()
        }
    }

    /// The address at which the other nodes reach this one.
    pub fn own_address(&self) -> String {
        let own = |peer: &&Peer| peer.id == self.node.id;
        match self.cluster.peers.iter().find(own) {
            Some(peer) => peer.address.clone(),
            None => self.rpc.addr.to_string(),
        }
    }

    /// The address on which this node listens for the other nodes.
    pub fn rpc_listen_addr(&self) -> SocketAddr {
        self.rpc.addr
    }

    /// `node.name`, or `<id>@<address>` without one.
    pub fn node_name(&self) -> String {
        let unnamed = || format!("{}@{}", self.node.id, self.own_address());
        self.node.name.clone().unwrap_or_else(unnamed)
    }
}
