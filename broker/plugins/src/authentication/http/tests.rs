//! Tests against a mock HTTP server.

mod exchanges;
mod pacing;

use super::{endpoint::ANSWER_BYTES_MAX, window::REQUESTS_MAX, *};
use raftmq_plugin_api::{Credentials, Decision, Denial, LoginKind};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

/// Records requests, and gives the same response to all of them except `/moved`.
struct Server {
    url: String,
    requests: mpsc::UnboundedReceiver<String>,
}

impl Server {
    /// `answer` is the response after `HTTP/1.1 `. With `None`, the server reads requests and never responds.
    async fn start(answer: Option<&str>) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (seen, requests) = mpsc::unbounded_channel();
        let answer = answer.map(str::to_owned);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, answer.clone(), seen.clone()));
            }
        });
        Server {
            url: format!("http://{address}/auth"),
            requests,
        }
    }

    async fn saying(body: &str) -> Server {
        let length = body.len();
        let answer = format!("200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
        Server::start(Some(&answer)).await
    }

    async fn decide(&self, settings: &str) -> Decision {
        decide(&format!("{settings}\nhttp_auth_req.url = '{}'", self.url)).await
    }
}

async fn serve(
    mut stream: TcpStream,
    answer: Option<String>,
    seen: mpsc::UnboundedSender<String>,
) -> Option<()> {
    let mut received = Vec::new();
    loop {
        while !is_whole(&received) {
            if stream.read_buf(&mut received).await.ok()? == 0 {
                return None;
            }
        }
        let request = String::from_utf8_lossy(&received).into_owned();
        received.clear();
        seen.send(request.clone()).ok()?;
        let is_moved = request.starts_with("POST /moved ");
        match &answer {
            Some(_) if is_moved => {
                let text = "HTTP/1.1 307 Moved\r\nlocation: /auth\r\ncontent-length: 0\r\n\r\n";
                stream.write_all(text.as_bytes()).await.ok()?;
            }
            Some(answer) => {
                let text = format!("HTTP/1.1 {answer}");
                stream.write_all(text.as_bytes()).await.ok()?;
            }
            None => std::future::pending().await,
        }
    }
}

fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    body.len() >= length.map_or(0, |length| length.parse().expect("a number"))
}

const OWN: AuthHttp = AuthHttp {
    compatibility: Compatibility::Off,
    allows_anonymous: false,
};

pub(super) fn credentials() -> Credentials {
    Credentials {
        listener: "mqtt".into(),
        client_id: "client".into(),
        user_name: Some("a user".into()),
        password: Some(b"%c&x".to_vec()),
        login_kind: LoginKind::Named,
        peer: ([127, 0, 0, 1], 7).into(),
        protocol_version: 4,
        certificate: Default::default(),
    }
}

fn prepare(settings: &str) -> Result<Extensions, String> {
    let mut extensions = Extensions::default();
    OWN.prepare(settings)?.extend(&mut extensions);
    Ok(extensions)
}

async fn decide(settings: &str) -> Decision {
    let extensions = prepare(settings).expect("good settings");
    raftmq_plugin_api::decide(&extensions.authenticators, credentials()).await
}

fn is_unavailable(decision: &Decision) -> bool {
    matches!(decision, Decision::Deny(Denial::Unavailable))
}

#[tokio::test]
async fn the_server_decides() {
    let decision = Server::saying("allow").await.decide("").await;
    assert!(matches!(decision, Decision::Admit(grant) if !grant.superuser));
    let decision = Server::saying("deny").await.decide("").await;
    assert!(matches!(decision, Decision::Deny(Denial::BadCredentials)));
    let decision = Server::saying("ignore").await.decide("").await;
    assert!(matches!(decision, Decision::Pass));
    let forbidden = Server::start(Some("403 Forbidden\r\ncontent-length: 0\r\n\r\n")).await;
    let decision = forbidden.decide("").await;
    assert!(matches!(
        decision,
        Decision::Deny(Denial::ByStatus {
            status: 403,
            is_known: true
        })
    ));
}

