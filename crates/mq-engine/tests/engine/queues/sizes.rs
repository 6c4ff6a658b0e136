//! The size of a queue in bytes, and records above the built-in default of `max.message.bytes`.

use super::{PLAIN, Queue};
use mq_types::batch::{BatchBuilder, NewRecord, Provenance, ValidateOptions, validate};
use mq_types::{Compression, ErrorReason};

#[test]
fn the_default_size_limit_can_be_waived() {
    let mut builder = BatchBuilder::new();
    builder.push(&NewRecord { value: Some(&vec![0; 1_100_000]), ..PLAIN }).unwrap();
    let unlimited = ValidateOptions { size_bytes_max: usize::MAX, decompressed_bytes_max: usize::MAX };
    let large = validate(&builder.finish(Compression::None), &unlimited).unwrap();

    for (waives_default_size_limit, refusal) in [(false, Some(ErrorReason::BatchTooLarge)), (true, None)] {
        let batch =
            large.clone().with_provenance(Provenance { waives_default_size_limit, ..Provenance::default() });
        let outcome = Queue::with(&[]).append(batch);
        assert_eq!(outcome.err().map(|error| error.reason()), refusal);
    }
}

#[test]
fn a_summary_has_the_bytes_of_a_long_queue() {
    let mut queue = Queue::with(&[]);
    queue.send(&vec![PLAIN; 1_000]);
    let locked_bytes = 10 * queue.pull(300).len() as u64;
    let summary = queue.summary();
    assert_eq!(
        [summary.ready_bytes, summary.locked_bytes],
        [Some(10_000 - locked_bytes), Some(locked_bytes)]
    );
}
