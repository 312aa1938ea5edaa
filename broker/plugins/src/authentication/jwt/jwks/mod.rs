//! The keys that an issuer publishes at `jwks_url`, which change when it rotates them.
//!
//! A login with a known key never waits. A login with an unknown key waits for a fetch that begins after it. All
//! logins share that fetch, and fetches keep [`PAUSE`] apart. So invented keys cause little traffic, and cannot keep a
//! new key out.

mod document;
mod fetcher;
#[cfg(test)]
mod tests;

use super::token::Claims;
use crate::loader::http_client::{self, Trust};
use fetcher::{Fetcher, State};
use jsonwebtoken::Header;
use parking_lot::Mutex;
use raftmq_plugin_api::{Mistake, file};
use reqwest::Url;
use serde_json::{Value, json};
use std::{
    net::IpAddr,
    ops::RangeInclusive,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, watch},
    task::AbortHandle,
};

/// The least time between the beginnings of two fetches, unless `jwks_refresh` is shorter.
const PAUSE: Duration = Duration::from_secs(5);
/// The time for one fetch. With [`PAUSE`] it stays below the 10 s that a login may take.
const FETCH_TIME_MAX: Duration = Duration::from_secs(4);
/// The range of `jwks_refresh`.
const REFRESH: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// Why a token's signature is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unverified {
    /// The signature is wrong, or the key does not allow the token's algorithm.
    Signature,
    /// The issuer does not list the key.
    UnknownKey,
    /// The key is unknown, and the server gives no keys.
    Unavailable,
}

/// The settings that name the keys.
pub(super) struct Source<'s> {
    pub url: &'s str,
    pub refresh: &'s str,
    pub tls_ca: Option<&'s Path>,
}

pub(super) struct PublishedKeys {
    url: Url,
    state: watch::Receiver<State>,
    wanted: Arc<Notify>,
    /// Taken by [`Self::start`].
    fetcher: Mutex<Option<Fetcher>>,
    task: Mutex<Option<AbortHandle>>,
}

impl PublishedKeys {
    /// Contacts nobody.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn new(source: &Source<'_>) -> Result<PublishedKeys, Mistake> {
        let wrong_url = |problem: String| Mistake::new("jwks_url", problem);
        let url = http_client::server_url(source.url).map_err(wrong_url)?;
        let wrong_refresh = |problem: String| Mistake::new("jwks_refresh", problem);
        let refresh = file::duration(source.refresh).map_err(wrong_refresh)?;
        if !REFRESH.contains(&refresh) {
            return Err(wrong_refresh("out of range: 1s to 24h".into()));
        }
        let trust = Trust::of("rmqtt-auth-jwt", [&url], source.tls_ca)?;
        let builder = http_client::builder(Default::default(), &trust)
            .timeout(FETCH_TIME_MAX)
            .pool_max_idle_per_host(0);
        let client = raftmq_http_client::build(builder);
        let (sender, state) = watch::channel(State::default());
        let wanted = Arc::<Notify>::default();
        let fetcher = Fetcher {
            client: client.map_err(wrong_url)?,
            url: url.clone(),
            refresh,
            pause: PAUSE.min(refresh),
            wanted: wanted.clone(),
            state: sender,
        };
        Ok(PublishedKeys {
            url,
            state,
            wanted,
            fetcher: Mutex::new(Some(fetcher)),
            task: Mutex::default(),
        })
    }

    /// Takes over the keys of the settings before a reload, so that a reload during an outage locks nobody out.
    pub fn inherit(&self, before: &PublishedKeys) {
        let fetcher = self.fetcher.lock();
        if let Some(fetcher) = fetcher.as_ref().filter(|_| self.url == before.url) {
            let before = before.state.borrow();
            fetcher.state.send_replace(State {
                keys: before.keys.clone(),
                fetched_at: before.fetched_at,
                ..State::default()
            });
        }
    }

    /// Begins to fetch, on the present runtime.
    pub fn start(&self) {
        if let Some(fetcher) = self.fetcher.lock().take() {
            *self.task.lock() = Some(tokio::spawn(fetcher.run()).abort_handle());
        }
    }

    pub fn stop(&self) {
        if let Some(task) = self.task.lock().take() {
            task.abort();
        }
    }

    /// The claims of a token, verified with the keys at hand.
    pub fn claims(&self, header: &Header, token: &[u8]) -> Result<Claims, Unverified> {
        let keys = self.state.borrow().keys.clone();
        let key = keys.find(header).ok_or(Unverified::UnknownKey)?;
        key.claims(token).ok_or(Unverified::Signature)
    }

    /// Like [`Self::claims`], after a fetch. During an outage it fails at once; the fetcher keeps trying by itself.
    pub async fn claims_after_fetch(
        &self,
        header: &Header,
        token: &[u8],
    ) -> Result<Claims, Unverified> {
        let (asked, mut states) = (Some(Instant::now()), self.state.clone());
        self.wanted.notify_one();
        let is_settled = |state: &State| {
            state.problem.is_some() || state.begun >= asked || state.keys.find(header).is_some()
        };
        let settled = states.wait_for(is_settled).await;
        let has_answered = settled.is_ok_and(|state| state.problem.is_none());
        match self.claims(header, token) {
            Err(Unverified::UnknownKey) if !has_answered => Err(Unverified::Unavailable),
            claims => claims,
        }
    }

    pub fn url(&self) -> &Url {
        &self.url
    }

    /// Whether the keys cross a network without TLS.
    pub fn is_exposed(&self) -> bool {
        let host = self.url.host_str().unwrap_or_default();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_local = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
        self.url.scheme() == "http" && !is_local
    }

    /// Describes an outage for the doctor.
    pub fn trouble(&self) -> Option<String> {
        let state = self.state.borrow();
        let (server, problem) = (self.url.origin(), state.problem.as_ref()?);
        let effect = match state.fetched_at.filter(|_| !state.keys.is_empty()) {
            Some(at) => format!("the keys of {at:.0} stay in use, and tokens of newer keys are"),
            None => "all tokens are".to_owned(),
        };
        let server = server.ascii_serialization();
        Some(format!(
            "the keys cannot be fetched from {server}: {problem}; {effect} refused"
        ))
    }

    pub fn attributes(&self) -> Value {
        let state = self.state.borrow();
        json!({
            "keys": state.keys.ids(),
            "fetched_at": state.fetched_at.map(|at| format!("{at:.0}")),
            "fetches": state.fetches,
            "problem": state.problem,
        })
    }
}
