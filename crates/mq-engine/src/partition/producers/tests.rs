//! The answers to sequence numbers, and what the producer table forgets.

use super::sequences::Resume;
use super::{AppendedBatch, Original, ProducerTable, Producers};
use mq_model::api::Error;
use mq_types::batch::{BatchBuilder, NewRecord, Offer, ProducerIdentity, TransactionPart};
use mq_types::{Compression, EntryKind, EntryMeta, Index, Offset, Term};

const MINUTE_MS: i64 = 60_000;

/// Producer id, epoch, base sequence and record count.
type Sent = (i64, i16, i32, u32);

/// The producers of a partition, and the last entry of its log.
struct Log {
    producers: Producers,
    last: EntryMeta,
    resume: Resume,
}

impl Log {
    fn of(batches: impl IntoIterator<Item = Sent>) -> Log {
        let (kind, index, term, base_offset) = (EntryKind::Data, Index(1), Term(2), Offset(0));
        let last = EntryMeta {
            kind,
            index,
            term,
            span: 0,
            base_offset,
            appended_at_ms: 5,
            producer: None,
            transaction: None,
        };
        let mut log = Log { producers: Producers::default(), last, resume: Resume::Never };
        batches.into_iter().for_each(|batch| log.commit(batch));
        log
    }

    fn append(&mut self, (id, epoch, base_sequence, span): Sent) {
        let identity = ProducerIdentity { id, epoch, base_sequence };
        let (index, base_offset) = (self.last.index.next(), self.last.end_offset());
        self.last = EntryMeta { index, base_offset, span, producer: Some(identity), ..self.last };
        self.producers.in_flight.add(index, AppendedBatch { identity, record_count: span, base_offset });
    }

    fn commit(&mut self, batch: Sent) {
        self.append(batch);
        self.producers.apply(&self.last);
    }

    /// Another producer appends a batch in each of so many minutes.
    fn pass(&mut self, minutes: i64) {
        for _ in 0..minutes {
            self.last.appended_at_ms += MINUTE_MS;
            let next = self.producers.table.get(0).map_or(0, |known| known.last().next().base_sequence);
            self.commit((0, 0, next, 1));
        }
    }

    fn restart(&mut self) {
        let restarted = Producers::from_snapshot(Some(&self.producers.table.encode()));
        assert_eq!(restarted.table, self.producers.table);
        self.producers = restarted;
    }

    fn answer(&self, (id, epoch, base_sequence, count): Sent) -> String {
        let identity = ProducerIdentity { id, epoch, base_sequence };
        match self.producers.in_flight.check(
            &self.producers.table,
            identity,
            count,
            self.last.appended_at_ms,
            self.resume,
        ) {
            Ok(None) => "append".to_owned(),
            Ok(Some(Original { base_offset, in_flight_at: None })) => format!("at {base_offset}"),
            Ok(Some(Original { base_offset, .. })) => format!("in flight at {base_offset}"),
            Err(Error::OutOfOrderSequence { expected_sequence, .. }) => {
                format!("{expected_sequence} is next")
            }
            Err(error) => error.reason().to_string(),
        }
    }

    #[track_caller]
    fn assert_answers(&self, answers: &[(Sent, &str)]) {
        for (batch, answer) in answers {
            assert_eq!(self.answer(*batch), *answer, "{batch:?}");
        }
    }
}

#[test]
fn only_the_next_sequence_is_appended_and_only_committed_ones_are_called_stored() {
    let mut log = Log::of((0..17).map(|number| (7, 1, number * 2, 2)));
    log.append((7, 1, 34, 2));
    log.assert_answers(&[
        ((7, 1, 36, 1), "append"),
        ((7, 1, 34, 2), "in flight at 34"),
        ((7, 1, 2, 2), "at 2"),
        ((7, 1, 0, 2), "DUPLICATE_SEQUENCE"),
        ((7, 1, 33, 1), "DUPLICATE_SEQUENCE"),
        ((7, 1, 33, 2), "36 is next"),
        ((7, 1, 34, 1), "36 is next"),
        ((7, 1, 37, 1), "36 is next"),
        ((7, 1, i32::MAX, 1), "36 is next"),
        ((7, 0, 2, 2), "FENCED_EPOCH"),
        ((7, 2, 36, 1), "0 is next"),
        ((7, 2, 0, 2), "append"),
        ((8, 0, 1, 1), "0 is next"),
        ((8, 3, 0, 1), "append"),
    ]);
    log.producers.in_flight.cut(log.last.index);
    log.assert_answers(&[((7, 1, 34, 2), "append")]);
}

