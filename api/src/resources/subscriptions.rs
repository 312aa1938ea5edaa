//! `/subscriptions`: the subscriptions of the cluster, from the replicated table.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, SubscriptionOptions, SubscriptionRow};
use raftmq_mqtt::topic::matches;
use serde::{Deserialize, Serialize};

use super::topics::topic_name;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::http::rows::{WriteRow, rows};
use crate::http::segment::Segment;
use crate::node::{Direction, Order, OrderField};
use crate::openapi::{Header, Operation, Parameter, TOPIC_NAME, query};
use crate::replicated::{KnownSubscription, PIECE_ROWS, SubscriptionPlace, SubscriptionScope};
use crate::reply::Qualifiers;
use crate::{
    api::Consistency,
    http::page::{Finished, Offered, Page, Value},
};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/subscriptions",
            list,
            Operation::json::<Vec<SubscriptionRow<'static>>>(
                "get_subscriptions",
                "Return the subscriptions that match the query",
            )
            .query([query::text("clientid", "Of this client.")])
            .query(parameters())
            .paged()
            .sorted::<SubscriptionField>()
            .consistent()
            .fails([Code::InvalidTopic])
            .header(Header::AppliedIndex)
            .header(Header::UnreachableNodes),
        )
        .get(
            "/subscriptions/{clientid}",
            of_client,
            Operation::json::<Vec<SubscriptionRow<'static>>>(
                "get_client_subscriptions",
                "Return the subscriptions of one client",
            )
            .query(parameters())
            .paged()
            .sorted::<SubscriptionField>()
            .consistent()
            .fails([Code::InvalidTopic, Code::UnknownClient])
            .header(Header::AppliedIndex)
            .header(Header::UnreachableNodes),
        )
}

impl<'a> From<&'a KnownSubscription> for SubscriptionRow<'a> {
    fn from(subscription: &'a KnownSubscription) -> Self {
        let client = &subscription.client;
        Self {
            client_addr: &client.peer_address,
            clientid: &client.client_id,
            node_id: client.node_id,
            qos: qos(subscription),
            share: subscription.share.as_deref(),
            opts: SubscriptionOptions::from(subscription),
            topic: &subscription.filter,
        }
    }
}

impl<'a> From<&'a KnownSubscription> for SubscriptionOptions<'a> {
    fn from(subscription: &'a KnownSubscription) -> Self {
        let bits = subscription.options;
        let v5 = subscription.client.protocol_version >= 5;
        Self {
            qos: qos(subscription),
            group: subscription.share.as_deref(),
            id: Some(subscription.id).filter(|id| *id != 0),
            limit: Some(subscription.limit).filter(|limit| *limit != 0),
            no_local: Some(bits & 0b100 != 0).filter(|is_set| v5 || *is_set),
            retain_as_published: Some(bits & 0b1000 != 0).filter(|is_set| v5 || *is_set),
            retain_handling: v5.then_some(bits >> 4 & 0b11),
        }
    }
}

fn qos(subscription: &KnownSubscription) -> u8 {
    subscription.options & 0b11
}

/// The order of the table. A cursor has three texts; without a share group the last one is empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Written", into = "Written")]
struct Key {
    client_id: Arc<str>,
    filter: Arc<str>,
    share: Option<Arc<str>>,
}

type Written = (String, String, String);

impl From<Written> for Key {
    fn from((client_id, filter, share): Written) -> Self {
        Self {
            client_id: client_id.into(),
            filter: filter.into(),
            share: Some(share)
                .filter(|share| !share.is_empty())
                .map(Into::into),
        }
    }
}

impl From<Key> for Written {
    fn from(key: Key) -> Self {
        let share = key.share.as_deref().unwrap_or_default();
        (
            key.client_id.to_string(),
            key.filter.to_string(),
            share.to_owned(),
        )
    }
}

impl Key {
    fn of(subscription: &KnownSubscription) -> Self {
        Self {
            client_id: subscription.client.client_id.clone(),
            filter: subscription.filter.clone(),
            share: subscription.share.clone(),
        }
    }

    /// The place directly above all rows with this client and filter. No filter contains U+0000 [MQTT-4.7.3-2].
    fn above_filter(&self) -> SubscriptionPlace {
        SubscriptionPlace {
            client_id: self.client_id.clone(),
            within: Some((format!("{}\0", self.filter).into(), "".into())),
        }
    }

