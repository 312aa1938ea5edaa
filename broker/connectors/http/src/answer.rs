//! The meaning of a server's answer.

use raftmq_connector_api::Failure;
use reqwest::{Response, StatusCode, header::RETRY_AFTER};
use std::time::Duration;

/// The connector reads no more of an answer. A longer one costs the connection.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// The part of an answer that an error quotes.
const QUOTED_CHARACTERS_MAX: usize = 300;

/// Reads the body up to the limit. The status has decided already, so a body that breaks off is no error.
pub(crate) async fn beginning_of(mut response: Response) -> String {
    let mut body = Vec::new();
    while body.len() < ANSWER_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend(chunk.iter().take(ANSWER_BYTES_MAX - body.len()));
    }
    String::from_utf8_lossy(&body).into_owned()
}

/// The pause that an answer asks for.
pub(crate) fn asked_pause(response: &Response) -> Option<Duration> {
    let text = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    pause_in(text.trim(), jiff::Timestamp::now())
}

/// `Retry-After` has seconds or a date (RFC 9110 §10.2.3).
fn pause_in(text: &str, now: jiff::Timestamp) -> Option<Duration> {
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = jiff::fmt::rfc2822::parse(text).ok()?.timestamp();
    Some(date.duration_since(now).try_into().unwrap_or_default())
}

/// Sorts a status other than 2xx. `body` has no secret.
pub(crate) fn failure(
    server: &str,
    status: StatusCode,
    pause: Option<Duration>,
    body: &str,
) -> Failure {
    let words = body.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    let mut reason = format!("{server} answered {status}");
    if !line.is_empty() {
        reason.push_str(": ");
        reason.extend(line.chars().take(QUOTED_CHARACTERS_MAX));
    }
    let remedy = match status.as_u16() {
        408 | 409 | 413 | 423 | 425 | 429 | 500.. if let Some(wait) = pause => {
            return Failure::Busy { wait, reason };
        }
        423 | 425 | 429 | 503 => return Failure::busy(reason),
        400 | 413 | 422 => {
            return Failure::BadMessage {
                index: None,
                reason,
            };
        }
        // 409: the server still works on a request with the same key.
        408 | 409 | 500.. => return Failure::Unavailable(reason),
        300..400 => "; the connector follows no redirect, so give it the final URL",
        401 | 403 => "; check the login",
        404 | 405 | 410 => "; check the path of the URL, which must take POST",
        415 => "; check the setting format, or set header.Content-Type",
        _ => "",
    };
    match status.as_u16() {
        300..=399 | 401 | 405 | 407 => Failure::Denied(reason + remedy),
        _ => Failure::Misconfigured(reason + remedy),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn of(status: u16, body: &str) -> Failure {
        failure("server", StatusCode::from_u16(status).unwrap(), None, body)
    }

    #[test]
    fn only_a_refusal_of_the_content_points_to_a_message() {
        for status in 300..600 {
            let is_bad = matches!(of(status, ""), Failure::BadMessage { .. });
            assert_eq!(is_bad, [400, 413, 422].contains(&status), "{status}");
        }
        for status in [301, 307, 401, 423, 429, 503] {
            assert_eq!(
                of(status, "").answer(),
                raftmq_connector_api::retry::Answer::Later
            );
        }
        for status in [403, 404, 415] {
            assert_matches!(of(status, ""), Failure::Misconfigured(_));
        }
        for status in [408, 500, 502] {
            assert_matches!(of(status, ""), Failure::Unavailable(_));
        }
    }

    #[test]
    fn a_pause_is_read_as_seconds_or_as_a_date() {
        let now = "2026-12-24T18:00:00Z".parse().unwrap();
        for (text, seconds) in [
            ("120", Some(120)),
            ("Thu, 24 Dec 2026 18:00:30 GMT", Some(30)),
            ("Thu, 24 Dec 2026 17:00:00 GMT", Some(0)),
            ("soon", None),
        ] {
            assert_eq!(pause_in(text, now), seconds.map(Duration::from_secs));
        }
    }

    #[test]
    fn an_error_quotes_one_short_line() {
        let text = of(500, &"é\r\n\x1b".repeat(10_000)).to_string();
        assert!(text.chars().count() < 400 && !text.contains(char::is_control));
    }
}
