//! An API without a token, called from another machine. A forwarding header makes a caller on loopback such a one.

use reqwest::Method;

use crate::contract::{Contract, all};
use crate::world::{Setup, World};

const OPEN: [&str; 8] = [
    "/live",
    "/ready",
    "/metrics",
    "/api/v1/metrics/prometheus",
    "/api/v1/metrics/prometheus/sum",
    "/api/v1/metrics/prometheus/{node}",
    "/api/v1/health/check",
    "/api/v1/health/check/{node}",
];

fn from_afar(world: &World, method: Method, path: &str) -> reqwest::RequestBuilder {
    let request = world.http.request(method, format!("{}{path}", world.base));
    request.header("x-forwarded-for", "192.0.2.1")
}

async fn status(world: &World, path: &str) -> u16 {
    world.send(from_afar(world, Method::GET, path)).await.status
}

#[tokio::test]
async fn only_probes_metrics_and_files_are_served_as_the_document_says() {
    let world = Setup::default().start().await;
    let contract = Contract::read(&world).await;
    for (path, method, operation) in all(&contract.document) {
        let is_open = OPEN.contains(&path);
        let described = operation["responses"]["403"].to_string();
        assert_eq!(described.contains("not_local"), !is_open, "{path}");
        let path = path.replace("{node}", "1").replace(['{', '}'], "");
        let request = from_afar(&world, method.to_uppercase().parse().unwrap(), &path);
        let reply = world.send(request.bearer_auth("made-up")).await;
        if is_open {
            // A health check gives its verdict as 200 or 503.
            assert!([200, 503].contains(&reply.status), "{path}");
            assert!(!reply.body.contains("bearer_token"), "{path}");
        } else {
            assert_eq!((reply.status, &*reply.code()), (403, "not_local"), "{path}");
            assert!(reply.body.contains("http.allow_without_token = true"));
        }
    }
    assert_eq!(status(&world, "/dashboard/main.js").await, 200);
    assert_eq!(status(&world, "/dashboard/nodes").await, 403);
}

#[tokio::test]
async fn the_waiver_opens_the_api_but_replaces_no_token() {
    for (token, expected) in [(None, 200), (Some("secret"), 401)] {
        let mut setup = Setup::default();
        setup.config.allows_without_token = true;
        setup.config.http_bearer_token = token.map(str::to_owned);
        let world = setup.start().await;
        for path in ["/api/v1/brokers", "/metrics"] {
            assert_eq!(status(&world, path).await, expected, "{path}");
        }
    }
}