    fn place(&self) -> SubscriptionPlace {
        let share = self.share.clone().unwrap_or_else(|| "".into());
        SubscriptionPlace {
            client_id: self.client_id.clone(),
            within: Some((self.filter.clone(), share)),
        }
    }
}

/// A field by which subscriptions can be sorted.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum SubscriptionField {
    #[default]
    ClientId,
    Topic,
    Qos,
    NodeId,
}

impl OrderField for SubscriptionField {
    const NAMED: &'static [(&'static str, Self)] = &[
        ("clientid", SubscriptionField::ClientId),
        ("topic", SubscriptionField::Topic),
        ("qos", SubscriptionField::Qos),
        ("node_id", SubscriptionField::NodeId),
    ];
}

impl SubscriptionField {
    fn value(self, row: &KnownSubscription) -> Value {
        match self {
            Self::ClientId => Value::default(),
            Self::Topic => (0, row.filter.to_string()),
            Self::Qos => (qos(row).into(), String::new()),
            Self::NodeId => (row.client.node_id, String::new()),
        }
    }
}

/// Approximate memory of a row, without the strings that rows share.
fn weight(subscription: &KnownSubscription) -> usize {
    size_of::<KnownSubscription>() + size_of::<Key>() + size_of_val(&*subscription.client)
}

/// The filter parameters, except the client identifier.
fn parameters() -> [Parameter; 4] {
    [
        query::text(
            "topic",
            "Exactly this topic filter, without `$share/<group>/`.",
        ),
        query::qos("qos", "Granted QoS."),
        query::text("share", "Share group."),
        query::pattern(
            "_match_topic",
            TOPIC_NAME,
            "Topic name that the topic filter matches.",
        ),
    ]
}

/// The filter of the list. A row must meet all given conditions.
struct Filter {
    client_id: Option<String>,
    topic: Option<String>,
    qos: Option<u8>,
    share: Option<String>,
    match_topic: Option<String>,
}

impl Filter {
    fn new(query: &Parameters) -> Result<Self, ApiError> {
        let match_topic = query.text("_match_topic");
        match_topic.as_deref().map(topic_name).transpose()?;
        Ok(Self {
            client_id: None,
            topic: query.filter_to_read("topic"),
            qos: query.qos("qos")?,
            share: query.text("share"),
            match_topic,
        })
    }

    /// The condition that leaves the fewest rows to scan.
    fn scope(&self) -> SubscriptionScope {
        if let Some(client_id) = &self.client_id {
            SubscriptionScope::Client(client_id.clone())
        } else if let Some(topic) = &self.topic {
            SubscriptionScope::Filter(topic.clone())
        } else if let Some(topic) = &self.match_topic {
            SubscriptionScope::Matching(topic.clone())
        } else {
            SubscriptionScope::All
        }
    }

    /// Whether every row of the scope meets the conditions.
    fn is_scope(&self) -> bool {
        let looked_up = [&self.client_id, &self.topic, &self.match_topic];
        looked_up.into_iter().flatten().count() <= 1 && self.qos.is_none() && self.share.is_none()
    }

    fn keeps(&self, row: &KnownSubscription) -> bool {
        let is = |wanted: &Option<String>, value: Option<&str>| {
            wanted.as_deref().is_none_or(|wanted| value == Some(wanted))
        };
        is(&self.client_id, Some(&row.client.client_id))
            && is(&self.topic, Some(&row.filter))
            && is(&self.share, row.share.as_deref())
            && self.qos.is_none_or(|wanted| wanted == qos(row))
            && self
                .match_topic
                .as_ref()
                .is_none_or(|name| matches(&row.filter, name))
    }
}

/// The validated request.
struct Question {
    filter: Filter,
    order: Order<SubscriptionField>,
    consistency: Consistency,
}

impl Question {
    fn new(query: &Parameters) -> Result<Self, ApiError> {
        let order = query.sort::<SubscriptionField>()?;
        Ok(Self {
            filter: Filter::new(query)?,
            order,
            consistency: query.consistency()?,
        })
    }

