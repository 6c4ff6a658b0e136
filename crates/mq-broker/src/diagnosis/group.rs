//! Why a consumer group makes no progress.

use super::{PARTITIONS_NAMED_MAX, merge, shorten};
use crate::coordination::group_lag::{GroupStatus, PartitionLag};
use mq_model::groups::{GroupDescription, GroupKind, HeldPartition, MemberDescription};
use mq_model::image::Image;
use mq_node::health::{Finding, Severity};
use mq_types::FindingCode;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A member holds up a rebalance if it does not release a revoked partition, join or sync within this time, in ms.
const SLOW_RELEASE_MS: i64 = 5_000;
/// A member is stuck or behind once records have waited for its commit for this long, in ms.
const SLOW_COMMIT_MS: i64 = 30_000;
/// A group without members is in use for so long after a commit, in ms.
const RECENT_COMMIT_MS: i64 = 300_000;

impl GroupStatus {
    /// The problems of the group, the worst first.
    pub(crate) fn findings(&self, image: &Image, now_ms: i64) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.group.members.iter().filter_map(|member| {
            member_finding(&self.group, member, now_ms)
                .or_else(|| awaited_finding(&self.group, member, now_ms))
        }));
        findings.extend(merge(self.partitions.iter().filter_map(|lag| partition_finding(lag, now_ms))));
        let subscribed =
            BTreeSet::from_iter(self.group.members.iter().flat_map(|member| &member.subscription.topics));
        findings.extend(subscribed.into_iter().filter(|topic| image.topic(topic).is_none()).map(|topic| {
            let message =
                "members subscribe to this topic, which does not exist; create it, or correct its name";
            Finding::new(Severity::Warning, FindingCode::MissingTopic, topic, message)
        }));
        findings.extend(self.group_finding(now_ms));
        findings.extend(filters_finding(&self.group));
        let mut findings =
            shorten(findings, "group", "`mqctl group describe` shows all members and partitions");
        findings.sort_by_key(|finding| Reverse(finding.severity));
        findings
    }

    fn group_finding(&self, now_ms: i64) -> Option<Finding> {
        let members = &self.group.members;
        let lag: u64 = self.partitions.iter().filter_map(PartitionLag::lag_records).sum();
        let assignable = members.iter().filter(|member| !member.subscription.is_sharing());
        let idle_count = assignable.filter(|member| member.assignment.partitions.is_empty()).count();
        let finding = |severity, code, message: &str| {
            Some(Finding::new(severity, code, "group", message).since(Some(self.group.changed_at_ms)))
        };
        let last_commit_ms = self.partitions.iter().filter_map(|lag| lag.committed_at_ms).max();
        // Such a reader has chosen its partitions itself, unless the commits are from members that have left since.
        // A seek sets the time of the last commit too, but is no sign of a reader.
        let commits_alone = last_commit_ms.is_some_and(|at_ms| {
            at_ms >= self.group.changed_at_ms
                && at_ms > self.group.sought_at_ms
                && now_ms.saturating_sub(at_ms) < RECENT_COMMIT_MS
        });
        if members.is_empty() && commits_alone {
            finding(
                Severity::Info,
                FindingCode::NoMembers,
                "a client commits offsets for the group without joining it",
            )
        } else if members.is_empty() {
            let message = "no consumer is running; start a consumer, or run `mqctl group delete` if the group is no longer needed";
            finding(if lag > 0 { Severity::Warning } else { Severity::Info }, FindingCode::NoMembers, message)
        } else if self.group.is_rebalancing {
            let effect = match self.group.kind() {
                GroupKind::Classic => "unless the assignor is cooperative, consumption is paused",
                _ => "those that do not move are consumed as usual",
            };
            let message = format!("partitions are being reassigned; {effect}");
            finding(Severity::Info, FindingCode::Rebalancing, &message)
        } else if idle_count > 0 && self.group.protocol_type == GroupDescription::CONSUMER {
            let message = format!(
                "there is no partition for {idle_count} of the {} members; check what they subscribe to, or add partitions",
                members.len()
            );
            finding(Severity::Info, FindingCode::IdleMembers, &message)
        } else {
            None
        }
    }
}

