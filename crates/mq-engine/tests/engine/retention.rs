//! Retention, deletion on request, and the size and age of segments.

use crate::shell::{Broker, DAY_MS};
use mq_engine::partition::Control;
use mq_engine::{Event, Input};
use mq_model::api::{Acks, Error, Reply, Request};
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_types::{Offset, QuorumId};

/// A broker and a partition with this many batches of 100 records of 100 bytes. A segment holds six of them (64 KiB).
fn with_records(batches: u32, configs: &[(&str, &str)]) -> (Broker, QuorumId) {
    let mut broker = Broker::founded(1);
    let configs: Vec<_> = configs.iter().copied().chain([("segment.bytes", "65536")]).collect();
    let quorum = broker.create_topic("a", 1, &configs)[0];
    append(&mut broker, quorum, batches);
    (broker, quorum)
}

fn append(broker: &mut Broker, quorum: QuorumId, batches: u32) {
    for _ in 0..batches {
        broker.produce(quorum, 100, Acks::Majority);
        broker.settle();
    }
}

fn delete_before(quorum: QuorumId, before: Option<u64>) -> Request {
    Request::DeleteRecords { quorum, before: before.map(Offset), validate_only: false }
}

/// Lets time pass on both clocks without a turn, as if the process were suspended.
fn skip(broker: &mut Broker, ms: i64) {
    broker.now.wall_ms += ms;
    broker.now.monotonic_ms += ms as u64;
}

#[test]
fn size_retention_deletes_whole_segments_by_a_control_entry() {
    let (mut broker, quorum) = with_records(40, &[("retention.bytes", "200000")]);
    let before = broker.stored(quorum).segments.len();
    broker.pass(1_100);
    let stored = broker.stored(quorum);
    assert!(stored.segments.len() < before);
    let offset = stored.start.log_start;
    assert_eq!(stored.controls().len(), 1);
    assert_eq!(Control::decode(stored.controls()[0]).unwrap(), Control::SetLogStart { offset });
    let view = &broker.views[&quorum];
    assert_eq!((view.log_start, view.high_watermark), (offset, Offset(4_000)));
    assert!((200_000..300_000).contains(&view.size_bytes), "{} bytes are left", view.size_bytes);
    assert!(broker.events.contains(&Event::Trimmed { quorum, log_start: offset }));
}

#[test]
fn time_retention_empties_a_partition_whose_records_are_all_too_old() {
    let (mut broker, quorum) = with_records(10, &[("retention.ms", "3600000")]);
    broker.pass(1_100);
    assert_eq!(broker.views[&quorum].log_start, Offset(0));
    skip(&mut broker, 3_700_000);
    broker.pass(1_100);
    assert_eq!(broker.views[&quorum].log_start, Offset(1_000));
    broker.pass(1_100);
    assert_eq!(broker.stored(quorum).record_count(), 0);
    append(&mut broker, quorum, 1);
    assert_eq!(broker.views[&quorum].high_watermark, Offset(1_100));
    broker.pass(1_100);
    let trims = broker.events.iter().filter(|event| matches!(event, Event::Trimmed { .. }));
    assert_eq!(trims.count(), 1, "the log start is not proposed twice");
}

#[test]
fn the_built_in_retention_spares_a_dead_letter_topic_and_a_chosen_one_does_not() {
    let mut broker = Broker::founded(1);
    let a_week = [("retention.ms", "604800000")];
    broker.create_topic("jobs", 1, &[]);
    let quorums = [("dead", &[][..]), ("dead-for-a-week", &a_week), ("other", &[])]
        .map(|(name, configs)| broker.create_topic(name, 1, configs)[0]);
    for target in ["dead", "dead-for-a-week"] {
        let configure = Configure {
            topic_id: broker.image.topic("jobs").unwrap().id.0.to_vec().into(),
            set: [("dead.letter.topic".to_owned(), target.to_owned())].into(),
            ..Configure::default()
        };
        let action = Some(QueueAction::Configure(configure));
        let change = QueueChange { name: format!("to-{target}"), action, ..QueueChange::default() };
        broker.control(controller::Request::ChangeQueues(change)).unwrap();
    }
    for quorum in quorums {
        append(&mut broker, quorum, 1);
    }

    for _ in 0..18 {
        skip(&mut broker, DAY_MS / 2);
        broker.pass(1_100);
    }
    assert_eq!(quorums.map(|quorum| broker.views[&quorum].log_start.0), [0, 100, 100]);
}

