//! Addresses and tokens that the client refuses, and the cause that it names when a port speaks another protocol.

use std::assert_matches;

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

#[test]
fn a_token_is_one_line_and_is_trimmed() {
    assert!(Client::new("http://h", Some("a\nb"), None).is_err());
    let client = Client::new("http://h", Some(" secret\r\n"), None).unwrap();
    let expected = HeaderValue::from_static("Bearer secret");
    assert_eq!(client.authorization, Some(expected));
}

#[test]
fn authorities_are_read_with_https_and_refused_without() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("ca.pem");
    let of = |url: &str| {
        Client::new(url, None, Some(&file))
            .err()
            .map(|e| e.to_string())
    };
    let error = of("https://h").unwrap_or_default();
    assert!(error.contains("ca.pem: cannot be read"), "{error}");
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new(Vec::new()).unwrap();
    std::fs::write(&file, params.self_signed(&key).unwrap().pem()).unwrap();
    assert_eq!(of("https://h"), None);
    assert!(of("http://h").is_some_and(|error| error.contains("not https")));
}

/// The error of a request to a server that sends `answer` and closes the connection.
async fn error_of(scheme: &str, answer: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _ = stream.read(&mut [0; 4096]).await;
        let _ = stream.write_all(answer).await;
    });
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("ca.pem");
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new(Vec::new()).unwrap();
    std::fs::write(&file, params.self_signed(&key).unwrap().pem()).unwrap();
    let authorities = (scheme == "https").then_some(&*file);
    let client = Client::new(&format!("{scheme}://{address}"), None, authorities).unwrap();
    let error = client.get("/").await.unwrap_err().to_string();
    server.await.unwrap();
    error.replace(&address.to_string(), "ADDRESS")
}

#[tokio::test]
async fn a_protocol_mismatch_is_reported_with_the_remedy() {
    let error = error_of("https", b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    let expected = "https://ADDRESS: this port does not speak TLS: use http://ADDRESS";
    assert_eq!(error, expected);
    // The alert with which a TLS server answers plain text.
    let error = error_of("http", &[21, 3, 3, 0, 2, 2, 50]).await;
    assert!(error.contains("use https://ADDRESS"), "{error}");
}

#[tokio::test]
async fn a_node_that_dies_during_a_request_is_not_taken_for_a_tls_port() {
    for answer in [&b""[..], b"HTTP/1.1 200 OK\r\ncontent-"] {
        let error = error_of("http", answer).await;
        assert!(error.contains("the node has stopped"), "{error}");
        assert!(!error.contains("https"), "{error}");
    }
}

#[tokio::test]
async fn a_server_that_does_not_run_is_not_connected() {
    // Bound but not listening, so that no other process can take the port meanwhile.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    let client = Client::new(&format!("http://{address}"), None, None).unwrap();
    let error = client.get("/").await.unwrap_err();
    assert_matches!(error, ClientError::NotConnected { .. }, "{error}");
    assert!(error.to_string().contains("refused"), "{error}");
}
