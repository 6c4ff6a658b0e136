//! The classic protocol of groups, in which a member assigns the partitions: JoinGroup, SyncGroup, Heartbeat and
//! LeaveGroup. The coordinator has the rules.

use crate::call::Call;
use crate::refusal::{Refusal, Result, code_of};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::groups::{
    ClassicHeartbeat, ClassicLeave, Join, Joined, MemberAssignment, Profile, Protocol, RemoveMember, Request,
    SyncAssignment,
};
use mq_kafka_wire::join_group::{self, JoinGroupResponseMember};
use mq_kafka_wire::leave_group::{self, MemberIdentity, MemberResponse};
use mq_kafka_wire::{ErrorCode, heartbeat, sync_group as sync};
use std::time::Duration;
use uuid::fmt::Hyphenated;
use uuid::{Builder, Uuid};

/// From this version of JoinGroup on, a new member is first told its id. Otherwise each attempt that times out would
/// leave a member behind.
const ID_FIRST_VERSION: i16 = 4;
/// How much of the client's id a member's id begins with. With a UUID, that fits the coordinator's limit.
const ID_PREFIX_BYTES_MAX: usize = 27;

/// The id ends with a UUID of version 7, which has the time at which it was made.
pub(super) fn new_member_id(call: &Call) -> String {
    let client_id = call.profile(None).client_id;
    let [_, _, _, _, _, _, random @ ..] = Uuid::new_v4().into_bytes();
    let unique =
        Builder::from_unix_timestamp_millis(mq_broker::wall_ms().cast_unsigned(), &random).into_uuid();
    format!("{}-{unique}", &client_id[..client_id.floor_char_boundary(ID_PREFIX_BYTES_MAX)])
}

/// Whether an id was given out within a session timeout. As in Kafka, no new member can join with it after that: its
/// client was removed, and must hear so, or it would go on with partitions that others have had since.
fn is_fresh(member: &str, session_timeout_ms: u32) -> bool {
    let unique = member.get(member.len().saturating_sub(Hyphenated::LENGTH)..).map(Uuid::try_parse);
    let Some(made_at) = unique.and_then(Result::ok).and_then(|unique| unique.get_timestamp()) else {
        return false;
    };
    let (seconds, nanos) = made_at.to_unix();
    let until = Duration::new(seconds, nanos) + Duration::from_millis(session_timeout_ms.into());
    Duration::from_millis(mq_broker::wall_ms().cast_unsigned()) <= until
}

pub(super) async fn join_group(call: &Call, request: join_group::Request) -> join_group::Response {
    let is_new = request.member_id.is_empty();
    let member_id = if is_new { new_member_id(call) } else { request.member_id.clone() };
    let Joined { generation, protocol_type, protocol, leader, members, skip_assignment, .. } =
        match join(call, request, member_id.clone()).await {
            Ok(joined) => joined,
            Err(Refusal { code, .. }) => {
                // A static member that came back with an id that the coordinator has never accepted would be fenced.
                let member_id =
                    if is_new && code != ErrorCode::MEMBER_ID_REQUIRED { String::new() } else { member_id };
                return join_group::Response { error_code: code, member_id, ..Default::default() };
            }
        };
    let members = members.into_iter().map(|member| JoinGroupResponseMember {
        member_id: member.id,
        group_instance_id: Some(member.instance).filter(|instance| !instance.is_empty()),
        metadata: member.metadata,
    });
    join_group::Response {
        generation_id: generation,
        protocol_type: Some(protocol_type),
        protocol_name: Some(protocol),
        leader,
        skip_assignment,
        member_id,
        members: members.collect(),
        ..Default::default()
    }
}

