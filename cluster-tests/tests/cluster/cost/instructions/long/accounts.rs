//! The cost of accounts. Each count is compared with another one of the same node, so any compiler will do.

use raftmq_cluster_tests::{
    CountedNodes, RawClient, Setup, eventually, needed_program, release_binary,
};
use serde_json::{Value, json};

use crate::cost::instructions::traffic::{Login, SLOW, Traffic, connect_packet};
use crate::cost::instructions::{PAIRS, Scenario, WARM_UP};

const USERS: usize = 1_000_000;
/// The users of one request. More would exceed its timeout under valgrind.
const IMPORTED_AT_ONCE: usize = 500;
/// The CONNECTs of one count.
const CONNECTS: usize = 100;
/// A login adds a tenth. The count of all threads varies by about one percent.
const LOGIN_WORSE_MAX_PERCENT: f64 = 12.0;
/// The noise of the count.
const PUBLISH_WORSE_MAX_PERCENT: f64 = 3.0;

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn neither_a_login_nor_the_number_of_users_costs_much() {
    if needed_program("valgrind").is_none() {
        return;
    }
    let mut nodes = CountedNodes::single_with(&release_binary(), Setup::allow_anonymous).await;
    let rules = ["publish", "subscribe"].map(|action| json!({"action": action, "topic": "%u/#"}));
    let role = json!({"name": "device", "rules": rules});
    import(&nodes, &json!({"roles": [role]})).await;
    let mut logins = add_users(&nodes, 0..10).await;
    let scenario = Scenario {
        name: "user-0",
        ..PAIRS
    };
    let mut traffic = Traffic::connect_as(&nodes, scenario, logins.first()).await;
    nodes.instrument().await;
    let with_few = per_delivery(&mut nodes, &mut traffic, scenario.rounds).await;

    nodes.stop_instrumenting().await;
    for first in (10..USERS).step_by(IMPORTED_AT_ONCE) {
        logins = add_users(&nodes, first..USERS.min(first + IMPORTED_AT_ONCE)).await;
    }
    nodes.instrument().await;
    let with_many = per_delivery(&mut nodes, &mut traffic, scenario.rounds).await;
    println!("instructions of a PUBLISH: {with_few:.0} with 10 users, {with_many:.0} with {USERS}");

    let [anonymous, with_login] = per_connect(&mut nodes, &logins).await;
    println!("instructions of a CONNECT: {anonymous:.0} anonymous, {with_login:.0} with a login");
    assert!(with_many <= with_few * (1.0 + PUBLISH_WORSE_MAX_PERCENT / 100.0));
    assert!(with_login <= anonymous * (1.0 + LOGIN_WORSE_MAX_PERCENT / 100.0));
}

async fn import(nodes: &CountedNodes, accounts: &Value) -> Value {
    let http = nodes.first().http();
    eventually("a node that takes accounts", SLOW, async || {
        let answer = http.post("/api/v1/accounts/import", accounts).await;
        if answer.body.contains("change_refused") {
            return Err(answer.body);
        }
        assert_eq!(answer.status, 200, "{}", answer.body);
        answer.try_json()
    })
    .await
}

/// Returns the generated logins, in the order of the numbers.
async fn add_users(nodes: &CountedNodes, numbers: std::ops::Range<usize>) -> Vec<Login> {
    let user = |number| json!({"name": format!("user-{number}"), "roles": ["device"], "generate_password": true});
    let users: Vec<Value> = numbers.map(user).collect();
    let answer = import(nodes, &json!({"users": users})).await;
    let login = |row: &Value| {
        ["name", "password"].map(|field| row[field].as_str().expect("text").to_owned())
    };
    let passwords = answer["passwords"].as_array().expect("passwords");
    passwords.iter().map(login).collect()
}

pub(super) async fn per_delivery(
    nodes: &mut CountedNodes,
    traffic: &mut Traffic,
    rounds: usize,
) -> f64 {
    traffic.play(nodes, WARM_UP).await;
    nodes.begin().await;
    let deliveries = traffic.play(nodes, rounds).await;
    nodes.end().await.instructions as f64 / deliveries as f64
}

/// The instructions of all threads for a CONNECT without and with a login. Each waits for its CONNACK, so each has a
/// commit of its own. The order of the counts cancels the effect of the growing number of connections.
async fn per_connect(nodes: &mut CountedNodes, logins: &[Login]) -> [f64; 2] {
    let (mut clients, mut sums) = (Vec::new(), [0.0; 2]);
    let mut connect = async |nodes: &CountedNodes, has_login: bool, count: usize| {
        for _ in 0..count {
            let login = has_login.then(|| &logins[clients.len()]);
            let id = format!("client-{:03}", clients.len());
            let mut client = RawClient::open(nodes.first().mqtt()).await;
            client.send(&connect_packet(&id, true, login)).await;
            let connack = client.next_frame(SLOW).await.expect("a CONNACK");
            assert_eq!(connack.connack_code(), 0, "{connack:?}");
            clients.push(client);
        }
    };
    for has_login in [false, true] {
        connect(nodes, has_login, WARM_UP).await;
    }
    for has_login in [false, true, true, false] {
        nodes.begin().await;
        connect(nodes, has_login, CONNECTS).await;
        sums[usize::from(has_login)] += nodes.end_for_all_threads().await.instructions as f64;
    }
    sums.map(|sum| sum / (2 * CONNECTS) as f64)
}
