//! Optional settings, which fall back to another setting while they are unset.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Input, Value};
use crate::origin::Problem;
use crate::queue_length::QueueLength;
use crate::settings::Range;
use crate::types::{ByteCount, Durability, ProxyProtocol, QueueDrop};

macro_rules! optional {
    ($($type:ty = $start:expr),+ $(,)?) => {$(
        impl Value for Option<$type> {
            fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>> {
                let mut value = $start;
                value.read(input, range)?;
                *self = Some(value);
                Ok(())
            }

            fn show(&self) -> Option<String> {
                self.as_ref().and_then(Value::show)
            }

            fn kind(&self) -> String {
                $start.kind()
            }

            fn bound(&self, bound: u64) -> String {
                $start.bound(bound)
            }
        }
    )+};
}

// The initial values do not matter: parsing overwrites or discards them.
optional! {
    bool = false,
    u8 = 0_u8,
    u16 = 0_u16,
    u32 = 0_u32,
    usize = 0_usize,
    ByteCount = ByteCount(0),
    Duration = Duration::ZERO,
    ProxyProtocol = ProxyProtocol::Off,
    Durability = Durability::Disk,
    QueueLength = QueueLength::Auto,
    QueueDrop = QueueDrop::Newest,
    SocketAddr = SocketAddr::from(([0, 0, 0, 0], 0)),
}
