//! Access rules for CONNECT. They apply to clients that no authentication plugin knows.

use super::Plugged;
use raftmq_cluster_tests::Connect;

/// All clients of this test connect from loopback addresses.
const RULES: &str = r#"rules = [
    ["allow", { user = "root", password = "right", superuser = true }, "connect"],
    ["deny", { ipaddr = "127.0.0.0/8" }, "connect"],
    ["deny", "all", "publish"],
    ["allow", "all"],
]"#;

/// The CONNACK code of the refusal, or `None` if the client is admitted.
pub(super) async fn refused(connect: Connect) -> Option<u8> {
    match connect.try_open().await {
        Ok(_) => None,
        Err(refused) => Some(refused.code.expect("a CONNACK")),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_refuses_clients_until_it_is_unloaded() {
    let plugged = Plugged::start(1, "rmqtt-acl", &[("rmqtt-acl", RULES)]).await;
    let stranger = || plugged.cluster.connect(1, "stranger");
    assert_eq!(refused(stranger()).await, Some(0x87));
    assert_eq!(refused(stranger().v4()).await, Some(5));
    let root = || plugged.cluster.connect(1, "root").username("root");
    assert_eq!(refused(root().password("wrong")).await, Some(0x87));
    let superuser = root().password("right").open().await;
    // PUBACK 0x10 (No matching subscribers) shows that no rule denied the publish.
    assert_eq!(superuser.publish("t", 1, "x").await, Ok(0x10));
    let unloaded = plugged.command(1, 1, "rmqtt-acl", "unload").await;
    assert_eq!(unloaded, (200, "true".into()));
    assert_eq!(refused(stranger()).await, None);
    assert_eq!(refused(stranger().v4()).await, None);
}