async fn join(call: &Call, request: join_group::Request, member: String) -> Result<Joined> {
    let is_new = request.member_id.is_empty();
    if is_new && request.group_instance_id.is_none() && call.header.version >= ID_FIRST_VERSION {
        call.broker.refuse_early(Operation::Read, ResourceType::Group, &request.group_id)?;
        return Err(Refusal::new(ErrorCode::MEMBER_ID_REQUIRED, "join again with this id"));
    }
    // To the coordinator, a timeout of 0 means its default.
    let session_timeout_ms = u32::try_from(request.session_timeout_ms).unwrap_or(0).max(1);
    let rebalance_timeout_ms = u32::try_from(request.rebalance_timeout_ms).unwrap_or(session_timeout_ms);
    let protocols = request.protocols.into_iter().map(|it| Protocol { name: it.name, metadata: it.metadata });
    let profile = call.profile(request.group_instance_id);
    let join = Join {
        group: request.group_id,
        is_returning: !is_fresh(&member, session_timeout_ms),
        member,
        is_new,
        profile: Profile { session_timeout_ms, rebalance_timeout_ms, ..profile },
        protocol_type: request.protocol_type,
        protocols: protocols.collect(),
        ..Default::default()
    };
    call.group(join).await
}

pub(super) async fn sync_group(call: &Call, request: sync::Request) -> Result<sync::Response> {
    let assignments = request.assignments.into_iter();
    let assignments =
        assignments.map(|it| MemberAssignment { member: it.member_id, assignment: it.assignment });
    let sync = SyncAssignment {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id.unwrap_or_default(),
        generation: request.generation_id,
        protocol_type: request.protocol_type.unwrap_or_default(),
        protocol: request.protocol_name.unwrap_or_default(),
        assignments: assignments.collect(),
        ..Default::default()
    };
    let synced = call.group(sync).await?;
    let (protocol_type, protocol_name) = (Some(synced.protocol_type), Some(synced.protocol));
    Ok(sync::Response { protocol_type, protocol_name, assignment: synced.assignment, ..Default::default() })
}

pub(super) async fn heartbeat(call: &Call, request: heartbeat::Request) -> heartbeat::Response {
    let heartbeat = ClassicHeartbeat {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id.unwrap_or_default(),
        generation: request.generation_id,
        ..Default::default()
    };
    let error_code = code_of(&call.group(Request::ClassicHeartbeat(heartbeat)).await);
    heartbeat::Response { error_code, ..Default::default() }
}

/// Before version 3, a request has one member, whose error is that of the response.
pub(super) async fn leave_group(call: &Call, request: leave_group::Request) -> leave_group::Response {
    let mut response = leave_group::Response::default();
    if call.header.version < 3 {
        response.error_code = leave(call, &request.group_id, &request.member_id, "").await;
    }
    for MemberIdentity { member_id, group_instance_id, .. } in request.members {
        let instance = group_instance_id.as_deref().unwrap_or_default();
        let error_code = leave(call, &request.group_id, &member_id, instance).await;
        if ![ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_INSTANCE_ID]
            .contains(&error_code)
        {
            return leave_group::Response { error_code, ..Default::default() };
        }
        response.members.push(MemberResponse { member_id, group_instance_id, error_code });
    }
    response
}

/// Operators remove members with this request too, also from groups of KIP-848. For those, and for the member of another
/// user, they must be allowed to manage the group.
async fn leave(call: &Call, group: &str, member: &str, instance: &str) -> ErrorCode {
    let (group, member, instance) = (group.to_owned(), member.to_owned(), instance.to_owned());
    let operation = call.broker.permissions().kafka().operation_to_manage(&group);
    let may_remove = call.broker.may(operation, ResourceType::Group, &group);
    let named = if member.is_empty() { &instance } else { &member };
    let remove = RemoveMember { group: group.clone(), member: named.clone(), validate_only: false };
    let leave = ClassicLeave { group, member, instance, ..Default::default() };
    let left = match code_of(&call.group(Request::ClassicLeave(leave)).await) {
        ErrorCode::ILLEGAL_GENERATION | ErrorCode::UNKNOWN_MEMBER_ID if may_remove => {
            code_of(&call.group(remove).await)
        }
        ErrorCode::ILLEGAL_GENERATION => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        code => code,
    };
    if left == ErrorCode::GROUP_ID_NOT_FOUND { ErrorCode::UNKNOWN_MEMBER_ID } else { left }
}