#[tokio::test]
async fn the_response_carries_access_rules_and_expiry() {
    let answer = r#"{"result": "allow", "superuser": true, "expire_at": 4000000000, "acl": []}"#;
    let server = Server::saying(answer).await;
    let Decision::Admit(grant) = server.decide("disconnect_if_expiry = true").await else {
        panic!("not admitted");
    };
    assert!(grant.superuser && grant.until.is_some());
    assert!(grant.rules.expect("rules").disconnects_publishers);
    let Decision::Admit(grant) = server.decide("disconnect_if_pub_rejected = false").await else {
        panic!("not admitted");
    };
    assert!(grant.until.is_none() && !grant.rules.expect("rules").disconnects_publishers);
}

#[tokio::test]
async fn an_expired_login_is_refused_with_disconnect_if_expiry() {
    let server = Server::saying(r#"{"result": "allow", "expire_at": 1}"#).await;
    let decision = server.decide("disconnect_if_expiry = true").await;
    assert!(matches!(decision, Decision::Deny(Denial::BadCredentials)));
    let decision = server.decide("").await;
    assert!(matches!(decision, Decision::Admit(_)));
}

#[tokio::test]
async fn without_an_answer_the_settings_decide() {
    let unused = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let refused = format!("http://{}/", unused.local_addr().expect("an address"));
    drop(unused);
    let silent = Server::start(None).await;
    let broken = Server::start(Some("500 Oops\r\ncontent-length: 0\r\n\r\n")).await;
    let elsewhere = format!(
        "302 Found\r\nlocation: {}\r\ncontent-length: 0\r\n\r\n",
        broken.url
    );
    let redirecting = Server::start(Some(&elsewhere)).await;
    let unclear = Server::saying("perhaps").await;
    let long = Server::saying(&"allow".repeat(ANSWER_BYTES_MAX)).await;
    for url in [
        &refused,
        &silent.url,
        &broken.url,
        &redirecting.url,
        &unclear.url,
        &long.url,
    ] {
        let settings = format!("http_timeout = '300ms'\nhttp_auth_req.url = '{url}'");
        assert!(is_unavailable(&decide(&settings).await), "{url}");
        let lenient = format!("deny_if_error = false\n{settings}");
        let decision = decide(&lenient).await;
        assert!(matches!(decision, Decision::Unanswered), "{url}");
    }
}

#[tokio::test]
async fn a_redirection_is_followed_on_the_same_server_only() {
    let params = "http_auth_req.params = { p = '%P' }";
    let mut server = Server::saying("allow").await;
    let moved = server.url.replace("/auth", "/moved");
    let decision = decide(&format!("{params}\nhttp_auth_req.url = '{moved}'")).await;
    assert!(matches!(decision, Decision::Admit(_)));
    for path in ["/moved", "/auth"] {
        let request = server.requests.recv().await.expect("a request");
        assert!(request.starts_with(&format!("POST {path} ")), "{request}");
        assert!(request.ends_with("p=%25c%26x"), "{request}");
    }
    let elsewhere = format!(
        "308 Moved\r\nlocation: {}\r\ncontent-length: 0\r\n\r\n",
        server.url
    );
    let redirecting = Server::start(Some(&elsewhere)).await;
    assert!(is_unavailable(&redirecting.decide(params).await));
    assert!(server.requests.try_recv().is_err(), "it got the password");
}

#[tokio::test]
async fn a_failing_server_is_reported_until_it_responds() {
    let broken = Server::start(Some("500 Oops\r\ncontent-length: 0\r\n\r\n")).await;
    let settings = format!("http_auth_req.url = '{}'", broken.url);
    let prepared = OWN.prepare(&settings).expect("good settings");
    assert_eq!(prepared.trouble(), None);
    let mut extensions = Extensions::default();
    prepared.extend(&mut extensions);
    raftmq_plugin_api::decide(&extensions.authenticators, credentials()).await;
    let trouble = prepared.trouble().expect("trouble");
    assert!(
        trouble.contains(&broken.url.replace("/auth", " ")) && trouble.contains("500"),
        "{trouble}"
    );
}

#[tokio::test]
async fn differences_from_rmqtt_are_reported() {
    let text = "deny_if_error = true\nhttp_auth_req.url = 'http://127.0.0.1/'";
    let differences = |compatibility, allows_anonymous| {
        let plugin = AuthHttp {
            compatibility,
            allows_anonymous,
        };
        let prepared = plugin.prepare(text).expect("good settings");
        prepared.differences()
    };
    let found = differences(Compatibility::Off, true);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].starts_with("line 2: http_auth_req: "), "{found:?}");
    let found = differences(Compatibility::Off, false);
    assert_eq!(found.len(), 1, "{found:?}");
    let found = differences(Compatibility::Rmqtt, true);
    assert_eq!(found, [""; 0]);
}

