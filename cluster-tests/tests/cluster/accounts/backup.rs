//! Accounts in backups, from a serving cluster and from a stopped node.

use super::{ACCOUNTS, add_role, add_user, change, create, refusal, remove};
use raftmq_cluster_tests::{Cluster, SOON, START, eventually, run_program};
use serde_json::{Value, json};

/// With their descriptions, they need several requests of an import.
const FLEET: usize = 300;

async fn ctl(cluster: &Cluster, token: Option<&str>, command: &str, file: &str) -> Value {
    let url = format!("http://{}", cluster.node(1).http_address());
    let mut environment = vec![("RAFTMQ_URL", &*url)];
    environment.extend(token.map(|token| ("RAFTMQ_TOKEN", token)));
    let ran = run_program(&["ctl", command, file, "--json"], &environment).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    serde_json::from_str(&ran.stdout).expect("JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_restores_logins_rules_tokens_and_the_sessions_of_users() {
    let (mut old, new) = (Cluster::start(1).await, Cluster::start(1).await);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    assert_eq!(ctl(&old, None, "export", file).await["accounts"], 0);

    add_role(&old, "device", "dev/%u/#").await;
    let (ann, gone) = (
        add_user(&old, "ann", &["device"]).await,
        add_user(&old, "gone", &[]).await,
    );
    remove(&old, "/users/gone").await;
    change(&old, "", json!({"defaults": {"unsubscribe": "deny"}})).await;
    let member =
        |number| json!({"name": format!("fleet-{number}"), "text_description": "x".repeat(1_000)});
    create(
        &old,
        "import",
        json!({"users": Vec::from_iter((0..FLEET).map(member))}),
    )
    .await;
    let away = ann.connect(&old, 1, "away").persistent().open().await;
    away.subscribed("dev/ann/in", 1).await;
    away.disconnect().await;
    let publisher = ann.connect(&old, 1, "publisher").open().await;
    publisher.publish("dev/ann/in", 1, "queued").await.unwrap();
    let created = create(&old, "tokens", json!({"name": "admin"})).await;
    let token = created["token"].as_str().expect("a token");

    // The role, ann, the removed name, the policy and the token.
    let all = FLEET + 5;
    let exported = ctl(&old, Some(token), "export", file).await;
    assert_eq!(exported["accounts"], all);
    let text = String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
    assert!(!text.contains(&ann.password) && !text.contains(token));
    let first = ctl(&new, None, "import", file).await;
    assert_eq!(first["accounts"]["imported"], all, "{first}");

    old.node_mut(1).kill9();
    let directory = old.node(1).data_dir().to_str().unwrap().to_owned();
    let stopped = run_program(&["export", "--data-dir", &directory, file], &[]).await;
    assert!(
        stopped.stdout.contains(&format!("accounts: {all}\n")),
        "{stopped:?}"
    );
    let second = ctl(&new, Some(token), "import", file).await;
    assert_eq!(second["accounts"]["existing"], all, "{second}");

    let http = new.node(1).http().clone();
    assert_eq!(http.get(ACCOUNTS).await.status, 401);
    let http = http.with_token(token);
    assert_eq!(http.json(ACCOUNTS).await["defaults"]["unsubscribe"], "deny");
    let audit = http.json(&format!("{ACCOUNTS}/audit")).await;
    assert!(
        audit[0]["action"]
            .as_str()
            .is_some_and(|it| it.contains("from a backup")),
        "{audit}"
    );
    assert!(refusal(gone.connect(&new, 1, "gone")).await.is_some());
    assert!(refusal(new.connect(1, "away").persistent()).await.is_some());
    let mut away = ann.connect(&new, 1, "away").persistent().open().await;
    assert_eq!(away.next_message(SOON).await.payload, "queued");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_revives_no_removed_user_or_token_unless_it_is_asked_to() {
    let cluster = Cluster::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    let leaked = add_user(&cluster, "leaked", &[]).await;
    let session = leaked.connect(&cluster, 1, "stranger").persistent();
    session.open().await.disconnect().await;
    change(&cluster, "", json!({"require_login": true})).await;
    let admin = create(&cluster, "tokens", json!({"name": "admin"})).await;
    let token = admin["token"].as_str().expect("a token");
    let http = cluster.node(1).http().clone().with_token(token);
    let tokens = format!("{ACCOUNTS}/tokens");
    assert!(http.post(&tokens, &json!({"name": "lost"})).await.status < 300);
    ctl(&cluster, Some(token), "export", file).await;
    for object in ["users/leaked", "tokens/lost"] {
        assert!(http.delete(&format!("{ACCOUNTS}/{object}")).await.status < 300);
    }

    let report = ctl(&cluster, Some(token), "import", file).await;
    let removed = |kind: &str| &report[kind]["names"]["removed"];
    assert_eq!(*removed("accounts"), json!(["user leaked", "token lost"]));
    assert_eq!(*removed("sessions"), json!(["stranger"]));
    assert!(
        refusal(leaked.connect(&cluster, 1, "again"))
            .await
            .is_some()
    );
    assert!(!http.get(&tokens).await.body.contains("lost"));

    let url = format!("http://{}", cluster.node(1).http_address());
    let environment = [("RAFTMQ_URL", &*url), ("RAFTMQ_TOKEN", token)];
    let ran = run_program(&["ctl", "import", file, "--revive-removed"], &environment).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    leaked.connect(&cluster, 1, "again").open().await;
    assert!(http.get(&tokens).await.body.contains("lost"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_tells_what_a_restore_undoes_and_hands_over_its_audit_log() {
    let (mut old, new) = (Cluster::start(3).await, Cluster::start(1).await);
    let folder = tempfile::tempdir().unwrap();
    let [backup, present] =
        ["backup", "present"].map(|it| folder.path().join(it).display().to_string());
    let run = async |cluster: &Cluster, arguments: &[&str]| {
        let url = format!("http://{}", cluster.node(1).http_address());
        let ran = run_program(arguments, &[("RAFTMQ_URL", &url)]).await;
        assert_eq!(ran.code, Some(0), "{ran:?}");
        ran.stdout
    };
    add_user(&old, "x4", &[]).await;
    run(&old, &["ctl", "export", &backup]).await;
    change(&old, "/users/x4", json!({"disabled": true})).await;
    let audit = format!("{ACCOUNTS}/audit");
    let before = old.node(1).http().json(&audit).await;
    for id in [2, 3] {
        old.node_mut(id).kill9();
    }
    eventually("the loss of the quorum", START, async || {
        let status = old.node(1).http().get("/ready").await.status;
        (status == 503).then_some(()).ok_or(status.to_string())
    })
    .await;

    run(&old, &["ctl", "export", "--only-accounts", &present]).await;
    let undone = run(&old, &["check-backup", &backup, "--replacing", &present]).await;
    assert!(undone.ends_with("enabled again (1): user x4\n"), "{undone}");
    for _ in 0..2 {
        run(&new, &["ctl", "import", "--only-audit", &present]).await;
    }
    run(&new, &["ctl", "import", &backup]).await;
    let after = new.node(1).http().json(&audit).await;
    assert_eq!(
        after.as_array().unwrap()[2..],
        before.as_array().unwrap()[..]
    );
}
