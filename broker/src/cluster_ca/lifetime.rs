//! The lifetime of the certificates that `raftmq init` and `raftmq cluster-ca` sign.

use raftmq_tls::Validity;
use rcgen::{CertificateParams, date_time_ymd};
use std::{path::Path, time::Duration};

const DAY: Duration = Duration::from_secs(86_400);
/// Ten years, because an expired certificate locks a whole fleet out.
const DEFAULT_DAYS: u32 = 3_650;
const DAYS_MAX: u32 = 10_950;
/// iOS and macOS refuse a server's certificate with a longer period, also under a CA that the user has installed.
const APPLE_DAYS_MAX: u32 = 825;

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Lifetime {
    /// Days for which the certificates are valid: 1 to 10950. iOS and macOS accept at most 825 [default: 3650; with --renew, as before]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(DAYS_MAX)))]
    pub days: Option<u32>,
}

impl Lifetime {
    /// The days for the certificate that replaces `old_certificate`, which need not exist.
    pub fn days_for(self, old_certificate: &Path) -> u32 {
        let before = || {
            let days = period_of(old_certificate)?
                .as_secs()
                .div_ceil(DAY.as_secs());
            // One day of the period was backdated.
            Some(
                u32::try_from(days)
                    .ok()?
                    .saturating_sub(1)
                    .clamp(1, DAYS_MAX),
            )
        };
        self.days.or_else(before).unwrap_or(DEFAULT_DAYS)
    }
}

fn period_of(file: &Path) -> Option<Duration> {
    let validity = Validity::of(&raftmq_tls::certificates(file).ok()?, file).ok()?;
    validity
        .not_after_ms
        .checked_sub(validity.not_before_ms)
        .map(Duration::from_millis)
}

/// A note for the operator if Apple's systems refuse a server's certificate of this lifetime.
pub(crate) fn apple_note(days: u32) -> Option<String> {
    (days > APPLE_DAYS_MAX).then(|| {
        format!(
            "note: server.crt is valid for {days} days. Safari and apps on iOS and macOS accept at most {APPLE_DAYS_MAX}: \
             for them, renew it with --days {APPLE_DAYS_MAX}."
        )
    })
}

/// The period begins a day ago, because the clock of a node may be behind.
pub(super) fn valid_for(mut params: CertificateParams, days: u32) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1)
        + Duration::from_secs(raftmq_telemetry::clock::machine_clock_ms() / 1_000);
    // Apple's limit includes the backdated day, and a period includes its last second (RFC 5280 §4.1.2.5).
    params.not_before = now - DAY + Duration::from_secs(1);
    params.not_after = now + DAY * (days - u32::from(days == APPLE_DAYS_MAX));
    params
}

#[cfg(test)]
mod tests {
    use super::super::{CERTIFICATE, Request, run};
    use super::*;

    #[test]
    fn a_renewal_keeps_the_lifetime_and_825_days_fit_apples_limit() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(CERTIFICATE);
        for (days, whole_days) in [
            (None, 3_651),
            (Some(20), 21),
            (None, 21),
            (Some(825), 825),
            (None, 825),
        ] {
            run(&Request {
                out: folder.path().to_owned(),
                lifetime: Lifetime { days },
                renew: file.exists(),
            })
            .unwrap();
            assert_eq!(
                period_of(&file).unwrap() + Duration::from_secs(1),
                DAY * whole_days
            );
        }
        assert!(apple_note(825).is_none() && apple_note(826).is_some());
    }
}
