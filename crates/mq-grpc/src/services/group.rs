//! GroupService: members, committed offsets, and what operators do with groups.

pub(crate) mod budget;
pub(super) mod messages;

use super::admin::{page_size, pattern};
use super::consumer::Consumer;
use super::convert::{offset_spec, partition};
use super::deadline::time_left;
use super::describe::broker_id;
use crate::status::{invalid, rejection_status, status, stopping};
use crate::transport::calls::Call;
use budget::{RESPONSE_ESTIMATE_BYTES, WaitingRequests, once_within_budget, within_budget};
use futures::{StreamExt, TryStreamExt, stream};
use mq_broker::api::{Error, GroupCall};
use mq_broker::groups;
use mq_broker::{BrokerSession, OffsetSpec, ResolvedPartition};
use mq_port::COPIES;
use mq_proto::v1;
use mq_proto::v1::group_service_server::GroupService;
use tonic::{Request, Response, Status, Streaming};

/// How many offsets of a seek are looked up at the same time.
const LOOKUPS_CONCURRENT_MAX_COUNT: usize = 32;
/// The size of a committed offset with the longest name and metadata, in bytes.
const OFFSET_BYTES_MAX: usize = 4_500;
/// How soon a member should ask again for an offset that a transaction has staged, in ms.
const STAGED_RETRY_MS: u32 = 200;

/// Serves GroupService.
pub(crate) struct Group {
    pub(crate) consumer: Consumer,
    pub(crate) waiting: WaitingRequests,
}

