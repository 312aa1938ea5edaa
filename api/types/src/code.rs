//! The closed list of error codes. Scripts rely on a code's name and status, so both are defined only here. The OpenAPI
//! document is generated from this list.

use http::StatusCode;

macro_rules! codes {
    ($($status:ident { $($(#[doc = $meaning:literal])* $code:ident = $name:literal,)* })*) => {
        /// The `code` of an error body.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $($($(#[doc = $meaning])* $code,)*)*
        }

        impl Code {
            /// All codes, grouped by status.
            pub const ALL: &[Code] = &[$($(Code::$code,)*)*];

            /// The stable name, in snake case.
            pub const fn name(self) -> &'static str {
                match self { $($(Code::$code => $name,)*)* }
            }

            /// The HTTP status of the code.
            pub const fn status(self) -> StatusCode {
                match self { $($(Code::$code => StatusCode::$status,)*)* }
            }

            /// The description, taken from the variant's doc comment.
            pub const fn meaning(self) -> &'static str {
                match self { $($(Code::$code => concat!($($meaning),*),)*)* }
            }
        }
    };
}

codes! {
    BAD_REQUEST {
        /// A query parameter has a wrong type or is out of its range.
        InvalidParameter = "invalid_parameter",
        /// A query parameter is given twice.
        DuplicateParameter = "duplicate_parameter",
        /// The query string is not UTF-8.
        InvalidQuery = "invalid_query",
        /// The path is not UTF-8.
        InvalidPath = "invalid_path",
        /// A node in the path is not a number.
        InvalidNode = "invalid_node",
        /// The body is not JSON, or a field is missing or has a wrong type.
        InvalidJson = "invalid_json",
        /// The body is incomplete.
        IncompleteBody = "incomplete_body",
        /// No topic is named.
        MissingTopic = "missing_topic",
        /// A topic name or topic filter breaks a rule of MQTT.
        InvalidTopic = "invalid_topic",
        /// QoS is not 0, 1 or 2.
        InvalidQos = "invalid_qos",
        /// The encoding is neither plain nor base64.
        UnknownEncoding = "unknown_encoding",
        /// Something that has to be base64 is not.
        InvalidBase64 = "invalid_base64",
        /// MQTT 5 properties that no PUBLISH can carry.
        InvalidProperties = "invalid_properties",
        /// There is no kind of event with this name.
        UnknownEvent = "unknown_event",
        /// The address is not host:port.
        InvalidAddress = "invalid_address",
        /// The ban has no target, a text that is too long, or an end in the past.
        InvalidBan = "invalid_ban",
        /// A name, rule, limit or password breaks a rule, or a link names a role or group that does not exist.
        InvalidAccount = "invalid_account",
        /// The name, a filter or a limit of a stream breaks a rule, or the request fits several readers.
        InvalidStream = "invalid_stream",
        /// The definition of a connector breaks a rule, or the request does not fit the connector's direction.
        InvalidConnector = "invalid_connector",
        /// The node refuses the request; the message says why.
        Refused = "refused",
    }
    UNAUTHORIZED {
        /// The bearer token is missing or wrong, or the login of a user is wrong.
        Unauthorized = "unauthorized",
    }
    FORBIDDEN {
        /// The token's scope does not cover the request. Or there is no token, and the request may come from a foreign
        /// web page, or comes from another machine and concerns accounts or connectors. Or the rights of a user do not
        /// cover it.
        Forbidden = "forbidden",
        /// The API has no token, and the request comes from another machine. See http.allow_without_token.
        NotLocal = "not_local",
    }
    NOT_FOUND {
        /// There is no such path.
        UnknownPath = "unknown_path",
        /// There is no session with this client identifier.
        UnknownClient = "unknown_client",
        /// The cluster has no such node.
        UnknownNode = "unknown_node",
        /// The node has no such plugin.
        UnknownPlugin = "unknown_plugin",
        /// There is no retained message on this topic.
        UnknownTopic = "unknown_topic",
        /// No such message waits to be published.
        UnknownMessage = "unknown_message",
        /// There is no such ban.
        UnknownBan = "unknown_ban",
        /// There is no such user.
        UnknownUser = "unknown_user",
        /// There is no such group.
        UnknownGroup = "unknown_group",
        /// There is no such role.
        UnknownRole = "unknown_role",
        /// There is no token with this name.
        UnknownToken = "unknown_token",
        /// There is no stream with this name.
        UnknownStream = "unknown_stream",
        /// The stream has no such durable reader.
        UnknownReader = "unknown_reader",
        /// There is no connector with this name.
        UnknownConnector = "unknown_connector",
    }
    METHOD_NOT_ALLOWED {
        /// The path does not answer this method; the header Allow names those that it does.
        MethodNotAllowed = "method_not_allowed",
    }
    CONFLICT {
        /// No other node is up and takes clients: the node cannot drain.
        NoOtherNode = "no_other_node",
        /// The address is that of another member.
        AddressTaken = "address_taken",
        /// Another node answers at the address.
        OtherNode = "other_node",
        /// The node is up, with another data directory or in spite of being asked to leave.
        NodeIsUp = "node_is_up",
        /// The data directory of the node is part of a cluster already; it has to be empty.
        PartOfACluster = "part_of_a_cluster",
        /// The data directory of the node was removed from the cluster and must not come back.
        WasRemoved = "was_removed",
        /// The node speaks none of the protocol versions of the cluster: it runs another version of the program.
        OtherProtocol = "other_protocol",
        /// The node is the last one that votes.
        LastNode = "last_node",
        /// The voters that are up would be no majority.
        NoQuorum = "no_quorum",
        /// The session is not persistent, so it has no replicated queue.
        NoQueue = "no_queue",
        /// A user, group, role or token with this name exists already.
        AccountExists = "account_exists",
        /// A stream with this name exists already.
        StreamExists = "stream_exists",
        /// A connector with this name exists already.
        ConnectorExists = "connector_exists",
        /// The test of a connector's target has failed; the message names the cause.
        TargetFailed = "target_failed",
        /// The change is refused; the message says why.
        ChangeRefused = "change_refused",
        /// The change would drop or skip unread messages. It needs allow_loss=true.
        LosesUnread = "loses_unread",
        /// The limit of 100,000 bans is reached, or the memory for them is used up.
        TooManyBans = "too_many_bans",
        /// The memory for accounts, sessions, subscriptions, retained and delayed messages is used up.
        TableFull = "table_full",
        /// Nobody has got the message, because the queues of its subscribers are full.
        QueuesFull = "queues_full",
        /// An earlier request with this Idempotency-Key has published the command. Its reply is not stored.
        AlreadyPublished = "already_published",
        /// Another request without correlation data waits on this reply topic. Nothing was published.
        ReplyTopicBusy = "reply_topic_busy",
    }
    PRECONDITION_FAILED {
        /// The object no longer has the version that If-Match names. Nothing was changed.
        VersionChanged = "version_changed",
    }
    UNPROCESSABLE_ENTITY {
        /// An earlier request had this Idempotency-Key, and another body. Nothing was published.
        KeyReused = "key_reused",
    }
    REQUEST_TIMEOUT {
        /// The body did not arrive in time.
        RequestTimeout = "request_timeout",
    }
    PAYLOAD_TOO_LARGE {
        /// The body has too many bytes.
        BodyTooLarge = "body_too_large",
        /// The message is larger than what may be retained or delayed.
        MessageTooLarge = "message_too_large",
    }
    URI_TOO_LONG {
        /// The path with its query has too many bytes.
        TargetTooLong = "target_too_long",
    }
    REQUEST_HEADER_FIELDS_TOO_LARGE {
        /// The header has too many fields or bytes.
        HeaderTooLarge = "header_too_large",
    }
    TOO_MANY_REQUESTS {
        /// More requests than are allowed, or too many without the right token; Retry-After says when to
        /// come back.
        TooManyRequests = "too_many_requests",
        /// The caller has its share of the memory for idempotency keys. Nothing was published.
        TooManyKeys = "too_many_keys",
        /// The caller has as many requests that wait for a reply as it may have on this node. Nothing was published.
        TooManyWaiting = "too_many_waiting",
    }
    INTERNAL_SERVER_ERROR {
        /// An internal error occurred.
        InternalError = "internal_error",
    }
    SERVICE_UNAVAILABLE {
        /// The node does not serve: it starts, drains, holds no lease or has not caught up.
        NotReady = "not_ready",
        /// The node is draining: its clients move to other nodes.
        Draining = "draining",
        /// No leader confirmed the request in time, or the node has not joined a cluster. Whether a change happened is not known.
        NoLeader = "no_leader",
        /// The node concerned cannot be asked. Whether a change happened is not known.
        NodeUnreachable = "node_unreachable",
        /// Not every node could store the message; subscribers may have received it.
        NotKept = "not_kept",
        /// The client has a session but is not connected.
        ClientOffline = "client_offline",
        /// This node's file of this part of the stream is damaged or missing. Another node may have it.
        StreamUnreadable = "stream_unreadable",
        /// The node has reached its limit of event listeners.
        TooManyListeners = "too_many_listeners",
        /// The answer took too long. What was asked may still have happened.
        AnswerTimeout = "answer_timeout",
        /// The node stops.
        Stopping = "stopping",
    }
    GATEWAY_TIMEOUT {
        /// The command is published, and no reply has come in time. It may still have been carried out.
        NoReply = "no_reply",
    }
}

impl Code {
    /// All names.
    pub fn names() -> Vec<&'static str> {
        Self::ALL.iter().map(|code| code.name()).collect()
    }
}

impl PartialEq<&str> for Code {
    fn eq(&self, name: &&str) -> bool {
        self.name() == *name
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_code_has_a_name_of_its_own_in_snake_case() {
        let names: BTreeSet<_> = Code::ALL.iter().map(|code| code.name()).collect();
        assert_eq!(names.len(), Code::ALL.len());
        for name in names {
            let is_snake = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_';
            assert!(name.bytes().all(is_snake), "{name}");
        }
    }
}
