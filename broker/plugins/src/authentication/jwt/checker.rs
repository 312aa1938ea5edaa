//! Decides on a client by its token.

use super::{
    claims::{self, Expectations},
    jwks::{PublishedKeys, Unverified},
    names,
    token::{Claims, Key},
};
use crate::authentication::granted_rules::{RuleReader, login_attributes};
use futures::future::BoxFuture;
use jsonwebtoken::{AlgorithmFamily, dangerous::insecure_decode};
use raftmq_config::Compatibility;
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_plugin_api::{
    AccessRules, Authenticator, Credentials, Decision, Denial, Grant, LoginKind, Name,
};
use raftmq_telemetry::log_limit::LogLimit;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

/// Characters of a token's claim or `kid` that the log quotes.
const QUOTED_CHARACTERS_MAX: usize = 200;

static REFUSALS: LogLimit = LogLimit::new(10);
static UNUSABLE_RULES: LogLimit = LogLimit::new(10);

/// The field of CONNECT that has the token.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Carrier {
    Username,
    Password,
}

pub(super) enum Keys {
    Fixed(Box<Key>),
    Published(Arc<PublishedKeys>),
}

pub(super) struct TokenChecker {
    pub keys: Keys,
    pub carrier: Carrier,
    pub expectations: Expectations,
    pub proved_names: Vec<Name>,
    pub disconnects_expired: bool,
    pub disconnects_publishers: bool,
    pub compatibility: Compatibility,
}

/// The authenticator that shards call.
pub(super) struct Verifier(pub Arc<TokenChecker>);

impl Authenticator for Verifier {
    fn decide(&self, credentials: Arc<Credentials>) -> BoxFuture<'static, Decision> {
        let checker = self.0.clone();
        Box::pin(async move { checker.decide(&credentials).await })
    }
}

impl TokenChecker {
    /// In RMQTT, no later rule can admit a named client without a token.
    fn requires_token(&self, kind: LoginKind) -> bool {
        self.compatibility == Compatibility::Rmqtt && kind == LoginKind::Named
    }

    async fn decide(&self, of: &Credentials) -> Decision {
        let token = match self.carrier {
            // This user name comes from the certificate and is not a token.
            Carrier::Username if of.login_kind == LoginKind::Certified => None,
            Carrier::Username => of.user_name.as_deref().map(str::as_bytes),
            Carrier::Password => of.password.as_deref(),
        };
        let Some(token) = token.filter(|token| !token.is_empty()) else {
            return match self.requires_token(of.login_kind) {
                true => Decision::Deny(Denial::NotAuthorized),
                false => Decision::Pass,
            };
        };
        let claims = match &self.keys {
            Keys::Fixed(key) => key.claims(token).ok_or(Denial::BadCredentials),
            Keys::Published(keys) => self.verify(keys, token, of).await,
        };
        let claims = match claims {
            Ok(claims) => claims,
            Err(denial) => return Decision::Deny(denial),
        };
        if let Some(name) = self.expectations.unmet(&claims, of, SystemTime::now()) {
            return Decision::Deny(log_refusal(of, &unmet(name, claims.get(name))));
        }
        match self.grant(&claims, of) {
            Ok(grant) => Decision::Admit(grant),
            Err(problem) => {
                if let Some(left_out) = UNUSABLE_RULES.admit(Instant::now()) {
                    let client_id = &of.client_id;
                    tracing::warn!(client_id, problem, left_out, "a token's acl cannot be kept");
                }
                Decision::Deny(Denial::NotAuthorized)
            }
        }
    }

    /// The claims of a token that one of the issuer's keys has signed.
    async fn verify(
        &self,
        keys: &PublishedKeys,
        token: &[u8],
        of: &Credentials,
    ) -> Result<Claims, Denial> {
        let refuse = |why: &str| log_refusal(of, why);
        // The unverified token serves only to refuse, so that expired and foreign tokens cause no fetch.
        let Ok(said) = insecure_decode::<Claims>(token) else {
            return Err(refuse("it is not a JSON Web Token with a known algorithm"));
        };
        if said.header.alg.family() == AlgorithmFamily::Hmac {
            return Err(refuse("it is signed with a shared secret"));
        }
        if let Some(name) = self.expectations.unmet(&said.claims, of, SystemTime::now()) {
            return Err(refuse(&unmet(name, said.claims.get(name))));
        }
        let claims = match keys.claims(&said.header, token) {
            Err(Unverified::UnknownKey) => keys.claims_after_fetch(&said.header, token).await,
            claims => claims,
        };
        claims.map_err(|unverified| {
            let kid = quoted(&Value::from(said.header.kid.clone()));
            match unverified {
                Unverified::Signature => refuse(&format!("its signature is not that of key {kid}")),
                Unverified::UnknownKey => refuse(&format!("jwks_url lists no key {kid}")),
                // The fetcher logs the outage. A line for each client would crowd out the other reasons.
                Unverified::Unavailable => Denial::Unavailable,
            }
        })
    }

    fn grant(&self, claims: &Claims, of: &Credentials) -> Result<Grant, String> {
        let acl = claims.get("acl").filter(|acl| !acl.is_null());
        let reader = RuleReader {
            unknown_fields: self.compatibility.into(),
            attributes: claims.get("client_attrs").unwrap_or(&Value::Null),
            common_name: &of.certificate.common_name,
            client_id: &of.client_id,
        };
        let rules = acl.map(|acl| reader.read(acl));
        let rules = rules.transpose()?;
        let superuser = claims.get("superuser") == Some(&Value::Bool(true));
        if !superuser && let Some(rules) = &rules {
            names::check_token(rules, &self.proved_names, of)?;
        }
        let rules = rules.map(|rules| AccessRules {
            rules,
            disconnects_publishers: self.disconnects_publishers,
            ..AccessRules::default()
        });
        let expiry = claims.get("exp").and_then(claims::time);
        let expiry = expiry.map(|expiry| expiry + claims::leeway(self.compatibility));
        Ok(Grant {
            superuser,
            rules: rules.map(Arc::new),
            until: expiry.filter(|_| self.disconnects_expired),
            attributes: login_attributes(reader.attributes),
            ..Grant::default()
        })
    }
}

/// Quotes only `iss` and `aud`, in which a wrong setting is hard to see. Other claims can be personal.
fn unmet(name: &str, claim: Option<&Value>) -> String {
    match (name, claim) {
        (_, None) => format!("it has no claim {name}"),
        ("exp", _) => "it has expired".to_owned(),
        ("nbf", _) => "it is not valid yet".to_owned(),
        ("iss", Some(claim)) => format!("validate_claims.iss does not allow {}", quoted(claim)),
        ("aud", Some(claim)) => format!(
            "validate_claims.aud does not allow {audience}. If this is the audience of the broker, write \
             validate_claims.aud = {audience}",
            audience = quoted(claim)
        ),
        _ => format!("validate_claims.{name} does not allow its claim"),
    }
}

fn quoted(value: &Value) -> String {
    let text = value.to_string();
    shortened(&text, Keep::Chars(QUOTED_CHARACTERS_MAX), "")
}

fn log_refusal(of: &Credentials, why: &str) -> Denial {
    if REFUSALS.admit(Instant::now()).is_some() {
        let client_id = &of.client_id;
        tracing::info!(client_id, why, "rmqtt-auth-jwt refuses a token");
    }
    Denial::BadCredentials
}
