//! The requests that one broker may have to send to another, and how a broker carries them out itself.

use super::leaders::Leader;
use crate::append::Append;
use crate::copy_reads::{CopyAnswer, CopyRead};
use crate::group_requests;
use crate::local::{BrokerReport, Local, ReportRequest};
use crate::partition::{Bounds, Fetched, FoundOffset, OffsetSpec, ResolvedPartition};
use crate::refusals::{NO_LEADER, WRONG_REPLY};
use crate::tails::{Position, Tail};
use mq_engine::api::{self, Error, Produced};
use mq_engine::fetch::Isolation;
use mq_engine::{controller, groups, queues};
use mq_log::ReadBatches;
use mq_peer::wire::call::{self, DirectReply};
use mq_peer::wire::response;
use mq_types::{BrokerId, Index, Offset, QuorumId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// A request to one broker.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "`forward.proto` describes each")]
pub enum Request {
    Produce(Append),
    Fetch {
        partition: ResolvedPartition,
        from: i64,
        bytes_max: usize,
        isolation: Isolation,
    },
    /// With `known`, a long poll for other bounds than these.
    Bounds {
        partition: ResolvedPartition,
        known: Option<Bounds>,
    },
    FindOffset {
        partition: ResolvedPartition,
        spec: OffsetSpec,
    },
    /// For any replica, whether it leads or not. `bounds` are the leader's.
    ReadCopy {
        partition: ResolvedPartition,
        bounds: Bounds,
        read: CopyRead,
    },
    DeleteRecords {
        partition: ResolvedPartition,
        before: OffsetSpec,
        validate_only: bool,
    },
    TransferLeader {
        partition: ResolvedPartition,
        to: Option<BrokerId>,
        validate_only: bool,
    },
    ChangeMetadata(controller::Request),
    AwaitRevision(Index),
    FindLeader(QuorumId),
    Report(ReportRequest),
    Group {
        quorum: QuorumId,
        /// The user whose share the request takes; empty: nobody.
        charged_to: String,
        request: groups::Request,
    },
    Tails(BTreeSet<Position>),
    Mark {
        quorum: QuorumId,
        marker: groups::Marker,
    },
    Queue {
        partition: ResolvedPartition,
        request: queues::Request,
    },
    DirectReply(DirectReply),
    Connections(call::Connections),
    DiskUse,
}

/// The replies, in the order of their requests.
#[derive(Debug)]
#[expect(missing_docs, reason = "`forward.proto` describes each")]
pub enum Reply {
    Produced(Produced),
    Fetched(Fetched),
    Bounds(Bounds),
    Found(FoundOffset),
    Copied(ReadBatches),
    DeletedBefore(Offset),
    TransferredTo(BrokerId),
    Changed { reply: controller::Reply, revision: Index },
    Revision(Index),
    Leader(Leader),
    Report(BrokerReport),
    Group(groups::Reply),
    Tails(BTreeMap<Position, Tail>),
    Marked,
    Queue(queues::Reply),
    HasAddress(bool),
    Connections(response::Connections),
    DiskUse(response::DiskUse),
}

/// The reply to a request, or why there is none.
pub type Outcome = Result<Reply, Error>;

impl Request {
    /// The partition that this request is about.
    pub(super) fn partition(&self) -> Option<&ResolvedPartition> {
        match self {
            Request::Produce(Append { partition, .. })
            | Request::Fetch { partition, .. }
            | Request::Bounds { partition, .. }
            | Request::Queue { partition, .. }
            | Request::FindOffset { partition, .. }
            | Request::ReadCopy { partition, .. }
            | Request::DeleteRecords { partition, .. }
            | Request::TransferLeader { partition, .. } => Some(partition),
            Request::ChangeMetadata(_)
            | Request::AwaitRevision(_)
            | Request::FindLeader(_)
            | Request::Report(_)
            | Request::Group { .. }
            | Request::Mark { .. }
            | Request::DirectReply(_)
            | Request::Connections(_)
            | Request::DiskUse
            | Request::Tails(_) => None,
        }
    }

    /// The quorum whose leader must carry out this request.
    pub(super) fn quorum(&self) -> QuorumId {
        match self {
            Request::Group { quorum, .. } | Request::Mark { quorum, .. } => *quorum,
            _ => self.partition().map_or(QuorumId::CONTROLLER, |partition| partition.quorum),
        }
    }

    /// Whether the request does no harm twice, and so may be sent again when its answer is missing.
    pub(super) fn is_repeatable(&self) -> bool {
        match self {
            Request::Produce(_) | Request::ChangeMetadata(_) | Request::DirectReply(_) => false,
            Request::DeleteRecords { validate_only, .. } | Request::TransferLeader { validate_only, .. } => {
                *validate_only
            }
            Request::Fetch { .. }
            | Request::Bounds { .. }
            | Request::FindOffset { .. }
            | Request::ReadCopy { .. }
            | Request::AwaitRevision(_)
            | Request::FindLeader(_)
            | Request::Report(_)
            | Request::DiskUse
            | Request::Tails(_) => true,
            Request::Connections(call) => call.close_reason.is_none(),
            Request::Mark { marker, .. } => marker.number != groups::Marker::OF_OPERATOR,
            Request::Queue { request, .. } => request.is_repeatable(),
            Request::Group { request, .. } => group_requests::is_repeatable(request),
        }
    }
}

impl Local {
    /// Carries out a request on this broker, which the caller takes for the leader in `term`. Nothing below this
    /// function calls another broker, so a request makes one hop at most.
    pub(crate) async fn execute(&self, request: Request, term: Term) -> Outcome {
        match request {
            Request::Produce(append) => self.appends.append(append, term).await?.await.map(Reply::Produced),
            Request::Fetch { partition, from, bytes_max, isolation } => {
                self.reads.fetch_here(&partition, from, bytes_max, isolation).await.map(Reply::Fetched)
            }
            Request::Bounds { partition, known } => {
                self.reads.bounds_here(&partition, known).await.map(Reply::Bounds)
            }
            Request::FindOffset { partition, spec } => {
                self.reads.find_offset(&partition, spec).await.map(Reply::Found)
            }
            Request::ReadCopy { partition, bounds, read } => {
                Ok(match self.reads.read_copy_here(&partition, bounds, read).await? {
                    CopyAnswer::Batches(read) => Reply::Copied(read),
                    CopyAnswer::Found(found) => Reply::Found(found),
                })
            }
            Request::DeleteRecords { partition, before, validate_only } => {
                self.reads.delete_records(&partition, before, validate_only).await.map(Reply::DeletedBefore)
            }
            Request::TransferLeader { partition: ResolvedPartition { quorum, .. }, to, validate_only } => {
                match self
                    .replicas
                    .submit_and_wait(quorum, api::Request::TransferLeader { quorum, to, validate_only })
                    .await?
                {
                    api::Reply::Transferred { leader } => Ok(Reply::TransferredTo(leader)),
                    _ => Err(WRONG_REPLY),
                }
            }
            Request::ChangeMetadata(change) => {
                match self
                    .replicas
                    .submit_and_wait(QuorumId::CONTROLLER, api::Request::Controller(change))
                    .await?
                {
                    // The engine publishes the image before it replies.
                    api::Reply::Controller(reply) => {
                        Ok(Reply::Changed { reply, revision: self.replicas.images.current().revision })
                    }
                    _ => Err(WRONG_REPLY),
                }
            }
            Request::AwaitRevision(revision) => {
                self.replicas.wait_for_image(|image| image.revision >= revision).await;
                Ok(Reply::Revision(self.replicas.images.current().revision))
            }
            Request::FindLeader(quorum) => self
                .replicas
                .views
                .view(quorum)
                .as_ref()
                .and_then(Leader::of)
                .map(Reply::Leader)
                .ok_or(NO_LEADER),
            Request::Report(request) => Ok(Reply::Report(self.report(&request))),
            Request::Group { quorum, charged_to, request } => {
                self.groups.call(quorum, charged_to, request, term).await.map(Reply::Group)
            }
            Request::Mark { quorum, marker } => self
                .replicas
                .submit_and_wait(quorum, api::Request::Mark { quorum, marker })
                .await
                .map(|_| Reply::Marked),
            Request::Queue { partition, request } => {
                self.queues.call(&partition, request).await.map(Reply::Queue)
            }
            Request::DirectReply(call) => {
                Ok(Reply::HasAddress(self.services().is_some_and(|it| it.deliver_reply(call))))
            }
            Request::Tails(positions) => Ok(Reply::Tails(self.tails.at(positions).await)),
            Request::Connections(call) => {
                Ok(Reply::Connections(self.services().ok_or(NO_LEADER)?.connections(&call)))
            }
            Request::DiskUse => self.disk_use().await.map(Reply::DiskUse),
        }
    }
}
