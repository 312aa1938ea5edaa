//! Settings that take one of a fixed set of words.

use super::{Input, Value, quoted};
use crate::origin::Problem;
use crate::settings::Range;
use crate::suggest::hint;

/// A setting whose values are words. [`words`] implements it.
pub(crate) trait Choice: Copy + PartialEq + 'static {
    /// The words and their values.
    const WORDS: &'static [(&'static str, Self)];
    /// Plausible words that are not supported, each with the reason.
    const REFUSED: &'static [(&'static str, &'static str)];
}

/// Defines the enum of a setting, with the word of each variant beside it. So no variant can lack its word.
macro_rules! words {
    (
        $(#[$attribute:meta])*
        pub enum $name:ident {
            $($(#[$variant_attribute:meta])* $variant:ident = $word:literal,)+
        }
        $(refused $refused:literal => $why:literal;)*
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_attribute])* $variant,)+
        }

        impl $name {
            /// The word for this value in the configuration.
            pub const fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }

        impl $crate::value::choice::Choice for $name {
            const WORDS: &'static [(&'static str, Self)] = &[$(($word, Self::$variant)),+];
            const REFUSED: &'static [(&'static str, &'static str)] = &[$(($refused, $why)),*];
        }
    };
}
pub(crate) use words;

impl<C: Choice> Value for C {
    fn read(&mut self, input: &Input, _range: Option<Range>) -> Result<(), Vec<Problem>> {
        *self = chosen(input).map_err(|problem| vec![problem])?;
        Ok(())
    }

    fn show(&self) -> Option<String> {
        let found = Self::WORDS.iter().find(|(_, value)| value == self);
        found.map(|(word, _)| quoted(word))
    }

    fn kind(&self) -> String {
        alternatives::<Self>()
    }
}

fn alternatives<C: Choice>() -> String {
    let words: Vec<_> = C::WORDS.iter().map(|(word, _)| quoted(word)).collect();
    words.join(" or ")
}

/// The value of a word, in any letter case.
fn known<C: Choice>(text: &str) -> Option<C> {
    let text = text.trim();
    let mut words = C::WORDS.iter();
    let found = words.find(|(word, _)| word.eq_ignore_ascii_case(text));
    found.map(|(_, value)| *value)
}

fn chosen<C: Choice>(input: &Input) -> Result<C, Problem> {
    let Some(text) = input.text() else {
        return Err(input.expected(&alternatives::<C>()));
    };
    if let Some(value) = known(text) {
        return Ok(value);
    }
    let refused = C::REFUSED
        .iter()
        .find(|(word, _)| word.eq_ignore_ascii_case(text));
    Err(input.problem(match refused {
        Some((_, reason)) => (*reason).to_owned(),
        None => {
            let hint = hint(
                &text.to_ascii_lowercase(),
                C::WORDS.iter().map(|(word, _)| *word),
            );
            format!("expected {}, found {text:?}{hint}", alternatives::<C>())
        }
    }))
}
