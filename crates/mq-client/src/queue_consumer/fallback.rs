//! Translates `Work` to `StreamingPull`, for brokers before 0.15 and for applications that renew their locks themselves.

use mq_proto::v1::{
    StreamingPullLimit, StreamingPullRequest, StreamingPullResponse, StreamingPullStart, WorkRequest,
    WorkStarted, streaming_pull_request::Action, streaming_pull_response::Event, work_request, work_response,
};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataValue};

use super::Locks;
use crate::connection::Connection;

/// The call asks for `lock_ms` instead of the hold time: without a session, a lock can outlive its worker.
pub(super) async fn begin(
    broker: Connection,
    requests: ReceiverStream<WorkRequest>,
    locks: Locks,
    lock_ms: i32,
) -> Result<Response<Streaming<StreamingPullResponse>>, Status> {
    let mut call = Request::new(requests.filter_map(move |work| request(work, lock_ms)));
    if locks == Locks::Durable {
        call.metadata_mut().insert("mq-keep-locks", MetadataValue::from_static("true"));
    }
    broker.queue().streaming_pull(call).await
}

fn request(work: WorkRequest, lock_ms: i32) -> Option<StreamingPullRequest> {
    let action = match work.action? {
        work_request::Action::Start(start) => Action::Start(StreamingPullStart {
            group: start.group,
            topics: start.topics,
            max_outstanding_records: start.max_outstanding_records,
            max_outstanding_bytes: start.max_outstanding_bytes,
            lock_ms,
            first_limit: start.concurrency,
            filter: start.filter,
        }),
        work_request::Action::Ack(ack) => Action::Ack(ack),
        work_request::Action::Stop(stop) => Action::Stop(stop),
        work_request::Action::Limit(limit) => {
            Action::Limit(StreamingPullLimit { max_outstanding_records: limit.concurrency })
        }
        _ => return None,
    };
    Some(StreamingPullRequest { action: Some(action) })
}

/// `started` also sets `takes_limits`.
pub(super) fn event(
    response: StreamingPullResponse,
    takes_limits: &mut bool,
) -> Option<work_response::Event> {
    Some(match response.event? {
        Event::Started(started) => {
            *takes_limits = started.takes_limits;
            work_response::Event::Started(WorkStarted::default())
        }
        Event::Locked(locked) => work_response::Event::Locked(locked),
        Event::Acked(result) => work_response::Event::Acked(result),
        Event::Stopped(stopped) => work_response::Event::Stopped(stopped),
    })
}
