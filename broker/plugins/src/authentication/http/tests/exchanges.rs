//! For each dialect: the request about a topic, and the meaning of each response.

use super::{super::settings::FOR_EVER, *};
use raftmq_mqtt::codec::QoS;
use raftmq_plugin_api::{
    AccessRequest, AskedClient, Outage, ServerAnswer,
    ServerVerdict::{self, Allow, Declined, Deny, Ignore},
    TopicPattern,
};
use serde_json::json;
use std::time::Duration;

const TEXT: &str = "content-type: text/plain\r\n";
const JSON: &str = "content-type: application/json\r\n";
const FORM: &str = "content-type: application/x-www-form-urlencoded\r\n";
const GO_AUTH: &str = "dialect = 'go-auth'";

/// Status, headers, body, and their meaning. `None` is an outage.
type Row = (u16, &'static str, &'static str, Option<ServerVerdict>);

fn state() -> AccessRequest<'static> {
    AccessRequest::publish("plant/pump-7/state", QoS::AtLeastOnce, false)
}

impl Server {
    async fn answering(status: u16, headers: &str, body: &str) -> Server {
        Server::start(Some(&format!(
            "{status} X\r\n{headers}content-length: {}\r\n\r\n{body}",
            body.len()
        )))
        .await
    }

    async fn ask(
        &self,
        settings: &str,
        request: AccessRequest<'_>,
    ) -> Result<ServerAnswer, Outage> {
        let client = AskedClient {
            credentials: Credentials {
                client_id: "pump-7".into(),
                user_name: Some("pumps".into()),
                password: None,
                ..credentials()
            },
            mount_point: "north/".into(),
            attributes: [("site".to_owned(), "north".to_owned())].into(),
        };
        let plugin = AuthHttp {
            compatibility: Compatibility::Rmqtt,
            ..OWN
        };
        let mut extensions = Extensions::default();
        plugin
            .prepare(&format!("{settings}\nhttp_acl_req.url = '{}'", self.url))
            .expect("good settings")
            .extend(&mut extensions);
        assert!(extensions.authenticators.is_empty());
        extensions
            .access_server
            .expect("a server")
            .ask(&client, &request)
            .await
    }

    fn next_body(&mut self) -> String {
        let request = self.requests.try_recv().expect("a request");
        request.split_once("\r\n\r\n").expect("a body").1.to_owned()
    }

    fn next_json(&mut self) -> Value {
        serde_json::from_str(&self.next_body()).expect("JSON")
    }
}

async fn assert_exchanges(settings: &str, request: &Value, rows: &[Row]) {
    for (status, headers, body, expected) in rows {
        let mut server = Server::answering(*status, headers, body).await;
        for (more, outage) in [
            ("", Outage::Strict),
            ("deny_if_error = false", Outage::Tolerated),
        ] {
            let answer = server.ask(&format!("{settings}\n{more}"), state()).await;
            assert_eq!(
                answer.map(|answer| answer.verdict),
                expected.ok_or(outage),
                "{status} {headers} {body}"
            );
            assert_eq!(server.next_json(), *request);
        }
    }
}

#[tokio::test]
async fn only_status_500_can_count_as_no_opinion() {
    for (dialect, verdict) in [("rmqtt", Ignore), ("emqx5", Ignore), ("go-auth", Declined)] {
        for status in [500, 429, 502, 503, 504] {
            let server = Server::answering(status, "", "").await;
            for is_ignored in [false, true] {
                let settings =
                    format!("dialect = '{dialect}'\nacl_ignore_status_500 = {is_ignored}");
                let uncached = ServerAnswer {
                    verdict,
                    cache_time: Duration::ZERO,
                };
                let expected = (is_ignored && status == 500).then_some(uncached);
                let answer = server.ask(&settings, state()).await;
                assert_eq!(answer, expected.ok_or(Outage::Strict), "{dialect} {status}");
            }
        }
    }
}

