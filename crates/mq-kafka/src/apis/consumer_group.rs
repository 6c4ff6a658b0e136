//! The protocol of groups in which the coordinator assigns the partitions (KIP-848): ConsumerGroupHeartbeat and
//! ConsumerGroupDescribe. Its members share their groups with those that come through gRPC.

use super::classic_group::new_member_id;
use super::groups::{self, by_topic};
use super::membership::Membership;
use crate::call::Call;
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::config::GroupConfig;
use mq_broker::groups::{
    GroupKind, Heartbeat, HeartbeatReply, HeldPartition, LONG_REBALANCES, Leave, MemberDescription, Profile,
};
use mq_kafka_wire::{
    ErrorCode, Uuid, consumer_group_describe as describe, consumer_group_heartbeat as heartbeat,
};

// The epochs with which a member leaves.
pub(super) const LEAVING: i32 = -1;
const LEAVING_FOR_A_WHILE: i32 = -2;
/// The longest rebalance timeout without [`LONG_REBALANCES`]. Clients send their `max.poll.interval.ms`, which may be days.
const SHORT_REBALANCE_MS_MAX: u32 = 3_600_000;
// The protocol that a member uses, in its description.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

pub(super) async fn heartbeat(call: &Call, mut request: heartbeat::Request) -> Result<heartbeat::Response> {
    if request.member_id.is_empty() && request.member_epoch == 0 {
        request.member_id = new_member_id(call);
    }
    let (member_id, epoch) = (Some(request.member_id.clone()), request.member_epoch);
    let reply = beat(call, request).await.map_err(|refusal| {
        refusal
            .replacing(ErrorCode::ILLEGAL_GENERATION, ErrorCode::FENCED_MEMBER_EPOCH)
            .replacing(ErrorCode::FENCED_INSTANCE_ID, ErrorCode::UNRELEASED_INSTANCE_ID)
            .replacing(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, ErrorCode::GROUP_ID_NOT_FOUND)
    })?;
    let assignment = reply.assignment.map(|assignment| {
        let topics = by_topic(&assignment.partitions);
        let topics =
            topics.map(|(id, _, partitions)| heartbeat::TopicPartitions { topic_id: Uuid(id.0), partitions });
        heartbeat::Assignment { topic_partitions: topics.collect() }
    });
    Ok(heartbeat::Response {
        member_id,
        member_epoch: if epoch < 0 { epoch } else { reply.epoch },
        heartbeat_interval_ms: reply.interval_ms as i32,
        assignment,
        ..Default::default()
    })
}

async fn beat(call: &Call, mut request: heartbeat::Request) -> Result<HeartbeatReply> {
    let (group, member, epoch) = (request.group_id.clone(), request.member_id.clone(), request.member_epoch);
    let kept = call.client.state().membership.take();
    let kept = kept.filter(|kept| epoch != 0 && kept.group == group && kept.member == member);
    let mut kept =
        kept.unwrap_or(Membership { group: group.clone(), member: member.clone(), ..Default::default() });
    let is_leaving = epoch == LEAVING || epoch == LEAVING_FOR_A_WHILE;
    let mut rebalance_timeout_ms = u32::try_from(request.rebalance_timeout_ms).unwrap_or(0);
    if !call.broker.image().has(LONG_REBALANCES) {
        rebalance_timeout_ms = rebalance_timeout_ms.min(SHORT_REBALANCE_MS_MAX);
    }
    let heartbeat = Heartbeat {
        group,
        member,
        epoch: if is_leaving { 0 } else { epoch },
        subscription: kept.subscribe(&mut request),
        owned: kept.own(request.topic_partitions),
        leave: is_leaving.then_some(Leave { coming_back: epoch == LEAVING_FOR_A_WHILE }),
        profile: Profile {
            session_timeout_ms: GroupConfig::SESSION_TIMEOUT_MS,
            rack: request.rack_id.unwrap_or_default(),
            rebalance_timeout_ms,
            ..call.profile(request.instance_id)
        },
        ..Default::default()
    };
    let reply = call.group(heartbeat).await?;
    if let Some(assignment) = &reply.assignment {
        kept.assign(&assignment.partitions);
    }
    if kept.is_small() {
        call.client.state().membership = Some(kept);
    }
    Ok(reply)
}

/// A classic group counts as not found, after which clients ask with DescribeGroups.
pub(super) async fn describe(call: &Call, request: describe::Request) -> describe::Response {
    let mut described = Vec::new();
    for group_id in request.group_ids {
        let found = groups::describe_consumer_group(call, &group_id).await;
        let found = found.and_then(|group| match group.kind() {
            GroupKind::Consumer => Ok(group),
            GroupKind::Classic => {
                Err(Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, "the group is a classic one"))
            }
        });
        let found = groups::only_if_whole(call, &group_id, found).await;
        let (error_code, error_message) = status_of(&found);
        let group_state = found.as_ref().map_or("", groups::state).to_owned();
        let found = found.unwrap_or_default();
        described.push(describe::DescribedGroup {
            error_code,
            error_message,
            authorized_operations: groups::operations(call, &group_id, request.include_authorized_operations),
            group_id,
            group_state,
            group_epoch: found.epoch,
            assignment_epoch: found.epoch,
            assignor_name: found.assignor,
            members: found.members.into_iter().map(describe_member).collect(),
        });
    }
    describe::Response { groups: described, ..Default::default() }
}

fn describe_member(member: MemberDescription) -> describe::Member {
    let MemberDescription { id, epoch, profile, subscription, assignment, is_guest, .. } = member;
    let describe = |held: &[HeldPartition]| describe::Assignment {
        topic_partitions: Vec::from_iter(by_topic(held).map(|(id, topic_name, partitions)| {
            describe::TopicPartitions { topic_id: Uuid(id.0), topic_name, partitions }
        })),
    };
    let unless_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    describe::Member {
        member_id: id,
        member_epoch: epoch,
        client_host: groups::host(&profile),
        instance_id: unless_empty(profile.instance),
        rack_id: unless_empty(profile.rack),
        client_id: profile.client_id,
        subscribed_topic_names: subscription.topics,
        subscribed_topic_regex: unless_empty(subscription.pattern),
        target_assignment: describe(&assignment.partitions),
        assignment: describe(&[assignment.partitions, assignment.revoking].concat()),
        member_type: if is_guest { CLASSIC_MEMBER } else { CONSUMER_MEMBER },
    }
}