#[test]
fn a_duplicate_of_a_fenced_epoch_gets_its_offset() {
    let log = Log::of([(7, 0, 0, 2), (7, 1, 0, 2)]);
    log.assert_answers(&[((7, 0, 0, 2), "at 0"), ((7, 1, 0, 2), "at 2"), ((7, 0, 2, 1), "FENCED_EPOCH")]);
}

#[test]
fn sequences_wrap_around() {
    let mut log = Log::of([(7, 0, 0, (1 << 31) - 2), (7, 0, i32::MAX - 1, 5)]);
    log.restart();
    log.assert_answers(&[
        ((7, 0, 3, 1), "append"),
        ((7, 0, i32::MAX - 1, 5), "at 2147483646"),
        ((7, 0, i32::MAX - 9, 5), "DUPLICATE_SEQUENCE"),
        ((7, 0, 9, 1), "3 is next"),
    ]);
    log.commit((7, 1, 0, 1));
    log.assert_answers(&[((7, 1, i32::MAX - 9, 5), "1 is next")]);
}

#[test]
fn a_full_table_takes_new_producers_and_appends_no_retry_of_an_evicted_one() {
    let mut log = Log::of([9, 5].into_iter().chain(10..16_393).chain([0]).map(|id| (id, 0, 0, 1)));
    log.restart();
    log.pass(14);
    log.last.appended_at_ms += MINUTE_MS - 1;
    log.assert_answers(&[
        ((20_000, 0, 0, 1), "append"),
        ((5, 0, 0, 1), "UNKNOWN_PRODUCER"),
        ((9, 0, 0, 1), "UNKNOWN_PRODUCER"),
        ((10, 0, 0, 1), "at 2"),
    ]);
    log.last.appended_at_ms += 1;
    log.assert_answers(&[((7, 0, 0, 1), "append"), ((9, 0, 1, 1), "UNKNOWN_PRODUCER")]);
}

#[test]
fn after_15_minutes_a_table_keeps_the_latest_1024_producers() {
    let mut log = Log::of((0..16_384).map(|id| (id, 0, 0, 1)));
    log.pass(14);
    log.last.appended_at_ms += MINUTE_MS - 1;
    log.commit((0, 0, 15, 1));
    log.assert_answers(&[((1, 0, 1, 1), "append")]);
    log.last.appended_at_ms += 1;
    log.commit((20_000, 0, 0, 1));
    log.restart();
    log.assert_answers(&[
        ((0, 0, 16, 1), "append"),
        ((15_361, 0, 1, 1), "UNKNOWN_PRODUCER"),
        ((15_361, 1, 0, 1), "append"),
        ((15_362, 0, 1, 1), "append"),
        ((19_000, 0, 1, 1), "0 is next"),
    ]);
}

#[test]
fn a_producer_expires_after_seven_days_of_which_a_jump_of_the_clock_is_one_minute() {
    let mut log = Log::of([(7, 0, 0, 1)]);
    for sequence in 0..7 * 24 * 60 {
        log.assert_answers(&[((7, 0, 1, 1), "append")]);
        log.last.appended_at_ms += 1_000_000 * MINUTE_MS;
        log.commit((8, 0, sequence, 1));
    }
    log.assert_answers(&[((7, 0, 1, 1), "UNKNOWN_PRODUCER")]);
}

#[test]
fn a_jump_of_the_clock_expires_nobody_and_falsifies_no_time() {
    let mut log = Log::of((1..2_000).map(|id| (id, 0, 0, 1)));
    log.last.appended_at_ms += 1_000 * MINUTE_MS;
    log.commit((0, 0, 0, 1));
    log.restart();
    log.assert_answers(&[((1, 0, 0, 1), "at 0")]);
    assert_eq!(log.producers.table.states()[1].appended_at_ms, 5);
}