#[tokio::test]
async fn a_server_for_rmqtt() {
    let settings = "http_acl_req.headers.content-type = 'application/json'
        http_acl_req.params = { access = '%A', id = '%c', user = '%u', topic = '%t' }";
    let request =
        json!({"access": "2", "id": "pump-7", "user": "pumps", "topic": "plant/pump-7/state"});
    let rows = [
        (200, TEXT, "allow", Some(Allow)),
        (200, TEXT, "deny", Some(Deny)),
        (200, JSON, r#"{"result":"allow"}"#, Some(Allow)),
        (200, TEXT, "fine", Some(Allow)),
        (200, TEXT, "forbidden", Some(Deny)),
        (200, JSON, r#""ignore""#, Some(Ignore)),
        (200, JSON, r#"{"result":"denied"}"#, None),
        (403, TEXT, "deny", Some(Declined)),
        (429, "", "", None),
        (503, "", "", None),
    ];
    assert_exchanges(settings, &request, &rows).await;
}

#[tokio::test]
async fn the_dialect_the_setting_or_the_header_gives_the_cache_time() {
    let filter = AccessRequest::subscribe("a", QoS::AtMostOnce);
    for (settings, header, body, request, seconds) in [
        ("", "", "allow", state(), 0),
        ("", "X-Cache: 5000\r\n", "deny", state(), 5),
        (
            "",
            "X-Cache: -1\r\n",
            r#"{"result":"allow"}"#,
            state(),
            FOR_EVER.as_secs(),
        ),
        ("", "X-Cache: -1\r\n", "allow", filter, 0),
        ("acl_cache_time = '30s'", "", "allow", filter, 30),
        ("dialect = 'emqx5'", "", "result=allow", state(), 60),
        (GO_AUTH, "", "", state(), 0),
    ] {
        let answer = Server::answering(200, header, body)
            .await
            .ask(settings, request)
            .await;
        assert_eq!(
            answer.map(|answer| answer.cache_time),
            Ok(Duration::from_secs(seconds)),
            "{settings} {header}"
        );
    }
}

#[tokio::test]
async fn a_server_for_emqx_5() {
    let settings = "dialect = 'emqx5'
        http_acl_req.params = { user = '${username}', topic = '${topic}', action = '${action}', qos = '${qos}', retain = '${retain}' }";
    let request = json!({"user": "pumps", "topic": "plant/pump-7/state", "action": "publish", "qos": "1", "retain": "false"});
    let rows = [
        (204, "", "", Some(Allow)),
        (200, JSON, r#"{"result":"allow"}"#, Some(Allow)),
        (200, FORM, "result=deny", Some(Deny)),
        (200, JSON, r#"{"result":"ignore"}"#, Some(Ignore)),
        (200, TEXT, "allow", Some(Declined)),
        (200, TEXT, r#"{"result":"allow"}"#, Some(Declined)),
        (201, JSON, r#"{"result":"allow"}"#, Some(Declined)),
        (403, JSON, r#"{"result":"deny"}"#, Some(Declined)),
        (503, "", "", None),
    ];
    assert_exchanges(settings, &request, &rows).await;
}

#[tokio::test]
async fn a_server_for_go_auth_in_each_mode() {
    let request =
        json!({"username": "pumps", "clientid": "pump-7", "topic": "plant/pump-7/state", "acc": 2});
    let modes: [(&str, &[Row]); 3] = [
        (
            "status",
            &[
                (200, "", "", Some(Allow)),
                (403, "", "", Some(Deny)),
                (503, "", "", None),
            ],
        ),
        (
            "text",
            &[
                (200, TEXT, "ok", Some(Allow)),
                (200, TEXT, "ok\n", Some(Deny)),
            ],
        ),
        (
            "json",
            &[
                (200, JSON, r#"{"ok":true}"#, Some(Allow)),
                (200, JSON, r#"{"Ok":true,"Error":""}"#, Some(Allow)),
                (200, JSON, r#"{"ok":false,"error":"no"}"#, Some(Deny)),
                (200, JSON, "", None),
            ],
        ),
    ];
    for (mode, rows) in modes {
        let settings = format!("{GO_AUTH}\nresponse_mode = '{mode}'");
        assert_exchanges(&settings, &request, rows).await;
        for (status, headers, body, expected) in rows {
            let mut server = Server::answering(*status, headers, body).await;
            let login = server.decide(&settings).await;
            assert_eq!(
                matches!(login, Decision::Admit(_)),
                *expected == Some(Allow),
                "{status} {body}"
            );
            assert_eq!(
                server.next_json(),
                json!({"username": "a user", "password": "%c&x", "clientid": "client"})
            );
        }
    }
}

#[tokio::test]
async fn go_auth_is_asked_about_receiving_and_about_superusers() {
    let mut yes = Server::saying("").await;
    let as_form = format!(
        "{GO_AUTH}\nhttp_acl_req.headers.content-type = 'application/x-www-form-urlencoded'"
    );
    yes.ask(
        &as_form,
        AccessRequest::subscribe("a", QoS::AtMostOnce).in_group("g"),
    )
    .await
    .expect("an answer");
    for fields in [["acc=4", "topic=%24share%2Fg%2Fa"], ["acc=1", "topic=a"]] {
        let body = yes.next_body();
        assert!(fields.iter().all(|field| body.contains(field)), "{body}");
    }
    let no = Server::answering(403, "", "").await;
    for (superusers, expected) in [(&yes, Allow), (&no, Deny)] {
        let answer = no
            .ask(
                &format!("{GO_AUTH}\nhttp_super_req.url = '{}'", superusers.url),
                state(),
            )
            .await;
        assert_eq!(answer.map(|answer| answer.verdict), Ok(expected));
    }
    assert_eq!(yes.next_body(), r#"{"username":"pumps"}"#);
}

#[tokio::test]
async fn a_value_in_a_url_stays_one_value() {
    let mut server = Server::answering(204, "", "").await;
    server.url += "/${client_attrs.site}/${topic}?below=${mountpoint}";
    for (topic, expected) in [("..", Deny), ("a/#?${qos}", Allow)] {
        let answer = server
            .ask(
                "dialect = 'emqx5'",
                AccessRequest::subscribe(topic, QoS::AtMostOnce),
            )
            .await;
        assert_eq!(answer.map(|answer| answer.verdict), Ok(expected));
    }
    let request = server.requests.try_recv().expect("a request");
    assert!(
        request.starts_with("POST /auth/north/a%2F%23%3F%24%7Bqos%7D?below=north%2F "),
        "{request}"
    );
    for url in ["http://${username}.invalid/", "http://127.0.0.1/${zone}"] {
        let problem = prepare(&format!("dialect = 'emqx5'\nhttp_acl_req.url = '{url}'"))
            .err()
            .expect(url);
        assert!(
            problem.starts_with("line 2: http_acl_req.url") && problem.contains("placeholders"),
            "{problem}"
        );
    }
}

#[tokio::test]
async fn a_login_without_a_fit_topic_prefix_is_refused() {
    for (site, expected) in [
        ("a/b", Some("a/b/client/")),
        ("", None),
        ("+", None),
        ("$SYS", None),
    ] {
        let server = Server::saying(&format!(
            r#"{{"result":"allow","client_attrs":{{"site":"{site}"}}}}"#
        ))
        .await;
        match server
            .decide("topic_prefix = '${client_attrs.site}/%c/'")
            .await
        {
            Decision::Admit(grant) => assert_eq!(Some(&*grant.topic_prefix), expected),
            other => assert!(
                matches!(other, Decision::Deny(_)) && expected.is_none(),
                "{site}"
            ),
        }
    }
}

#[tokio::test]
async fn a_setting_allows_an_empty_attribute_in_the_prefix_but_no_missing_value() {
    for (template, attributes, expected) in [
        ("${client_attrs.team}", json!({"team": ""}), Some("")),
        ("of/${client_attrs.team}", json!({"team": ""}), Some("of/")),
        ("${client_attrs.team}", json!({"team": "a/"}), Some("a/")),
        ("${client_attrs.team}", json!({"team": null}), None),
        ("${client_attrs.team}", json!({}), None),
        ("${cert_common_name}", json!({}), None),
    ] {
        let answer = json!({"result": "allow", "client_attrs": attributes});
        let server = Server::saying(&answer.to_string()).await;
        let settings = format!("topic_prefix = '{template}'\nallow_empty_attributes = true");
        let prefix = match server.decide(&settings).await {
            Decision::Admit(grant) => Some(grant.topic_prefix),
            _ => None,
        };
        assert_eq!(prefix.as_deref(), expected, "{template} {attributes}");
    }
}

#[tokio::test]
async fn the_common_name_fills_the_rules_of_a_login() {
    let server =
        Server::saying(r#"{"result":"allow","acl":{"pub":["of/${cert_common_name}"]}}"#).await;
    let extensions =
        prepare(&format!("http_auth_req.url = '{}'", server.url)).expect("good settings");
    let mut client = credentials();
    client.certificate.common_name = "boiler".into();
    let Decision::Admit(grant) =
        raftmq_plugin_api::decide(&extensions.authenticators, client).await
    else {
        panic!("not admitted");
    };
    assert_eq!(
        grant.rules.expect("rules").rules[0].topics,
        [TopicPattern::Filter("of/boiler".into())]
    );
}
