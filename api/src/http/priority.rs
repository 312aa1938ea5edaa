//! Keeps health checks off the low-priority threads of the queries.
//!
//! A connection begins on the server's own runtime, which answers `/live` and `/ready`. At its first other request the
//! whole connection moves to the runtime of the queries, because writing a long answer is as much
//! work as finding it.

use tokio::runtime::Handle;
use tokio::sync::watch;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Normal,
    Moving,
    Low,
}

/// The priority of one connection.
#[derive(Clone)]
pub(crate) struct Priority(watch::Sender<Stage>);

impl Priority {
    pub(super) fn normal() -> Self {
        Self(watch::Sender::new(Stage::Normal))
    }

    /// Runs `connection` until it ends or calls [`Priority::lower`], and from then on in a task of `queries`.
    pub(super) async fn run(
        self,
        connection: impl Future<Output = ()> + Send + 'static,
        queries: Handle,
    ) {
        let mut connection = Box::pin(connection);
        tokio::select! {
            () = &mut connection => return,
            () = self.reached(Stage::Moving) => {}
        }
        self.0.send_replace(Stage::Low);
        queries.spawn(connection);
    }

    /// Returns on the runtime of the queries.
    pub(super) async fn lower(&self) {
        if *self.0.borrow() == Stage::Normal {
            self.0.send_replace(Stage::Moving);
        }
        self.reached(Stage::Low).await;
    }

    async fn reached(&self, wanted: Stage) {
        // The wait cannot fail, because `self` is a sender.
        let _ = self.0.subscribe().wait_for(|stage| *stage == wanted).await;
    }
}
