//! Memory pressure on any broker of a partition: what its leader refuses, and which producers it forgets.

use crate::brokers::{Cluster, new_topic};
use crate::producers::{QUORUM, call, delete_all, record, send, with_first_record};
use crate::shell::{Broker, batch};
use mq_engine::Input;
use mq_model::api::{Acks, Error, Produce, Request};
use mq_model::groups::{Marker, Producer};
use mq_model::pressure::{Pressure, StateKind};
use mq_types::batch::{ProducerIdentity, Provenance, TransactionPart, ValidateOptions, validate_in};
use mq_types::{BrokerId, Offset};

const MINUTE_MS: u64 = 60_000;
const PRODUCERS_FULL: Pressure = Pressure::full(StateKind::Producers).with(Pressure::MANY_PRODUCERS);

fn press(cluster: &mut Cluster, at: usize, pressure: Pressure) {
    cluster.brokers[at].shards[0].inputs.push(Input::Memory(pressure));
    cluster.pass(600);
}

fn refusal(at: usize, full: Option<StateKind>) -> Error {
    Error::MemoryFull { broker: BrokerId(at as u32 + 1), full }
}

/// A partition in which the producers 7 to 29 have one record each, at the offsets 0 to 22.
fn with_producers(brokers: usize) -> Cluster {
    let mut cluster = with_first_record(brokers, brokers as u32);
    for id in 8..30 {
        send(&mut cluster, id, 0).expect("there is no pressure");
    }
    cluster.pass(500);
    cluster
}

fn state_bytes(cluster: &Cluster, kind: StateKind) -> Vec<usize> {
    cluster.brokers.iter().map(|broker| broker.shards[0].engine.state_bytes()[kind]).collect()
}

/// The first batch of a producer's transaction.
fn transactional(id: i64, confirmed_after: Option<Offset>) -> Request {
    let mut records = batch(1).into_batch();
    records.set_producer(Some(ProducerIdentity { id, epoch: 0, base_sequence: 0 }));
    let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
    let batch =
        validate_in(Some(1), &records.into_part(TransactionPart::Records), &limits).expect("it is valid");
    let batch = batch.with_provenance(Provenance { confirmed_after, ..Provenance::default() });
    Request::Produce(Produce { quorum: QUORUM, batch, acks: Acks::Majority, expected_next_offset: None })
}

fn abort(id: i64) -> Request {
    Request::Mark {
        quorum: QUORUM,
        marker: Marker { producer: Producer { id, epoch: 0 }, number: 1, is_commit: false },
    }
}

#[test]
fn followers_count_their_state_like_the_leader() {
    assert_eq!(state_bytes(&with_producers(3), StateKind::Producers), [23 * 200; 3]);
}

#[test]
fn the_alarm_of_any_replica_blocks_new_records_but_not_retries_or_deletions() {
    let mut cluster = with_first_record(3, 3);
    for at in 0..3 {
        press(&mut cluster, at, Pressure::ALARM);
        assert_eq!(send(&mut cluster, 7, at as i32 + 1), Err(refusal(at, None)));
        assert_eq!(send(&mut cluster, 7, 0), Ok((0, true)));
        delete_all(&mut cluster);

        press(&mut cluster, at, Pressure::NONE);
        assert_eq!(send(&mut cluster, 7, at as i32 + 1), Ok((at as u64 + 1, false)));
    }
}

#[test]
fn an_alarm_is_reported_to_every_shell_and_refuses_no_batch_that_gets_no_acknowledgement() {
    let mut cluster = with_first_record(3, 3);
    let follower = (cluster.leader(QUORUM) + 1) % 3;
    press(&mut cluster, follower, Pressure::ALARM);
    for broker in &cluster.brokers {
        assert_eq!(broker.shards[0].engine.alarmed_brokers(), [BrokerId(follower as u32 + 1)]);
    }
    let produce = Produce { quorum: QUORUM, batch: batch(1), acks: Acks::None, expected_next_offset: None };
    call(&mut cluster, Request::Produce(produce)).expect("the shell has let it pass");
}

#[test]
fn a_broker_without_a_replica_or_a_silent_one_blocks_nobody() {
    let mut cluster = with_first_record(3, 1);
    let other = (cluster.leader(QUORUM) + 1) % 3;
    press(&mut cluster, other, Pressure::ALARM);
    assert_eq!(send(&mut cluster, 7, 1), Ok((1, false)));

    let mut cluster = with_first_record(3, 3);
    let follower = (cluster.leader(QUORUM) + 1) % 3;
    press(&mut cluster, follower, Pressure::ALARM);
    cluster.cut.insert(follower);
    cluster.pass(3_000);
    assert_eq!(send(&mut cluster, 7, 1), Ok((1, false)));
}

#[test]
fn full_segment_lists_refuse_only_the_records_of_long_logs() {
    let mut broker = Broker::founded(1);
    let [long, short] =
        ["long", "short"].map(|name| broker.create_topic(name, 1, &[("segment.bytes", "65536")])[0]);
    let produce = |broker: &mut Broker, quorum| {
        broker.call(Request::Produce(Produce {
            quorum,
            batch: batch(700),
            acks: Acks::Majority,
            expected_next_offset: None,
        }))
    };
    for _ in 0..40 {
        produce(&mut broker, long).expect("there is no pressure");
    }
    broker.pass(200);
    assert!(broker.shards[0].engine.state_bytes()[StateKind::Segments] >= 39 * 2_560);

    broker.shards[0].inputs.push(Input::Memory(Pressure::full(StateKind::Segments)));
    assert_eq!(produce(&mut broker, long).err(), Some(refusal(0, Some(StateKind::Segments))));
    produce(&mut broker, short).expect("its log is short");
    broker.shards[0].inputs.push(Input::Memory(Pressure::NONE));
    produce(&mut broker, long).expect("the pressure has ended");
}