#[test]
fn a_producer_resumes_only_as_far_as_it_is_sure_that_no_earlier_batch_will_come() {
    let mut log = Log::of([(7, 1, 0, 2)]);
    let batches = [(8, 0, 5, 1), (7, 1, 5, 1), (7, 2, 5, 1), (7, 1, 1, 2), (7, 0, 5, 1), (7, 1, 0, 2)];
    for (offer, is_leader_new, is_transactional, expected) in [
        (None, false, false, ["0 is next", "2 is next", "0 is next"]),
        (Some(Offer::First), true, false, ["0 is next", "2 is next", "0 is next"]),
        (Some(Offer::First), false, false, ["append", "2 is next", "0 is next"]),
        (Some(Offer::Repeated), true, false, ["append", "2 is next", "0 is next"]),
        (Some(Offer::Overdue), false, true, ["append", "2 is next", "0 is next"]),
        (Some(Offer::Overdue), true, false, ["append", "append", "append"]),
    ] {
        log.resume = Resume::of(offer, is_leader_new, is_transactional);
        let answers = batches.map(|batch| log.answer(batch));
        assert_eq!(answers[..3], expected, "{offer:?}");
        assert_eq!(answers[3..], ["2 is next", "FENCED_EPOCH", "at 0"], "{offer:?}");
    }
}

#[test]
fn batches_that_a_producer_has_resumed_after_are_not_called_stored() {
    let resumed = (5..30).flat_map(|sequence| [(7, 0, sequence, 1), (8, 0, sequence, 1)]);
    let mut log = Log::of([(8, 0, 0, 1)].into_iter().chain(resumed));
    log.restart();
    log.resume = Resume::AtZero;
    for id in [7, 8] {
        log.assert_answers(&[((id, 0, 4, 1), "UNKNOWN_PRODUCER"), ((id, 0, 5, 1), "DUPLICATE_SEQUENCE")]);
    }
}

#[test]
fn an_evicted_producer_resumes_and_so_does_one_of_a_table_that_has_missed_a_batch() {
    let evicted = Log::of((7..16_392).map(|id| (id, 0, 0, 1)));
    let mut missed = Log::of([(7, 0, 0, 1)]);
    missed.append((9, 0, 0, 1));
    missed.commit((8, 0, 0, 1));
    for mut log in [evicted, missed] {
        log.resume = Resume::AtZero;
        log.assert_answers(&[((7, 1, 0, 1), "append"), ((7, 0, 1, 1), "0 is next")]);
        log.resume = Resume::IfUnknown;
        log.assert_answers(&[((7, 0, 1, 1), "append")]);
    }
}

#[test]
fn a_table_that_has_missed_a_batch_trusts_only_later_batches_and_later_ids() {
    let mut log = Log::of([(7, 0, 0, 1), (8, 0, 0, 1)]);
    log.append((9, 0, 0, 1));
    log.commit((8, 0, 1, 1));
    log.restart();
    log.assert_answers(&[((1_000, 0, 0, 1), "OVERLOADED"), ((8, 0, 2, 1), "append")]);
    log.producers.table.trust_ids_from(1_000);
    log.restart();
    log.assert_answers(&[
        ((7, 0, 1, 1), "UNKNOWN_PRODUCER"),
        ((9, 0, 0, 1), "UNKNOWN_PRODUCER"),
        ((8, 0, 0, 1), "DUPLICATE_SEQUENCE"),
        ((1_000, 0, 0, 1), "append"),
    ]);
}

#[test]
fn a_table_that_is_ahead_of_its_log_is_dropped_if_the_log_continues_differently() {
    for (index, term, answer) in [(2, 2, "at 1"), (3, 2, "at 1"), (2, 3, "OVERLOADED"), (3, 1, "OVERLOADED")]
    {
        let mut log = Log::of([(7, 0, 0, 1), (7, 0, 1, 1)]);
        log.producers.apply(&EntryMeta { index: Index(index), term: Term(term), producer: None, ..log.last });
        log.assert_answers(&[((7, 0, 1, 1), answer)]);
    }
}