#[test]
fn little_more_is_kept_than_was_configured() {
    let mut broker = Broker::founded(1);
    let quorum = broker.create_topic("a", 1, &[("retention.ms", "2000")])[0];
    for _ in 0..200 {
        broker.produce(quorum, 1, Acks::Majority);
        broker.pass(500);
        let stored = broker.stored(quorum);
        let oldest_ms = stored.entries.iter().find(|entry| entry.body.span() > 0).unwrap().appended_at_ms;
        let age_ms = broker.now.wall_ms - oldest_ms;
        assert!(age_ms <= 15_000, "a record of {age_ms} ms is kept");
        assert!(stored.segments.len() <= 3, "{} segments", stored.segments.len());
    }
    broker.pass(30_000);
    let segments = broker.stored(quorum).segments.clone();
    assert_eq!(broker.stored(quorum).record_count(), 0);
    broker.pass(60_000);
    assert_eq!(broker.stored(quorum).segments, segments, "a quiet partition is left alone");

    let quorum = broker.create_topic("b", 1, &[("retention.bytes", "1000000")])[0];
    append(&mut broker, quorum, 200);
    broker.pass(1_100);
    let size_bytes = broker.views[&quorum].size_bytes;
    assert!((1_000_000..1_140_000).contains(&size_bytes), "{size_bytes} bytes are left");
}

#[test]
fn entries_of_the_active_segment_count_before_the_log_reports_them() {
    // Two full segments of 55 KB, and an active one of 33 KB. The log last reported its segments when the active one
    // began.
    let (mut broker, quorum) = with_records(13, &[("retention.bytes", "80000")]);
    let stored = broker.stored(quorum).status().segments;
    let size_bytes: u64 = stored.iter().map(|segment| segment.size_bytes).sum();
    assert_eq!((stored.len(), broker.views[&quorum].size_bytes), (3, size_bytes));
    broker.pass(1_100);
    assert_eq!(broker.views[&quorum].log_start, stored[1].base_offset);
}

#[test]
fn an_old_active_segment_is_closed() {
    let (mut broker, quorum) = with_records(1, &[("segment.ms", "60000")]);
    assert_eq!(broker.stored(quorum).segments.len(), 1);
    broker.pass(62_000);
    assert_eq!(broker.stored(quorum).segments.len(), 2);
    broker.pass(62_000);
    assert_eq!(broker.stored(quorum).segments.len(), 2, "an empty segment has no age");
}

#[test]
fn a_topic_in_the_trash_keeps_everything() {
    let (mut broker, quorum) = with_records(10, &[("retention.ms", "1000")]);
    let delete = mq_model::controller::Request::DeleteTopic {
        name: "a".to_owned(),
        topic_id: None,
        purge: false,
        validate_only: false,
    };
    broker.control(delete).unwrap();
    broker.pass(10_000);
    assert_eq!(broker.stored(quorum).record_count(), 1_000);
}

#[test]
fn a_jump_of_the_wall_clock_pauses_retention() {
    let (mut broker, quorum) = with_records(10, &[("retention.ms", "3600000")]);
    broker.pass(1_100);
    broker.now.wall_ms += 400 * DAY_MS;
    broker.pass(1_100);
    assert_eq!(broker.views[&quorum].log_start, Offset(0));
    let pause_ms = broker.options.clock_pause_ms;
    assert!(broker.events.contains(&Event::ClockJumped { ahead_ms: 400 * DAY_MS, pause_ms }));
    skip(&mut broker, 30 * 60 * 1_000);
    broker.pass(1_100);
    assert_eq!(broker.views[&quorum].log_start, Offset(0));
    skip(&mut broker, 31 * 60 * 1_000);
    broker.pass(1_100);
    assert_eq!(broker.views[&quorum].log_start, Offset(1_000));
}

#[test]
fn records_are_deleted_on_request_and_the_answer_waits_for_the_trim() {
    let (mut broker, quorum) = with_records(20, &[]);
    let id = broker.ask(delete_before(quorum, Some(1_050)));
    broker.turn();
    assert_eq!(broker.views[&quorum].log_start, Offset(0));
    broker.sync(); // the control entry is durable
    broker.turn(); // and applied
    assert_eq!(broker.views[&quorum].log_start, Offset(1_050), "readers are refused at once");
    assert!(!broker.replies.contains_key(&id));
    broker.sync(); // the trim is durable
    broker.turn();
    assert!(matches!(broker.replies[&id], Ok(Reply::Deleted { log_start: Offset(1_050) })));
    assert!(broker.stored(quorum).record_count() < 2_000);

    let below = broker.call(delete_before(quorum, Some(7)));
    assert!(matches!(below, Ok(Reply::Deleted { log_start: Offset(1_050) })));
    let all = broker.call(delete_before(quorum, None));
    assert!(matches!(all, Ok(Reply::Deleted { log_start: Offset(2_000) })));
    broker.pass(2_200);
    assert_eq!(broker.stored(quorum).record_count(), 0);
    let writes = broker.stored(quorum).segments.clone();
    broker.pass(5_000);
    assert_eq!(broker.stored(quorum).segments, writes, "an empty log is left alone");
    let beyond = broker.call(delete_before(quorum, Some(2_001)));
    assert!(matches!(
        beyond,
        Err(Error::OffsetOutOfRange { asked: 2_001, high_watermark: Offset(2_000), .. })
    ));
}

