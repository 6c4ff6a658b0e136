//! The checks of a request that need no state. Anybody who reaches a broker can send any request.

use super::Options;
use crate::state::subscription::{RANGE, UNIFORM};
use mq_model::api::{Error, invalid};
use mq_model::groups::keys::{Claim, KeyRequests, Plan, Settle};
use mq_model::groups::{
    Action, ClassicHeartbeat, ClassicLeave, Heartbeat, Init, Join, MEMBER_ID_BYTES_MAX, METADATA_BYTES_MAX,
    MemberAction, PartitionOffset, Profile, Request, SUBSCRIBED_TOPICS_MAX, SelfAssigned, StageOffsets,
    Subscription, SyncAssignment, TransactionRequest,
};
use mq_types::name::{check_group_name, check_topic_name};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

const MALFORMED_CLAIM: Error = Error::Internal { what: "the claim of an idempotency key is malformed" };

/// The size of an encoded request, and so about that of the largest entry.
const REQUEST_BYTES_MAX: usize = 2 << 20;
const TEXT_BYTES_MAX: usize = 255;
pub(crate) const PATTERN_BYTES_MAX: usize = 1_024;
/// The longest `max.poll.interval.ms` of a Kafka consumer. A shorter limit would remove a member in the middle of its batch.
pub(crate) const REBALANCE_TIMEOUT_MS_MAX: u32 = i32::MAX.unsigned_abs();
/// A join compares each of its protocols with those of all members.
const PROTOCOLS_MAX: usize = 16;

pub(crate) fn check_request(request: &Request, options: &Options) -> Result<(), Error> {
    check_size("request", request.encoded_len(), REQUEST_BYTES_MAX)?;
    if let Some(group) = request.group() {
        check_group_name(group).map_err(|error| invalid("group", error))?;
    }
    match request {
        Request::Heartbeat(heartbeat) => check_heartbeat(heartbeat, options),
        Request::Commit(commit) => {
            check_sender(&commit.member, &commit.instance)?;
            check_offsets(&commit.offsets)
        }
        Request::FetchOffsets(fetch) => check_text("member_id", &fetch.member, MEMBER_ID_BYTES_MAX),
        Request::Seek(seek) => check_offsets(&seek.offsets),
        Request::RemoveMember(remove) => check_text("member_id", &remove.member, TEXT_BYTES_MAX),
        Request::Join(join) => check_join(join, options),
        Request::Sync(SyncAssignment { member, instance, .. })
        | Request::ClassicHeartbeat(ClassicHeartbeat { member, instance, .. })
        | Request::ClassicLeave(ClassicLeave { member, instance, .. }) => check_sender(member, instance),
        Request::Transaction(asked) => check_transaction(asked, options),
        Request::SelfAssigned(asked) => check_self_assigned(asked, options),
        Request::Undo(_)
        | Request::DeleteOffsets(_)
        | Request::History(_)
        | Request::Describe(_)
        | Request::List(_)
        | Request::LowestPositions(_)
        | Request::Delete(_) => Ok(()),
    }
}

fn check_transaction(request: &TransactionRequest, options: &Options) -> Result<(), Error> {
    let longest_ms = options.transaction_timeout_ms_max;
    match &request.action {
        Some(Action::Init(Init { timeout_ms, .. }))
            if !(1..=longest_ms).contains(&timeout_ms.cast_unsigned()) =>
        {
            Err(invalid("transaction_timeout_ms", format!("it is {timeout_ms}; expected 1 to {longest_ms}")))
        }
        Some(Action::Enlist(enlist)) => enlist
            .participants
            .groups
            .iter()
            .try_for_each(|group| check_group_name(group).map_err(|error| invalid("group", error))),
        Some(Action::StageOffsets(StageOffsets { commit, .. })) if commit.group != request.name => {
            Err(invalid("group", "the offsets are those of another group"))
        }
        Some(Action::StageOffsets(StageOffsets { commit, .. })) => {
            check_sender(&commit.member, &commit.instance).and_then(|()| check_offsets(&commit.offsets))
        }
        Some(Action::Claim(claim)) if claim.key.name() != request.name => Err(MALFORMED_CLAIM),
        Some(Action::Claim(claim)) => check_claim(claim),
        Some(Action::Keys(KeyRequests { settles, claims })) => {
            if !settles.iter().all(Settle::can_be_joined) || !claims.iter().all(Claim::can_be_joined) {
                return Err(MALFORMED_CLAIM);
            }
            claims.iter().try_for_each(check_claim)
        }
        _ => Ok(()),
    }
}

fn check_claim(claim: &Claim) -> Result<(), Error> {
    let has_routes =
        |plan: &Plan| plan.batches.iter().all(|batch| (batch.route as usize) < plan.routes.len());
    if !claim.plan.as_ref().is_none_or(has_routes) {
        return Err(MALFORMED_CLAIM);
    }

    let mut groups = claim.participants.iter().flat_map(|participants| &participants.groups);
    groups.try_for_each(|group| check_group_name(group).map_err(|error| invalid("group", error)))
}

fn check_heartbeat(heartbeat: &Heartbeat, options: &Options) -> Result<(), Error> {
    let Heartbeat { member, epoch, profile, subscription, .. } = heartbeat;
    check_member_id(member)?;
    subscription.as_ref().map_or(Ok(()), check_subscription)?;
    if *epoch < 0 {
        return Err(invalid(
            "member_epoch",
            format!("it is {epoch}; expected 0 to join, or the member's epoch"),
        ));
    }
    if *epoch > 0 || heartbeat.leave.is_some() {
        return Ok(()); // a member must outlive a change to a leader with other limits
    }
    check_profile(profile, options)?;
    check_timeout("rebalance_timeout_ms", profile.rebalance_timeout_ms, 1..=REBALANCE_TIMEOUT_MS_MAX)
}

