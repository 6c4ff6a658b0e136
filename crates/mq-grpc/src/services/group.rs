//! GroupService, which is not built yet: every call fails with UNIMPLEMENTED.

use super::unimplemented;
use mq_proto::v1;
use mq_proto::v1::group_service_server::GroupService;
use tokio_stream::Empty;
use tonic::{Request, Response, Status, Streaming};

/// Serves GroupService.
pub(crate) struct Group;

/// The failure of every call of this service.
fn not_built<R, T>(request: &Request<R>) -> Result<Response<T>, Status> {
    Err(unimplemented(request, "consumption in groups"))
}

#[tonic::async_trait]
impl GroupService for Group {
    type ConsumeStream = Empty<Result<v1::ConsumeResponse, Status>>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        not_built(&request)
    }

    async fn group_heartbeat(
        &self,
        request: Request<v1::GroupHeartbeatRequest>,
    ) -> Result<Response<v1::GroupHeartbeatResponse>, Status> {
        not_built(&request)
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        not_built(&request)
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        not_built(&request)
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        not_built(&request)
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        not_built(&request)
    }

    async fn seek_group(
        &self,
        request: Request<v1::SeekGroupRequest>,
    ) -> Result<Response<v1::SeekGroupResponse>, Status> {
        not_built(&request)
    }

    async fn undo_seek(
        &self,
        request: Request<v1::UndoSeekRequest>,
    ) -> Result<Response<v1::UndoSeekResponse>, Status> {
        not_built(&request)
    }

    async fn list_group_history(
        &self,
        request: Request<v1::ListGroupHistoryRequest>,
    ) -> Result<Response<v1::ListGroupHistoryResponse>, Status> {
        not_built(&request)
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        not_built(&request)
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        not_built(&request)
    }
}
