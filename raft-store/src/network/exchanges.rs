//! Requests and their replies over one long-lived stream, which saves the headers and the tasks of a call for each.

use futures::{Stream, StreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

/// Requests that the transport has not taken yet: at most a cancelled one and the next.
const REQUESTS_AHEAD: usize = 2;

/// A stream whose peer answers each question once, in order. It is unusable after an error.
pub(crate) struct Exchanges<Request, Replies> {
    requests: mpsc::Sender<Request>,
    replies: Replies,
    /// The questions whose reply has not been read.
    unanswered: usize,
}

impl<Request, Reply> Exchanges<Request, Streaming<Reply>> {
    /// `call` starts the RPC with the stream of requests. `first` travels with the call, which saves a round trip.
    /// [`Exchanges::reply`] waits for its reply.
    pub(crate) async fn open<Call>(
        first: Request,
        call: impl FnOnce(ReceiverStream<Request>) -> Call,
    ) -> Result<Self, Status>
    where
        Call: Future<Output = Result<Response<Streaming<Reply>>, Status>>,
    {
        let (requests, receiver) = mpsc::channel(REQUESTS_AHEAD);
        requests.send(first).await.map_err(|_| ended())?;
        let replies = call(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(Self {
            requests,
            replies,
            unanswered: 1,
        })
    }
}

impl<Request, Reply, Replies> Exchanges<Request, Replies>
where
    Replies: Stream<Item = Result<Reply, Status>> + Unpin,
{
    /// Sends a request and waits for its reply. It may be cancelled: a later call skips the late reply.
    pub(crate) async fn ask(&mut self, request: Request) -> Result<Reply, Status> {
        self.send(request).await?;
        self.reply().await
    }

    /// Sends a request that the peer answers.
    pub(crate) async fn send(&mut self, request: Request) -> Result<(), Status> {
        self.notify(request).await?;
        self.unanswered += 1;
        Ok(())
    }

    /// Whether a question is unanswered.
    pub(crate) fn is_awaited(&self) -> bool {
        self.unanswered > 0
    }

    /// Waits for the reply to the oldest unanswered question. It may be cancelled.
    pub(crate) async fn next_reply(&mut self) -> Result<Reply, Status> {
        let reply = self.replies.next().await.ok_or_else(ended)??;
        self.unanswered -= 1;
        Ok(reply)
    }

    /// Sends a request that the peer does not answer.
    pub(crate) async fn notify(&mut self, request: Request) -> Result<(), Status> {
        self.requests.send(request).await.map_err(|_| ended())
    }

    /// Waits for the reply to the latest question, which must be unanswered.
    pub(crate) async fn reply(&mut self) -> Result<Reply, Status> {
        loop {
            let reply = self.next_reply().await?;
            if !self.is_awaited() {
                return Ok(reply);
            }
        }
    }
}

fn ended() -> Status {
    Status::unavailable("the stream has ended")
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_late_reply_to_a_cancelled_question_does_not_answer_the_next_one() {
        let (requests, _received) = mpsc::channel(4);
        let (peer, replies) = mpsc::channel(4);
        let mut exchanges = Exchanges {
            requests,
            replies: ReceiverStream::new(replies),
            unanswered: 0,
        };
        assert!(exchanges.ask("cancelled").now_or_never().is_none());
        for reply in ["late", "own"] {
            peer.try_send(Ok(reply)).expect("room");
        }
        assert_eq!(exchanges.ask("next").await.ok(), Some("own"));
        drop(peer);
        assert!(exchanges.ask("last").await.is_err());
    }
}
