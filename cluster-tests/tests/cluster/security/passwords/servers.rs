//! The reports of the log and the doctor on login servers and web hooks.

use super::*;
use tokio::{io::AsyncWriteExt, net::TcpListener};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_servers_are_named_without_their_paths() {
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let host = format!("http://{}", server.local_addr().expect("an address"));
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = server.accept().await {
            let _request = stream.readable().await;
            let answer = b"HTTP/1.1 500 Oops\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
            let _closed = stream.write_all(answer).await;
            open.push(stream);
        }
    });
    let folder = tempfile::tempdir().expect("a temporary folder");
    let hook = format!("urls = ['{host}/s3cr3t']\nrule.client_connack = [{{}}]");
    let files = [
        (
            "rmqtt-auth-http",
            format!("http_auth_req.url = '{host}/s3cr3t'"),
        ),
        ("rmqtt-web-hook", hook),
    ];
    for (plugin, text) in &files {
        fs::write(folder.path().join(format!("{plugin}.toml")), text).expect("a file");
    }
    let startups = files.map(|(plugin, _)| plugin).join(",");
    let cluster = setup(1, &folder, &startups).start().await;
    refused(by(&cluster, 1, "ann", "a")).await;
    reported(&cluster, &format!("the login server {host} ")).await;
    reported(&cluster, &format!("cannot deliver events to {host}: ")).await;
    let log = eventually("the warnings", SOON, async || {
        let log = cluster.node(1).log_text();
        let warnings = ["no valid answer", "does not accept events"];
        match warnings.iter().all(|warning| log.contains(warning)) {
            true => Ok(log),
            false => Err(log),
        }
    })
    .await;
    assert!(!log.contains("s3cr3t"), "{log}");
}
