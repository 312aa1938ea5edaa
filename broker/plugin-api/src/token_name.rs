//! User names that are JSON Web Tokens. Only login plugins see such a name. All other parts get its stand-in, so that no
//! message, event, log line or list can give the token away.

use crate::{Extensions, secret::sha256};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

/// The part of the SHA-256 digest that a stand-in has.
const DIGEST_BYTES: usize = 16;
/// `{"alg":"HS256"}` in Base64. No signed token has a shorter header.
const HEADER_CHARACTERS_MIN: usize = 20;

/// Whether the name has the form of a signed or encrypted token. It need not be valid here: another service may take it.
pub fn is_token(user_name: &str) -> bool {
    let token = user_name.strip_prefix("Bearer ").unwrap_or(user_name);
    token.split_once('.').is_some_and(|(header, rest)| {
        header.len() >= HEADER_CHARACTERS_MIN
            && rest.contains('.')
            && URL_SAFE_NO_PAD
                .decode(header.trim_end_matches('='))
                .is_ok_and(|json| {
                    let json = json.trim_ascii();
                    json.starts_with(b"{") && json.ends_with(b"}")
                })
    })
}

/// `token-` and a digest, if the name is a token. Equal tokens remain one user.
pub fn stand_in(user_name: &str) -> Option<String> {
    let digest = is_token(user_name).then(|| sha256(user_name.as_bytes()))?;
    let start = u128::from_be_bytes(*digest.first_chunk::<DIGEST_BYTES>()?);
    Some(format!("token-{start:032x}"))
}

impl Extensions {
    /// The [`stand_in`] of a token, if a login plugin takes tokens.
    pub fn stand_in(&self, user_name: &str) -> Option<String> {
        let takes_tokens = self
            .authenticators
            .iter()
            .any(|plugin| plugin.takes_tokens());
        takes_tokens.then(|| stand_in(user_name))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_token_has_a_stand_in_and_each_has_its_own() {
        let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256"}"#);
        let [one, other] = ["a", "b"]
            .map(|signature| stand_in(&format!("{header}.e30.{signature}")).expect("a token"));
        assert_ne!(one, other);
        for name in [
            "ann",
            "a.b.c",
            "temperature-sensor-hall7.example.org",
            &header,
            &one,
        ] {
            assert_eq!(stand_in(name), None, "{name}");
        }
    }
}
