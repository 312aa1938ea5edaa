//! Lets a client connect only while the node's budget of file descriptors has room.

use raftmq_platform::descriptors::Dialing;
use std::{
    pin::Pin,
    task::{Context, Poll},
};
use tower::{BoxError, Service};

/// Wraps the service that opens connections.
#[derive(Clone)]
pub(crate) struct Budgeted<S>(pub S);

impl<S, Target> Service<Target> for Budgeted<S>
where
    S: Service<Target, Error = BoxError>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, target: Target) -> Self::Future {
        let connecting = self.0.call(target);
        Box::pin(async move {
            let _dialing = Dialing::begin()?;
            connecting.await
        })
    }
}