#[tonic::async_trait]
impl GroupService for Group {
    type ConsumeStream = stream::BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let (call, client_id) = (Call::of(request.extensions()).for_reading(), messages::client_id(&request));
        Ok(Response::new(super::consume::serve(self.consumer.clone(), request.into_inner(), call, client_id)))
    }

    async fn group_heartbeat(
        &self,
        request: Request<v1::GroupHeartbeatRequest>,
    ) -> Result<Response<v1::GroupHeartbeatResponse>, Status> {
        let v1::GroupHeartbeatRequest { subscription, owned, .. } = request.get_ref();
        let item_count = subscription.as_ref().map_or(0, |given| given.topics.len())
            + owned.as_ref().map_or(0, |given| given.partitions.len());
        let _admitted = self.waiting.admit(&request, item_count)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let time_left = time_left(request.metadata().as_ref());
        let mut heartbeat =
            messages::heartbeat(broker, request).map_err(|error| rejection_status(broker, &error))?;
        // The coordinator ends a wait at its next tick, and the response must still come before the deadline.
        let wait_ms_max = time_left.and_then(|left| u32::try_from(left.as_millis() / 2).ok());
        heartbeat.max_wait_ms = heartbeat.max_wait_ms.min(wait_ms_max.unwrap_or(u32::MAX));
        // Nothing is reserved while a heartbeat is held. One that is repeated for its large assignment is not held.
        let answered = within_budget(broker, budget, 0, || {
            let request = heartbeat.clone();
            heartbeat.max_wait_ms = 0;
            async move { Ok(messages::heartbeat_response(&call(broker, request).await?)) }
        });
        self.consumer.stopping.run_until_cancelled(answered).await.ok_or_else(stopping)?
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let _admitted = self.waiting.admit(&request, request.get_ref().offsets.len())?;
        let broker = Call::of(request.extensions()).broker;
        let v1::CommitOffsetsRequest { group, member_id: member, member_epoch: epoch, offsets } =
            request.into_inner();
        let offsets = self
            .parse_all(&broker, "offsets", offsets, |offset| messages::partition_offset(&broker, offset))?;
        let commit = groups::Commit { group, member, epoch, offsets, ..Default::default() };
        call(&broker, commit).await?;
        Ok(Response::new(v1::CommitOffsetsResponse {}))
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let _admitted = self.waiting.admit(&request, request.get_ref().partitions.len())?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let v1::FetchOffsetsRequest { group, partitions, member_id: member, member_epoch: epoch } =
            request.into_inner();
        let partitions = self.parse_all(broker, "partitions", partitions, |named| {
            messages::group_partition(broker, Some(named))
        })?;
        let fetch = &groups::FetchOffsets { group, partitions, member, epoch };
        // A thousand members that wait for a new leader must not take the memory of all readers.
        let estimate_bytes = match fetch.partitions.len() {
            0 => RESPONSE_ESTIMATE_BYTES,
            count => RESPONSE_ESTIMATE_BYTES.min(count * OFFSET_BYTES_MAX * COPIES),
        };
        within_budget(broker, budget, estimate_bytes, || async move {
            let mut found = call(broker, fetch.clone()).await?;
            let is_unstable = |partition| found.unstable.binary_search(partition).is_ok();
            let has_to_wait = match fetch.partitions.as_slice() {
                [] => !found.unstable.is_empty(),
                asked => asked.iter().any(is_unstable),
            };
            if has_to_wait && !fetch.member.is_empty() {
                let problem =
                    "an open transaction has staged an offset; ask again when it has ended".to_owned();
                return Err(rejection_status(
                    broker,
                    &Error::Overloaded { problem, retry_after_ms: STAGED_RETRY_MS },
                ));
            }
            let image = broker.image();
            // A client that goes by names would use the offset of a deleted topic for its successor.
            let is_live = |id| image.topics.get(&id).is_some_and(|topic| topic.deleted_at_ms.is_none());
            found
                .offsets
                .retain(|offset| !fetch.partitions.is_empty() || is_live(offset.position.partition.topic()));
            Ok(v1::FetchOffsetsResponse { offsets: messages::committed_offsets(&image, found.offsets) })
        })
        .await
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let request = request.into_inner();
        let name_pattern = &request.name_pattern;
        let page_size = page_size(broker, request.page_size)? as u32;
        let list = &groups::List { after: request.page_token, page_size, with_details: false };
        within_budget(broker, budget, RESPONSE_ESTIMATE_BYTES, || async move {
            let page = call(broker, list.clone()).await?;
            // A compiled pattern may take megabytes, so none is kept while the call waits.
            let pattern = pattern(broker, name_pattern)?;
            let is_wanted =
                |name: &str| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name.as_bytes()));
            let last = page.groups.last().filter(|_| page.has_more);
            Ok(v1::ListGroupsResponse {
                groups: page
                    .groups
                    .iter()
                    .filter(|group| is_wanted(&group.name))
                    .map(messages::summary)
                    .collect(),
                next_page_token: last.map(|group| group.name.clone()).unwrap_or_default(),
            })
        })
        .await
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let group = &request.into_inner().group;
        within_budget(broker, budget, RESPONSE_ESTIMATE_BYTES, || async move {
            let found = broker.groups().describe(group).await.map_err(|error| status(&error))?;
            Ok(v1::DescribeGroupResponse {
                coordinator_id: broker.groups().coordinator_leader(group).await.map_or(0, broker_id),
                summary: Some(messages::summary(&found.group)),
                members: found.group.members.into_iter().map(messages::member).collect(),
                partitions: found.partitions.into_iter().map(messages::lag).collect(),
            })
        })
        .await
    }

    async fn seek_group(
        &self,
        request: Request<v1::SeekGroupRequest>,
    ) -> Result<Response<v1::SeekGroupResponse>, Status> {
        let _admitted = self.waiting.admit(&request, request.get_ref().partitions.len())?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let v1::SeekGroupRequest { group, partitions, validate_only } = request.into_inner();
        if partitions.is_empty() {
            return Err(invalid(
                broker,
                "partitions",
                "none is named; DescribeGroup lists those of the group",
            ));
        }
        let targets = self.parse_all(broker, "partitions", partitions, |target| {
            Ok((
                broker.resolve_without_metrics(&partition(target.topic_partition)?)?,
                offset_spec(target.spec)?,
            ))
        })?;
        let lookups = stream::iter(targets).map(|(partition, spec)| find_offset(broker, partition, spec));
        let offsets = lookups.buffered(LOOKUPS_CONCURRENT_MAX_COUNT).try_collect().await?;
        let seek = &groups::Seek { group, offsets, validate_only };
        once_within_budget(broker, budget, validate_only, |validate_only| async move {
            let seek = groups::Seek { validate_only, ..seek.clone() };
            Ok(v1::SeekGroupResponse { changes: changes(broker, seek).await?.0 })
        })
        .await
    }

    async fn undo_seek(
        &self,
        request: Request<v1::UndoSeekRequest>,
    ) -> Result<Response<v1::UndoSeekResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let v1::UndoSeekRequest { ref group, validate_only } = request.into_inner();
        once_within_budget(broker, budget, validate_only, |validate_only| async move {
            let undo = groups::Undo { group: group.clone(), validate_only };
            Ok(v1::UndoSeekResponse { changes: changes(broker, undo).await?.0 })
        })
        .await
    }

    async fn list_group_history(
        &self,
        request: Request<v1::ListGroupHistoryRequest>,
    ) -> Result<Response<v1::ListGroupHistoryResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let request = request.into_inner();
        let partition = request.topic_partition.map(|named| messages::group_partition(broker, Some(named)));
        let before = (!request.page_token.is_empty()).then(|| request.page_token.parse());
        let bad_token =
            |_| invalid(broker, "page_token", "it is not one that this call gave; begin with an empty one");
        let history = &groups::History {
            group: request.group,
            partition: partition.transpose().map_err(|error| rejection_status(broker, &error))?,
            before: before.transpose().map_err(bad_token)?,
            page_size: page_size(broker, request.page_size)? as u32,
        };
        within_budget(broker, budget, RESPONSE_ESTIMATE_BYTES, || async move {
            let (changes, next_page_token) = changes(broker, history.clone()).await?;
            Ok(v1::ListGroupHistoryResponse { changes, next_page_token })
        })
        .await
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let v1::RemoveMemberRequest { ref group, ref member_id, validate_only } = request.into_inner();
        once_within_budget(broker, budget, validate_only, |validate_only| async move {
            let remove =
                groups::RemoveMember { group: group.clone(), member: member_id.clone(), validate_only };
            let before = call(broker, remove).await?;
            let by_id = before.members.iter().find(|member| member.id == *member_id);
            let removed =
                by_id.or_else(|| before.members.iter().find(|member| member.profile.instance == *member_id));
            Ok(v1::RemoveMemberResponse { member: removed.cloned().map(messages::member) })
        })
        .await
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let v1::DeleteGroupRequest { ref group, validate_only } = request.into_inner();
        once_within_budget(broker, budget, validate_only, |validate_only| async move {
            let delete = groups::Delete { group: group.clone(), validate_only };
            let before = call(broker, delete).await?;
            Ok(v1::DeleteGroupResponse {
                offsets: messages::committed_offsets(&broker.image(), before.offsets),
            })
        })
        .await
    }
}

