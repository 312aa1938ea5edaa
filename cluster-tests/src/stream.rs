//! Numbered messages, to detect loss, duplicates and reordering.

use std::time::Duration;

use bytes::Bytes;

use crate::client::{Client, Message};
use crate::wait::within;

/// The payload of the message with this number.
#[must_use]
pub fn numbered(number: u64) -> Bytes {
    Bytes::from(number.to_string())
}

/// The number in a payload made by [`numbered`].
///
/// # Panics
/// When the payload is not a number.
#[must_use]
pub fn number_of(message: &Message) -> u64 {
    let number = std::str::from_utf8(&message.payload)
        .ok()
        .and_then(|text| text.parse().ok());
    number.unwrap_or_else(|| panic!("no number in {message:?}"))
}

/// The numbers in the order of their arrival.
#[derive(Debug, Default)]
pub struct NumberedStream {
    numbers: Vec<u64>,
}

impl NumberedStream {
    /// Receives until the number `last` has come.
    ///
    /// # Panics
    /// On timeout.
    pub async fn receive(client: &mut Client, last: u64, deadline: Duration) -> Self {
        let mut stream = Self::default();
        let what = format!("message {last} for {}", client.id());
        within(&what, deadline, async {
            while stream.numbers.last() != Some(&last) {
                let message = client.next_message(deadline).await;
                stream.numbers.push(number_of(&message));
            }
        })
        .await;
        stream
    }

    /// Records a message.
    pub fn push(&mut self, message: &Message) {
        self.push_number(number_of(message));
    }

    /// Records a number that the caller has parsed.
    pub fn push_number(&mut self, number: u64) {
        self.numbers.push(number);
    }

    /// Appends the numbers received on a later connection.
    pub fn extend(&mut self, later: &Self) {
        self.numbers.extend(&later.numbers);
    }

    /// All numbers in the order of their arrival.
    #[must_use]
    pub fn numbers(&self) -> &[u64] {
        &self.numbers
    }

    /// Checks that exactly `0..count` came, each once and in order.
    ///
    /// # Panics
    /// At the first message that is not the expected one.
    pub fn assert_exactly(&self, count: u64) {
        for (expected, &number) in (0..).zip(&self.numbers) {
            assert_eq!(
                number, expected,
                "message {number} came in place of {expected}"
            );
        }
        assert_eq!(self.numbers.len() as u64, count, "number of messages");
    }

    /// Checks that each number is greater than the one before: in order, none twice; some may be missing.
    ///
    /// # Panics
    /// At the first duplicate or reordered message.
    pub fn assert_ascending(&self) {
        for pair in self.numbers.windows(2) {
            assert!(
                pair[0] < pair[1],
                "message {} came after {}",
                pair[1],
                pair[0]
            );
        }
    }

    /// The first copy of each number, in the order of arrival.
    #[must_use]
    pub fn first_copies(&self) -> Self {
        let mut seen = std::collections::BTreeSet::new();
        let first = self.numbers.iter().filter(|number| seen.insert(**number));
        Self {
            numbers: first.copied().collect(),
        }
    }

    /// The numbers that came more than once.
    #[must_use]
    pub fn repeated(&self) -> Vec<u64> {
        let mut seen = std::collections::BTreeSet::new();
        let again = self.numbers.iter().filter(|number| !seen.insert(**number));
        again.copied().collect()
    }

    /// Checks that each of these numbers arrived at least once.
    ///
    /// # Panics
    /// When one is missing.
    pub fn assert_contains(&self, numbers: &[u64]) {
        let arrived: std::collections::BTreeSet<_> = self.numbers.iter().collect();
        let missing: Vec<_> = numbers
            .iter()
            .filter(|number| !arrived.contains(number))
            .collect();
        assert!(
            missing.is_empty(),
            "{} missing, first {:?}",
            missing.len(),
            missing.first()
        );
    }
}
