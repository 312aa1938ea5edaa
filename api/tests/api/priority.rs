//! Health checks do not depend on the threads of the queries.

use std::pin::pin;

use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::world::Setup;

#[tokio::test]
async fn health_checks_are_answered_while_the_queries_get_no_cpu_time() {
    // This runtime stands still until a thread drives it.
    let queries = Builder::new_current_thread().enable_all().build().unwrap();
    let handle = queries.handle().clone();
    let world = Setup::default().start_with_queries_on(handle.clone()).await;
    let mut query = pin!(world.get("/api/v1/nodes"));
    let checks = async {
        while handle.metrics().num_alive_tasks() == 0 {
            tokio::task::yield_now().await;
        }
        for path in ["/live", "/ready"] {
            assert_eq!(world.get(path).await.status, 200);
        }
    };
    tokio::select! {
        _ = &mut query => panic!("the query ran on the runtime of the health checks"),
        () = checks => {}
    }
    let (_running, ended) = oneshot::channel::<()>();
    std::thread::spawn(move || queries.block_on(ended));
    assert_eq!(query.await.status, 200);
}
