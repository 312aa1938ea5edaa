//! The parameters, body and responses of one method of one path.

use std::collections::BTreeSet;

use raftmq_api_types::Code;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::parameter::{Parameter, query};
use crate::http::access::Admitted;
use crate::http::resemblance::{Shape, Shapes};
use crate::http::unknown_input::{KnownInput, Refuses};
use crate::node::OrderField;

/// Errors that every endpoint may return. They are listed once here and appear in every operation of the document.
const EVERYWHERE: [Code; 4] = [
    Code::InternalError,
    Code::AnswerTimeout,
    Code::TargetTooLong,
    Code::HeaderTooLarge,
];

/// A header of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Header {
    /// `X-Access`
    Access,
    /// `X-Applied-Index`
    AppliedIndex,
    /// `X-Idempotency`
    Idempotency,
    /// `X-Ignored-Parameters`
    IgnoredParameters,
    /// `X-Next-Cursor`
    NextCursor,
    /// `X-Total-Count`
    TotalCount,
    /// `X-Unreachable-Nodes`
    UnreachableNodes,
    /// `ETag`
    Version,
}

impl Header {
    pub(super) fn describe(self) -> (&'static str, Value) {
        match self {
            Self::Access => (
                "X-Access",
                json!({
                    "description": "The scope of the request's token; absent for a full one.",
                    "schema": {"type": "string", "enum": ["read-only", "accounts"]},
                }),
            ),
            Self::AppliedIndex => (
                "X-Applied-Index",
                json!({
                    "description": "The log index up to which the node had applied the replicated log.",
                    "required": true, "schema": {"type": "integer", "minimum": 0},
                }),
            ),
            Self::Idempotency => (
                "X-Idempotency",
                json!({
                    "description": "The effect of the Idempotency-Key; absent without one. A key is ignored until all \
                        nodes have protocol 19.",
                    "schema": {"type": "string", "enum": ["new", "repeated", "ignored"]},
                }),
            ),
            Self::IgnoredParameters => (
                "X-Ignored-Parameters",
                json!({
                    "description": "Parameters and fields of the body that the endpoint does not know, with commas \
                        between; absent when it knows all.",
                    "schema": {"type": "string"},
                }),
            ),
            Self::NextCursor => (
                "X-Next-Cursor",
                json!({
                    "description": "The _cursor of the next page; absent on the last one.",
                    "schema": {"type": "string", "pattern": "^[A-Za-z0-9_-]+$"},
                }),
            ),
            Self::TotalCount => (
                "X-Total-Count",
                json!({
                    "description": "The number of rows on all pages; only with _total=true. Absent when a node \
                        that has to count them does not answer.",
                    "schema": {"type": "integer", "minimum": 0},
                }),
            ),
            Self::Version => (
                "ETag",
                json!({
                    "description": "The version of the object, for If-Match. Its figures can change within one version.",
                    "required": true, "schema": {"type": "string"},
                }),
            ),
            Self::UnreachableNodes => (
                "X-Unreachable-Nodes",
                json!({
                    "description": "Nodes that did not answer, ascending, with commas between; absent when \
                        all did.",
                    "schema": {"type": "string", "pattern": "^[0-9]+(,[0-9]+)*$"},
                }),
            ),
        }
    }
}

/// An answer that is text.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Text {
    /// A file to download.
    File,
    /// The word `ok`.
    Ok,
    /// Any single line; the field describes it.
    Line(&'static str),
    /// Prometheus' text format.
    Prometheus,
}

impl Text {
    /// The answer of a deletion that has a dry run.
    pub(crate) const OK_OR_FORECAST: Text =
        Text::Line("`ok`; in a dry run, `dry run: would delete` with the amounts.");
}

pub(super) enum Answer {
    Json(Shape),
    Text(Text),
    /// Server-sent events, with the schema of their data.
    Events(Shape),
}

