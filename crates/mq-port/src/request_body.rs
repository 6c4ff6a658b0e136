//! The body of an HTTP request, which is drained if the request is refused without being read.
//!
//! Dropping an unfinished body resets its HTTP/2 stream, and the `h2` crate remembers only a few reset streams. Data that is
//! still in transit for the others counts as the client's error. After enough refusals the connection would be closed, with
//! all the other calls that share it.

use bytes::Bytes;
use http::{Request, Version};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// How long the rest of a refused request is discarded before its stream is reset.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(1);

/// Gives a request the body that front ends read.
pub(crate) fn wrap(request: Request<Incoming>) -> Request<tonic::body::Body> {
    if request.version() < Version::HTTP_2 {
        return request.map(tonic::body::Body::new);
    }
    request.map(|body| tonic::body::Body::new(DrainedIfUnread { body: Some(body), was_read: false }))
}

struct DrainedIfUnread {
    /// `None` only during the drop.
    body: Option<Incoming>,
    was_read: bool,
}

impl Body for DrainedIfUnread {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.was_read = true;
        self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl Drop for DrainedIfUnread {
    fn drop(&mut self) {
        if !self.was_read
            && !self.is_end_stream()
            && let Some(body) = self.body.take()
            && let Ok(runtime) = Handle::try_current()
        {
            // The stream stays open meanwhile, so the connection's limit of streams bounds these tasks.
            runtime.spawn(drain(body));
        }
    }
}

async fn drain(mut body: Incoming) {
    let discard_all =
        async { while let Some(Ok(_)) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {} };
    _ = timeout(DRAIN_TIME_MAX, discard_all).await;
}
