//! `/routes/explain`: a dry run of a publication. Nothing is published.
//!
//! The router of the publisher's node reports where the publication would go. Every node reports the state of its own
//! sessions. [`verdict`] combines the two for each subscriber.

mod acl;
mod difference;
mod group;
mod near;
mod outcomes;
mod streams;
mod verdict;

use std::collections::BTreeMap;
use std::net::IpAddr;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Acl, Code, Explanation, GroupFate, SubscriberFate, SuspendedSubscriber};

use self::group::Picking;
use self::verdict::{Choice, Publication, Subscriber, Verdict};
use super::topics::topic_name;
use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::{
    ExplainQuestion, ExplainReply, ExplainedGroup, ExplainedSubscriber, LinkState, LiveSubscriber,
    NodeError,
};
use crate::openapi::{Header, Operation, TOPIC_NAME, query};
use crate::reply::{self, Qualifiers};
use crate::resources::explain::acl::acl;
use crate::resources::explain::acl::publisher_acl;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints.get(
        "/routes/explain",
        explain,
        Operation::json::<Explanation<'static>>(
            "get_route_explanation",
            "Explain which subscribers would get a message on a topic, and why others would not",
        )
        .detail("A dry run of the router; nothing is published.")
        .query([
            query::pattern("topic", TOPIC_NAME, "Topic name of the publication.").required(),
            query::text(
                "clientid",
                "Client identifier of the publisher; an arbitrary client if left out.",
            ),
            query::text(
                "username",
                "User name of the publisher, for access rules, when it is not connected.",
            ),
            query::ip(
                "ip",
                "IP address of the publisher, for access rules, when it is not connected.",
            ),
            query::qos("qos", "QoS of the publication.").default(0),
            query::number(
                "from_node",
                u64::MAX,
                "The node at which it comes in; if left out, the one that answers.",
            ),
            query::one_of(
                "nodes",
                &["all"],
                "all: the routers of all nodes side by side.",
            ),
            query::limit("_limit"),
        ])
        .consistent()
        .asks_a_node()
        .fails([Code::MissingTopic, Code::InvalidTopic, Code::UnknownNode])
        .fails([Code::Refused])
        .header(Header::AppliedIndex)
        .header(Header::UnreachableNodes),
    )
}

/// The parsed request.
struct Asked {
    question: ExplainQuestion,
    from_node: Option<u64>,
    qos: u8,
    wants_all_nodes: bool,
}

impl Asked {
    fn new(query: &Parameters) -> Result<Self, ApiError> {
        let missing = || {
            let message = "Name the topic: ?topic=a/b. (/routes/%65xplain has the routes of the topic 'explain'.)";
            ApiError::new(Code::MissingTopic, message)
        };
        let topic = query.text("topic").ok_or_else(missing)?;
        topic_name(&topic)?;
        let wants_all_nodes = match query.text("nodes").as_deref() {
            None => false,
            Some("all") => true,
            Some(other) => {
                let message =
                    format!("The parameter 'nodes' is '{other}'; it has to be all, or left out.");
                return Err(ApiError::new(Code::InvalidParameter, message));
            }
        };
        Ok(Self {
            question: ExplainQuestion {
                topic,
                publisher: query.text("clientid").unwrap_or_default(),
                username: query.text("username"),
                ip_address: query.text("ip").map(|ip| ip_address(&ip)).transpose()?,
                limit: query.limit()?,
                as_routed: false,
                addressee: None,
            },
            from_node: query.number("from_node")?,
            qos: query.qos("qos")?.unwrap_or(0),
            wants_all_nodes,
        })
    }
}

fn ip_address(text: &str) -> Result<IpAddr, ApiError> {
    text.parse().map_err(|_| {
        let message = format!("The parameter 'ip' is '{text}'; it has to be an IP address.");
        ApiError::new(Code::InvalidParameter, message)
    })
}

type Answers = Vec<(Member, Result<ExplainReply, NodeError>)>;

