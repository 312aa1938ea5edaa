//! Devices connect, do one thing, and leave.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::client::{Dialer, Received};
use super::{client_id, filters};
use crate::Failure;

const ATTEMPTS: u64 = 5;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reason for which a device connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Errand {
    Subscribe,
    /// It resumes its session, and takes this number of messages.
    Collect(u64),
}

/// One visit of each device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Visits {
    pub(super) devices: Range<u64>,
    pub(super) errand: Errand,
    /// Devices that are connected at the same time.
    pub(super) window: usize,
}

impl Visits {
    pub(super) async fn run(&self, dialer: &Dialer) -> Result<Value, Failure> {
        let mut lanes = JoinSet::new();
        for lane in 0..self.window {
            let devices = self.devices.clone().skip(lane).step_by(self.window);
            let (dialer, errand) = (dialer.clone(), self.errand);
            lanes.spawn(async move {
                let mut retries = 0;
                for device in devices {
                    retries += visit(&dialer, device, errand).await?;
                }
                Ok::<_, Failure>(retries)
            });
        }
        let mut retries = 0;
        while let Some(of_lane) = lanes.join_next().await {
            retries += of_lane??;
        }
        Ok(json!({"devices": self.devices.end - self.devices.start, "retries": retries}))
    }
}

/// Returns the number of failed attempts.
async fn visit(dialer: &Dialer, device: u64, mut errand: Errand) -> Result<u64, Failure> {
    let mut retries = 0;
    loop {
        match attempt(dialer, device, retries, &mut errand).await {
            Ok(Outcome::Done) => return Ok(retries),
            Ok(Outcome::NoSession) => {
                return Err(format!("device {device} has lost its session").into());
            }
            Err(reason) if retries + 1 == ATTEMPTS => {
                return Err(format!("device {device}: {reason}").into());
            }
            Err(_) => retries += 1,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

enum Outcome {
    Done,
    NoSession,
}

/// Leaves the rest of the errand in `errand`.
async fn attempt(
    dialer: &Dialer,
    device: u64,
    retries: u64,
    errand: &mut Errand,
) -> Result<Outcome, Failure> {
    let (id, hello) = (client_id(device), dialer.hello()?);
    let mut client = dialer.connect(device + retries, &id, hello).await?;
    match errand {
        Errand::Subscribe => client.subscribe(&filters(device)).await?,
        Errand::Collect(_) if !client.has_session => return Ok(Outcome::NoSession),
        Errand::Collect(missing) => {
            while *missing > 0 {
                *missing -= u64::from(matches!(client.receive().await?, Received::Message(_)));
            }
        }
    }
    client.leave().await?;
    Ok(Outcome::Done)
}
