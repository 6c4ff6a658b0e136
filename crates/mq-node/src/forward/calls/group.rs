//! A request to a coordinator, which is refused in any term after that of the call.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::replicas::group_requests::group_request_bytes;
use mq_model::api::Error;
use mq_model::groups;
use mq_peer::wire::call;
use mq_types::{QuorumId, Term};
use std::time::Duration;

/// A request to a coordinator, which is refused in any term after that of the call.
#[derive(Clone, Debug)]
pub struct Group {
    /// The coordinator's quorum.
    pub quorum: QuorumId,
    /// The user whose share of the coordinator the request takes; empty: none.
    pub charged_to: String,
    /// The request.
    pub request: groups::Request,
}

impl Request for Group {
    type Reply = groups::Reply;

    fn window(&self) -> Window {
        match &self.request {
            request if request.is_sign_of_life() => Window::Heartbeat(group_request_bytes(request, u32::MAX)),
            request if request.only_reads() => Window::GroupRead,
            request => Window::GroupChange(group_request_bytes(request, u32::MAX)),
        }
    }

    fn is_repeatable(&self) -> bool {
        crate::replicas::group_requests::is_repeatable(&self.request)
    }

    fn quorum(&self) -> QuorumId {
        self.quorum
    }

    /// A leader that has handed over answers within this time.
    fn wait_for_replaced(&self) -> Option<(Duration, &'static str)> {
        Some((Duration::from_millis(500), "the coordinator's leader was replaced before it answered"))
    }

    /// The member's lease has been running out since it sent the heartbeat, so the next leader answers at once.
    fn before_retry(&mut self) {
        if let groups::Request::Heartbeat(heartbeat) = &mut self.request {
            heartbeat.max_wait_ms = 0;
        }
    }

    fn reply_bytes(reply: &Self::Reply) -> Option<usize> {
        Some(reply.encoded_len())
    }

    fn serve(self, local: &Local, term: Term) -> impl Future<Output = Result<Self::Reply, Error>> + Send {
        local.groups.call(self.quorum, self.charged_to, self.request, term)
    }
}

impl Codec<call::Group> for Group {
    fn into_wire(self, _: &mut Attached) -> call::Group {
        call::Group { quorum: self.quorum.0, request: self.request.to_bytes(&self.charged_to).into() }
    }

    fn from_wire(message: call::Group, _: Attached) -> Option<Self> {
        let quorum = Some(QuorumId(message.quorum)).filter(|quorum| quorum.is_coordinator())?;
        let (request, charged_to) = groups::Request::from_bytes(&message.request).ok()?;
        Some(Group { quorum, charged_to, request })
    }
}

impl Codec<Vec<u8>> for groups::Reply {
    fn into_wire(self, _: &mut Attached) -> Vec<u8> {
        self.to_bytes().into()
    }

    fn from_wire(message: Vec<u8>, _: Attached) -> Option<Self> {
        groups::Reply::from_bytes(&message).ok()
    }
}