#[test]
fn a_table_has_these_bytes_and_impossible_ones_are_refused() {
    let head = [8, 1, 16, 2, 24, 2, 32, 3];
    let producer = [42, 14, 8, 7, 18, 6, 8, 1, 16, 4, 24, 3, 32, 5, 40, 4];
    let clock = [48, 5, 56, 5];
    assert_eq!(Log::of([(7, 1, 4, 3)]).producers.table.encode(), [&head[..], &producer, &clock].concat());
    let of_level_1 = [&head[..], &[42, 12], &producer[2..14], &clock].concat();
    let table = ProducerTable::decode(&of_level_1).expect("the first sequence may be missing");
    assert_eq!((table.states()[0].appended_at_ms, table.encode()), (5, of_level_1.into()));
    let impossible: [&[&[u8]]; 4] =
        [&[&[8, 2]], &[&head, &[42, 2, 8, 7]], &[&head, &producer], &[&head, &producer, &producer, &clock]];
    for parts in impossible {
        assert_eq!(ProducerTable::decode(&parts.concat()), None, "{parts:?}");
    }
}

/// Applies one entry for each word: a producer's id and `r` (records), `c` (commit) or `a` (abort). `-` is missed.
fn transact(log: &mut Log, words: &str) {
    for word in words.split(' ') {
        let (index, base_offset) = (log.last.index.next(), log.last.end_offset());
        log.last = EntryMeta { index, base_offset, span: 1, ..log.last };
        let [id, part] = *word.as_bytes() else { continue };
        let part = match part {
            b'r' => TransactionPart::Records,
            b'c' => TransactionPart::Commit,
            _ => TransactionPart::Abort,
        };
        let producer = Some(ProducerIdentity { id: (id - b'0').into(), epoch: 0, base_sequence: 1 });
        log.producers.apply(&EntryMeta { producer, transaction: Some(part), ..log.last });
    }
}

fn is_aborted(log: &Log, id: i64, offset: u64) -> Option<bool> {
    let mut builder = BatchBuilder::new();
    builder.push(&NewRecord::default()).expect("it fits");
    let batch =
        builder.finish_as(Some(ProducerIdentity { id, epoch: 0, base_sequence: 0 }), Compression::None);
    let mut batch = batch.into_part(TransactionPart::Records);
    batch.stamp(Offset(offset), Term(1));
    log.producers.transactions().outcomes.is_aborted(&batch)
}

#[test]
fn a_replica_that_misses_entries_knows_no_outcome_from_the_oldest_open_transaction_to_the_gap() {
    let mut log = Log::of([]);
    transact(&mut log, "1r 1a 2r 2c 3r - 4r 4a 5r");
    log.restart();
    let found = [(1, 0), (2, 2), (3, 4), (4, 6)].map(|(id, offset)| is_aborted(&log, id, offset));
    assert_eq!(found, [Some(true), Some(false), None, Some(true)]);
    assert_eq!(log.producers.transactions().oldest_open().map(|begin| begin.offset), Some(Offset(8)));
}

#[test]
fn an_abort_does_not_reach_the_records_that_take_the_place_of_a_cut_log() {
    let mut log = Log::of([]);
    transact(&mut log, "1r 1r 1r 1a 2r");
    log.last = EntryMeta { index: Index(2), term: Term(3), base_offset: Offset(0), ..log.last };
    transact(&mut log, "1r 1c");
    assert_eq!([is_aborted(&log, 1, 0), is_aborted(&log, 1, 1)], [Some(true), Some(false)]);
    assert_eq!(log.producers.transactions().oldest_open(), None);
}

#[test]
fn a_table_knows_since_when_it_has_all_markers() {
    let mut log = Log::of([]);
    for id in 0..16_385 {
        assert!(!log.producers.transactions().may_have_forgotten(0, Offset(0)));
        let (index, base_offset) = (log.last.index.next(), log.last.end_offset());
        log.last = EntryMeta { index, base_offset, span: 1, ..log.last };
        let producer = Some(ProducerIdentity { id, epoch: 0, base_sequence: 1 });
        log.producers.apply(&EntryMeta { producer, transaction: Some(TransactionPart::Abort), ..log.last });
    }
    log.restart();
    let all = log.producers.transactions();
    let found = [(0, 0), (8_191, 8_191), (8_192, 0), (0, 8_192)]
        .map(|(id, at)| all.may_have_forgotten(id, Offset(at)));
    assert_eq!(found, [true, true, false, false]);
}

/// Recovery applies the position of the commit index, which is the log's start until the first election has ended.
#[test]
fn a_table_stays_complete_if_its_log_begins_in_a_later_term() {
    let mut log = Log::of([]);
    log.producers.apply(&EntryMeta { kind: EntryKind::NoOp, term: Term(500_000), ..log.last });
    assert!(log.producers.table().is_complete());
}
