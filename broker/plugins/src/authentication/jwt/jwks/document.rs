//! Reads a JSON Web Key Set (RFC 7517), and finds the key of a token in it.

use crate::authentication::jwt::token::Key;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey, Header};
use serde::Deserialize;
use serde_json::Value;

/// The keys of a set that verify signatures.
#[derive(Default)]
pub(super) struct KeySet(Vec<(Option<String>, Key)>);

/// The members of a key that matter here.
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<Algorithm>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Skips keys that are for encryption, secret, malformed or of an unknown type (RFC 7517 §5).
    ///
    /// # Errors
    /// The document is not a key set.
    pub fn read(document: &[u8]) -> Result<KeySet, &'static str> {
        let document: Value =
            serde_json::from_slice(document).map_err(|_| "its answer is not JSON")?;
        if document["jwks_uri"].is_string() {
            return Err(
                "its answer is an OpenID configuration; set jwks_url to the jwks_uri in it",
            );
        }
        let keys = document["keys"].as_array();
        let keys = keys.ok_or("its answer has no list \"keys\"")?.iter();
        let keys = keys.filter_map(|key| Jwk::deserialize(key).ok());
        let keys = keys.filter_map(|jwk| Some((jwk.kid.clone(), jwk.key()?)));
        Ok(KeySet(keys.collect()))
    }

    /// The key that a token's header names. A token needs no `kid` while the set has only one key.
    pub fn find(&self, header: &Header) -> Option<&Key> {
        if let ([(_, only)], None) = (self.0.as_slice(), &header.kid) {
            return Some(only);
        }
        // Keys of different types may share an identifier (RFC 7517 §4.5).
        let named = self
            .0
            .iter()
            .filter(|(id, _)| id.is_some() && *id == header.kid);
        named
            .map(|(_, key)| key)
            .min_by_key(|key| !key.allows(header.alg))
    }

    /// The `kid` of each key.
    pub fn ids(&self) -> Vec<&str> {
        let ids = self
            .0
            .iter()
            .map(|(id, _)| id.as_deref().unwrap_or_default());
        ids.collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A number as RFC 7518 §6.3.1.1 has it. Providers also publish a leading zero byte, padding, or the standard alphabet.
fn shortest(number: &Option<String>) -> Option<String> {
    let text = number.as_ref()?.replace('+', "-").replace('/', "_");
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    let first = bytes.iter().position(|byte| *byte != 0)?;
    Some(URL_SAFE_NO_PAD.encode(&bytes[first..]))
}

impl Jwk {
    /// The key's type determines its algorithms, and `alg` narrows them to one. Entra ID gives no `alg`.
    fn key(&self) -> Option<Key> {
        use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
        let verifies = |operations: &Vec<String>| operations.iter().any(|name| name == "verify");
        let is_for_signatures = self.purpose.as_deref().is_none_or(|name| name == "sig")
            && self.key_ops.as_ref().is_none_or(verifies);
        let (x, y) = (self.x.as_deref(), self.y.as_deref());
        let (key, mut algorithms) = match (self.kty.as_str(), self.crv.as_deref()) {
            ("RSA", _) => (
                DecodingKey::from_rsa_components(&shortest(&self.n)?, &shortest(&self.e)?),
                vec![RS256, RS384, RS512, PS256, PS384, PS512],
            ),
            ("EC", Some("P-256")) => (DecodingKey::from_ec_components(x?, y?), vec![ES256]),
            ("EC", Some("P-384")) => (DecodingKey::from_ec_components(x?, y?), vec![ES384]),
            ("OKP", Some("Ed25519")) => (DecodingKey::from_ed_components(x?), vec![EdDSA]),
            _ => return None,
        };
        algorithms.retain(|algorithm| self.alg.is_none_or(|only| only == *algorithm));
        let key = key
            .ok()
            .filter(|_| is_for_signatures && !algorithms.is_empty())?;
        Some(Key::new(key, &algorithms))
    }
}
