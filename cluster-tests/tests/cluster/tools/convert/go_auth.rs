//! The server and the users of mosquitto-go-auth.

use raftmq_cluster_tests::{HookReply, HookServer, run_program};

use super::{Converted, is_refused, next_topic, publish, subscribed};

/// "secret" with each encoding of the salt, from Python's `hashlib.pbkdf2_hmac`.
const HASHES: [(&str, &str); 2] = [
    (
        "base64",
        "PBKDF2$sha512$100$MDEyMzQ1Njc4OWFiY2RlZg==$NQ0HhrVmg10KxQjptbmqQ9lbVUGRj8DUn1roNc7+mx8cMcVmanaVc34P4vDRx6U5ruIAAMV9S2NQesznrdhFLg==",
    ),
    (
        "utf-8",
        "PBKDF2$sha256$100$saltAsText12$T1CyZLBHqh/zJ80ag8Lpcssekqqx1Rx9zOAW9OZUjrg=",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_server_decides_on_logins_and_topics() {
    let mut set = Converted::new(1);
    let server = HookServer::start(set.at(25_010)).await;
    server.reply_by(|request| {
        let allowed = [("/user", "secret"), ("/acl", "open/"), ("/root", "admin")];
        let allows = allowed
            .iter()
            .any(|(path, text)| request.head.contains(path) && request.body.contains(text));
        HookReply::Status(if allows { 200 } else { 403 })
    });
    set.write(
        "m.conf",
        "listener 25000 @IP@\nauth_plugin go-auth.so\nauth_opt_backends http\nauth_opt_http_host @IP@\n\
         auth_opt_http_port 25010\nauth_opt_http_getuser_uri /user\nauth_opt_http_aclcheck_uri /acl\n\
         auth_opt_http_superuser_uri /root\n",
    );
    let ran = set.convert("m.conf", &["--no-delivery-checks"]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    set.start().await;
    set.assert_no_findings().await;
    let login = |user| set.connect(25_000, user).username(user).password("secret");
    assert!(is_refused(set.connect(25_000, "anonymous")).await);
    assert!(is_refused(login("ann").password("wrong")).await);
    let mut admin = subscribed(login("admin"), "#").await;
    let ann = login("ann").open().await;
    assert_eq!(ann.publish("closed/a", 1, "x").await.ok(), Some(0x87));
    publish(&ann, &["open/a"]).await;
    assert_eq!(next_topic(&mut admin).await, "open/a");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_users_keep_their_passwords() {
    let mut set = Converted::new(1);
    set.cluster.start_all();
    set.cluster.all_ready().await;
    let url = set.cluster.node(1).http_address().to_string();
    for (encoding, hash) in HASHES {
        set.write(
            "users.csv",
            &format!("username,password_hash\n{encoding},{hash}\n"),
        );
        let line = [
            "ctl",
            "--url",
            &url,
            "accounts",
            "import",
            &set.path("users.csv"),
            "--salt-encoding",
            encoding,
        ];
        let ran = run_program(&line, &[]).await;
        assert_eq!(ran.code, Some(0), "{ran:?}");
        let login = |password| {
            set.cluster
                .connect(1, encoding)
                .username(encoding)
                .password(password)
        };
        login("secret").open().await;
        assert!(is_refused(login("wrong")).await);
    }
}
