//! The end of a cycle of dead-letter topics.

use mq_model::queues::{Cause, DEAD_PATH_HEADER, DeadPath};
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};

/// The header of the copy in `target`, for a record with this header that has died in `topic`. `None`: a cycle.
fn moved(header: Option<&str>, (topic, cause): (&str, Cause), target: &str) -> Option<String> {
    let mut builder = BatchBuilder::new();
    let headers = &[(DEAD_PATH_HEADER, header.map(str::as_bytes))];
    builder.push(&NewRecord { headers, ..NewRecord::default() }).expect("it is small");
    let mut records = builder.finish(Compression::None).records(usize::MAX).expect("it is not compressed");
    let record = records.next().expect("there is one").expect("it is valid");
    let path = DeadPath::of(&record, topic, cause);
    (!path.closes_cycle(target)).then(|| path.header_for(target))
}

#[test]
fn a_dead_letter_returns_to_a_topic_only_after_a_failed_delivery() {
    for (header, death, target, expected) in [
        (None, ("a", Cause::Expired), "b", Some("a,b")),
        (Some("a,b"), ("b", Cause::Overflow), "c", Some("a,b,c")),
        (Some("a,b,c"), ("c", Cause::Expired), "a", None),
        (Some("a,b,c"), ("c", Cause::Overflow), "b", None),
        (Some("a,b,c"), ("c", Cause::Exhausted), "b", Some("b")),
        (Some("a,b,c"), ("c", Cause::Rejected), "a", Some("a")),
        (Some("a"), ("a", Cause::Expired), "c", Some("a,c")),
    ] {
        assert_eq!(moved(header, death, target).as_deref(), expected, "{header:?} {death:?}");
    }
}

#[test]
fn a_record_that_a_client_has_copied_to_another_topic_begins_a_new_path() {
    assert_eq!(moved(Some("a,b,c"), ("a", Cause::Expired), "b").as_deref(), Some("a,b"));
}

#[test]
fn no_path_grows_without_end() {
    let (mut header, mut moves_count) = (None::<String>, 0);
    while let Some(next) =
        moved(header.as_deref(), (&moves_count.to_string(), Cause::Expired), &(moves_count + 1).to_string())
    {
        header = Some(next);
        moves_count += 1;
        assert!(moves_count < 1_000);
    }
    assert_eq!(moves_count, 99);
}
