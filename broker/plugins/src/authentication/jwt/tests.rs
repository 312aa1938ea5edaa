//! Tests of the plugin with a fixed key.

use super::*;
use jsonwebtoken::{EncodingKey, Header, encode};
use raftmq_plugin_api::{
    Access, Credentials, Decision, Denial, Grant, LoginKind, Principal, Verdict,
};
use std::time::{Duration, SystemTime};

pub(crate) fn credentials(user_name: Option<&str>, password: Option<&str>) -> Credentials {
    Credentials {
        listener: "mqtt".into(),
        client_id: "client".into(),
        user_name: user_name.map(Into::into),
        password: password.map(Into::into),
        login_kind: LoginKind::new(false, user_name),
        peer: ([127, 0, 0, 1], 1).into(),
        protocol_version: 5,
        certificate: Default::default(),
    }
}

fn token(claims: &Value) -> String {
    let key = EncodingKey::from_secret(b"secret").expect("a key");
    encode(&Header::default(), claims, &key).expect("a token")
}

fn own() -> AuthJwt {
    AuthJwt::new(Compatibility::Off)
}

fn rmqtt_mode() -> AuthJwt {
    AuthJwt::new(Compatibility::Rmqtt)
}

async fn decide(settings: &str, credentials: Credentials) -> Decision {
    decide_by(&own(), settings, credentials).await
}

async fn decide_by(plugin: &AuthJwt, settings: &str, credentials: Credentials) -> Decision {
    let text = format!("hmac_secret = 'secret'\n{settings}");
    let prepared = plugin.prepare(&text).expect("good settings");
    let mut extensions = Extensions::default();
    prepared.extend(&mut extensions);
    raftmq_plugin_api::decide(&extensions.authenticators, credentials).await
}

async fn granted(settings: &str, claims: &Value) -> Grant {
    match decide(settings, credentials(None, Some(&token(claims)))).await {
        Decision::Admit(grant) => grant,
        _ => panic!("not admitted: {claims}"),
    }
}

async fn denied(settings: &str, claims: &Value) -> Denial {
    match decide(settings, credentials(None, Some(&token(claims)))).await {
        Decision::Deny(denial) => denial,
        _ => panic!("not denied: {claims}"),
    }
}

#[tokio::test]
async fn the_token_is_read_from_the_configured_field() {
    let token = token(&json!({}));
    let in_password = credentials(Some("user"), Some(&token));
    let in_user_name = credentials(Some(&token), None);
    for (settings, credentials) in [
        ("", in_password.clone()),
        ("from = 'password'", in_password),
        ("from = 'username'", in_user_name),
    ] {
        let decision = decide(settings, credentials).await;
        assert!(matches!(decision, Decision::Admit(_)), "{settings}");
    }
}

#[tokio::test]
async fn a_client_without_a_token_is_passed_on() {
    for password in [None, Some("")] {
        let decision = decide("", credentials(Some("user"), password)).await;
        assert!(matches!(decision, Decision::Pass));
    }
}

#[tokio::test]
async fn a_user_name_from_a_certificate_is_not_a_token() {
    let certified = Credentials {
        login_kind: LoginKind::Certified,
        ..credentials(Some("boiler"), None)
    };
    let decision = decide("from = 'username'", certified).await;
    assert!(matches!(decision, Decision::Pass));
}

#[tokio::test]
async fn in_rmqtt_mode_a_user_without_a_token_is_refused_and_exp_is_optional() {
    let admits = async |plugin: &AuthJwt, claims: Value| {
        let credentials = credentials(None, Some(&token(&claims)));
        let decision = decide_by(plugin, "validate_claims.exp = true", credentials).await;
        matches!(decision, Decision::Admit(_))
    };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.expect("a clock").as_secs();
    for (claims, by_own, rmqtt) in [
        (json!({}), false, true),
        (json!({"exp": now + 60}), true, true),
        (json!({"exp": now - 20}), false, true),
        (json!({"exp": now - 100}), false, false),
    ] {
        assert_eq!(admits(&own(), claims.clone()).await, by_own, "{claims}");
        assert_eq!(
            admits(&rmqtt_mode(), claims.clone()).await,
            rmqtt,
            "{claims}"
        );
    }
    let named = decide_by(&rmqtt_mode(), "", credentials(Some("admin"), None)).await;
    assert!(matches!(named, Decision::Deny(Denial::NotAuthorized)));
    let anonymous = decide_by(&rmqtt_mode(), "", credentials(None, None)).await;
    assert!(matches!(anonymous, Decision::Pass));
}

#[test]
fn differences_from_rmqtt_are_reported() {
    let text = "hmac_secret = 'x'\nvalidate_claims.exp = true";
    let differences = own().prepare(text).expect("good settings").differences();
    assert_eq!(differences.len(), 1);
    assert!(differences[0].starts_with("line 2: validate_claims.exp: "));
    let same = rmqtt_mode().prepare(text).expect("good settings");
    assert_eq!(same.differences(), [""; 0]);
    let unset = own().prepare("hmac_secret = 'x'").expect("good settings");
    assert_eq!(unset.differences(), [""; 0]);
}

