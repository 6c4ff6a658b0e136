//! StreamingPull, translated to the messages of Work.

use super::start::Method;
use super::stream::responses;
use crate::call::Call;
use crate::services::paced_requests::PacedRequests;
use crate::services::response_stream::Responses;
use crate::status::Answer;
use futures::{StreamExt, TryStreamExt};
use mq_proto::v1::streaming_pull_request::Action;
use mq_proto::v1::streaming_pull_response::Event;
use mq_proto::v1::{self, work_request, work_response};
use tonic::Streaming;

pub(super) async fn streaming_pull(
    call: &Call,
    requests: Streaming<v1::StreamingPullRequest>,
    client_id: String,
) -> Answer<Responses<v1::StreamingPullResponse>> {
    let requests = PacedRequests::new(requests.map_ok(|given| {
        let mut request = v1::WorkRequest::default();
        request.action = given.action.map(action);
        request
    }));
    Ok(responses(call, Method::StreamingPull, requests, client_id).map_ok(response).boxed())
}

fn action(given: Action) -> work_request::Action {
    match given {
        Action::Start(given) => {
            let mut start = v1::WorkStart::default();
            start.group = given.group;
            start.topics = given.topics;
            start.max_outstanding_records = given.max_outstanding_records;
            start.max_outstanding_bytes = given.max_outstanding_bytes;
            start.hold_ms = given.lock_ms;
            start.concurrency = given.first_limit;
            start.filter = given.filter;
            work_request::Action::Start(start)
        }
        Action::Limit(given) => {
            let mut limit = v1::WorkLimit::default();
            limit.concurrency = given.max_outstanding_records;
            work_request::Action::Limit(limit)
        }
        Action::Ack(ack) => work_request::Action::Ack(ack),
        Action::Stop(stop) => work_request::Action::Stop(stop),
    }
}

fn response(event: work_response::Event) -> v1::StreamingPullResponse {
    let event = match event {
        work_response::Event::Started(_) => {
            Event::Started(v1::StreamingPullStarted { takes_limits: true, takes_filters: true })
        }
        work_response::Event::Locked(locked) => Event::Locked(locked),
        work_response::Event::Acked(result) => Event::Acked(result),
        work_response::Event::Stopped(stopped) => Event::Stopped(stopped),
        _ => unreachable!("only Work has the options that cause other events"),
    };
    v1::StreamingPullResponse { event: Some(event) }
}
