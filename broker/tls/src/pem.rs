//! Splits a PEM file (RFC 7468) into its sections, and accounts for all the rest.
//!
//! It reads what joining files and pasting text leave behind: marks that share a line, byte order marks, indentation,
//! and a part in UTF-16. It does not read a section with other text before its mark, because a comment sign there may
//! withdraw the trust in it.

use rustls::pki_types::pem::{PemObject, SectionKind};

/// More than the longest name of a section that OpenSSL writes.
const LABEL_BYTES_MAX: usize = 40;
/// A line of this length with nothing but base64 is no comment. Writers wrap at 64 or 76.
const BODY_LINE_BYTES_MIN: usize = 60;

/// A section, or the remains of one.
#[derive(Debug)]
pub(crate) struct Section {
    /// Its first line, from 1.
    pub line: usize,
    /// Empty if it has none in the form of RFC 7468 §3. Other text may be secret or unsafe to log.
    pub label: String,
    /// Whether its first mark is alone on its line, exactly as the standard writes it.
    pub is_regular: bool,
    body: String,
    flaw: Option<Flaw>,
}

/// Why a section has no content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Flaw {
    #[error("a section of the PEM file has no end")]
    NoEnd,
    #[error("a section of the PEM file has no beginning")]
    NoBeginning,
    #[error("a section of the PEM file has other text before its BEGIN mark")]
    AfterText,
    #[error("a section of the PEM file is not base64")]
    NoBase64,
    #[error("a part of the PEM file is binary")]
    Binary,
}

impl Section {
    fn remains(line: usize, flaw: Flaw) -> Self {
        Self {
            line,
            label: String::new(),
            is_regular: false,
            body: String::new(),
            flaw: Some(flaw),
        }
    }

    /// The decoded content.
    pub fn der(&self) -> Result<Vec<u8>, Flaw> {
        if let Some(flaw) = self.flaw {
            return Err(flaw);
        }
        // Under this label, the library decodes in constant time.
        let body = &self.body;
        let plain = format!("-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----\n");
        let decoded = <(SectionKind, Vec<u8>)>::from_pem_slice(plain.as_bytes());
        decoded.map(|(_, der)| der).map_err(|_| Flaw::NoBase64)
    }
}

/// A BEGIN or END mark within a line.
struct Mark<'l> {
    before: &'l str,
    begins: bool,
    label: &'l str,
    /// Without the closing dashes, unless a joined mark shares them.
    after: &'l str,
}

impl<'l> Mark<'l> {
    fn first_in(text: &'l str) -> Option<Self> {
        let find = |word: &'static str| Some((text.find(word)?, word));
        let (at, word) = ["--BEGIN ", "--END "].into_iter().filter_map(find).min()?;
        let rest = &text[at + word.len()..];
        let (label, after) = rest.split_at(rest.find('-').unwrap_or(rest.len()));
        let bare = after.trim_start_matches('-');
        let is_shared = bare.starts_with("BEGIN ") || bare.starts_with("END ");
        Some(Self {
            before: text[..at].trim_end_matches('-'),
            begins: word == "--BEGIN ",
            label: label.trim(),
            after: if is_shared { after } else { bare },
        })
    }

    fn loggable_label(&self) -> String {
        let is_known = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || " .#".contains(c);
        if self.label.len() <= LABEL_BYTES_MAX && self.label.chars().all(is_known) {
            self.label.to_owned()
        } else {
            String::new()
        }
    }
}

/// White space, or a byte order mark. That of UTF-16 is decoded as replacement characters.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{FEFF}' | '\u{200B}' | char::REPLACEMENT_CHARACTER)
}

fn looks_like_body(text: &str) -> bool {
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "+/=".contains(c);
    text.len() >= BODY_LINE_BYTES_MIN
        && text.chars().all(is_base64)
        && !text.chars().all(|c| c.is_ascii_hexdigit() || c == '=')
}

#[derive(Default)]
struct Scanner {
    done: Vec<Section>,
    open: Option<Section>,
}

impl Scanner {
    fn text(&mut self, line: usize, text: &str) {
        if let Some(open) = &mut self.open {
            open.body.extend(text.chars().filter(|c| !is_blank(*c)));
        } else if looks_like_body(text.trim_matches(is_blank)) {
            self.open = Some(Section::remains(line, Flaw::NoBeginning));
        } else if text.contains(|c: char| c.is_ascii_control() && !c.is_whitespace()) {
            self.open = Some(Section::remains(line, Flaw::Binary));
        }
    }

    fn mark(&mut self, line: usize, whole_line: &str, mark: &Mark<'_>) {
        if !mark.begins {
            self.text(line, mark.before);
            let ended = self.open.take();
            let remains = || Section::remains(line, Flaw::NoBeginning);
            self.done.push(ended.unwrap_or_else(remains));
            return;
        }
        self.close();
        let is_after_text = !mark.before.chars().all(is_blank);
        self.open = Some(Section {
            line,
            label: mark.loggable_label(),
            is_regular: whole_line.trim_end() == format!("-----BEGIN {}-----", mark.label),
            body: String::new(),
            flaw: is_after_text.then_some(Flaw::AfterText),
        });
    }

    /// Ends a section that has had no END mark.
    fn close(&mut self) {
        if let Some(mut open) = self.open.take() {
            open.flaw.get_or_insert(Flaw::NoEnd);
            self.done.push(open);
        }
    }
}

/// All sections in their order. Only comments are left out.
pub(crate) fn sections(bytes: &[u8]) -> Vec<Section> {
    // Without its zeros, ASCII in UTF-16 is ASCII.
    let text = String::from_utf8_lossy(bytes).replace('\0', "");
    let mut scanner = Scanner::default();
    let lines = text.split('\n').enumerate();
    let lines = lines.flat_map(|(at, line)| line.split('\r').map(move |part| (at + 1, part)));
    for (number, line) in lines {
        let mut rest = line;
        while let Some(mark) = Mark::first_in(rest) {
            scanner.mark(number, line, &mark);
            rest = mark.after;
        }
        scanner.text(number, rest);
    }
    scanner.close();
    scanner.done
}
