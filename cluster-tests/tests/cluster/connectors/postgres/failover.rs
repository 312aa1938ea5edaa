//! A real standby, and PgBouncer.

use raftmq_cluster_tests::{Gateway, Postgres};
use serde_json::json;

use super::{PORT, cluster_and_server, definition, done, publish};
use crate::connectors::{CONNECTORS, add_connector, connector_when, dead_letters, error_with};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_connector_leaves_a_frozen_primary_and_writes_the_lost_commits_again() {
    let Some((cluster, primary)) = cluster_and_server(3).await else {
        return;
    };
    let mut standby = primary.standby(cluster.address().port(PORT + 1)).await;
    let hosts = format!("{},{}", primary.address(), standby.address());
    let url = primary
        .url()
        .replace(&primary.address().to_string(), &hosts)
        + "?target_session_attrs=primary";
    let all = |table| format!("SELECT json FROM {table} ORDER BY sequence");
    add_connector(&cluster, definition("old", &url)).await;
    publish(&cluster, "old/1", &["1", "2"]).await;
    standby.shows(&all("old"), &["1", "2"]).await;
    standby.stop();

    // The standby has neither a table nor a position of this one.
    add_connector(&cluster, definition("young", &url)).await;
    publish(&cluster, "old/1", &["3", "4"]).await;
    publish(&cluster, "young/1", &["5"]).await;
    for (name, sent) in [("old", 4), ("young", 1)] {
        connector_when(&cluster, 1, name, "all sent", |row| row["sent"] == sent).await;
    }
    let admin = primary.connect("admin").await;
    primary.freeze();
    standby.run().await;
    standby.texts("SELECT pg_promote()").await;
    let ending = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'raftmq'";
    admin.batch_execute(ending).await.expect("ended");
    standby.shows(&all("old"), &["1", "2", "3", "4"]).await;
    standby.shows(&all("young"), &["5"]).await;
    error_with(&cluster, 1, "old", "has lost 2 messages").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pgbouncer_and_the_parameters_of_libpq_work() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    let address = cluster.address().port(PORT + 1);
    let Some(_pooler) = Gateway::pgbouncer(address, &server).await else {
        return;
    };
    server
        .execute("CREATE TABLE t (json jsonb CHECK (json <> '0'), sequence bigint PRIMARY KEY)")
        .await;
    let pooled = server
        .url()
        .replace(&server.address().to_string(), &address.to_string());
    let parameters = "keepalives=1&keepalives_idle=30&keepalives_interval=10&keepalives_count=5&gssencmode=disable&\
        client_encoding=UTF8&target_session_attrs=primary&sslsni=1&connect_timeout=10&tcp_user_timeout=9000";
    add_connector(&cluster, definition("t", &format!("{pooled}?{parameters}"))).await;
    publish(&cluster, "t/1", &["1", "0", "2"]).await;
    dead_letters(&cluster, 1, "t", 1).await;
    done(&cluster, &["rewind", "t", "--to", "3"]).await;
    publish(&cluster, "t/1", &["3"]).await;
    server
        .shows("SELECT json FROM t ORDER BY 1", &["1", "2", "3"])
        .await;

    for (name, url) in [
        ("password", pooled.replace(Postgres::PASSWORD, "wrong")),
        ("database", pooled + "2"),
    ] {
        let untested = format!("{CONNECTORS}?test=false");
        let answer = cluster
            .node(1)
            .http()
            .post(&untested, &definition(name, &url))
            .await;
        assert_eq!(answer.status, 200, "{answer:?}");
        assert_eq!(
            error_with(&cluster, 1, name, "08P01").await["state"],
            json!("misconfigured")
        );
    }
}