/// The description of an endpoint.
pub(crate) struct Operation {
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    pub(super) detail: Option<&'static str>,
    pub(super) answer: Answer,
    pub(super) query: Vec<Parameter>,
    refuses: Refuses,
    pub(super) body: Option<Shape>,
    /// The body of status 503, if it has more fields than other errors.
    pub(super) unavailable: Option<Shape>,
    pub(super) headers: BTreeSet<Header>,
    pub(super) codes: BTreeSet<Code>,
    pub(crate) needs_token: bool,
    pub(crate) admitted: Admitted,
}

fn shape<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

impl Operation {
    /// Answers with JSON of this type.
    pub(crate) fn json<T: JsonSchema>(id: &'static str, summary: &'static str) -> Self {
        Self::new(id, summary, Answer::Json(shape::<T>))
    }

    /// Answers with text.
    pub(crate) fn text(id: &'static str, summary: &'static str, text: Text) -> Self {
        Self::new(id, summary, Answer::Text(text))
    }

    /// Answers with an endless stream of events, each with data of this type.
    pub(crate) fn events<T: JsonSchema>(id: &'static str, summary: &'static str) -> Self {
        Self::new(id, summary, Answer::Events(shape::<T>))
    }

    fn new(id: &'static str, summary: &'static str, answer: Answer) -> Self {
        Self {
            id,
            summary,
            detail: None,
            answer,
            query: Vec::new(),
            refuses: Refuses::Nothing,
            body: None,
            unavailable: None,
            headers: [Header::Access, Header::IgnoredParameters].into(),
            codes: EVERYWHERE.into(),
            needs_token: true,
            admitted: Admitted {
                read_only: true,
                accounts: false,
                users: false,
            },
        }
        .fails([Code::Unauthorized, Code::TooManyRequests, Code::NotReady])
    }

    /// Adds a longer description to the summary.
    pub(crate) fn detail(mut self, detail: &'static str) -> Self {
        self.detail = Some(detail);
        self
    }

    /// May answer with these errors, too.
    pub(crate) fn fails(mut self, codes: impl IntoIterator<Item = Code>) -> Self {
        self.codes.extend(codes);
        self
    }

    /// Answers status 503 with this type, which has the fields of an error and more.
    pub(crate) fn unavailable_with<T: JsonSchema>(mut self) -> Self {
        self.unavailable = Some(shape::<T>);
        self
    }

    /// Refuses the read-only token. The router adds this to every method except GET.
    pub(crate) fn needs_full_token(mut self) -> Self {
        self.admitted.read_only = false;
        if !self.admitted.accounts {
            self.headers.remove(&Header::Access);
        }
        self.fails([Code::Forbidden])
    }

    /// Admits a token with the scope `accounts`.
    pub(crate) fn for_accounts_tokens(mut self) -> Self {
        self.admitted.accounts = true;
        self
    }

    /// Admits the Basic login of an MQTT user. The handler must apply the user's rights.
    pub(crate) fn for_users(mut self) -> Self {
        self.admitted.users = true;
        self
    }

    /// Takes the header `Idempotency-Key`.
    pub(crate) fn with_key(self) -> Self {
        self.header(Header::Idempotency).fails([
            Code::InvalidParameter,
            Code::KeyReused,
            Code::TooManyKeys,
        ])
    }

    /// Answers with the version of its object.
    pub(crate) fn versioned(self) -> Self {
        self.header(Header::Version)
    }

    /// Takes the header `If-Match`.
    pub(crate) fn conditional(self) -> Self {
        self.fails([Code::VersionChanged])
    }

    /// Needs no token.
    pub(crate) fn open(mut self) -> Self {
        self.needs_token = false;
        self.headers.remove(&Header::Access);
        self.codes.remove(&Code::Unauthorized);
        self.codes.remove(&Code::TooManyRequests);
        self.codes.remove(&Code::NotReady);
        self
    }

    /// Takes these parameters in its query string.
    pub(crate) fn query(mut self, parameters: impl IntoIterator<Item = Parameter>) -> Self {
        self.query.extend(parameters);
        self.fails([
            Code::InvalidParameter,
            Code::DuplicateParameter,
            Code::InvalidQuery,
        ])
    }

