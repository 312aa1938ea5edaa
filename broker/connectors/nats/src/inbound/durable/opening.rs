//! Tests a consumer, and creates a lost one by the [rule](Sighting::resume) of all sources.

use super::{Consumer, Durable, State};
use crate::link::Link;
use raftmq_connector_api::{
    Bookmark, Break, Failure, Place, Resume, Setup, Sighting, write_rfc3339,
};
use serde_json::{Value, json};

const STREAM_INFO: &str = "STREAM.INFO";

/// A consumer that is ready for pulls.
pub(crate) struct Opened {
    pub(in crate::inbound) consumer: Consumer,
    /// The time at which its stream was created.
    pub identity: Option<String>,
    pub place: Place,
    pub breaks: Vec<Break>,
}

impl Durable {
    /// Returns remarks for the operator.
    pub(in crate::inbound) async fn probe(&self, link: &mut Link) -> Result<Vec<String>, Failure> {
        let (consumer, state) = self.find(link).await?;
        let Consumer { stream, name, .. } = &consumer;
        let info = stream_info(link, stream).await?;
        let api = link.api.clone();
        try_subject(link, format!("{api}.CONSUMER.MSG.NEXT.{stream}.{name}")).await?;
        if let Err(refusal) = try_subject(link, format!("$JS.ACK.{stream}.{name}.0.0.0.0.0")).await
        {
            // Newer servers can have domain and account in this subject.
            let longer = format!("$JS.ACK._._.{stream}.{name}.0.0.0.0.0");
            try_subject(link, longer).await.map_err(|_| refusal)?;
        }
        let mut remarks = vec![match state {
            Some(State { waiting, .. }) => format!(
                "the connector continues the consumer {name} of the stream {stream}; {waiting} messages wait"
            ),
            None if info["config"]["retention"] == "workqueue" && self.deliver_policy != "all" => {
                let why =
                    format!("the stream {stream} is a work queue, which needs start=earliest");
                return Err(Failure::Misconfigured(why));
            }
            None => {
                try_subject(
                    link,
                    format!("{api}.CONSUMER.DURABLE.CREATE.{stream}.{name}"),
                )
                .await?;
                format!("the connector will create the consumer {name} of the stream {stream}")
            }
        }];
        if info.is_null() {
            remarks.push(format!("to recognise a new stream of the same name, the user needs {api}.{STREAM_INFO}.{stream}"));
        }
        Ok(remarks)
    }

    pub(in crate::inbound) async fn open(
        &self,
        link: &mut Link,
        setup: &Setup,
    ) -> Result<Opened, Failure> {
        let (consumer, state) = self.find(link).await?;
        let info = stream_info(link, &consumer.stream).await?;
        let identity = info["created"].as_str();
        let bookmark = consumer.bookmark_in(setup);
        let log = &format!("the stream {}", consumer.stream);
        let sighting = Sighting {
            log,
            keeper: &format!("the consumer {}", consumer.name),
            identity,
            partition: 0,
            stored: state.as_ref().map(State::next),
        };
        let (resume, lost) = sighting.resume(bookmark.as_ref());
        let end = info["state"]["last_seq"]
            .as_i64()
            .map_or(i64::MAX, |last| last.saturating_add(1));
        let mut breaks = Vec::new();
        // A consumer ends with its stream. Beside one, a new time of creation comes from a restore or a restart.
        if state.is_none() {
            breaks.extend(lost);
            match self.create(link, &consumer, self.policy(resume, end)).await {
                // A work queue has no other policy. It keeps only the unacknowledged messages.
                Err(Failure::Misconfigured(_)) if self.deliver_policy == "all" => {
                    self.create(link, &consumer, self.policy(Resume::First, end))
                        .await?
                }
                created => created?,
            }
        }
        let begun = consumer.existing_state(link).await?;
        let next = begun.next();
        let own = bookmark.and_then(|bookmark| bookmark.places.get(&0).copied());
        let own = own.filter(|_| resume != Resume::First);
        if let Some(own) = own.filter(|own| state.is_none() || own.next > end) {
            breaks.extend(Break::of_move("NATS", log, own.next, next));
        }
        // The cluster may have stored the outstanding messages already.
        let is_delivered = |own: &Place| {
            (next..=begun.last_delivered.cast_signed().saturating_add(1)).contains(&own.next)
        };
        let place = own
            .filter(is_delivered)
            .unwrap_or(Place { next, stamp: None });
        Ok(Opened {
            consumer,
            identity: identity.map(str::to_owned),
            place,
            breaks,
        })
    }

    /// Where a new consumer begins, in a stream whose next message gets the number `end`.
    fn policy(&self, resume: Resume, end: i64) -> Value {
        let at = |next: i64| json!({"deliver_policy": "by_start_sequence", "opt_start_seq": next.min(end)});
        match resume {
            Resume::Start => json!({"deliver_policy": self.deliver_policy}),
            Resume::At(next) => at(next),
            Resume::AtMost(place) if place.next <= end => match place.stamp {
                // Also in a new stream, the unread messages are those behind the time of the last read one.
                Some(nanoseconds) => {
                    json!({"deliver_policy": "by_start_time", "opt_start_time": time_behind(nanoseconds)})
                }
                None => at(place.next),
            },
            Resume::First | Resume::AtMost(_) => json!({"deliver_policy": "all"}),
        }
    }
}

impl Consumer {
    fn bookmark_in(&self, setup: &Setup) -> Option<Bookmark> {
        setup.bookmarks.get(&self.key).cloned().or_else(|| {
            let next = self.place_of(setup.next)?.cast_signed();
            let places = [(0, Place { next, stamp: None })].into();
            Some(Bookmark {
                places,
                ..Bookmark::default()
            })
        })
    }
}

/// The next Unix nanosecond, as in RFC 3339.
fn time_behind(nanoseconds: i64) -> String {
    let next = nanoseconds.unsigned_abs() + 1;
    let mut text = String::new();
    write_rfc3339(next / 1_000_000, &mut text);
    text.replace('Z', &format!("{:06}Z", next % 1_000_000))
}

/// Null if the user may not ask.
async fn stream_info(link: &mut Link, stream: &str) -> Result<Value, Failure> {
    match link
        .ask(&format!("{STREAM_INFO}.{stream}"), &Value::Null)
        .await
    {
        Err(Failure::Misconfigured(_)) => Ok(Value::Null),
        other => other?.map_err(|error| link.refusal(&format!("the stream {stream}"), &error)),
    }
}

/// Fails if the user may not publish to a subject of JetStream. The message is no valid request, and has no effect.
async fn try_subject(link: &mut Link, subject: String) -> Result<(), Failure> {
    let sent = link.client.publish(subject, "{".into()).await;
    sent.map_err(|error| link.broken(&error))?;
    link.round_trip().await
}
