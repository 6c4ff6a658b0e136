//! Tests of where a fetch may begin, for each offset and view.

use super::{FetchStart, confirmed_start, fetch_start, follower_can_read, serving_view, trimmed_error};
use crate::PartitionView;
use mq_model::api::Error;
use mq_model::image::{BrokerInfo, Image};
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Offset, ReplicaId, Term};

/// Replica 7 of broker 1.
const REPLICA: ReplicaId = ReplicaId(1 << 32 | 7);

/// The view of a leader that has records 10 to 19.
fn view() -> PartitionView {
    PartitionView {
        archive: Default::default(),
        replica: REPLICA,
        leader: Some(REPLICA),
        term: Term(3),
        serving: true,
        health: ReplicaHealth::Sound,
        log_start: Offset(10),
        high_watermark: Offset(20),
        last_stable: Offset(0),
        outcomes: Default::default(),
        size_bytes: 1_000,
        caught_up: true,
        leader_changed_at_ms: 0,
        log_end: None,
        completeness: Default::default(),
        members: [].into(),
    }
}

fn out_of_range(asked: i64, log_start: u64, high_watermark: u64) -> Error {
    Error::OffsetOutOfRange { asked, log_start: Offset(log_start), high_watermark: Offset(high_watermark) }
}

#[test]
fn a_fetch_begins_between_log_start_and_high_watermark() {
    for offset in [10, 19, 20] {
        assert_eq!(fetch_start(&view(), offset), Ok(FetchStart::At(Offset(offset as u64))));
    }
    assert_eq!(fetch_start(&view(), 21), Ok(FetchStart::Unconfirmed(Offset(21))));
    for offset in [-1, 0, 9] {
        assert_eq!(fetch_start(&view(), offset), Err(out_of_range(offset, 10, 20)));
    }
}

#[test]
fn an_offset_above_the_high_watermark_is_judged_by_the_end_that_the_leader_confirms() {
    let after = |high_watermark, confirmed| {
        let view = PartitionView { high_watermark: Offset(high_watermark), ..view() };
        confirmed_start(&view, Offset(21), Offset(10), Offset(confirmed))
    };
    assert_eq!(after(20, 20), Err(out_of_range(21, 10, 20)));
    assert!(matches!(after(20, 21), Err(Error::OffsetNotAvailable { asked: Offset(21), .. })));
    assert_eq!(after(21, 21), Ok(Offset(21)), "the view has caught up meanwhile");
}

#[test]
fn a_trimmed_offset_is_answered_with_bounds_in_order() {
    assert_eq!(trimmed_error(Some(&view()), Offset(10), Offset(15)), out_of_range(10, 15, 20));
    assert_eq!(
        trimmed_error(Some(&view()), Offset(10), Offset(50)),
        out_of_range(10, 50, 50),
        "a snapshot was installed"
    );
    assert_eq!(trimmed_error(None, Offset(10), Offset(50)), out_of_range(10, 50, 50));
}

#[test]
fn a_replica_that_does_not_serve_redirects_to_another_broker_or_to_none() {
    let mut image = Image::default();
    let info = BrokerInfo { grpc_endpoint: "b2:9650".to_owned(), ..BrokerInfo::default() };
    image.brokers.insert(BrokerId(2), info);
    let led_by = |leader| serving_view(Some(PartitionView { leader, serving: false, ..view() }), &image);
    assert_eq!(serving_view(Some(view()), &image), Ok(view()));
    assert_eq!(
        led_by(Some(ReplicaId::new(BrokerId(2), 1))),
        Err(Error::NotLeader { leader: BrokerId(2), endpoint: "b2:9650".to_owned(), term: Term(3) })
    );
    // A replica on this very broker, the present one or an earlier one, is no address to redirect to.
    for leader in [None, Some(REPLICA), Some(ReplicaId::new(BrokerId(1), 6))] {
        assert!(matches!(led_by(leader), Err(Error::NoLeader { .. })), "{leader:?}");
    }
    assert!(matches!(serving_view(None, &image), Err(Error::NoLeader { .. })));
}

#[test]
fn a_follower_reads_only_committed_records_that_it_has_and_only_while_it_is_sound() {
    let follower = PartitionView { serving: false, ..view() };
    let can_read = [9, 10, 19, 20].map(|offset| follower_can_read(&follower, Offset(offset)));
    assert_eq!(can_read, [false, true, true, false]);
    assert!(!follower_can_read(&PartitionView { health: ReplicaHealth::Damaged, ..follower }, Offset(10)));
}
