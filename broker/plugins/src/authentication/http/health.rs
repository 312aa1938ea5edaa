//! Tracks outages of a server. An outage is logged once a minute, and the doctor reports it until it ends.
//!
//! A server can also fail on one question while it answers others. That stops one device for good, because it repeats
//! its packet after each reconnect. The doctor names such a question until it is answered, or is no longer asked.
//!
//! A web framework answers a wrong path, host or token with a status that also means "no". So the doctor also names a server
//! that refuses several clients in that way, and grants nothing.

use super::{answer::is_refusal, request::Purpose};
use parking_lot::Mutex;
use raftmq_plugin_api::token_name::hidden;
use raftmq_telemetry::log_limit::LogLimit;
use reqwest::StatusCode;
use std::{
    collections::{BTreeSet, VecDeque},
    fmt,
    time::{Duration, Instant},
};

/// The failed questions that are remembered.
const QUESTIONS_MAX: usize = 16;
/// A failed question is forgotten after this time. Common libraries reconnect at least every two minutes.
const QUESTION_TIME: Duration = Duration::from_secs(150);
/// A message shows this many characters of a name.
const SHOWN_CHARS_MAX: usize = 200;

/// One or two clients can be refused by their own fault.
const REFUSED_CLIENTS_MIN: usize = 3;
/// A series of refusals is forgotten after this time without a further one.
const REFUSALS_TIME: Duration = Duration::from_secs(600);

/// The refusals with one status since the last answer with 2xx.
#[derive(Default)]
struct Refusals {
    has_ever_succeeded: bool,
    latest: Option<(StatusCode, Instant)>,
    count: u64,
    /// At most [`REFUSED_CLIENTS_MIN`].
    client_ids: BTreeSet<String>,
}

/// The client and the topic or filter of a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Subject {
    pub client_id: String,
    pub topic: String,
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [client_id, topic]: [String; 2] = [&self.client_id, &self.topic]
            .map(|name| hidden(name).chars().take(SHOWN_CHARS_MAX).collect());
        write!(formatter, "client {client_id:?} and topic {topic:?}")
    }
}

struct FailedQuestion {
    subject: Subject,
    problem: String,
    at: Instant,
    /// The server has answered another question since the last failure.
    is_passed: bool,
    /// It has failed before and after such an answer, so no outage explains it.
    is_singled_out: bool,
}

pub(super) struct Health {
    /// The server's scheme, host and port.
    pub server: String,
    /// The word before "server" in messages.
    role: &'static str,
    /// `None`: the last response was valid.
    outage: Mutex<Option<Outage>>,
    /// The latest last.
    questions: Mutex<VecDeque<FailedQuestion>>,
    refusals: Mutex<Refusals>,
    lines: LogLimit,
    recoveries: LogLimit,
}

struct Outage {
    since: jiff::Timestamp,
    problem: String,
    clients: u64,
}

impl Health {
    pub fn new(server: String, purpose: Purpose) -> Health {
        Health {
            server,
            role: match purpose {
                Purpose::Login => "login",
                Purpose::Access | Purpose::Superuser => "access",
            },
            outage: Mutex::new(None),
            questions: Mutex::default(),
            refusals: Mutex::default(),
            lines: LogLimit::new(1),
            recoveries: LogLimit::new(1),
        }
    }

    /// Records a failed request. A login has no subject, nor has a request that was not sent.
    pub fn failed(&self, problem: &str, subject: Option<&Subject>) {
        let problem = &match subject {
            Some(subject) => {
                self.note_question(subject, problem);
                format!("{problem}, about {subject}")
            }
            None => problem.to_owned(),
        };
        let clients = {
            let mut outage = self.outage.lock();
            let outage = outage.get_or_insert_with(|| Outage {
                since: jiff::Timestamp::now(),
                problem: String::new(),
                clients: 0,
            });
            problem.clone_into(&mut outage.problem);
            outage.clients += 1;
            outage.clients
        };
        if self.lines.admit(Instant::now()).is_some() {
            let server = &*self.server;
            let role = self.role;
            tracing::warn!(
                server,
                problem = problem.as_str(),
                clients,
                "the {role} server of rmqtt-auth-http gives no valid answer"
            );
        }
    }

    fn note_question(&self, subject: &Subject, problem: &str) {
        let mut questions = self.questions.lock();
        let place = questions.iter().position(|known| known.subject == *subject);
        let earlier = place.and_then(|place| questions.remove(place));
        if questions.len() == QUESTIONS_MAX {
            questions.pop_front();
        }
        questions.push_back(FailedQuestion {
            subject: subject.clone(),
            problem: problem.to_owned(),
            at: Instant::now(),
            is_passed: false,
            is_singled_out: earlier.is_some_and(|known| known.is_passed || known.is_singled_out),
        });
    }

