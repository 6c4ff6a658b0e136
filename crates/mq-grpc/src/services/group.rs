//! GroupService: members, committed offsets, and what operators do with groups.

pub(crate) mod budget;
pub(super) mod messages;

use super::admin::{page_size, pattern};
use super::consume::{consume, receive};
use super::convert::{offset_spec, partition};
use super::describe::broker_id;
use super::response_stream::Responses;
use crate::call::Call;
use crate::status::{Answer, bad_page_token, counted};
use budget::{RESPONSE_ESTIMATE_BYTES, once_within_budget, within_budget};
use futures::{StreamExt, TryStreamExt, stream};
use messages::client_id;
use mq_broker::api::{Error, GroupCall, invalid};
use mq_broker::groups;
use mq_broker::{BrokerSession, OffsetSpec, ResolvedPartition};
use mq_port::COPIES;
use mq_proto::v1;
use mq_proto::v1::group_service_server::GroupService;
use tonic::Streaming;

/// How many offsets of a seek are looked up at the same time.
const LOOKUPS_CONCURRENT_MAX_COUNT: usize = 32;
/// The size of a committed offset with the longest name and metadata, in bytes.
const OFFSET_BYTES_MAX: usize = 4_500;
/// How soon a member should ask again for an offset that a transaction has staged, in ms.
const STAGED_RETRY_MS: u32 = 200;

/// Serves GroupService.
pub(crate) struct Group;

service! {
    impl GroupService for Group;
    consume(Streaming<v1::ConsumeRequest>, client_id) -> Responses<v1::ConsumeResponse>;
    receive(Streaming<v1::ReceiveRequest>, client_id) -> Responses<v1::ReceiveResponse>;
    commit_offsets(v1::CommitOffsetsRequest) -> v1::CommitOffsetsResponse;
    fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse;
    list_groups(v1::ListGroupsRequest) -> v1::ListGroupsResponse;
    describe_group(v1::DescribeGroupRequest) -> v1::DescribeGroupResponse;
    seek_group(v1::SeekGroupRequest) -> v1::SeekGroupResponse;
    undo_seek(v1::UndoSeekRequest) -> v1::UndoSeekResponse;
    list_group_history(v1::ListGroupHistoryRequest) -> v1::ListGroupHistoryResponse;
    remove_member(v1::RemoveMemberRequest) -> v1::RemoveMemberResponse;
    delete_group(v1::DeleteGroupRequest) -> v1::DeleteGroupResponse;
}

async fn commit_offsets(call: &Call, request: v1::CommitOffsetsRequest) -> Answer<v1::CommitOffsetsResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.offsets.len())?;
    let v1::CommitOffsetsRequest { group, member_id: member, member_epoch: epoch, offsets } = request;
    let offsets = parse_all(call, "offsets", offsets, messages::partition_offset)?;
    let commit = groups::Commit { group, member, epoch, offsets, ..Default::default() };
    ask(call, commit).await?;
    Ok(v1::CommitOffsetsResponse {})
}

/// The offsets that an atomic call commits.
pub(super) fn next_offsets(call: &Call, given: v1::GroupOffsets) -> Result<groups::Commit, Error> {
    let offsets = parse_all(call, "offsets", given.offsets, |broker, next| {
        let v1::NextOffset { topic_partition, next_offset } = next;
        messages::partition_offset(
            broker,
            v1::CommittedOffset { topic_partition, next_offset, ..Default::default() },
        )
    })?;
    let (member, epoch) = (given.member_id, given.member_epoch);
    Ok(groups::Commit { group: given.group, member, epoch, offsets, ..Default::default() })
}

