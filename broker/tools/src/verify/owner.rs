//! The check `owner` (G1): of several connections with one client identifier, only one remains.
//!
//! Each contest has a new identifier, so that the detection of flapping clients bans none.

use std::time::{Duration, Instant};

use futures::future::join_all;
use serde_json::json;

use super::client::{Client, Lifetime};
use super::report::{Outcome, Verdict, median_and_max_ms};
use super::trial::Trial;

const PING_INTERVAL: Duration = Duration::from_millis(10);

pub(super) async fn check(trial: &Trial) -> Result<Outcome, String> {
    let (mut times, mut shared) = (Vec::new(), 0);
    // After a violation, each further one would take the whole waiting time again.
    while times.len() < trial.plan.rounds && shared == 0 {
        let node = times.len() % trial.plan.nodes.len();
        let (taken, raced) = tokio::join!(Box::pin(takeover(trial, node)), Box::pin(race(trial)));
        let (time, owners) = taken?;
        shared += usize::from(owners > 1) + usize::from(raced? > 1);
        times.push(time);
    }
    let contests = 2 * times.len();
    let [median, max] = median_and_max_ms(times);
    Ok(Outcome {
        verdict: Verdict::of_violations(shared),
        summary: format!(
            "{contests} takeovers and races for an identifier: {shared} left several connections; \
             takeover in {median} ms (median), {max} ms at most"
        ),
        figures: json!({
            "contests": contests, "several_owners": shared,
            "takeover_median_ms": median, "takeover_max_ms": max,
        }),
    })
}

/// Connects to one node and then to the next. Returns the time of the second CONNECT, and the remaining connections.
async fn takeover(trial: &Trial, node: usize) -> Result<(Duration, usize), String> {
    let id = trial.new_client_id();
    let mut old = Client::open(trial, id.clone(), node, Lifetime::Connection).await?;
    let began = Instant::now();
    let mut new = Client::open(trial, id, trial.plan.after(node), Lifetime::Connection).await?;
    let time = began.elapsed();
    let is_old_open = old.listen(trial.plan.wait, |_| false).await.is_ok();
    new.ping().await?;
    old.disconnect().await;
    new.disconnect().await;
    Ok((time, 1 + usize::from(is_old_open)))
}

/// Connects to all nodes at once, and returns the remaining connections. A loser may get no CONNACK.
async fn race(trial: &Trial) -> Result<usize, String> {
    let (id, nodes) = (trial.new_client_id(), trial.plan.nodes.len());
    let open = |place: usize| Client::open(trial, id.clone(), place % nodes, Lifetime::Connection);
    let (mut clients, mut problem) = (Vec::new(), String::new());
    for opened in join_all((0..nodes.max(2)).map(open)).await {
        match opened {
            Ok(client) => clients.push(client),
            Err(why) => problem = why,
        }
    }
    if clients.is_empty() {
        return Err(format!(
            "no client has won a race for an identifier: {problem}"
        ));
    }
    let began = Instant::now();
    while clients.len() > 1 && began.elapsed() < trial.plan.wait {
        tokio::time::sleep(PING_INTERVAL).await;
        join_all(clients.iter_mut().map(|client| client.ping())).await;
        clients.retain(|client| client.is_connected());
    }
    for client in &mut clients {
        client.disconnect().await;
    }
    Ok(clients.len())
}
