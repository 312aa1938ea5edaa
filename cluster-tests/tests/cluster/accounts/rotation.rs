//! Passwords that rotate without an outage, and nodes that are closed from their start.

use raftmq_cluster_tests::{Client, Cluster, SOON, START, Setup, eventually};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::ctl::{Ctl, is_admitted, login};

/// The `name,password` lines of a CSV text.
fn passwords(csv: &str) -> Vec<(&str, &str)> {
    Vec::from_iter(csv.lines().skip(1).filter_map(|line| line.split_once(',')))
}

async fn in_need(ctl: &Ctl) -> Vec<Value> {
    let users = ctl.json("user list --old-password").await;
    let users = users.as_array().expect("a list").iter();
    users.map(|user| user["name"].clone()).collect()
}

async fn is_served(client: &Client) -> bool {
    client.publish("a", 1, "x").await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_rotates_without_a_disconnect_and_the_old_passwords_end_with_their_connections() {
    let mut cluster = Cluster::start(3).await;
    let (ctl, folder) = (
        Ctl::of(&cluster).await,
        tempfile::tempdir().expect("a folder"),
    );
    ctl.ok("role add all --allow #").await;
    let first = ctl
        .run("accounts import - --role all", "a\nb\nc\n")
        .await
        .stdout;
    let old = passwords(&first);
    let mut of_old = login(&cluster, "a", old[0].1).open().await;

    let file = folder.path().join("new.csv");
    let rotate = format!(
        "user passwd --from - --keep-old 12h --passwords {}",
        file.display()
    );
    let unknown = ctl.run(&rotate, "name\na\nd\n").await;
    assert!(
        unknown.stderr.contains("-:3: it does not exist") && !file.exists(),
        "{unknown:?}"
    );
    let same = ctl.run(&rotate, &first).await;
    assert!(same.stderr.contains("none would be generated"), "{same:?}");
    assert_eq!(
        ctl.run(&rotate, "name,password\na,\nb,chosen\nc,\n")
            .await
            .code,
        Some(0)
    );
    assert!(
        ctl.run(&rotate, "a\n")
            .await
            .stderr
            .contains("name a new file")
    );
    let second = std::fs::read_to_string(&file).expect("a file");
    let new = passwords(&second);
    assert!(is_served(&of_old).await);
    assert_eq!(in_need(&ctl).await, ["a", "b", "c"]);
    let doctor = ctl.run("doctor", "").await.stdout;
    assert!(
        doctor.contains("Old passwords end within a day"),
        "{doctor}"
    );

    let of_new = cluster
        .connect(2, "a2")
        .username("a")
        .password(new[0].1)
        .open()
        .await;
    for (user, password) in [("b", old[1].1), ("b", "chosen")] {
        login(&cluster, user, password)
            .open()
            .await
            .disconnect()
            .await;
    }
    assert!(!is_admitted(login(&cluster, "c", "chosen")).await);
    assert_eq!(in_need(&ctl).await, ["a", "c"]);
    let third = ctl.refusal("user passwd a --keep-old 1h").await;
    assert!(third.contains("two valid passwords"), "{third}");

    ctl.ok("user set a --keep-old 1s").await;
    of_old.wait_closed(SOON).await;
    assert!(!is_admitted(login(&cluster, "a", old[0].1)).await);
    assert!(is_served(&of_new).await);
    ctl.ok("user set b --keep-old 0").await;
    assert!(!is_admitted(login(&cluster, "b", old[1].1)).await);

    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    assert_eq!(in_need(&ctl).await, ["c"]);
    for password in [old[2].1, new[1].1] {
        assert!(is_admitted(login(&cluster, "c", password)).await);
    }
    ctl.ok("user passwd c").await;
    assert!(!is_admitted(login(&cluster, "c", old[2].1)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_rotates_with_the_options_of_its_import() {
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    for (options, list) in [
        (
            "--name-column MAC --ignore-column expires",
            "MAC,expires\na1,2099\n",
        ),
        ("--columns ,name", "hall,b1\n"),
    ] {
        for command in ["accounts import -", "user passwd --from -"] {
            let ran = ctl.run(&format!("{command} {options}"), list).await;
            assert_eq!(ran.code, Some(0), "{command} {options}: {ran:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_setting_requires_logins_before_any_command_and_against_each() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_REQUIRE_LOGIN", "true");
    let cluster = setup.start().await;
    let strangers = || [login(&cluster, "sensor-9", "x"), cluster.connect(1, "a")];
    for stranger in strangers() {
        assert!(!is_admitted(stranger).await);
    }
    eventually("the cause in the log", START, async || {
        let log = cluster.node(1).log_text();
        log.contains("there is no user sensor-9")
            .then_some(())
            .ok_or(log)
    })
    .await;
    let ctl = Ctl::of(&cluster).await;
    assert!(
        ctl.ok("accounts unrequire")
            .await
            .contains("mqtt.require_login")
    );
    for stranger in strangers() {
        assert!(!is_admitted(stranger).await);
    }
    let user = ctl.json("user add ann").await;
    assert!(
        is_admitted(login(
            &cluster,
            "ann",
            user["password"].as_str().expect("a password")
        ))
        .await
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_login_counts_and_a_rollback_disconnects_nobody() {
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    let http = cluster.node(1).http();
    ctl.ok("role add all --allow # --allow-subscribe $stream/s")
        .await;
    ctl.ok("stream add s --topic a").await;
    ctl.ok("user add ann --role all").await;
    let set = async |password: &str, seconds: u64| {
        let change = json!({"password": password, "keep_old_password_seconds": seconds});
        http.patch("/api/v1/accounts/users/ann", &change)
            .await
            .status
    };
    let ann = |id: &str, password: &str| cluster.connect(1, id).username("ann").password(password);
    assert_eq!([set("old", 0).await, set("new", 3_600).await], [200; 2]);

    let mut socket = TcpStream::connect(cluster.node(1).http_address())
        .await
        .expect("a connection");
    // The login is ann:new.
    let request = "GET /api/v1/streams/s/messages HTTP/1.0\r\nHost: localhost\r\nAuthorization: Basic YW5uOm5ldw==\r\n\r\n";
    socket
        .write_all(request.as_bytes())
        .await
        .expect("a request");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.expect("an answer");
    assert!(answer.contains(" 200 OK"), "{answer}");
    assert!(in_need(&ctl).await.is_empty());
    assert_eq!(set("third", 3_600).await, 400);

    ann("sleeper", "old").open().await.disconnect().await;
    let mut of_new = ann("tester", "new").open().await;
    assert_eq!(in_need(&ctl).await, ["ann"]);
    ann("sleeper", "new").open().await.disconnect().await;
    assert!(in_need(&ctl).await.is_empty());

    let of_old = ann("other", "old").open().await;
    assert_eq!(set("old", 3_600).await, 200);
    assert!(is_served(&of_old).await && is_served(&of_new).await);
    ctl.ok("user set ann --keep-old 0").await;
    of_new.wait_closed(SOON).await;
    assert!(is_served(&of_old).await);
    assert!(is_admitted(ann("later", "old")).await && !is_admitted(ann("later", "new")).await);
}
