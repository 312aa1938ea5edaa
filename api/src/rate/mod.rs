//! Rate limits for requests and for failed authentications.
//!
//! There are three limits, each a token bucket: all requests, requests per client address, and wrong bearer tokens per
//! address. An address that exceeds the last limit is refused until its bucket refills, even with the right token.
//! Otherwise guessing could continue at full speed, and the right guess would be admitted.
//!
//! Memory is bounded: the tables hold a fixed number of addresses and evict the oldest. Wrong tokens have a separate
//! table, so authenticated requests cannot evict its entries. The core reads no clock.

mod addresses;

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use raftmq_api_types::Code;
use raftmq_telemetry::token_bucket::{Bucket, Rate};

use crate::config::ApiConfig;
use crate::error::ApiError;
use addresses::Addresses;

pub(crate) use addresses::Network;

/// Capacity of each of the two address tables. Together they take less than 2 MiB.
const ADDRESSES_MAX: usize = 16_384;
/// The burst size, in seconds' worth of requests.
const BURST_SECONDS: u32 = 2;
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Which limit refuses a request, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The address has exceeded its request rate.
    Address(Duration),
    /// All clients together have exceeded the overall rate.
    Overall(Duration),
    /// The address has sent too many wrong tokens.
    Tokens(Duration),
}

/// The result of a token check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Granted,
    /// Wrong, or absent.
    Wrong,
    /// Wrong, and the address has now reached its limit.
    WrongForTheLastTime,
}

/// The limits of one node.
#[derive(Debug)]
pub(crate) struct RateLimits {
    address: Option<Rate>,
    overall: Option<Rate>,
    wrong_tokens: Option<Rate>,
    state: Mutex<Tables>,
}

#[derive(Debug)]
struct Tables {
    requests: Addresses,
    wrong_tokens: Addresses,
    overall: Option<Bucket>,
}

impl RateLimits {
    pub(crate) fn new(config: &ApiConfig) -> Self {
        let per_second = |count: u32| {
            let burst = count.saturating_mul(BURST_SECONDS);
            Rate::new(count, SECOND, burst)
        };
        let wrong = config.max_wrong_tokens_per_minute;
        Self {
            address: per_second(config.max_requests_per_second_per_address),
            overall: per_second(config.max_requests_per_second),
            wrong_tokens: Rate::new(wrong, MINUTE, wrong),
            state: Mutex::new(Tables {
                requests: Addresses::new(ADDRESSES_MAX),
                wrong_tokens: Addresses::new(ADDRESSES_MAX),
                overall: None,
            }),
        }
    }

    /// Counts a request if both limits allow it. Requests beyond the limit of one address do not count against the
    /// overall limit.
    pub(crate) fn admit(&self, from: IpAddr, now: Instant) -> Result<(), Refusal> {
        let mut guard = self.tables();
        let tables = &mut *guard;
        if let Some(rate) = self.address {
            let bucket = tables.requests.bucket(Network::of(from), now);
            allowed(*bucket, rate, now).map_err(Refusal::Address)?;
        }
        if let Some(rate) = self.overall {
            let bucket = tables.overall.get_or_insert(Bucket::full(now));
            allowed(*bucket, rate, now).map_err(Refusal::Overall)?;
            bucket.take(rate, now);
        }
        if let Some(rate) = self.address {
            tables
                .requests
                .bucket(Network::of(from), now)
                .take(rate, now);
        }
        Ok(())
    }

    /// Checks a token with `is_right`, unless the address has already sent too many wrong ones. Checking and counting
    /// are atomic, so concurrent guesses are counted one by one.
    pub(crate) fn judge(
        &self,
        from: IpAddr,
        now: Instant,
        is_right: impl FnOnce() -> bool,
    ) -> Result<Verdict, Refusal> {
        let verdict = |is_right| match is_right {
            true => Verdict::Granted,
            false => Verdict::Wrong,
        };
        let Some(rate) = self.wrong_tokens else {
            return Ok(verdict(is_right()));
        };
        let (network, mut tables) = (Network::of(from), self.tables());
        if let Some(bucket) = tables.wrong_tokens.known(network) {
            allowed(bucket, rate, now).map_err(Refusal::Tokens)?;
        }
        if is_right() {
            return Ok(Verdict::Granted);
        }
        let bucket = tables.wrong_tokens.bucket(network, now);
        bucket.take(rate, now);
        Ok(match bucket.wait(rate, now).is_zero() {
            true => Verdict::Wrong,
            false => Verdict::WrongForTheLastTime,
        })
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn allowed(bucket: Bucket, rate: Rate, now: Instant) -> Result<(), Duration> {
    let wait = bucket.wait(rate, now);
    if wait.is_zero() { Ok(()) } else { Err(wait) }
}

impl IntoResponse for Refusal {
    /// 429 with `Retry-After` in seconds (RFC 6585 §4).
    fn into_response(self) -> Response {
        let (wait, message) = match self {
            Self::Address(wait) => (
                wait,
                "This address sends more requests than http.max_requests_per_second_per_address allows; send fewer, or ask for more with each.",
            ),
            Self::Overall(wait) => (
                wait,
                "This node gets more requests than http.max_requests_per_second allows; ask another node, or later.",
            ),
            Self::Tokens(wait) => (
                wait,
                "Too many requests from this address had no token or a wrong one (http.max_wrong_tokens_per_minute); wait, then send the right one.",
            ),
        };
        let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        let refusal = ApiError::new(Code::TooManyRequests, message);
        let mut response = refusal.into_response();
        response
            .headers_mut()
            .insert(header::RETRY_AFTER, HeaderValue::from(seconds.max(1)));
        response
    }
}

#[cfg(test)]
mod tests;
