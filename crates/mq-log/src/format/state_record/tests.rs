//! Blocks that no store can have written are not decoded.

use super::*;

/// A record with a sealed segment for the indexes 5 to 7, and an active one.
fn record() -> stored::Record {
    let end =
        stored::SegmentEnd { position: 500, last_index: 7, end_offset: 20, ..stored::SegmentEnd::default() };
    stored::Record {
        start: Some(stored::Start {
            prev_index: 4,
            prev_term: 2,
            base_offset: 10,
            log_start: 10,
            prev_appended_at_ms: 0,
        }),
        segments: vec![
            stored::Segment { number: 1, first_index: 5, prev_term: 2, base_offset: 10, end: Some(end) },
            stored::Segment { number: 2, first_index: 8, prev_term: 2, base_offset: 20, end: None },
        ],
        ..stored::Record::default()
    }
}

fn start(record: &mut stored::Record) -> &mut stored::Start {
    record.start.as_mut().unwrap()
}

fn sealed_end(record: &mut stored::Record) -> &mut stored::SegmentEnd {
    record.segments[0].end.as_mut().expect("it is sealed")
}

#[test]
fn a_record_whose_fields_contradict_each_other_is_not_decoded() {
    let decodes = |change: fn(&mut stored::Record)| {
        let mut block = stored::Block { records: vec![record()], ..stored::Block::default() };
        change(&mut block.records[0]);
        StateBlock::decode(&block.encode_to_vec()).is_some()
    };
    assert!(decodes(|_| ()));
    assert!(!decodes(|record| record.segments.clear()));
    assert!(!decodes(|record| start(record).prev_index = 3));
    assert!(decodes(|record| start(record).log_start = 9), "a log that has evicted records");
    assert!(!decodes(|record| record.version = u64::MAX));
    assert!(!decodes(|record| record.segments[0].end = None));
    assert!(!decodes(|record| record.segments[1].number = 1));
    assert!(!decodes(|record| record.segments[1].prev_term = 1));
    assert!(!decodes(|record| record.segments[1].first_index = 9));
    assert!(!decodes(|record| record.segments[1].base_offset = 21));
    assert!(!decodes(|record| (sealed_end(record).last_index, record.segments[1].first_index) = (3, 4)));
    assert!(!decodes(
        |record| (sealed_end(record).end_offset, record.segments[1].base_offset) = (1 << 63, 1 << 63)
    ));
}

#[test]
fn a_set_whose_number_has_no_successor_is_not_decoded() {
    for (number, is_decoded) in [(u64::MAX - 1, true), (u64::MAX, false)] {
        let block = StateBlock { file_set: Some(StateLogSet { shards: 1, number }), ..StateBlock::default() };
        assert_eq!(StateBlock::decode(&block.encode()), is_decoded.then_some(block));
    }
}

#[test]
fn a_diverged_replica_is_stored_with_a_health_that_level_2_knows() {
    let sound = record().into_state().expect("it is consistent");
    let shorter = ReplicaState { health: ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged), ..sound };
    let diverged = ReplicaState { health: ReplicaHealth::Lost(LostReason::Diverged), ..shorter.clone() };
    let bytes = |state: &ReplicaState| stored::Record::from(state).encode_to_vec();
    assert_eq!(bytes(&diverged), [bytes(&shorter), vec![0x80, 0x01, 0x01]].concat(), "field 16 is added");
    assert_eq!(stored::Record::from(&diverged).into_state(), Some(diverged));
}
