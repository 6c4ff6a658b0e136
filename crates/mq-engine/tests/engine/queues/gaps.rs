//! Queues on logs that lack most of their offsets.

use super::{LIMITS, PLAIN, QUORUM, Queue};
use mq_model::api::{Acks, Produce, Request};
use mq_types::batch::validate_with_gaps;
use mq_types::{Batch, Offset};

/// The test's broker must come to rest within a hundred turns.
#[test]
fn a_gap_of_a_billion_offsets_takes_few_scans_and_loses_no_record() {
    const GAP_COUNT: u32 = 1_000_000_000;
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 100]);
    let batch = validate_with_gaps(None, &Batch::padding(Offset(0), GAP_COUNT), &LIMITS).unwrap();
    let padding =
        Produce { quorum: QUORUM, batch, acks: Acks::Majority, expected_next_offset: Some(Offset(100)) };
    queue.broker.call(Request::Produce(padding)).unwrap();
    queue.send(&vec![PLAIN; 5_000]);

    let pulled = Vec::from_iter((0..20).flat_map(|_| queue.pull_all()));
    let expected = (0..100).chain((100 + u64::from(GAP_COUNT)..).take(5_000));
    assert_eq!(pulled, Vec::from_iter(expected));
}
