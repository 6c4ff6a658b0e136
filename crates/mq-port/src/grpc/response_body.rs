//! The body of a response: its bytes hold the memory permits of their messages until the socket has taken them.

use crate::{CallBudget, ResponsePermit};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// Binds the permits of messages to their bytes, and the permit of the call to the end of the body.
pub fn bind(
    body: tonic::body::Body,
    budget: CallBudget,
    call_permit: OwnedSemaphorePermit,
) -> tonic::body::Body {
    tonic::body::Body::new(ResponseBody { body, budget, _call_permit: call_permit })
}

struct ResponseBody {
    body: tonic::body::Body,
    budget: CallBudget,
    /// Permits one open call.
    _call_permit: OwnedSemaphorePermit,
}

/// Bytes that are being sent, and the permits for their memory.
struct HeldBytes {
    bytes: Bytes,
    _permits: Vec<ResponsePermit>,
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let permits = self.budget.take_handed_over();
        if permits.is_empty() {
            return Poll::Ready(frame);
        }
        let bind = |bytes| Bytes::from_owner(HeldBytes { bytes, _permits: permits });
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(bind))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