#[tokio::test]
async fn a_client_that_gets_no_request_permit_in_time_is_refused() {
    let mut silent = Server::start(None).await;
    let settings = format!(
        "deny_if_error = false\nhttp_timeout = '2s'\nhttp_auth_req.url = '{}'",
        silent.url
    );
    let extensions = prepare(&settings).expect("good settings");
    let one = || raftmq_plugin_api::decide(&extensions.authenticators, credentials());
    let decisions = futures::future::join_all((0..=REQUESTS_MAX).map(|_| one())).await;
    let unavailable = decisions.iter().filter(|d| is_unavailable(d)).count();
    assert_eq!(unavailable, 1);
    let mut asked = 0;
    while silent.requests.try_recv().is_ok() {
        asked += 1;
    }
    assert!(asked <= REQUESTS_MAX, "{asked}");
}

#[tokio::test]
async fn the_request_carries_the_configured_parameters() {
    let params = "http_auth_req.params = { c = '%c', u = '%u', p = '%P', a = '%a:%p', r = '%r' }";
    let json_type = "http_auth_req.headers = { Content-Type = 'application/json' }";
    for (settings, first, last) in [
        (
            "",
            "POST /auth HTTP/1.1",
            "a=127.0.0.1%3A7&c=client&p=%25c%26x&r=4&u=a+user",
        ),
        (
            "http_auth_req.method = 'GET'",
            "GET /auth?a=127.0.0.1%3A7&c=client&p=%25c%26x&r=4&u=a+user HTTP/1.1",
            "",
        ),
        (
            json_type,
            "POST /auth HTTP/1.1",
            r#"{"a":"127.0.0.1:7","c":"client","p":"%c&x","r":"4","u":"a user"}"#,
        ),
    ] {
        let mut server = Server::saying("allow").await;
        let headers = "http_headers.authorization = 'Bearer t'";
        server
            .decide(&format!("{settings}\n{params}\n{headers}"))
            .await;
        let request = server.requests.recv().await.expect("a request");
        assert_eq!(request.lines().next(), Some(first), "{request}");
        assert!(request.contains("authorization: Bearer t"), "{request}");
        assert!(request.ends_with(&format!("\r\n\r\n{last}")), "{request}");
    }
}

