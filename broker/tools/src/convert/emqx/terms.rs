//! Reads the Erlang terms of `acl.conf`: atoms, small numbers, strings, binaries, lists and tuples.

/// The deepest nesting, which bounds the recursion. A rule with `'and'` in `'or'` has 8 levels.
const DEPTH_MAX: usize = 32;
/// The most terms in one rule, which bounds the memory. A list of 10,000 users has 30,000.
const TERMS_MAX: usize = 100_000;
/// The longest name or topic of MQTT.
const TEXT_BYTES_MAX: usize = 65_535;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Term {
    Atom(String),
    Number(u64),
    /// A string or a binary.
    Text(String),
    List(Vec<Term>),
    Tuple(Vec<Term>),
}

impl Term {
    /// `{tag, value}`.
    pub fn pair(tag: &str, value: Term) -> Term {
        Term::Tuple(vec![Term::Atom(tag.to_owned()), value])
    }

    pub fn atom(&self) -> Option<&str> {
        match self {
            Term::Atom(name) => Some(name),
            _ => None,
        }
    }

    /// The atom that begins a tuple, and the other elements.
    pub fn tagged(&self) -> Option<(&str, &[Term])> {
        match self {
            Term::Tuple(elements) => Some((elements.first()?.atom()?, &elements[1..])),
            _ => None,
        }
    }
}

/// The terms of a file, each with the line on which it begins. The first mistake ends them.
pub(super) struct Terms<'t> {
    rest: &'t str,
    line: usize,
    terms_left: usize,
}

impl Iterator for Terms<'_> {
    type Item = (usize, Result<Term, String>);

    fn next(&mut self) -> Option<Self::Item> {
        self.skip_blanks();
        if self.rest.is_empty() {
            return None;
        }
        let line = self.line;
        self.terms_left = TERMS_MAX;
        let term = self
            .term(DEPTH_MAX)
            .and_then(|term| self.require(".").map(|()| term));
        if term.is_err() {
            self.rest = "";
        }
        Some((line, term))
    }
}

impl<'t> Terms<'t> {
    pub fn new(text: &'t str) -> Self {
        Terms {
            rest: text,
            line: 1,
            terms_left: 0,
        }
    }

    fn take_run(&mut self, belongs: impl Fn(char) -> bool) -> &'t str {
        let end = self.rest.find(|letter| !belongs(letter));
        let (run, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        run
    }

    fn skip_blanks(&mut self) {
        loop {
            self.line += self.take_run(char::is_whitespace).matches('\n').count();
            if !self.rest.starts_with('%') {
                return;
            }
            self.take_run(|letter| letter != '\n');
        }
    }

    fn accept(&mut self, token: &str) -> bool {
        self.skip_blanks();
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        match self.accept(token) {
            true => Ok(()),
            false => Err(self.expected(&format!("'{token}'"))),
        }
    }

    fn expected(&self, what: &str) -> String {
        match self.rest.chars().next() {
            Some(found) => format!("expected {what} before {found:?} in line {}", self.line),
            None => format!("expected {what} before the end of the file"),
        }
    }

    fn term(&mut self, depth_left: usize) -> Result<Term, String> {
        if depth_left == 0 || self.terms_left == 0 {
            return Err(format!(
                "a rule can have {DEPTH_MAX} levels and {TERMS_MAX} terms"
            ));
        }
        self.terms_left -= 1;
        if self.accept("{") {
            self.elements("}", depth_left - 1).map(Term::Tuple)
        } else if self.accept("[") {
            self.elements("]", depth_left - 1).map(Term::List)
        } else if self.accept("<<") {
            self.binary().map(Term::Text)
        } else if self.accept("'") {
            self.quoted('\'', String::new()).map(Term::Atom)
        } else if self.rest.starts_with('"') {
            self.strings().map(Term::Text)
        } else if self
            .rest
            .starts_with(|letter: char| letter.is_ascii_lowercase())
        {
            let name =
                self.take_run(|letter| letter.is_ascii_alphanumeric() || "_@".contains(letter));
            Ok(Term::Atom(name.to_owned()))
        } else {
            let number = self.take_run(|letter| letter.is_ascii_digit()).parse();
            number
                .map(Term::Number)
                .map_err(|_| self.expected("a word, a string, a list or a tuple"))
        }
    }

    fn elements(&mut self, end: &str, depth_left: usize) -> Result<Vec<Term>, String> {
        let mut elements = Vec::new();
        while !self.accept(end) {
            if !elements.is_empty() && !self.accept(",") {
                return Err(self.expected(&format!("',' or '{end}'")));
            }
            elements.push(self.term(depth_left)?);
        }
        Ok(elements)
    }

    fn binary(&mut self) -> Result<String, String> {
        let text = self.strings()?;
        if self.accept("/") {
            self.require("utf8")?;
        } else if !text.is_ascii() {
            return Err(
                "Erlang garbles this binary, because it is not ASCII: write <<\"...\"/utf8>>"
                    .to_owned(),
            );
        }
        self.require(">>").map(|()| text)
    }