async fn explain(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let asked = Asked::new(&query)?;
    let from = match asked.from_node {
        Some(id) => api.known_member(id)?.id,
        None => api.own_id(),
    };
    api.freshen(query.consistency()?).await?;
    let (route, answers) = ask(&api, &asked.question, from).await?;
    let view = view_of(&answers, from)?;
    let unreachable = answers.iter().filter(|(_, answer)| answer.is_err());
    let qualifiers = Qualifiers {
        unreachable: unreachable.map(|(member, _)| member.id).collect(),
        applied_index: Some(view.applied_index),
        ..Default::default()
    };
    let topic = route.topic.as_ref().unwrap_or(&asked.question.topic);
    let (near_filters, near_filters_incomplete) = near::filters(&api, topic).await;
    let explanation = explanation(&asked, from, view, &answers);
    Ok(qualifiers.attach(reply::json(&Explanation {
        published_to: route.topic.as_deref(),
        delay_seconds: Some(route.delay_seconds).filter(|seconds| *seconds > 0),
        near_filters,
        near_filters_incomplete,
        ..explanation
    })))
}

/// The topic and the delay of the publication after rewriting.
struct Route {
    /// `None` if the topic is unchanged.
    topic: Option<String>,
    delay_seconds: u32,
}

/// Queries all nodes. Rewrite rules may depend on the publisher, whose details its own node knows. If the rules change
/// the topic, all nodes are queried again for the new one.
async fn ask(
    api: &Api,
    question: &ExplainQuestion,
    from: u64,
) -> Result<(Route, Answers), ApiError> {
    let ask_about = |question: ExplainQuestion| async move {
        let question = &question;
        let answers = api.ask_all(|node| {
            let question = question.clone();
            Box::pin(async move { node.explain(question).await })
        });
        answers.await
    };
    let answers = ask_about(question.clone()).await;
    let told = publishers_own(&answers).map_or_else(|| view_of(&answers, from), Ok)?;
    let (topic, delay_seconds) = (told.topic.clone(), told.delay_seconds);
    let topic = Some(topic).filter(|topic| *topic != question.topic);
    let answers = match &topic {
        None => answers,
        Some(topic) => {
            let question = ExplainQuestion {
                topic: topic.clone(),
                as_routed: true,
                addressee: told.addressee.clone(),
                ..question.clone()
            };
            ask_about(question).await
        }
    };
    let route = Route {
        topic,
        delay_seconds,
    };
    Ok((route, answers))
}

/// The reply of the node to which the publisher is connected.
fn publishers_own(answers: &Answers) -> Option<&ExplainReply> {
    let mut replies = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    replies.find(|reply| reply.publisher_is_here)
}

/// The reply of the node at which the publication would arrive.
fn view_of(answers: &Answers, from: u64) -> Result<&ExplainReply, ApiError> {
    let found = answers.iter().find(|(member, _)| member.id == from);
    match found {
        Some((_, Ok(view))) => Ok(view),
        Some((_, Err(error))) => Err(error.clone().into()),
        None => Err(ApiError::unknown_node(from)),
    }
}

fn explanation<'a>(
    asked: &'a Asked,
    from: u64,
    view: &'a ExplainReply,
    answers: &'a Answers,
) -> Explanation<'a> {
    let scene = Scene::new(asked, from, view, answers);
    let publisher = asked.question.publisher.as_str();
    let subscribers = view.subscribers.iter();
    let subscribers: Vec<_> = subscribers
        .map(|subscriber| scene.row(subscriber, Choice::Everybody))
        .collect();
    let share_groups: Vec<_> = view.groups.iter().map(|group| scene.group(group)).collect();
    let suspended = view.suspended.iter().map(|found| SuspendedSubscriber {
        clientid: &found.client_id,
        filter: &found.filter,
        until_ms: found.until_ms,
        withheld_messages: found.withheld_messages,
    });
    let outcomes_by_node = outcomes::by_node(&subscribers, &share_groups);
    Explanation {
        topic: &asked.question.topic,
        published_to: None,
        delay_seconds: None,
        from_node: from,
        qos: asked.qos,
        clientid: Some(publisher).filter(|publisher| !publisher.is_empty()),
        applied_index: view.applied_index,
        acl: scene.publish,
        filters: &view.filters,
        outcomes: outcomes_by_node.values().copied().sum(),
        outcomes_by_node,
        subscribers,
        share_groups,
        streams: view
            .streams
            .iter()
            .map(|it| streams::row(it, &scene.publication, answers))
            .collect(),
        near_filters: Vec::new(),
        near_filters_incomplete: false,
        former_subscribers: super::client_history::former_subscribers(answers),
        suspended: suspended.collect(),
        truncated: view.more,
        nodes: asked
            .wants_all_nodes
            .then(|| difference::views(view, answers)),
    }
}