#[test]
fn full_producer_state_refuses_only_new_producers_of_large_tables() {
    let mut cluster = with_producers(3);
    let follower = (cluster.leader(QUORUM) + 1) % 3;
    press(&mut cluster, follower, PRODUCERS_FULL);
    assert_eq!(send(&mut cluster, 30, 0), Err(refusal(follower, Some(StateKind::Producers))));
    assert_eq!(send(&mut cluster, 7, 1), Ok((23, false)));
    assert_eq!(cluster.produce(QUORUM, 1), Offset(25));

    let mut small = with_first_record(1, 1);
    press(&mut small, 0, PRODUCERS_FULL);
    assert_eq!(send(&mut small, 8, 0), Ok((1, false)));
}

#[test]
fn all_replicas_forget_a_producer_only_after_fifteen_idle_minutes() {
    let mut cluster = with_producers(3);
    let follower = (cluster.leader(QUORUM) + 1) % 3;
    press(&mut cluster, follower, PRODUCERS_FULL);
    cluster.pass(10 * MINUTE_MS);
    assert_eq!(send(&mut cluster, 7, 1), Ok((23, false)));
    cluster.pass(4 * MINUTE_MS + 50_000);
    assert_eq!(send(&mut cluster, 8, 0), Ok((1, true)));

    cluster.pass(2 * MINUTE_MS);
    assert_eq!(state_bytes(&cluster, StateKind::Producers), [200 + 48; 3]);
    assert_eq!(send(&mut cluster, 7, 1), Ok((23, true)));
    assert_eq!(send(&mut cluster, 8, 1), Err(Error::UnknownProducer { producer_id: 8 }));
}

#[test]
fn a_wall_clock_that_jumps_makes_no_producer_idle() {
    let mut cluster = with_producers(1);
    cluster.brokers[0].now.wall_ms += 3_600_000;
    assert_eq!(send(&mut cluster, 7, 1), Ok((23, false)));
    press(&mut cluster, 0, PRODUCERS_FULL);
    cluster.pass(2 * MINUTE_MS);
    assert_eq!(send(&mut cluster, 8, 0), Ok((1, true)));
}

#[test]
fn a_busy_partition_forgets_its_idle_producers_at_once_and_for_good() {
    let mut cluster = with_producers(1);
    for sequence in 1..=15 {
        cluster.brokers[0].now.wall_ms += MINUTE_MS as i64;
        send(&mut cluster, 7, sequence).expect("there is no pressure");
    }
    cluster.brokers[0].shards[0].inputs.push(Input::Memory(Pressure::MANY_PRODUCERS));
    cluster.pass(100);

    // A producer that returns is a new one, also if recovery has to replay the entry that has forgotten it.
    let again = Produce { acks: Acks::Majority, ..record(8, 0) };
    call(&mut cluster, Request::Produce(again)).expect("it begins anew");
    let table =
        |cluster: &Cluster| cluster.brokers[0].shards[0].engine.producer_table(QUORUM).map(|it| it.states());
    let before = table(&cluster).expect("the broker has the replica");
    assert_eq!(Vec::from_iter(before.iter().map(|producer| producer.id)), [7, 8]);
    for _ in 0..2 {
        cluster.restart(0, |_| {});
        cluster.pass(3_000);
        assert_eq!(table(&cluster).as_ref(), Some(&before));
        delete_all(&mut cluster);
    }
}

#[test]
fn aborted_transactions_are_limited_and_their_late_batches_stay_refused() {
    let mut cluster = with_first_record(1, 1);
    for id in 100..133 {
        call(&mut cluster, transactional(id, None)).expect("there is no pressure");
    }
    (100..132).for_each(|id| assert!(call(&mut cluster, abort(id)).is_ok()));
    press(&mut cluster, 0, Pressure::full(StateKind::Aborts));
    assert_eq!(call(&mut cluster, transactional(200, None)).err(), Some(refusal(0, Some(StateKind::Aborts))));
    call(&mut cluster, abort(132)).expect("an open transaction can end");

    press(&mut cluster, 0, Pressure::MANY_PRODUCERS);
    cluster.pass(17 * MINUTE_MS);
    assert_eq!(state_bytes(&cluster, StateKind::Producers), [0]);
    let late = call(&mut cluster, transactional(100, Some(Offset(1))));
    assert!(matches!(late, Err(Error::Overloaded { .. })), "{late:?}");
    let end = cluster.end_of(0, QUORUM);
    call(&mut cluster, transactional(200, Some(end))).expect("it was confirmed just now");
}

#[test]
fn no_partition_is_created_on_a_broker_without_memory_for_it() {
    let mut cluster = Cluster::of(3);
    press(&mut cluster, 2, Pressure::full(StateKind::Partitions));
    assert_eq!(cluster.control(&new_topic(3)).err(), Some(refusal(2, Some(StateKind::Partitions))));
    press(&mut cluster, 2, Pressure::ALARM);
    cluster.create_topic(3);
}
