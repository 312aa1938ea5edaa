//! Hides JSON Web Tokens that clients send as their names.
//!
//! Inside the node a name stays as it was sent, so rules, sessions and bans match it. From there it can get into client
//! identifiers, topics and sentences. So the text for other clients, for the log and for restricted API tokens is
//! searched as a whole.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use raftmq_access::sha256;
use std::{borrow::Cow, ops::Range, sync::LazyLock};

/// The start of each stand-in.
const PREFIX: &str = "token-";
/// The part of the SHA-256 digest that a stand-in has.
const DIGEST_BYTES: usize = 16;
/// `{"alg":"HS256"}` in Base64. No signed token has a shorter header.
const HEADER_CHARACTERS_MIN: usize = 20;
/// The places in one word at which a header is tried, as in `device-eyJ…`. The limit keeps the search linear.
const STARTS_MAX: usize = 8;

static SEAL: LazyLock<Option<LessSafeKey>> = LazyLock::new(|| {
    let key = UnboundKey::new(&AES_256_GCM, &rand::random::<[u8; 32]>());
    key.ok().map(LessSafeKey::new)
});

fn is_base64(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '=')
}

/// Where the header of a token begins, if the text ends with one.
fn header_start(text: &str) -> Option<usize> {
    let word = text.trim_end_matches(is_base64).len();
    let last = text.len().checked_sub(HEADER_CHARACTERS_MIN)?;
    // A brace before a quote or white space.
    let may_begin = |at: &usize| matches!(text.as_bytes()[*at..], [b'e', b'y' | b'w', ..]);
    (word..=last).filter(may_begin).take(STARTS_MAX).find(|at| {
        let json = URL_SAFE_NO_PAD.decode(text[*at..].trim_end_matches('='));
        json.is_ok_and(|json| json.trim_ascii().ends_with(b"}") && str::from_utf8(&json).is_ok())
    })
}

/// The first signed or encrypted token, and where its secret part begins. It need not be valid here: another service
/// may take it.
fn first_token(text: &str) -> Option<(Range<usize>, usize)> {
    text.match_indices('.').find_map(|(dot, _)| {
        let start = header_start(&text[..dot])?;
        let secret = text[dot + 1..]
            .trim_start_matches(is_base64)
            .strip_prefix('.')?;
        let behind = secret.trim_start_matches(|it| is_base64(it) || it == '.');
        let end = text[..text.len() - behind.len()]
            .trim_end_matches('.')
            .len();
        Some((start..end, text.len() - secret.len()))
    })
}

/// Whether the text has a token, or the start of one up to its signature.
pub fn has_token(text: &str) -> bool {
    first_token(text).is_some()
}

/// The text with `token-` and a digest in the place of each token. Equal tokens get equal stand-ins.
pub fn hidden(text: &str) -> Cow<'_, str> {
    let mut shown = String::new();
    let mut rest = text;
    while let Some((token, _)) = first_token(rest) {
        shown.extend([&rest[..token.start], PREFIX]);
        let digest = sha256(&rest.as_bytes()[token.clone()]);
        shown.extend(
            digest[..DIGEST_BYTES]
                .iter()
                .map(|byte| format!("{byte:02x}")),
        );
        rest = &rest[token.end..];
    }
    match shown.is_empty() {
        true => Cow::Borrowed(text),
        false => Cow::Owned(shown + rest),
    }
}

/// The start of the text, within this size. A cut token could not be recognised later, so a longer text is [`hidden`] first.
pub fn cut(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return Cow::Borrowed(text);
    }
    let shown = hidden(text);
    Cow::Owned(shown[..shown.floor_char_boundary(bytes_max)].to_owned())
}

/// Whether `wanted` is the name, or its [`hidden`] form.
pub fn is_named(name: &str, wanted: &str) -> bool {
    name == wanted || wanted.contains(PREFIX) && hidden(name) == wanted
}

/// Whether the name contains `part`. A piece of a signature matches nothing, or repeated searches would spell it out.
pub fn has_part(name: &str, part: &str) -> bool {
    name.contains(part)
        && first_token(name).is_none_or(|(token, secret)| {
            name[..secret].contains(part) || part.contains(&name[token])
        })
}

/// Encrypts bytes with a token that a caller must hand back, but may not read. Only this process can [`unseal`] them.
pub fn seal(mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    let nonce: [u8; NONCE_LEN] = rand::random();
    SEAL.as_ref()?
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut bytes,
        )
        .ok()?;
    bytes.extend(nonce);
    Some(bytes)
}

/// `None`: the bytes are no result of [`seal`].
pub fn unseal(sealed: &[u8]) -> Option<Vec<u8>> {
    let (encrypted, nonce) = sealed.split_last_chunk::<NONCE_LEN>()?;
    let mut bytes = encrypted.to_vec();
    let plain = SEAL.as_ref()?.open_in_place(
        Nonce::assume_unique_for_key(*nonce),
        Aad::empty(),
        &mut bytes,
    );
    plain.ok().map(|plain| plain.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "eyJhbGciOiJIUzI1NiJ9.e30.secret";

    #[test]
    fn a_token_is_hidden_before_it_is_cut() {
        let name = format!("eyJhbGciOiJIUzI1NiJ9.{}.c2lnbmF0dXJl", "e30".repeat(30));
        for bytes_max in 40..name.len() {
            assert_eq!(cut(&name, bytes_max), hidden(&name));
        }
        assert_eq!(cut(&name, name.len()), name);
        assert_eq!(cut("küche", 2), "k");
    }

    #[test]
    fn a_token_has_one_stand_in_wherever_it_stands() {
        let name = hidden(TOKEN);
        assert!(name.starts_with(PREFIX) && is_named(TOKEN, &name));
        assert_ne!(name, hidden(&format!("{TOKEN}2")));
        for text in [
            "Bearer @",
            "ä/@/ö",
            "key-@",
            "a.@",
            "user=@ and \"@\"",
            "It is @.",
        ] {
            assert_eq!(hidden(&text.replace('@', TOKEN)), text.replace('@', &name));
        }
        for text in [
            "",
            "a.b.c",
            "keystone-sensor-of-hall7.example.org",
            &TOKEN[..24],
            &name,
        ] {
            assert_eq!(hidden(text), text);
        }
    }

    #[test]
    fn a_search_finds_a_whole_token_but_no_piece_of_its_signature() {
        for (part, is_found) in [
            (TOKEN, true),
            ("e30.", true),
            ("e30.s", false),
            ("cret", false),
        ] {
            assert_eq!(has_part(TOKEN, part), is_found, "{part}");
        }
    }
}
