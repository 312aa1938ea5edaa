//! The meaning of a server's answer.

use raftmq_connector_api::Failure;
use reqwest::{Response, StatusCode};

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

/// Sorts a status other than 2xx. `body` has no secret.
pub(crate) fn failure(server: &str, status: StatusCode, body: &str) -> Failure {
    let words = body.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    let mut reason = format!("{server} answered {status}");
    if !line.is_empty() {
        reason.push_str(": ");
        reason.extend(line.chars().take(QUOTED_CHARACTERS_MAX));
    }
    let remedy = match status.as_u16() {
        400 | 413 | 422 => {
            return Failure::BadMessage {
                index: None,
                reason,
            };
        }
        // 409: the server still works on a request with the same key.
        408 | 409 | 423 | 425 | 429 | 500.. => return Failure::Unavailable(reason),
        300..400 => "; the connector follows no redirect, so give it the final URL",
        401 | 403 => "; check the login",
        404 | 405 | 410 => "; check the path of the URL, which must take POST",
        415 => "; check the setting format, or set header.Content-Type",
        _ => "",
    };
    Failure::Misconfigured(reason + remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(status: u16, body: &str) -> Failure {
        failure("server", StatusCode::from_u16(status).unwrap(), body)
    }

    #[test]
    fn only_a_refusal_of_the_content_makes_dead_letters() {
        for status in 300..600 {
            let is_bad = matches!(of(status, ""), Failure::BadMessage { .. });
            assert_eq!(is_bad, [400, 413, 422].contains(&status), "{status}");
        }
        for status in [301, 307, 401, 403, 404] {
            assert!(matches!(of(status, ""), Failure::Misconfigured(_)));
        }
        for status in [408, 429, 500, 503] {
            assert!(matches!(of(status, ""), Failure::Unavailable(_)));
        }
    }

    #[test]
    fn an_error_quotes_one_short_line() {
        let text = of(500, &"é\r\n\x1b".repeat(10_000)).to_string();
        assert!(text.chars().count() < 400 && !text.contains(char::is_control));
    }
}