fn member_finding(group: &GroupDescription, member: &MemberDescription, now_ms: i64) -> Option<Finding> {
    let MemberDescription { id, profile, assignment, .. } = member;
    let (code, problem, timeout_ms, since_ms) = if member.is_away && group.is_self_assigned() {
        let problem =
            format!("has disconnected, and still has the locks of {}", names(assignment.partitions.iter()));
        let since_ms = now_ms.saturating_sub_unsigned(member.silent_ms);
        (FindingCode::MemberSilent, problem, profile.rebalance_timeout_ms, since_ms)
    } else if member.is_away || member.silent_ms > 2 * u64::from(member.interval_ms) {
        let what = if member.is_away { "has left temporarily" } else { "sends no heartbeats" };
        let problem =
            format!("{what}, and holds {}", names(assignment.partitions.iter().chain(&assignment.revoking)));
        let since_ms = now_ms.saturating_sub_unsigned(member.silent_ms);
        (FindingCode::MemberSilent, problem, profile.session_timeout_ms, since_ms)
    } else {
        let revoked_at_ms = assignment.revoking.iter().map(|held| held.changed_at_ms).min();
        let since_ms = revoked_at_ms.filter(|at_ms| now_ms.saturating_sub(*at_ms) >= SLOW_RELEASE_MS)?;
        let problem =
            format!("is blocking the rebalance: it has not released {}", names(assignment.revoking.iter()));
        (FindingCode::RebalanceStuck, problem, profile.rebalance_timeout_ms, since_ms)
    };
    let message = format!(
        "the client at {} {problem}; wait for its timeout of {timeout_ms} ms, or run `mqctl group remove-member`",
        profile.address
    );
    Some(Finding::new(Severity::Warning, code, format!("member {id}"), message).since(Some(since_ms)))
}

/// Each member of a self-assigned group takes its part of every topic's partitions, whatever it subscribes to.
fn filters_finding(group: &GroupDescription) -> Option<Finding> {
    let mut listed = group.members.iter().filter(|member| !member.is_away);
    let first = listed.next()?;
    let other = listed.find(|member| member.profile.filters_hash != first.profile.filters_hash)?;
    let message = format!(
        "members {} and {} have different topics or filters, so in its own partitions each skips records that only the \
         other subscribes to; give all members the same subscriptions, or use two groups",
        first.id, other.id
    );
    Some(
        Finding::new(Severity::Warning, FindingCode::FilterConflict, "group", message)
            .since(Some(group.changed_at_ms)),
    )
}

/// The finding about a classic member that sends heartbeats, but does not join or sync.
fn awaited_finding(group: &GroupDescription, member: &MemberDescription, now_ms: i64) -> Option<Finding> {
    if !member.is_awaited
        || !group.is_rebalancing
        || now_ms.saturating_sub(group.changed_at_ms) < SLOW_RELEASE_MS
    {
        return None;
    }
    let message = format!(
        "the client at {} is blocking the rebalance: it has not {}; wait for the longest rebalance timeout of the members, \
         or run `mqctl group remove-member`",
        member.profile.address,
        if group.is_syncing { "synced" } else { "joined again" }
    );
    let subject = format!("member {}", member.id);
    let finding = Finding::new(Severity::Warning, FindingCode::RebalanceStuck, subject, message);
    Some(finding.since(Some(group.changed_at_ms)))
}

/// The messages name nothing that differs between partitions with the same problem, so that they can be merged.
fn partition_finding(lag: &PartitionLag, now_ms: i64) -> Option<Finding> {
    let subject = lag.partition.to_string();
    let Some(bounds) = lag.bounds else {
        let message = "no leader answers, so the lag is unknown; `mqctl explain partition` shows the cause";
        return Some(Finding::new(Severity::Error, FindingCode::PartitionUnavailable, subject, message));
    };
    if lag.is_out_of_range() {
        let message = match lag.committed < Some(bounds.log_start) {
            true => {
                "records were deleted before the group committed them; to continue without them, stop the members and run \
                     `mqctl group seek GROUP --to earliest --out-of-range`"
            }
            false => {
                "the committed offset lies beyond the end of the log; stop the members, and choose another \
                      with `mqctl group seek GROUP --to OFFSET --out-of-range`"
            }
        };
        return Some(Finding::new(Severity::Error, FindingCode::OffsetOutOfRange, subject, message));
    }
    let member = lag.member.as_ref()?;
    let appended_at_ms = now_ms.saturating_sub(lag.lag_ms.filter(|lag_ms| *lag_ms >= SLOW_COMMIT_MS)?);
    let waits_since_ms = appended_at_ms.max(lag.committed_at_ms.max(lag.assigned_at_ms)?);
    Some(if now_ms.saturating_sub(waits_since_ms) >= SLOW_COMMIT_MS {
        let message = format!(
            "records are waiting, but member {member} is not committing; check its log, or restart it"
        );
        Finding::new(Severity::Warning, FindingCode::NotCommitting, subject, message)
            .since(Some(waits_since_ms))
    } else {
        let message =
            format!("member {member} is behind; if the lag does not shrink, add members or speed it up");
        Finding::new(Severity::Info, FindingCode::Lagging, subject, message).since(Some(appended_at_ms))
    })
}

/// Names the first of these partitions, and counts the others.
fn names<'held>(mut held: impl Iterator<Item = &'held HeldPartition>) -> String {
    let name = |held: &HeldPartition| format!("{}/{}", held.topic_name, held.partition.partition());
    let named = Vec::from_iter(held.by_ref().take(PARTITIONS_NAMED_MAX).map(name)).join(", ");
    match held.count() {
        0 if named.is_empty() => "no partition".to_owned(),
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests;
