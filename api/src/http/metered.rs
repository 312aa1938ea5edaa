//! Reports the traffic and the answers of a connection to its [`Place`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::places::Place;
use crate::api::Api;

/// The memory behind an answer that is streamed, as an extension of the response.
#[derive(Clone, Copy)]
pub(super) struct StreamedBytes(pub(super) u64);

/// Lets a list wait until there is memory for its page.
pub(crate) async fn admit_list(State(api): State<Api>, request: Request, next: Next) -> Response {
    if let Some(place) = request.extensions().get::<Arc<Place>>().cloned() {
        place
            .work_with(api.config().message_page_bytes() as u64)
            .await;
    }
    next.run(request).await
}

/// Counts an answer until its client has read it.
pub(super) fn answer(response: Response, place: Arc<Place>) -> Response<Answer> {
    let streamed = response.extensions().get::<StreamedBytes>();
    place.begin_answer(streamed.map_or(response.body().size_hint().lower(), |bytes| bytes.0));
    let kind = response.headers().get(axum::http::header::CONTENT_TYPE);
    let has_events = kind.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"));
    response.map(|body| Answer {
        body,
        place,
        has_events,
    })
}

/// The body of an answer.
pub(super) struct Answer {
    body: Body,
    place: Arc<Place>,
    has_events: bool,
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let data = frame.iter().flatten().find_map(Frame::data_ref);
        if let Some(events) = data.filter(|_| self.has_events) {
            self.place.add_events(events.len());
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        self.place.end_answer();
    }
}

/// The stream of a connection.
pub(super) struct Metered<S> {
    pub(super) stream: S,
    pub(super) place: Arc<Place>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.place.poll_may_read(context));
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        self.place.received(buffer.filled().len() - before);
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, parts));
        self.place.sent();
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.stream).poll_flush(context));
        self.place.flushed();
        Poll::Ready(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
