//! Rows of the HTTP API as the tests compare them.

use std::time::Duration;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::wait::eventually;

impl Cluster {
    /// Waits until the other nodes serve, and name this one as absent.
    pub async fn declared_down(&self, id: u64) {
        for other in self.others(id) {
            let http = self.node(other).http();
            eventually("the node is declared down", crate::START, async || {
                http.try_json("/api/v1/health/check").await?;
                let answer = http.try_get("/api/v1/routes").await?;
                let is_named = answer.header("x-unreachable-nodes") == Some(&id.to_string());
                is_named.then_some(()).ok_or(format!("{answer:?}"))
            })
            .await;
        }
    }

    /// The routes that node `asked` reports, as (topic filter, node), in response order.
    ///
    /// # Errors
    /// The node did not answer with rows.
    pub async fn routes(&self, asked: u64) -> Result<Vec<(String, u64)>, String> {
        let rows = self.node(asked).http().try_json("/api/v1/routes").await?;
        let route =
            |row: &Value| Some((row["topic"].as_str()?.to_owned(), row["node_id"].as_u64()?));
        let rows = rows.as_array().ok_or("no array")?;
        rows.iter()
            .map(|row| route(row).ok_or_else(|| format!("no route: {row}")))
            .collect()
    }

    /// The rows of `/clients` on node `asked` whose identifier contains `like`.
    ///
    /// # Errors
    /// The node did not answer with rows.
    pub async fn clients_like(&self, asked: u64, like: &str) -> Result<Vec<Value>, String> {
        let path = format!("/api/v1/clients?_like_clientid={like}");
        let rows = self.node(asked).http().try_json(&path).await?;
        rows.as_array()
            .cloned()
            .ok_or_else(|| format!("no array: {rows}"))
    }

    /// Waits until these nodes report the same routes, and returns the routes.
    ///
    /// # Panics
    /// On timeout.
    pub async fn same_routes(&self, ids: &[u64], deadline: Duration) -> Vec<(String, u64)> {
        eventually("the same routes on all nodes", deadline, async || {
            let mut told = Vec::new();
            for &id in ids {
                told.push(self.routes(id).await?);
            }
            if told.windows(2).all(|pair| pair[0] == pair[1]) {
                Ok(told.swap_remove(0))
            } else {
                Err(format!("{told:?}"))
            }
        })
        .await
    }

    /// Waits until each of these nodes reports exactly these routes, in any order.
    ///
    /// # Panics
    /// On timeout.
    pub async fn routes_become(&self, ids: &[u64], expected: &[(&str, u64)], deadline: Duration) {
        let mut expected: Vec<_> = expected
            .iter()
            .map(|(f, n)| ((*f).to_owned(), *n))
            .collect();
        expected.sort();
        eventually("these routes on all nodes", deadline, async || {
            for &id in ids {
                let mut told = self.routes(id).await?;
                told.sort();
                if told != expected {
                    return Err(format!("node {id}: {told:?}, expected {expected:?}"));
                }
            }
            Ok(())
        })
        .await;
    }
}
