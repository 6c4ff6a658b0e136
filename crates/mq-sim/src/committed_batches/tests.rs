//! Tests of which keys count as committed.

use super::CommittedBatches;
use crate::payload;
use mq_checker::history::KeyedRecord;
use mq_engine::PartitionView;
use mq_types::persist::{ReplicaHealth, ReplicaWrite};
use mq_types::{Body, Entry, Index, Offset, QuorumId, ReplicaId, Term, TermHistory};

const QUORUM: QuorumId = QuorumId::FIRST_PARTITION;
const REPLICA: ReplicaId = ReplicaId(1);
const TERM: Term = Term(2);

/// The replica starts with an empty log, and writes one batch with these values. Returns the batch's keys.
fn start_and_write(keys: &mut CommittedBatches, values: &[&str]) -> Vec<KeyedRecord> {
    keys.started(QUORUM, REPLICA, TermHistory::starting_at(Index(1), Term(1), Offset(0)));
    let values: Vec<Vec<u8>> = values.iter().map(|value| value.as_bytes().to_vec()).collect();
    let batch = payload::batch(&values, 0, None).batch().clone();
    let written = payload::keys(&batch);
    let body = Body::Data(batch);
    let entry = Entry { index: Index(2), term: TERM, base_offset: Offset(0), appended_at_ms: 1, body };
    keys.written(&ReplicaWrite { entries: vec![entry], ..ReplicaWrite::new(QUORUM, REPLICA) });
    written
}

fn view(high_watermark: Offset) -> PartitionView {
    PartitionView {
        archive: Default::default(),
        replica: REPLICA,
        leader: Some(REPLICA),
        term: TERM,
        serving: true,
        health: ReplicaHealth::Sound,
        log_start: Offset(0),
        high_watermark,
        last_stable: high_watermark,
        outcomes: Default::default(),
        size_bytes: 0,
        caught_up: true,
        leader_changed_at_ms: 0,
        log_end: None,
        completeness: Default::default(),
        members: [].into(),
    }
}

#[test]
fn a_sole_voter_that_leads_the_same_term_again_commits_its_new_batches() {
    for lost_values in [&["a"][..], &["a", "b"], &["a", "b", "c"]] {
        let mut keys = CommittedBatches::default();
        let lost = start_and_write(&mut keys, lost_values);
        let kept = start_and_write(&mut keys, &["x", "y"]);
        assert_ne!(lost, kept);
        let committed = keys.published(QUORUM, &view(Offset(2)));
        assert_eq!(Vec::from_iter(committed.iter().flat_map(|it| payload::keys(&it.batch))), kept);
    }
}
