//! Validates the claims of a token.

use raftmq_config::Compatibility;
use raftmq_plugin_api::{Credentials, Mistake, Name, placeholder};
use serde_json::{Map, Value};
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

/// How far the clock of the issuer may be ahead of ours.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(5);

/// How long after `exp`, and before `nbf`, RMQTT accepts a token.
const RMQTT_LEEWAY: Duration = Duration::from_secs(60);

/// How long a token is accepted after its `exp`.
pub(super) fn leeway(compatibility: Compatibility) -> Duration {
    match compatibility {
        Compatibility::Off => Duration::ZERO,
        Compatibility::Rmqtt => RMQTT_LEEWAY,
    }
}

/// `validate_claims`. In RMQTT, `exp = true` checks the claim only if it is present.
#[derive(Default)]
pub(super) struct Expectations {
    compatibility: Compatibility,
    expiry: Attention,
    not_before: Attention,
    /// Without an audience of the broker, a token for any audience is refused (RFC 7519 §4.1.3).
    refuses_audiences: bool,
    /// Required claims, each with its accepted values.
    values: Vec<(String, Vec<String>)>,
}

/// How a time claim is checked.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Attention {
    Ignored,
    /// Checked if present.
    #[default]
    WhenGiven,
    /// Must be present and valid.
    Required,
}

impl Expectations {
    /// Reads the settings.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn read(
        settings: &BTreeMap<String, toml::Value>,
        compatibility: Compatibility,
    ) -> Result<Expectations, Mistake> {
        let mut expectations = Expectations {
            compatibility,
            refuses_audiences: true,
            ..Expectations::default()
        };
        for (name, value) in settings {
            let wrong = |what: &str| Mistake::new(name, format!("it has to be {what}"));
            match name.as_str() {
                "exp" | "nbf" => {
                    let attention = match value.as_bool() {
                        Some(true) if compatibility == Compatibility::Rmqtt => Attention::WhenGiven,
                        Some(true) => Attention::Required,
                        Some(false) => Attention::Ignored,
                        None => return Err(wrong("true or false")),
                    };
                    if name == "exp" {
                        expectations.expiry = attention;
                    } else {
                        expectations.not_before = attention;
                    }
                }
                "aud" if value.as_bool() == Some(false) => {}
                _ => {
                    expectations.refuses_audiences &= name != "aud";
                    let values = texts_of_setting(value)
                        .ok_or_else(|| wrong("a text or a list of texts"))?;
                    expectations.values.push((name.clone(), values));
                }
            }
        }
        Ok(expectations)
    }

    /// Whether a client must send the name that a claim has. Two names without a separator can be split at will.
    pub fn proves(&self, name: Name) -> bool {
        let has_name = |value: &String| {
            let value = Name::ALL.iter().fold(value.clone(), |value, name| {
                value.replace(name.long_placeholder(), name.short_placeholder())
            });
            value.contains(name.short_placeholder())
                && !value.contains("%u%c")
                && !value.contains("%c%u")
        };
        let mut claims = self.values.iter();
        claims.any(|(_, accepted)| accepted.iter().all(has_name))
    }

    /// The name of the first claim that is missing or not as expected.
    pub fn unmet(
        &self,
        claims: &Map<String, Value>,
        of: &Credentials,
        now: SystemTime,
    ) -> Option<&str> {
        let leeway = leeway(self.compatibility);
        let expiry = |expiry: SystemTime| expiry.checked_add(leeway).is_some_and(|end| end > now);
        let not_before = |begin| begin <= now + CLOCK_AHEAD_MAX.max(leeway);
        let fixed = [
            ("exp", self.expiry.is_satisfied(claims.get("exp"), expiry)),
            (
                "nbf",
                self.not_before.is_satisfied(claims.get("nbf"), not_before),
            ),
            (
                "aud",
                !(self.refuses_audiences && claims.contains_key("aud")),
            ),
        ];
        let values = self.values.iter().map(|(name, expected)| {
            let claim = claims.get(name);
            (
                name.as_str(),
                claim.is_some_and(|claim| is_one_of(claim, expected, of)),
            )
        });
        let mut all = fixed.into_iter().chain(values);
        all.find(|(_, is_met)| !is_met).map(|(name, _)| name)
    }
}

impl Attention {
    fn is_satisfied(self, claim: Option<&Value>, rule: impl Fn(SystemTime) -> bool) -> bool {
        match (self, claim) {
            (Attention::Ignored, _) | (Attention::WhenGiven, None) => true,
            (Attention::Required, None) => false,
            (_, Some(claim)) => time(claim).is_some_and(rule),
        }
    }
}

/// A NumericDate (RFC 7519 §2): seconds since 1970.
pub(super) fn time(claim: &Value) -> Option<SystemTime> {
    let since = Duration::try_from_secs_f64(claim.as_f64()?).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(since)
}

fn texts_of_setting(value: &toml::Value) -> Option<Vec<String>> {
    match value {
        toml::Value::String(text) => Some(vec![text.clone()]),
        toml::Value::Array(list) => list
            .iter()
            .map(|value| value.as_str().map(str::to_owned))
            .collect(),
        _ => None,
    }
}