impl Group {
    /// Converts the items of a request, one for each partition.
    fn parse_all<Given, Parsed>(
        &self,
        broker: &BrokerSession,
        field: &'static str,
        items: Vec<Given>,
        parse: impl Fn(Given) -> Result<Parsed, Error>,
    ) -> Result<Vec<Parsed>, Status> {
        let (count, most) = (items.len(), self.consumer.limits.request_partitions_max_count);
        if count > most {
            let problem =
                format!("{count} are named; expected {most} at most (limits.request_partitions_max)");
            return Err(invalid(broker, field, problem));
        }
        items.into_iter().map(|item| parse(item).map_err(|error| rejection_status(broker, &error))).collect()
    }
}

async fn call<C: GroupCall>(broker: &BrokerSession, request: C) -> Result<C::Reply, Status> {
    broker.groups().call(request.into()).await.and_then(C::open).map_err(|error| status(&error))
}

/// The changes that a request makes or lists, and the token of their next page.
async fn changes(
    broker: &BrokerSession,
    request: impl GroupCall<Reply = groups::Changes>,
) -> Result<(Vec<v1::OffsetChange>, String), Status> {
    let page = call(broker, request).await?;
    Ok((
        messages::changes(&broker.image(), page.changes),
        page.next.map(|next| next.to_string()).unwrap_or_default(),
    ))
}

async fn find_offset(
    broker: &BrokerSession,
    to: ResolvedPartition,
    spec: OffsetSpec,
) -> Result<groups::PartitionOffset, Status> {
    let found = broker.with_forwarding().find_offset(&to, spec).await.map_err(|error| status(&error))?;
    let partition = to.key();
    Ok(groups::PartitionOffset { partition, offset: found.offset.0, ..Default::default() })
}
