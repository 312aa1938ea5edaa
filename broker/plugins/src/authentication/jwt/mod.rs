//! `rmqtt-auth-jwt`: authenticates clients with a JSON Web Token (RFC 7519).
//!
//! The claims `superuser` and `acl` give the client's permissions, and `exp` their expiry. A client is refused if its
//! token has a wrong signature, has expired or lacks an expected claim. A client without a token is passed on; if it
//! has a user name, another login plugin must admit it. `names` keeps a token from the topics of other users.
//!
//! A signature check takes well under a millisecond, once per CONNECT, so it runs on the shard's thread. The key is
//! fixed, or one of those that the issuer publishes: see `jwks`.

mod checker;
mod claims;
mod jwks;
pub(crate) mod names;
#[cfg(test)]
mod test_keys;
#[cfg(test)]
mod tests;
mod token;

use crate::loader::http_client::shown_url;
use checker::{Carrier, Keys, TokenChecker, Verifier};
use claims::Expectations;
use jwks::{PublishedKeys, Source};
use parking_lot::Mutex;
use raftmq_config::{
    Compatibility,
    text_file::{self, Text},
};
use raftmq_plugin_api::{
    AccessDigest, Extensions, IgnoredSettings, Mistake, Name, Plugin, Prepared, TokenPolicy, file,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};
use token::Key;

/// The publicly known secret of the example file.
const EXAMPLE_SECRET: &str = "REPLACE-ME";
/// The secret of RMQTT's example file.
const SECRET_OF_RMQTT: &str = "rmqttsecret";

/// Parts of the issuers of Entra ID, in all its clouds.
const ENTRA_HOSTS: [&str; 5] = [
    "//login.microsoftonline.",
    "//login.partner.microsoftonline.",
    "//sts.windows.net",
    "//sts.chinacloudapi.cn",
    ".ciamlogin.com",
];
/// The claims that an application cannot get unless an administrator has chosen it.
const ENTRA_RESTRICTIONS: [&str; 4] = ["roles", "groups", "azp", "appid"];

pub(crate) struct AuthJwt {
    compatibility: Compatibility,
    /// The published keys that are in use. Dangling while there are none.
    active: Arc<Mutex<Weak<PublishedKeys>>>,
}

impl AuthJwt {
    pub fn new(compatibility: Compatibility) -> AuthJwt {
        AuthJwt {
            compatibility,
            active: Arc::default(),
        }
    }
}

const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &["priority"],
    instead: "plugins that know clients are asked in the order of their names",
}];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    from: Carrier,
    encrypt: Option<Encryption>,
    /// Accepts any type, so that a parse error cannot quote the secret.
    hmac_secret: Option<toml::Value>,
    hmac_base64: bool,
    public_key: Option<PathBuf>,
    jwks_url: Option<String>,
    jwks_refresh: String,
    tls_ca: Option<PathBuf>,
    disconnect_if_expiry: Option<bool>,
    disconnect_if_pub_rejected: bool,
    validate_claims: BTreeMap<String, toml::Value>,
}