async fn fetch_offsets(call: &Call, request: v1::FetchOffsetsRequest) -> Answer<v1::FetchOffsetsResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.partitions.len())?;
    let v1::FetchOffsetsRequest { group, partitions, member_id: member, member_epoch: epoch } = request;
    let partitions = parse_all(call, "partitions", partitions, |broker, named| {
        messages::group_partition(broker, Some(named))
    })?;
    let fetch = &groups::FetchOffsets { group, partitions, member, epoch };
    // A thousand members that wait for a new leader must not take the memory of all readers.
    let estimate_bytes = match fetch.partitions.len() {
        0 => RESPONSE_ESTIMATE_BYTES,
        count => RESPONSE_ESTIMATE_BYTES.min(count * OFFSET_BYTES_MAX * COPIES),
    };
    within_budget(call, estimate_bytes, || async move {
        let mut found = ask(call, fetch.clone()).await?;
        let is_unstable = |partition| found.unstable.binary_search(partition).is_ok();
        let has_to_wait = match fetch.partitions.as_slice() {
            [] => !found.unstable.is_empty(),
            asked => asked.iter().any(is_unstable),
        };
        if has_to_wait && !fetch.member.is_empty() {
            let problem = "an open transaction has staged an offset; ask again when it has ended".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: STAGED_RETRY_MS }.into());
        }
        let image = call.broker.image();
        // A client that goes by names would use the offset of a deleted topic for its successor.
        let is_live = |id| image.topics.get(&id).is_some_and(|topic| topic.deleted_at_ms.is_none());
        found
            .offsets
            .retain(|offset| !fetch.partitions.is_empty() || is_live(offset.position.partition.topic()));
        Ok(v1::FetchOffsetsResponse { offsets: messages::committed_offsets(&image, found.offsets) })
    })
    .await
}

async fn list_groups(call: &Call, request: v1::ListGroupsRequest) -> Answer<v1::ListGroupsResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let name_pattern = &request.name_pattern;
    let page_size = page_size(request.page_size)? as u32;
    let list = &groups::List { after: request.page_token, page_size, with_details: false };
    within_budget(call, RESPONSE_ESTIMATE_BYTES, || async move {
        let page = ask(call, list.clone()).await?;
        // A compiled pattern may take megabytes, so none is kept while the call waits.
        let pattern = pattern(name_pattern)?;
        let is_wanted = |name: &str| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name.as_bytes()));
        let last = page.groups.last().filter(|_| page.has_more);
        let wanted = page.groups.iter().filter(|group| is_wanted(&group.name));
        Ok(v1::ListGroupsResponse {
            groups: wanted.map(messages::summary).collect(),
            next_page_token: last.map(|group| group.name.clone()).unwrap_or_default(),
        })
    })
    .await
}

async fn describe_group(call: &Call, request: v1::DescribeGroupRequest) -> Answer<v1::DescribeGroupResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let group = &request.group;
    within_budget(call, RESPONSE_ESTIMATE_BYTES, || async move {
        let found = call.broker.groups().describe(group).await.map_err(counted)?;
        Ok(v1::DescribeGroupResponse {
            coordinator_id: call.broker.groups().coordinator_leader(group).await.map_or(0, broker_id),
            summary: Some(messages::summary(&found.group)),
            offsets_version: found.group.offsets_version,
            members: found.group.members.into_iter().map(messages::member).collect(),
            partitions: found.partitions.into_iter().map(messages::lag).collect(),
        })
    })
    .await
}

async fn seek_group(call: &Call, request: v1::SeekGroupRequest) -> Answer<v1::SeekGroupResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.partitions.len())?;
    let v1::SeekGroupRequest { group, partitions, validate_only } = request;
    if partitions.is_empty() {
        return Err(invalid("partitions", "none is named; DescribeGroup lists those of the group").into());
    }
    let targets = parse_all(call, "partitions", partitions, |broker, target| {
        let to = broker.resolve_without_metrics(&partition(target.topic_partition)?)?;
        Ok((to, offset_spec(target.spec)?))
    })?;
    let lookups = stream::iter(targets).map(|(partition, spec)| find_offset(call, partition, spec));
    let offsets = lookups.buffered(LOOKUPS_CONCURRENT_MAX_COUNT).try_collect().await?;
    let seek = &groups::Seek { group, offsets, validate_only };
    once_within_budget(call, validate_only, |validate_only| async move {
        let seek = groups::Seek { validate_only, ..seek.clone() };
        let groups::Changes { changes, offsets_version, .. } = ask(call, seek).await?;
        Ok(v1::SeekGroupResponse { changes: with_effects(call, changes).await, offsets_version })
    })
    .await
}

