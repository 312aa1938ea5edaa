//! A raised `mqtt.session_expiry_default` or `mqtt.max_session_expiry` extends the sessions that have their expiry interval
//! from that setting.
//!
//! The default concerns the persistent sessions of MQTT 3.1 and 3.1.1, whose clients cannot name an interval. So such a session
//! needs no mark, and those of earlier releases count, too. The maximum concerns the sessions that have asked for more.
//! An interval only grows here: nodes with different settings cannot end a session early, and only the next claim brings
//! a lower one.
//!
//! Each node proposes `ExtendSessions` after its start, a slice at a time. A deadline can pass before its slice, for
//! example while the only node restarts. So `Tick` and `ClaimSession` extend a session before they take it for expired.

use std::sync::Arc;

use raftmq_proto::v1;

use super::super::attributes::Attributes;
use super::super::{Outcome, Session, Table};
use super::Run;
use crate::Slice;

/// Whether a client with this protocol level has got its expiry interval from a node's default.
pub fn is_default_expiry(protocol_level: u32, expiry_seconds: u32) -> bool {
    matches!(protocol_level, 3 | 4) && expiry_seconds > 0
}

impl Session {
    /// Whether it has its expiry interval from a node's default.
    pub fn has_default_expiry(&self) -> bool {
        is_default_expiry(self.protocol_version(), self.expiry_seconds)
    }
}

/// The result of a search through one slice of the sessions.
pub struct ExtensionSlice {
    /// `None`: no session of the slice needs the default.
    pub command: Option<v1::ExtendSessions>,
    /// The client identifier behind which the next slice begins; `None`: this one is the last.
    pub last: Option<Arc<str>>,
}

impl Table {
    /// Searches the slice behind the client identifier `after` for sessions that this default or the nodes' reports extend.
    pub fn find_sessions_to_extend(
        &self,
        after: Option<&str>,
        default_seconds: u32,
    ) -> ExtensionSlice {
        let slice = Vec::from_iter(self.sessions_from(after).take(Slice::STEPS));
        let is_extended =
            |session: &&&Session| self.raised_expiry(session, default_seconds).is_some();
        let mut extended = slice.iter().filter(is_extended);
        let command = extended.next().map(|first| v1::ExtendSessions {
            default_expiry_seconds: default_seconds,
            first_client_id: first.client_id.to_string(),
            last_client_id: extended.next_back().unwrap_or(first).client_id.to_string(),
        });
        let last = slice.get(Slice::STEPS - 1);
        ExtensionSlice {
            command,
            last: last.map(|session| session.client_id.clone()),
        }
    }

    /// The longer interval that this default or the settings of any node give the session. Connected sessions count,
    /// because their node may have lower settings.
    pub(super) fn raised_expiry(&self, session: &Session, default_seconds: u32) -> Option<u32> {
        let reports = self.node_settings.values();
        let seconds = if session.has_default_expiry() {
            let defaults = reports.map(|report| report.session_expiry_default_seconds);
            defaults.fold(default_seconds, u32::max)
        } else {
            let limits = reports.map(|report| report.session_expiry_max_seconds);
            limits.max()?.min(session.attributes.asked_expiry_seconds())
        };
        let is_raised = (1..seconds).contains(&session.expiry_seconds);
        (is_raised && self.rules().extends_sessions()).then_some(seconds)
    }
}

impl Run<'_> {
    pub(super) fn extend_sessions(&mut self, op: &v1::ExtendSessions) -> Outcome {
        let (table, first) = (&*self.table, op.first_client_id.as_str());
        let extended: Vec<(Arc<str>, u32)> = (table.session(first).into_iter())
            .chain(table.sessions_from(Some(first)))
            .take_while(|session| *session.client_id <= *op.last_client_id)
            .filter_map(|session| {
                let seconds = table.raised_expiry(session, op.default_expiry_seconds)?;
                Some((session.client_id.clone(), seconds))
            })
            .collect();
        for (client_id, seconds) in &extended {
            self.extend(client_id, *seconds);
        }
        Outcome::Extended {
            sessions: extended.len(),
        }
    }

    /// The interval of a claim of MQTT 3 is the default of its node.
    pub(super) fn extend_before_claim(&mut self, op: &v1::ClaimSession) {
        let level = op.attributes.as_ref().map(|given| given.protocol_version);
        let is_default = level.is_some_and(|level| is_default_expiry(level, op.expiry_seconds));
        let default_seconds = if is_default { op.expiry_seconds } else { 0 };
        if let Some(session) = self.table.sessions.get(&op.client_id)
            && let Some(seconds) = self.table.raised_expiry(session, default_seconds)
        {
            self.extend(&op.client_id, seconds);
        }
    }

    /// A DISCONNECT can name another interval than the CONNECT.
    pub(super) fn note_asked_expiry(&mut self, client_id: &str, asked_expiry_seconds: u32) {
        let Some(session) = self.table.sessions.get(client_id) else {
            return;
        };
        let is_known = session.attributes.asked_expiry_seconds() == asked_expiry_seconds;
        if is_known || !self.table.rules().remembers_asked_expiry() {
            return;
        }
        let stored = v1::ClientAttributes {
            asked_expiry_seconds,
            ..session.attributes()
        };
        let attributes = Attributes::new(&stored, &mut self.table.sessions.kinds);
        self.table
            .sessions
            .update(client_id, |session| session.attributes = attributes);
    }

    pub(super) fn extend(&mut self, client_id: &str, seconds: u32) {
        self.table.sessions.update(client_id, |session| {
            session.expiry_seconds = seconds;
            // An operator has chosen the longer interval.
            session.may_end_early = false;
        });
    }
}