#[tokio::test]
async fn a_client_with_an_invalid_token_is_refused() {
    let decision = decide("", credentials(None, Some("password"))).await;
    assert!(matches!(decision, Decision::Deny(Denial::BadCredentials)));
    let denial = denied("", &json!({"exp": 1})).await;
    assert_eq!(denial, Denial::BadCredentials);
    let denial = denied("validate_claims.sub = '%c'", &json!({"sub": "x"})).await;
    assert_eq!(denial, Denial::BadCredentials);
}

#[tokio::test]
async fn only_the_boolean_true_makes_a_superuser() {
    for (claim, expected) in [
        (json!(true), true),
        (json!(false), false),
        (json!("true"), false),
        (json!(1), false),
    ] {
        let grant = granted("", &json!({ "superuser": claim })).await;
        assert_eq!(grant.superuser, expected, "{claim}");
    }
    assert!(!granted("", &json!({})).await.superuser);
}

#[tokio::test]
async fn access_rules_come_with_the_token() {
    let acl = json!([{"permission": "deny", "action": "publish", "topic": "a"}]);
    let grant = granted("", &json!({ "acl": acl })).await;
    let rules = grant.rules.expect("rules");
    assert!(rules.disconnects_publishers);
    let who = Principal {
        listener: "mqtt",
        client_id: "client",
        user_name: None,
        password: None,
        ip: [127, 0, 0, 1].into(),
        protocol_version: None,
    };
    assert_eq!(rules.verdict(&who, Access::Publish("a")), Verdict::Denied);
    let lenient = "disconnect_if_pub_rejected = false";
    let grant = granted(lenient, &json!({ "acl": acl })).await;
    assert!(!grant.rules.expect("rules").disconnects_publishers);
    assert!(granted("", &json!({})).await.rules.is_none());
    assert!(granted("", &json!({"acl": null})).await.rules.is_none());
}

#[tokio::test]
async fn a_client_with_invalid_access_rules_is_refused() {
    let denial = denied("", &json!({"acl": "everything"})).await;
    assert_eq!(denial, Denial::NotAuthorized);
}

#[tokio::test]
async fn the_grant_expires_with_the_token_unless_a_setting_keeps_it() {
    let expiry = 4_000_000_000_u64;
    let claims = json!({ "exp": expiry });
    let expected = SystemTime::UNIX_EPOCH + Duration::from_secs(expiry);
    assert_eq!(granted("", &claims).await.until, Some(expected));
    for settings in [
        "disconnect_if_expiry = false",
        "validate_claims.exp = false",
    ] {
        assert_eq!(granted(settings, &claims).await.until, None, "{settings}");
    }
}

#[tokio::test]
async fn the_acl_of_a_token_may_rely_only_on_proved_names() {
    let by_user = "validate_claims.sub = '%u'";
    for (settings, user_name, topic, is_admitted) in [
        ("", Some("ann"), "of/${username}/#", false),
        ("", Some("ann"), "of/%c/#", false),
        ("", Some("ann"), "of/eve/#", true),
        ("", None, "of/${username}/#", true),
        (by_user, Some("ann"), "of/${username}/#", true),
        (by_user, Some("ann"), "of/${clientid}/#", false),
        (by_user, Some("client"), "of/${clientid}/#", true),
        ("validate_claims.id = '%c'", Some("ann"), "of/%c/#", true),
    ] {
        let acl = json!([{"permission": "allow", "topic": topic}]);
        let token = token(&json!({"sub": user_name, "id": "client", "acl": acl}));
        let decision = decide(settings, credentials(user_name, Some(&token))).await;
        let found = matches!(decision, Decision::Admit(_));
        assert_eq!(found, is_admitted, "{settings} {user_name:?} {topic}");
    }
}

#[test]
fn invalid_settings_are_refused() {
    for wrong in [
        "",
        "hmac_secret = ''",
        "hmac_secret = 12345",
        "hmac_secret = 'REPLACE-ME'",
        "hmac_secret = '?'\nhmac_base64 = true",
        "hmac_secret = 'x'\nfrom = 'topic'",
        "hmac_secret = 'x'\nsecret = 'y'",
        "encrypt = 'public-key'\nhmac_secret = 'x'",
        "encrypt = 'public-key'\npublic_key = '/nowhere.pem'",
    ] {
        let problem = own().prepare(wrong).err().expect(wrong);
        assert!(!problem.contains("12345"), "{problem}");
    }
}

#[test]
fn a_public_key_is_read_from_its_file() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let path = dir.path().join("key.pem");
    let pem = [b"# M\xfcnchen\n", test_keys::RSA_KEY.as_bytes()].concat();
    std::fs::write(&path, pem).expect("a file");
    let path = path.display();
    let text = format!("encrypt = 'public-key'\npublic_key = '{path}'");
    assert!(own().prepare(&text).is_ok());
}

#[test]
fn the_secret_is_not_shown() {
    let prepared = own().prepare("hmac_secret = 'very secret'");
    let shown = prepared.expect("good settings").config().to_string();
    assert!(!shown.contains("very secret"), "{shown}");
}

#[tokio::test]
async fn a_token_can_have_rules_in_the_forms_of_emqx() {
    let claims =
        json!({"acl": {"sub": ["${client_attrs.site}/#"]}, "client_attrs": {"site": "north"}});
    let rules = granted("", &claims).await.rules.expect("rules");
    assert_eq!(rules.rules[0].topics[0].text(), "north/#");
}