fn is_one_of(claim: &Value, expected: &[String], of: &Credentials) -> bool {
    let ip = of.peer.ip().to_canonical().to_string();
    let protocol = of.protocol_version.to_string();
    let user_name = of.user_name.as_deref();
    let values = [
        ("${clientid}", Some(&*of.client_id)),
        ("${username}", user_name),
        ("${ipaddr}", Some(&*ip)),
        ("${protocol}", Some(&*protocol)),
        ("%c", Some(&*of.client_id)),
        ("%u", user_name),
        ("%a", Some(&*ip)),
        ("%r", Some(&*protocol)),
    ];
    let said = texts(claim);
    expected
        .iter()
        .filter_map(|text| placeholder::filled(text, &values))
        .any(|text| said.contains(&text))
}

/// A claim as strings. A list, which `aud` may be, yields one string per element.
fn texts(claim: &Value) -> Vec<String> {
    match claim {
        Value::String(text) => vec![text.clone()],
        Value::Number(number) => vec![number.to_string()],
        Value::Bool(truth) => vec![truth.to_string()],
        Value::Array(list) => list
            .iter()
            .filter_map(|value| value.as_str().map(str::to_owned))
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authentication::jwt::tests::credentials;
    use serde_json::json;

    const NOW_SECONDS: u64 = 1_000_000;

    fn are_met(settings: &str, claims: &Value) -> bool {
        let settings = toml::from_str(settings).expect("TOML");
        let expectations =
            Expectations::read(&settings, Compatibility::Off).expect("good settings");
        let claims = claims.as_object().expect("an object");
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(NOW_SECONDS);
        let client = credentials(Some("user"), None);
        expectations.unmet(claims, &client, now).is_none()
    }

    #[test]
    fn a_token_counts_only_for_its_audience() {
        let billing = json!({"aud": "billing"});
        for settings in ["", "aud = false", "aud = 'mqtt'"] {
            assert!(!are_met(settings, &billing), "{settings}");
        }
        assert!(are_met("aud = 'billing'", &billing));
        assert!(are_met("", &json!({})) && are_met("aud = false", &json!({})));
    }

    #[test]
    fn an_expired_token_is_refused() {
        for settings in ["", "exp = true"] {
            assert!(are_met(settings, &json!({"exp": NOW_SECONDS + 1})));
            assert!(!are_met(settings, &json!({"exp": NOW_SECONDS})));
            assert!(!are_met(settings, &json!({"exp": "later"})));
            assert!(!are_met(settings, &json!({"exp": -1})));
        }
        assert!(are_met("exp = false", &json!({"exp": 1})));
    }

    #[test]
    fn a_token_is_refused_before_nbf() {
        for settings in ["", "nbf = true"] {
            assert!(are_met(settings, &json!({"nbf": NOW_SECONDS})));
            assert!(!are_met(settings, &json!({"nbf": NOW_SECONDS + 60})));
            assert!(!are_met(settings, &json!({"nbf": null})));
        }
        assert!(are_met("nbf = false", &json!({"nbf": NOW_SECONDS + 60})));
    }

    #[test]
    fn a_required_time_claim_must_be_present() {
        assert!(are_met("", &json!({})));
        assert!(!are_met("exp = true", &json!({})));
        assert!(!are_met("nbf = true", &json!({})));
    }

    #[test]
    fn claims_must_have_an_expected_value() {
        let settings = r#"iss = ["a", "b"]
            aud = "broker"
            level = "3""#;
        let good = json!({"iss": "b", "aud": ["other", "broker"], "level": 3});
        assert!(are_met(settings, &good));
        for name in ["iss", "aud", "level"] {
            let mut wrong = good.clone();
            wrong[name] = json!("x");
            assert!(!are_met(settings, &wrong), "{wrong}");
            let mut missing = good.clone();
            missing.as_object_mut().expect("an object").remove(name);
            assert!(!are_met(settings, &missing), "{missing}");
        }
    }

    #[test]
    fn placeholders_are_the_clients_own_values() {
        let settings = r#"sub = "%u/%c"
            clientid = "${clientid}"
            username = "${username}"
            ipaddr = "${ipaddr}"
            protocol = "${protocol}""#;
        let good = json!({"sub": "user/client", "clientid": "client", "username": "user",
            "ipaddr": "127.0.0.1", "protocol": 5});
        assert!(are_met(settings, &good));
        for name in ["sub", "clientid", "username", "ipaddr", "protocol"] {
            let mut wrong = good.clone();
            wrong[name] = json!("other");
            assert!(!are_met(settings, &wrong), "{wrong}");
        }
    }

    #[test]
    fn settings_of_the_wrong_type_are_reported() {
        for wrong in ["exp = 1", "iss = true", "aud = [1]"] {
            let settings = toml::from_str(wrong).expect("TOML");
            let problem = Expectations::read(&settings, Compatibility::Off)
                .err()
                .expect(wrong);
            let message = problem.render(wrong);
            assert!(message.contains(": it has to be "), "{message}");
        }
    }
}