    /// Responds with one page and the next cursor.
    async fn answer(self, api: &Api, query: &Parameters) -> Result<Response, ApiError> {
        let applied_index = Some(api.replicated().applied_index());
        let page = self.page(api, query).await?;
        let qualifiers = Qualifiers {
            applied_index,
            next_cursor: page.next_cursor,
            total: page.total,
            unreachable: api.absent_nodes(),
        };
        let write: WriteRow<KnownSubscription> =
            |row, out| serde_json::to_writer(out, &SubscriptionRow::from(row));
        Ok(qualifiers.attach(rows(page.rows, write)))
    }

    /// Reads from the cursor on where the order allows it. Otherwise each page would scan the whole list.
    async fn page(
        &self,
        api: &Api,
        query: &Parameters,
    ) -> Result<Finished<KnownSubscription>, ApiError> {
        let scope = self.filter.scope();
        let empty_page = || -> Result<Page<Key, KnownSubscription>, ApiError> {
            let mut page = Page::new(query, self.order)?;
            if self.filter.is_scope() {
                page = page.with_total(|| api.replicated().subscription_count(&scope));
            }
            Ok(page)
        };
        let (mut page, direction) = (empty_page()?, self.order.direction);
        match (self.order.field, &scope) {
            (SubscriptionField::Topic, SubscriptionScope::All) => {
                let (scope, page) = (
                    SubscriptionScope::AllByFilter,
                    page.offered(Offered::InOrder),
                );
                return Ok(self.read(api, &scope, direction, page, None).await);
            }
            (SubscriptionField::Topic, SubscriptionScope::Client(_)) => {
                let offered = match direction {
                    Direction::Ascending => Offered::InOrder,
                    Direction::Descending => Offered::ByValue,
                };
                return Ok(self
                    .read(api, &scope, direction, page.offered(offered), None)
                    .await);
            }
            (SubscriptionField::Topic, SubscriptionScope::Filter(_)) => {
                page = page.offered(Offered::InOrder)
            }
            // Rows with one value are in the order of the table. Only a page that reaches the next value needs a scan.
            (SubscriptionField::Qos | SubscriptionField::NodeId, _) => {
                if let Some(value) = page.value_before() {
                    let in_order = page.offered(Offered::InOrder);
                    let equal = self
                        .read(api, &scope, Direction::Ascending, in_order, Some(value))
                        .await;
                    if equal.next_cursor.is_some() {
                        return Ok(equal);
                    }
                    page = empty_page()?;
                }
            }
            _ => {}
        }
        Ok(self.read(api, &scope, page.direction(), page, None).await)
    }

    /// Fills the page. With `only`, it takes just the rows with that sort value.
    async fn read(
        &self,
        api: &Api,
        scope: &SubscriptionScope,
        direction: Direction,
        mut page: Page<Key, KnownSubscription>,
        only: Option<Value>,
    ) -> Finished<KnownSubscription> {
        let mut after = page
            .read_after()
            .map(|key| match page.is_offered_by_value() {
                true => key.above_filter(),
                false => key.place(),
            });
        loop {
            let piece =
                api.replicated()
                    .subscriptions_after(scope, direction, after.as_ref(), PIECE_ROWS);
            for row in piece.rows.into_iter().filter(|row| self.filter.keeps(row)) {
                let (value, bytes) = (self.order.field.value(&row), weight(&row));
                if only.as_ref().is_none_or(|only| *only == value) {
                    page.offer(value, Key::of(&row), row, bytes);
                }
            }
            if piece.next.is_none() || page.is_complete() {
                return page.finish();
            }
            after = piece.next;
            tokio::task::yield_now().await;
        }
    }
}

async fn list(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let mut question = Question::new(&query)?;
    question.filter.client_id = query.text("clientid");
    api.freshen(question.consistency).await?;
    question.answer(&api, &query).await
}

async fn of_client(
    State(api): State<Api>,
    Segment(client_id): Segment,
    query: Parameters,
) -> Result<Response, ApiError> {
    let mut question = Question::new(&query)?;
    api.freshen(question.consistency).await?;
    if api.replicated().session(&client_id).is_none() {
        return Err(ApiError::unknown_client(&client_id));
    }
    question.filter.client_id = Some(client_id);
    question.answer(&api, &query).await
}
