//! Guards each call of a target: with a time limit, against panics, and against secrets in its errors.

use futures::FutureExt;
use raftmq_connector_api::{Definition, Failure, Message, Preview, Setup, Target};
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_platform::descriptors::Dialing;
use std::{panic::AssertUnwindSafe, pin::pin, time::Duration};

/// The default of [`Definition::timeout_seconds`].
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// A target's error may quote a whole message. Logs, answers and dead letters get only its beginning.
const ERROR_BYTES_MAX: usize = 1_000;

/// The time limit for one call of a connector's target.
pub fn timeout_of(definition: &Definition) -> Duration {
    let seconds = definition.timeout_seconds.filter(|seconds| *seconds > 0);
    seconds.map_or(DEFAULT_TIMEOUT, |seconds| {
        Duration::from_secs(seconds.into())
    })
}

/// Runs [`Target::probe`] with the guards of all other calls.
///
/// # Errors
/// The target's, without secrets. A target that hangs is [`Failure::Unavailable`].
pub async fn probe(target: &dyn Target, setup: &Setup) -> Result<Vec<String>, Failure> {
    let _dialing = dialing()?;
    let probing = async { target.probe(setup).await };
    let remarks = guarded(setup, setup.timeout, "the test", probing).await?;
    Ok(remarks
        .into_iter()
        .map(|remark| scrubbed(setup, remark))
        .collect())
}

/// Runs [`Target::dry_run`] with the guards of all other calls.
///
/// # Errors
/// As [`probe`].
pub async fn dry_run(
    target: &dyn Target,
    setup: &Setup,
    message: Message<'_>,
) -> Result<Option<Vec<Preview>>, Failure> {
    let _dialing = dialing()?;
    let running = async { target.dry_run(setup, message).await };
    guarded(setup, setup.timeout, "the dry run", running).await
}

/// Opens a sink or a source with the guards of all other calls, if the node has file descriptors for it.
pub(crate) async fn opened<T>(
    setup: &Setup,
    opening: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let _dialing = dialing()?;
    guarded(setup, setup.timeout, "the connection", opening).await
}

fn dialing() -> Result<Dialing, Failure> {
    Dialing::begin().map_err(|error| Failure::Unreachable(error.to_string()))
}

/// `request` completes the sentence "the target did not answer ...". The limit begins anew if the target has confirmed
/// messages within it, or has applied a quota.
pub(crate) async fn guarded<T>(
    setup: &Setup,
    limit: Duration,
    request: &str,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    // The caller drops the sink or source after a panic, so nobody sees its state.
    let mut call = pin!(AssertUnwindSafe(call).catch_unwind());
    let progress = || {
        let carried = setup.carryover.lock();
        (carried.confirmed.len(), carried.quota_waits)
    };
    let outcome = loop {
        let before = progress();
        let outcome = tokio::time::timeout(limit, &mut call).await;
        if outcome.is_ok() || progress() == before {
            break outcome;
        }
    };
    let failure = match outcome {
        Ok(Ok(Ok(answer))) => return Ok(answer),
        Ok(Ok(Err(failure))) => failure,
        Ok(Err(_)) => {
            Failure::Unavailable(format!("the target's client library panicked at {request}"))
        }
        Err(_) => Failure::Unavailable(format!(
            "the target did not answer {request} within {} s",
            limit.as_secs()
        )),
    };
    Err(failure.with_text(|text| scrubbed(setup, text)))
}

/// The text without the secrets, and of a bounded length.
pub(crate) fn scrubbed(setup: &Setup, text: String) -> String {
    shortened(
        &setup.hide_secrets(&text),
        Keep::Bytes(ERROR_BYTES_MAX),
        "...",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_connector_api::Secret;

    fn setup() -> Setup {
        let secrets = [("password", "open"), ("token", "open sesame")];
        Setup {
            secrets: secrets
                .map(|(name, text)| (name.to_owned(), Secret::new(text)))
                .into(),
            ..Setup::default()
        }
    }

    async fn failure_of(call: impl Future<Output = Result<(), Failure>>) -> String {
        let limit = Duration::from_millis(10);
        guarded(&setup(), limit, "a batch", call)
            .await
            .unwrap_err()
            .to_string()
    }

    #[tokio::test]
    async fn an_error_has_no_secret_and_a_bounded_length() {
        let said = format!("wrong: open sesame, open! {}", "é".repeat(5_000));
        let text = failure_of(async { Err(Failure::Misconfigured(said)) }).await;
        assert!(text.starts_with("wrong: (hidden), (hidden)! é"), "{text}");
        assert!(text.len() <= ERROR_BYTES_MAX + 3);
    }

    #[tokio::test]
    async fn a_call_that_hangs_or_panics_is_a_failure() {
        assert!(
            failure_of(std::future::pending())
                .await
                .contains("did not answer a batch")
        );
        assert!(
            failure_of(async { panic!("a bug of a library") })
                .await
                .contains("panicked")
        );
    }
}
