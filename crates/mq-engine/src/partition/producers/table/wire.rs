//! The byte format of the producer table, which is the content of a partition's snapshots.

use super::{AppendedBatch, Missed, Producer, ProducerTable};
use crate::partition::producers::transactions::{Begin, Ended, Transactions};
use bytes::Bytes;
use mq_model::store::partition::{
    Batch as BatchWire, Producer as ProducerWire, ProducerTable as TableWire, Transaction as TransactionWire,
    Transactions as TransactionsWire,
};
use mq_types::batch::{ProducerIdentity, REMEMBERED_BATCHES_COUNT};
use mq_types::outcomes::AbortedRange;
use mq_types::{Index, Offset, Term};
use prost::Message;
use std::collections::VecDeque;

const VERSION: u32 = 1;

impl ProducerTable {
    /// The table as the bytes of a snapshot.
    pub(crate) fn encode(&self) -> Bytes {
        let producers = self.producers.iter().filter(|_| !mq_types::planted!("snapshot_without_producers"));
        let wire = TableWire {
            version: VERSION,
            index: self.index.0,
            term: self.term.0,
            end_offset: self.end_offset.0,
            producers: producers.map(|(id, producer)| producer_to_wire(*id, producer, self)).collect(),
            clock_ms: self.clock_ms,
            appended_at_ms: self.appended_at_ms,
            highest_expired_id: self.highest_expired_id,
            evicted_until_ms: self.evicted_until_ms,
            highest_evicted_id: self.highest_evicted_id,
            transactions: Some(transactions_to_wire(&self.transactions)).filter(|it| it.encoded_len() > 0),
            missed_ids_below: match self.missed {
                Missed::None => None,
                Missed::Any => Some(i64::MAX),
                Missed::IdsBelow(end) => Some(end),
            },
        };
        wire.encode_to_vec().into()
    }

    /// Decodes the bytes of [`ProducerTable::encode`]; `None` if this version cannot have written them.
    pub(crate) fn decode(bytes: &[u8]) -> Option<ProducerTable> {
        let wire = TableWire::decode(bytes).ok().filter(|wire| wire.version == VERSION)?;
        let mut table = ProducerTable {
            index: Index(wire.index),
            term: Term(wire.term),
            end_offset: Offset(wire.end_offset),
            clock_ms: wire.clock_ms,
            appended_at_ms: wire.appended_at_ms,
            highest_expired_id: wire.highest_expired_id,
            evicted_until_ms: wire.evicted_until_ms,
            highest_evicted_id: wire.highest_evicted_id,
            transactions: transactions_from_wire(wire.transactions.unwrap_or_default())?,
            missed: match wire.missed_ids_below {
                None => Missed::None,
                Some(i64::MAX) => Missed::Any,
                Some(end) => Missed::IdsBelow(end),
            },
            ..ProducerTable::default()
        };
        for wire in wire.producers {
            let producer =
                producer_from_wire(&wire, &table).filter(|producer| producer.seen_at_ms <= table.clock_ms)?;
            table.batches_count += producer.batches.len();
            table.by_age.insert((producer.last().base_offset, wire.id));
            if table.producers.insert(wire.id, producer).is_some() {
                return None;
            }
        }
        Some(table)
    }

    /// The append time at which the table's clock showed this, if the clock has followed the append times since.
    fn append_time_ms(&self, clock_ms: u64) -> i64 {
        self.appended_at_ms.saturating_sub_unsigned(self.clock_ms.saturating_sub(clock_ms))
    }
}

fn transactions_to_wire(of: &Transactions) -> TransactionsWire {
    let wire = |producer_id, Offset(offset), with| TransactionWire { producer_id, offset, with };
    let aborted = of.outcomes.aborted.iter().filter(|_| !mq_types::planted!("snapshot_without_aborts"));
    TransactionsWire {
        open: of.open().iter().map(|(id, begin)| wire(*id, begin.offset, begin.index.0)).collect(),
        ended: of
            .ended
            .iter()
            .map(|(id, it)| wire(*id, it.offset, it.number.unsigned_abs().into()))
            .collect(),
        aborted: aborted
            .map(|it| wire(it.producer_id, it.first_offset, it.end_offset.0 - it.first_offset.0))
            .collect(),
        unknown_from: of.outcomes.unknown.start.0,
        unknown_end: of.outcomes.unknown.end.0,
        forgotten_below: of.forgotten_below.0,
    }
}

fn transactions_from_wire(wire: TransactionsWire) -> Option<Transactions> {
    let mut all = Transactions::default();
    for TransactionWire { producer_id, offset, with } in wire.open {
        all.begin(producer_id, Begin { offset: Offset(offset), index: Index(with.max(1)) });
    }
    for TransactionWire { producer_id, offset, with } in wire.ended {
        all.ended.insert(producer_id, Ended { offset: Offset(offset), number: with.try_into().ok()? });
    }
    let aborted = wire.aborted.into_iter().map(|TransactionWire { producer_id, offset, with }| {
        Some(AbortedRange {
            producer_id,
            first_offset: Offset(offset),
            end_offset: Offset(offset.checked_add(with)?),
        })
    });
    all.outcomes.aborted = aborted.collect::<Option<Vec<_>>>().filter(|ranges| ranges.is_sorted())?.into();
    all.outcomes.unknown = Offset(wire.unknown_from)..Offset(wire.unknown_end);
    all.forgotten_below = Offset(wire.forgotten_below);
    Some(all)
}

fn producer_to_wire(id: i64, producer: &Producer, table: &ProducerTable) -> ProducerWire {
    let batches = producer.batches.iter().map(|batch| BatchWire {
        epoch: batch.identity.epoch.cast_unsigned().into(),
        base_sequence: batch.identity.base_sequence.cast_unsigned(),
        record_count: batch.record_count,
        base_offset: batch.base_offset.0,
    });
    let Producer { has_wrapped, seen_at_ms, appended_at_ms, first_sequence, .. } = *producer;
    ProducerWire {
        id,
        batches: batches.collect(),
        has_wrapped,
        seen_at_ms,
        first_sequence: first_sequence.cast_unsigned(),
        appended_at_ms: Some(appended_at_ms).filter(|at_ms| *at_ms != table.append_time_ms(seen_at_ms)),
    }
}

fn producer_from_wire(wire: &ProducerWire, table: &ProducerTable) -> Option<Producer> {
    let ProducerWire { id, has_wrapped, seen_at_ms, .. } = *wire;
    if !(1..=REMEMBERED_BATCHES_COUNT).contains(&wire.batches.len()) {
        return None;
    }
    let batches = wire.batches.iter().map(|wire| {
        let (epoch, base_sequence) = (wire.epoch.try_into().ok()?, wire.base_sequence.try_into().ok()?);
        let identity = ProducerIdentity { id, epoch, base_sequence };
        let batch = AppendedBatch {
            identity,
            record_count: wire.record_count,
            base_offset: Offset(wire.base_offset),
        };
        i64::try_from(wire.base_offset).is_ok().then_some(batch)
    });
    let mut batches: VecDeque<_> = batches.collect::<Option<_>>()?;
    batches.shrink_to_fit();
    Some(Producer {
        batches,
        has_wrapped,
        seen_at_ms,
        appended_at_ms: wire.appended_at_ms.unwrap_or(table.append_time_ms(seen_at_ms)),
        first_sequence: wire.first_sequence.try_into().ok()?,
    })
}