fn check_self_assigned(request: &SelfAssigned, options: &Options) -> Result<(), Error> {
    check_profile(&request.profile, options)?;
    check_sender(&request.member, "")?;
    match &request.member_action {
        None | Some(MemberAction::List(())) => Ok(()),
        Some(MemberAction::Commit(positions)) => check_offsets(&positions.offsets),
        Some(MemberAction::Stay(subscription)) => {
            check_member_id(&request.member)?;
            check_subscription(subscription)
        }
        Some(MemberAction::Leave(()) | MemberAction::Lock(_) | MemberAction::Unlock(_)) => {
            check_member_id(&request.member)
        }
    }
}

fn check_join(join: &Join, options: &Options) -> Result<(), Error> {
    check_member_id(&join.member)?;
    check_profile(&join.profile, options)?;
    check_text("protocol_type", &join.protocol_type, TEXT_BYTES_MAX)?;
    if join.protocols.len() > PROTOCOLS_MAX {
        let problem = format!("there are {}; expected {PROTOCOLS_MAX} at most", join.protocols.len());
        return Err(invalid("protocols", problem));
    }
    join.protocols.iter().try_for_each(|protocol| check_text("protocols", &protocol.name, TEXT_BYTES_MAX))
}

fn check_member_id(member: &str) -> Result<(), Error> {
    if member.is_empty() {
        return Err(invalid("member_id", "it is empty; expected a random UUID"));
    }
    check_text("member_id", member, MEMBER_ID_BYTES_MAX)
}

fn check_sender(member: &str, instance: &str) -> Result<(), Error> {
    check_text("member_id", member, MEMBER_ID_BYTES_MAX)?;
    check_text("instance_id", instance, TEXT_BYTES_MAX)
}

/// Checks all but the rebalance timeout, which has no limit for classic members.
fn check_profile(profile: &Profile, options: &Options) -> Result<(), Error> {
    check_text("instance_id", &profile.instance, TEXT_BYTES_MAX)?;
    check_text("client_id", &profile.client_id, TEXT_BYTES_MAX)?;
    check_text("address", &profile.address, TEXT_BYTES_MAX)?;
    check_text("rack", &profile.rack, TEXT_BYTES_MAX)?;
    let allowed_ms = options.session_timeout_ms_min..=options.session_timeout_ms_max;
    check_timeout("session_timeout_ms", profile.session_timeout_ms, allowed_ms)
}

fn check_timeout(field: &'static str, ms: u32, allowed_ms: RangeInclusive<u32>) -> Result<(), Error> {
    if ms != 0 && !allowed_ms.contains(&ms) {
        let (shortest_ms, longest_ms) = allowed_ms.into_inner();
        let problem = format!("it is {ms}; expected {shortest_ms} to {longest_ms}, or 0 for the default");
        return Err(invalid(field, problem));
    }
    Ok(())
}

fn check_subscription(subscription: &Subscription) -> Result<(), Error> {
    let Subscription { topics, pattern, assignor, permitted } = subscription;
    if permitted.as_ref().is_some_and(|permitted| !permitted.names.is_sorted()) {
        return Err(Error::Internal { what: "the permitted topics of a pattern are not sorted" });
    }
    if topics.len() > SUBSCRIBED_TOPICS_MAX {
        let problem =
            format!("there are {}; name {SUBSCRIBED_TOPICS_MAX} at most, or use a pattern", topics.len());
        return Err(invalid("topics", problem));
    }
    for topic in topics {
        check_topic_name(topic).map_err(|error| invalid("topics", error))?;
    }
    if !["", UNIFORM, RANGE, Subscription::SHARING].contains(&assignor.as_str()) {
        return Err(invalid("assignor", format!("there is no such assignor; expected {UNIFORM} or {RANGE}")));
    }
    check_text("topic_pattern", pattern, PATTERN_BYTES_MAX)
}

fn check_offsets(offsets: &[PartitionOffset]) -> Result<(), Error> {
    let mut seen = BTreeSet::new();
    for PartitionOffset { partition, offset, metadata, .. } in offsets {
        check_size("metadata", metadata.len(), METADATA_BYTES_MAX)?;
        if i64::try_from(*offset).is_err() {
            return Err(invalid("next_offset", format!("it is {offset}; expected less than 2^63")));
        }
        if !seen.insert(partition) {
            return Err(invalid(
                "offsets",
                format!("partition {partition:?} appears twice; give it one offset"),
            ));
        }
    }
    Ok(())
}

/// Checks a text that is shown to operators, whose terminals would obey control characters.
fn check_text(field: &'static str, text: &str, bytes_max: usize) -> Result<(), Error> {
    check_size(field, text.len(), bytes_max)?;
    match text.find(char::is_control) {
        Some(at) => Err(invalid(field, format!("byte {at} begins a control character; expected none"))),
        None => Ok(()),
    }
}

fn check_size(field: &'static str, bytes: usize, bytes_max: usize) -> Result<(), Error> {
    if bytes > bytes_max {
        return Err(invalid(field, format!("it has {bytes} bytes; expected {bytes_max} at most")));
    }
    Ok(())
}
