//! The time until the limits of a stream reach a reader that stands still. It serves warnings, and decides nothing.

use super::{Segment, Stream};

/// The rate of a stream is taken from this many of its latest segments. The last one alone can be seconds old.
const RECENT_SEGMENTS: usize = 2;

/// The first limit that the unread messages of a reader reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outlook {
    /// The time until then, at the stream's recent rate.
    pub in_ms: u64,
    /// Whether the stream then refuses publishers. Otherwise it drops unread messages.
    pub refuses: bool,
}

impl Stream {
    /// The outlook of a reader at `position`, at the steady time `now_ms`. `None`: nothing is unread.
    pub fn outlook(&self, position: u64, now_ms: u64) -> Option<Outlook> {
        let read = self
            .segments
            .partition_point(|segment| segment.end() <= position);
        let oldest = self.segments.get(read)?;
        let mut unread_bytes: u64 = self
            .segments
            .range(read..)
            .map(|segment| segment.bytes)
            .sum();
        if self.limits.refuses {
            unread_bytes -= self.read_bytes_of_oversized_segment(position);
        }
        let recent = self.segments.iter().rev().take(RECENT_SEGMENTS);
        let free_bytes = self.capacity_bytes().saturating_sub(unread_bytes);
        let by_size_ms = filled_in_ms(free_bytes, recent, now_ms);
        let by_age_ms = match self.limits.max_age_ms {
            0 => u64::MAX,
            age_ms => oldest
                .last_steady_ms()
                .saturating_add(age_ms)
                .saturating_sub(now_ms),
        };
        Some(Outlook {
            in_ms: by_size_ms.min(by_age_ms),
            refuses: self.limits.refuses && by_size_ms < by_age_ms,
        })
    }
}

/// The time in which `free_bytes` arrive, at the rate since the beginning of these segments.
fn filled_in_ms<'s>(
    free_bytes: u64,
    segments: impl Iterator<Item = &'s Segment>,
    now_ms: u64,
) -> u64 {
    let (bytes, since_ms) = segments.fold((0, now_ms), |(bytes, since_ms), segment| {
        (
            bytes + segment.bytes,
            since_ms.min(segment.steady_ms(segment.first_ms)),
        )
    });
    let ms = u128::from(free_bytes) * u128::from(now_ms - since_ms) / u128::from(bytes.max(1));
    ms.try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_free_bytes_last_as_long_as_the_recent_rate_says() {
        let segment = |first_ms, bytes| Segment {
            first_ms,
            bytes,
            offset_ms: 500,
            ..Segment::default()
        };
        let recent = [segment(9_500, 1_000), segment(1_500, 9_000)];
        assert_eq!(filled_in_ms(60_000, recent.iter(), 11_000), 60_000);
        assert_eq!(filled_in_ms(0, recent.iter(), 11_000), 0);
        assert_eq!(filled_in_ms(u64::MAX, recent.iter(), 21_000), u64::MAX);
    }
}
