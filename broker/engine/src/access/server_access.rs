//! Asks the access server on behalf of one connection, and decides what an outage means.
//!
//! An outage never becomes a denial, because MQTT 3 acknowledges a denied message, and a denied subscription is suspended.
//! The request stays undecided, unless a recent permission or a setting allows it.

use super::{
    answer_cache::{AnswerCache, Kept},
    questions::Question,
};
use futures::future::{BoxFuture, join_all};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use raftmq_plugin_api::{
    AUTHENTICATION_TIME_MAX, Access, AccessRequest, AccessServer, AskedClient, Outage,
    ServerAnswer, ServerVerdict,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The requests that one connection has in flight for the filters of a SUBSCRIBE or a session.
pub(crate) const PARALLEL_QUESTIONS: usize = 32;
/// After waiting this long in vain, a connection asks nothing for as long again. It then gets through its backlog, and
/// to its PINGREQ, instead of waiting once for each packet.
const HOLD_OFF: Duration = Duration::from_secs(1);

/// The reason for the client and the log.
pub(crate) const NO_ANSWER: &str = "the access server gives no valid answer";

/// A request that the server has left undecided.
pub(crate) struct Unanswered;

/// The packet at the start of the connection's input, after its wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waited {
    /// All filters of the SUBSCRIBE have their pins.
    Subscribe,
    /// The QoS 0 message with this number stays undecided.
    InVain(u32),
}

/// One connection's dealings with the access server. All copies of its identity share it.
pub(crate) struct ServerAccess {
    client: Arc<AskedClient>,
    created_at: Instant,
    /// No other lock is taken while this one is held.
    state: Mutex<State>,
}

struct State {
    server: Arc<dyn AccessServer>,
    cache: AnswerCache,
    hold_off: Option<(Instant, Outage)>,
    waited: Option<Waited>,
}

impl ServerAccess {
    pub fn new(
        server: Arc<dyn AccessServer>,
        client: Arc<AskedClient>,
        now: Instant,
    ) -> ServerAccess {
        ServerAccess {
            client,
            created_at: now,
            state: Mutex::new(State {
                server,
                cache: AnswerCache::default(),
                hold_off: None,
                waited: None,
            }),
        }
    }

    /// The same client without its answers, for a dry run.
    pub(crate) fn detached(&self) -> ServerAccess {
        ServerAccess::new(self.server(), self.client.clone(), self.created_at)
    }

    pub(super) fn server(&self) -> Arc<dyn AccessServer> {
        self.state.lock().server.clone()
    }

    /// Follows a reload of the plugin.
    pub(super) fn set_server(&self, server: &Arc<dyn AccessServer>) {
        let mut state = self.state.lock();
        if !Arc::ptr_eq(&state.server, server) {
            state.server = server.clone();
            state.hold_off = None;
            state.cache.expire(self.created_at);
        }
    }

