//! The opening handshake of WebSocket (RFC 6455 §4.2), as a function of the request's bytes.

use crate::client_address::{FORWARDED_FOR, named_clients};
use aws_lc_rs::digest;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::net::IpAddr;

/// Maximum size of a request header.
const REQUEST_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of header fields in a request.
const FIELDS_MAX: usize = 64;
/// The GUID that is appended to the key (§1.3).
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The subprotocol's name [MQTT-6.0.0-3], and the one that clients of MQTT 3.1 give.
const SUBPROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];

/// The outcome of an upgrade request.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    /// The request header is incomplete.
    Incomplete,
    /// The caller sends `response`. The stream begins after the first `request_bytes`.
    Accepted {
        /// The length of the request.
        request_bytes: usize,
        /// The values of `X-Forwarded-For`, in their order.
        forwarded_for: Vec<Vec<u8>>,
        /// The [`named_clients`] of all header fields.
        named_clients: Vec<Option<IpAddr>>,
        /// The HTTP response.
        response: String,
    },
    /// The caller sends `response` and closes the connection.
    Refused {
        /// The reason, for the log.
        why: &'static str,
        /// The HTTP response.
        response: String,
    },
}

/// Evaluates the bytes received so far, for a listener that accepts these URL paths. It accepts web pages of these
/// origins, or all pages if the list is empty.
pub fn answer(bytes: &[u8], paths: &[String], origins: &[String]) -> Answer {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut request = httparse::Request::new(&mut fields);
    match request.parse(bytes) {
        Ok(httparse::Status::Partial) if bytes.len() <= REQUEST_BYTES_MAX => Answer::Incomplete,
        Ok(httparse::Status::Complete(len)) if len <= REQUEST_BYTES_MAX => {
            match check_origin(&request, origins).and_then(|()| accept(&request, paths)) {
                Ok((key, subprotocol)) => Answer::Accepted {
                    request_bytes: len,
                    forwarded_for: forwarded_for(&request),
                    named_clients: (request.headers.iter())
                        .flat_map(|field| named_clients(field.name, field.value))
                        .collect(),
                    response: switching(&key, subprotocol),
                },
                Err(refusal) => refusal.into(),
            }
        }
        Ok(_) | Err(httparse::Error::TooManyHeaders) => Refusal(
            "431 Request Header Fields Too Large",
            "a header that is too large",
        )
        .into(),
        Err(_) => Refusal("400 Bad Request", "no HTTP request").into(),
    }
}

/// Keeps values that are not UTF-8. Otherwise a client could hide the entry of its proxy behind such a byte.
fn forwarded_for(request: &httparse::Request<'_, '_>) -> Vec<Vec<u8>> {
    let fields = request.headers.iter();
    let named = fields.filter(|field| field.name.eq_ignore_ascii_case(FORWARDED_FOR));
    named.map(|field| field.value.to_vec()).collect()
}

/// Status line and reason.
#[derive(Debug)]
struct Refusal(&'static str, &'static str);

impl From<Refusal> for Answer {
    fn from(Refusal(status, why): Refusal) -> Answer {
        let version = match status.starts_with("426") {
            true => "Sec-WebSocket-Version: 13\r\n",
            false => "",
        };
        let response =
            format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n{version}\r\n");
        Answer::Refused { why, response }
    }
}

/// Browsers always send the origin of the page (§10.2). Other clients need not.
fn check_origin(request: &httparse::Request<'_, '_>, origins: &[String]) -> Result<(), Refusal> {
    let is_allowed = |origin: &str| {
        origins
            .iter()
            .any(|known| known.eq_ignore_ascii_case(origin))
    };
    match origins.is_empty() || field(request, "origin").all(is_allowed) {
        true => Ok(()),
        false => Err(Refusal(
            "403 Forbidden",
            "an Origin that is not in allowed_origins",
        )),
    }
}

/// Validates the request (§4.2.1, MQTT 5 §6). Returns Sec-WebSocket-Accept and the subprotocol in the client's
/// spelling.
fn accept<'r>(
    request: &'r httparse::Request<'_, '_>,
    paths: &[String],
) -> Result<(String, &'r str), Refusal> {
    let target = request.path.unwrap_or_default();
    let path = target.split('?').next().unwrap_or_default();
    if !paths.iter().any(|known| known == path || known == "/*") {
        return Err(Refusal("404 Not Found", "a path that is not in http_path"));
    }
    if request.method != Some("GET") {
        return Err(Refusal("405 Method Not Allowed", "another method than GET"));
    }
    if request.version != Some(1)
        || !lists(request, "connection", "upgrade")
        || !lists(request, "upgrade", "websocket")
    {
        return Err(Refusal("400 Bad Request", "no upgrade to WebSocket"));
    }
    if !lists(request, "sec-websocket-version", "13") {
        return Err(Refusal(
            "426 Upgrade Required",
            "another version of WebSocket than 13",
        ));
    }
    let offered = |name: &&str| element(request, "sec-websocket-protocol", name);
    let Some(subprotocol) = SUBPROTOCOLS.iter().find_map(offered) else {
        let why = "the subprotocol mqtt is not offered [MQTT-6.0.0-3]";
        return Err(Refusal("400 Bad Request", why));
    };
    let key = field(request, "sec-websocket-key")
        .next()
        .unwrap_or_default();
    if STANDARD.decode(key).map_or(0, |key| key.len()) != 16 {
        return Err(Refusal(
            "400 Bad Request",
            "a Sec-WebSocket-Key that is none",
        ));
    }
    let hash = digest::digest(
        &digest::SHA1_FOR_LEGACY_USE_ONLY,
        format!("{key}{KEY_SUFFIX}").as_bytes(),
    );
    Ok((STANDARD.encode(hash), subprotocol))
}

