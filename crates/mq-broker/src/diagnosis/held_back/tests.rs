//! The findings about transactions that need time to pass, or a partition that takes no marker.

use super::*;
use mq_model::groups::Marker;
use mq_model::image::Topic;
use mq_types::{Offset, QuorumId, Term, TopicId};

const NOW_MS: i64 = 1_000_000;

fn held_for(age_ms: i64) -> HeldBack {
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
    HeldBack {
        partition: ResolvedPartition { topic: topic.into(), partition: 0, quorum: QuorumId(1_024) },
        bounds: Bounds {
            log_start: Offset(0),
            high_watermark: Offset(9),
            last_stable: Offset(3),
            term: Term(1),
        },
        age_ms,
    }
}

fn open() -> TransactionInfo {
    let phase = TransactionPhase::Open.into();
    TransactionInfo { phase, timeout_ms: 900_000, began_at_ms: NOW_MS - 100_000, ..Default::default() }
}

#[test]
fn an_open_transaction_is_a_warning_after_a_minute_and_never_an_error() {
    let holder = Holder { id: Some("job"), info: open() };
    for (age_ms, severity) in
        [(59_999, Severity::Info), (60_000, Severity::Warning), (900_000, Severity::Warning)]
    {
        let found = held_for(age_ms).finding(Some(&holder), NOW_MS);
        assert_eq!((found.severity, found.since_ms), (severity, Some(NOW_MS - age_ms)));
        assert!(found.message.ends_with("in 800 s; if the producer is gone, `mqctl transaction abort job`"));
    }
}

#[test]
fn a_committed_transaction_gets_no_advice_to_abort_and_is_an_error_if_its_marker_stays_away() {
    let marker = Some(Marker { is_commit: true, ..Default::default() });
    for (decided_ms, severity) in [(59_999, Severity::Warning), (60_000, Severity::Error)] {
        let phase = TransactionPhase::Ending.into();
        let info = TransactionInfo { phase, marker, changed_at_ms: NOW_MS - decided_ms, ..open() };
        let found = held_for(100_000).finding(Some(&Holder { id: Some("job"), info }), NOW_MS);
        assert_eq!(found.severity, severity);
        assert!(found.message.contains("it is committed") && !found.message.contains("abort"), "{found:?}");
    }
}

#[test]
fn an_id_cannot_add_a_command_or_an_option_to_the_advice() {
    for (id, expected) in [("a-1.b", "a-1.b"), ("-q", "-- -q"), ("a; b", "'a; b'"), ("a'$b", r"'a'\''$b'")] {
        assert_eq!(argument(id), expected);
    }
}
