//! Commands from a back end: with the login of a user, once for each key, and with the reply of the device.

mod keys;
mod replies;
mod users;

use raftmq_cluster_tests::{Answer, Client, Http, SOON};
use serde_json::Value;

async fn publish(http: &Http, body: &Value) -> Answer {
    http.post("/api/v1/mqtt/publish", body).await
}

async fn request(http: &Http, body: &Value) -> Answer {
    http.post("/api/v1/mqtt/request", body).await
}

/// The status, with the code of an error or else the effect of the key.
fn verdict(answer: &Answer) -> String {
    let error = answer.try_json().unwrap_or_default();
    let word = error["code"].as_str().or(answer.header("x-idempotency"));
    format!("{} {}", answer.status, word.unwrap_or("-"))
}

/// The next messages, each as topic and payload.
async fn expect(client: &mut Client, expected: &[&str]) {
    for expected in expected {
        let message = client.next_message(SOON).await;
        let payload = String::from_utf8_lossy(&message.payload);
        assert_eq!(format!("{} {payload}", message.topic), *expected);
    }
}
