//! Why a connection has ended. Millions of sessions have a few reasons, and share their texts.

use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;

/// Number of recent reasons that are cached for sharing.
const REASONS_MAX: usize = 64;

/// Why a connection has ended; empty while it lasts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reason(Option<Arc<Text>>);

/// Keeps the pointer in a session at 8 bytes.
#[derive(Debug, PartialEq)]
struct Text(Box<str>);

impl From<&str> for Reason {
    fn from(text: &str) -> Reason {
        Reason((!text.is_empty()).then(|| Arc::new(Text(text.into()))))
    }
}

impl Deref for Reason {
    type Target = str;

    fn deref(&self) -> &str {
        self.0.as_ref().map_or("", |text| &text.0)
    }
}

/// Interns reasons. Sharing affects no result.
#[derive(Clone, Default)]
pub(super) struct Reasons(VecDeque<Reason>);

impl Reasons {
    pub fn of(&mut self, text: &str) -> Reason {
        if let Some(known) = self.0.iter().find(|known| ***known == *text) {
            return known.clone();
        }
        self.0.truncate(REASONS_MAX - 1);
        let reason = Reason::from(text);
        self.0.push_front(reason.clone());
        reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_reasons_share_their_text_and_the_cache_is_bounded() {
        let mut reasons = Reasons::default();
        let [one, other, empty] = ["timeout", "timeout", ""].map(|text| reasons.of(text));
        assert_eq!((one.as_ptr(), &*one), (other.as_ptr(), "timeout"));
        assert_eq!(empty, Reason::default());
        for text in (0..2 * REASONS_MAX).map(|number| number.to_string()) {
            assert_eq!(*reasons.of(&text), *text);
        }
        assert_eq!(reasons.0.len(), REASONS_MAX);
    }
}
