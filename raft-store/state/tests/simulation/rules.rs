//! The rules that a node must keep. A run can leave one out, to show that the rule is needed and that the checks work.

macro_rules! rules {
    ($($(#[$doc:meta])* $name:ident: $seed:literal => $failure:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule { $($(#[$doc])* $name,)* }

        /// Each rule, a seed that fails without it on three nodes, and a part of that failure's text.
        pub const RULES: &[(Rule, u64, &str)] = &[$((Rule::$name, $seed, $failure),)*];
    };
}

rules! {
    /// The batches of a node count in order, each once.
    BatchesCountOnce: 0 => "came twice",
    /// A node that installs a snapshot ends its life, because it has missed effects and outcomes.
    SnapshotEndsLife: 9 => "stuck",
    /// A node that has lost its disk votes only after it has caught up.
    WipedDiskHasNoVote: 15 => "committed entries are lost",
    /// A node without a lease serves no client, even if it reaches the leader of the queues.
    LeaseEndsService: 20 => "is lost",
    /// The leadership of the queues follows that of the table.
    OneNodeLeadsBoth: 0 => "stuck before all nodes but one serve",
    /// A table's leader whose log of the queues is behind asks another voter to stand.
    InterimLeaderIsAsked: 17 => "stuck",

    /// CONNACK waits until the node has applied `Claimed`.
    ConnackWaitsForClaim: 40 => "is lost",
    /// CONNACK waits until the group has the client's earlier will.
    ConnackWaitsForWill: 1 => "overtook its will",
    /// SUBACK waits until all nodes know the subscription.
    SubackWaitsForFence: 18 => "is lost",
    /// A stale claim closes its connection, without the packets that waited.
    StaleClaimCloses: 280 => "is lost",
    /// `Disconnected` says how far the connection was served.
    EndIsReported: 15 => "is lost",

    /// PUBACK and PUBREC wait until the node has applied `Published`.
    PubackWaits: 0 => "is lost",
    /// PUBCOMP waits until the node has applied `Released`.
    PubcompWaits: 3 => "is lost",
    /// The record of a persistent publisher's QoS 2 message names its packet identifier.
    RecordNamesPacketId: 1 => "came twice",
    /// The record of a persistent publisher's QoS 1 message names its claim.
    RecordNamesClaim: 756 => "overtook an older one",
    /// The record of a message names its client, so that it cannot follow one of the client's next session.
    RecordNamesClient: 38 => "overtook an older one",
    /// QoS 2 of a persistent publisher reaches all subscribers through the log.
    Qos2GoesByLog: 2 => "came twice",
    /// The limit of all queues is checked before any subscriber gets the message.
    RefusalComesFirst: 1 => "is refused and delivered",
    /// That limit does not refuse a QoS 2 message whose identifier is unreleased.
    RepeatIsNotRefused: 7 => "is refused and delivered",
    /// A retained or delayed QoS 2 message is in the table before its record is proposed.
    TableComesFirst: 4 => "not in the table",
    /// Later QoS 2 records of the session wait behind that record.
    LaterRecordsAreParked: 2 => "overtook an older one",
    /// A QoS 2 message whose identifier is unreleased does not go to the table again.
    RepeatIsNotStored: 2 => "is stored again",

    /// PUBREL waits until the node has applied `Received`.
    PubrelWaits: 2 => "came twice",
    /// After it skips a QoS 2 delivery, a node reads no other until it has applied the `Done`.
    SkipStopsReading: 6 => "is lost",
    /// A skipped QoS 2 delivery that the client may have gets PUBREL.
    SkippedInDoubtIsReleased: 45 => "is lost",
    /// An expired message is resent only if it was certainly sent.
    ExpiredInDoubtIsNotSent: 3 => "first sent after its expiry",
    /// A delivery waits while a dropped one is in flight under the same packet identifier.
    IdInFlightWaits: 22 => "identifier that is in use",

    /// The leader ends no session and no connection that is newer than its table.
    LeaderSparesNewerClaims: 2 => "stuck",
    /// The leader gives each orphan to another member of its share group.
    OrphansAreReassigned: 3 => "is lost",

    /// A session cannot be resumed before its import.
    ConnectWaitsForImport: 2 => "came twice",
    /// A message for an inherited session creates its queue.
    InheritedTargetCreatesQueue: 2 => "is lost",
    /// A node reads its progress only after a record of its current life, behind which no earlier life counts.
    ImportAwaitsOwnRecord: 121 => "came twice",
}