    #[inline]
    pub(crate) fn cache(&self) -> MappedMutexGuard<'_, AnswerCache> {
        MutexGuard::map(self.state.lock(), |state| &mut state.cache)
    }

    /// Whether the request needs no new question. `packet` is the number of a PUBLISH.
    #[inline]
    pub fn has_answer(
        &self,
        request: &AccessRequest<'_>,
        packet: Option<u32>,
        now: Instant,
    ) -> bool {
        self.cache().get(request).is_some_and(|kept| {
            now < kept.fresh_until || (packet.is_some() && kept.packet == packet)
        })
    }

    pub fn is_pinned(&self, question: &Question) -> bool {
        self.cache().get(&question.request()).is_some()
    }

    /// Whether both send the same questions to the same server, apart from the client's port.
    pub fn asks_like(&self, other: &ServerAccess) -> bool {
        let [own, others] = [self, other].map(|access| {
            let client = &*access.client;
            let login = &client.credentials;
            let certificate = &login.certificate;
            (
                (&login.user_name, &client.attributes, &client.mount_point),
                (login.peer.ip(), &login.listener, login.protocol_version),
                (&certificate.subject, &certificate.common_name),
            )
        });
        own == others && Arc::ptr_eq(&self.server(), &other.server())
    }

    /// Pins the answer that an earlier CONNECT has got. Returns whether there is one.
    pub fn adopt(&self, question: &Question, earlier: &ServerAccess, now: Instant) -> bool {
        let kept = earlier.cache().get(&question.request()).copied();
        kept.inspect(|kept| self.keep(question, kept.verdict, now))
            .is_some()
    }

    /// Returns the earlier value.
    pub fn replace_waited(&self, waited: Option<Waited>) -> Option<Waited> {
        std::mem::replace(&mut self.state.lock().waited, waited)
    }

    /// Keeps a verdict that serves no later packet.
    pub(crate) fn keep(&self, question: &Question, verdict: ServerVerdict, now: Instant) {
        question.store(
            &mut self.cache(),
            Kept {
                verdict,
                fresh_until: self.created_at,
                usable_until: self.created_at,
                packet: question.packet(),
            },
            now,
        );
    }

    /// Gets and keeps an answer to each question.
    pub async fn ask(&self, questions: &[Question], now: Instant) -> Result<(), Unanswered> {
        let asking = async {
            for some in questions.chunks(PARALLEL_QUESTIONS) {
                let mut asked = Vec::with_capacity(some.len());
                for question in some {
                    asked.push(self.ask_one(question, now));
                }
                join_all(asked)
                    .await
                    .into_iter()
                    .collect::<Result<(), _>>()?;
            }
            Ok(())
        };
        // The plugin's own time limit comes first, so that a single request ends as an outage of the server.
        tokio::time::timeout(AUTHENTICATION_TIME_MAX + HOLD_OFF, asking)
            .await
            .unwrap_or(Err(Unanswered))
    }

    async fn ask_one(&self, question: &Question, now: Instant) -> Result<(), Unanswered> {
        let hold_off = self.state.lock().hold_off;
        if let Some((_, outage)) = hold_off.filter(|(until, _)| now < *until) {
            return self.bridge(question, outage, now);
        }
        let server = self.server();
        let began = tokio::time::Instant::now();
        match self.send(&*server, question.request()).await {
            // A reload has emptied the cache meanwhile.
            Ok(answer) if !Arc::ptr_eq(&server, &self.server()) => {
                self.keep(question, answer.verdict, now)
            }
            Ok(answer) if answer.cache_time.is_zero() => self.keep(question, answer.verdict, now),
            Ok(ServerAnswer {
                verdict,
                cache_time,
            }) => {
                let fresh_until = now + cache_time;
                let kept = Kept {
                    verdict,
                    fresh_until,
                    usable_until: fresh_until + server.grace_time(),
                    packet: question.packet(),
                };
                question.store(&mut self.cache(), kept, now);
            }
            Err(outage) => {
                let waited = began.elapsed();
                if waited >= HOLD_OFF {
                    self.state.lock().hold_off = Some((now + waited + HOLD_OFF, outage));
                }
                return self.bridge(question, outage, now);
            }
        }
        Ok(())
    }

    fn send(
        &self,
        server: &dyn AccessServer,
        request: AccessRequest<'_>,
    ) -> BoxFuture<'static, Result<ServerAnswer, Outage>> {
        let full = request.access.topic();
        let own = full.trim_prefix(&self.client.mount_point);
        let access = match request.access {
            Access::Publish(_) => Access::Publish(own),
            Access::Subscribe(_) => Access::Subscribe(own),
        };
        server.ask(&self.client, &AccessRequest { access, ..request })
    }

    /// Allows a request without an answer, or leaves it undecided.
    fn bridge(&self, question: &Question, outage: Outage, now: Instant) -> Result<(), Unanswered> {
        let recent = self
            .cache()
            .get(&question.request())
            .copied()
            .filter(|kept| now < kept.usable_until);
        match recent {
            Some(kept) if question.is_allowed_with(kept.verdict) => {
                question.store(
                    &mut self.cache(),
                    Kept {
                        packet: question.packet(),
                        ..kept
                    },
                    now,
                );
            }
            None if outage == Outage::Tolerated
                && question.is_allowed_with(ServerVerdict::Ignore) =>
            {
                self.keep(question, ServerVerdict::Ignore, now);
            }
            _ => return Err(Unanswered),
        }
        Ok(())
    }

    /// See [`AnswerCache::shrink`].
    pub fn shrink(&self, packet: u32) {
        self.cache().shrink(packet);
    }

    pub fn heap_bytes(&self) -> usize {
        let AskedClient {
            credentials,
            mount_point,
            attributes,
        } = &*self.client;
        let names = [
            &credentials.client_id,
            &credentials.certificate.subject,
            mount_point,
        ]
        .into_iter()
        .chain(&credentials.user_name);
        let texts = names
            .chain(attributes.keys())
            .chain(attributes.values())
            .map(String::len);
        size_of::<(ServerAccess, AskedClient)>() + texts.sum::<usize>() + self.cache().heap_bytes()
    }
}