#[test]
fn a_trim_that_was_not_durable_is_repeated_after_a_crash() {
    let (mut broker, quorum) = with_records(20, &[]);
    broker.ask(delete_before(quorum, Some(1_050)));
    broker.turn();
    broker.sync();
    broker.turn();
    // While the trim is not durable, a later write must not store a commit index that covers the control entry.
    broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    let control = broker.stored(quorum).last_index();
    let commits: Vec<_> = broker.shards[0].writes.iter().map(|(_, write)| write.commit).collect();
    assert_eq!(commits.len(), 2);
    assert!(
        commits.iter().all(|commit| *commit < control),
        "commits {commits:?} reach the control entry at {control}"
    );
    let mut broker = broker.crash();
    broker.settle();
    assert_eq!(broker.views[&quorum].log_start, Offset(1_050));
    assert_eq!(broker.stored(quorum).start.log_start, Offset(1_050));
}

#[test]
fn a_deletion_that_is_only_validated_deletes_nothing() {
    let (mut broker, quorum) = with_records(2, &[]);
    let checked =
        broker.call(Request::DeleteRecords { quorum, before: Some(Offset(50)), validate_only: true });
    assert!(matches!(checked, Ok(Reply::Deleted { log_start: Offset(50) })));
    assert_eq!(broker.views[&quorum].log_start, Offset(0));
}

#[test]
fn a_changed_segment_size_reaches_the_log() {
    let (mut broker, quorum) = with_records(1, &[]);
    assert_eq!(broker.stored(quorum).segment_size_bytes_max, 65_536);
    let altered = broker.control(mq_model::controller::Request::AlterTopicConfigs {
        name: "a".to_owned(),
        topic_id: None,
        set: [("segment.bytes".to_owned(), "131072".to_owned())].into(),
        unset: Vec::new(),
        validate_only: false,
    });
    altered.unwrap();
    append(&mut broker, quorum, 1);
    assert_eq!(broker.stored(quorum).segment_size_bytes_max, 131_072);
    let mut broker = broker.crash();
    broker.shards[0].disk.replicas.get_mut(&quorum).unwrap().segment_size_bytes_max = 1;
    broker.settle();
    broker.shards[0].inputs.push(Input::Tick);
    append(&mut broker, quorum, 1);
    assert_eq!(
        broker.stored(quorum).segment_size_bytes_max,
        131_072,
        "the size is set again after every restart"
    );
    let altered = broker.control(mq_model::controller::Request::AlterTopicConfigs {
        name: "a".to_owned(),
        topic_id: None,
        set: Default::default(),
        unset: vec!["segment.bytes".to_owned()],
        validate_only: false,
    });
    altered.unwrap();
    append(&mut broker, quorum, 1);
    assert_eq!(
        broker.stored(quorum).segment_size_bytes_max,
        1 << 29,
        "without a value the broker's default applies"
    );
}

/// Lets retention run after this much time, while no write becomes durable.
fn run_retention_after(broker: &mut Broker, ms: i64) {
    skip(broker, ms);
    broker.shards[0].inputs.push(Input::Tick);
    broker.turn();
}

#[test]
fn a_segment_ages_from_its_first_record_and_is_sealed_once_however_slow_the_disk_is() {
    let (mut broker, _) = with_records(1, &[("segment.ms", "60000")]);
    let rolls = [60_000, 1_000, 1_000].map(|ms| {
        run_retention_after(&mut broker, ms);
        broker.shards[0].writes.iter().filter(|(_, write)| write.roll).count()
    });
    assert_eq!(rolls, [0, 1, 1]);
}

#[test]
fn the_last_segment_of_an_emptied_log_is_trimmed_once_however_slow_the_disk_is() {
    let (mut broker, quorum) = with_records(1, &[]);
    broker.call(delete_before(quorum, None)).unwrap();
    for expected_writes in [1, 0] {
        run_retention_after(&mut broker, 1_000);
        run_retention_after(&mut broker, 1_000);
        assert_eq!(broker.shards[0].writes.len(), expected_writes);
        broker.settle();
        assert_eq!(broker.stored(quorum).record_count(), 0);
    }
}

#[test]
fn a_deletion_is_not_acknowledged_by_the_write_before_its_trim() {
    let (mut broker, quorum) = with_records(1, &[]);
    let id = broker.ask(delete_before(quorum, Some(50)));
    broker.turn();
    broker.sync();
    let control_is_durable = broker.shards[0].inputs.remove(0);
    broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    broker.sync();
    let records_are_durable = broker.shards[0].inputs.remove(0);
    for input in [control_is_durable, records_are_durable] {
        broker.shards[0].inputs.push(input);
        broker.turn();
        assert!(!broker.replies.contains_key(&id));
    }
    broker.settle();
    assert!(matches!(broker.replies[&id], Ok(Reply::Deleted { log_start: Offset(50) })));
}