async fn undo_seek(call: &Call, request: v1::UndoSeekRequest) -> Answer<v1::UndoSeekResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let v1::UndoSeekRequest { ref group, validate_only, ref offsets_version } = request;
    once_within_budget(call, validate_only, |validate_only| async move {
        let undo =
            groups::Undo { group: group.clone(), validate_only, offsets_version: offsets_version.clone() };
        Ok(v1::UndoSeekResponse { changes: with_effects(call, ask(call, undo).await?.changes).await })
    })
    .await
}

async fn list_group_history(
    call: &Call,
    request: v1::ListGroupHistoryRequest,
) -> Answer<v1::ListGroupHistoryResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let partition = request.topic_partition.map(|named| messages::group_partition(&call.broker, Some(named)));
    let before = (!request.page_token.is_empty()).then(|| request.page_token.parse());
    let history = &groups::History {
        group: request.group,
        partition: partition.transpose()?,
        before: before.transpose().map_err(|_| bad_page_token())?,
        page_size: page_size(request.page_size)? as u32,
    };
    within_budget(call, RESPONSE_ESTIMATE_BYTES, || async move {
        let page = ask(call, history.clone()).await?;
        Ok(v1::ListGroupHistoryResponse {
            changes: messages::changes(&call.broker.image(), page.changes),
            next_page_token: page.next.map(|next| next.to_string()).unwrap_or_default(),
        })
    })
    .await
}

async fn remove_member(call: &Call, request: v1::RemoveMemberRequest) -> Answer<v1::RemoveMemberResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let v1::RemoveMemberRequest { ref group, ref member_id, validate_only } = request;
    once_within_budget(call, validate_only, |validate_only| async move {
        let remove = groups::RemoveMember { group: group.clone(), member: member_id.clone(), validate_only };
        let before = ask(call, remove).await?;
        let by_id = before.members.iter().find(|member| member.id == *member_id);
        let removed =
            by_id.or_else(|| before.members.iter().find(|member| member.profile.instance == *member_id));
        Ok(v1::RemoveMemberResponse { member: removed.cloned().map(messages::member) })
    })
    .await
}

async fn delete_group(call: &Call, request: v1::DeleteGroupRequest) -> Answer<v1::DeleteGroupResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let v1::DeleteGroupRequest { ref group, validate_only, ref offsets_version } = request;
    once_within_budget(call, validate_only, |validate_only| async move {
        let delete =
            groups::Delete { group: group.clone(), validate_only, offsets_version: offsets_version.clone() };
        let before = ask(call, delete).await?;
        Ok(v1::DeleteGroupResponse {
            offsets: messages::committed_offsets(&call.broker.image(), before.offsets),
        })
    })
    .await
}

/// Converts the items of a request, one for each partition.
fn parse_all<Given, Parsed>(
    call: &Call,
    field: &'static str,
    items: Vec<Given>,
    parse: impl Fn(&BrokerSession, Given) -> Result<Parsed, Error>,
) -> Result<Vec<Parsed>, Error> {
    let (count, most) = (items.len(), call.shared.limits.request_partitions_max_count);
    if count > most {
        let problem = format!("{count} are named; expected {most} at most (limits.request_partitions_max)");
        return Err(invalid(field, problem));
    }
    items.into_iter().map(|item| parse(&call.broker, item)).collect()
}

/// Asks the group's coordinator.
async fn ask<C: GroupCall>(call: &Call, request: C) -> Answer<C::Reply> {
    call.broker.groups().call(request.into()).await.and_then(C::open).map_err(counted)
}

/// The changes of a seek or an undo, each with the number of records that it skips.
async fn with_effects(call: &Call, changes: Vec<groups::OffsetChange>) -> Vec<v1::OffsetChange> {
    let counts = call.broker.groups().skipped_counts(&changes).await;
    let changes = messages::changes(&call.broker.image(), changes).into_iter().zip(counts);
    changes.map(|(change, skipped_count)| v1::OffsetChange { skipped_count, ..change }).collect()
}

async fn find_offset(
    call: &Call,
    to: ResolvedPartition,
    spec: OffsetSpec,
) -> Answer<groups::PartitionOffset> {
    let found = call.broker.with_forwarding().find_offset(&to, spec).await.map_err(counted)?;
    Ok(groups::PartitionOffset { partition: to.key(), offset: found.offset.0, ..Default::default() })
}