#[tokio::test]
async fn invalid_settings_are_refused() {
    let url = "http_auth_req.url = 'http://127.0.0.1/'";
    for (wrong, word) in [
        ("", "http_auth_req.url"),
        ("http_auth_req.url = 'ftp://127.0.0.1/'", "https"),
        (
            "tls_ca = '/nowhere/ca.pem'\nhttp_auth_req.url = 'https://127.0.0.1/'",
            "tls_ca",
        ),
        ("http_auth_req.url = 'nowhere'", "url"),
        (&format!("{url}\nhttp_timeout = '0s'"), "http_timeout"),
        (&format!("{url}\nhttp_timeout = '0s'"), "http_timeout"),
        (&format!("{url}\nhttp_auth_req.method = 'head'"), "`put`"),
        (&format!("{url}\nhttp_headers.'a b' = 'x'"), "a b"),
        (
            &format!("{url}\nhttp_headers.a = \"x\\n\""),
            "http_headers.a",
        ),
        (
            &format!("{url}\nhttp_auth_req.headers.content-type = 'text/plain'"),
            "content type",
        ),
        (
            &format!("{url}\nhttp_acl_req.url = 'x'"),
            "http_acl_req.url",
        ),
        (&format!("{url}\nhttp_auth = 1"), "http_auth"),
    ] {
        let problem = prepare(wrong).err().expect(wrong);
        assert!(problem.contains(word), "{problem}");
    }
}

#[tokio::test]
async fn no_secret_is_shown() {
    let prepared = OWN.prepare(
        "http_auth_req.url = 'http://name:hush@127.0.0.1/auth?key=hush'
         http_auth_req.headers.x-key = 'hush'
         http_auth_req.params = { key = 'hush' }
         http_headers.authorization = 'hush'",
    );
    let shown = prepared.expect("good settings").config().to_string();
    assert!(
        !shown.contains("hush") && !shown.contains("name"),
        "{shown}"
    );
    assert!(shown.contains("http://127.0.0.1/auth"), "{shown}");
}

#[tokio::test]
async fn a_server_for_emqx_5_works_only_by_the_setting() {
    const EMQX: &str = "dialect = 'emqx5'\nhttp_auth_req.params = { username = '${username}' }";
    let outcome = |decision| match decision {
        Decision::Admit(grant) if grant.superuser => "superuser",
        Decision::Admit(_) => "user",
        Decision::Pass | Decision::Unanswered => "pass",
        Decision::Declined(_) | Decision::NeedsSecret(_) => "declined",
        Decision::Deny(_) => "refused",
    };
    for (status, body, expected) in [
        (
            200,
            r#"{"result":"allow","is_superuser":true}"#,
            ["superuser", "user"],
        ),
        (
            200,
            r#"{"result":"allow","is_superuser":"false"}"#,
            ["user", "user"],
        ),
        (
            200,
            r#"{"result":"allow","superuser":true}"#,
            ["user", "superuser"],
        ),
        (
            200,
            r#"{"result":"allow","expire_at":5}"#,
            ["refused", "user"],
        ),
        (
            200,
            r#"{"result":"allow","acl":{"pub":["a"]}}"#,
            ["user", "user"],
        ),
        (
            200,
            r#"{"result":"deny","is_superuser":true}"#,
            ["refused", "refused"],
        ),
        (
            200,
            "result=allow&is_superuser=true",
            ["superuser", "refused"],
        ),
        (200, "", ["refused", "refused"]),
        (204, "", ["user", "refused"]),
        (404, r#"{"result":"allow"}"#, ["declined", "refused"]),
        (500, r#"{"result":"allow"}"#, ["refused", "refused"]),
    ] {
        let answer = format!("{status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let mut server = Server::start(Some(&answer)).await;
        let decisions = [server.decide(EMQX).await, server.decide("").await];
        assert_eq!(decisions.map(outcome), expected, "{status} {body}");
        let request = server.requests.recv().await.expect("a request");
        assert!(request.ends_with(r#"{"username":"a user"}"#), "{request}");
    }
}

#[tokio::test]
async fn for_emqx_5_unknown_fields_are_ignored_and_a_denied_publisher_stays_connected() {
    let server = Server::saying(
        r#"{"result":"allow","acl":[{"permission":"allow","topic":"a","owner":3}]}"#,
    )
    .await;
    let Decision::Admit(grant) = server.decide("dialect = 'emqx5'").await else {
        panic!("not admitted");
    };
    let rules = grant.rules.expect("rules");
    assert!(!rules.disconnects_publishers);
    assert_eq!(rules.rules[0].options.qos, None);
}
