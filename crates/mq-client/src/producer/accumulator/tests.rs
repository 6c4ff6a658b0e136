//! Which batches may be sent at a given time, and beside which batches in flight.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::*;
use crate::{Options, connection::Connection, producer::in_flight::Route};

const LINGER: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_nanos(1);
/// The size of a batch with one record of one byte.
const BATCH_BYTES: usize = 69;
const NOTHING: [i64; 0] = [];

/// The batches of a producer that wait or are in flight.
struct Batches {
    waiting: Accumulator,
    in_flight: InFlight,
    sequences: Sequences,
    window_bytes: usize,
    buffer: Arc<Semaphore>,
}

fn route() -> Route {
    Route { broker: Connection::new("b:1", &Options::default()).unwrap(), leader_id: 1 }
}

impl Batches {
    /// A closed batch for each of these partitions, with numbers from 1. The route of partition 0 is confirmed.
    fn closed(partitions: &[i32]) -> Batches {
        let waiting = Accumulator::new(2, 1_000, LINGER);
        let mut batches = Batches {
            waiting,
            in_flight: InFlight::default(),
            sequences: Sequences::default(),
            window_bytes: usize::MAX,
            buffer: Arc::new(Semaphore::new(100)),
        };
        let first = PendingBatch::new(0, Records::Gathered(BatchBuilder::new()), None);
        batches.in_flight.insert(Instant::now(), first, route());
        batches.answer(0);
        for &partition in partitions {
            batches.add_closed(partition);
        }
        batches
    }

    /// Adds a record, and returns when its batch was opened.
    fn add(&mut self, partition: i32) -> Instant {
        let permit = Arc::clone(&self.buffer).try_acquire_owned().unwrap();
        self.waiting.push(
            &ProducerRecord { partition: Some(partition), ..ProducerRecord::value("a") },
            0,
            permit,
            None,
        );
        self.waiting.open[&partition].since
    }

    fn add_closed(&mut self, partition: i32) {
        self.add(partition);
        self.waiting.close_batch(partition);
    }

    /// Sends the batches that are ready, and returns their numbers.
    fn send(&mut self, now: Instant) -> Vec<i64> {
        let mut sent = Vec::new();
        for batch in
            self.waiting.take_ready(now, &self.in_flight, &mut self.sequences, self.window_bytes, usize::MAX)
        {
            sent.push(batch.number);
            self.in_flight.insert(now, batch, route());
        }
        sent
    }

    fn answer(&mut self, number: i64) -> PendingBatch {
        self.in_flight.take(number, true)
    }

    fn refuse(&mut self, number: i64, not_before: Instant) {
        let mut batch = self.in_flight.take(number, false);
        batch.not_before = Some(not_before);
        self.waiting.put_back(batch);
    }
}

#[tokio::test]
async fn a_batch_lingers_from_its_first_record_on() {
    let mut batches = Batches::closed(&[]);
    let since = batches.add(0);
    batches.add(0);
    assert_eq!(batches.waiting.next_ready_at(since), Some(since + LINGER));
    assert_eq!(batches.send(since + LINGER - TICK), NOTHING);
    assert_eq!(batches.send(since + LINGER), [1]);
}

#[tokio::test]
async fn the_window_takes_the_batches_that_fit_but_at_least_one_and_each_response_makes_room() {
    let cases: [(usize, &[i64], i64); 3] =
        [(1, &[1], 2), (2 * BATCH_BYTES - 1, &[1], 2), (3 * BATCH_BYTES, &[1, 2, 3], 4)];
    for (window_bytes, first, next) in cases {
        let mut batches = Batches { window_bytes, ..Batches::closed(&[0; 5]) };
        let now = Instant::now();
        assert_eq!(batches.send(now), first, "{window_bytes} bytes");
        for turn in 0..2 {
            assert_eq!(batches.send(now), NOTHING, "{window_bytes} bytes");
            batches.answer(1 + turn);
            assert_eq!(batches.send(now), [next + turn], "{window_bytes} bytes");
        }
    }
}

#[tokio::test]
async fn each_refused_batch_is_ready_when_its_own_pause_ends() {
    let mut batches = Batches::closed(&[0, 1]);
    let now = Instant::now();
    let (soon, late) = (now + Duration::from_secs(1), now + Duration::from_secs(2));
    assert_eq!(batches.send(now), [1, 2]);
    batches.refuse(1, late);
    batches.refuse(2, soon);
    let ready_at = [now, soon, late].map(|at| batches.waiting.next_ready_at(at));
    assert_eq!(ready_at, [Some(soon), Some(late), None]);
    assert_eq!(batches.send(soon - TICK), NOTHING);
    assert_eq!(batches.send(soon), [2]);
    assert_eq!(batches.send(late), [1]);
}

#[tokio::test]
async fn a_partition_has_one_batch_in_flight_until_its_route_is_confirmed() {
    let mut batches = Batches::closed(&[0, 0]);
    let now = Instant::now();
    assert_eq!(batches.send(now), [1, 2]);
    batches.refuse(1, now);
    assert_eq!(batches.send(now), NOTHING, "2 may still be appended");
    batches.in_flight.take(2, false); // refused for good
    assert_eq!(batches.send(now), [1]);
    for partition in [0, 1, 0, 1] {
        batches.add_closed(partition);
    }
    assert_eq!(batches.send(now), [4], "1 and 4 may be refused");
    batches.answer(1);
    assert_eq!(batches.send(now), [3, 5]);
}

#[tokio::test]
async fn no_batch_is_sent_more_than_16_ahead_of_one_without_an_outcome() {
    let sequences = Sequences::new(1, crate::v1::Acks::Majority);
    let mut batches = Batches { sequences, ..Batches::closed(&[0; 20]) };
    let now = Instant::now();
    assert_eq!(batches.send(now).len(), 16);
    for (answered, sent) in [(1, &[17][..]), (3, &[]), (2, &[18, 19])] {
        let batch = batches.answer(answered);
        batches.sequences.note_outcome(&batch, true);
        assert_eq!(batches.send(now), sent);
    }
}

#[tokio::test]
async fn a_batch_grows_beyond_its_linger_while_another_one_waits_before_it() {
    let mut batches = Batches::closed(&[1, 1]);
    for _ in 0..3 {
        let since = batches.add(1);
        batches.send(since + LINGER);
    }
    assert_eq!(batches.waiting.open[&1].record_count(), 3);
}
