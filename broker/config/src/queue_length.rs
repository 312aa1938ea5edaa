//! The limit of one queue: a number of messages, or as many as the memory allows.

use super::origin::Problem;
use super::settings::Range;
use super::value::{Input, Raw, Value};

/// A number of messages, or `"auto"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueLength {
    /// The queue grows while all queues together have room.
    Auto,
    /// This many messages.
    Fixed(u32),
}

impl Value for QueueLength {
    fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>> {
        *self = match &input.raw {
            Raw::Word(text) | Raw::Text(text) if text.trim().eq_ignore_ascii_case("auto") => {
                QueueLength::Auto
            }
            _ => {
                let mut messages = 0_u32;
                messages.read(input, range)?;
                QueueLength::Fixed(messages)
            }
        };
        Ok(())
    }

    fn show(&self) -> Option<String> {
        match self {
            QueueLength::Auto => Some("\"auto\"".to_owned()),
            QueueLength::Fixed(messages) => messages.show(),
        }
    }

    fn kind(&self) -> String {
        "integer or `auto`".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;

    #[test]
    fn a_length_is_auto_or_a_number_in_its_range() {
        let read = |text: &str| {
            let mut length = QueueLength::Fixed(7);
            let outcome = length.read(&Input::word(Origin::Default, text), Some((0, 10)));
            outcome.ok().map(|()| length)
        };
        assert_eq!(read("auto"), Some(QueueLength::Auto));
        assert_eq!(read("0"), Some(QueueLength::Fixed(0)));
        assert_eq!((read("11"), read("many")), (None, None));
    }
}
