//! What a kind of request must say about itself to be sent to another broker.

use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api::Error;
use mq_peer::wire::{call, response};
use mq_types::{Batch, QuorumId, Term};
use std::time::Duration;
use tokio::time::Instant;

/// The requests and the replies of `forward.proto`.
pub(super) type WireRequest = call::Request;
pub(super) type WireReply = response::Outcome;

/// A request that one broker may have to send to another. `calls/` has a file for each.
pub trait Call: Clone + Send + Sync + 'static {
    /// The reply to this request.
    type Reply: Send + 'static;
    /// The request's message in `forward.proto`.
    type Message;
    /// Whether a reply proves that its sender leads. A deposed leader that has not noticed yet still answers reads.
    const PROVES_LEADER: bool = false;

    /// The partition that this request is about.
    fn partition(&self) -> Option<&ResolvedPartition> {
        None
    }

    /// The quorum whose leader carries out this request, unless the caller names a broker.
    fn quorum(&self) -> QuorumId {
        self.partition().map_or(QuorumId::CONTROLLER, |partition| partition.quorum)
    }

    /// The room that this request takes on a connection.
    fn window(&self) -> Window;

    /// Whether the request does no harm twice, and so may be sent again when its answer is missing.
    fn is_repeatable(&self) -> bool;

    /// The request's own deadline, which replaces the broker's timeouts.
    fn deadline(&self) -> Option<Instant> {
        None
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

    /// Encodes the request, except for its partition. Batches travel behind the message, so that they are not copied.
    fn encode(self, batches: &mut Vec<Batch>) -> WireRequest;

    /// `None`: this broker does not understand the request.
    fn decode(
        message: Self::Message,
        partition: Option<ResolvedPartition>,
        batches: Vec<Batch>,
    ) -> Option<Self>;

    /// Encodes the reply.
    fn encode_reply(reply: Self::Reply, batches: &mut Vec<Batch>) -> WireReply;

    /// `None`: this broker does not understand the reply.
    fn decode_reply(reply: WireReply, batches: Vec<Batch>) -> Option<Self::Reply>;
}
