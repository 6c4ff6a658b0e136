//! What a kind of request must say about itself to be sent to another broker.

use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_model::api::Error;
use mq_peer::wire::{call, response};
use mq_types::{Batch, QuorumId, Term};
use std::time::Duration;
use tokio::time::Instant;

/// The requests and the replies of `forward.proto`.
pub(super) type WireRequest = call::Request;
pub(super) type WireReply = response::Outcome;

/// A request that one broker may have to send to another. `calls/` has a file for each.
pub trait Request: Clone + Send + Sync + 'static {
    /// The reply to this request.
    type Reply: Send + 'static;
    /// Whether a reply proves that its sender leads. A deposed leader that has not noticed yet still answers reads.
    const PROVES_LEADER: bool = false;
    /// Whether the request is served before the next one is read. In a task of its own, it could overtake the one before.
    const IS_SERVED_IN_ORDER: bool = false;

    /// The partition that this request is about.
    fn partition(&self) -> Option<&ResolvedPartition> {
        None
    }

    /// The quorum whose leader carries out this request, unless the caller names a broker.
    fn quorum(&self) -> QuorumId {
        self.partition().map_or(QuorumId::CONTROLLER, |partition| partition.quorum)
    }

    /// The room that this request takes on a connection.
    fn window(&self) -> Window {
        Window::Slow
    }

    /// Whether the request does no harm twice, and so may be sent again when its answer is missing. By default,
    /// that holds only in the windows for reads.
    fn is_repeatable(&self) -> bool {
        matches!(self.window(), Window::Fetch | Window::Quick)
    }

    /// The request's own deadline, which replaces the broker's timeouts.
    fn deadline(&self) -> Option<Instant> {
        None
    }

    /// Until when a leader may take to answer, without prolonging the search for one.
    fn reply_deadline(&self) -> Option<Instant> {
        self.deadline()
    }

    /// How long a request that is not repeatable still waits for a leader that was replaced, and why its outcome is then
    /// unknown. `None`: until its deadline.
    fn wait_for_replaced(&self) -> Option<(Duration, &'static str)> {
        None
    }

    /// Adjusts the request after a broker has refused it for not leading.
    fn before_retry(&mut self) {}

    /// The size of a reply that may be far larger than its request, and so needs room while it waits for the socket.
    fn reply_bytes(_: &Self::Reply) -> Option<usize> {
        None
    }

    /// Carries out the request on this broker, which the caller takes for the leader in `term`. Nothing below this
    /// function calls another broker, so a request makes one hop at most.
    fn serve(self, local: &Local, term: Term) -> impl Future<Output = Result<Self::Reply, Error>> + Send;
}

/// A [`Request`] with its place in `forward.proto`. The table in `calls` implements this trait.
pub trait Call: Request {
    /// Encodes the request, except for its partition.
    fn encode(self, attached: &mut Attached) -> WireRequest;

    /// Encodes the reply.
    fn encode_reply(reply: Self::Reply, attached: &mut Attached) -> WireReply;

    /// `None`: this broker does not understand the reply.
    fn decode_reply(reply: WireReply, attached: Attached) -> Option<Self::Reply>;
}

/// A request or a reply that travels as the message `M` of `forward.proto`.
pub(super) trait Codec<M>: Sized {
    fn into_wire(self, attached: &mut Attached) -> M;

    /// `None`: this broker does not understand the message.
    fn from_wire(message: M, attached: Attached) -> Option<Self>;
}

/// What travels beside a message.
#[derive(Default)]
pub struct Attached {
    /// The receiver's partition for [`Request::partition`].
    pub(super) partition: Option<ResolvedPartition>,
    /// Batches follow the message, so that they are not copied.
    pub(super) batches: Vec<Batch>,
}

/// Gets a decoded request, whatever its type.
pub(super) trait Receiver {
    fn start<C: Call>(self, request: C) -> impl Future<Output = ()> + Send;
}