/// Everything that a verdict depends on.
struct Scene<'a> {
    publication: Publication<'a>,
    from: u64,
    links: BTreeMap<u64, &'a LinkState>,
    live: BTreeMap<(u64, &'a str), &'a LiveSubscriber>,
    /// Persistent sessions of nodes that are down, as the publisher's node knows them.
    stranded: BTreeMap<&'a str, &'a LiveSubscriber>,
    /// Whether the access rules allow the publication.
    publish: Acl<'a>,
    /// How members of share groups are chosen.
    strategy: &'a str,
}

impl<'a> Scene<'a> {
    fn new(asked: &'a Asked, from: u64, view: &'a ExplainReply, answers: &'a Answers) -> Self {
        let live = answers.iter().filter_map(|(member, answer)| {
            let answer = answer.as_ref().ok()?;
            Some(
                answer
                    .live
                    .iter()
                    .map(|l| ((member.id, l.client_id.as_str()), l)),
            )
        });
        Self {
            publication: Publication {
                qos: asked.qos,
                publisher: &asked.question.publisher,
                is_denied: acl::denies_publisher(view, answers),
                is_refused: view.queues_refuse && asked.qos > 0,
                is_refused_by_stream: asked.qos > 0 && view.streams.iter().any(streams::is_closed),
                avoids_links: view.publisher_is_persistent && asked.qos == 2,
            },
            publish: publisher_acl(view, answers),
            strategy: &view.share_strategy,
            from,
            links: view.links.iter().map(|link| (link.peer, link)).collect(),
            live: live.flatten().collect(),
            stranded: view
                .stranded
                .iter()
                .map(|live| (live.client_id.as_str(), live))
                .collect(),
        }
    }

    fn row(&self, subscriber: &'a ExplainedSubscriber, choice: Choice) -> SubscriberFate<'a> {
        let client_id = subscriber.client_id.as_str();
        let reported = self.live.get(&(subscriber.node_id, client_id));
        let live = self.stranded.get(client_id).or(reported);
        let verdict = self.publication.verdict(&Subscriber {
            table: subscriber,
            live: live.copied(),
            link: self.links.get(&subscriber.node_id).copied(),
            is_elsewhere: subscriber.node_id != self.from,
            choice,
        });
        let options = subscriber.options;
        let Verdict {
            outcome,
            reason,
            why,
            qos,
        } = verdict;
        SubscriberFate {
            clientid: &subscriber.client_id,
            node_id: subscriber.node_id,
            epoch: subscriber.epoch,
            filters: &subscriber.filters,
            granted_qos: verdict::granted_qos(options),
            qos,
            no_local: options & verdict::NO_LOCAL != 0,
            retain_as_published: options & verdict::RETAIN_AS_PUBLISHED != 0,
            subscription_ids: subscriber.subscription_ids.clone(),
            online: live.map(|live| live.connected),
            inflight: live.map(|live| live.inflight),
            inflight_max: live.map(|live| live.inflight_max),
            queue: live.map(|live| live.queue),
            queue_max: live.map(|live| live.queue_max),
            queue_grows: live.map(|live| verdict::queue_grows(live)),
            acl: acl(live.and_then(|live| live.subscribe.as_ref())),
            outcome,
            reason,
            why,
        }
    }

    fn group(&self, group: &'a ExplainedGroup) -> GroupFate<'a> {
        let picking = Picking::new(group, self.strategy);
        let members = group.members.iter();
        let members = members.map(|member| self.row(member, picking.choice(member)));
        GroupFate {
            share: &group.share,
            filter: &group.filter,
            picked: group.picked.as_deref(),
            why: picking.why(),
            members: members.collect(),
        }
    }
}
