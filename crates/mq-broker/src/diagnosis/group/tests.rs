//! The findings about groups that need time to pass.

use super::*;
use mq_model::image::Topic;
use mq_node::{Bounds, ResolvedPartition};
use mq_types::{Offset, QuorumId, Term, TopicId};

fn code_and_since(finding: Option<Finding>) -> String {
    finding.map_or("none".to_owned(), |found| format!("{} {}", found.code, found.since_ms.unwrap()))
}

#[test]
fn a_member_is_reported_when_it_misses_two_heartbeats_or_keeps_a_revoked_partition() {
    for (silent_ms, revoked_at_ms, expected) in
        [(2_000, 5_001, "none"), (2_001, 5_000, "MEMBER_SILENT 7999"), (0, 5_000, "REBALANCE_STUCK 5000")]
    {
        let mut member = MemberDescription { silent_ms, interval_ms: 1_000, ..Default::default() };
        member.assignment.revoking.push(HeldPartition { changed_at_ms: revoked_at_ms, ..Default::default() });
        assert_eq!(code_and_since(member_finding(&GroupDescription::default(), &member, 10_000)), expected);
    }
}

#[test]
fn a_member_is_stuck_only_if_it_has_had_records_and_time_to_commit_them() {
    let topic = Topic {
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
        defaults: Default::default(),
        id: TopicId([1; 16]),
        name: "t".into(),
        configs: [].into(),
        replication_factor: 1,
        partitions: Vec::new(),
        deleted_at_ms: None,
        charged_to: String::new(),
        queues: Default::default(),
    };
    let partition = ResolvedPartition { topic: topic.into(), partition: 0, quorum: QuorumId(1_024) };
    for (lag_ms, committed_at_ms, assigned_at_ms, expected) in [
        (29_999, 0, 0, "none"),
        (40_000, 0, 0, "NOT_COMMITTING 60000"),
        (40_000, 70_000, 0, "NOT_COMMITTING 70000"),
        (40_000, 70_001, 0, "LAGGING 60000"),
        (40_000, 0, 70_001, "LAGGING 60000"),
    ] {
        let lag = PartitionLag {
            partition: partition.clone(),
            committed: Some(Offset(1)),
            committed_at_ms: Some(committed_at_ms),
            member: Some("m".into()),
            assigned_at_ms: Some(assigned_at_ms),
            bounds: Some(Bounds {
                log_start: Offset(0),
                high_watermark: Offset(2),
                last_stable: Offset(2),
                term: Term(1),
            }),
            lag_ms: Some(lag_ms),
        };
        assert_eq!(code_and_since(partition_finding(&lag, 100_000)), expected);
    }
}
