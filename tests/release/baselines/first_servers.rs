//! Servers that were written for mq 0.1 (commit 26c40ea) still compile, and refuse the calls that came later.

#[path = "../../../crates/mq-proto/build/defaults.rs"]
mod defaults;

use mq_proto::v1;
use mq_proto::v1::producer_service_server::ProducerService;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

struct Server;

/// Implements a service with these members only.
macro_rules! server {
    (impl $service:path; $(type $stream:ident = $boxed:ty;)* $(fn $method:ident($request:ty) -> $response:ty;)+) => {
        #[tonic::async_trait]
        impl $service for Server {
            $(type $stream = $boxed;)*

            $(async fn $method(&self, _: Request<$request>) -> Result<Response<$response>, Status> {
                Err(Status::aborted("the server's own answer"))
            })+
        }
    };
}

server! {
    impl v1::access_service_server::AccessService;
    fn describe_session(v1::DescribeSessionRequest) -> v1::DescribeSessionResponse;
    fn describe_access(v1::DescribeAccessRequest) -> v1::DescribeAccessResponse;
    fn explain_access(v1::ExplainAccessRequest) -> v1::ExplainAccessResponse;
    fn set_mode(v1::SetModeRequest) -> v1::SetModeResponse;
    fn create_user(v1::CreateUserRequest) -> v1::CreateUserResponse;
    fn alter_user(v1::AlterUserRequest) -> v1::AlterUserResponse;
    fn delete_user(v1::DeleteUserRequest) -> v1::DeleteUserResponse;
    fn create_role(v1::CreateRoleRequest) -> v1::CreateRoleResponse;
    fn delete_role(v1::DeleteRoleRequest) -> v1::DeleteRoleResponse;
    fn add_rules(v1::AddRulesRequest) -> v1::AddRulesResponse;
    fn remove_rules(v1::RemoveRulesRequest) -> v1::RemoveRulesResponse;
    fn set_quota(v1::SetQuotaRequest) -> v1::SetQuotaResponse;
}

server! {
    impl v1::admin_service_server::AdminService;
    fn create_topic(v1::CreateTopicRequest) -> v1::CreateTopicResponse;
    fn describe_topic(v1::DescribeTopicRequest) -> v1::DescribeTopicResponse;
    fn list_topics(v1::ListTopicsRequest) -> v1::ListTopicsResponse;
    fn add_partitions(v1::AddPartitionsRequest) -> v1::AddPartitionsResponse;
    fn delete_topic(v1::DeleteTopicRequest) -> v1::DeleteTopicResponse;
    fn restore_topic(v1::RestoreTopicRequest) -> v1::RestoreTopicResponse;
    fn delete_records(v1::DeleteRecordsRequest) -> v1::DeleteRecordsResponse;
    fn describe_configs(v1::DescribeConfigsRequest) -> v1::DescribeConfigsResponse;
    fn alter_configs(v1::AlterConfigsRequest) -> v1::AlterConfigsResponse;
}

server! {
    impl v1::cluster_service_server::ClusterService;
    fn describe_cluster(v1::DescribeClusterRequest) -> v1::DescribeClusterResponse;
    fn check_health(v1::CheckHealthRequest) -> v1::CheckHealthResponse;
    fn explain(v1::ExplainRequest) -> v1::ExplainResponse;
    fn list_partitions(v1::ListPartitionsRequest) -> v1::ListPartitionsResponse;
    fn move_partition(v1::MovePartitionRequest) -> v1::MovePartitionResponse;
    fn transfer_leader(v1::TransferLeaderRequest) -> v1::TransferLeaderResponse;
    fn drain_broker(v1::DrainBrokerRequest) -> v1::DrainBrokerResponse;
    fn undrain_broker(v1::UndrainBrokerRequest) -> v1::UndrainBrokerResponse;
    fn remove_broker(v1::RemoveBrokerRequest) -> v1::RemoveBrokerResponse;
    fn rebalance(v1::RebalanceRequest) -> v1::RebalanceResponse;
    fn raise_level(v1::RaiseLevelRequest) -> v1::RaiseLevelResponse;
}