    /// Adjacent strings are one.
    fn strings(&mut self) -> Result<String, String> {
        let mut text = String::new();
        while self.accept("\"") {
            text = self.quoted('"', text)?;
        }
        Ok(text)
    }

    /// Appends the characters before the closing quote to `text`.
    fn quoted(&mut self, quote: char, mut text: String) -> Result<String, String> {
        let mut letters = self.rest.chars();
        while text.len() <= TEXT_BYTES_MAX {
            match letters.next() {
                None | Some('\n') => {
                    return Err(format!(
                        "a closing {quote} is missing in line {}",
                        self.line
                    ));
                }
                Some(char::REPLACEMENT_CHARACTER) => {
                    return Err("a string is not UTF-8: save the file as UTF-8".to_owned());
                }
                Some('\\') => text.push(escaped(letters.next())?),
                Some(letter) if letter != quote => text.push(letter),
                Some(_) => {
                    self.rest = letters.as_str();
                    return Ok(text);
                }
            }
        }
        Err(format!("a string can have {TEXT_BYTES_MAX} bytes"))
    }
}

/// In Erlang, `\d` is DEL and `\w` is `w`. The author of such a rule meant a regular expression, and EMQX never applied it.
fn escaped(letter: Option<char>) -> Result<char, &'static str> {
    match letter {
        Some(letter) if letter.is_ascii_punctuation() && letter != '^' => Ok(letter),
        _ => Err(
            "Erlang takes this backslash for itself: double it in a regular expression, or write the plain character",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    fn any_term() -> impl Strategy<Value = Term> {
        let leaf = prop_oneof![
            "[a-z][a-z_@0-9]{0,3}|[ -~]{0,4}".prop_map(Term::Atom),
            any::<u64>().prop_map(Term::Number),
            r#"[a%"'\\.,{}<> ä€]{0,8}"#.prop_map(Term::Text),
        ];
        leaf.prop_recursive(5, 40, 4, |inner| {
            prop_oneof![
                vec(inner.clone(), 0..4).prop_map(Term::List),
                vec(inner, 0..4).prop_map(Term::Tuple)
            ]
        })
    }

    fn written(term: &Term, blank: &str) -> String {
        let joined = |all: &[Term]| {
            Vec::from_iter(all.iter().map(|term| written(term, blank))).join(&format!(",{blank}"))
        };
        let text = match term {
            Term::Atom(name)
                if !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase()) =>
            {
                name.clone()
            }
            Term::Atom(name) => format!("'{}'", name.escape_default()),
            Term::Number(number) => number.to_string(),
            Term::Text(text) if text.len() > 5 => format!("<<{text:?}/utf8{blank}>>"),
            Term::Text(text) => format!("{text:?}{blank} \"\""),
            Term::List(all) => format!("[{blank}{}]", joined(all)),
            Term::Tuple(all) => format!("{{{blank}{}}}", joined(all)),
        };
        text + blank
    }

    proptest! {
        #[test]
        fn terms_are_read_back_with_their_lines(terms in vec(any_term(), 0..4), blank in "( |\t|\r\n|%[ -~]{0,5}\n){0,2}") {
            let mut text = blank.clone();
            let mut expected = Vec::new();
            for term in terms {
                expected.push((text.matches('\n').count() + 1, Ok(term.clone())));
                text += &format!("{}. {blank}", written(&term, &blank));
            }
            prop_assert_eq!(Vec::from_iter(Terms::new(&text)), expected);
        }

        #[test]
        fn a_cut_term_is_a_mistake(term in any_term()) {
            let text = written(&term, "") + ".";
            for (end, _) in text.char_indices().skip(1) {
                let read = Vec::from_iter(Terms::new(&text[..end]));
                prop_assert!(matches!(read[..], [(1, Err(_))]), "{}", &text[..end]);
            }
        }

        #[test]
        fn any_text_ends_at_its_first_mistake(text in r#"([\[\]{},."'%\\\n/a1ä ]|<<|>>|a\.){0,30}"#) {
            let read = Vec::from_iter(Terms::new(&text));
            prop_assert!(read.iter().rev().skip(1).all(|(_, term)| term.is_ok()));
            prop_assert!(read.iter().all(|(line, _)| *line <= text.lines().count()));
        }
    }

    #[test]
    fn each_limit_is_exact() {
        let is_read = |text: String| Terms::new(&text).all(|(_, term)| term.is_ok());
        for excess in [0, 1, 100_000] {
            let depth = DEPTH_MAX + excess;
            assert_eq!(
                is_read("[".repeat(depth) + &"]".repeat(depth) + "."),
                excess == 0
            );
            assert_eq!(
                is_read(format!("[{}a].", "a,".repeat(TERMS_MAX - 2 + excess))),
                excess == 0
            );
            assert_eq!(
                is_read(format!("\"{}\".", "a".repeat(TEXT_BYTES_MAX + excess))),
                excess == 0
            );
        }
    }
}