impl Default for File {
    fn default() -> Self {
        Self {
            from: Carrier::Password,
            encrypt: None,
            hmac_secret: None,
            hmac_base64: false,
            public_key: None,
            jwks_url: None,
            jwks_refresh: "5m".into(),
            tls_ca: None,
            disconnect_if_expiry: None,
            disconnect_if_pub_rejected: true,
            validate_claims: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Encryption {
    HmacBased,
    PublicKey,
    Jwks,
}

impl File {
    /// `jwks_url` needs no `encrypt` beside it.
    fn encryption(&self) -> Encryption {
        self.encrypt.unwrap_or(match self.jwks_url {
            Some(_) => Encryption::Jwks,
            None => Encryption::HmacBased,
        })
    }

    /// `validate_claims.exp = false` accepts expired tokens, so it also keeps their connections.
    fn ignores_expiry(&self) -> bool {
        self.validate_claims.get("exp") == Some(&toml::Value::Boolean(false))
    }

    fn disconnects_expired(&self) -> bool {
        self.disconnect_if_expiry.unwrap_or(!self.ignores_expiry())
    }

    /// The keys, and the digest by which the doctor compares them between the nodes.
    fn keys(&self) -> Result<(Keys, AccessDigest), Mistake> {
        let (key, digest) = match self.encryption() {
            Encryption::HmacBased => self
                .hmac_key()
                .map_err(|problem| Mistake::new("hmac_secret", problem))?,
            Encryption::PublicKey => {
                let path = self.public_key.as_deref();
                let key = path.ok_or_else(|| "the path of a PEM file is missing".to_owned());
                key.and_then(public_key)
                    .map_err(|problem| Mistake::new("public_key", problem))?
            }
            Encryption::Jwks => {
                let keys = self.published_keys()?;
                let digest = AccessDigest::of(["jwks", keys.url().as_str()]);
                return Ok((Keys::Published(Arc::new(keys)), digest));
            }
        };
        Ok((Keys::Fixed(Box::new(key)), digest))
    }

    /// A provider signs the tokens of all its applications with the same keys, and Entra ID those of all its tenants.
    fn published_keys(&self) -> Result<PublishedKeys, Mistake> {
        let url = self.jwks_url.as_deref();
        let keys = PublishedKeys::new(&Source {
            url: url.ok_or_else(|| Mistake::new("jwks_url", "it is missing"))?,
            refresh: &self.jwks_refresh,
            tls_ca: self.tls_ca.as_deref(),
        })?;
        for (name, meaning) in [("iss", "issuer"), ("aud", "audience")] {
            if !self.validate_claims.contains_key(name) {
                let why = format!(
                    "it needs validate_claims.{name}, the {meaning} of the broker's tokens, because the same keys \
                     sign tokens for others"
                );
                return Err(Mistake::new("jwks_url", why));
            }
        }
        Ok(keys)
    }

    fn checker(
        &self,
        compatibility: Compatibility,
    ) -> Result<(TokenChecker, AccessDigest), Mistake> {
        let expectations = Expectations::read(&self.validate_claims, compatibility);
        let (keys, digest) = self.keys()?;
        let expectations = expectations.map_err(|mistake| mistake.within("validate_claims"))?;
        let is_proved = |name: &Name| {
            let is_token = *name == Name::User && matches!(self.from, Carrier::Username);
            is_token || expectations.proves(*name)
        };
        let checker = TokenChecker {
            keys,
            carrier: self.from,
            proved_names: Name::ALL.into_iter().filter(is_proved).collect(),
            expectations,
            disconnects_expired: self.disconnects_expired(),
            disconnects_publishers: self.disconnect_if_pub_rejected,
            compatibility,
        };
        Ok((checker, digest))
    }

    /// Lists the settings that RMQTT interprets differently.
    fn differences(&self, text: &str, compatibility: Compatibility) -> Vec<String> {
        let requires_expiry = self.validate_claims.get("exp") == Some(&toml::Value::Boolean(true));
        if compatibility == Compatibility::Rmqtt || !requires_expiry {
            return Vec::new();
        }
        let what = "a token without exp is refused, and each token from the second that exp names; RMQTT accepts tokens \
                    without exp, and expired ones for 60 more seconds";
        let difference = Mistake::new("exp", what).within("validate_claims");
        vec![difference.render(text)]
    }

    fn hmac_key(&self) -> Result<(Key, AccessDigest), String> {
        let secret = self.hmac_secret.as_ref().ok_or("it is missing")?;
        let secret = secret.as_str().ok_or("it has to be a text")?;
        match secret {
            "" => Err("it is empty".into()),
            EXAMPLE_SECRET => Err("it is still that of the example, which everybody knows".into()),
            _ if self.hmac_base64 => Ok((
                Key::hmac_base64(secret)?,
                AccessDigest::of(["base64", secret]),
            )),
            _ => Ok((Key::hmac(secret.as_bytes())?, AccessDigest::of([secret]))),
        }
    }

    /// The secret of RMQTT's example file only causes a warning, because existing tokens may be signed with it.
    fn remarks(&self, text: &str, keys: &Keys) -> Vec<String> {
        let secret = self.hmac_secret.as_ref().and_then(toml::Value::as_str);
        let why = "this is the secret of RMQTT's example file, so anybody can make tokens with it: choose another one";
        let remark = || Mistake::new("hmac_secret", why).render(text);
        let is_known = secret == Some(SECRET_OF_RMQTT);
        let remarks = is_known.then(remark).into_iter();
        let on_url = match keys {
            Keys::Published(keys) if keys.is_exposed() => {
                Some("without https, anybody on the way can replace the keys and log in")
            }
            Keys::Fixed(_) if self.jwks_url.is_some() => {
                Some("it has no effect unless encrypt is \"jwks\"")
            }
            _ => None,
        };
        let remarks = remarks.chain(on_url.map(|why| Mistake::new("jwks_url", why).render(text)));
        remarks.chain(self.unchecked_claim()).collect()
    }

    /// A missing check that lets strangers in. Only a warning, because existing tokens may not pass it.
    fn unchecked_claim(&self) -> Option<String> {
        // A placeholder accepts whatever the client says.
        let restricts = |name: &str| {
            let expected = self.validate_claims.get(name);
            expected.is_some_and(|it| !json!(it).to_string().contains(['%', '$']))
        };
        let issuers = self
            .validate_claims
            .get("iss")
            .map(|it| json!(it).to_string());
        let is_entra = issuers.is_some_and(|all| ENTRA_HOSTS.iter().any(|it| all.contains(it)));
        let why = "Entra ID gives every application of the tenant a token for this audience, so each of them can log \
                   in; set validate_claims.roles to an app role of the broker, or validate_claims.azp to the allowed \
                   applications";
        (is_entra && !ENTRA_RESTRICTIONS.into_iter().any(restricts)).then(|| why.to_owned())
    }

    fn shown(&self) -> Value {
        json!({
            "from": self.from,
            "encrypt": self.encryption(),
            "hmac_secret": self.hmac_secret.as_ref().map(|_| "hidden"),
            "hmac_base64": self.hmac_base64,
            "public_key": self.public_key,
            "jwks_url": self.jwks_url.as_deref().and_then(shown_url),
            "jwks_refresh": self.jwks_refresh,
            "tls_ca": self.tls_ca,
            "disconnect_if_expiry": self.disconnects_expired(),
            "disconnect_if_pub_rejected": self.disconnect_if_pub_rejected,
            "validate_claims": self.validate_claims,
        })
    }
}

/// Far more than a key with its comments.
const KEY_BYTES_MAX: u64 = 4 << 20;

fn public_key(path: &Path) -> Result<(Key, AccessDigest), String> {
    let shown = path.display();
    let bytes = text_file::raw(std::fs::File::open(path), KEY_BYTES_MAX);
    let bytes = bytes.map_err(|why| format!("{shown}: {why}"))?;
    // A comment may have any encoding. Invalid bytes within the key are no Base64, and so are refused.
    let pem = Text::decode(&bytes).content;
    let key = Key::public(&pem).map_err(|problem| format!("{shown}: {problem}"))?;
    raftmq_tls::note_only_first_section(path, pem.as_bytes());
    Ok((key, AccessDigest::of(pem.split_whitespace())))
}

struct PreparedJwt {
    checker: Arc<TokenChecker>,
    policy: TokenPolicy,
    digest: AccessDigest,
    active: Arc<Mutex<Weak<PublishedKeys>>>,
    config: Value,
    remarks: Vec<String>,
    differences: Vec<String>,
    unchecked_claim: Option<String>,
}

impl PreparedJwt {
    fn published_keys(&self) -> Option<&Arc<PublishedKeys>> {
        match &self.checker.keys {
            Keys::Published(keys) => Some(keys),
            Keys::Fixed(_) => None,
        }
    }
}

impl Plugin for AuthJwt {
    fn name(&self) -> &'static str {
        "rmqtt-auth-jwt"
    }

    fn description(&self) -> &'static str {
        "Authenticates clients by JSON Web Tokens, which can also contain access rules"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let mut settings: File = file::parse_without(&IGNORED, text)?;
        let differences = settings.differences(text, self.compatibility);
        if settings.encryption() == Encryption::Jwks {
            let expiry = settings.validate_claims.entry("exp".to_owned());
            expiry.or_insert(toml::Value::Boolean(true));
        }
        let checker = settings.checker(self.compatibility);
        let (checker, digest) = checker.map_err(|mistake| mistake.render(text))?;
        if let (Keys::Published(keys), Some(before)) = (&checker.keys, self.active.lock().upgrade())
        {
            keys.inherit(&before);
        }
        Ok(Box::new(PreparedJwt {
            policy: TokenPolicy {
                proved_names: checker.proved_names.clone(),
                is_audience_given: settings.validate_claims.contains_key("aud"),
                is_expiry_given: settings.disconnect_if_expiry.is_some()
                    || settings.ignores_expiry(),
            },
            remarks: settings.remarks(text, &checker.keys),
            checker: Arc::new(checker),
            digest,
            active: self.active.clone(),
            config: settings.shown(),
            unchecked_claim: settings.unchecked_claim(),
            differences,
        }))
    }
}

impl Prepared for PreparedJwt {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn attributes(&self) -> Value {
        let keys = self.published_keys();
        keys.map_or_else(|| json!({}), |keys| keys.attributes())
    }

    fn remarks(&self) -> Vec<String> {
        self.remarks.clone()
    }

    fn differences(&self) -> Vec<String> {
        self.differences.clone()
    }

    fn trouble(&self) -> Option<String> {
        let outage = self.published_keys().and_then(|keys| keys.trouble());
        outage.or_else(|| self.unchecked_claim.clone())
    }

    fn access_digest(&self) -> Option<AccessDigest> {
        Some(self.digest)
    }

    fn extend(&self, extensions: &mut Extensions) {
        let verifier = Verifier(self.checker.clone());
        extensions.authenticators.push(Arc::new(verifier));
        extensions.has_partial_grants = true;
        extensions.tokens = Some(self.policy.clone());
    }

    fn begin(&self) {
        let keys = self.published_keys().inspect(|keys| keys.start());
        *self.active.lock() = keys.map(Arc::downgrade).unwrap_or_default();
    }

    fn end(&self) {
        if let Some(keys) = self.published_keys() {
            keys.stop();
        }
        *self.active.lock() = Weak::new();
    }
}