server! {
    impl v1::consumer_service_server::ConsumerService;
    type ReadStream = BoxStream<v1::ReadResponse>;
    type FetchStreamStream = BoxStream<v1::FetchStreamResponse>;
    fn read(v1::ReadRequest) -> Self::ReadStream;
    fn fetch(v1::FetchRequest) -> v1::FetchResponse;
    fn fetch_stream(Streaming<v1::FetchStreamRequest>) -> Self::FetchStreamStream;
    fn list_offsets(v1::ListOffsetsRequest) -> v1::ListOffsetsResponse;
}

server! {
    impl v1::group_service_server::GroupService;
    type ConsumeStream = BoxStream<v1::ConsumeResponse>;
    fn consume(Streaming<v1::ConsumeRequest>) -> Self::ConsumeStream;
    fn group_heartbeat(v1::GroupHeartbeatRequest) -> v1::GroupHeartbeatResponse;
    fn commit_offsets(v1::CommitOffsetsRequest) -> v1::CommitOffsetsResponse;
    fn fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse;
    fn list_groups(v1::ListGroupsRequest) -> v1::ListGroupsResponse;
    fn describe_group(v1::DescribeGroupRequest) -> v1::DescribeGroupResponse;
    fn seek_group(v1::SeekGroupRequest) -> v1::SeekGroupResponse;
    fn undo_seek(v1::UndoSeekRequest) -> v1::UndoSeekResponse;
    fn list_group_history(v1::ListGroupHistoryRequest) -> v1::ListGroupHistoryResponse;
    fn remove_member(v1::RemoveMemberRequest) -> v1::RemoveMemberResponse;
    fn delete_group(v1::DeleteGroupRequest) -> v1::DeleteGroupResponse;
}

server! {
    impl v1::producer_service_server::ProducerService;
    type ProduceStreamStream = BoxStream<v1::ProduceStreamResponse>;
    // The one line that such a server must add, as CHANGELOG.md says: an associated type can have no default.
    type WatchUnresolvedStream = BoxStream<v1::WatchUnresolvedResponse>;
    fn produce(v1::ProduceRequest) -> v1::ProduceResponse;
    fn produce_stream(Streaming<v1::ProduceStreamRequest>) -> Self::ProduceStreamStream;
    fn init_producer(v1::InitProducerRequest) -> v1::InitProducerResponse;
}

server! {
    impl v1::queue_service_server::QueueService;
    type StreamingPullStream = BoxStream<v1::StreamingPullResponse>;
    fn pull(v1::PullRequest) -> v1::PullResponse;
    fn acknowledge(v1::AcknowledgeRequest) -> v1::AcknowledgeResponse;
    fn streaming_pull(Streaming<v1::StreamingPullRequest>) -> Self::StreamingPullStream;
    fn peek(v1::PeekRequest) -> v1::PeekResponse;
    fn cancel(v1::CancelRequest) -> v1::CancelResponse;
    fn redrive(v1::RedriveRequest) -> v1::RedriveResponse;
    fn purge(v1::PurgeRequest) -> v1::PurgeResponse;
    fn list_queues(v1::ListQueuesRequest) -> v1::ListQueuesResponse;
    fn describe_queue(v1::DescribeQueueRequest) -> v1::DescribeQueueResponse;
    fn configure_queue(v1::ConfigureQueueRequest) -> v1::ConfigureQueueResponse;
    fn delete_queue(v1::DeleteQueueRequest) -> v1::DeleteQueueResponse;
}

#[tokio::test]
async fn a_later_call_is_unimplemented() {
    let known = Server.produce(Request::new(Default::default())).await;
    assert_eq!(known.unwrap_err().code(), Code::Aborted);

    let unary = Server.recall(Request::new(Default::default())).await;
    assert_eq!(unary.unwrap_err().code(), Code::Unimplemented);

    let streaming = Server.watch_unresolved(Request::new(Default::default())).await;
    assert_eq!(streaming.map(drop).unwrap_err().code(), Code::Unimplemented);
}

/// No call is newer than the released stream types yet, so one of those is renamed.
#[test]
fn a_new_streaming_call_adds_no_associated_type() {
    let generated = mq_proto::GENERATED_CODE.replace("WatchUnresolvedStream", "LaterStream");
    let rewritten = defaults::with_defaults(&generated);

    assert!(!rewritten.contains("LaterStream"));
    assert!(rewritten.contains("Response<tonic::codegen::BoxStream<super::WatchUnresolvedResponse>>"));
    assert!(rewritten.contains("type ProduceStreamStream:"));
}
