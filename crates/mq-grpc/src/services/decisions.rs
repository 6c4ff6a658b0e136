//! The calls of ProducerService that decide on a record later: Recall, and those for half messages.

use super::convert::{partition, to_ms, topic_name};
use super::group::messages::not_negative;
use super::record;
use super::response_stream::{Responses, client_gone, stream_with_permits, until_stopped};
use crate::call::Call;
use crate::status::{Answer, counted};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::api::invalid;
use mq_broker::auth::Meter;
use mq_broker::config::TopicConfig;
use mq_broker::{Watcher, check_queue_headers, wall_ms};
use mq_port::{COPIES, ResponsePermit};
use mq_proto::v1;
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};
use prost::Message;
use std::time::Duration;
use tokio::sync::mpsc;

pub(super) async fn recall(call: &Call, request: v1::RecallRequest) -> Answer<v1::RecallResponse> {
    let offset = u64::try_from(request.offset).map_err(|_| invalid("offset", "it is negative"))?;
    let partition = call.broker.resolve(&partition(request.topic_partition)?).map_err(counted)?;
    call.broker.publishing().recall(&partition, Offset(offset), |_| true).await.map_err(counted)?;
    Ok(v1::RecallResponse {})
}

pub(super) async fn prepare(call: &Call, request: v1::PrepareRequest) -> Answer<v1::PrepareResponse> {
    let _admitted =
        call.shared.waiting.admit(&request, request.record.as_ref().map_or(0, |it| it.headers.len()))?;
    call.hold_after_pause().await;
    let sent = request.record.ok_or_else(|| invalid("record", "it is missing"))?;
    let topic = topic_name(request.topic)?;
    // A topic that is missing or forbidden is reported below.
    if call.broker.may(Operation::Write, ResourceType::Topic, &topic)
        && let Ok(found) = call.broker.topic(&topic)
    {
        check_queue_headers(&TopicConfig::of(&found), record::headers(&sent))?;
    }

    let v1::Record { key, value, headers, timestamp, .. } = sent;
    let record = Record {
        offset: Offset(0),
        timestamp_ms: timestamp.map_or(Ok(wall_ms()), |time| to_ms("record.timestamp", &time))?,
        key,
        value,
        headers: headers.into_iter().map(|v1::Header { key, value }| RecordHeader { key, value }).collect(),
    };
    let check_after = request
        .check_after_ms
        .map(|ms| not_negative("check_after_ms", ms).map(Duration::from_millis))
        .transpose()?;
    call.broker.wait_for_quota(Meter::BytesIn).await;
    let handle = call.broker.halves().prepare(&topic, record, check_after).await.map_err(counted)?;
    Ok(v1::PrepareResponse { handle: handle.to_string() })
}

pub(super) async fn resolve(call: &Call, request: v1::ResolveRequest) -> Answer<v1::ResolveResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let is_commit = match request.resolution() {
        v1::Resolution::Unspecified => {
            return Err(invalid("resolution", "expected RESOLUTION_COMMIT or RESOLUTION_ROLLBACK").into());
        }
        resolution => resolution == v1::Resolution::Commit,
    };
    let (topic, handle) = (topic_name(request.topic)?, request.handle.parse()?);
    let holds = call.broker.halves().resolve(&topic, handle, is_commit).await.map_err(counted)?;
    Ok(v1::ResolveResponse { already_resolved: !holds })
}

pub(super) async fn watch_unresolved(
    call: &Call,
    request: v1::WatchUnresolvedRequest,
) -> Answer<Responses<v1::WatchUnresolvedResponse>> {
    let watcher = call.broker.halves().watch(&topic_name(request.topic)?).map_err(counted)?;
    Ok(stream_with_permits(call, |responses| {
        until_stopped(call.clone(), watch(call.clone(), watcher, responses))
    }))
}

async fn watch(
    call: Call,
    mut watcher: Watcher,
    responses: mpsc::Sender<(v1::WatchUnresolvedResponse, ResponsePermit)>,
) -> Answer<()> {
    let mut response = v1::WatchUnresolvedResponse::default();
    loop {
        let permit = call.budget.acquire(COPIES * response.encoded_len()).await;
        responses.send((response, permit)).await.map_err(|_| client_gone())?;
        let messages = watcher.next().await.map_err(counted)?.into_iter().map(|(handle, count, record)| {
            v1::HalfMessage {
                handle: handle.to_string(),
                record: Some(record::message(record)),
                check_count: count.cast_signed(),
            }
        });
        response = v1::WatchUnresolvedResponse { messages: messages.collect() };
    }
}