/// The response names the selected subprotocol [MQTT-6.0.0-4], 3.1.1 [MQTT-6.0.0-4].
fn switching(key: &str, subprotocol: &str) -> String {
    format!(
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Accept: {key}\r\nSec-WebSocket-Protocol: {subprotocol}\r\n\r\n"
    )
}

fn field<'r>(
    request: &'r httparse::Request<'_, '_>,
    name: &'r str,
) -> impl Iterator<Item = &'r str> {
    let fields = request.headers.iter();
    let named = fields.filter(move |field| field.name.eq_ignore_ascii_case(name));
    named.filter_map(|field| std::str::from_utf8(field.value).ok())
}

/// Whether a comma-separated or repeated header field contains this element.
fn lists(request: &httparse::Request<'_, '_>, name: &str, wanted: &str) -> bool {
    element(request, name, wanted).is_some()
}

fn element<'r>(
    request: &'r httparse::Request<'_, '_>,
    name: &'r str,
    wanted: &str,
) -> Option<&'r str> {
    let elements = field(request, name).flat_map(|value| value.split(','));
    let mut elements = elements.map(str::trim);
    elements.find(|element| element.eq_ignore_ascii_case(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The request of RFC 6455 §1.3, for MQTT.
    const GOOD: &str = "GET /mqtt?x=1 HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\n\
        Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqttv3.1, mqtt\r\n\
        Sec-WebSocket-Version: 13\r\n\r\n";

    fn at_mqtt(bytes: &[u8]) -> Answer {
        answer(bytes, &["/mqtt".to_owned()], &[])
    }

    fn status(request: &str) -> String {
        match at_mqtt(request.as_bytes()) {
            Answer::Refused { response, .. } => response[9..12].to_owned(),
            other => format!("{other:?}"),
        }
    }

    /// [MQTT-6.0.0-4], 3.1.1 [MQTT-6.0.0-4]
    #[test]
    fn a_good_request_is_accepted_with_key_and_subprotocol() {
        let Answer::Accepted {
            request_bytes,
            response,
            ..
        } = at_mqtt(&[GOOD.as_bytes(), b"rest"].concat())
        else {
            panic!("not accepted");
        };
        assert_eq!(request_bytes, GOOD.len());
        assert!(response.contains("Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"));
        assert!(response.contains("Sec-WebSocket-Protocol: mqtt\r\n"));
    }

    #[test]
    fn half_a_request_waits_for_more() {
        for end in [0, 1, 20, GOOD.len() - 1] {
            let answer = at_mqtt(&GOOD.as_bytes()[..end]);
            assert_eq!(answer, Answer::Incomplete, "cut at {end}");
        }
    }

    #[test]
    fn the_subprotocol_is_echoed_in_the_clients_spelling() {
        for (offered, told) in [("mqttv3.1", "mqttv3.1"), ("soap, MQTT", "MQTT")] {
            let request = GOOD.replacen("mqttv3.1, mqtt", offered, 1);
            let Answer::Accepted { response, .. } = at_mqtt(request.as_bytes()) else {
                panic!("{offered} is not accepted");
            };
            let told = format!("Sec-WebSocket-Protocol: {told}\r\n");
            assert!(response.contains(&told), "{response}");
        }
    }

    /// [MQTT-6.0.0-3]
    #[test]
    fn an_invalid_request_is_refused_with_the_matching_status() {
        let cases = [
            ("/mqtt?x=1", "/other", "404"),
            ("GET", "POST", "405"),
            ("mqttv3.1, mqtt", "soap", "400"),
            ("Upgrade: websocket", "Upgrade: h2c", "400"),
            ("Version: 13", "Version: 8", "426"),
            ("dGhlIHNhbXBsZSBub25jZQ==", "c2hvcnQ=", "400"),
            ("HTTP/1.1", "HTTP/1.0", "400"),
            ("GET ", "\u{1}", "400"),
        ];
        for (from, to, expected) in cases {
            assert_eq!(status(&GOOD.replacen(from, to, 1)), expected, "{to}");
        }
        let long = GOOD.replacen("Host: a", &format!("Host: {}", "a".repeat(9_000)), 1);
        assert_eq!(status(&long), "431");
        assert_eq!(status(&long[..8_800]), "431");
    }
}