    /// Refuses a request for a dry run that it does not understand. The router adds this to every DELETE.
    pub(crate) fn destructive(mut self) -> Self {
        self.refuses = self.refuses.max(Refuses::DryRun);
        self.fails([Code::InvalidParameter])
    }

    /// Refuses all unknown input that could select something.
    pub(crate) fn strict(mut self) -> Self {
        self.refuses = Refuses::Everything;
        self.fails([Code::InvalidParameter])
    }

    /// Deletes many things at once. So it is [strict](Self::strict), and its handler must obey `dry_run`.
    pub(crate) fn bulk_deletion(self) -> Self {
        self.strict().with_dry_run()
    }

    /// The handler must obey `dry_run`.
    pub(crate) fn with_dry_run(self) -> Self {
        let dry_run = query::boolean("dry_run", "true: only count, and delete nothing.");
        self.query([dry_run.default(false)])
    }

    /// A change that can lose unread messages. The handler must pass on the consent of `allow_loss`.
    pub(crate) fn with_consent(self) -> Self {
        let description = "true: make the change even if it drops or skips unread messages.";
        self.query([query::boolean("allow_loss", description).default(false)])
            .fails([Code::LosesUnread])
    }

    /// Adds pagination: `_limit`, a cursor to the next page, and the total number of rows.
    pub(crate) fn paged(self) -> Self {
        self.query([query::limit("_limit"), query::cursor()])
            .header(Header::NextCursor)
            .counted()
    }

    /// Takes `_total`.
    pub(crate) fn counted(self) -> Self {
        self.query([query::total()]).header(Header::TotalCount)
    }

    /// Takes `_sort` with one of these fields.
    pub(crate) fn sorted<F: OrderField>(self) -> Self {
        self.query([query::sort::<F>()])
    }

    /// Takes `_consistency`.
    pub(crate) fn consistent(self) -> Self {
        self.query([query::consistency()]).fails([Code::NoLeader])
    }

    /// Takes a JSON body of this type.
    pub(crate) fn body<T: JsonSchema>(mut self) -> Self {
        self.body = Some(shape::<T>);
        self.fails([
            Code::InvalidJson,
            Code::IncompleteBody,
            Code::BodyTooLarge,
            Code::RequestTimeout,
        ])
    }

    /// A successful response may carry this header.
    pub(crate) fn header(mut self, header: Header) -> Self {
        self.headers.insert(header);
        self
    }

    /// Asks one node, which may not answer.
    pub(crate) fn asks_a_node(self) -> Self {
        self.fails([Code::NodeUnreachable, Code::NotReady])
    }

    /// Adds the errors that the path implies: `{node}` may be non-numeric or unknown, and so on.
    pub(crate) fn at(self, path: &str) -> Self {
        let has = |segment| path.split('/').any(|part| part == segment);
        let (has_segment, of_node, of_plugin) =
            (path.contains('{'), has("{node}"), has("{plugin}"));
        let some = |is: bool, codes: &[Code]| match is {
            true => codes.to_vec(),
            false => Vec::new(),
        };
        let asked = match of_node {
            true => self.asks_a_node(),
            false => self,
        };
        asked
            .fails(some(has_segment, &[Code::InvalidPath]))
            .fails(some(of_node, &[Code::InvalidNode, Code::UnknownNode]))
            .fails(some(of_plugin, &[Code::UnknownPlugin]))
    }

    /// Whether the query string can have this parameter.
    pub(crate) fn takes(&self, name: &str) -> bool {
        self.query.iter().any(|parameter| parameter.name == name)
    }

    /// The input that the handler reads.
    pub(crate) fn known_input(&self) -> KnownInput {
        let names: Vec<_> = self.query.iter().map(|parameter| parameter.name).collect();
        let answer = match self.answer {
            Answer::Json(shape) => Some(shape),
            Answer::Text(_) | Answer::Events(_) => None,
        };
        KnownInput {
            parameters: names.into(),
            shapes: self.body.map(|body| Shapes { body, answer }),
            refuses: self.refuses,
        }
    }
}