    /// Records a valid response, which ends an outage.
    pub fn answered(&self, subject: Option<&Subject>) {
        self.questions.lock().retain_mut(|failed| {
            failed.is_passed = true;
            Some(&failed.subject) != subject && failed.at.elapsed() < QUESTION_TIME
        });
        let outage = self.outage.lock().take();
        let ended = outage.filter(|_| self.recoveries.admit(Instant::now()).is_some());
        if let Some(Outage { clients, .. }) = ended {
            let server = &*self.server;
            let role = self.role;
            tracing::info!(
                server,
                clients,
                "the {role} server of rmqtt-auth-http answers again"
            );
        }
    }

    /// Records the status of a response.
    pub fn note_status(&self, status: StatusCode, client_id: &str) {
        let mut refusals = self.refusals.lock();
        let continues =
            |(known, at): (StatusCode, Instant)| known == status && at.elapsed() < REFUSALS_TIME;
        if !refusals.latest.is_some_and(continues) {
            *refusals = Refusals {
                has_ever_succeeded: refusals.has_ever_succeeded || status.is_success(),
                ..Refusals::default()
            };
        }
        if is_refusal(status) {
            refusals.latest = Some((status, Instant::now()));
            refusals.count += 1;
            if refusals.client_ids.len() < REFUSED_CLIENTS_MIN {
                refusals.client_ids.insert(client_id.to_owned());
            }
        }
    }

    /// A server that has worked means 401 and 403 as they are.
    fn refusal_trouble(&self) -> Option<String> {
        let refusals = self.refusals.lock();
        let (status, at) = refusals.latest?;
        let is_meant = refusals.has_ever_succeeded
            && matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        if is_meant
            || at.elapsed() >= REFUSALS_TIME
            || refusals.client_ids.len() < REFUSED_CLIENTS_MIN
        {
            return None;
        }
        let Health { server, role, .. } = self;
        Some(format!(
            "the {role} server {server} admits nobody: it has answered {status} to the last {} requests, of several \
             clients. Check the url, the method and the headers of the request",
            refusals.count
        ))
    }

    /// Describes the current outage, or else the latest question that fails by itself, or a server that admits nobody.
    pub fn trouble(&self) -> Option<String> {
        let of_outage = self.outage_trouble();
        let questions = self.questions.lock();
        let is_current =
            |failed: &&FailedQuestion| failed.is_singled_out && failed.at.elapsed() < QUESTION_TIME;
        let of_question = questions.iter().rfind(is_current).map(|failed| {
            let Health { server, role, .. } = self;
            let FailedQuestion {
                subject, problem, ..
            } = failed;
            format!("the {role} server {server} answers others, but fails on {subject}: {problem}")
        });
        of_outage.or(of_question).or_else(|| self.refusal_trouble())
    }

    fn outage_trouble(&self) -> Option<String> {
        let outage = self.outage.lock();
        let Outage {
            since,
            problem,
            clients,
        } = outage.as_ref()?;
        let Health { server, role, .. } = self;
        Some(format!(
            "the {role} server {server} has given no valid answer since {since:.0}, for {clients} requests: {problem}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_refuses_several_clients_and_admits_none_is_named() {
        let health = Health::new("http://127.0.0.1".into(), Purpose::Login);
        let is_named_after = |status: u16, client_ids: &str| {
            for client_id in client_ids.split(' ') {
                health.note_status(StatusCode::from_u16(status).unwrap(), client_id);
            }
            health
                .trouble()
                .is_some_and(|text| text.contains(&status.to_string()))
        };
        assert!(!is_named_after(403, "a a a a b"));
        assert!(is_named_after(403, "c"));
        assert!(!is_named_after(200, "d"));
        assert!(!is_named_after(403, "a b c"));
        assert!(is_named_after(404, "a b c"));
    }

    #[test]
    fn an_outage_lasts_until_the_server_responds() {
        let health = Health::new("http://127.0.0.1/auth".into(), Purpose::Login);
        assert_eq!(health.trouble(), None);
        health.failed("one", None);
        health.failed("it answers 500", None);
        let trouble = health.trouble().expect("trouble");
        for word in ["http://127.0.0.1/auth", "2 requests", "it answers 500"] {
            assert!(trouble.contains(word), "{trouble}");
        }
        health.answered(None);
        assert_eq!(health.trouble(), None);
    }

    #[test]
    fn a_question_that_fails_between_valid_answers_is_named_until_it_is_answered() {
        let health = Health::new("http://127.0.0.1/acl".into(), Purpose::Access);
        let [ping, reading] = ["ping\n", "dev/7/reading"].map(|topic| Subject {
            client_id: "pump-7".into(),
            topic: topic.into(),
        });
        let names_ping = || {
            let trouble = health.trouble();
            trouble.is_some_and(|text| text.contains(r#"client "pump-7" and topic "ping\n""#))
        };
        health.failed("it answers 500", Some(&ping));
        assert!(names_ping());
        health.answered(Some(&reading));
        assert_eq!(health.trouble(), None, "one failure can be an outage");
        health.failed("it answers 500", Some(&ping));
        health.answered(Some(&reading));
        assert!(names_ping());
        health.answered(Some(&ping));
        assert_eq!(health.trouble(), None);
    }
}
