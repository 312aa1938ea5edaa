//! Follows the feed of one node, such as its events. An unreachable node is reported once, and retried until it
//! answers.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};

use crate::api::{Api, Asked, Member};
use crate::node::{Node, NodeError};

/// Pause before a lost node is asked again.
const RETRY: Duration = Duration::from_secs(1);

type Feed<T> = BoxStream<'static, Result<T, NodeError>>;

/// Asks a node for its feed.
pub(crate) type Open<T> = Arc<dyn Fn(Arc<dyn Node>) -> Asked<Feed<T>> + Send + Sync>;

/// An item of a feed, or a change of its state.
pub(crate) enum Heard<T> {
    Told {
        node_id: u64,
        told: T,
    },
    /// The node's items arrive from now on.
    Listening {
        node_id: u64,
    },
    /// The node's items no longer arrive.
    Unreachable {
        node_id: u64,
        error: String,
    },
}

/// The feed of `member`. It never ends.
pub(crate) fn of<T: Send + 'static>(
    api: &Api,
    member: Member,
    open: Open<T>,
) -> BoxStream<'static, Heard<T>> {
    let source = Source {
        api: api.clone(),
        member,
        open,
        state: State::Asking,
    };
    Box::pin(stream::unfold(source, |mut source| async move {
        let heard = source.next().await;
        Some((heard, source))
    }))
}

struct Source<T> {
    api: Api,
    member: Member,
    open: Open<T>,
    state: State<T>,
}

enum State<T> {
    /// The first attempt is pending.
    Asking,
    Listening(Feed<T>),
    /// Already reported as unreachable.
    Lost,
}

impl<T> Source<T> {
    async fn next(&mut self) -> Heard<T> {
        loop {
            let failed = match &mut self.state {
                State::Listening(feed) => match feed.next().await {
                    Some(Ok(told)) => {
                        return Heard::Told {
                            node_id: self.member.id,
                            told,
                        };
                    }
                    Some(Err(error)) => error,
                    None => NodeError::Failed("it ended the stream of its events".into()),
                },
                State::Asking => match self.ask().await {
                    Ok(heard) => return heard,
                    Err(error) => error,
                },
                State::Lost => {
                    tokio::time::sleep(RETRY).await;
                    match self.ask().await {
                        Ok(heard) => return heard,
                        Err(_) => continue,
                    }
                }
            };
            self.state = State::Lost;
            return Heard::Unreachable {
                node_id: self.member.id,
                error: failed.to_string(),
            };
        }
    }

    async fn ask(&mut self) -> Result<Heard<T>, NodeError> {
        let open = self.open.clone();
        let feed = self.api.ask(&self.member, move |node| open(node)).await?;
        self.state = State::Listening(feed);
        Ok(Heard::Listening {
            node_id: self.member.id,
        })
    }
}
